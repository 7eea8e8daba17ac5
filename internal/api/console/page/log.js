/** The Log view: the Raft log, recent key changes and cluster events, updated live. */
import { changes } from './changes.js';
import { waiting } from './cluster.js';
import { connection } from './connection.js';
import { hasFigures, leaderOf, nameOf } from './diagnosis.js';
import { h } from './element.js';
import { entries, partsOf } from './entries.js';
import { bytes, duration, number } from './format.js';
import { show } from './keytext.js';
import { shown } from './moments.js';
import { CommandElement, View, userFlag, withClusterFlags, command, failure } from './parts.js';
import './protocol.js';
import { diagnostics } from './diagnostics.js';
import { timeline } from './timeline.js';
import { votingWitness } from './witness.js';

/** @typedef {import('./connection.js').MemberView} MemberView */

/** The cells per member, and the rate in entries per second above which a cell holds several. */
const cells = 48;
const maxRatePerCell = 3;
/** The number of changes, entries and events shown. */
const shownChanges = 20;
const shownEntries = 10;
const shownEvents = 14;

/** The live list of key changes. It is a separate element because it updates frequently. */
class Feed extends CommandElement {
  #changed = () => this.update();

  connectedCallback() {
    super.connectedCallback();
    changes.addEventListener('change', this.#changed);
    changes.start();
  }

  disconnectedCallback() {
    changes.removeEventListener('change', this.#changed);
    changes.stop();
    super.disconnectedCallback();
  }

  render() {
    if (changes.latest.length === 0)
      return (
        failure(changes.error) ||
        h(
          'p',
          { class: 'note' },
          'No writes since you opened this tab. ',
          command(withClusterFlags('kvorum put greeting hello')),
        )
      );
    return h(
      'div',
      null,
      failure(changes.error),
      // The rows have no keys, so that they are updated in place instead of being recreated.
      h(
        'ul',
        { class: 'feed changes' },
        changes.latest
          .slice(0, shownChanges)
          .map((c) => [
            h(
              'li',
              { title: show(c.key) },
              h('small', null, c.revision.toLocaleString('en-US')),
              h('span', { class: c.deleted ? 'bad' : 'good' }, c.deleted ? 'del' : 'put'),
              h('bdi', { class: 'name' }, show(c.key)),
              h('small', null, c.deleted ? '' : bytes(c.size)),
            ),
            c.leftOut > 0 &&
              h('li', { class: 'more' }, h('small', null, `and ${number(c.leftOut)} more`)),
          ]),
      ),
    );
  }
}

class Log extends View {
  #changed = () => this.update();
  #allEvents = false;

  connectedCallback() {
    super.connectedCallback();
    diagnostics.addEventListener('change', this.#changed);
    diagnostics.start();
    entries.addEventListener('change', this.#changed);
    entries.start();
  }

  disconnectedCallback() {
    diagnostics.removeEventListener('change', this.#changed);
    diagnostics.stop();
    entries.removeEventListener('change', this.#changed);
    entries.stop();
    super.disconnectedCallback();
  }

  render() {
    const { view } = connection;
    if (!view) return waiting();
    const leader = view.members.find((m) => m.id === leaderOf(view));
    return h(
      'div',
      { class: 'stack' },
      h(
        'section',
        { class: 'panel' },
        h(
          'h2',
          null,
          `Term ${view.term}: `,
          leader ? `${nameOf(leader)} is the leader` : 'no leader',
        ),
        renderTracks(view.members),
        h(
          'p',
          { class: 'note prose' },
          'Each write is an entry in the Raft log, which the leader replicates to the followers. Once a majority has an entry on disk, it is ',
          h('span', { class: 'cell committed' }),
          ' committed, and then each member ',
          h('span', { class: 'cell applied' }),
          ' applies it. Each member periodically takes a ',
          h('span', { class: 'cell saved' }),
          ' snapshot of its database, so that the log up to that point can be discarded. If the leader fails, the others elect a new one and ',
          h('span', { class: 'cell begins' }),
          ' a new term begins.',
        ),
        leader &&
          !connection.readOnly &&
          h(
            'p',
            { class: 'note' },
            'Transfer leadership: ',
            command(withClusterFlags('kvorum leader transfer --any')),
            'Take a snapshot: ',
            command(`kvorum raftadmin ${connection.endpoint} snapshot${userFlag()}`),
          ),
      ),
      h('section', { class: 'panel' }, h('h2', null, 'The log of each member'), h('kv-protocol')),
      h(
        'div',
        { class: 'pair' },
        h(
          'section',
          { class: 'panel' },
          h('h2', null, 'Cluster events'),
          renderEvents(this.#allEvents, () => {
            this.#allEvents = true;
            this.update();
          }),
        ),
        h('section', { class: 'panel tall' }, h('h2', null, 'Live changes'), h('kv-changes')),
        renderEntries(),
      ),
    );
  }
}

/**
 * Renders a row of cells per member. A cell is one entry, or several at high write rates.
 * @param {MemberView[]} members
 */
function renderTracks(members) {
  const { views } = connection;
  const committed = (/** @type {MemberView[]} */ list) =>
    Math.max(...list.map((m) => m.committed_index));
  const newest = committed(members);
  const old = views[Math.max(0, views.length - 6)];
  const rate = (newest - committed(old.view.members)) / Math.max(1, (Date.now() - old.at) / 1000);
  // Round to 1, 2, 5, 10 and so on, so that the scale changes rarely.
  const want = Math.max(1, rate / maxRatePerCell);
  const unit = 10 ** Math.floor(Math.log10(want));
  const each = rate <= maxRatePerCell ? 1 : unit * ([1, 2, 5].find((d) => d * unit >= want) ?? 10);
  const last = Math.ceil((newest + 1) / each),
    first = Math.max(0, last - cells);
  return h(
    'div',
    { class: 'tracks' },
    members.map((m) =>
      h(
        'div',
        { class: 'track', key: m.id, role: 'img', 'aria-label': describe(m) },
        h('b', null, nameOf(m)),
        h(
          'span',
          { class: 'cells' },
          Array.from({ length: last - first }, (_, i) => {
            const end = (first + i + 1) * each - 1;
            const state = !hasFigures(m)
              ? ''
              : end <= m.applied_index || (end >= newest && m.applied_index === newest)
                ? 'applied'
                : end <= m.committed_index
                  ? 'committed'
                  : '';
            const saved = snapshotOf(m) > 0 && end <= snapshotOf(m) ? 'saved' : '';
            const term = state && entries.termFrom(end - each + 1, end);
            return h('i', {
              class: `cell ${state} ${saved} ${term ? 'begins' : ''}`,
              title: term ? `term ${term} begins` : null,
            });
          }),
        ),
        h(
          'small',
          null,
          m.role === 'unknown'
            ? 'unreachable'
            : m.partial
              ? 'unknown'
              : m.applied_index.toLocaleString('en-US'),
        ),
        h(
          'small',
          { class: 'snapshot' },
          snapshotOf(m) > 0 && `snapshot at ${snapshotOf(m).toLocaleString('en-US')}`,
        ),
      ),
    ),
    h(
      'small',
      null,
      `${each === 1 ? 'one entry per cell' : `${number(each)} entries per cell`}; ${number(Math.max(0, rate))} entries per second`,
    ),
  );
}

/** Renders the latest entries of the Raft log. */
function renderEntries() {
  const shown = entries.latest.slice(0, shownEntries);
  return h(
    'section',
    { class: 'panel' },
    h('h2', null, 'Latest entries'),
    failure(entries.error),
    h(
      'ul',
      { class: 'feed entries' },
      shown.map((e) => {
        const parts = partsOf(e);
        return h(
          'li',
          { key: e.index, title: parts.map((p) => p.refused + p.text).join(' · ') },
          h('small', null, e.index.toLocaleString('en-US')),
          h('small', null, `term ${e.term}`),
          h(
            'code',
            { class: e.kind === 'requests' ? null : 'begins' },
            parts.map((p, i) => [
              i > 0 && ' · ',
              p.refused && h('span', { class: 'bad' }, p.refused),
              p.text,
            ]),
          ),
        );
      }),
    ),
    shown.some((e) => e.unsure) &&
      h(
        'p',
        { class: 'note' },
        'A question mark means that the member has restarted since the entry, and does not know whether the request succeeded or was rejected.',
      ),
    h(
      'p',
      { class: 'note' },
      'Raft statistics of this member: ',
      command(`kvorum raftadmin ${connection.endpoint} stats${userFlag()}`),
    ),
  );
}

/** @param {MemberView} m */
const describe = (m) =>
  m.role === 'unknown'
    ? `${nameOf(m)} is unreachable`
    : m.partial
      ? `${nameOf(m)}, ${m.role}; its progress is unknown before the cutover from etcd`
      : `${nameOf(m)}, ${m.role}, has applied ${m.applied_index} of ${m.committed_index + m.lag} entries`;

/**
 * The last index in a member's snapshot, or 0 if it is unknown.
 * @param {MemberView} m
 */
const snapshotOf = (m) => diagnostics.members.find((n) => n.id === m.id)?.snapshot_index ?? 0;

/** Yields the snapshot events that the members have recorded. */
function* snapshotEvents() {
  const name = (/** @type {string | undefined} */ id) =>
    nameOf(connection.view?.members.find((m) => m.id === id) ?? /** @type {any} */ ({ id }));
  for (const { name: who, works } of diagnostics.members) {
    const newest = works.filter((w) => w.kind === 'snapshot').at(-1);
    for (const work of works) {
      const { kind, took_ms: took, member, error } = work,
        at = work.at + took;
      const outcome = error ? `, but it failed: ${error}` : '.';
      if (work === newest)
        yield { at, text: `${who} took a snapshot in ${duration(took)}${outcome}` };
      else if (kind === 'send')
        yield {
          at,
          text: `${who} sent a snapshot to ${name(member)} in ${duration(took)}${outcome}`,
        };
      else if (kind === 'install')
        yield { at, text: `${who} installed a snapshot from the leader${outcome}` };
    }
  }
}

/**
 * Caches the events derived from each view and its predecessor.
 * @type {WeakMap<object, string[]>}
 */
const derived = new WeakMap();

/**
 * Renders the events recorded by the members and those seen since the page opened, newest first.
 * @param {boolean} all
 * @param {() => void} more shows all events
 */
function renderEvents(all, more) {
  const { view, views } = connection;
  /** @type {{at: number, text: string}[]} */
  const out = [
    ...snapshotEvents(),
    ...timeline(diagnostics.members, view?.members ?? [], Boolean(votingWitness(view))),
  ];
  for (let i = 1; i < views.length; i++) {
    const { view } = views[i];
    let texts = derived.get(view);
    if (!texts) derived.set(view, (texts = [...compare(views[i - 1].view.members, view.members)]));
    for (const text of texts) out.push({ at: views[i].at, text });
  }
  if (out.length === 0) return h('p', { class: 'note' }, 'Loading…');
  out.sort((a, b) => b.at - a.at);
  const older = all ? 0 : out.length - shownEvents;
  return [
    h(
      'ul',
      { class: 'feed' },
      out
        .slice(0, all ? undefined : shownEvents)
        .map((e) =>
          h('li', { key: `${e.at} ${e.text}` }, h('small', null, shown(new Date(e.at))), e.text),
        ),
    ),
    older > 0 && h('button', { onclick: more }, `Show ${number(older)} older`),
  ];
}

/**
 * Yields the membership events between two views, which no member records.
 * @param {MemberView[]} before
 * @param {MemberView[]} now
 */
function* compare(before, now) {
  for (const m of now) {
    const old = before.find((o) => o.id === m.id);
    if (!old) yield `${nameOf(m)} joined the cluster.`;
    else if (m.role === 'unknown') continue;
    else if (old.learner && !m.learner) yield `${nameOf(m)} was promoted to a voting member.`;
    else if (old.lag > 100 && m.lag === 0) yield `${nameOf(m)} caught up.`;
  }
  for (const old of before)
    if (!now.some((m) => m.id === old.id)) yield `${nameOf(old)} left the cluster.`;
}

customElements.define('kv-changes', Feed);
customElements.define('kv-log', Log);
