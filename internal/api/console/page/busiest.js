/**
 * The busiest clients, users and key prefixes of the charts' time range, or of a period within it.
 */
import { heading, showName } from './admin.js';
import { connection } from './connection.js';
import { h } from './element.js';
import { bytes, clock, rate } from './format.js';
import { show, toQuery } from './keytext.js';
import { renderLatency } from './latency.js';
import { metrics } from './metrics.js';
import { parseMoment } from './moments.js';
import { command, failure, withClusterFlags } from './parts.js';
import { Polled } from './polled.js';

/** @typedef {Record<string, any>} Row the load of a client, user or prefix, or of an interval */
/**
 * @typedef {object} Top see ../README.md
 * @property {boolean} restricted
 * @property {{member: string, error: string}[]} missing
 * @property {Row[]} clients
 * @property {Row[]} users
 * @property {Row[]} prefixes
 * @property {Row[]} timeline
 * @property {import('./latency.js').Latency} [latency] missing in release 0.7.0
 */

/** The polling interval, and the resolution of the members' records, in milliseconds. */
const every = 5000;
const resolution = 10_000;
/** The rows per table. */
const shownRows = 8;

class Busiest extends Polled {
  /** The selected period, or null for the whole time range. @type {{from: number, to: number} | null} */
  period = null;
  /** The load of the time range. @type {Top | null} */ #whole = null;
  /** The load of the selected period. @type {Top | null} */ #part = null;
  /** @type {any} */ #error = null;
  /** @type {any} */ #inputError = null;
  #typed = { from: '', to: '' };

  constructor() {
    super(every, { forAllUsers: true });
  }

  async poll() {
    const { period, offset } = { period: this.period, offset: metrics.offset };
    const time = (/** @type {number} */ at) => new Date(at - offset).toISOString();
    const read = (/** @type {string} */ query) =>
      connection.read(`/console/v1/top?limit=${shownRows}&${query}`);
    try {
      const [whole, part] = await Promise.all([
        read(`last=${metrics.range / 1000}s`),
        period && read(`from=${time(period.from)}&to=${time(period.to)}`),
      ]);
      this.#whole = whole;
      if (period === this.period) this.#part = part;
      this.#error = null;
    } catch (error) {
      this.#error = error;
    }
  }

  /** @param {{from: number, to: number} | null} period */
  select(period) {
    this.period = period;
    this.#part = this.#inputError = null;
    this.#typed = { from: period ? clock(period.from) : '', to: period ? clock(period.to) : '' };
    this.dispatchEvent(new Event('change'));
    this.refresh();
  }

  /** Selects the half minute around a time. @param {number} at */
  selectAround(at) {
    const start = Math.floor(at / resolution) * resolution;
    this.select({ from: start - resolution, to: start + 2 * resolution });
  }

  #selectTyped() {
    const [from, to] = [this.#typed.from, this.#typed.to].map((text, i) => {
      if (i === 1 && !text.trim()) return Date.now();
      const moment = parseMoment(text, new Date(Date.now() + 60e3));
      return moment && 'time' in moment ? moment.time.getTime() : NaN;
    });
    if (from < to && to > Date.now() - 60 * 60e3) return this.select({ from, to });
    this.#inputError = new Error(
      'Enter a period within the last hour, such as from 14:03 to 14:05:30.',
    );
    this.dispatchEvent(new Event('change'));
  }

  /** Explains the latency of the whole time range, which comes with its load. */
  renderLatency() {
    if (this.#error && !this.#whole) return null; // render shows the error
    const pick = (/** @type {number} */ at) => this.selectAround(at);
    return renderLatency(this.#whole, {
      x: metrics.axis,
      offset: metrics.offset,
      resolution,
      pick,
    });
  }

  render() {
    const top = this.period ? this.#part : this.#whole;
    return h(
      'section',
      { class: 'panel stack', key: 'busiest' },
      heading(
        this.period
          ? `Busiest from ${clock(this.period.from)} to ${clock(this.period.to)}`
          : `Busiest in the last ${metrics.range / 60e3} minutes`,
        this.#renderForm(),
      ),
      failure(this.#inputError ?? this.#error),
      this.#renderPeak(),
      top ? renderTables(top) : !this.#error && h('p', { class: 'note' }, 'Loading…'),
      h(
        'p',
        { class: 'note', key: 'hint' },
        'Rates are averages over the period. Select a time in a chart to see who was busiest then.',
        !this.period && command(withClusterFlags(`kvorum top --last ${metrics.range / 60e3}m`)),
      ),
    );
  }

  #renderForm() {
    const input = (/** @type {'from' | 'to'} */ name, /** @type {string} */ label) =>
      h('input', {
        'aria-label': label,
        placeholder: name === 'from' ? 'From 14:03' : 'To now',
        value: this.#typed[name],
        oninput: (/** @type {any} */ e) => (this.#typed[name] = e.target.value),
      });
    return h(
      'form',
      {
        class: 'bar period',
        onsubmit: (/** @type {Event} */ e) => {
          e.preventDefault();
          this.#selectTyped();
        },
      },
      input('from', 'Start of the period'),
      input('to', 'End of the period'),
      h('button', null, 'Show'),
      this.period &&
        h('button', { type: 'button', onclick: () => this.select(null) }, 'Whole range'),
    );
  }

  /** Describes the highest point of the Requests chart, and names the busiest client at that time. */
  #renderPeak() {
    const { writes, reads } = metrics.requests(),
      readsAt = new Map(reads.map(([at, n]) => [at, n ?? 0]));
    const [top] = writes
      .map(([at, n]) => ({ at, writes: n ?? 0, reads: readsAt.get(at) ?? 0 }))
      .sort((a, b) => b.writes + b.reads - a.writes - a.reads);
    if (!top || top.writes + top.reads === 0) return null;
    // A sample covers the time before it.
    const start = Math.floor((top.at - metrics.offset - every / 2) / resolution) * resolution;
    const peak = this.#whole?.timeline.find((point) => Date.parse(point.time) === start);
    if (!peak) return null;
    const from = start + metrics.offset;
    return h(
      'div',
      { class: 'problem peak', key: 'peak' },
      h(
        'p',
        null,
        `The load peaked at ${clock(top.at)} with ${rate(top.writes)} writes/s and ${rate(top.reads)} reads/s. The busiest client was `,
        h('bdi', null, peak.client),
        peak.user && [', as the user ', h('bdi', null, showName(peak.user))],
        '.',
      ),
      h('button', { onclick: () => this.select({ from, to: from + resolution }) }, 'Show the peak'),
    );
  }
}

/** @param {Top} top */
function renderTables({ restricted, missing, clients, users, prefixes }) {
  const userOf = (/** @type {Row} */ { user }) => (user ? showName(user) : 'anonymous');
  return [
    missing.map(({ member, error }) =>
      h('p', { class: 'warn note' }, `The requests served by ${member} are missing: ${error}`),
    ),
    restricted &&
      h(
        'p',
        { class: 'note' },
        'Only your own requests and the prefixes that you may read are shown.',
      ),
    clients.length + prefixes.length === 0
      ? h('p', { class: 'note' }, 'No requests are recorded for this period.')
      : [
          renderTable('Client', clients, (c) => [
            h('bdi', { class: 'name' }, c.address),
            ' ',
            h(
              'small',
              null,
              h('bdi', null, userOf(c)),
              ` via ${c.api}`,
              c.port > 0 && `, port ${c.port}`,
            ),
          ]),
          renderTable('User', users, (u) => h('bdi', { class: 'name' }, userOf(u))),
          renderTable('Key prefix', prefixes, (p) => renderPrefix(atob(p.prefix ?? ''))),
        ],
  ];
}

/** @param {string} prefix */
const renderPrefix = (prefix) =>
  prefix
    ? h('a', { href: `#/keys/f/${toQuery(prefix)}` }, h('bdi', { class: 'name' }, show(prefix)))
    : h('span', { class: 'name' }, 'all keys');

/** @type {[string, (row: Row) => string][]} */
const columns = [
  ['Writes', (row) => `${rate(row.writes_per_second)}/s`],
  ['Reads', (row) => `${rate(row.reads_per_second)}/s`],
  ['Traffic', (row) => `${bytes(Math.round(row.bytes_per_second))}/s`],
  ['Throttled', (row) => `${rate(row.throttled_per_second)}/s`],
  ['Failed', (row) => `${rate(row.failed_per_second)}/s`],
];

/**
 * @param {string} title
 * @param {Row[]} rows busiest first
 * @param {(row: Row) => any} renderName
 */
function renderTable(title, rows, renderName) {
  if (rows.length === 0) return null;
  const most = rows[0].cost_per_second || 1;
  return h(
    'table',
    { class: 'plain busiest', key: title, 'aria-label': `Load by ${title.toLowerCase()}` },
    h(
      'thead',
      null,
      h(
        'tr',
        null,
        h('th', { scope: 'col' }, title),
        h('th', { scope: 'col', title: 'Weighted requests per second; a small put is 1' }, 'Cost'),
        columns.map(([name]) => h('th', { scope: 'col' }, name)),
      ),
    ),
    h(
      'tbody',
      null,
      rows.map((row) =>
        h(
          'tr',
          null,
          h('th', { scope: 'row' }, renderName(row)),
          h(
            'td',
            null,
            h(
              'span',
              { class: 'usage' },
              h(
                'i',
                { 'aria-hidden': 'true' },
                h('i', { style: { width: `${(100 * row.cost_per_second) / most}%` } }),
              ),
              `${rate(row.cost_per_second)}/s`,
            ),
          ),
          columns.map(([, value]) => h('td', null, value(row))),
        ),
      ),
    ),
  );
}

export const busiest = new Busiest();
