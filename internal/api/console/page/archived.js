/** Extends the views of the history to the changes that only the archive still has. */
import { hasCompactedArchive } from './allowed.js';
import { connection, sentence } from './connection.js';
import { h } from './element.js';

/** The periods that can be searched, in seconds. @type {[string, number][]} */
const periods = [
  ['Last hour', 3600],
  ['Last day', 86_400],
  ['Last 30 days', 30 * 86_400],
];

/** Options for a read without a timeout, because reading the archive can take minutes. */
export const withoutTimeout = { onProgress() {} };

/**
 * Reads a list of changes.
 * @param {string} path with at least one parameter
 * @param {number} since the period to search in the archive, in seconds, or 0 for none
 */
export const readSince = (path, since) =>
  since ? connection.read(`${path}&since_seconds=${since}`, withoutTimeout) : connection.read(path);

/**
 * Renders the choice of a period, if there is compacted history and an archive.
 * @param {{since: number, isLoading: boolean, gap?: string}} state
 * @param {(since: number) => void} select
 */
export const renderArchiveSearch = ({ since, isLoading, gap }, select) =>
  hasCompactedArchive() &&
  h(
    'div',
    { key: 'archive', class: 'bar' },
    h('small', null, 'Search the archive:'),
    h(
      'div',
      { role: 'group', 'aria-label': 'Search the archive', class: 'choice' },
      periods.map(([label, seconds]) =>
        h(
          'button',
          { 'aria-pressed': String(seconds === since), onclick: () => select(seconds) },
          label,
        ),
      ),
    ),
    h(
      'small',
      { role: 'status' },
      since > 0 &&
        (isLoading ? 'Reading…' : gap && sentence(`Some changes are not available: ${gap}`)),
    ),
  );
