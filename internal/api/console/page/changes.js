/**
 * The latest key changes, polled while a view uses them. At high write rates, the member returns
 * only a sample of the changes and counts the rest.
 */
import { RequestError, connection } from './connection.js';
import { Polled } from './polled.js';

/**
 * @typedef {object} Change
 * @property {number} revision
 * @property {boolean} deleted
 * @property {string} key
 * @property {number} size
 * @property {string} lease as a decimal number, '' for none
 * @property {number} leftOut the number of omitted changes immediately before this one
 */

/** The number of changes kept. */
const keptChanges = 200;
/** The polling interval, and the interval for a user who may not read all keys. */
const every = 400;
const everyDenied = 10_000;

class Changes extends Polled {
  /** Newest first. @type {Change[]} */
  latest = [];
  /** When changes were last omitted, and the omitted count to attach to the next change. */
  missed = 0;
  #leftOut = 0;
  /** @type {any} */ error = null;
  /** The revision up to which changes have been reported; 0 before the first response. */
  #revision = 0;

  constructor() {
    super(every, { forAllUsers: true });
  }

  /** Whether a poll has succeeded. Changes before the first one are not reported. */
  get hasStarted() {
    return this.#revision > 0;
  }

  async poll() {
    try {
      const after = this.#revision ? `?after=${this.#revision}` : '';
      this.#take(await connection.read(`/console/v1/latest-changes${after}`));
      this.error = null;
    } catch (error) {
      this.error = error;
    }
    const isDenied = this.error instanceof RequestError && this.error.status === 403;
    this.interval = isDenied ? everyDenied : every;
  }

  /** @param {{revision: number, left_out: number, changes: any[]}} response */
  #take({ revision, left_out, changes }) {
    const newest = changes.map((c) => ({
      revision: c.revision,
      deleted: Boolean(c.deleted),
      key: atob(c.key),
      size: c.size_bytes,
      lease: c.lease ?? '',
      leftOut: 0,
    }));
    if (left_out > 0) this.missed = Date.now();
    this.#revision = revision;
    this.#leftOut += left_out;
    if (newest.length === 0) return;
    newest[newest.length - 1].leftOut = this.#leftOut;
    this.#leftOut = 0;
    this.latest = newest.concat(this.latest).slice(0, keptChanges);
  }
}

/** The changes to all keys, shared by the views. */
export const changes = new Changes();
