/** A panel of the Load view: where the latency goes, and its causes. The members decide both. */
import { h } from './element.js';
import { clock, withUnit } from './format.js';

/**
 * @typedef {Record<string, number>} Split a mean latency and its parts
 * @typedef {{writes?: Split, reads?: Split, lists?: Split}} Splits
 * @typedef {{from: string, to: string, summary: string, message: string, remedy: string}} Cause
 * @typedef {object} Explanation
 * @property {Cause[]} causes
 * @property {Cause[]} notes
 * @property {string} [advice]
 * @property {{member: string, error: string, before?: string}[]} missing
 * @property {(Splits & {time: string})[]} timeline
 * @typedef {Splits & Explanation} Latency see ../README.md
 * @typedef {object} Frame how the charts relate to the others of the view
 * @property {import('./chart.js').Axis} x
 * @property {number} offset how far the browser's clock is ahead, in milliseconds
 * @property {number} resolution the length of an interval, in milliseconds
 * @property {(at: number) => void} pick
 */

/** @type {[keyof Splits, string][]} */
const kinds = [
  ['writes', 'Writes'],
  ['reads', 'Reads'],
  ['lists', 'Lists'],
];
/** The parts from the bottom of a bar to its top, with their tones. @type {[string, number][]} */
const parts = [
  ['network', 0],
  ['disk', 1],
  ['apply', 2],
  ['queueing', 3],
  ['unknown', 6],
];

/**
 * @param {{latency?: Latency} | null} top null while it loads
 * @param {Frame} frame
 */
export function renderLatency(top, frame) {
  return h(
    'section',
    { class: 'panel stack latency', key: 'latency' },
    h('h2', null, 'Where the latency goes'),
    top?.latency
      ? renderExplanation(top.latency, frame)
      : note(top ? 'This member does not record its latency: upgrade the member.' : 'Loading…'),
  );
}

/**
 * @param {Latency} latency
 * @param {Frame} frame
 */
function renderExplanation(latency, frame) {
  const { causes, notes, advice, missing, timeline } = latency;
  const at = (/** @type {string} */ time) => Date.parse(time) + frame.offset;
  const describe = (/** @type {Cause} */ c) => [
    `${clock(at(c.from))} to ${clock(at(c.to))}: `,
    h('bdi', null, `${c.message}.`),
  ];
  const marks = causes.map((c) => ({ at: at(c.from), to: at(c.to), text: c.summary }));
  const none =
    missing.length > 0
      ? 'No cause of slow requests was found on the members that reported.'
      : 'No member or client was found to slow requests down.';
  return [
    missing.map(({ member, error, before }) =>
      before
        ? note(`The latency of ${member} before ${clock(at(before))} is missing: ${error}.`)
        : h('p', { class: 'warn note' }, `The latency of ${member} is missing: ${error}`),
    ),
    causes.map((c) =>
      h(
        'div',
        { class: 'problem warn' },
        h('p', null, describe(c), h('br', null), h('small', null, `Remedy: ${c.remedy}.`)),
      ),
    ),
    causes.length === 0 && note(timeline.length > 0 ? none : 'No requests in this time range.'),
    advice && note(advice),
    notes.map((c) => note([describe(c), ' It had little or no effect on requests.'])),
    h(
      'div',
      { class: 'splits', key: 'charts' },
      kinds.map(([kind, title]) => renderChart(latency, kind, title, marks, frame)),
    ),
  ];
}

/**
 * @param {Latency} latency
 * @param {keyof Splits} kind
 * @param {string} title
 * @param {import('./chart.js').Mark[]} marks
 * @param {Frame} frame
 */
function renderChart(latency, kind, title, marks, { x, offset, resolution, pick }) {
  const whole = latency[kind];
  if (!whole) return null;
  const series = parts
    .filter(([name]) => name !== 'unknown' || whole.unknown_ms > 0)
    .map(([name, tone]) => ({
      name,
      tone,
      mean: whole[`${name}_ms`],
      points: latency.timeline.map((point) => [
        Date.parse(point.time) + offset + resolution / 2,
        point[kind]?.[`${name}_ms`] ?? null,
      ]),
    }));
  return h('kv-chart', {
    key: kind,
    group: 'load',
    height: 140,
    data: {
      title: `${title}, mean ${withUnit(whole.total_ms, 'ms')}`,
      x,
      y: { unit: 'ms', from: 0 },
      barWidth: resolution,
      series,
      marks,
    },
    onpick: (/** @type {CustomEvent} */ e) => pick(e.detail),
  });
}

/** @param {any} content */
const note = (content) => h('p', { class: 'note' }, content);
