/** The Maintenance panel, which compacts and downloads snapshots, and the clearing of alarms. */
import { actionButton, writeButton } from './action.js';
import { administer, confirmAndReport, counted, heading, mayAdminister } from './admin.js';
import { withArguments } from './commands.js';
import { connection } from './connection.js';
import { nameOf } from './diagnosis.js';
import { consequence, field } from './dialog.js';
import { h } from './element.js';
import { bytes } from './format.js';
import { withClusterFlags } from './parts.js';

/** The timeout of the request for a download ticket, in milliseconds. */
const ticketTimeout = 10_000;

/** @param {string} [id] by default, the member that the page is connected to */
const memberOf = (id = connection.view?.asked) => connection.view?.members.find((m) => m.id === id);

/** @param {number} n */
const digits = (n) => n.toLocaleString('en-US');

export const renderMaintenance = () =>
  mayAdminister() &&
  h(
    'section',
    { class: 'panel', key: 'maintenance' },
    heading(
      'Maintenance',
      actionButton('Download snapshot', { onclick: download }),
      writeButton('Compact history', { onclick: compact }),
    ),
    h(
      'p',
      { class: 'note' },
      'A snapshot is a backup of the whole database. Compaction frees space by discarding old revisions.',
      connection.view?.logical_clusters && ' Neither includes the logical clusters.',
    ),
  );

function compact() {
  /** @type {{revision: number, compacted: number} | null} */ let known = null;
  /** @type {any} */ let error = null;
  /** @type {Promise<void> | undefined} */ let loading;
  /** The entered revision, or 0 if it is not one that can be compacted. @param {string} text */
  const revisionOf = (text) => {
    const revision = /^[\d,]+$/.test(text.trim()) ? Number(text.replace(/\D/g, '')) : 0;
    return known && revision > known.compacted && revision <= newest() ? revision : 0;
  };
  const newest = () => Math.max(known?.revision ?? 0, connection.revision);
  /** @param {number} revision */
  const renderConsequence = (revision) => {
    if (error) return consequence(error.message, 'bad');
    if (!known) return h('p', { class: 'note' }, 'Loading…');
    if (known.compacted >= newest())
      return consequence('The history has already been compacted up to the current revision.');
    if (!revision)
      return consequence(
        `Enter a revision from ${digits(known.compacted + 1)} to ${digits(newest())}.`,
      );
    const oldest = Math.max(1, known.compacted);
    return consequence(
      `This permanently discards ${counted(revision - oldest, 'revision')} before revision ${digits(revision)}: ` +
        'old values, deleted keys, and the record of who changed them. Current values are kept. ' +
        'Watchers that are behind that revision are canceled. Without an archive, these changes ' +
        'can no longer be undone: to keep a copy, first download a snapshot.',
      'bad',
    );
  };
  return confirmAndReport({
    title: 'Compact the history',
    action: 'Compact',
    danger: true,
    values: { revision: String(connection.revision) },
    body: (values, update) => {
      loading ??= connection
        .read('/console/v1/allowed')
        .then(
          (response) => (known = response),
          (e) => (error = e),
        )
        .then(update);
      return [
        field(values, 'revision', 'Oldest revision to keep', { inputmode: 'numeric' }),
        renderConsequence(revisionOf(values.revision)),
      ];
    },
    blocker: (values) => !revisionOf(values.revision) && 'This revision cannot be compacted.',
    confirmation: () => 'compact',
    command: (values) =>
      withArguments('kvorum compact', String(revisionOf(values.revision) || 'REVISION')),
    run: async (values) => {
      const revision = revisionOf(values.revision);
      await administer('compact', { revision });
      return `Compacted the history up to revision ${digits(revision)}.`;
    },
  });
}

const download = () =>
  confirmAndReport({
    title: 'Download a snapshot',
    action: 'Download',
    isRead: true,
    body: () => {
      const m = memberOf();
      return [
        m &&
          h(
            'p',
            null,
            `${nameOf(m)} streams a consistent copy of its database: ${counted(m.load.keys, 'key')} at revision ${digits(m.revision)}, ${bytes(m.disk.size_bytes)} of data. Writes continue during the download.`,
          ),
        consequence(
          'The file is not encrypted. It contains all keys and values, and the password hashes of all users.',
        ),
        connection.stale &&
          consequence(`${connection.noQuorum} The copy may lack the latest writes.`),
      ];
    },
    command: () => withArguments('kvorum snapshot save', 'backup.db'),
    run: async () => {
      // The browser writes the response of a link to disk as it arrives. Only the member that issued
      // the ticket accepts it.
      const { base } = connection,
        path = '/console/v1/admin/snapshot-ticket';
      const { ticket } = await connection.readAt(base, path, ticketTimeout, {});
      const link = document.createElement('a');
      link.href = `${base}/console/v1/snapshot?ticket=${ticket}`;
      link.download = '';
      // For another origin, browsers ignore download, and an error would replace this page.
      if (link.origin !== location.origin) link.target = '_blank';
      link.click();
      return 'The download has started. Your browser shows its progress.';
    },
  });

/** @param {{member: string, alarm: string}} alarm */
export function clearAlarm({ member, alarm }) {
  const named = memberOf(member),
    who = named ? nameOf(named) : member === '0' ? 'the cluster' : member;
  return confirmAndReport({
    title: `Clear the ${alarm} alarm of ${who}`,
    action: 'Clear alarm',
    danger: true,
    body: () => {
      const others = (connection.view?.alarms ?? []).filter(
        (a) => a.member !== member || a.alarm !== alarm,
      );
      return [
        h(
          'p',
          null,
          others.length > 0
            ? `Writes stay rejected until you also clear ${counted(others.length, 'other alarm')}.`
            : 'The cluster accepts writes again.',
        ),
        alarm === 'CORRUPT'
          ? consequence(
              `Clearing the alarm repairs nothing. If the data of ${who} is inconsistent, clients will read wrong values: replace the member instead.`,
              'bad',
            )
          : renderSpace(memberOf(member) ?? memberOf()),
      ];
    },
    confirmation: () => (alarm === 'CORRUPT' ? alarm : ''),
    command: () => withClusterFlags('kvorum alarm disarm'),
    run: async () => {
      await administer('alarm-disarm', { member, alarm });
      return `Cleared the ${alarm} alarm of ${who}.`;
    },
  });
}

/** @param {import('./connection.js').MemberView | undefined} m */
function renderSpace(m) {
  const { size_bytes: size = 0, quota_bytes: quota = 0 } = m?.disk ?? {};
  if (!quota) return null;
  const used = `The database uses ${bytes(size)} of its quota of ${bytes(quota)}.`;
  return size >= quota
    ? consequence(
        `${used} The next write raises the alarm again: first raise the quota, or delete keys and ` +
          'compact the history. A compaction discards the old values that an undo needs.',
        'bad',
      )
    : consequence(
        `${used} A write beyond the remaining ${bytes(quota - size)} raises the alarm again.`,
      );
}
