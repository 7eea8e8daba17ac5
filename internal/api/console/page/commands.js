/**
 * Builds key commands for a POSIX shell. Characters that cannot be typed, such as newlines and
 * binary data, are quoted in Go syntax, which works for keys with --quoted and for all words of a
 * transaction.
 */
import { show, printable, rangeEnd } from './keytext.js';
import { withClusterFlags, quote } from './parts.js';

/** The longest value included in a command. A longer one is read from a file. */
export const maxInlineValue = 300;

/**
 * Formats positional arguments, with a preceding -- if any of them starts with a dash.
 * @param {string[]} all
 * @param {(word: string, place: number) => string} write
 */
const behind = (all, write) =>
  (all.some((word) => word.startsWith('-')) ? '-- ' : '') + all.map(write).join(' ');

/** @param {string} bytes */
const goWord = (bytes) => `"${bytes.split('\n').map(show).join('\\n').replaceAll('"', '\\"')}"`;

/** @param {string} bytes */
const txnWord = (bytes) => (/^[\w./:@%+=,-]+$/.test(bytes) ? bytes : goWord(bytes));

/** @param {string} bytes */
const shellWord = (bytes) => quote(printable(bytes) ?? '');

/**
 * Returns the flag and the quoting function needed for the keys of a command.
 * @param {string} keys all keys of the command, concatenated
 * @returns {[string, (bytes: string) => string]}
 */
const asKeys = (keys) =>
  printable(keys) === null ? [' --quoted', (bytes) => quote(goWord(bytes))] : ['', shellWord];

/**
 * Formats keys and values as words in a line of a transaction.
 * @param {string[]} all
 */
export const txnWords = (...all) => behind(all, txnWord);

/**
 * The command that runs an operation if a comparison holds.
 * @param {string} operation
 * @param {string} [comparison]
 */
export const transaction = (operation, comparison) =>
  `printf '%s\\n' ${comparison ? `if ${quote(comparison)} ` : ''}then ${quote(operation)} | ${withClusterFlags('kvorum txn --file -')}`;

/**
 * The command that reads a key or a range.
 * @param {string} name
 * @param {string} [flags] each preceded by a space
 * @param {string} [end] the range end
 */
export function reading(name, flags = '', end = '') {
  const [quoted, word] = asKeys(name + end);
  const to = end && ` --range-end ${word(end)}`;
  return withClusterFlags(`kvorum get${quoted}${flags}${to}`, behind([name], word));
}

/**
 * The command that writes a key if its mod revision is `from` ('0' if it must not exist).
 * @param {string} name
 * @param {string | null} value null to read the value from a file
 * @param {string} from
 * @param {string} [lease] the lease to keep on the key
 * @param {string} [before] the command that creates the file
 */
export function writing(name, value, from, lease = '0', before = '') {
  const [quoted, word] = asKeys(name),
    leased = lease === '0' ? '' : ` --lease ${BigInt(lease).toString(16)}`;
  const put = `kvorum put --if-mod ${from}${leased}${quoted}`;
  const both = (/** @type {string} */ bytes, /** @type {number} */ place) =>
    place ? shellWord(bytes) : word(bytes);
  // A single dash would mean stdin.
  if (value !== null && value !== '-' && printable(value) !== null)
    return withClusterFlags(put, behind([name, value], both));
  if (value !== null && lease === '0' && !before)
    return transaction(`put ${txnWords(name, value)}`, `mod ${txnWords(name)} = ${from}`);
  const file = `${withClusterFlags(put, `${behind([name], word)} -`)} < FILE`;
  return before ? `${before} > FILE && ${file}` : file;
}

/**
 * Appends positional arguments, such as the name of a member or user, to a command.
 * @param {string} text
 * @param {string[]} words
 */
export const withArguments = (text, ...words) => withClusterFlags(text, behind(words, quote));

/**
 * Appends positional arguments and a key range to a command.
 * @param {string} text
 * @param {string[]} words
 * @param {{key: string | null, range_end?: string}} range in base64
 */
export function withRange(text, words, range) {
  const end = atob(range.range_end ?? ''),
    isAll = range.key === btoa('\0') && end === '\0',
    key = isAll ? '' : atob(range.key ?? '');
  const isPrefix = btoa(end) === rangeEnd(key),
    hasEnd = end !== '' && end !== '\0' && !isPrefix;
  const [quoted, word] = asKeys(hasEnd ? key + end : key);
  const flag = hasEnd ? ` --range-end ${word(end)}` : isPrefix ? ' --prefix' : end && ' --from-key';
  const write = (/** @type {string} */ w, /** @type {number} */ i) =>
    i < words.length ? quote(w) : word(w);
  return withClusterFlags(text + quoted + flag, behind([...words, key], write));
}

/**
 * The command that writes a key with a new lease, if its mod revision is `from`.
 * @param {string} name
 * @param {string | null} value null to read the value from a file
 * @param {string} from
 * @param {number} seconds the TTL
 */
export function writingWithTTL(name, value, from, seconds) {
  const [quoted, word] = asKeys(name),
    lease = `"$(${withClusterFlags(`kvorum lease grant ${seconds} -o json`)} | jq -r .id)"`;
  const put = `kvorum put --if-mod ${from} --lease ${lease}${quoted}`;
  if (value === null || value === '-' || printable(value) === null)
    return `${withClusterFlags(put, `${behind([name], word)} -`)} < FILE`;
  return withClusterFlags(
    put,
    behind([name, value], (bytes, i) => (i ? shellWord : word)(bytes)),
  );
}
