/** The panel of the Log view that shows each member's own Raft state, log and events. */
import { connection } from './connection.js';
import { nameOf } from './diagnosis.js';
import { h } from './element.js';
import { partsOf } from './entries.js';
import { linkFaults, memberFaults } from './faults.js';
import { shown } from './moments.js';
import { View, failure } from './parts.js';
import { reports } from './reports.js';

/** @typedef {import('./reports.js').Report} Report */

/** The number of entries per member, and of events. */
const columns = 6;
const shownEvents = 10;

class Protocol extends View {
  #changed = () => this.update();
  /** @type {any} */ #error = null;
  #done = (/** @type {any} */ error) => {
    this.#error = error;
    this.update();
  };

  connectedCallback() {
    super.connectedCallback();
    reports.addEventListener('change', this.#changed);
    reports.start();
  }

  disconnectedCallback() {
    reports.removeEventListener('change', this.#changed);
    reports.stop();
    super.disconnectedCallback();
  }

  render() {
    const members = connection.view?.members ?? [];
    const known = members.flatMap((m) => reports.known.get(m.id) ?? []);
    // Align the logs, so that a conflict is in one column. A log that is too far behind or ahead
    // for that shows its own end.
    const newest = Math.max(columns, ...known.map(lastIndex));
    const endOf = (/** @type {Report} */ r) =>
      newest - lastIndex(r) < columns ? newest : Math.max(columns, lastIndex(r));
    return [
      members.map((m) => {
        const report = reports.known.get(m.id);
        return h(
          'div',
          { class: `replica ${report?.isCurrent ? '' : 'outdated'}`, key: m.id },
          h(
            'div',
            { class: 'who' },
            h('h3', null, nameOf(m)),
            report
              ? renderState(report)
              : h('small', null, 'no response; if it is new, reload the page'),
            memberFaults(nameOf(m), Boolean(report?.isCurrent), this.#done),
          ),
          report && renderEntries(report, endOf(report)),
        );
      }),
      linkFaults(this.#done),
      failure(this.#error),
      renderEvents(known),
    ];
  }
}

/** @param {Report} report */
const lastIndex = (report) => report.entries[0]?.index ?? report.applied_index;

/** @param {Report} report */
function renderState(report) {
  const { role, term, vote, links = {} } = report;
  const faults = Object.entries(links).map(([to, fault]) => `${to}: ${fault}`);
  return [
    h('span', { class: `role ${role}` }, role),
    h('small', null, `term ${term}, ${vote ? `voted for ${vote}` : 'has not voted'}`),
    !report.isCurrent &&
      h('small', { class: 'bad' }, `not responding; last known at ${shown(report.received)}`),
    faults.length > 0 && h('small', { class: 'bad' }, `links to ${faults.join(', ')}`),
  ];
}

/**
 * @param {Report} report
 * @param {number} end the index of the last column
 */
function renderEntries(report, end) {
  const cell = (/** @type {number} */ index) => {
    const entry = report.entries.find((e) => e.index === index);
    if (!entry) return h('li', { class: 'absent' }, h('small', null, absenceOf(report, index)));
    const state = stateOf(report, index);
    const isReplaced = report.events.some(
      (e) => index >= (e.first_replaced ?? Infinity) && index <= (e.last_replaced ?? 0),
    );
    const text = partsOf(entry)
      .map((part) => part.text)
      .join(' · ');
    return h(
      'li',
      { class: `${state} tone-${entry.term % 4} ${isReplaced ? 'replaced' : ''}`, title: text },
      h('b', null, `${index.toLocaleString('en-US')} · term ${entry.term}`),
      h('bdi', null, text),
      h('small', null, isReplaced ? `overwritten, ${state}` : state),
    );
  };
  return h(
    'ol',
    { class: 'slots', 'aria-label': `Raft log of ${report.name}` },
    Array.from({ length: columns }, (_, i) => cell(end - columns + 1 + i)),
  );
}

/**
 * @param {Report} report
 * @param {number} index
 */
function stateOf(report, index) {
  if (index <= report.applied_index) return 'applied';
  return index <= report.committed_index ? 'committed' : 'stored';
}

/**
 * Explains why a report lacks an entry. A report omits older entries if the newer ones are large.
 * @param {Report} report
 * @param {number} index
 */
function absenceOf(report, index) {
  if (index <= report.applied_index) return 'in the database';
  return index < lastIndex(report) ? 'not shown' : '';
}

/** @param {Report[]} known */
function renderEvents(known) {
  // The times have more digits than a Date, and several events can fall into one millisecond.
  const fraction = (/** @type {string} */ at) => Number(/\.\d+/.exec(at)?.[0] ?? 0);
  const events = known
    .flatMap((report) => report.events)
    .sort((a, b) => Date.parse(b.at) - Date.parse(a.at) || fraction(b.at) - fraction(a.at))
    .slice(0, shownEvents);
  return h(
    'ul',
    { class: 'feed votes', 'aria-label': 'Raft events, newest first' },
    events.map((e) =>
      h('li', { key: `${e.at} ${e.text}` }, h('small', null, shown(new Date(e.at))), e.text),
    ),
  );
}

customElements.define('kv-protocol', Protocol);
