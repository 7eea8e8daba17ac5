/**
 * Performance tests of the console with many keys and a high write rate. KEYS (default 1000000)
 * keys are under one prefix, with a tenth of them in a single folder. The limits assume an idle
 * machine; RELAXED=1 only prints the results.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer } from '../view.js';

const keys = Number(process.env.KEYS ?? 1_000_000);
/** Operations per transaction, and concurrent transactions. */
const together = 100;
const atOnce = 8;

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start(), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/**
 * @param {string} what
 * @param {number} measured
 * @param {number} bound
 */
function check(what, measured, bound) {
  console.log(`${what}: ${measured.toFixed(1)}, bound ${bound}`);
  if (!process.env.RELAXED) assert.ok(measured <= bound, `${what}: ${measured}, at most ${bound}`);
}

/** @param {string[]} names */
function write(names) {
  const success = names.map((name) => ({ request_put: { key: btoa(name), value: btoa('x') } }));
  return cluster.post('/v3/kv/txn', { success });
}

test('time to the first view', async () => {
  // Reuse a window, because Chromium loads its own pages while it opens a new one.
  const { page, close } = await viewer.open(cluster.urls[0], 'users');
  await page.getByRole('heading', { name: 'Roles' }).waitFor();
  const session = await page.context().newCDPSession(page);
  await session.send('Network.setCacheDisabled', { cacheDisabled: true });
  const times = [];
  for (let i = 0; i < 15; i++) {
    await page.goto('about:blank');
    await page.goto(`${cluster.urls[0]}/console/#/cluster`, { waitUntil: 'commit' });
    times.push(
      await page.evaluate(async () => {
        for (;;) {
          const [mark] = performance.getEntriesByName('first view');
          if (mark) return mark.startTime;
          await new Promise(requestAnimationFrame);
        }
      }),
    );
  }
  times.sort((a, b) => a - b);
  check('ms until the members are shown, the median of 15 visits', times[7], 300);
  await close();
});

/** @param {number} i */
const folder = (i) => `${String(Math.floor(i / 1000)).padStart(4, '0')}/`;

test('click latency in a tree of many keys', { timeout: 900_000 }, async () => {
  let next = 0;
  const fill = async () => {
    while (next < keys) {
      const from = next;
      next += together;
      const name = (/** @type {number} */ i) =>
        i < keys / 10 ? `all/one/k${i}` : `all/${folder(i)}${i}`;
      await write(Array.from({ length: together }, (_, i) => name(from + i)));
    }
  };
  await Promise.all(Array.from({ length: atOnce }, fill));
  const { page, close } = await viewer.open(cluster.urls[0], 'keys');
  const rows = page.getByRole('treeitem');
  await rows.first().waitFor(); // a single folder opens automatically
  /** Clicks a row and measures, inside the page, the time until the expected row appears. */
  const click = (/** @type {string} */ row, /** @type {string} */ wanted) =>
    page.evaluate(
      async ([from, to]) => {
        const find = (/** @type {string} */ text) =>
          [...document.querySelectorAll('[role=treeitem]')].find((e) =>
            e.textContent?.startsWith(text),
          );
        const frame = () => new Promise(requestAnimationFrame);
        for (let i = 0; !find(from); i++) {
          if (i > 1000) throw new Error(`there is no ${from}`);
          await frame();
        }
        const began = performance.now();
        /** @type {HTMLElement} */ (find(from)).click();
        while (!find(to) && !document.querySelector('.facts')) await frame();
        return performance.now() - began;
      },
      [row, wanted],
    );
  check('ms to open a small folder', await click(folder(keys / 10), `${keys / 10}`), 200);
  // More rows are loaded when the placeholder row becomes visible.
  while ((await page.getByRole('treeitem', { name: /^one\// }).count()) === 0)
    await page.locator('.kv-rows').press('End');
  check('ms to open a folder of a tenth of all keys', await click('one/', 'k0'), 200);
  check('ms to read a key', await click('k0', 'none'), 200);
  const deep = `k${Math.floor(keys / 20)}`;
  await page.getByLabel('Open or create a key').fill(`all/one/${deep}`);
  const went = await page.evaluate(async (name) => {
    const began = performance.now();
    [...document.querySelectorAll('button')].find((b) => b.textContent === 'Go')?.click();
    while (![...document.querySelectorAll('.name')].some((e) => e.textContent === name))
      await new Promise(requestAnimationFrame);
    return performance.now() - began;
  }, deep);
  check('ms to show a key in the middle of that folder', went, 200);
  const began = Date.now();
  await page.goto(`${cluster.urls[0]}/console/#/sizes/all/one/`);
  await page.getByRole('row', { name: /^all others/ }).waitFor();
  check('ms to draw the sizes in that folder', Date.now() - began, 1000);
  await close();
});

test('failure of the member that served the page', { timeout: 60_000 }, async () => {
  const { page, close } = await viewer.open(cluster.urls[0], 'cluster');
  const status = page.getByRole('status');
  await status.filter({ hasText: /is the leader/ }).waitFor();
  const began = Date.now();
  await cluster.run('kvorum up kill node1');
  await status.filter({ hasText: /node1 is (not responding|unreachable)/ }).waitFor();
  check('ms until the page reports that its member is down', Date.now() - began, 2000);
  const again = Date.now();
  await cluster.run('kvorum up kill node2');
  await status.filter({ hasText: 'No quorum' }).waitFor();
  check('ms until the page reports the loss of quorum', Date.now() - again, 2000);
  await cluster.run('kvorum up start node1 node2');
  await close();
});

test('frame times at 5,000 changes per second', { timeout: 120_000 }, async () => {
  const { page, close } = await viewer.open(cluster.urls[0], 'log');
  await page.locator('.slots').first().waitFor();
  let changes = 0;
  const began = Date.now();
  const frames = page.evaluate(async () => {
    const out = [];
    const until = performance.now() + 15_000;
    for (let last = performance.now(); last < until;) {
      const now = await new Promise(requestAnimationFrame);
      out.push(now - last);
      last = now;
    }
    return out.sort((a, b) => a - b);
  });
  while (Date.now() - began < 15_000) {
    await write(Array.from({ length: together }, (_, i) => `busy/${i}`));
    changes += together;
    const early = began + changes / 5 - Date.now();
    if (early > 0) await new Promise((done) => setTimeout(done, early));
  }
  console.log(`${Math.round((changes * 1000) / (Date.now() - began))} changes per second`);
  const times = await frames;
  check('p99 frame time in ms', times[Math.floor(times.length * 0.99)], 50);
  const session = await page.context().newCDPSession(page);
  await session.send('HeapProfiler.collectGarbage');
  const { usedSize } = await session.send('Runtime.getHeapUsage');
  check('MB in the page', usedSize / 1e6, 100);
  await close();
});
