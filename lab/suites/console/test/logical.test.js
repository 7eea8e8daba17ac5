/** Tests the consoles of a root and of its logical clusters. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
  await cluster.run(`kvorum cluster create shop --port ${cluster.sparePort()}`);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

test('links from the root to a tenant, and names each store', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  await page.locator('header .store', { hasText: 'root cluster' }).waitFor();
  await page.locator('.logical tr', { hasText: /shop.*open to anyone/ }).waitFor();
  await page.getByRole('button', { name: 'Add member' }).waitFor();
  await page.getByRole('link', { name: 'shop' }).click();
  await page.locator('header .store', { hasText: 'logical cluster shop' }).waitFor();
  await page.getByRole('button', { name: /^Compact/ }).waitFor();
  assert.equal(await page.title(), 'Cluster · logical cluster shop · Kvorum');
  assert.equal(await page.getByRole('button', { name: /Add member|Replace|Remove/ }).count(), 0);
  await page.getByRole('button', { name: /^Compact/ }).click();
  await page.locator('dialog .store', { hasText: 'logical cluster shop' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});
