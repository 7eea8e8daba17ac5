/**
 * The metrics that each member keeps for an hour, and the time range of the charts. All times are
 * converted to the browser's clock.
 */
import { connection } from './connection.js';
import { h } from './element.js';
import { Polled } from './polled.js';

/** @typedef {import('./chart.js').Point} Point */
/** @typedef {Record<string, any> & {at: number}} Sample see ../README.md */
/** @typedef {{name: string, error: string, offset: number, samples: Sample[]}} MemberMetrics */

/** The time between samples, which is also the polling interval, in milliseconds. */
const every = 5000;
/** The selectable time ranges, in milliseconds. */
const ranges = /** @type {[number, string][]} */ ([
  [5 * 60e3, '5 min'],
  [15 * 60e3, '15 min'],
  [60 * 60e3, '1 hour'],
]);
/** Latencies are sampled, so a light load leaves gaps. Gaps up to this length are bridged. */
const maxLatencyGap = 60e3;

class Metrics extends Polled {
  /** By member ID. @type {Map<string, MemberMetrics>} */
  members = new Map();
  /** @type {any} */ error = null;
  /** The length of the time range. */
  range = ranges.find(([ms]) => `${ms}` === sessionStorage.getItem('range'))?.[0] ?? ranges[1][0];
  /** The period for which samples have been loaded. */
  #from = Infinity;
  #to = 0;

  constructor() {
    super(every, { forAllUsers: true });
  }

  /** @param {number} range */
  select(range) {
    this.range = range;
    sessionStorage.setItem('range', String(range));
    this.dispatchEvent(new Event('change'));
    this.refresh();
  }

  async poll() {
    const now = Date.now(),
      from = now - this.range,
      isComplete = this.#from <= from;
    const period = isComplete ? Math.min(now - this.#to + 2 * every, this.range) : this.range;
    try {
      const response = await connection.read(
        `/console/v1/metrics?seconds=${Math.ceil(period / 1000)}`,
      );
      const before = this.members;
      this.members = new Map(
        response.members.map((/** @type {any} */ m) => [m.id, merge(before.get(m.id), m, from)]),
      );
      // The samples that a member took while it was unreachable are still missing.
      const hasReturned = [...this.members].some(([id, m]) => !m.error && before.get(id)?.error);
      [this.#from, this.#to] = [hasReturned ? Infinity : from, now];
      this.error = null;
    } catch (error) {
      this.error = error;
    }
  }

  /** How far the browser's clock is ahead of the current member's, in milliseconds. */
  get offset() {
    return this.members.get((connection.view ?? connection.summary)?.asked ?? '')?.offset ?? 0;
  }

  /** The time axis: the time range, or the part of it for which there are samples. */
  get axis() {
    const to = Date.now(),
      first = Math.min(...[...this.members.values()].map((m) => m.samples[0]?.at ?? to));
    return { clock: true, from: Math.min(Math.max(first, to - this.range), to - 30e3), to };
  }

  /** The text of a chart without data. */
  get empty() {
    const hasSamples = [...this.members.values()].some((m) => m.samples.length > 1);
    return hasSamples || this.error ? 'No data in this time range.' : 'Collecting…';
  }

  /**
   * Returns a series for each member.
   * @param {string} field
   */
  each(field) {
    return [...this.members.values()]
      .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
      .map((m) => ({ name: m.name, points: this.#points([m], field, Math.max) }));
  }

  /** The cluster's request rates. Every member applies each write, but only one serves a read. */
  requests() {
    return { writes: this.highest('writes_per_second'), reads: this.sum('reads_per_second') };
  }

  /**
   * Returns the sum of the members' values.
   * @param {string} field
   */
  sum(field) {
    return this.#points([...this.members.values()], field, (a, b) => a + b);
  }

  /**
   * Returns the highest of the members' values.
   * @param {string} field
   */
  highest(field) {
    return this.#points([...this.members.values()], field, Math.max);
  }

  /**
   * @param {MemberMetrics[]} members
   * @param {string} field
   * @param {(a: number, b: number) => number} combine
   * @returns {Point[]}
   */
  #points(members, field, combine) {
    /** @type {Map<number, number>} */
    const values = new Map();
    const from = Date.now() - this.range;
    for (const { at, [field]: value } of members.flatMap((m) => m.samples))
      if (value !== undefined && at >= from) values.set(at, combine(values.get(at) ?? 0, value));
    const maxGap = field.endsWith('_ms') ? maxLatencyGap : 2 * every;
    /** @type {Point[]} */
    const points = [];
    for (const point of [...values].sort((a, b) => a[0] - b[0])) {
      const last = points.at(-1)?.[0] ?? point[0];
      if (point[0] - last > maxGap) points.push([last + every, null]);
      points.push(point);
    }
    return points;
  }

  /** Chart marks for leader changes and for periods without a leader. */
  leaderChanges() {
    // The member that has been running longest has seen the most.
    const [longest] = [...this.members.values()].sort(
      (a, b) =>
        Number(Boolean(a.error)) - Number(Boolean(b.error)) || b.samples.length - a.samples.length,
    );
    /** @type {import('./chart.js').Mark[]} */
    const out = [];
    (longest?.samples ?? []).forEach(({ at, leader }, i, all) => {
      if (i === 0 || leader === all[i - 1].leader) return;
      const previous = out.at(-1);
      if (previous?.to) previous.to = at;
      const name = this.members.get(leader)?.name ?? leader;
      out.push(
        leader ? { at, text: `${name} elected` } : { at, to: Date.now(), text: 'no leader' },
      );
    });
    return out;
  }
}

/**
 * Adds a response to a member's samples, and drops the samples before a time.
 * @param {MemberMetrics | undefined} known
 * @param {{name: string, error?: string, history?: {now: number, samples: any[]}}} response
 * @param {number} from
 * @returns {MemberMetrics}
 */
function merge(known, { name, error = '', history }, from) {
  // A multiple of the interval keeps the samples of different members aligned.
  const measured = history ? Date.now() - history.now * 1000 : 0;
  const isStable = known && (!history || Math.abs(measured - known.offset) < 2 * every);
  const offset = isStable ? known.offset : Math.trunc(measured / every) * every;
  const byTime = new Map(
    [...(known?.samples ?? []), ...(history?.samples ?? [])].map((s) => [s.time, s]),
  );
  const samples = [...byTime.values()]
    .map((s) => Object.assign(s, { at: s.time * 1000 + offset }))
    .filter((s) => s.at >= from);
  return { name, error, offset, samples: samples.sort((a, b) => a.at - b.at) };
}

export const metrics = new Metrics();

/** Renders the buttons that select the time range. */
export const renderRange = () =>
  h(
    'div',
    { role: 'group', 'aria-label': 'Time range', class: 'choice' },
    ranges.map(([range, label]) =>
      h(
        'button',
        { 'aria-pressed': String(range === metrics.range), onclick: () => metrics.select(range) },
        label,
      ),
    ),
  );
