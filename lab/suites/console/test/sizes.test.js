/** Tests the Size view. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, screenshot, violationsOf } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/**
 * Writes keys in one transaction.
 * @param {string} prefix
 * @param {number} keys
 * @param {number} valueBytes
 */
function fill(prefix, keys, valueBytes) {
  const success = Array.from({ length: keys }, (_, i) => ({
    request_put: { key: btoa(prefix + i), value: btoa('x'.repeat(valueBytes)) },
  }));
  return cluster.post('/v3/kv/txn', { success });
}

test('draws each level, and drills down', async () => {
  await fill('/shop/products/', 100, 4000);
  await fill('/config/', 10, 3000);
  const { header } = await fill('/<b>\xff/', 1, 10);
  await cluster.post('/v3/kv/compaction', { revision: header.revision });
  for (let i = 0; i < 4; i++) await fill('/shop/carts/', 50, 1000);
  await fill('/jobs/', 80, 2000);
  await cluster.post('/v3/kv/deleterange', { key: btoa('/jobs/'), range_end: btoa('/jobs0') });

  const { page, errors, close } = await viewer.open(cluster.urls[0], 'sizes');
  const rows = page.locator('.sizes tbody tr');
  const names = () => rows.locator('th').allInnerTexts();
  await page.getByText('because the earlier history has been compacted').waitFor();
  assert.deepEqual(await names(), ['/shop/', '/jobs/', '/config/', '/<b>\\xff/', 'Total']);
  assert.match(await rows.nth(1).innerText(), /\s0 B\s+[\d.]+ KiB\s+0\s/); // only deleted keys
  await screenshot(page, 'sizes');

  await page.getByRole('link', { name: '/shop/' }).click();
  await page.getByRole('link', { name: 'carts/' }).waitFor();
  const [live, history, growth] = await rows
    .nth(1)
    .locator('.size-bars i')
    .evaluateAll((all) => all.map((bar) => bar.getBoundingClientRect().width));
  assert.deepEqual([Math.round(history / live), Math.round(growth / live)], [3, 4]);
  await page.getByLabel('Sort by').selectOption('growth');
  await rows.first().getByText('carts/').waitFor();

  await page.getByRole('link', { name: 'products/' }).click();
  await page.getByRole('row', { name: /^all others .* 70 / }).waitFor();
  await page.setViewportSize({ width: 375, height: 760 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375);
  assert.deepEqual(await violationsOf(page), []);

  await page.getByRole('link', { name: 'All keys' }).click();
  await page.getByRole('link', { name: '/<b>' }).click();
  await page.getByRole('link', { name: '0', exact: true }).waitFor();
  await page.getByLabel('Prefix').fill('/none/');
  await page.getByLabel('Sort by').dispatchEvent('change'); // renders, as each poll does
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(done)));
  await page.getByLabel('Prefix').press('Enter');
  await page.getByText('No keys have this prefix.').waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a limited user starts at a readable prefix, until authentication is disabled', async () => {
  await fill('/a/', 1, 10);
  await cluster.post('/v3/auth/role/add', { name: 'r' });
  const perm = { key: btoa('/a/'), range_end: btoa('/a0') };
  await cluster.post('/v3/auth/role/grant', { name: 'r', perm });
  for (const [user, role] of [
    ['root', 'root'],
    ['alice', 'r'],
  ]) {
    await cluster.post('/v3/auth/user/add', { name: user, password: 'secret' });
    await cluster.post('/v3/auth/user/grant', { user, role });
  }
  await cluster.post('/v3/auth/enable', {});
  const { page, close } = await viewer.open(cluster.urls[0], 'sizes');
  await page.getByLabel('Name').fill('alice');
  await page.getByLabel('Password').fill('secret');
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  await page.getByRole('row', { name: /^Total/ }).waitFor();
  assert.equal(await page.locator('.levels').innerText(), 'All keys › /a/');

  await page.getByLabel('Prefix').fill('/b/');
  await page.getByLabel('Prefix').press('Enter');
  await page.getByText('Permission denied: your roles do not allow this.').waitFor();
  await page.getByRole('link', { name: '/a/' }).click();

  await cluster.run('kvorum auth disable --user root:secret');
  await page.reload();
  await page.getByRole('row', { name: /^Total/ }).waitFor();
  await page.getByRole('button', { name: 'alice: sign out' }).waitFor({ state: 'detached' });
  await page.locator('.command', { hasText: '--user' }).waitFor({ state: 'detached' });
  await close();
});
