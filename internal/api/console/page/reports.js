/**
 * What each member reports about its own part in the Raft protocol. Every member is asked at its
 * client URL, because the links between the members may be the ones that have failed.
 */
import { connection } from './connection.js';
import { Polled } from './polled.js';

/**
 * @typedef {{at: string, text: string, first_replaced?: number, last_replaced?: number}} RaftEvent
 * @typedef {object} Report see ../README.md
 * @property {string} id
 * @property {string} name
 * @property {string} role
 * @property {number} term
 * @property {string} [vote]
 * @property {number} committed_index
 * @property {number} applied_index
 * @property {import('./entries.js').Entry[]} entries newest first
 * @property {RaftEvent[]} events oldest first
 * @property {boolean} [up] whether the member runs under `kvorum up`
 * @property {Record<string, string>} [links]
 * @property {Record<string, string>} [nodes] the state of each member's process, by name
 * @property {string} base the URL at which the member responded
 * @property {Date} received
 * @property {boolean} isCurrent whether the member responded to the last poll
 */

/** The polling interval, and the timeout of a poll. */
const every = 400;
const timeout = 2000;
/** The number of events kept. */
const keptEvents = 500;

class Reports extends Polled {
  /** The last report of each member, by its ID. @type {Map<string, Report>} */
  known = new Map();
  /**
   * The events of all members, by time and text. They outlast the restart of a member.
   * @type {Map<string, RaftEvent>}
   */
  events = new Map();
  /** The URLs with a pending request. @type {Set<string>} */
  #pending = new Set();

  constructor() {
    super(every);
  }

  async poll() {
    // Do not wait for the responses: a paused member must not delay the others.
    for (const base of connection.bases) if (!this.#pending.has(base)) void this.#ask(base);
    for (const id of this.known.keys())
      if (!connection.view?.members.some((m) => m.id === id)) this.known.delete(id);
  }

  /** @param {string} base */
  async #ask(base) {
    this.#pending.add(base);
    try {
      const report = await connection.readAt(base, '/console/v1/raft', timeout);
      this.known.set(report.id, { ...report, base, received: new Date(), isCurrent: true });
      this.#keep(report.events);
    } catch {
      for (const report of this.known.values()) if (report.base === base) report.isCurrent = false;
    }
    this.#pending.delete(base);
  }

  /** @param {RaftEvent[]} events */
  #keep(events) {
    for (const event of events) this.events.set(`${event.at} ${event.text}`, event);
    // The keys begin with the time in UTC.
    for (const key of [...this.events.keys()].sort().slice(0, -keptEvents)) this.events.delete(key);
  }
}

export const reports = new Reports();
