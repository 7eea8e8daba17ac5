/** The History view: the key tree at an earlier revision, the versions of a key, and restore. */
import './keytree.js';
import './prefixhistory.js';
import { Action, writeButton } from './action.js';
import { loadAllowed, mayWrite, renderDenied } from './allowed.js';
import { readSince, renderArchiveSearch, withoutTimeout } from './archived.js';
import { clientOf, userOf } from './attribution.js';
import { reading, maxInlineValue, writing } from './commands.js';
import { connection } from './connection.js';
import { renderDiff } from './diff.js';
import { h } from './element.js';
import { parse, show, toQuery } from './keytext.js';
import { decode, readable, writeKey } from './key.js';
import { addressed, goTo } from './keys.js';
import { stale } from './keytree.js';
import { clusterNow, fromArchive, parsePast, revisionAt, shown, timesOf } from './moments.js';
import { CommandElement, command, failure } from './parts.js';
import { restoreKey } from './undo.js';

/** @typedef {import('./key.js').Entry} Entry */
/** @typedef {import('./attribution.js').Change} Change */
/** @typedef {{changes: Change[], more: boolean, gap?: string}} History the newest change is first */

/**
 * Reads and decodes a version of a key, also from the archive. Returns null if it did not exist.
 * @param {string} name
 * @param {number} revision 0 for the current version
 * @returns {Promise<Entry | null>}
 */
async function readVersion(name, revision) {
  const found = await connection.read(
    `/console/v1/version?key=${toQuery(name)}&rev=${revision}${stale()}`,
    revision ? withoutTimeout : {},
  );
  return found.mod_revision === '0' ? null : decode({ ...found, value: atob(found.value ?? '') });
}

class Time extends CommandElement {
  /** @type {import('./keys.js').Chosen} */ #chosen = addressed();
  /** The selected revision; 0 for the current one. */
  #revision = 0;
  /** @type {History | null} */ #history = null;
  /** The period in which the key's older changes are searched in the archive, in seconds. */
  #since = 0;
  #isSearching = false;
  /** The selected change, and the key's versions at that change, before it, and now. */
  #at = 0;
  /** @type {{then: Entry | null, before: Entry | null, now: Entry | null} | null} */ #entries =
    null;
  /** @type {any} */ #error = null;
  #action = new Action(this);
  #timer = 0;
  /** The text in the revision input, and the error from looking it up. */
  #typed = '';
  /** @type {any} */ #inputError = null;
  /** The times of revisions. @type {Map<number, Date>} */
  #times = new Map();
  /** The tree does not reload after a compaction, which makes no revision. */
  #compacted = 0;
  /** The text that the listed deleted keys must contain. */
  #deletedText = '';

  /** Applies the selection in the URL, on load and after each change. */
  #moved = () => {
    if (!location.hash.startsWith('#/time')) return;
    const { revision, ...chosen } = addressed();
    this.#choose(chosen);
    if (revision !== this.#revision) void this.#goTo(() => revision);
  };

  #followCompaction = async () => {
    if (!connection.view && !connection.summary) return;
    const compacted = (await loadAllowed())?.compacted ?? 0;
    if (compacted === this.#compacted) return;
    this.#compacted = compacted;
    this.update();
  };

  /** Adds the new changes of the selected key. After a failure, the next revision retries. */
  #follow = async () => {
    const history = this.#history;
    if (!history) return;
    const path = `/console/v1/history?key=${toQuery(this.#chosen.name)}&limit=1${stale()}`;
    const response = await connection.read(path).catch(() => null);
    const isNewer = response?.changes[0]?.revision > (history.changes[0]?.revision ?? 0);
    if (isNewer && history === this.#history) await this.#read({ keepsSelection: true });
  };

  connectedCallback() {
    super.connectedCallback();
    addEventListener('hashchange', this.#moved);
    connection.addEventListener('change', this.#followCompaction);
    connection.addEventListener('revision', this.#follow);
    this.updateNow(); // creates the tree, which knows the range of revisions
    this.#moved();
  }

  disconnectedCallback() {
    removeEventListener('hashchange', this.#moved);
    connection.removeEventListener('change', this.#followCompaction);
    connection.removeEventListener('revision', this.#follow);
    super.disconnectedCallback();
  }

  /** @param {import('./keys.js').Chosen} chosen */
  #choose(chosen) {
    this.#chosen = chosen;
    this.#action.reset(show(chosen.name));
    this.#history = this.#entries = null;
    this.#since = 0;
    if (chosen.name && !chosen.folder) void this.#read();
    this.update();
  }

  get #tree() {
    return /** @type {import('./keytree.js').KeyTree | null} */ (this.querySelector('kv-key-tree'));
  }

  /**
   * Reads the latest changes of the key, or with more, those before the loaded ones.
   * @param {{more?: boolean, keepsSelection?: boolean}} [options]
   */
  async #read({ more = false, keepsSelection = false } = {}) {
    const { name } = this.#chosen;
    this.#error = null;
    try {
      await Promise.all([connection.known(), loadAllowed()]);
      const last = more ? this.#history?.changes.at(-1)?.revision : 0;
      const response = await readSince(
        `/console/v1/history?key=${toQuery(name)}&limit=50${last ? `&before=${last}` : ''}${stale()}`,
        more ? this.#since : 0,
      );
      if (name !== this.#chosen.name) return;
      if (more && last !== this.#history?.changes.at(-1)?.revision) return; // a duplicate request
      this.#history = merge(this.#history, response, more);
      const { changes } = this.#history;
      void this.#time(
        changes
          .filter((c) => !c.attribution)
          .slice(-50)
          .map((c) => c.revision),
      );
      if (keepsSelection && changes.some((c) => c.revision === this.#at))
        await this.#selectChange(this.#at);
      else if (!more)
        await this.#selectChange(
          changes.find((c) => !this.#revision || c.revision <= this.#revision)?.revision ?? 0,
        );
    } catch (error) {
      this.#error = error;
    }
    this.update();
  }

  /** Adds the older changes that the archive has. @param {number} since */
  async #searchArchive(since) {
    this.#since = since;
    this.#isSearching = true;
    this.update();
    await this.#read({ more: true });
    this.#isSearching = false;
    // The selected change may now have a predecessor.
    const revision = this.#at || this.#history?.changes[0]?.revision;
    if (revision && !this.#error) await this.#selectChange(revision);
    this.update();
  }

  /** @param {number} revision */
  async #selectChange(revision) {
    const { name } = this.#chosen;
    this.#at = revision;
    // The diff needs the preceding change.
    if (this.#history?.more && this.#history.changes.at(-1)?.revision === revision)
      await this.#read({ more: true });
    const changes = this.#history?.changes ?? [];
    const at = changes.findIndex((c) => c.revision === revision);
    this.#error = null;
    try {
      const now = await readVersion(name, 0);
      const read = (/** @type {Change | undefined} */ c) =>
        !c || c.deleted
          ? null
          : now?.mod_revision === String(c.revision)
            ? now
            : readVersion(name, c.read_at ?? c.revision);
      const [then, was] = await Promise.all([read(changes[at]), read(changes[at + 1])]);
      if (name === this.#chosen.name && revision === this.#at)
        this.#entries = { then, before: was, now };
    } catch (error) {
      this.#error = error;
    }
    this.update();
  }

  /**
   * Writes an old value, unless the key has changed since its current value was shown.
   * @param {Entry} then
   * @param {Entry | null} now
   */
  async #restore(then, now) {
    const { name } = this.#chosen;
    const { saved, theirs } = await writeKey(name, then.value, now?.mod_revision ?? '0');
    if (!this.#revision) void this.#tree?.reload();
    if (name === this.#chosen.name) await this.#read({ keepsSelection: !saved });
    if (saved) return `Restored the value of revision ${then.mod_revision}.`;
    const change = theirs
      ? `changed the key at revision ${theirs.mod_revision}`
      : 'deleted the key';
    throw new Error(`Nothing was written: another client ${change}. Review it and try again.`);
  }

  /**
   * Looks up the times of revisions.
   * @param {number[]} revisions
   */
  async #time(revisions) {
    this.#times = await timesOf(revisions).catch(() => this.#times); // the times are optional
    this.update();
  }

  /** Resolves the typed revision or time to a revision. */
  async #find() {
    const wanted = parsePast(this.#typed, await clusterNow());
    return 'revision' in wanted ? wanted.revision : revisionAt(wanted.time);
  }

  /**
   * Selects a revision unless it has been compacted. 0 selects the current revision.
   * @param {() => number | Promise<number>} find
   */
  async #goTo(find) {
    const text = this.#typed;
    this.#inputError = null;
    try {
      const revision = await find();
      if (revision === 0) return this.#goToNow();
      await this.#tree?.reload(); // the current revision may have advanced
      const { newest = 0, compacted = 0 } = this.#tree ?? {};
      if (newest === 0) return; // the tree shows the error
      const at = revision.toLocaleString('en-US');
      if (revision > newest)
        throw new Error(
          `Revision ${at} is a future revision: the current revision is ${newest.toLocaleString('en-US')}.`,
        );
      if (revision < Math.max(1, compacted))
        throw new Error(`Revision ${at} has been compacted. ${fromArchive}`);
      if (text !== this.#typed) return; // the user has kept typing
      this.#typed = '';
      this.#slide(revision);
    } catch (error) {
      this.#inputError = error;
    }
    this.update();
  }

  /** Selects the current revision, and refreshes the tree if it was already selected. */
  #goToNow() {
    clearTimeout(this.#timer);
    this.#revision = 0;
    const tree = this.#tree;
    if (tree?.revision) tree.revision = 0;
    else tree?.refresh();
    if (location.hash.startsWith('#/time')) goTo('time', this.#chosen);
    if (this.#history) void this.#read();
    this.update();
  }

  /** @param {number} revision */
  #slide(revision) {
    this.#revision = revision >= (this.#tree?.newest ?? 0) ? 0 : revision;
    this.#inputError = null;
    this.update();
    clearTimeout(this.#timer);
    // Update the tree only once the slider has stopped moving.
    this.#timer = window.setTimeout(() => {
      const tree = this.#tree;
      if (tree) tree.revision = this.#revision;
      if (location.hash.startsWith('#/time')) goTo('time', this.#chosen, this.#revision);
      void this.#time([this.#revision]);
      if (this.#history) {
        const change = this.#history.changes.find(
          (c) => !this.#revision || c.revision <= this.#revision,
        );
        void this.#selectChange(change?.revision ?? 0);
      }
    }, 120);
  }

  render() {
    const tree = this.#tree,
      newest = tree?.newest ?? 0,
      oldest = Math.max(1, tree?.compacted ?? 0, this.#compacted);
    const at = this.#revision || newest;
    return h(
      'div',
      { class: 'stack' },
      h(
        'section',
        { class: 'panel slide' },
        h('label', { for: 'revision' }, 'Revision'),
        at > 0 && h('b', null, at.toLocaleString('en-US'), this.#revision ? '' : ' (now)'),
        h('span', { class: 'when' }, this.#when(this.#revision)),
        h('input', {
          id: 'revision',
          type: 'range',
          min: oldest,
          max: Math.max(newest, oldest),
          value: String(at),
          oninput: (/** @type {any} */ e) => this.#slide(Number(e.target.value)),
        }),
        h(
          'form',
          {
            class: 'bar',
            onsubmit: (/** @type {Event} */ e) => {
              e.preventDefault();
              void this.#goTo(() => this.#find());
            },
          },
          h('input', {
            'aria-label': 'Go to a revision or a time',
            placeholder: 'Revision, or 14:03',
            value: this.#typed,
            oninput: (/** @type {any} */ e) => {
              this.#typed = e.target.value;
            },
          }),
          h('button', null, 'Go'),
        ),
        h(
          'small',
          null,
          oldest > 1
            ? `oldest available: ${oldest.toLocaleString('en-US')}`
            : 'all revisions are available',
        ),
        this.#revision > 0 && h('button', { onclick: () => this.#goToNow() }, 'Now'),
        failure(this.#inputError),
      ),
      h(
        'div',
        { class: 'browse' },
        h(
          'section',
          { class: 'panel side' },
          h('kv-key-tree', {
            live: !this.#revision,
            chosen: this.#chosen.name,
            onrevisions: () => this.update(),
            onpick: (/** @type {CustomEvent} */ e) => {
              goTo('time', e.detail, this.#revision);
              this.#choose(e.detail);
            },
          }),
        ),
        h('section', { class: 'panel' }, this.#renderKey()),
      ),
    );
  }

  /** The revision at which to read the selected change, whose own revision may be compacted. */
  get #readAt() {
    return this.#history?.changes.find((c) => c.revision === this.#at)?.read_at ?? this.#at;
  }

  /**
   * Formats the time of a revision, or returns '' if it is unknown.
   * @param {number} revision
   */
  #when(revision) {
    const time = this.#times.get(revision);
    return time ? shown(time) : '';
  }

  #renderKey() {
    const { name, folder } = this.#chosen;
    if (!name) return this.#renderDeleted();
    if (folder) {
      return h('kv-prefix-history', {
        key: 'folder',
        revision: this.#tree?.revision ?? 0, // lags behind while the slider is moving
        name,
      });
    }
    const { changes = [], more = false, gap } = this.#history ?? {};
    return h(
      'div',
      { class: 'key' },
      h('h1', null, h('bdi', null, show(name))),
      failure(this.#error),
      this.#action.render(),
      this.#history &&
        changes.length === 0 &&
        h('p', { class: 'note' }, 'No history is available for this key.'),
      changes.length > 0 && this.#renderChanges(changes, more),
      this.#history &&
        !more &&
        renderArchiveSearch({ since: this.#since, isLoading: this.#isSearching, gap }, (since) =>
          this.#searchArchive(since),
        ),
      this.#entries && this.#renderEntries(this.#entries),
      this.#at > 0 && command(reading(name, ` --rev ${this.#readAt}`)),
    );
  }

  #renderDeleted() {
    return h(
      'div',
      { key: 'deleted', class: 'stack' },
      h('p', { class: 'note' }, 'Select a key or a prefix to see who changed it, and when.'),
      h(
        'div',
        { class: 'heading' },
        h('h2', null, 'Recently deleted keys'),
        h('input', {
          'aria-label': 'Filter the deleted keys',
          placeholder: 'Filter by name',
          value: this.#deletedText,
          oninput: (/** @type {any} */ e) => {
            this.#deletedText = e.target.value;
            this.update();
          },
        }),
      ),
      h('kv-deleted', { text: parse(this.#deletedText), revision: this.#tree?.newest ?? 0 }),
    );
  }

  /**
   * @param {Change[]} changes
   * @param {boolean} more
   */
  #renderChanges(changes, more) {
    const row = (/** @type {Change} */ { revision, deleted, attribution: a }) =>
      h(
        'tr',
        { key: revision },
        h(
          'th',
          { scope: 'row' },
          h(
            'button',
            {
              class: deleted ? 'small danger' : 'small',
              'aria-pressed': String(revision === this.#at),
              onclick: () => {
                // The tree cannot show a compacted revision.
                goTo('time', this.#chosen, revision < this.#compacted ? 0 : revision);
                void this.#selectChange(revision);
              },
            },
            `${deleted ? 'deleted at' : 'written at'} ${revision.toLocaleString('en-US')}`,
          ),
        ),
        h('td', { title: a?.time }, a ? shown(new Date(a.time)) : this.#when(revision)),
        h('td', { class: a ? '' : 'none' }, h('bdi', null, userOf(a))),
        h('td', null, clientOf(a)),
      );
    const headings = ['Revision', 'Time', 'User', 'Client'];
    return h(
      'div',
      { key: 'versions', class: 'versions' },
      h(
        'table',
        { class: 'plain', 'aria-label': 'Changes' },
        h(
          'thead',
          null,
          h(
            'tr',
            null,
            headings.map((text) => h('th', { scope: 'col' }, text)),
          ),
        ),
        h('tbody', null, changes.map(row)),
      ),
      more && h('button', { onclick: () => this.#read({ more: true }) }, 'Older…'),
    );
  }

  /** @param {{then: Entry | null, before: Entry | null, now: Entry | null}} entries */
  #renderEntries({ then, before, now }) {
    const { name } = this.#chosen;
    return [
      h('h2', null, before ? 'Changes in this revision' : 'Value written'),
      renderDiff(...readable(before, then), 'Changes in this revision'),
      then && now?.value !== then.value && renderDenied(name),
      then && now?.value !== then.value && mayWrite(name) && this.#renderRestore(then, now),
      then &&
        now &&
        now.value !== then.value && [
          h('h2', null, 'Diff from the current value to this one'),
          renderDiff(...readable(now, then), 'Diff from the current value to this one'),
        ],
    ];
  }

  /**
   * @param {Entry} then
   * @param {Entry | null} now
   */
  #renderRestore(then, now) {
    const { name } = this.#chosen;
    // Only the member can tell whether writing the old bytes is a repair, or damages Kubernetes.
    if (then.kubernetes || now?.kubernetes) {
      const onclick = () => restoreKey(name, this.#readAt);
      return h('div', { class: 'bar' }, writeButton('Restore this object…', { onclick }));
    }
    return h(
      'div',
      { class: 'bar' },
      writeButton('Restore this value', {
        class: 'main',
        action: this.#action,
        blocker: connection.putBlocker,
        onclick: () => this.#action.run(() => this.#restore(then, now)),
      }),
      h(
        'small',
        null,
        'writes the whole old value as a new revision',
        !now && then.lease && then.lease !== '0' && ', without its former lease',
      ),
      // Use a file and not a pipe, which would write an empty value if the read failed.
      command(
        writing(
          name,
          then.value.length <= maxInlineValue ? then.value : null,
          now?.mod_revision ?? '0',
          now?.lease,
          reading(name, ` --rev ${this.#readAt}`),
        ),
      ),
    );
  }
}

/**
 * Adds a page of changes to the loaded ones. A page of the latest changes replaces them if there
 * could be a gap between the two.
 * @param {History | null} loaded
 * @param {History} page
 * @param {boolean} isOlder whether the page continues the loaded changes
 * @returns {History}
 */
function merge(loaded, page, isOlder) {
  if (!loaded) return page;
  if (isOlder) return { ...page, changes: [...loaded.changes, ...page.changes] };
  const overlap = loaded.changes.findIndex((c) => c.revision === page.changes.at(-1)?.revision);
  if (!page.more || overlap < 0) return page;
  return { ...loaded, changes: [...page.changes, ...loaded.changes.slice(overlap + 1)] };
}

customElements.define('kv-time', Time);
