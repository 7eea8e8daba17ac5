/**
 * Renders the result of kvorum hammer, which is embedded in the page as JSON. h, draw and the
 * charts come from package webui. A result from hammer.Result.WriteReport has only a title
 * and measurements.
 */
/* global h, draw */

/**
 * @typedef {import('./result.js').Result} Result
 * @typedef {import('./result.js').Member} Member
 * @typedef {import('./result.js').Workload} Workload
 * @typedef {import('./result.js').Run} Run
 * @typedef {import('./result.js').Figures} Figures
 * @typedef {import('./result.js').Latency} Latency
 * @typedef {import('./result.js').Interval} Interval
 * @typedef {import('./result.js').Process} Process
 * @typedef {import('./result.js').Reading} Reading
 * @typedef {import('./result.js').Fault} Fault
 * @typedef {import('./result.js').Evidence} Evidence
 * @typedef {import('../../api/console/webui/chart.js').ChartData} ChartData
 * @typedef {import('../../api/console/webui/chart.js').Point} Point
 * @typedef {import('../../api/console/webui/element.js').Description} Description
 * @typedef {string | undefined | Description | Description[]} Cell
 * @typedef {Interval & {ended: boolean}} MergedInterval
 * @typedef {{from: number, to: number, rate: number, longest: number, errors: number}} SlowPeriod
 * @typedef {{at: number, to?: number, text: string, title?: string}} LaneItem
 * @typedef {Workload & {done: number, p50: number, p99: number}} Load
 */

/** @param {string} id the ID of an element of page.html */
const elementOf = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {Result} */
const result = JSON.parse(elementOf('result').textContent);
result.members ??= [];
for (const run of result.runs) run.processes ??= [];

/** @param {number} ns */
const milli = (ns) => ns / 1e6;
/** @param {number} ns */
const time = (ns) =>
  ns >= 1e9 ? `${(ns / 1e9).toFixed(2)} s` : `${milli(ns).toFixed(ns >= 1e8 ? 0 : 2)} ms`;
/** @param {number} n */
const count = (n) => Math.round(n).toLocaleString('en');
/**
 * @param {number} n
 * @param {string} one
 */
const counted = (n, one) => `${count(n)} ${one}${n === 1 ? '' : 's'}`;
/** @param {string} text */
const clock = (text) => `${new Date(text).toISOString().slice(11, 19)} UTC`;
/** @param {Workload} run */
const sizeOfRun = (run) =>
  run.kubernetes ? counted(run.kubernetes.nodes, 'node') : `${run.value_max_bytes} B`;
/** @param {Run} run */
const failedVerification = (run) =>
  run.verdict && (run.verdict.violations.length > 0 || run.verdict.unjudged);

// The selected run. Initially, it is the first run that failed verification, if there is one.
let shown = Math.max(0, result.runs.findIndex(failedVerification));

/**
 * @param {string[]} head
 * @param {Cell[][]} rows
 * @param {number[]} [text] the indexes of the columns that hold text
 */
function table(head, rows, text = []) {
  return h(
    'div',
    { class: 'wide' },
    h(
      'table',
      null,
      h(
        'tr',
        null,
        head.map((t, i) => h('th', { scope: 'col', class: text.includes(i) ? 'text' : '' }, t)),
      ),
      rows.map((row) =>
        h(
          'tr',
          null,
          row.map((t, i) => h('td', { class: text.includes(i) ? 'text' : '' }, t)),
        ),
      ),
    ),
  );
}

/**
 * @param {string} key
 * @param {ChartData} data
 */
function chart(key, data, group = '') {
  return h('kv-chart', { key, group, data });
}

/**
 * Returns the intervals of a run. An interval that is too short to be meaningful is merged into the
 * previous one, not dropped, because the slowest request may have completed in it. An interval is
 * marked as ended if the load was over and clients were only waiting for outstanding responses.
 * @param {Run} run
 */
function intervals(run) {
  /** @type {MergedInterval[]} */
  const all = [];
  for (const i of run.intervals) {
    const last = all.at(-1);
    if (!last || last.warm_up !== i.warm_up || 2 * i.length_ns > run.intervals[0].length_ns) {
      all.push({ ...i, ended: !i.warm_up && i.at_ns - i.length_ns / 2 > run.elapsed_ns });
      continue;
    }
    const most = i.done > last.done ? i : last;
    const longest = (/** @type {keyof Latency} */ name) =>
      Math.max(i.latency[name], last.latency[name]);
    Object.assign(last, {
      at_ns: i.at_ns,
      length_ns: last.length_ns + i.length_ns,
      done: last.done + i.done,
      refused: last.refused + i.refused,
      unknown: last.unknown + i.unknown,
      latency: { ...most.latency, p99_ns: longest('p99_ns'), max_ns: longest('max_ns') },
    });
  }
  return all;
}

/**
 * Returns chart points over seconds since the start of the measurement; the warm-up is negative.
 * @param {Run} run
 * @param {((i: MergedInterval) => number | null) & {done?: boolean}} y with done set, an interval
 *   without responses is a gap
 * @returns {Point[]}
 */
const over = (run, y) =>
  intervals(run).map((i) => [i.at_ns / 1e9, i.done > 0 || !y.done ? y(i) : null]);
/** @param {keyof Latency} name */
const latency = (name) =>
  Object.assign((/** @type {Interval} */ i) => milli(i.latency[name]), { done: true });
/**
 * @param {MergedInterval} i
 * @param {number} n
 */
const perSecond = (i, n) => (i.ended ? null : (n * 1e9) / i.length_ns);

/**
 * Converts a timestamp to seconds since the start of the measurement.
 * @param {Run} run
 * @param {string} text
 */
const moment = (run, text) => (Date.parse(text) - Date.parse(run.started)) / 1e3;

/**
 * Reports whether an event is worth showing. A member is expected to be unreachable during a fault.
 * @param {Run} run
 * @param {Process} process
 * @param {{at: string, text: string}} event
 */
const isNotable = (run, process, event) =>
  event.text.endsWith(' became the leader') ||
  (!event.text.endsWith(' at the start') &&
    !(run.faults ?? []).some(
      (f) =>
        f.members.includes(process.name) &&
        Date.parse(event.at) > Date.parse(f.began) - 1000 &&
        Date.parse(event.at) < Date.parse(f.ended) + 5000,
    ));

/**
 * Returns the short label of a fault.
 * @param {Fault} f
 */
const faultName = (f) => (f.kind === 'leader' ? 'leader killed' : f.kind);

/**
 * Returns the chart annotations. If a run has faults, leader changes appear in the member lanes
 * instead.
 * @param {Run} run
 */
function marks(run) {
  const begins = -run.warm_up.took_ns / 1e9;
  const faults = (run.faults ?? []).map((f) => ({
    at: moment(run, f.began),
    to: moment(run, f.ended),
    text: faultName(f),
  }));
  const events = run.processes
    .flatMap((p) =>
      (p.events ?? []).filter(
        (e) => isNotable(run, p, e) && !(faults.length > 0 && led.test(e.text)),
      ),
    )
    .map((e) => ({ at: moment(run, e.at), text: e.text }));
  return [
    ...(begins < 0 ? [{ at: begins, to: 0, text: 'warm-up', quiet: true }] : []),
    ...faults,
    ...events,
  ];
}

const led = / became the leader$| was the leader at the start$/;

/** @param {number[]} all */
const median = (all) => [...all].sort((a, b) => a - b)[all.length >> 1] ?? 0;

// Below this many requests per interval, the count is dominated by noise.
const rareRequests = 5;

/**
 * Finds the periods with much higher latency or much lower throughput than the rest of the run.
 * Periods that are less than a second apart are merged.
 * @param {Run} run
 */
function slowTimes(run) {
  const measured = intervals(run).filter((i) => !i.warm_up);
  const rate = (/** @type {Interval} */ i) => (i.done * 1e9) / i.length_ns;
  // Exclude stalled intervals from the baseline, in case they make up most of the run.
  const worked = measured.filter((i) => i.done > 0 && !i.ended);
  const usual = {
    rate: median(worked.map(rate)),
    p99: median(worked.map((i) => i.latency.p99_ns)),
  };
  const rare = median(worked.map((i) => i.done)) < rareRequests;
  /** @type {SlowPeriod[]} */
  const found = [];
  let still = 0; // nanoseconds without a response
  for (const i of measured) {
    const asked = !rare && !i.ended; // enough load for low throughput to be significant
    still = i.done > 0 || !asked ? 0 : still + i.length_ns;
    const failed = i.refused + i.unknown > i.done;
    const waited =
      i.latency.p99_ns >= Math.max(5 * usual.p99, 2e7) ||
      i.latency.max_ns >= Math.max(20 * usual.p99, 5e8);
    if (!failed && !waited && (!asked || rate(i) > usual.rate / 2)) continue;
    // A request is counted when it completes, but may have started much earlier.
    const to = i.at_ns / 1e9,
      from = to - Math.max(i.length_ns, i.latency.max_ns) / 1e9;
    const now = {
      from,
      to,
      rate: i.ended ? usual.rate : rate(i),
      longest: Math.max(still, i.latency.max_ns),
      errors: 0,
    };
    // The period may overlap several earlier ones.
    for (let last = found.at(-1); last && now.from - last.to <= 1; last = found.at(-1)) {
      found.pop();
      Object.assign(now, {
        from: Math.min(last.from, now.from),
        rate: Math.min(last.rate, now.rate),
        longest: Math.max(last.longest, now.longest),
      });
    }
    found.push(now);
  }
  // Most errors occur at the start of a slow period, while other requests still succeed.
  for (const s of found) {
    const within = measured.filter(
      (i) => i.at_ns / 1e9 > s.from && (i.at_ns - i.length_ns) / 1e9 < s.to,
    );
    s.errors = within.reduce((sum, i) => sum + i.refused + i.unknown, 0);
  }
  // Ignore a brief drop in throughput that caused neither errors nor high latency.
  const affected = (/** @type {SlowPeriod} */ s) =>
    s.errors > 0 || s.to - s.from >= 1 || s.longest > 3 * usual.p99;
  return { usual, found: found.filter(affected) };
}

/**
 * Returns the possible causes of a slow period: faults and leader changes during it or shortly
 * before, slow syncs, or hammer's own CPU usage.
 * @param {Run} run
 * @param {number} from
 * @param {number} to
 */
function reasons(run, from, to) {
  const within = (/** @type {number} */ at, until = at) => at <= to && until >= from - 1;
  // Members are sampled once a second, so their events are observed up to a second late.
  const seen = (/** @type {number} */ at) => at <= to + 1 && at >= from - 1;
  // A fault cannot explain the part of the period before it started.
  const late = (/** @type {Fault} */ f) =>
    moment(run, f.began) > from + 0.5 ? `, but not until ${moment(run, f.began).toFixed(1)} s` : '';
  const all = (run.faults ?? [])
    .filter((f) => within(moment(run, f.began), moment(run, f.ended)))
    .map((f) => faultText(f, late(f)));
  for (const p of run.processes) {
    for (const e of p.events ?? []) {
      if (!isNotable(run, p, e) || !seen(moment(run, e.at))) continue;
      all.push(
        e.text.endsWith(' became the leader')
          ? `${p.name} became the leader`
          : `${e.text} as of ${moment(run, e.at).toFixed(1)} s`,
      );
    }
    const readings = (p.readings ?? []).filter((r) => seen(moment(run, r.at)));
    const usual = median((p.readings ?? []).map((r) => r.sync_ns));
    const slowest = Math.max(0, ...readings.map((r) => r.sync_ns));
    const broken = (run.faults ?? []).some(
      (f) => f.members.includes(p.name) && within(moment(run, f.began), moment(run, f.ended)),
    );
    if (!broken && slowest > Math.max(5 * usual, 2e7))
      all.push(`a sync of ${p.name}'s Raft log took ${time(slowest)}`);
  }
  const own = (run.processes.at(-1)?.readings ?? []).filter((r) => within(moment(run, r.at)));
  if (own.some((r) => result.machine && r.cpu > 0.8 * result.machine.processors))
    all.push("hammer itself used most of its machine's CPU");
  // Contention is the last resort, because it may apply to the whole run.
  if (all.length === 0) all.push(...cpuContention(run, own, within));
  return all.length > 0 ? all : [unseen];
}

/**
 * Reports what saturated the CPU of hammer's machine: the local members or other programs.
 * @param {Run} run
 * @param {Reading[]} own the readings of hammer's process during the slow period
 * @param {(at: number) => boolean} within
 */
function cpuContention(run, own, within) {
  if (!result.machine) return [];
  const all = result.machine.processors;
  const fullest = own.reduce(
    (most, r) => ((r.machine_cpu ?? 0) > (most?.machine_cpu ?? 0) ? r : most),
    /** @type {Reading | undefined} */ (undefined),
  );
  if (!fullest?.machine_cpu || fullest.machine_cpu <= 0.9 * all) return [];
  const here = result.members
    .filter((m) => m.here)
    .flatMap((m) => run.processes.filter((p) => p.name === m.endpoint || p.name === m.name));
  const used = here.reduce(
    (sum, p) =>
      sum +
      Math.max(0, ...(p.readings ?? []).filter((r) => within(moment(run, r.at))).map((r) => r.cpu)),
    fullest.cpu,
  );
  const others = fullest.machine_cpu - used;
  return [
    others > 0.25 * all
      ? `other programs used ${others.toFixed(1)} of the ${all} CPU cores on hammer's machine`
      : `hammer and the members on its machine used all of its CPU cores`,
  ];
}

const unseen = 'no cause visible to hammer';

/** @param {Fault} f */
const faultText = (f, when = '') =>
  [`${f.members.join(', ')} ${f.text}${when}`, f.seen, f.error].filter(Boolean).join(': ');

/** @param {Run} run */
function slowness(run) {
  const { usual, found } = slowTimes(run);
  const seconds = (/** @type {number} */ n) => Math.max(0, n).toFixed(1);
  const affected = (/** @type {Fault} */ f) =>
    found.some((s) => s.from - 1 <= moment(run, f.ended) && s.to >= moment(run, f.began));
  const harmless = (run.faults ?? []).filter((f) => !affected(f));
  const why = found.map((s) => reasons(run, s.from, s.to));
  return [
    h('h2', null, 'Slow periods and their causes'),
    h(
      'p',
      { class: 'dim' },
      (usual.rate > 0
        ? `Typical throughput was ${counted(usual.rate, 'request')} per second, ` +
          `with a p99 latency of ${time(usual.p99)}. `
        : 'No request succeeded. ') +
        `Times are relative to the start of the measurement at ${clock(run.started)}.`,
    ),
    found.length > 0 &&
      h(
        'div',
        { class: 'slow' },
        table(
          ['Time, s', 'Requests/s', 'Max latency', 'Errors', 'Likely cause'],
          found.map((s, n) => [
            `${seconds(s.from)} to ${seconds(s.to)}`,
            s.rate > 0.8 * usual.rate ? 'normal' : `down to ${count(s.rate)}`,
            time(s.longest),
            count(s.errors),
            why[n].map((text) => h('div', null, text)),
          ]),
          [4],
        ),
      ),
    result.members.length > 0 &&
      why.some((texts) => texts[0] === unseen) &&
      h(
        'p',
        { class: 'dim' },
        'Hammer can detect injected faults, leader changes, slow Raft log syncs ' +
          "and CPU load on its own machine. For other causes, check the members' " +
          'logs and the load on their machines at that time.',
      ),
    found.length === 0 && h('p', null, 'There were no slow periods.'),
    harmless.length > 0 && [
      h('h3', null, 'Faults with no effect on clients'),
      harmless.map((f) =>
        h(
          'p',
          null,
          `${seconds(moment(run, f.began))} to ${seconds(moment(run, f.ended))} s: ${faultText(f)}`,
        ),
      ),
    ],
    (run.no_faults ?? []).map((text) => h('p', null, `Faults not injected: ${text}.`)),
  ];
}

/**
 * Renders one lane per member, with its faults and the times at which it became the leader. Each
 * label is clipped where the next one starts.
 * @param {Run} run
 */
function lanes(run) {
  const faults = run.faults ?? [];
  if (faults.length === 0) return null;
  const names = [
    ...new Set([
      ...result.members.map((m) => m.name || m.endpoint),
      ...faults.flatMap((f) => f.members),
    ]),
  ];
  const all = run.intervals.map((i) => i.at_ns / 1e9);
  const from = Math.min(0, ...all),
    to = Math.max(...all);
  const part = (/** @type {number} */ at) =>
    `${(100 * (Math.min(Math.max(at, from), to) - from)) / (to - from)}%`;
  const leads = (/** @type {string} */ name) =>
    run.processes
      .filter((p) => p.name === name)
      .flatMap((p) => p.events ?? [])
      .filter((e) => led.test(e.text))
      .map((e) => ({ at: moment(run, e.at), text: 'leader' }));
  const broken = (/** @type {string} */ name) =>
    faults
      .filter((f) => f.members.includes(name))
      .map((f) => ({
        at: moment(run, f.began),
        to: moment(run, f.ended),
        text: faultName(f),
        title: faultText(f),
      }));
  const lane = (/** @type {LaneItem[]} */ items) =>
    items
      .sort((a, b) => a.at - b.at)
      .map((item, n) => {
        const begin = part(item.at),
          next = items[n + 1],
          before = items[n - 1];
        // The last label may shift left, up to the end of the previous one.
        const free = before ? `calc(${part(before.at)} + ${before.text.length + 1}ch)` : '0%';
        const left = next ? begin : `min(${begin}, max(${free}, 100% - ${item.text.length}ch))`;
        const room = { left, width: `calc(${next ? part(next.at) : '100% + 34px'} - ${left})` };
        return [
          h('i', {
            class: item.to ? 'fault' : 'leads',
            title: item.title ?? '',
            style: { left: begin, width: item.to ? `calc(${part(item.to)} - ${begin})` : '2px' },
          }),
          h('b', { title: item.title ?? '', style: room }, item.text),
        ];
      });
  const step = [1, 2, 5, 10, 20, 30, 60, 120, 300, 600].find((n) => to / n <= 6) ?? 3600;
  const times = h(
    'div',
    { class: 'member' },
    h('span', null, ''),
    h(
      'div',
      { class: 'times' },
      Array.from({ length: Math.floor(to / step) + 1 }, (_, n) =>
        h('span', { style: { left: part(n * step) } }, `${n * step} s`),
      ),
    ),
  );
  return h(
    'div',
    { class: 'picture' },
    times,
    names.map((name) =>
      h(
        'div',
        { class: 'member' },
        h('span', null, name),
        h('div', { class: 'track' }, lane([...leads(name), ...broken(name)])),
      ),
    ),
  );
}

/** @param {Run} run */
function overTime(run) {
  const x = { unit: 's' };
  const started = Date.parse(run.started);
  const errors = run.intervals.some((i) => i.refused + i.unknown > 0);
  /**
   * @param {string} title
   * @param {string} unit
   * @param {(r: Reading) => number | null} y
   */
  const uses = (title, unit, y) => {
    const series = run.processes
      .map((p) => ({ name: p.name, points: readOver(p.readings ?? [], started, y) }))
      .filter((s) => s.points.some((p) => (p[1] ?? 0) > 0));
    return (
      series.length > 0 &&
      chart(title, { title, x, y: { unit }, series, marks: marks(run) }, 'time')
    );
  };
  return h(
    'div',
    { class: 'charts' },
    chart(
      'throughput',
      {
        title: 'Throughput',
        x,
        y: { unit: '/s' },
        marks: marks(run),
        series: [{ name: 'done', style: 'area', points: over(run, (i) => perSecond(i, i.done)) }],
      },
      'time',
    ),
    chart(
      'latency',
      {
        title: 'Latency',
        x,
        y: { unit: 'ms', log: true },
        marks: marks(run),
        series: [
          { name: 'p50', points: over(run, latency('p50_ns')) },
          { name: 'p99', points: over(run, latency('p99_ns')) },
          { name: 'max', points: over(run, latency('max_ns')) },
        ],
      },
      'time',
    ),
    errors &&
      chart(
        'errors',
        {
          title: 'Errors',
          x,
          y: { unit: '/s' },
          marks: marks(run),
          series: [
            { name: 'refused', style: 'step', points: over(run, (i) => perSecond(i, i.refused)) },
            {
              name: 'outcome unknown',
              style: 'step',
              points: over(run, (i) => perSecond(i, i.unknown)),
            },
          ],
        },
        'time',
      ),
    uses('CPU cores in use', '', (r) => r.cpu),
    uses('Memory', 'bytes', (r) => r.resident_bytes),
    uses('Raft log syncs', '/s', (r) => r.syncs_per_second),
    uses('Mean sync latency', 'ms', (r) => (r.sync_ns > 0 ? milli(r.sync_ns) : null)),
    uses('Raft log writes', 'MB/s', (r) => (r.log_bytes_per_second ?? 0) / 1e6),
    uses('Received', 'MB/s', (r) => r.received_bytes_per_second / 1e6),
    uses('Sent', 'MB/s', (r) => r.sent_bytes_per_second / 1e6),
    histogram(run.all),
  );
}

/**
 * Returns the chart points of a process, with a gap wherever it was down and has no readings.
 * @param {Reading[]} readings
 * @param {number} started Unix time in milliseconds
 * @param {(r: Reading) => number | null} y
 * @returns {Point[]}
 */
function readOver(readings, started, y) {
  const end = (/** @type {Reading} */ r) => (Date.parse(r.at) - started) / 1e3;
  return readings.flatMap((r, i) => {
    const began = end(r) - r.length_ns / 1e9;
    /** @type {Point} */
    const point = [end(r), y(r)];
    return i > 0 && began - end(readings[i - 1]) > 0.5 ? [[began, null], point] : [point];
  });
}

/** @param {Figures} figures */
function histogram(figures) {
  let from = 0;
  const bins = figures.histogram.map((bar, i, all) => {
    const bin = {
      from: from || milli(bar.up_to_ns) / 1.02,
      to: milli(bar.up_to_ns),
      count: bar.count,
    };
    // After a gap in the distribution, the next bar does not adjoin this one.
    from = i + 1 < all.length && all[i + 1].up_to_ns < bar.up_to_ns * 1.05 ? bin.to : 0;
    return bin;
  });
  const l = figures.latency;
  return chart('histogram', {
    title: 'Latency distribution',
    x: { unit: 'ms', log: true },
    y: {},
    bins,
    marks: [
      { at: milli(l.p50_ns), text: 'p50' },
      { at: milli(l.p99_ns), text: 'p99' },
      { at: milli(l.p999_ns), text: 'p99.9' },
    ],
  });
}

/** @param {number} n */
const digits = (n) => (n < 100 ? n.toFixed(2) : count(n));
/**
 * @param {number} middle
 * @param {number} least
 * @param {number} most
 */
const cell = (middle, least, most) => [
  h('div', null, digits(middle)),
  h('div', { class: 'dim' }, `${digits(least)} to ${digits(most)}`),
];

/** @param {NonNullable<Result['comparison']>} c */
function comparison(c) {
  const system = (/** @type {string} */ name, /** @type {string} */ endpoints) => {
    const members = result.members.filter((m) =>
      endpoints.split(',').some((at) => at.trim() === m.endpoint),
    );
    const unsafe = result.runs.find((r) => r.system === name && r.not_durable);
    return h(
      'p',
      null,
      h('b', null, name),
      ` ${[...new Set(members.map(version))].join(' and ')} at ${endpoints.split(',').join(', ')}`,
      unsafe ? h('b', null, `. ${unsafe.not_durable}.`) : '',
    );
  };
  return [
    h('h2', null, 'Comparison'),
    system('A', c.systems[0]),
    system('B', c.systems[1]),
    h(
      'div',
      { class: 'compared' },
      table(
        ['', 'A', 'B', 'B/A'],
        c.ratios.map((r) => [
          r.figure,
          cell(r.a, r.a_least, r.a_most),
          cell(r.b, r.b_least, r.b_most),
          cell(r.median, r.least, r.most),
        ]),
      ),
    ),
    h(
      'p',
      { class: 'dim' },
      'Values are medians, with the minimum and maximum below. B/A is computed ' +
        'for each pair of adjacent runs; if its range includes 1, the runs show no difference. ' +
        'Select a run for details:',
    ),
    runTabs(),
  ];
}

function runTabs() {
  return h(
    'div',
    { class: 'tabs' },
    result.runs.map((run, i) =>
      h(
        'button',
        {
          'aria-pressed': String(i === shown),
          onclick: () => {
            shown = i;
            render();
          },
        },
        run.system
          ? `${i + 1}: ${run.system}`
          : `${run.clients} client${run.clients === 1 ? '' : 's'}` +
              `${run.rate ? `, ${run.rate}/s` : ''}, ${sizeOfRun(run)}` +
              `${run.round ? `, round ${run.round}` : ''}`,
        failedVerification(run) &&
          h('b', { class: 'bad' }, run.verdict?.unjudged ? ' inconclusive' : ' violation'),
      ),
    ),
  );
}

/**
 * Returns the result of each workload: its only run, or the medians of its runs.
 * @returns {Load[]}
 */
const loads = () =>
  result.spread?.map((s) => ({
    ...s,
    done: s.throughput_per_second.median,
    p50: s.p50_ms.median,
    p99: s.p99_ms.median,
  })) ??
  result.runs.map((r) => ({
    ...r,
    done: r.all.throughput_per_second,
    p50: milli(r.all.latency.p50_ns),
    p99: milli(r.all.latency.p99_ns),
  }));

/** @param {Load[]} all */
function curves(all) {
  /** @type {Map<string, Load[]>} */
  const groups = new Map();
  for (const load of all) {
    const name = `values of ${load.value_max_bytes} B`;
    groups.set(name, [...(groups.get(name) ?? []), load]);
  }
  const series = (/** @type {'p50' | 'p99'} */ y) =>
    [...groups].map(([name, some]) => ({
      name,
      style: 'line',
      points: some
        .map((load) => /** @type {Point} */ ([load.done, load[y]]))
        .sort((a, b) => a[0] - b[0]),
    }));
  const x = { unit: '/s' },
    y = { unit: 'ms', log: true };
  const marks =
    groups.size > 1
      ? []
      : all.map((load) => ({
          at: load.done,
          text: load.rate ? `${count(load.rate)}/s target` : counted(load.clients, 'client'),
          quiet: true,
        }));
  return [
    h('h2', null, 'Latency versus throughput'),
    h(
      'div',
      { class: 'charts' },
      chart('sweep50', { title: 'p50', x, y, marks, series: series('p50') }),
      chart('sweep99', { title: 'p99', x, y, marks, series: series('p99') }),
    ),
  ];
}

function sweep() {
  const all = loads();
  const asked = (/** @type {Workload} */ r) => [
    count(r.clients),
    r.rate ? count(r.rate) : '–',
    sizeOfRun(r),
  ];
  const head = ['Clients', 'Target rate', 'Size'];
  return [
    all.length > 1 && curves(all),
    result.spread
      ? [
          h('h2', null, 'Variation between runs'),
          h(
            'div',
            { class: 'compared' },
            table(
              [...head, 'Runs', 'Requests/s', 'p50, ms', 'p99, ms', 'Errors'],
              result.spread.map((s) => [
                ...asked(s),
                count(s.runs),
                ...[s.throughput_per_second, s.p50_ms, s.p99_ms].map((f) =>
                  cell(f.median, f.least, f.most),
                ),
                count(s.errors),
              ]),
            ),
          ),
          h(
            'p',
            { class: 'dim' },
            'Values are medians of the complete runs, with the minimum and maximum below. ' +
              'Select a run for details:',
          ),
        ]
      : table(
          [...head, 'Requests/s', 'p50', 'p99', 'Errors', 'Not sent'],
          result.runs.map((r) => [
            ...asked(r),
            count(r.all.throughput_per_second),
            time(r.all.latency.p50_ns),
            time(r.all.latency.p99_ns),
            count(r.all.refused + r.all.unknown),
            count(r.unsent),
          ]),
        ),
    runTabs(),
  ];
}

/**
 * Renders the evidence for a violation as a timeline, with one lane per operation.
 * @param {Evidence[]} evidence
 */
function timeline(evidence) {
  if (evidence.length === 0) return null;
  const from = Math.min(...evidence.map((e) => e.from_ns));
  const to = Math.max(...evidence.map((e) => (e.open ? e.from_ns : e.to_ns)), from + 1000);
  const part = (/** @type {number} */ ns) => `${(100 * (ns - from)) / (to - from)}%`;
  return h(
    'div',
    { class: 'picture' },
    h(
      'p',
      { class: 'dim' },
      `From ${time(from)} to ${time(to)} after hammer started writing ` +
        `the initial keys, which precedes the warm-up:`,
    ),
    evidence.map((e) =>
      h(
        'div',
        { class: 'lane' },
        h('span', null, e.who),
        h(
          'div',
          null,
          h(
            'div',
            { class: 'track' },
            h('i', {
              class: e.open ? 'open' : '',
              style: {
                left: `min(${part(e.from_ns)}, calc(100% - 5px))`,
                width: e.open ? '100%' : part(from + e.to_ns - e.from_ns),
              },
            }),
          ),
          h(
            'span',
            null,
            e.what,
            ' ',
            h(
              'span',
              { class: 'dim' },
              e.open
                ? `(${time(e.from_ns)} to ?)`
                : `(${time(e.from_ns)}, took ${time(e.to_ns - e.from_ns)})`,
            ),
          ),
        ),
      ),
    ),
  );
}

/** @param {Run} run */
function verdictOf(run) {
  const v = run.verdict;
  if (!v && result.title) return null;
  if (!v)
    return h(
      'div',
      { class: 'verdict none' },
      'Only performance was measured. Use --verify to also check every response for consistency.',
    );
  const looked =
    `${counted(v.operations, 'operation')} (${count(v.unknown)} with unknown outcome), ` +
    `${counted(v.events, 'event')}, ${counted(v.leases, 'lease')} ended, ` +
    `${counted(v.holds, 'lock')} held; ` +
    `Porcupine checked ${counted(v.sampled_keys - v.undecided_keys, 'key')}.`;
  const notes = (v.notes ?? []).map((n) => h('p', { class: 'dim' }, n));
  if (v.violations.length === 0 && !v.unjudged) {
    return h(
      'div',
      { class: 'verdict' },
      h('b', null, 'All consistency checks passed. '),
      looked,
      notes,
    );
  }
  if (v.unjudged) notes.unshift(h('p', null, 'Verification could not be completed: ', v.unjudged));
  if (v.violations.length === 0) {
    return h(
      'div',
      { class: 'verdict broken' },
      h('b', null, 'Verification is inconclusive.'),
      notes,
      h('p', null, looked),
    );
  }
  return h(
    'div',
    { class: 'verdict broken' },
    h('b', null, 'The store violated its consistency guarantees.'),
    h('p', null, looked),
    notes,
    v.violations.map((broken) => [
      h('h3', null, broken.promise),
      h('p', null, broken.reason),
      timeline(broken.evidence),
    ]),
  );
}

/** @param {Run} run */
function tiles(run) {
  const l = run.all.latency;
  return h(
    'div',
    { class: 'tiles' },
    [
      [count(run.all.throughput_per_second), 'requests per second'],
      [time(l.p50_ns), 'median latency (p50)'],
      [time(l.p99_ns), 'p99 latency'],
      [time(l.max_ns), 'maximum latency'],
      [count(run.all.refused), 'refused'],
      [count(run.all.unknown), 'outcome unknown'],
    ].map(([figure, text]) =>
      h('div', null, h('b', null, figure), h('span', { class: 'dim' }, text)),
    ),
  );
}

/**
 * Returns the caveats that apply to the headline results.
 * @param {Run} run
 */
function notices(run) {
  const w = run.warm_up,
    due = run.all.latency.p99_ns,
    sent = run.all.answered?.p99_ns ?? due;
  return [
    ...(run.summary ?? []).map((line) => `${line}.`),
    run.not_durable && `${run.not_durable}.`,
    run.limit && `${run.limit}.`,
    !w.steady &&
      w.spread > 0 &&
      !run.unsent &&
      `The load was not steady when the measurement started: ` +
        `throughput still varied by ${Math.round(100 * w.spread)} %.`,
    run.unsent > 0 &&
      `${counted(run.unsent, 'scheduled request')} ${run.unsent === 1 ? 'was' : 'were'} ` +
        'not sent: the rate exceeds the capacity of the system or of the clients.',
    due - sent > due / 10 &&
      `Latencies are measured from each request's scheduled time. ` +
        `Measured from when it was sent, p99 is ${time(sent)}. ` +
        'The difference is time spent waiting for a free client ' +
        "or for the CPU of hammer's machine.",
  ]
    .filter(Boolean)
    .map((text) => h('p', { class: 'dim' }, text));
}

/** @param {Run} run */
function kinds(run) {
  return table(
    [
      'Kind',
      'Done',
      'Per second',
      'Mean',
      'p50',
      'p90',
      'p99',
      'p99.9',
      'Max',
      'Refused',
      'Unknown',
    ],
    [run.all, ...run.kinds].map((f) => {
      const l = f.latency;
      return [
        f.kind,
        count(f.done),
        count(f.throughput_per_second),
        ...[l.mean_ns, l.p50_ns, l.p90_ns, l.p99_ns, l.p999_ns, l.max_ns].map(time),
        count(f.refused),
        count(f.unknown),
      ];
    }),
  );
}

/**
 * Summarizes a member's Raft log syncs during the measurement.
 * @param {Run} run
 * @param {Member} member
 */
function syncs(run, member) {
  const measured = (/** @type {Reading} */ r) =>
    moment(run, r.at) >= (r.length_ns ?? 0) / 1e9 && moment(run, r.at) <= run.elapsed_ns / 1e9;
  const readings = (
    run.processes.find((p) => p.name === member.endpoint || p.name === member.name)?.readings ?? []
  ).filter(measured);
  const sum = (/** @type {(r: Reading) => number} */ f) =>
    readings.reduce((all, r) => all + f(r), 0);
  const times = sum((r) => r.syncs_per_second);
  if (readings.length === 0) return 'unknown';
  const written = sum((r) => r.log_bytes_per_second ?? 0) / readings.length;
  const much = written > 0 ? `, ${count(written / 1024)} KiB/s` : '';
  if (times === 0) return `did not sync${much}`;
  const mean = sum((r) => r.sync_ns * r.syncs_per_second) / times;
  return `${count(times / readings.length)}/s, mean ${time(mean)}${much}`;
}

/** @param {Member} x */
const version = (x) =>
  x.kvorum_version ? `Kvorum ${x.kvorum_version}` : `etcd ${x.version || '(unknown version)'}`;

/** @param {Run} run */
function membersOf(run) {
  const asked = (/** @type {Member} */ x) =>
    !result.comparison || run.processes.some((p) => p.name === x.endpoint || p.name === x.name);
  const most = (/** @type {Member} */ x) =>
    Math.max(
      0,
      ...(
        run.processes.find((p) => p.name === x.endpoint || p.name === x.name)?.readings ?? []
      ).map((r) => r.resident_bytes),
    );
  const members = result.members.filter(asked),
    clusters = new Set(members.map((x) => x.cluster).filter(Boolean));
  /** @type {([string, (x: Member) => Cell] | false)[]} */
  const candidates = [
    ['Endpoint', (x) => x.endpoint],
    ['Name', (x) => x.name || '–'],
    ['Member', (x) => x.id],
    clusters.size > 1 && ['Cluster', (x) => x.cluster],
    ['Version', version],
    ['Machine', (x) => (x.here ? 'local' : 'remote')],
    ['Peak memory', (x) => (most(x) > 0 ? mebibytes(most(x)) : '–')],
    ['Raft log syncs', (x) => syncs(run, x)],
    ['At the start', (x) => x.error || (x.leader ? 'leader' : '')],
  ];
  const columns = candidates.filter((column) => column !== false);
  return [
    h('h3', null, 'Members'),
    table(
      columns.map((c) => c[0]),
      members.map((x) => columns.map((c) => c[1](x))),
      [columns.length - 1],
    ),
    h(
      'p',
      { class: 'dim' },
      clusters.size === 1 ? `All members belong to cluster ${[...clusters][0]}. ` : '',
      result.lab
        ? `The members were started for this run with: ${result.lab}`
        : 'The report cannot show the hardware of remote machines, ' +
            'or settings that members read from the ' +
            'environment or a configuration file.',
    ),
    h(
      'details',
      null,
      h('summary', null, 'Member flags'),
      table(
        ['Member', 'Command line'],
        members.map((x) => [x.name || x.endpoint, x.flags?.join(' ') || 'not available']),
        [1],
      ),
    ),
  ];
}

/** @param {number} n */
const mebibytes = (n) => `${count(n / 2 ** 20)} MiB`;

/** @param {Run['warm_up']} w */
function warmUp(w) {
  if (!w.took_ns) return 'none';
  if (w.steady) return `${time(w.took_ns)}, until the load was steady`;
  if (!w.spread) return `${time(w.took_ns)}, too short to detect a steady state`;
  return `${time(w.took_ns)}, NOT steady: throughput varied by ${Math.round(100 * w.spread)} %`;
}

/** @param {Run} run */
function measuredOn(run) {
  const m = result.machine;
  const values =
    run.value_min_bytes === run.value_max_bytes
      ? run.value_max_bytes
      : `${run.value_min_bytes} to ${run.value_max_bytes}`;
  return [
    h('h2', null, 'Workload and environment'),
    table(
      ['', ''],
      [
        run.mix && [
          'Workload',
          `${counted(run.clients, 'client')} ` +
            (run.rest ? 'over the REST API' : `on ${counted(run.connections, 'connection')}`) +
            `, ${run.mix}`,
        ],
        run.kubernetes && [
          'Workload',
          `Kubernetes with ${sizeOfRun(run)} and ${counted(run.kubernetes.pods, 'pod')}`,
        ],
        (run.mix || run.kubernetes) && [
          'Loop',
          run.rate
            ? `open: ${counted(run.rate, 'request')} per second`
            : 'closed: each client sends its next request when it receives a response',
        ],
        run.mix && [
          'Keys',
          `${count(run.keys)}, ${run.distribution} distribution, values of ${values} bytes`,
        ],
        ['Warm-up', warmUp(run.warm_up)],
        [
          'Measured',
          `${time(run.elapsed_ns)}, ` +
            `starting ${new Date(run.started).toISOString().slice(0, 10)}, ${clock(run.started)}`,
        ],
        m && [
          'Load generator',
          [
            `${m.processors} CPU cores, ${m.processor || m.system}`,
            m.memory_bytes && `${mebibytes(m.memory_bytes)} of memory`,
            m.network_bytes_per_second && `${count(m.network_bytes_per_second / 1e6)} MB/s network`,
            m.system,
          ]
            .filter(Boolean)
            .join(', '),
        ],
        m && ['hammer', m.version],
      ].filter((row) => Array.isArray(row)),
      [1],
    ),
    result.members.length > 0 && membersOf(run),
    result.command && [h('h3', null, 'Command to reproduce'), h('pre', null, result.command)],
  ];
}

/** @param {Run} run */
function errorsOf(run) {
  if (!run.errors?.length) return null;
  return [
    h('h3', null, 'Errors'),
    table(
      ['Count', 'Outcome', 'Message'],
      run.errors.map((e) => [count(e.count), e.unknown ? 'unknown' : 'refused', e.text]),
      [1, 2],
    ),
  ];
}

function render() {
  const run = result.runs[shown];
  document.title =
    result.title ?? `kvorum hammer: ${result.members.map((m) => m.endpoint).join(', ')}`;
  draw(elementOf('page'), [
    h('h1', null, result.title ?? 'kvorum hammer'),
    !result.comparison &&
      h('p', { class: 'dim' }, result.members.map((m) => m.endpoint).join(', ')),
    result.interrupted &&
      !result.interrupted_by &&
      !run.interrupted &&
      h(
        'div',
        { class: 'verdict broken' },
        'The benchmark was interrupted before all runs completed.',
      ),
    result.comparison ? comparison(result.comparison) : result.runs.length > 1 && sweep(),
    run.interrupted &&
      h(
        'div',
        { class: 'verdict broken' },
        'The run was interrupted: the results cover only part of it.',
        run.interrupted_by && ` It was stopped because ${run.interrupted_by}.`,
      ),
    result.interrupted_by &&
      h(
        'div',
        { class: 'verdict broken' },
        'The benchmark is incomplete because of an error: ',
        result.interrupted_by,
      ),
    verdictOf(run),
    tiles(run),
    notices(run),
    slowness(run),
    h('h2', null, 'Over time'),
    h('p', { class: 'dim' }, 'Hover over a chart to see its values.'),
    lanes(run),
    overTime(run),
    h('h2', null, 'Results by request type'),
    kinds(run),
    errorsOf(run),
    measuredOn(run),
  ]);
}

render();
