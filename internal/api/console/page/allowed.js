/** The user's key permissions, so that the console offers only permitted actions. */
import { connection } from './connection.js';
import { h } from './element.js';
import { rangeEnd } from './keytext.js';

/**
 * The keys from key up to but excluding end, or all keys from key on if end is '\0'.
 * @typedef {{key: string, end: string}} Range
 */
/**
 * @typedef {object} Allowed
 * @property {number} revision
 * @property {number} compacted
 * @property {boolean} [has_archive]
 * @property {Range[]} read
 * @property {Range[]} write
 */

/** How long a response is cached, in milliseconds. The members enforce permissions regardless. */
const cacheTime = 5000;

/** The latest response; null before the first one, and if the member lacks the endpoint. */
let allowed = /** @type {Allowed | null} */ (null);
let pending = /** @type {Promise<Allowed | null> | null} */ (null);
let fetchedAt = 0;

/** Fetches the user's permissions, unless they are cached. */
export function loadAllowed() {
  if (!pending || Date.now() - fetchedAt > cacheTime) {
    fetchedAt = Date.now();
    pending = fetchAllowed().then(
      (response) => (allowed = response),
      () => allowed,
    );
  }
  return pending;
}

connection.addEventListener('signed', () => (pending = null));

/** @returns {Promise<Allowed>} */
async function fetchAllowed() {
  const { read, write, ...rest } = await connection.read('/console/v1/allowed');
  const ranges = (/** @type {{key: string, range_end: string}[]} */ all) =>
    all.map((r) => ({ key: atob(r.key), end: atob(r.range_end) }));
  return { ...rest, read: ranges(read), write: ranges(write) };
}

/** Whether some history has been compacted, and the member has an archive to read it from. */
export const hasCompactedArchive = () => Boolean(allowed?.has_archive && allowed.compacted > 0);

/**
 * Whether the user's roles allow writing a key, or all keys with a prefix.
 * @param {string} name
 * @param {boolean} folder
 */
function isWritable(name, folder) {
  const end = folder ? atob(rangeEnd(name)) : `${name}\0`;
  const isWithin = (/** @type {Range} */ r) =>
    r.key <= name && (r.end === '\0' || (end !== '\0' && end <= r.end));
  return !allowed || allowed.write.some(isWithin);
}

/**
 * The `kvorum get` arguments that cover all readable keys: key, flags and range end.
 * @returns {[string, string, string?][]}
 */
export function readings() {
  const { read } = allowed ?? { read: [{ key: '\0', end: '\0' }] };
  return read.map(({ key, end }) => {
    if (key === '\0' && end === '\0') return ['', ' --prefix'];
    if (end === `${key}\0`) return [key, ''];
    if (btoa(end) === rangeEnd(key)) return [key, ' --prefix'];
    if (end === '\0') return [key, ' --from-key'];
    return [key, '', end];
  });
}

/** The prefixes all of whose keys the user may read; '' stands for all keys. */
export const readablePrefixes = () =>
  readings()
    .filter(([, flag]) => flag === ' --prefix')
    .map(([prefix]) => prefix);

/**
 * Whether to offer modifying a key or prefix.
 * @param {string} name
 * @param {boolean} [folder]
 */
export const mayWrite = (name, folder = false) => !connection.readOnly && isWritable(name, folder);

/**
 * Explains why a key or prefix cannot be modified. Returns null if it can be, or if the console is
 * read-only, which the header already shows.
 * @param {string} name
 * @param {boolean} [folder]
 */
export const renderDenied = (name, folder = false) =>
  connection.readOnly || isWritable(name, folder)
    ? null
    : h(
        'p',
        { class: 'note prose' },
        h('a', { href: '#/users' }, 'Your roles'),
        folder
          ? ' do not allow you to modify all of these keys.'
          : ' allow you to read this key but not to modify it.',
      );
