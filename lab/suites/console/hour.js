/**
 * A soak test. It keeps one page open on a live cluster for MINUTES (default 60), cycles through
 * all views while keys change, and periodically prints the memory use of the page and the members.
 * It fails if the page uses more than 100 MB, or if a page costs a member more than 1 MB.
 */
import { Cluster } from './cluster.js';
import { Viewer } from './view.js';

/** @typedef {import('playwright-core').Page} Page */

const minutes = Number(process.env.MINUTES || 60);
const maxPageMB = 100;
const maxCostMB = 1;
/** The time spent in each view, and the number of pages opened at the end to measure their cost. */
const look = 8000;
const pages = 10;

const pause = (/** @type {number} */ ms) => new Promise((done) => setTimeout(done, ms));

/**
 * Opens a folder and one of its keys.
 * @param {Page} page
 */
async function openKey(page) {
  await page.getByRole('treeitem', { name: /^orders\// }).click();
  await page.getByRole('treeitem', { name: /^1/ }).first().click();
}

/** The user actions in each view, by tab name. @type {Record<string, (page: Page) => Promise<any>>} */
const views = {
  Cluster: (page) => page.locator('.members tbody tr').first().waitFor(),
  Keys: async (page) => {
    await openKey(page);
    await page.locator('.facts').waitFor();
  },
  History: async (page) => {
    await openKey(page);
    await page.locator('.versions button').first().waitFor();
    for (let i = 0; i < 5; i++) await page.getByRole('slider').press('ArrowLeft');
  },
  Size: (page) => page.locator('.size-bars').first().waitFor(),
  Leases: (page) => page.locator('.queue li').first().waitFor(),
  Log: (page) => page.locator('.feed .name').first().waitFor(),
  Load: (page) => page.locator('.busiest tbody tr').first().waitFor(),
  Users: (page) => page.getByRole('heading', { name: 'Roles' }).waitFor(),
  Quotas: (page) => page.getByRole('heading', { name: 'Quotas by prefix' }).waitFor(),
};

/**
 * Writes about 50 changes per second to 2,000 keys.
 * @param {Cluster} cluster
 * @param {AbortSignal} signal
 */
async function change(cluster, signal) {
  const folders = ['orders', 'sessions', 'carts', 'config'];
  for (let i = 0; !signal.aborted; i++) {
    const name = `${folders[i % 4]}/${Math.floor(Math.random() * 500)}`;
    const value = JSON.stringify({ number: i, text: 'x'.repeat(i % 300) });
    // A write may fail during a leader change. If the cluster is down, the page notices.
    await Promise.all([cluster.put(name, value).catch(() => {}), pause(20)]);
  }
}

/**
 * A member's memory use in MB: its live heap plus its goroutine stacks.
 * @param {string} base
 */
async function need(base) {
  let text = '';
  // The contents of sync.Pools are freed by the second garbage collection.
  for (let i = 0; i < 2; i++)
    text = await (await fetch(`${base}/debug/pprof/heap?gc=1&debug=1`)).text();
  const read = (/** @type {string} */ name) => Number(text.match(`# ${name} = (\\d+)`)?.[1]);
  return (read('HeapAlloc') + read('Stack')) / 1e6;
}

/**
 * A member's resident memory in MB.
 * @param {string} base
 */
async function resident(base) {
  const text = await (await fetch(`${base}/metrics`)).text();
  return Number(text.match(/^process_resident_memory_bytes (\S+)/m)?.[1]) / 1e6;
}

/**
 * The memory use of each member, once it has stabilized.
 * @param {Cluster} cluster
 */
async function settled({ urls }) {
  let last = await Promise.all(urls.map(need));
  for (let i = 0; i < 20; i++) {
    await pause(2000);
    const now = await Promise.all(urls.map(need));
    const still = now.every((mb, n) => Math.abs(mb - last[n]) < 0.05);
    last = now;
    if (still) break;
  }
  return last;
}

/** Formats numbers for one line of output. @param {number[]} list */
const write = (list, digits = 0) => list.map((mb) => mb.toFixed(digits).padStart(5)).join(' ');

/**
 * @param {string} what
 * @param {number} measured
 * @param {number} most
 */
function check(what, measured, most) {
  console.log(`${what}: ${measured.toFixed(2)} MB, at most ${most}`);
  if (!(measured <= most)) throw new Error(`${what}: ${measured.toFixed(2)} MB, at most ${most}`);
}

/**
 * Cycles through the views until the time is up.
 * @param {Cluster} cluster
 * @param {Page} page
 */
async function visit(cluster, page) {
  const session = await page.context().newCDPSession(page);
  const began = Date.now(),
    every = (minutes * 60e3) / 12;
  let reported = 0,
    most = 0;
  console.log('minute  page MB  elements  members MB, in use  members MB, resident');
  const tell = async () => {
    await session.send('HeapProfiler.collectGarbage');
    const heap = await session.send('Runtime.getHeapUsage');
    const mb = (heap.usedSize + heap.embedderHeapUsedSize + heap.backingStorageSize) / 1e6;
    const elements = await page.evaluate(() => document.querySelectorAll('*').length);
    const members = await Promise.all(cluster.urls.map(need));
    console.log(
      ((Date.now() - began) / 60e3).toFixed(1).padStart(6),
      mb.toFixed(1).padStart(8),
      String(elements).padStart(9),
      ` ${write(members)} `,
      write(await Promise.all(cluster.urls.map(resident))),
    );
    if (mb > maxPageMB) check('the page', mb, maxPageMB);
    most = Math.max(most, mb);
    // Generate events for the Log and History views.
    await cluster.run('kvorum leader transfer --any');
    const { header } = await cluster.post('/v3/kv/range', { key: btoa('config/1') });
    if (header.revision > 20_000)
      await cluster.post('/v3/kv/compaction', { revision: String(header.revision - 10_000) });
  };
  while (Date.now() - began < minutes * 60e3) {
    for (const [name, act] of Object.entries(views)) {
      await page.getByRole('link', { name, exact: true }).click();
      await act(page);
      await pause(look);
      if (Date.now() - began < reported * every) continue;
      await tell();
      reported++;
    }
  }
  await tell();
  check(`peak memory of the page in ${minutes} minutes`, most, maxPageMB);
}

/**
 * Measures a member's memory cost per open page, for the long-lived page and for new ones.
 * @param {Cluster} cluster
 * @param {Viewer} viewer
 * @param {() => Promise<void>} close
 */
async function compare(cluster, viewer, close) {
  const open = await settled(cluster);
  await close();
  const before = await settled(cluster);
  const names = Object.keys(views).map((name) =>
    name === 'History' ? 'time' : name.toLowerCase(),
  );
  const others = [];
  for (let i = 0; i < pages; i++) {
    const other = await viewer.open(cluster.urls[0], names[i % names.length]);
    await other.page
      .getByRole('status')
      .filter({ hasText: /is the leader/ })
      .waitFor();
    others.push(other);
  }
  const many = await settled(cluster);
  for (const other of others) await other.close();
  const after = await settled(cluster);
  console.log(`members MB with the page ${write(open, 2)}, without ${write(before, 2)}`);
  console.log(`with ${pages} new ones ${write(many, 2)}, without ${write(after, 2)}`);
  check('member memory for the page', Math.max(...open.map((mb, i) => mb - before[i])), maxCostMB);
  const each = many.map((mb, i) => (mb - (before[i] + after[i]) / 2) / pages);
  check(`member memory for each of ${pages} new pages`, Math.max(...each), maxCostMB);
}

const viewer = await Viewer.start(); // first, so that no cluster is started without a browser
const cluster = await Cluster.start({ env: { KVORUM_ENABLE_PPROF: 'true' } }); // for heap profiles
const writing = new AbortController();
try {
  for (const name of ['build-7', 'build-8']) {
    const { ID } = await cluster.post('/v3/lease/grant', { TTL: 100_000 });
    const key = btoa(`deploy/${BigInt(ID).toString(16)}`);
    await cluster.post('/v3/kv/put', { key, value: btoa(name), lease: ID });
  }
  const written = change(cluster, writing.signal);
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  await visit(cluster, page);
  if (errors.length > 0) throw new Error(`errors in the page: ${errors.join('\n')}`);
  writing.abort();
  await written;
  await compare(cluster, viewer, close);
} catch (error) {
  console.log(`FAILED: ${/** @type {Error} */ (error).message}`);
  process.exitCode = 1;
} finally {
  writing.abort();
  await viewer.close();
  await cluster.stop();
}
