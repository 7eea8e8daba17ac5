/**
 * Looks past the current member, whose view is not the cluster's during a network partition. Like
 * `kvorum status`, the page then asks the other members at their client URLs.
 */

/**
 * @typedef {import('./connection.js').Connection} Connection
 * @typedef {import('./connection.js').ClusterView} ClusterView
 * @typedef {{members: object[], conclusive: boolean}} CrossCheck see ../README.md
 */

/** How long another member may take to respond, in milliseconds. */
const timeout = 2500;

/** @param {{client_urls: string[]}} member */
export const basesOf = ({ client_urls }) =>
  client_urls.filter((url) => url.startsWith('http')).map((url) => new URL(url).origin);

/**
 * Asks the members that the current member cannot reach for their own status.
 * @param {Connection} connection
 * @param {ClusterView} view
 * @returns {Promise<CrossCheck | null>} null if there is nothing to check
 */
export async function crossCheck(connection, view) {
  const asked = view.members.find((m) => m.id === view.asked);
  const missing = view.members.filter((m) => !m.partial && (m.role === 'unknown' || m.direct));
  // A release without a verdict does not accept a cross-check.
  if (!asked || missing.length === 0 || !view.health?.verdict) return null;
  const ask = (/** @type {string} */ base) => connection.readAt(base, '/console/v1/self', timeout);
  // Silence is evidence only if a running member can be reached in the same way. That fails behind
  // a proxy, and with a client certificate, which a browser presents only to the page's origin.
  const probe = (/** @type {string} */ base) =>
    fetch(`${base}/version`, { credentials: 'omit', signal: AbortSignal.timeout(timeout) });
  const [control, ...members] = await Promise.all([
    firstOf(basesOf(asked).map(probe)),
    ...missing.map((m) => firstOf(basesOf(m).map(ask))),
  ]);
  return { members: members.filter(Boolean), conclusive: Boolean(control?.ok) };
}

/**
 * Returns the URL of another member that has a quorum, or null.
 * @param {Connection} connection
 */
export function findQuorum(connection) {
  const others = connection.bases.filter((base) => base !== connection.base);
  const ask = async (/** @type {string} */ base) => {
    const { majority } = await connection.readAt(base, '/console/v1/members', timeout);
    if (!majority) throw new Error(`${base} has no quorum`);
    return base;
  };
  return firstOf(others.map(ask));
}

/**
 * Returns the first result of some requests, or null if all of them fail.
 * @template T
 * @param {Promise<T>[]} requests
 */
const firstOf = (requests) => Promise.any(requests).catch(() => null);
