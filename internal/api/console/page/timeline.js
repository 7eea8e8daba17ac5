/**
 * Builds the cluster's event timeline from the diagnostics of its members. Each member has seen
 * only a part: one that started recently knows the leader but not when it was elected, and only the
 * others can report on a member that is down. Events that no member recorded are not inferred.
 */
import { duration } from './format.js';

/**
 * @typedef {import('./diagnostics.js').MemberDiagnostics} MemberDiagnostics
 * @typedef {import('./diagnostics.js').Work} Work
 * @typedef {{id: string, name: string, learner: boolean}} Member
 * @typedef {{from: number, to: number}} Span
 * @typedef {{at: number, text: string}} Event
 */

/** The tolerance for clock offsets and sampling, in milliseconds. Members sample every 250 ms. */
const tolerance = 500;
/** The shortest outage to report, and the maximum delay until a related start or election. */
const minOutage = 1000;
const soon = 3000;
/** The age of its latest response at which a member counts as unreachable. */
const silentAfter = 4500;

/** @param {Work} w */
const spanOf = (w) => ({ from: w.at, to: w.at + w.took_ms });

/** Formats a coarsely measured duration. @param {number} ms */
const about = (ms) => duration(Math.round(ms / 100) * 100);

/**
 * Merges spans that overlap or nearly touch.
 * @template {Span} T
 * @param {T[]} spans
 * @param {(into: T, from: T) => void} [join] merges their other fields
 */
function merge(spans, join = () => {}) {
  /** @type {T[]} */
  const out = [];
  for (const span of [...spans].sort((a, b) => a.from - b.from)) {
    const last = out.at(-1);
    if (last && span.from <= last.to + tolerance) {
      last.to = Math.max(last.to, span.to);
      join(last, span);
    } else out.push({ ...span });
  }
  return out;
}

class Timeline {
  #notes;
  #members;
  #hasWitness;
  #now;

  /**
   * @param {MemberDiagnostics[]} notes of the reachable members
   * @param {Member[]} members all of them
   * @param {boolean} hasWitness
   */
  constructor(notes, members, hasWitness) {
    this.#now = Math.max(0, ...notes.map((n) => n.asked));
    this.#notes = notes.filter((n) => n.began > 0 && this.#now - n.asked < silentAfter);
    this.#members = members;
    this.#hasWitness = hasWitness;
  }

  /** @param {string} id */
  #own(id) {
    return this.#notes.find((n) => n.id === id);
  }

  /** @param {string} id */
  #name(id) {
    return this.#members.find((m) => m.id === id)?.name || id;
  }

  /**
   * When other members could not reach a member, and which ones. Reports from a member that was
   * itself stalled are ignored, because it lost contact with all others.
   * @param {string} id
   */
  #missed(id) {
    const all = this.#notes.flatMap(({ name, works }) => {
      const stalls = works.filter((w) => w.kind === 'stood').map(spanOf);
      return works
        .filter((w) => w.kind === 'away' && w.member === id)
        .map((w) => ({ ...spanOf(w), lasts: Boolean(w.lasts), by: [name] }))
        .filter((a) => !stalls.some((s) => a.from > s.from - tolerance && a.from < s.to + soon));
    });
    return merge(all, (into, from) => {
      into.lasts ||= from.lasts;
      into.by = [...new Set([...into.by, ...from.by])];
    });
  }

  /**
   * When a member was down or stalled. Since its start, its own records take precedence.
   * @param {string} id
   * @returns {Span[]}
   */
  #gone(id) {
    const own = this.#own(id);
    const stalls = own?.works.filter((w) => w.kind === 'stood').map(spanOf) ?? [];
    const missed = this.#missed(id).filter(
      ({ from, by }) =>
        from < (own?.began ?? Infinity) &&
        // If any running member reached it, this was a network partition and not an outage.
        this.#notes.every((n) => n.id === id || n.began > from || by.includes(n.name)),
    );
    return [...stalls, ...missed];
  }

  /**
   * When a member had no running leader.
   * @param {string} id
   */
  #leaderless(id) {
    const own = this.#own(id);
    const spans = (own?.works ?? [])
      .filter((w) => w.kind === 'leaderless')
      .map((w) => {
        const span = spanOf(w);
        if (!w.before) return { ...span, from: own?.began ?? span.from };
        // A member takes a while to detect that the leader is down.
        const gone = this.#gone(w.before).find((g) => g.from <= w.at && g.to + soon >= w.at);
        return { ...span, from: Math.min(span.from, gone?.from ?? Infinity) };
      });
    return merge([...spans, ...this.#gone(id)]);
  }

  /**
   * When so many voters were affected that the rest did not form a majority.
   * @param {(id: string) => Span[]} without returns when a member was affected
   */
  #outages(without) {
    const voters = this.#members.filter((m) => !m.learner);
    const edges = voters
      .flatMap(({ id }) => without(id))
      .flatMap(({ from, to }) => [
        { at: from, by: 1 },
        { at: to, by: -1 },
      ])
      .sort((a, b) => a.at - b.at || b.by - a.by);
    const spare = Math.ceil((voters.length + Number(this.#hasWitness)) / 2) - 1;
    /** @type {Span[]} */
    const out = [];
    let count = 0;
    for (const { at, by } of edges) {
      if (by > 0 && count === spare) out.push({ from: at, to: at });
      if (by < 0 && count === spare + 1) out[out.length - 1].to = at;
      count += by;
    }
    return out.filter((o) => o.to - o.from >= 100);
  }

  /** The elections, one per term. */
  #elections() {
    /** @type {Map<number, {at: number, term: number, leader: string}>} */
    const terms = new Map();
    for (const { id, works } of this.#notes)
      for (const w of works) {
        const { term = 0, member: leader = '' } = w;
        if (w.kind !== 'leaderless' || w.lasts || term === w.term_before) continue;
        // A leader that a member finds at startup may be old, unless it is that member itself.
        if (!w.before && leader !== id) continue;
        const at = w.at + w.took_ms;
        if (at < (terms.get(term)?.at ?? Infinity)) terms.set(term, { at, term, leader });
      }
    return [...terms.values()];
  }

  /** @returns {Generator<Event>} */
  *#leaders() {
    // Writes need a majority that follows a running leader.
    const outages = this.#outages((id) => this.#leaderless(id));
    const lost = this.#outages((id) => this.#gone(id));
    const reported = new Set();
    for (const { at, term, leader } of this.#elections()) {
      const outage = outages.find((o) => o.from < at && at <= o.to + tolerance);
      reported.add(outage);
      const without = outage ? `, after ${about(at - outage.from)} without a leader` : '';
      yield { at, text: `${this.#name(leader)} was elected in term ${term}${without}.` };
    }
    const others = outages.filter((o) => !reported.has(o));
    const known = lost.filter(
      (l) => l.to - l.from >= minOutage && !others.some((o) => l.from < o.to && o.from < l.to),
    );
    for (const outage of [...others, ...known])
      yield {
        at: outage.from,
        text:
          outage.to > this.#now - minOutage
            ? 'The quorum was lost and has not been restored: writes are unavailable.'
            : `There was no quorum for ${about(outage.to - outage.from)}: writes were unavailable.`,
      };
  }

  /**
   * The outages, stalls and starts of a member.
   * @param {Member} member
   * @returns {Generator<Event>}
   */
  *#availability({ id }) {
    const own = this.#own(id),
      name = this.#name(id);
    const stalls = own?.works.filter((w) => w.kind === 'stood').map(spanOf) ?? [];
    for (const { from, to, lasts, by } of this.#missed(id)) {
      // It was running if it says so itself, or if another member could reach it.
      const ran =
        (own && own.began <= from) ||
        this.#notes.some((n) => n.id !== id && n.began <= from && !by.includes(n.name));
      if (lasts && !own)
        yield { at: from, text: `${name} became unreachable and has not returned.` };
      else if (to - from >= minOutage && !stalls.some((s) => s.from < to && s.to + soon > from))
        yield {
          at: from,
          text: `${ran ? `${by.join(', ')} could not reach ${name}` : `${name} was down`} for ${about(to - from)}.`,
        };
    }
    if (own) yield { at: own.began, text: `${name} started.` };
    for (const { from, to } of stalls)
      yield { at: from, text: `${name} stalled for ${about(to - from)}.` };
  }

  /** @returns {Event[]} */
  timeline() {
    if (this.#notes.length === 0) return [];
    return [
      {
        at: Math.min(...this.#notes.map((n) => n.began)) - 1,
        text: 'No member has a record of earlier events.',
      },
      ...this.#leaders(),
      ...this.#members.flatMap((m) => [...this.#availability(m)]),
    ];
  }
}

/**
 * Returns the cluster's events, unsorted.
 * @param {MemberDiagnostics[]} notes of the reachable members
 * @param {Member[]} members all of them
 * @param {boolean} [hasWitness] whether a witness breaks ties
 */
export const timeline = (notes, members, hasWitness = false) =>
  new Timeline(notes, members, hasWitness).timeline();
