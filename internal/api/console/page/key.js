/**
 * <kv-key> shows and edits one key, or shows and deletes a key prefix. Set the property `folder`
 * (true for a prefix) before `name`. It dispatches `change` after a write or a deletion.
 */
import { Action, actionButton, writeButton } from './action.js';
import { counted } from './admin.js';
import { loadAllowed, mayWrite, renderDenied } from './allowed.js';
import { authorOf, describeChange } from './attribution.js';
import {
  reading,
  transaction,
  txnWords,
  maxInlineValue,
  writing,
  writingWithTTL,
} from './commands.js';
import { RequestError, connection, sentence } from './connection.js';
import { renderDiff } from './diff.js';
import { draftOf, dropDraft, keepDraft } from './drafts.js';
import { parseDraft, renderEditor } from './editor.js';
import { h } from './element.js';
import { bytes, duration } from './format.js';
import { highlight } from './highlight.js';
import { fromText, rangeEnd, show, toQuery } from './keytext.js';
import { isKubernetes, readKubernetes } from './kubernetes.js';
import { renderBlank, renderCut } from './marks.js';
import { shown, timesOf } from './moments.js';
import { toEdit } from './notation.js';
import { CommandElement, command, failure, storeBadge } from './parts.js';
import { format, formats, isBinary, possible, problemOf } from './value.js';

/**
 * @typedef {object} Entry a key from the JSON gateway, with its value as a byte string
 * @property {string} value
 * @property {string} mod_revision
 * @property {string} create_revision
 * @property {string} version
 * @property {string} [lease]
 * @property {boolean} [kubernetes] set by the History view for an object of an API server
 * @property {string | null} [yaml] the decoded Kubernetes object
 */
/** @typedef {import('./drafts.js').Draft} Draft */
/** @typedef {import('./value.js').Format} Format */

/** The number of characters of a value shown at first, so that large values stay responsive. */
const maxShown = 100_000;
/** The same in bytes for a hex dump, and for binary data as text, which needs many elements. */
const maxShownHex = 20_000;
const maxShownBinary = 10_000;
/** The number of attempts to look up when a key was modified, and the delay between them. */
const timeTries = 3;
const timeEvery = 1000;
/** How often a lease's TTL or a prefix's key count is read at most, in milliseconds. */
const refreshEvery = 2000;

/**
 * Reads the current value of a key. Returns null if it does not exist.
 * @param {string} name
 * @returns {Promise<Entry | null>}
 */
async function readKey(name) {
  const response = await connection.read('/v3/kv/range', {
    body: { key: btoa(name), serializable: connection.stale },
  });
  return entryOf(response);
}

/**
 * Writes a key if its mod revision is still `was` ('0' for a key that must not exist). Returns the
 * new revision, or the conflicting entry.
 * @param {string} name
 * @param {string} value
 * @param {string} was
 * @returns {Promise<{saved: string, theirs?: Entry | null}>}
 */
export async function writeKey(name, value, was) {
  const key = btoa(name);
  const put = { key, value: btoa(value), ignore_lease: was !== '0' };
  const result = await changeKey(key, { request_put: put }, was);
  // An earlier attempt may have succeeded although its response was lost.
  return result.theirs?.value === value ? { saved: result.theirs.mod_revision } : result;
}

/**
 * Like writeKey, but attaches the key to a new lease.
 * @param {string} name
 * @param {string} value
 * @param {string} was
 * @param {number} ttl_seconds
 * @returns {ReturnType<typeof writeKey>}
 */
async function writeKeyWithTTL(name, value, was, ttl_seconds) {
  const body = { key: btoa(name), value: btoa(value), ttl_seconds, mod_revision: Number(was) };
  try {
    return { saved: String((await connection.write('/console/v1/put-with-ttl', body)).revision) };
  } catch (error) {
    if (!(error instanceof RequestError && error.status === 412)) throw error;
    const theirs = await readKey(name);
    const isOurs = theirs?.value === value && theirs.lease; // see writeKey
    return isOurs ? { saved: theirs.mod_revision } : { saved: '', theirs };
  }
}

/**
 * Parses a TTL such as 90, 10m or 2h into seconds. Returns 0 for no TTL and NaN for an invalid one.
 * @param {string} [text]
 */
function parseTTL(text = '') {
  if (!text.trim()) return 0;
  const [, count, unit = 's'] = text.match(/^\s*([1-9]\d{0,9}) ?([smhd])?\s*$/) ?? [];
  return Number(count) * ({ m: 60, h: 3600, d: 86400 }[unit] ?? 1);
}

/**
 * Deletes a key if its mod revision is still `was`; see writeKey.
 * @param {string} name
 * @param {string} was
 */
const deleteKey = (name, was) =>
  changeKey(btoa(name), { request_delete_range: { key: btoa(name) } }, was);

/**
 * @param {string} key in base64
 * @param {object} operation
 * @param {string} was
 * @returns {Promise<{saved: string, theirs?: Entry | null}>}
 */
async function changeKey(key, operation, was) {
  const response = await connection.write('/v3/kv/txn', {
    compare: [{ key, target: 'MOD', result: 'EQUAL', mod_revision: was }],
    success: [operation],
    failure: [{ request_range: { key } }],
  });
  if (response.succeeded) return { saved: response.header.revision };
  return { saved: '', theirs: entryOf(response.responses?.[0]?.response_range) };
}

/**
 * Extracts the single key of a range response.
 * @param {any} range
 * @returns {Entry | null}
 */
function entryOf(range) {
  const kv = range?.kvs?.[0];
  return kv ? { ...kv, value: atob(kv.value ?? '') } : null;
}

/**
 * Adds the decoded form of a Kubernetes object to an entry.
 * @param {Entry | null} entry
 */
export async function decode(entry) {
  if (entry && (entry.kubernetes || isKubernetes(entry.value)))
    entry.yaml = await readKubernetes(entry.value).catch(() => null);
  return entry;
}

/**
 * Returns the bytes to compare for a change: the decoded objects, if they show a difference.
 * @param {Entry | null} before
 * @param {Entry | null} after
 * @returns {[string, string]}
 */
export const readable = (before, after) =>
  (!before || before.yaml) && (!after || after.yaml) && before?.yaml !== after?.yaml
    ? [fromText(before?.yaml ?? ''), fromText(after?.yaml ?? '')]
    : [before?.value ?? '', after?.value ?? ''];

/**
 * Formats a value, or only its start if it is large.
 * @param {Entry} entry
 * @param {Format} chosen
 * @param {boolean} isWhole whether to omit nothing
 * @returns {{text: string, omitted: string}} omitted is an amount such as "3 bytes", or ''
 */
function excerpt({ value, yaml }, chosen, isWhole) {
  const formatted = () => (yaml && chosen === 'yaml' ? yaml : format(value, chosen));
  if (isWhole) return { text: formatted(), omitted: '' };
  const amount = (/** @type {number} */ n, /** @type {string} */ unit) =>
    n > 0 ? counted(n, unit) : '';
  if (chosen === 'hex' || (chosen === 'text' && isBinary(value))) {
    const start = value.slice(0, chosen === 'hex' ? maxShownHex : maxShownBinary);
    return { text: format(start, chosen), omitted: amount(value.length - start.length, 'byte') };
  }
  const whole = formatted();
  const text = whole.slice(0, maxShown).replace(/[\ud800-\udbff]$/, ''); // keep pairs whole
  return { text, omitted: amount(whole.length - text.length, 'character') };
}

/**
 * Renders the content of a value. White space at its end is made visible.
 * @param {ReturnType<typeof excerpt>} part
 * @param {Format} chosen
 */
function renderValue({ text, omitted }, chosen) {
  if (!text) return h('i', { class: 'none' }, '(empty)');
  if (omitted) return [highlight(text, chosen), renderCut(omitted)];
  const end = text.search(/(?<![ \t\n])[ \t\n]*$/);
  return [highlight(text.slice(0, end), chosen), renderBlank(text.slice(end))];
}

/**
 * Rethrows a save error, with a note that the user's edits are not lost.
 * @param {Error} error
 * @returns {never}
 */
function saveFailed(error) {
  throw new Error(`${sentence(error.message)} Your edits are still in the editor.`, {
    cause: error,
  });
}

/** @param {string} [value] */
const isSmallJSON = (value) =>
  value !== undefined && value.length < maxShown && possible(value)[0] === 'json';

class KeyPanel extends CommandElement {
  folder = false;
  /** The number of keys under a prefix, or -1 until it is known. */
  #keys = -1;
  #name = '';
  /** @type {Entry | null | undefined} undefined while loading */ #entry = undefined;
  /** @type {any} */ #error = null;
  /** The selected format, by the default format of a value. @type {Map<Format, Format>} */
  #formats = new Map();
  #whole = false;
  /** @type {Draft | null} */ #draft = null;
  /** The conflicting version that another client has written. @type {Entry | null | undefined} */
  #theirs = undefined;
  /** The version that was shown before another client changed the key. @type {Entry | null} */
  #before = null;
  /** The revision of a concurrent change to the key shown: '0' for a deletion, '' for none. */
  #changedAt = '';
  /** The key's latest change. @type {import('./attribution.js').Change | null} */ #last = null;
  /** When the key's lease expires unless it is renewed, or 0 if that is not known. */
  #expires = 0;
  /** Whether a change notification is waiting to be checked. */
  #isNotified = false;
  /** The times of revisions. @type {Map<number, Date>} */
  #times = new Map();
  /** @type {{count: number, revision: string, typed: string, isFinal: boolean} | null} */
  #deleting = null;
  #action = new Action(this);
  /** Incremented on each read, so that the response to an earlier read is ignored. */
  #generation = 0;
  /** A selector for the element to focus once it is rendered, as the clicked button may be gone. */
  #next = '';
  #refreshTimer = 0;
  /** The member's revision when the keys under the prefix were last counted. */
  #countedAt = 0;

  /** Retries a read that is blocked on a lost quorum, or that failed before a sign-in. */
  #retry = () => {
    const isWaiting = this.#error || (this.#entry === undefined && this.#keys < 0);
    if (this.#name && isWaiting && !this.#action.isRunning) void this.read();
    else this.update();
  };

  /** Updates the key count of a prefix, or the expiry of a key. After a failure, it is retried. */
  #refresh = async () => {
    if (document.hidden) return;
    if (!this.folder) return this.#loadExpiry();
    const generation = this.#generation,
      { revision } = connection;
    if (this.#keys < 0 || revision === this.#countedAt) return;
    const found = await this.#count().catch(() => null);
    if (!found || generation !== this.#generation) return;
    this.#countedAt = revision;
    this.#keys = found.count;
    this.update();
  };

  connectedCallback() {
    connection.addEventListener('stale', this.#retry);
    connection.addEventListener('signed', this.#retry);
    connection.addEventListener('revision', this.#checkForChange);
    this.#refreshTimer = window.setInterval(this.#refresh, refreshEvery);
    super.connectedCallback();
  }

  disconnectedCallback() {
    connection.removeEventListener('stale', this.#retry);
    connection.removeEventListener('signed', this.#retry);
    connection.removeEventListener('revision', this.#checkForChange);
    clearInterval(this.#refreshTimer);
    super.disconnectedCallback();
  }

  rendered() {
    if (this.#isNotified) void this.#checkForChange();
    const next = this.#next && this.querySelector(this.#next);
    if (!next) return;
    this.#next = '';
    const active = document.activeElement;
    // Do not steal the focus if the user has moved it elsewhere.
    if (active === document.body || this.contains(active))
      /** @type {HTMLElement} */ (next).focus();
  }

  get name() {
    return this.#name;
  }

  set name(value) {
    if (value === this.#name) return;
    this.#name = value;
    this.#deleting = null;
    this.#draft = this.folder ? null : draftOf(value);
    this.#theirs = undefined;
    this.#action.reset(show(value));
    this.#next = '';
    this.#isNotified = false;
    void this.read();
  }

  async read() {
    const name = this.#name,
      generation = ++this.#generation;
    this.#entry = undefined;
    this.#before = null;
    this.#changedAt = '';
    this.#error = null;
    this.#whole = false;
    this.#keys = -1;
    // Render immediately, so that a click cannot hit a button of the previous key.
    if (this.isConnected) this.updateNow();
    try {
      await connection.known();
      const allowed = loadAllowed();
      if (this.folder) {
        const [{ count }] = await Promise.all([this.#count(), allowed]);
        if (generation === this.#generation) this.#keys = count;
        return this.update();
      }
      const [entry] = await Promise.all([readKey(name).then(decode), allowed]);
      if (generation === this.#generation) this.#take(entry);
    } catch (error) {
      if (generation === this.#generation) this.#error = error;
    }
    this.update();
  }

  /** The mod revision of the version being shown or edited, or '0' if the key does not exist. */
  get #from() {
    return this.#draft?.from ?? this.#entry?.mod_revision ?? '0';
  }

  /**
   * Shows an entry and looks up when it was modified.
   * @param {Entry | null} entry
   */
  #take(entry) {
    this.#entry = entry;
    this.#last = null;
    this.#expires = 0;
    if (entry) void this.#time(entry);
    void this.#loadLastChange(entry);
    void this.#loadExpiry();
  }

  /**
   * Looks up who made the latest change, which is optional.
   * @param {Entry | null} entry
   */
  async #loadLastChange(entry) {
    const name = this.#name,
      before = entry ? Number(entry.mod_revision) + 1 : 0;
    if (!name) return;
    const history = await connection
      .read(`/console/v1/history?key=${toQuery(name)}&before=${before}&limit=1&stale=1`)
      .catch(() => null);
    if (name !== this.#name || entry !== this.#entry) return;
    this.#last = history?.changes[0] ?? null;
    this.update();
  }

  /** Looks up when the key's lease expires, which is optional. */
  async #loadExpiry() {
    const entry = this.#entry;
    if (!entry?.lease || entry.lease === '0' || connection.stale) return;
    const body = { ID: entry.lease };
    const lease = await connection.read('/v3/lease/timetolive', { body }).catch(() => null);
    const expires = lease?.TTL > 0 ? Date.now() + 1000 * lease.TTL : 0;
    // The TTL is rounded to seconds, so a smaller difference is not a renewal.
    if (entry !== this.#entry || Math.abs(expires - this.#expires) < 1500) return;
    this.#expires = expires;
    this.update();
  }

  /** @param {Entry} entry */
  async #time(entry) {
    const revisions = [entry.mod_revision, entry.create_revision].map(Number);
    // The members record the time of a revision with a short delay.
    for (let i = 0; i < timeTries && entry === this.#entry && this.isConnected; i++) {
      this.#times = await timesOf(revisions).catch(() => this.#times); // the times are optional
      if (revisions.some((r) => this.#times.has(r))) this.update();
      if (this.#times.has(revisions[0])) return;
      await new Promise((done) => setTimeout(done, timeEvery));
    }
  }

  /** Checks after each new revision whether another client has modified the key. */
  #checkForChange = async () => {
    if (!this.#name || this.folder) return;
    const generation = this.#generation;
    this.#isNotified = true;
    if (this.#entry === undefined || this.#action.isRunning) return; // checked again afterward
    this.#isNotified = false;
    const body = { key: btoa(this.#name), keys_only: true, serializable: true };
    const response = await connection.read('/v3/kv/range', { body }).catch(() => null);
    // After a failure, the next notification triggers another check.
    if (!response || generation !== this.#generation) return;
    if (this.#action.isRunning) return void (this.#isNotified = true);
    const now = response.kvs?.[0]?.mod_revision ?? '0';
    // Ignore a lagging member that is behind the version shown.
    if (Number(response.header.revision) < Number(this.#from)) return;
    const changedAt = now === this.#from ? '' : now;
    if (changedAt === this.#changedAt) return;
    this.#changedAt = changedAt;
    this.update();
  };

  /** Loads the version that another client has written. */
  async #catchUp() {
    const generation = this.#generation;
    await this.#action.run(async () => {
      const theirs = await decode(await readKey(this.#name));
      if (generation !== this.#generation) return;
      if (this.#draft) this.#theirs = theirs;
      else this.#replace(theirs);
      this.#next = 'h1';
    });
  }

  /**
   * Shows another client's version, with a diff against the previous one.
   * @param {Entry | null} theirs
   */
  #replace(theirs) {
    this.#before = this.#entry ?? null;
    this.#take(theirs);
    this.#changedAt = '';
  }

  /** Counts the keys that a deletion would remove. */
  async #count() {
    const range_end = this.folder ? rangeEnd(this.#name) : undefined;
    const response = await connection.read('/v3/kv/range', {
      body: { key: btoa(this.#name), range_end, count_only: true, serializable: connection.stale },
    });
    return { count: Number(response.count ?? 0), revision: response.header.revision };
  }

  /** Opens the editor for a key that does not exist. */
  create() {
    this.#entry = null;
    this.#draft = { notation: 'text', text: '', from: '0' };
    this.#next = 'textarea';
    this.update();
  }

  #edit() {
    const entry = this.#entry;
    if (entry) this.#draft = { ...toEdit(entry.value), from: entry.mod_revision };
    this.#next = 'textarea';
    this.update();
  }

  /** Discards the draft and any conflict. */
  #discardDraft() {
    dropDraft(this.#name);
    this.#draft = null;
    this.#theirs = undefined;
    this.#next = 'button.main';
  }

  /** @param {string} [over] the revision that may be overwritten */
  async #save(over = this.#draft?.from) {
    const draft = this.#draft,
      name = this.#name;
    if (!draft || over === undefined) return;
    await this.#action.run(async () => {
      const { value, problem } = parseDraft(draft);
      if (value === null) throw new Error(`Not saved. ${problem}`);
      const ttl = parseTTL(draft.ttl);
      if (Number.isNaN(ttl))
        throw new Error('Invalid TTL: enter seconds, or a duration such as 10m, 2h or 7d.');
      const write = ttl ? writeKeyWithTTL(name, value, over, ttl) : writeKey(name, value, over);
      const { saved, theirs } = await write.catch(saveFailed);
      if (saved) this.dispatchEvent(new CustomEvent('change'));
      const typedOn = parseDraft(draft).value !== value;
      // Further edits are based on the saved version, and keep its lease.
      if (saved) [draft.from, draft.ttl] = [saved, ''];
      // The user may have discarded this draft and started another.
      if (saved && !typedOn && draftOf(name) === draft) dropDraft(name);
      // Another key is shown by now, or the draft was discarded.
      if (this.#draft !== draft) {
        if (saved) return 'Saved.';
        throw new Error('Not saved: another client changed the key.');
      }
      this.#theirs = theirs;
      if (!saved) return;
      this.#changedAt = '';
      if (!typedOn) {
        this.#draft = null;
        this.#next = 'button.main';
        await this.read();
      }
      return 'Saved.';
    });
  }

  async #confirmDelete() {
    const name = this.#name;
    await this.#action.run(async () => {
      const found = this.folder ? await this.#count() : { count: 1, revision: '' };
      // A failed prediction must not prevent the deletion, which is the remedy for a full cluster.
      const undo = await connection
        .read(`/console/v1/undo-check?key=${toQuery(name)}${this.folder ? '&prefix=1' : ''}`)
        .catch(() => null);
      if (name !== this.#name) return; // another prefix is shown by now
      this.#deleting = { ...found, typed: '', isFinal: undo?.compacted_soon === true };
      this.#next = this.folder ? '.problem input' : '.problem button[type=button]';
    });
  }

  /** Deletes the key, unless it has changed since it was read. */
  async #delete() {
    const name = this.#name;
    await this.#action.run(async () => {
      const { saved, theirs = null } = await deleteKey(name, this.#from);
      if (saved) return this.#onDeleted(name, 1);
      await decode(theirs);
      if (name === this.#name) this.#replace(theirs);
      if (theirs)
        throw new Error(
          `Nothing was deleted: another client changed the key at revision ${theirs.mod_revision}. Review the diff.`,
        );
      this.#onDeleted(name, 0);
      return 'The key has already been deleted.';
    });
  }

  /** Deletes the keys under the prefix, unless any of them has changed since they were counted. */
  async #deleteAll() {
    const asked = this.#deleting,
      name = this.#name;
    if (!asked) return;
    await this.#action.run(async () => {
      const range = { key: btoa(name), range_end: rangeEnd(name) },
        mod_revision = String(Number(asked.revision) + 1);
      const response = await connection.write('/v3/kv/txn', {
        compare: [{ ...range, target: 'MOD', result: 'LESS', mod_revision }],
        success: [{ request_delete_range: range }],
      });
      if (response.succeeded)
        return this.#onDeleted(
          name,
          Number(response.responses[0].response_delete_range.deleted ?? 0),
        );
      if (name === this.#name) this.#deleting = null;
      throw new Error(
        'Nothing was deleted: the keys changed after they were counted. Review them and try again.',
      );
    });
  }

  /**
   * @param {string} name a key or a prefix
   * @param {number} deleted the number of deleted keys
   */
  #onDeleted(name, deleted) {
    if (name === this.#name) {
      this.#deleting = this.#entry = this.#before = this.#last = null;
      this.#changedAt = '';
      this.#keys = 0;
      this.#next = 'h1';
    }
    this.dispatchEvent(new CustomEvent('change'));
    return `${counted(deleted, 'key')} deleted.`;
  }

  render() {
    if (!this.#name) return h('p', { class: 'note' }, 'Select a key to see its value.');
    return h(
      'div',
      { class: 'key' },
      h('h1', { tabindex: -1 }, h('bdi', null, show(this.#name))),
      failure(this.#error),
      this.#action.render(),
      this.folder
        ? this.#renderFolder()
        : this.#draft
          ? this.#renderDraft(this.#draft)
          : this.#renderEntry(),
    );
  }

  /** Renders the notice that another client has changed the key. */
  #renderChangedNotice() {
    const at = this.#changedAt;
    if (!at || this.#theirs !== undefined) return null;
    return h(
      'div',
      { key: 'meanwhile', class: 'problem warn', role: 'status' },
      h(
        'p',
        null,
        at === '0' ? 'Deleted by another client.' : `Changed by another client at revision ${at}.`,
      ),
      h('button', { onclick: () => this.#catchUp() }, 'Show changes'),
    );
  }

  #renderFolder() {
    if (this.#keys < 0) return this.#error ? null : h('p', { class: 'note' }, 'Counting…');
    const past = h('a', { href: `#/time/f/${toQuery(this.#name)}` }, 'Earlier revisions');
    if (this.#keys === 0) return h('p', { class: 'note' }, 'No key has this prefix.', past);
    const count =
      this.#keys === 1 ? '1 key has' : `${this.#keys.toLocaleString('en-US')} keys have`;
    return [
      h('p', null, `${count} this prefix. `, past),
      this.#renderDelete('Delete all'),
      command(reading(this.#name, ' --prefix')),
    ];
  }

  #renderEntry() {
    const entry = this.#entry;
    if (entry === undefined) return this.#error ? null : h('p', { class: 'note' }, 'Loading…');
    const before = this.#before,
      change = before && [
        h('h2', null, `Changes since revision ${before.mod_revision}`),
        renderDiff(...readable(before, entry), 'Changes to the value'),
      ];
    if (entry === null) {
      return [
        this.#renderChangedNotice(),
        h(
          'p',
          { class: 'note' },
          'This key does not exist.',
          mayWrite(this.#name) && writeButton('Create it', { onclick: () => this.create() }),
        ),
        this.#last?.deleted &&
          h(
            'p',
            null,
            `It was deleted ${describeChange(this.#last)}. `,
            h('a', { href: `#/time/k/${toQuery(this.#name)}` }, 'Key history'),
          ),
        renderDenied(this.#name),
        change,
      ];
    }
    /** @type {Format[]} */
    const available = entry.yaml ? ['yaml', 'hex'] : possible(entry.value);
    const chosen = available.find((f) => f === this.#formats.get(available[0])) ?? available[0];
    const part = excerpt(entry, chosen, this.#whole);
    return [
      this.#renderChangedNotice(),
      change,
      h(
        'dl',
        { class: 'facts' },
        [
          ['Size', bytes(entry.value.length)],
          ['Modified', this.#when(entry.mod_revision)],
          ['By', this.#last?.attribution && h('bdi', null, authorOf(this.#last.attribution))],
          ['Created', entry.version !== '1' && this.#when(entry.create_revision)],
          ['Version', entry.version],
          ['Lease', entry.lease && entry.lease !== '0' ? BigInt(entry.lease).toString(16) : ''],
          ['Expires', this.#expires > 0 && `${shown(new Date(this.#expires))}, unless renewed`],
        ].map(
          ([name, value]) => value && h('div', null, h('dt', null, name), h('dd', null, value)),
        ),
      ),
      h(
        'div',
        { class: 'bar' },
        h(
          'div',
          { role: 'group', 'aria-label': 'Show as', class: 'choice' },
          formats
            .filter(([f]) => available.includes(f))
            .map(([f, label]) =>
              h(
                'button',
                {
                  'aria-pressed': String(f === chosen),
                  onclick: () => {
                    this.#formats.set(available[0], f);
                    this.update();
                  },
                },
                label,
              ),
            ),
        ),
        mayWrite(this.#name) && writeButton('Edit', { class: 'main', onclick: () => this.#edit() }),
        h('a', { href: `#/time/${location.hash.split('/').slice(2).join('/')}` }, 'Key history'),
      ),
      h(
        'pre',
        {
          class: 'value',
          tabindex: 0,
          'aria-label': 'Value',
          dir: chosen === 'text' ? 'auto' : null,
        },
        renderValue(part, chosen),
      ),
      part.omitted &&
        h(
          'p',
          { class: 'note' },
          'The end of the value is not shown.',
          h(
            'button',
            {
              onclick: () => {
                this.#whole = true;
                this.update();
              },
            },
            'Show all',
          ),
        ),
      this.#renderDelete('Delete'),
      command(reading(this.#name)),
    ];
  }

  /**
   * Formats a revision, with its time if that is known.
   * @param {string} revision
   */
  #when(revision) {
    const time = this.#times.get(Number(revision)),
      at = `revision ${Number(revision).toLocaleString('en-US')}`;
    return time ? `${shown(time)}, ${at}` : `at ${at}`;
  }

  /** @param {Draft} draft */
  #renderDraft(draft) {
    const theirs = this.#theirs,
      wasJSON = draft.notation === 'text' && isSmallJSON(this.#entry?.value),
      broken = wasJSON && problemOf(draft.text);
    const parsed = parseDraft(draft);
    const onchange = () => {
      keepDraft(this.#name, draft);
      this.update();
    };
    return [
      this.#renderChangedNotice(),
      renderEditor(draft, parsed, { onchange, onsave: () => this.#save() }),
      draft.from === '0' && this.#renderTTL(draft),
      broken &&
        h('p', { class: 'warn', role: 'status' }, `This is no longer valid JSON: ${broken}`),
      this.#action.isRunning &&
        connection.stale &&
        h('p', { key: 'waiting', class: 'warn', role: 'status' }, 'Saving…'),
      theirs !== undefined
        ? this.#renderConflict(parsed, theirs)
        : h(
            'div',
            { class: 'bar' },
            writeButton('Save', {
              class: 'main',
              action: this.#action,
              blocker: connection.putBlocker || parsed.problem,
              onclick: () => this.#save(),
            }),
            h(
              'button',
              {
                onclick: () => {
                  this.#discardDraft();
                  this.update();
                },
              },
              'Cancel',
            ),
            wasJSON &&
              !broken &&
              !draft.text.includes('\n') &&
              h(
                'button',
                {
                  title: 'Pretty-print the JSON',
                  onclick: () => {
                    draft.text = format(fromText(draft.text), 'json');
                    this.#next = 'textarea';
                    onchange();
                  },
                },
                'Indent',
              ),
            h(
              'small',
              null,
              draft.from === '0'
                ? 'only if the key still does not exist'
                : `only if the key is unchanged since revision ${draft.from}`,
            ),
            parsed.value !== null && this.#renderPut(draft, parsed.value),
          ),
    ];
  }

  /** @param {Draft} draft */
  #renderTTL(draft) {
    const ttl = parseTTL(draft.ttl);
    return h(
      'div',
      { key: 'ttl', class: 'bar ttl' },
      h(
        'label',
        null,
        'TTL',
        h('input', {
          placeholder: 'none, or 90, 10m, 2h',
          value: draft.ttl ?? '',
          oninput: (/** @type {any} */ e) => {
            draft.ttl = e.target.value;
            keepDraft(this.#name, draft);
            this.update();
          },
        }),
      ),
      ttl > 0 && h('small', null, `The key is deleted after ${duration(ttl * 1000)}.`),
    );
  }

  /**
   * Renders the command that saves a draft.
   * @param {Draft} draft
   * @param {string} whole the bytes of the draft
   */
  #renderPut(draft, whole) {
    const value = whole.length <= maxInlineValue ? whole : null;
    const ttl = parseTTL(draft.ttl);
    if (ttl) return command(writingWithTTL(this.#name, value, draft.from, ttl));
    return ttl === 0 && command(writing(this.#name, value, draft.from, this.#entry?.lease));
  }

  /**
   * @param {import('./editor.js').Parsed} mine
   * @param {Entry | null} theirs
   */
  #renderConflict(mine, theirs) {
    return h(
      'div',
      { class: 'problem warn', role: 'alert' },
      h(
        'p',
        null,
        theirs
          ? `Not saved: another client changed the key at revision ${theirs.mod_revision}. Diff from their version to yours:`
          : 'Not saved: another client deleted this key.',
      ),
      theirs &&
        mine.value !== null &&
        renderDiff(theirs.value, mine.value, 'Diff from their version to yours'),
      h(
        'div',
        { class: 'bar' },
        writeButton('Overwrite with mine', {
          action: this.#action,
          blocker: connection.putBlocker || mine.problem,
          onclick: () => this.#save(theirs?.mod_revision ?? '0'),
        }),
        h(
          'button',
          {
            onclick: () => {
              this.#discardDraft();
              void this.read();
            },
          },
          'Discard mine',
        ),
      ),
    );
  }

  /** @param {string} label */
  #renderDelete(label) {
    if (!mayWrite(this.#name, this.folder)) return renderDenied(this.#name, this.folder);
    const asked = this.#deleting;
    if (!asked)
      return h(
        'div',
        { class: 'bar' },
        writeButton(label, {
          class: 'danger',
          action: this.#action,
          onclick: () => this.#confirmDelete(),
        }),
      );
    // Deleting a prefix requires typing its key count. Deleting a key requires a second click.
    const want = String(asked.count);
    const sure = !this.folder || asked.typed.replace(/\D/g, '') === want;
    return h(
      'form',
      {
        class: 'problem bad',
        onsubmit: (/** @type {Event} */ e) => {
          e.preventDefault();
          if (sure) void (this.folder ? this.#deleteAll() : this.#delete());
        },
      },
      storeBadge(),
      asked.isFinal &&
        h(
          'p',
          null,
          'This probably cannot be undone: the cluster is nearly out of space and has no working ' +
            'archive, so autopilot is about to discard the old values.',
        ),
      this.folder
        ? h(
            'label',
            null,
            `To delete ${asked.count.toLocaleString('en-US')} keys, type that number to confirm`,
            h('input', {
              inputmode: 'numeric',
              autocomplete: 'off',
              value: asked.typed,
              oninput: (/** @type {any} */ e) => {
                asked.typed = e.target.value;
                this.update();
              },
            }),
          )
        : h(
            'p',
            null,
            `Delete this key? It is deleted only if it is unchanged since revision ${this.#from}.`,
          ),
      writeButton(this.folder ? 'Delete keys' : 'Delete key', {
        class: 'danger',
        action: this.#action,
        blocker: !sure && 'Type the number first.',
      }),
      actionButton('Cancel', {
        action: this.#action,
        onclick: () => {
          this.#deleting = null;
          this.#next = '.danger';
          this.update();
        },
      }),
      command(
        this.folder
          ? transaction(
              `del --prefix ${txnWords(this.#name)}`,
              `mod --prefix ${txnWords(this.#name)} < ${Number(asked.revision) + 1}`,
            )
          : transaction(
              `del ${txnWords(this.#name)}`,
              `mod ${txnWords(this.#name)} = ${this.#from}`,
            ),
      ),
    );
  }
}

customElements.define('kv-key', KeyPanel);
