/**
 * <kv-prefix-history> shows the changes under the prefix `name` on a time line and in a table, and
 * undoes them. `revision` is the selected revision, or 0.
 */
import { Action, writeButton } from './action.js';
import { counted, rowButton, table } from './admin.js';
import { loadAllowed, mayWrite, renderDenied } from './allowed.js';
import { readSince, renderArchiveSearch } from './archived.js';
import { authorOf } from './attribution.js';
import { reading, withArguments } from './commands.js';
import { connection } from './connection.js';
import { h } from './element.js';
import { addressOf } from './keys.js';
import { printable, show, toQuery } from './keytext.js';
import { stale } from './keytree.js';
import { shown } from './moments.js';
import { View, command, failure } from './parts.js';
import { Polled } from './polled.js';
import { scale } from './scale.js';
import { restorePrefix, revertChanges } from './undo.js';

/**
 * @typedef {object} ChangeSet a series of changes from one connection
 * @property {number} first
 * @property {number} last
 * @property {number} puts
 * @property {number} deletes
 * @property {string[]} keys the first keys, in base64
 * @property {import('./attribution.js').Attribution} [attribution]
 */
/**
 * @typedef {object} Found
 * @property {ChangeSet[]} sets
 * @property {boolean} [partial]
 * @property {boolean} more
 * @property {number} compacted
 * @property {string} [gap]
 */

const pollInterval = 1000;
/** The most keys that a set names. */
const namedKeys = 3;
/** The changes that are read at first, and to find the start of a large set. */
const fewChanges = 2000;
const manyChanges = 100_000;

/** The change sets of a prefix. They are read again only after a key has changed. */
class ChangeSets extends Polled {
  /** @type {Found | null} */ found = null;
  /** @type {any} */ error = null;
  query = { prefix: '', since: 0, until: 0, limit: fewChanges };
  #readAt = '';

  constructor() {
    super(pollInterval, { forAllUsers: true });
  }

  /** @param {Partial<ChangeSets['query']>} query */
  select(query) {
    this.query = { prefix: this.query.prefix, since: 0, until: 0, limit: fewChanges, ...query };
    this.found = this.error = null;
    this.refresh();
  }

  async poll() {
    const { query } = this;
    if (query.since && (this.found || this.error)) return; // the archive is read only on request
    try {
      // A compaction changes the list, but not the revision.
      const allowed = await loadAllowed();
      const state = `${connection.revision} ${allowed?.compacted}`;
      if (this.found && !this.error && state === this.#readAt) return;
      const found = await readSets(query);
      if (query !== this.query) return;
      this.found = found;
      this.error = null;
      this.#readAt = state;
    } catch (error) {
      if (query === this.query) this.error = error;
    }
  }
}

/**
 * @param {ChangeSets['query']} query
 * @returns {Promise<Found>}
 */
const readSets = ({ prefix, since, until, limit }) =>
  readSince(
    `/console/v1/change-sets?prefix=${toQuery(prefix)}&until=${until}&limit=${limit}${stale()}`,
    since,
  );

class PrefixHistory extends View {
  #sets = new ChangeSets();
  sources = [this.#sets];
  #revision = 0;
  #action = new Action(this);

  get name() {
    return this.#sets.query.prefix;
  }

  set name(prefix) {
    this.#sets.select({ prefix });
    this.update();
  }

  get revision() {
    return this.#revision;
  }

  set revision(value) {
    this.#revision = value;
    this.update();
  }

  render() {
    const { name, revision } = this;
    const { found, error } = this.#sets;
    const onclick = () => restorePrefix(name, revision);
    return h(
      'div',
      { class: 'key' },
      h(
        'div',
        { class: 'heading' },
        h('h1', null, h('bdi', null, show(name))),
        mayWrite(name, true) && writeButton('Restore keys…', { onclick }),
      ),
      found && !mayWrite(name, true) && renderDenied(name, true),
      failure(error),
      this.#action.render(),
      found && [this.#renderTimeLine(found.sets), this.#renderTable(found), this.#renderEnd(found)],
      this.#renderArchiveSearch(),
      revision > 0 && command(reading(name, ` --prefix --rev ${revision}`)),
    );
  }

  #renderArchiveSearch() {
    const { found, error, query } = this.#sets;
    const state = { since: query.since, isLoading: !found && !error, gap: found?.gap };
    const select = async (/** @type {number} */ since) => {
      this.#sets.select({ since, until: (await loadAllowed())?.compacted ?? 0 });
      this.update();
    };
    return renderArchiveSearch(state, select);
  }

  /** The address of the prefix as it was before a set. @param {ChangeSet} set */
  #before(set) {
    return addressOf('time', { name: this.name, folder: true }, set.first - 1);
  }

  /** Whether a set is later than the selected revision. @param {ChangeSet} set */
  #isLater(set) {
    return this.revision > 0 && set.last > this.revision;
  }

  /**
   * Renders a bar for each set, whose height grows with the logarithm of its changes.
   * @param {ChangeSet[]} sets
   */
  #renderTimeLine(sets) {
    const timed = sets.filter((set) => set.attribution);
    if (timed.length === 0) return null;
    const times = timed.map((set) => Date.parse(set.attribution?.time ?? ''));
    const [from, to] = [Math.min(...times), Math.max(...times)];
    const x = scale(from, to, 0, 100);
    const y = scale(1, Math.max(10, ...timed.map(sizeOf)), 20, 100, true);
    const bar = (/** @type {ChangeSet} */ set, /** @type {number} */ i) =>
      h('a', {
        key: set.last,
        href: this.#before(set),
        class: `${set.deletes > 0 ? 'deletes' : ''} ${this.#isLater(set) ? 'later' : ''}`,
        title: `${shown(new Date(times[i]))}: ${describe(set)}. Select the state before it.`,
        tabindex: -1, // the table has the same links
        style: { left: `${x.at(times[i])}%`, height: `${y.at(sizeOf(set))}%` },
      });
    return h(
      'figure',
      { key: 'time-line', class: 'time-line', 'aria-hidden': 'true' },
      h('div', null, timed.map(bar)),
      h(
        'figcaption',
        null,
        h('span', null, shown(new Date(from))),
        h('span', null, 'Red bars have deletes.', this.revision > 0 && ' Pale ones are later.'),
        h('span', null, shown(new Date(to))),
      ),
    );
  }

  /** @param {Found} found */
  #renderTable({ sets, partial }) {
    if (sets.length === 0)
      return h(
        'p',
        { key: 'none', class: 'note' },
        this.#sets.query.since
          ? 'The archive has no older changes in this period.'
          : 'No changes are retained.',
      );
    const { name } = this;
    const row = (/** @type {ChangeSet} */ set) => {
      const isPartial = partial && set === sets.at(-1);
      const revisions = revisionsOf(set);
      const keys = set.keys.map((key) => show(atob(key).slice(name.length)) || '(empty)');
      const a = set.attribution;
      const when = [
        h(
          'a',
          { href: this.#before(set), title: 'Select the state before this change' },
          a ? shown(new Date(a.time)) : 'not recorded',
        ),
        h('small', null, `revision ${revisions}`),
      ];
      const what = [
        `${isPartial ? 'at least ' : ''}${describe(set)}`,
        h(
          'small',
          null,
          h('bdi', null, keys.join(', ')),
          keys.length === namedKeys && sizeOf(set) > namedKeys && ', …',
        ),
      ];
      const revert =
        mayWrite(name, true) &&
        rowButton('Revert…', `revision ${revisions}`, () => this.#revert(set, Boolean(isPartial)));
      return {
        key: String(set.last),
        cells: [when, h('bdi', null, a && authorOf(a)), what, revert],
      };
    };
    return h(
      'div',
      { key: 'sets', class: 'change-sets' },
      table(['Time', 'Author', 'Changes', ''], sets.map(row)),
    );
  }

  /**
   * @param {ChangeSet} set
   * @param {boolean} isPartial whether the start of the set has not been read
   */
  #revert(set, isPartial) {
    const { name: prefix } = this;
    void this.#action.run(async () => {
      const query = { ...this.#sets.query, until: set.last, limit: manyChanges };
      const found = isPartial ? await readSets(query) : { sets: [set], partial: false };
      const [whole = set] = found.sets;
      if (found.partial && found.sets.length === 1 && whole.first < whole.last)
        throw new Error('These changes are too many for the console. Use kvorum undo --revert.');
      void revertChanges(prefix, revisionsOf(whole));
    });
  }

  /** Renders the ways to the other changes. @param {Found} found */
  #renderEnd({ sets, partial, more, compacted }) {
    const { since, until, limit } = this.#sets.query;
    const oldest = sets.at(-1);
    const word = printable(this.name);
    const button = (/** @type {string} */ label, /** @type {object} */ query) =>
      h('button', { key: label, onclick: () => this.#sets.select(query) }, label);
    // A partial set is shown again, from its end and with a higher limit.
    const older =
      partial && (sets.length > 1 || limit < manyChanges)
        ? { until: oldest?.last, limit: manyChanges }
        : { until: (oldest?.first ?? 0) - 1 };
    return h(
      'div',
      { key: 'end', class: 'bar' },
      until > 0 && button('Latest', {}),
      more && button('Older…', { ...older, since }),
      !more &&
        !since &&
        compacted > 0 && [
          h(
            'small',
            null,
            `The history up to revision ${compacted} has been compacted.`,
            ' With an archive, Restore keys still reaches it, and this command lists it:',
          ),
          word && command(withArguments('kvorum history --prefix --since 1d', word)),
        ],
    );
  }
}

/** @param {ChangeSet} set */
const revisionsOf = ({ first, last }) => (first === last ? `${last}` : `${first}-${last}`);

/** @param {ChangeSet} set */
const sizeOf = (set) => set.puts + set.deletes;

/** @param {ChangeSet} set */
const describe = ({ puts, deletes }) =>
  [puts > 0 && counted(puts, 'put'), deletes > 0 && counted(deletes, 'delete')]
    .filter(Boolean)
    .join(', ');

customElements.define('kv-prefix-history', PrefixHistory);
