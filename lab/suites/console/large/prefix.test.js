/**
 * Times each view with 100,000 keys directly under one prefix, half of which a deploy has just
 * overwritten. The limit assumes an idle machine; RELAXED=1 only prints the results.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer } from '../view.js';

const keys = 100_000;
const perTransaction = 125;
const limit = 1000;
const visits = 3;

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
 * Writes the first keys, and returns the revision.
 * @param {number} count
 * @param {string} value
 */
async function deploy(count, value) {
  let revision = 0;
  for (let from = 0; from < count; from += perTransaction) {
    const success = Array.from({ length: perTransaction }, (_, i) => ({
      request_put: { key: btoa(`shop/${100_000 + from + i}`), value: btoa(value.repeat(25)) },
    }));
    revision = (await cluster.post('/v3/kv/txn', { success })).header.revision;
  }
  return revision;
}

test('each view is usable within a second', { timeout: 300_000 }, async () => {
  const good = await deploy(keys, 'good');
  await deploy(keys / 2, 'oops');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  const text = (/** @type {string | RegExp} */ wanted) => page.getByText(wanted).first();
  const treeRow = page.getByRole('treeitem', { name: /^100001/ });
  // The address of a view, what shows that it is usable, and an action that is timed instead.
  /** @type {[string, import('playwright-core').Locator, (() => Promise<void>)?][]} */
  const rows = [
    ['cluster', text(/is the leader/)],
    ['keys/f/shop/', treeRow],
    ['keys/k/shop/150000', text(/goodgood/)],
    [
      'keys/f/shop/',
      page.getByRole('treeitem', { name: 'shop/199999' }),
      async () => {
        await page.getByRole('searchbox').fill('shop/199999');
        await page.keyboard.press('Enter');
      },
    ],
    ['time/f/shop/', page.locator('.time-line a').first()],
    [`time/f/shop/?rev=${good}`, text('Pale ones are later')],
    [
      `time/f/shop/?rev=${good}`,
      text(/50,?000 to update/),
      () => page.getByRole('button', { name: 'Restore keys…' }).click(),
    ],
    ['sizes/shop/', text(/^Total$/)],
    ['leases', page.getByRole('heading', { name: 'Leases' })],
    ['log', page.locator('.slots li').first()],
    ['load', page.locator('kv-chart').first()],
    ['users', page.getByRole('heading', { name: 'Roles' })],
    ['quotas', page.getByRole('heading', { name: /quotas/i }).first()],
  ];
  const slow = [];
  for (const [address, ready, action] of rows) {
    const times = [];
    for (let i = 0; i < visits; i++) {
      await page.goto('about:blank');
      let began = performance.now();
      await page.goto(`${cluster.urls[0]}/console/#/${address}`, { waitUntil: 'commit' });
      if (action) {
        await (address.includes('rev=') ? text('Pale ones are later') : treeRow).waitFor();
        began = performance.now();
        await action();
      }
      // waitFor backs off to 500 ms between its checks, which would dominate the result.
      while (!(await ready.isVisible())) assert.ok(performance.now() - began < 30_000, address);
      times.push(performance.now() - began);
    }
    const median = Math.round(times.sort((a, b) => a - b)[visits >> 1]);
    console.log(`${address}${action ? ', action' : ''}: ${median} ms`);
    if (median > limit && !process.env.RELAXED) slow.push(address);
  }
  assert.deepEqual([slow, errors], [[], []]);
  await close();
});
