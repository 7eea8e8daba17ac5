/** Tests the page of kvorum hammer --report with synthetic results. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, afterEach, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { collectErrors, launch, serve } from '../browser.js';
import { timeout } from '../wait.js';

const folder = fileURLToPath(new URL('../../../../internal/api/console/webui', import.meta.url));
const started = Date.parse('2026-03-01T12:00:00Z');
const second = 1e9;

/** @param {number} ms */
const latency = (ms) => {
  const ns = ms * 1e6;
  return { min_ns: ns, mean_ns: ns, p50_ns: ns, p90_ns: ns, p99_ns: ns, p999_ns: ns, max_ns: ns };
};

/** @param {number} seconds */
const at = (seconds) => new Date(started + seconds * 1000).toISOString();

/**
 * A ten-second run in which no request completed between seconds 4 and 6.
 * @param {Record<string, any>} more
 */
function run(more) {
  const all = { kind: 'all', done: 8000, refused: 0, unknown: 0, throughput_per_second: 800 };
  const figures = { ...all, latency: latency(2), answered: latency(2), histogram: [] };
  return {
    ...{ clients: 1, connections: 1, mix: 'put=1', keys: 100, distribution: 'uniform' },
    ...{ value_min_bytes: 256, value_max_bytes: 256, started: at(0), elapsed_ns: 10 * second },
    ...{ warm_up: { took_ns: second, steady: false, spread: 0 }, unsent: 0, errors: null },
    ...{ all: figures, kinds: [figures], processes: [] },
    intervals: Array.from({ length: 10 }, (_, i) => ({
      at_ns: (i + 1) * second,
      length_ns: second,
      done: i === 4 || i === 5 ? 0 : 1000,
      refused: 0,
      unknown: 0,
      latency: latency(i === 6 ? 2000 : 2),
    })),
    ...more,
  };
}

/** @param {string[]} broken */
const verdict = (...broken) => ({
  ...{ operations: 1, unknown: 0, events: 2, leases: 0, holds: 0, sampled_keys: 1 },
  undecided_keys: 0,
  violations: broken.map((promise) => ({ promise, reason: 'stale read', evidence: [] })),
});

/** @type {import('playwright-core').Browser} */
let browser;
/** @type {import('playwright-core').Page} */ let page;
/** @type {string[]} */ let errors;
/** @type {Record<string, string>} */ const pages = {};
/** @type {{url: string, close: () => void}} */ let server;
before(async () => {
  [browser, server] = await Promise.all([launch(), serve(folder, pages)]);
  page = await browser.newPage();
  page.setDefaultTimeout(timeout);
  errors = collectErrors(page);
});
afterEach(() => assert.deepEqual(errors.splice(0), []));
after(async () => {
  await browser?.close();
  server?.close();
});

/**
 * Loads a report into the page that all tests share.
 * @param {number} width
 * @param {any[]} runs
 * @param {Record<string, any>} [more]
 */
async function open(width, runs, more) {
  const file = (/** @type {string} */ name) =>
    readFileSync(new URL(`../../../../internal/hammer/report/${name}`, import.meta.url), 'utf8');
  const member = { endpoint: 'm1:2379', name: 'm1', id: '1', cluster: '2', version: '3.7.0' };
  const result = { members: [member], runs, ...more };
  const script = `import { h, draw } from './element.js'; import './chart.js';\n${file('page.js')}`;
  pages['/'] = file('page.html')
    .replace(/<meta http-equiv.*>/, '') // this test loads the modules from a server
    .replace('{{.Style}}', () => readFileSync(`${folder}/theme.css`, 'utf8') + file('page.css'))
    .replace('{{.Data}}', () => JSON.stringify(result))
    .replace('{{.Script}}', () => script);
  await page.setViewportSize({ width, height: 800 });
  await page.goto(server.url);
  await page.getByRole('heading', { name: 'Over time' }).waitFor();
}

test('slow periods and their causes are visible in a narrow window', async () => {
  const fault = { kind: 'kill', members: ['m1'], text: 'was killed', began: at(4), ended: at(6) };
  await open(380, [run({ faults: [fault] })]);
  const reason = page.locator('.slow').getByText('m1 was killed');
  const box = await reason.boundingBox();
  assert.ok(box && box.x >= 0 && box.x + box.width <= 380, JSON.stringify(box));
  const text = await page.locator('main').innerText();
  assert.match(text, /Times are relative to the start of the measurement at 12:00:00 UTC/);
  assert.match(text, /1 client on 1 connection,/);
  assert.match(text, /too short to detect a steady state/);
});

test('an unexplained slow period suggests where to look', async () => {
  await open(1200, [run({})]);
  const text = await page.locator('main').innerText();
  assert.match(text, /no cause visible to hammer/);
  assert.match(text, /check the members' logs/);
});

test('other programs on the machine are reported as a cause', async () => {
  const used = (/** @type {number} */ cpu) => ({ at: at(5), cpu, machine_cpu: 3.9 });
  const processes = (/** @type {number} */ member) => [
    { name: 'm1', readings: [{ at: at(5), cpu: member }] },
    { name: 'hammer itself', readings: [used(0.4)] },
  ];
  const machine = { processors: 4 };
  const member = { endpoint: 'm1:2379', name: 'm1', here: true };
  for (const [cpu, says] of /** @type {[number, RegExp][]} */ ([
    [1, /other programs used 2.5 of the 4 CPU cores/],
    [3, /hammer and the members on its machine used all/],
  ])) {
    await open(1200, [run({ processes: processes(cpu) })], {
      machine,
      members: [member],
    });
    assert.match(await page.locator('.slow').innerText(), says);
  }
});

test('the highest latency is reported even in a short interval or after the workload', async () => {
  const short = { length_ns: second / 10, done: 3, refused: 0, unknown: 0 };
  const late = { ...short, at_ns: 8.1 * second, latency: latency(700) };
  const last = { ...short, at_ns: 12.1 * second, latency: latency(2100) };
  const all = run({}).intervals.filter((_, i) => i < 4 || i > 6);
  const silent = [11, 12].map((n) => ({ ...all[0], at_ns: n * second, done: 0 }));
  const intervals = [...all.slice(0, 5), late, ...all.slice(5), ...silent, last];
  await open(1200, [run({ intervals })]);
  const text = await page.locator('.slow').innerText();
  assert.match(text, /normal\s+700 ms/);
  assert.match(text, /10.0 to 12.1\s+normal\s+2.10 s/);
});

test('a single slow request is reported with its period and the errors at its start', async () => {
  const intervals = run({}).intervals.map((i) => ({ ...i, done: 1000, latency: latency(2) }));
  intervals[6].latency.max_ns = 1.5 * second;
  intervals[5].unknown = 3;
  await open(1200, [run({ intervals })]);
  assert.match(await page.locator('.slow').innerText(), /5.5 to 7.0\s+normal\s+1.50 s\s+3\s/);
});

test('a constant condition is not listed next to a fault, and the member table fits', async () => {
  const fault = { kind: 'leader', members: ['m1'], text: 'was killed while it was the leader' };
  const own = { name: 'hammer itself', readings: [{ at: at(5), cpu: 0.4, machine_cpu: 3.9 }] };
  const next = { name: 'm2', events: [{ at: at(7.9), text: 'm2 became the leader' }] }; // observed after the fault
  const member = { endpoint: 'http://127.0.0.1:40021', name: 'm1', id: 'cacd5a09cc8dcaee' };
  await open(
    1100,
    [run({ faults: [{ ...fault, began: at(4), ended: at(6) }], processes: [next, own] })],
    {
      machine: { processors: 4 },
      members: [{ ...member, cluster: 'fbe3ba31efcb0ca6', version: '3.7.0', leader: true }],
    },
  );
  const reasons = await page.locator('.slow').innerText();
  assert.match(reasons, /m1 was killed while it was the leader\nm2 became the leader/);
  assert.doesNotMatch(reasons, /CPU cores/);
  assert.match(await page.locator('.track').innerText(), /leader killed/);
  const box = await page.getByRole('cell', { name: 'leader', exact: true }).boundingBox();
  assert.ok(box && box.height < 40 && box.x + box.width <= 1100, JSON.stringify(box));
});

test('a run that mostly stalled takes its baseline from the remaining intervals', async () => {
  const all = run({}).intervals;
  const intervals = all.map((i, n) => (n < 3 ? i : { ...i, done: 0, latency: latency(0) }));
  await open(1200, [run({ intervals })]);
  const text = await page.locator('main').innerText();
  assert.match(
    text,
    /Typical throughput was 1,000 requests per second, with a p99 latency of 2.00 ms/,
  );
  assert.match(text, /3.0 to 10.0\s+down to 0\s+7.00 s/);
});

test('at a low request rate, empty intervals are not slow', async () => {
  const intervals = run({}).intervals.map((i, n) => ({ ...i, done: n % 2, latency: latency(2) }));
  const fault = { kind: 'kill', members: ['m1'], text: 'was killed', began: at(1), ended: at(2) };
  await open(1200, [run({ intervals, faults: [fault] })]);
  const text = await page.locator('main').innerText();
  assert.match(text, /There were no slow periods/);
  assert.match(text, /Faults with no effect on clients\s+1.0 to 2.0 s: m1 was killed/);
});

test('a sweep opens at the run that violated a guarantee', async () => {
  const runs = [run({ verdict: verdict() }), run({ clients: 20, verdict: verdict('real time') })];
  await open(1200, runs);
  assert.match(await page.locator('.tabs [aria-pressed=true]').innerText(), /^20 .*violation$/);
  assert.match(
    await page.locator('.verdict').innerText(),
    /The store violated its consistency guarantees/,
  );
  await page.locator('.tabs button').first().click();
  await page.getByText('All consistency checks passed').waitFor();
});

test('a comparison shows its ratios in a narrow window', async () => {
  const one = { a: 2289.17, a_least: 2232.1, a_most: 2346.3, b: 2497, b_least: 2292, b_most: 2702 };
  const ratios = [{ figure: 'requests per second', ...one, median: 1.09, least: 1.03, most: 1.15 }];
  const runs = [run({ system: 'A' }), run({ system: 'B' })];
  await open(380, runs, { comparison: { systems: ['m1:2379', 'm2:2379'], ratios } });
  const box = await page.getByText('1.03 to 1.15').boundingBox();
  assert.ok(box && box.x + box.width <= 380, JSON.stringify(box));
});

test('repeated runs show their variation, and member flags are shown as text', async () => {
  const span = { median: 800, least: 700, most: 950 };
  const figures = { throughput_per_second: span, p50_ms: span, p99_ms: span };
  await open(1200, [run({ round: 1 }), run({ round: 2 })], {
    interrupted: true,
    spread: [{ clients: 1, value_max_bytes: 256, runs: 2, errors: 0, ...figures }],
    members: [{ endpoint: 'm1:2379', name: 'm1', flags: ['--name=<b>m1</b>', '--wal-dir=/w'] }],
  });
  await page.getByText('Member flags').click();
  await page.getByRole('button', { name: '1 client, 256 B, round 2' }).waitFor();
  const text = await page.locator('main').innerText();
  assert.match(text, /Variation between runs[^]*800\s+700 to 950/);
  assert.doesNotMatch(text, /Latency versus throughput/);
  assert.match(text, /The benchmark was interrupted/);
  assert.ok(text.includes('--name=<b>m1</b> --wal-dir=/w'), text);
});

test('a slow request merges the slow periods that it spans, and a late fault is marked', async () => {
  const fault = { kind: 'pause', members: ['m1'], text: 'was paused', began: at(4), ended: at(8) };
  const slow = run({ faults: [fault] });
  for (const [i, interval] of slow.intervals.entries()) {
    interval.done = i === 1 || i === 5 ? 0 : 1000;
    interval.latency = latency(i === 8 ? 8000 : 2);
  }
  await open(1200, [slow]);
  const rows = await page.locator('.slow tr').allInnerTexts();
  assert.equal(rows.length, 2, rows.join('\n'));
  assert.match(rows[1], /^1.0 to 9.0\s+down to 0[^]*m1 was paused, but not until 4.0 s/);
});
