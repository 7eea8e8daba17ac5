/**
 * Descriptions of the latest Raft log entries that the current member has applied, and the index at
 * which each term began. They are polled while a view shows them.
 */
import { connection } from './connection.js';
import { Polled } from './polled.js';

/**
 * @typedef {object} Entry
 * @property {number} index
 * @property {number} term
 * @property {'requests' | 'leader' | 'members'} kind
 * @property {string[]} [requests] descriptions of the first requests
 * @property {number} [count] the total number of requests
 * @property {string[]} [refused] the rejection reason for each of requests, or ''
 * @property {number} [refused_count] the total number of rejected requests
 * @property {boolean} [unsure] set if the member does not know the outcomes
 */

/** The polling interval, and the number of terms to remember. */
const every = 1000;
const keptTerms = 20;

class Entries extends Polled {
  /** Newest first. @type {Entry[]} */
  latest = [];
  /** The index of the first entry of each term seen so far. @type {Map<number, number>} */
  began = new Map();
  /** @type {any} */ error = null;

  constructor() {
    super(every);
  }

  async poll() {
    try {
      const { entries } = await connection.read('/console/v1/entries');
      this.latest = entries;
      this.error = null;
      for (const { kind, term, index } of entries)
        if (kind === 'leader') this.began.set(term, index);
      for (const term of this.began.keys())
        if (this.began.size > keptTerms) this.began.delete(term);
    } catch (error) {
      this.error = error;
    }
  }

  /**
   * Returns the term whose first entry is in the given index range, or 0.
   * @param {number} first
   * @param {number} last
   */
  termFrom(first, last) {
    for (const [term, index] of this.began) if (index >= first && index <= last) return term;
    return 0;
  }
}

/**
 * Describes each request of an entry, with the reason if it was rejected.
 * @param {Entry} entry
 * @returns {{refused: string, text: string}[]}
 */
export function partsOf(entry) {
  const { kind, term, requests = [], count = requests.length, refused = [] } = entry;
  if (kind === 'leader') return [{ refused: '', text: `a new leader starts term ${term}` }];
  if (kind === 'members') return [{ refused: '', text: 'membership change' }];
  if (count === 0) return [{ refused: '', text: 'no requests' }];
  const out = requests.map((text, i) => ({
    refused: refused[i] ? `rejected (${refused[i]}): ` : entry.unsure ? '? ' : '',
    text,
  }));
  const more = count - requests.length;
  const missed = (entry.refused_count ?? 0) - refused.filter(Boolean).length;
  if (more > 0)
    out.push({
      refused: '',
      text: `and ${more} more${missed > 0 ? `, of which ${missed} were rejected` : ''}`,
    });
  return out;
}

export const entries = new Entries();
