/** Formats who made a change, and lists recently deleted keys as <kv-deleted>. */
import { counted, showName } from './admin.js';
import { loadAllowed } from './allowed.js';
import { readSince, renderArchiveSearch } from './archived.js';
import { connection } from './connection.js';
import { KvElement, h } from './element.js';
import { show, toQuery } from './keytext.js';
import { shown } from './moments.js';
import { failure } from './parts.js';

/**
 * @typedef {object} Attribution see ../README.md
 * @property {string} time
 * @property {string} [user]
 * @property {string} [certificate]
 * @property {string} [address]
 * @property {string} [cause]
 */
/**
 * @typedef {object} Change a change made before feature level 1 has no attribution
 * @property {number} revision
 * @property {boolean} [deleted]
 * @property {number} [read_at]
 * @property {Attribution} [attribution]
 */

/** @param {Attribution | undefined} a */
export function userOf(a) {
  if (!a) return 'not recorded';
  if (a.cause === 'lease_expired') return 'lease expiry';
  const user = a.user
    ? showName(a.user)
    : a.certificate
      ? `certificate ${showName(a.certificate)}`
      : 'anonymous';
  return a.cause === 'lease_revoked' ? `${user} (lease revoked)` : user;
}

/** @param {Attribution | undefined} a */
export const clientOf = (a) => (a?.address && a.address !== 'internal' ? showName(a.address) : '');

/** Names the user and the client, such as "ann from 10.0.0.7:5123". @param {Attribution} a */
export const authorOf = (a) => (clientOf(a) ? `${userOf(a)} from ${clientOf(a)}` : userOf(a));

/** Describes when and by whom a change was made. @param {Change} change */
export function describeChange({ revision, attribution: a }) {
  const at = `revision ${revision.toLocaleString('en-US')}`;
  return a ? `at ${shown(new Date(a.time))} by ${authorOf(a)} (${at})` : `at ${at}`;
}

/** The number of deleted keys shown, and the pause in typing after which they are searched. */
const maxShown = 50;
const searchDelay = 200;

/**
 * Lists the most recently deleted keys that contain `text`. Set `revision` to the current revision
 * to reload the list. With `quiet`, nothing is shown unless there is a match.
 */
class Deleted extends KvElement {
  quiet = false;
  #text = '';
  /** @type {{keys: (Change & {name: string})[], count: number, gap?: string} | null} */ #found =
    null;
  /** @type {any} */ #error = null;
  /** Incremented on each search, so that the response to an earlier one is ignored. */
  #generation = 0;
  #timer = 0;
  #isSearching = false;
  #isOutdated = false;
  /** The period to search in the archive, in seconds, or 0. */
  #since = 0;

  /** @param {string} value */
  set text(value) {
    this.#text = value;
    this.#schedule();
  }

  /** @param {number} _ */
  set revision(_) {
    if (this.#since) return; // the archive is read only on request
    // On a busy cluster, a search that restarted at each revision would never finish.
    if (this.#isSearching) this.#isOutdated = true;
    else this.#schedule();
  }

  #schedule() {
    clearTimeout(this.#timer);
    this.#timer = window.setTimeout(() => this.#search(), this.#found ? searchDelay : 0);
  }

  async #search() {
    const generation = ++this.#generation;
    /** @type {(Change & {name: string})[]} */ let keys = [];
    let count = 0;
    let gap = '';
    this.#isSearching = true;
    this.#isOutdated = false;
    try {
      await Promise.all([connection.known(), loadAllowed()]);
      for (let from = '', more = true; more;) {
        if (generation !== this.#generation || !this.isConnected) return;
        const response = await readSince(
          `/console/v1/deleted?text=${toQuery(this.#text)}&from=${toQuery(from)}` +
            `&limit=${maxShown}${connection.stale ? '&stale=1' : ''}`,
          this.#since,
        );
        keys.push(...response.keys.map((/** @type {any} */ k) => ({ ...k, name: atob(k.name) })));
        keys = keys.sort((a, b) => b.revision - a.revision).slice(0, maxShown);
        count += response.count;
        gap = response.gap ?? '';
        [from, more] = [atob(response.next ?? ''), Boolean(response.next)];
      }
      if (generation === this.#generation)
        [this.#found, this.#error] = [{ keys, count, gap }, null];
    } catch (error) {
      if (generation === this.#generation) this.#error = error;
    }
    if (generation !== this.#generation) return;
    this.#isSearching = false;
    if (this.#isOutdated) this.#schedule();
    this.update();
  }

  render() {
    const state = { since: this.#since, isLoading: this.#isSearching, gap: this.#found?.gap };
    const select = (/** @type {number} */ since) => {
      this.#since = since === this.#since ? 0 : since;
      void this.#search();
      this.update();
    };
    return [!this.quiet && renderArchiveSearch(state, select), this.#renderFound()];
  }

  #renderFound() {
    const found = this.#found;
    if (this.#error) return failure(this.#error);
    if (!found?.count && this.quiet) return null;
    if (!found) return h('p', { class: 'note' }, 'Loading…');
    if (!found.count)
      return h(
        'p',
        { class: 'note' },
        this.#since
          ? 'None in this period.'
          : 'None. Deleted keys are listed until they are compacted.',
      );
    return [
      h(
        'p',
        { class: 'note' },
        counted(found.count, this.#since ? 'deletion' : 'deleted key'),
        found.count > found.keys.length ? `; the latest ${found.keys.length} are:` : ':',
      ),
      h(
        'ul',
        { class: 'deleted', 'aria-label': 'Deleted keys' },
        found.keys.map((k) =>
          h(
            'li',
            { key: `${k.revision} ${k.name}` },
            h(
              'a',
              { href: `#/time/k/${toQuery(k.name)}` },
              h('bdi', { class: 'name' }, show(k.name)),
            ),
            h('small', null, `deleted ${describeChange(k)}`),
          ),
        ),
      ),
    ];
  }
}

customElements.define('kv-deleted', Deleted);
