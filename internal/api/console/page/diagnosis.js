/**
 * Diagnoses a cluster's problems, worst first, each with a command that fixes or investigates it.
 */
import { isFull } from './connection.js';
import { bytes, duration } from './format.js';
import { show } from './keytext.js';
import { userFlag, withClusterFlags, quote } from './parts.js';
import { countVotes, votingWitness, witnessForFailover, witnessProblems } from './witness.js';

/**
 * @typedef {import('./connection.js').ClusterView} ClusterView
 * @typedef {import('./connection.js').MemberView} MemberView
 * @typedef {ClusterView['alarms'][0]} Alarm
 * @typedef {{level: 'bad' | 'warn', text: string, command: string, alarm?: Alarm}} Problem
 *   command may be ''
 */

/** Warning thresholds: lag in entries, round-trip and fsync time in milliseconds. */
const lagMax = 1000;
const roundTripMax = 50;
const syncMax = 300;
/** How long a threshold must be exceeded, in milliseconds, so that brief spikes are ignored. */
const minDuration = 6000;
/** The minimum free disk space for a member without a quota. */
const minFree = 4 * 2 ** 30;

/** @param {MemberView} m */
export const nameOf = (m) => m.name || m.id;

/** @param {MemberView} m */
export const isReachable = (m) => m.role !== 'unknown';

/** Whether a member reported its figures, which are 0 otherwise. @param {MemberView} m */
export const hasFigures = (m) => isReachable(m) && !m.partial;

/** Whether a member has ever run. It publishes its client URLs then. @param {MemberView} m */
export const hasStarted = (m) => isReachable(m) || m.client_urls.length > 0;

/**
 * Whether a member has less free disk space than it may need. Its database can grow to the quota,
 * and a snapshot from the leader takes the same amount again.
 * @param {Record<string, number>} disk
 */
export const isLowOnDisk = (disk) =>
  disk.total_bytes > 0 && disk.free_bytes < (2 * disk.quota_bytes || minFree);

/** @param {MemberView} m */
const votes = (m) => !m.learner;

/**
 * @param {ClusterView} view
 * @param {{at: number, view: ClusterView}[]} [views] earlier views
 * @param {number} [compacted] the compacted revision
 * @returns {Problem[]}
 */
export function diagnose(view, views = [], compacted = 0) {
  const { members } = view;
  const reachable = members.find(hasFigures);
  const commandFor = (/** @type {string} */ text) => memberCommand(reachable, text);
  /**
   * The command that compacts a member's history, or '' if there is nothing to compact.
   * @param {MemberView} m
   */
  const compactCommand = (m) =>
    m.revision > compacted ? commandFor(`kvorum compact ${m.revision}`) : '';
  /** @type {Problem[]} */
  const out = [];
  const bad = (/** @type {string} */ text, /** @type {string} */ command) =>
    out.push({ level: 'bad', text, command });
  const warn = (/** @type {string} */ text, /** @type {string} */ command) =>
    out.push({ level: 'warn', text, command });

  for (const name of new Set(members.flatMap((m) => m.conflicts ?? [])))
    bad(
      `${name} has a conflicting history, and may have writes that this cluster lacks.`,
      commandFor('kvorum conflict'),
    );
  const voters = members.filter(votes),
    up = voters.filter(isReachable);
  const witness = votingWitness(view);
  const { quorum, spare } = countVotes(voters.length, up.length, witness);
  const down = voters.filter((m) => !isReachable(m));
  if (spare < 0) {
    bad(
      `No quorum: ${up.length} of ${voters.length} voting members are reachable, but ${quorum} are required` +
        `${witness ? ' without the vote of the witness' : ''}. ` +
        'Writes are unavailable, and reads may be stale.',
      startCommand(down[0], reachable),
    );
  } else if (!up.some((m) => m.role === 'leader')) {
    bad(
      'A majority of the members is running, but no leader has been elected yet.',
      commandFor('kvorum status'),
    );
  }
  for (const m of down) {
    if (spare < 0 && m === down[0]) continue; // already reported above
    bad(
      `${nameOf(m)} is unreachable. ` +
        (spare < 0
          ? 'Starting it counts toward restoring the quorum.'
          : spare === 0
            ? 'The cluster is available, but cannot tolerate another failure.'
            : `The cluster is available and can tolerate the loss of ${spare} more.`),
      startCommand(m, reachable),
    );
  }
  for (const problem of witnessProblems(view))
    out.push({ ...problem, command: commandFor('kvorum witness status') });
  for (const m of members.filter((m) => !votes(m) && !isReachable(m))) {
    warn(
      `${nameOf(m)} ${hasStarted(m) ? 'is unreachable' : 'has not started yet'}. It is a learner, so the quorum is not affected.`,
      hasStarted(m) ? startCommand(m, reachable) : joinCommand(m, members),
    );
  }
  for (const a of view.alarms) {
    const who = nameOf(
      members.find((m) => m.id === a.member) ?? /** @type {any} */ ({ id: a.member }),
    );
    if (a.alarm === 'NOSPACE') {
      const compact = reachable ? compactCommand(reachable) : '';
      bad(
        `${who} has exceeded its storage quota, so writes are rejected. Delete keys or raise --quota-backend-bytes, then ${compact && 'compact the history and '}disarm the alarm.`,
        `${compact && `${compact} && `}${commandFor('kvorum alarm disarm')}`,
      );
    } else if (a.alarm === 'CORRUPT') {
      bad(
        `${who} has data that is inconsistent with the other members. Compare the hashes before you replace a member.`,
        commandFor('kvorum hashkv'),
      );
    } else bad(`${who} has raised the ${a.alarm} alarm.`, commandFor('kvorum alarm list'));
    out[out.length - 1].alarm = a;
  }
  for (const m of members.filter((m) => m.rejecting))
    bad(`${nameOf(m)} rejects writes: ${m.rejecting}.`, commandFor('kvorum status'));
  if (view.rejecting_quotas)
    (view.rejecting_quotas.includes('') ? bad : warn)(
      describeQuotas(view.rejecting_quotas),
      commandFor('kvorum quota list'),
    );
  if (members.some((m) => m.audit_log))
    for (const m of members.filter((m) => m.audit_log === false))
      warn(
        `${nameOf(m)} has no audit log, so the requests that it receives are not recorded. Start it with --audit-log.`,
        '',
      );
  const since = (views.at(-1)?.at ?? 0) - minDuration;
  const recent = views.filter(({ at }) => at >= since).map((v) => v.view.members);
  // A page that was just opened cannot know yet which conditions persist.
  const justOpened = views.length > 0 && Date.now() - views[0].at < minDuration;
  for (const m of members.filter(hasFigures))
    diagnoseMember(m, members, justOpened ? null : recent, compactCommand, commandFor, bad, warn);
  if (members.some((m) => m.partial)) {
    const etcd = members.filter((m) => m.runs === 'etcd').map(nameOf);
    warn(
      'A migration from etcd is in progress. ' +
        (etcd.length > 0
          ? `Members that run etcd: ${etcd.join(', ')}.`
          : 'The cutover is pending.'),
      commandFor('kvorum migrate status'),
    );
  }
  return out.sort((a, b) => Number(a.level === 'warn') - Number(b.level === 'warn'));
}

/** @param {string[]} prefixes the prefixes of the quotas that reject writes, sorted and in base64 */
export const describeQuotas = ([first, ...others]) =>
  `The quota of ${first ? show(atob(first)) : 'all keys'} is rejecting writes` +
  `${others.length > 0 ? `, as well as ${others.length} more` : ''}. Delete keys or raise the limit.`;

/**
 * @param {MemberView} m
 * @param {MemberView[]} members
 * @param {MemberView[][] | null} recent the recent member lists; null if there are too few
 * @param {(m: MemberView) => string} compactCommand
 * @param {(text: string) => string} commandFor
 * @param {(text: string, command: string) => void} bad
 * @param {(text: string, command: string) => void} warn
 */
function diagnoseMember(m, members, recent, compactCommand, commandFor, bad, warn) {
  const who = nameOf(m),
    { disk } = m;
  /**
   * Whether a condition holds now and in all recent views.
   * @param {(m: MemberView) => boolean} test
   */
  const persists = (test) =>
    recent !== null &&
    test(m) &&
    recent.every((all) => {
      const was = all.find((o) => o.id === m.id);
      return !was || test(was);
    });
  for (const contact of m.peers) {
    const other = members.find((o) => o.id === contact.id);
    if (!other || !isReachable(other)) continue;
    const address = (other.peer_urls[0] ?? '').replace(/^https?:\/\//, '');
    const others = (/** @type {MemberView} */ o) => o.peers.filter((p) => p.id === contact.id);
    if (persists((o) => others(o).some((p) => !p.connected))) {
      bad(
        `${who} cannot reach ${nameOf(other)}, although both are running.`,
        checkNetwork(m, address),
      );
    } else if (persists((o) => others(o).some((p) => p.round_trip_ms > roundTripMax))) {
      warn(
        `The round-trip time from ${who} to ${nameOf(other)} is ${duration(contact.round_trip_ms)}.`,
        checkNetwork(m, address),
      );
    }
  }
  if (m.archive?.recording && m.archive.problem) {
    bad(
      `${who} cannot write to the backup archive: ${m.archive.problem}`,
      'kvorum archive status PLACE',
    );
  }
  if (persists((o) => o.lag > lagMax)) {
    warn(
      `${who} is ${m.lag.toLocaleString('en-US')} entries behind: its disk or network is slow, or it is catching up after an outage.`,
      checkDisk(m),
    );
  }
  if (persists((o) => o.disk.sync_ms > syncMax)) {
    warn(
      `The disk of ${who} is slow: an fsync takes up to ${duration(disk.sync_ms)}, which delays writes.`,
      checkDisk(m),
    );
  }
  if (isFull(m)) {
    const compact = compactCommand(m);
    warn(
      `${who} has used ${bytes(disk.size_bytes)} of its quota of ${bytes(disk.quota_bytes)}${compact ? '.' : ': delete keys or raise --quota-backend-bytes.'}`,
      compact,
    );
  }
  if (isLowOnDisk(disk)) {
    warn(
      `The disk of ${who} has only ${bytes(disk.free_bytes)} free, but the member may need ${bytes(2 * disk.quota_bytes || minFree)}.`,
      podOf(m) ? `kubectl get pvc --namespace ${podOf(m)?.namespace}` : 'df -h',
    );
  }
  const newest = members.filter(hasFigures).map(versionOf).sort(compareVersions).at(-1) ?? '';
  if (compareVersions(versionOf(m), newest) < 0) {
    warn(
      `${who} runs ${versionOf(m)} while other members run ${newest}: complete the rolling upgrade.`,
      commandFor('kvorum status'),
    );
  }
}

/**
 * Describes a member's version. Older releases report only the etcd API version and sort first.
 * @param {MemberView} m
 */
const versionOf = (m) =>
  m.kvorum_version ? `Kvorum ${m.kvorum_version}` : `an older Kvorum with etcd's API ${m.version}`;

/**
 * The pod of a member, derived from its StatefulSet DNS name POD.SERVICE.NAMESPACE.svc.
 * @param {MemberView | undefined} m
 */
function podOf(m) {
  const urls = [...(m?.client_urls ?? []), ...(m?.peer_urls ?? [])].join(' ');
  const [, name, namespace] =
    urls.match(/\/\/([\w-]+)\.[\w-]+\.([\w-]+)\.svc(?:\.cluster\.local)?(?=[:/ ]|$)/) ?? [];
  return name ? { name, namespace } : null;
}

/**
 * Adapts a kvorum command to run on a member's host, or in its pod if it has one.
 * @param {MemberView | undefined} m
 * @param {string} text
 */
function runAt(m, text) {
  const pod = podOf(m);
  if (!pod) return text;
  const terminal = userFlag() && text.endsWith(userFlag()) ? '-it ' : ''; // for the password prompt
  return `kubectl exec ${terminal}--namespace ${pod.namespace} ${pod.name} -- /${text}`;
}

/**
 * A command that queries a member. A pod's address is reachable only from other pods.
 * @param {MemberView | undefined} m
 * @param {string} text
 */
const memberCommand = (m, text) =>
  podOf(m) ? runAt(m, text + userFlag()) : withClusterFlags(text, '', m?.client_urls[0]);

/**
 * The command that restarts a member. A member on localhost is assumed to belong to `kvorum up`,
 * with its data directory next to those of the other members.
 * @param {MemberView | undefined} m
 * @param {MemberView | undefined} reachable a reachable member
 */
function startCommand(m, reachable) {
  if (!m) return 'kvorum status';
  const pod = podOf(m);
  if (pod) return `kubectl delete pod --namespace ${pod.namespace} ${pod.name}`;
  const local = /\/\/(127\.|localhost|\[::1\])/.test([...m.client_urls, ...m.peer_urls].join(' '));
  if (!local) return `systemctl restart kvorum   # on the host of ${nameOf(m)}`;
  // A restart fixes both a crashed and a hung member.
  const folder = reachable?.data_dir?.replace(/[/\\][^/\\]*$/, '');
  return `kvorum up restart ${nameOf(m)}${folder ? ` --dir ${quote(folder)}` : ''}`;
}

/**
 * The command that starts a member that was added. It joins through the peer URLs of the voters,
 * except the one that it replaces, which may be down.
 * @param {Pick<MemberView, 'name' | 'peer_urls' | 'replaces'>} added
 * @param {MemberView[]} members
 */
export function joinCommand({ name, peer_urls, replaces }, members) {
  const voters = members.filter((m) => votes(m) && hasStarted(m));
  const via = voters.filter((m) => m.id !== replaces || voters.length === 1);
  const scheme = voters.some((m) => m.client_urls[0]?.startsWith('https:')) ? 'https' : 'http';
  const flags = [
    `--name ${quote(name || 'NAME')}`,
    `--listen-peer-urls ${quote(peer_urls.join())}`,
    `--listen-client-urls ${scheme}://HOST:2379`,
    `--join ${quote(via.flatMap((m) => m.peer_urls).join())}`,
  ];
  return `kvorum serve ${flags.join(' ')}`;
}

/** The disk check, to be run on the member's host. @param {MemberView} m */
const checkDisk = (m) =>
  runAt(m, `kvorum check disk ${m.data_dir ? quote(m.data_dir) : 'DATA-DIR'}`);

/**
 * The network check for an address, to be run on the member's host.
 * @param {MemberView} m
 * @param {string} address
 */
const checkNetwork = (m, address) => runAt(m, `kvorum check network ${address}`);

/**
 * @param {string} a
 * @param {string} b
 */
function compareVersions(a, b) {
  return a.localeCompare(b, 'en', { numeric: true });
}

/**
 * The leader's ID, or '' if there is none. The member with the highest term decides, because a
 * member that has just started knows no leader, and a partitioned one may report a former leader.
 * @param {ClusterView} view
 */
export function leaderOf({ members }) {
  const following = members.filter((m) => isReachable(m) && m.leader);
  return following.sort((a, b) => b.term - a.term)[0]?.leader ?? '';
}

/**
 * Explains the cluster's fault tolerance. Returns '' if the cluster is unavailable or rejects
 * writes, or if its tolerance is in doubt.
 * @param {ClusterView} view
 */
export function faultTolerance(view) {
  const { members, alarms } = view;
  const voters = members.filter(votes),
    up = voters.filter(isReachable);
  const { spare } = countVotes(voters.length, up.length, witnessForFailover(view));
  if (alarms.length > 0 || spare < 0 || !up.some((m) => m.role === 'leader')) return '';
  if (members.some((m) => m.rejecting) || view.rejecting_quotas?.includes('')) return '';
  // A voter that is cut off from another, or behind, may not be able to take over.
  const isCutOff = (/** @type {MemberView} */ m) =>
    m.peers.some((p) => !p.connected && up.some((o) => o.id === p.id));
  if (up.some((m) => isCutOff(m) || m.lag > lagMax)) return '';
  if (voters.length === 1)
    return 'Reads and writes are available. A single member has no fault tolerance; a cluster of three tolerates one failure.';
  const rest =
    spare === 0
      ? 'the cluster cannot tolerate the loss of any running member'
      : `the cluster can tolerate the loss of ${spare} of them`;
  return `Reads and writes are available. Every member stores all keys, and ${rest}.`;
}

/**
 * Summarizes the cluster's health for the status line.
 * @param {ClusterView} view
 * @param {Problem[]} problems
 */
export function verdict(view, problems) {
  if (problems[0]?.level === 'bad') return problems[0].text;
  const leader = view.members.find((m) => m.role === 'leader');
  const count = view.members.length;
  const healthy =
    count === 1
      ? 'The single member is healthy.'
      : `All ${count} members are healthy; ${leader ? `${nameOf(leader)} is the leader` : 'there is no leader'}.`;
  return problems.length === 0
    ? healthy
    : `${leader ? `${nameOf(leader)} is the leader of` : 'There is no leader among the'} ${count} members. ${problems[0].text}`;
}
