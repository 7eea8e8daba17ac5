/** Tests the time line of a prefix, and the undo from the store and from the archive. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, intercept, screenshot } from '../view.js';
import { until } from '../wait.js';

const archive = mkdtempSync(join(tmpdir(), 'kvorum-archive-'));
/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([
    Cluster.start({ nodes: 1, env: { KVORUM_ARCHIVE: archive } }),
    Viewer.start(),
  ]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
  rmSync(archive, { recursive: true });
});

/** @param {string} key */
async function valueOf(key) {
  const { kvs } = await cluster.post('/v3/kv/range', { key: btoa(key) });
  return kvs ? atob(kvs[0].value) : null;
}

/**
 * Runs a transaction on a connection of its own, and returns its revision.
 * @param {string[]} lines
 */
async function write(lines) {
  const output = await cluster.paste(
    `printf '\\n${lines.join('\\n')}\\n' | kvorum txn -o json --endpoints ${cluster.urls[0]}`,
  );
  return JSON.parse(output).revision;
}

/** @param {string} prefix @param {number} count @param {string} value */
const puts = (prefix, count, value) =>
  Array.from({ length: count }, (_, i) => `put ${prefix}${1000 + i} ${value}`);

test('a prefix is restored to a time, without the changes after the preview', async () => {
  const { ID } = await cluster.post('/v3/lease/grant', { TTL: 600 });
  await cluster.post('/v3/kv/put', { key: btoa('shop/lock'), value: btoa('held'), lease: ID });
  const good = await write(puts('shop/item/', 100, 'in-stock'));
  const time = new Date().toISOString();
  await write([
    'put shop/item/1007 sold-out',
    'put shop/item/1008 sold-out',
    'put shop/banner sale',
  ]);
  await write(['del shop/item/101 --prefix']);
  await cluster.post('/v3/lease/revoke', { ID });

  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time/f/shop/');
  await page.getByRole('row', { name: /10 deletes/ }).waitFor();
  assert.equal(await page.locator('.time-line a').count(), 5);
  const go = page.getByLabel('Go to a revision or a time');
  await go.fill('soon');
  await go.press('Enter');
  await page.getByText('Enter a revision, or a time such as').waitFor();
  await go.fill(time);
  await go.press('Enter');
  await page.locator('.slide b', { hasText: String(good) }).waitFor();
  await until('three bars are later', async () => (await page.locator('.later').count()) === 3);
  await screenshot(page, 'restore');
  await page.getByRole('button', { name: 'Restore keys…' }).click();
  await page.getByText('10 to create, 2 to update, 1 to delete. Atomic').waitFor();
  await page.getByText('Skipped 1 key with a lease: shop/lock').waitFor();
  const confirm = page.getByRole('button', { name: 'Restore keys', exact: true });
  assert.equal(await confirm.isDisabled(), true);
  await page.getByLabel('To confirm, type').fill('13');
  await cluster.put('shop/item/1007', 'unseen');
  await confirm.dblclick();
  await page.getByText('Changed 12 keys.').waitFor();
  await page.getByText('Skipped 1 key that changed later: shop/item/1007').waitFor();
  const keys = ['item/1007', 'item/1008', 'item/1019', 'banner', 'lock'];
  const values = await Promise.all(keys.map((key) => valueOf(`shop/${key}`)));
  assert.deepEqual(values, ['unseen', 'in-stock', 'in-stock', null, null]);
  await page.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('row', { name: /11 puts, 1 delete/ }).waitFor(); // the list stays current
  assert.deepEqual(errors, []);
  await close();
});

test('one change is reverted, and a lost response is reported as unknown', async () => {
  await write(['put one/a first', 'put one/b first']);
  const bad = await write(['put one/a bad']);
  await write(['put one/b colleague']);
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time/f/one/');
  await page.getByRole('button', { name: `Revert…: revision ${bad}` }).click();
  await page.getByText('0 to create, 1 to update, 0 to delete').waitFor();
  await intercept(page, '**/v1/undo', (route) => route.abort(), { times: 1 });
  const confirm = page.getByRole('button', { name: 'Revert', exact: true });
  await confirm.click();
  await page.getByText('The request may have been applied').waitFor();
  await page.getByRole('button', { name: 'Preview changes' }).click();
  await page.getByText('0 to create, 1 to update, 0 to delete').waitFor();
  await confirm.click();
  await page.getByText('Changed 1 key.').waitFor();
  assert.deepEqual([await valueOf('one/a'), await valueOf('one/b')], ['first', 'colleague']);
  assert.deepEqual(errors, []);
  await close();
});

test('the archive panel follows the archive', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await intercept(page, '**/console/v1/archive', (route) =>
    route.fulfill({ json: { place: archive } }),
  );
  await page.clock.install();
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
  await page.getByText('The archive has no base snapshot yet.').waitFor();
  await page.unrouteAll();
  await until('the panel has been refreshed', async () => {
    await page.clock.fastForward(1000);
    return page.getByText('Restorable from').isVisible();
  });
  assert.deepEqual(errors, []);
  await close();
});

test('a change beyond the first page is reverted as a whole', async () => {
  const file = JSON.stringify(Object.fromEntries(Array.from({ length: 2500 }, (_, i) => [i, 'v'])));
  await cluster.paste(
    `echo '${file}' | kvorum subtree import - --prefix big/ --endpoints ${cluster.urls[0]}`,
  );
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time/f/big/');
  await page
    .getByRole('row', { name: /at least/ })
    .getByRole('button')
    .click();
  await page.getByText('0 to create, 0 to update, 2,500 to delete').waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a compacted revision is restored from the archive', async () => {
  const good = await write(['put old/a good']);
  const revision = await write(['put old/a bad']);
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time/f/old/');
  await page.getByRole('row', { name: /1 put/ }).first().waitFor();
  await cluster.post('/v3/kv/compaction', { revision });
  await page.getByText(`oldest available: ${revision}`).waitFor();
  await page.getByText(`The history up to revision ${revision} has been compacted.`).waitFor();
  await page.getByRole('button', { name: 'Restore keys…' }).click();
  const moment = page.getByRole('dialog').getByLabel('Revision or time');
  const overnight = await page.evaluate(async () => {
    const { parsePast } = await import(String(new URL('moments.js', location.href)));
    const read = async (/** @type {string} */ text) =>
      parsePast(text, new Date('2026-12-20T02:00')).time.getDate();
    return Promise.all(['23:55', '2:10'].map((text) => read(text).catch(() => 'rejected')));
  });
  assert.deepEqual(overnight, [19, 'rejected']);
  for (const [text, error] of [
    ['2999-01-01', 'later than now'],
    ['0', 'Enter a revision'],
    ['1d', 'had no keys yet'],
  ]) {
    await moment.fill(text);
    await page.getByRole('button', { name: 'Preview changes' }).click();
    await page.getByRole('dialog').getByText(error).waitFor();
  }
  await moment.fill(String(good));
  await page.getByRole('button', { name: 'Preview changes' }).click();
  await page.getByText('0 to create, 1 to update, 0 to delete').waitFor();
  await page.getByRole('button', { name: 'Restore keys', exact: true }).click();
  await page.getByText('Changed 1 key.').waitFor();
  assert.equal(await valueOf('old/a'), 'good');
  assert.deepEqual(errors, []);
  await close();
});

test('the history of a Kubernetes object is decoded, also from the archive', async () => {
  const key = '/registry/configmaps/default/s';
  const stored = readFileSync(
    new URL('../../../../internal/kv/kubeobject/testdata/stored-configmap.bin', import.meta.url),
  );
  await cluster.put(key, stored);
  await cluster.put(key, Buffer.from(stored.toString('latin1').replace('dd2f', 'aaaa'), 'latin1'));
  await write([`del ${key}`]);
  await cluster.post('/v3/kv/compaction', { revision: await write(['put later 1']) });

  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time');
  const searchArchive = () => page.getByRole('button', { name: 'Last hour' }).click();
  await searchArchive();
  await page.getByRole('list', { name: 'Deleted keys' }).getByText(key).click();
  await page.getByText('No history is available for this key.').waitFor();
  await searchArchive();
  const diff = page.getByLabel('Changes in this revision');
  await diff.getByText('- kind: ConfigMap').waitFor();
  await page.getByRole('button', { name: 'written at' }).first().click();
  await diff.getByText(/\+ +uid: aaaa/).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Restore this value' }).count(), 0);

  await page.getByRole('button', { name: 'Restore this object…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('alert').getByText('would change Kubernetes objects').waitFor();
  await dialog
    .getByText(`kubectl kvorum undelete configmaps/s -n default --etcd-servers=${cluster.urls[0]}`)
    .waitFor();
  await page.keyboard.press('Escape');

  await page.goto(page.url().replace(/#.*/, '#/time/f//registry/'));
  await page.getByText('No changes are retained.').waitFor();
  await searchArchive();
  await page
    .getByRole('row', { name: /1 delete/ })
    .getByRole('button')
    .click();
  await dialog.getByText('kubectl kvorum undelete configmaps/s -n default').waitFor();
  assert.equal(await valueOf(key), null);
  assert.deepEqual(errors, []);
  await close();
});

test('a Kubernetes object that was deleted directly in the store is restored', async () => {
  const widget = (/** @type {string} */ name) =>
    JSON.stringify({
      apiVersion: 'example.com/v1',
      kind: 'Widget',
      metadata: { name, uid: name, creationTimestamp: '2026-01-01T00:00:00Z' },
    });
  const prefix = '/registry/example.com/widgets/';
  for (const name of ['w', 'w2']) await cluster.put(prefix + name, widget(name));
  await write([`del ${prefix} --prefix`]);
  const { page, errors, close } = await viewer.open(cluster.urls[0], `time/k/${prefix}w`);
  await page.getByLabel('Changes in this revision').getByText('- kind: Widget').waitFor();
  await page.getByRole('button', { name: 'written at' }).click();
  await page.getByRole('button', { name: 'Restore this object…' }).click();
  await page.getByText('Stop kube-controller-manager').waitFor();
  await page.getByRole('button', { name: 'Restore', exact: true }).click();
  await page.getByText('Changed 1 key.').waitFor();
  assert.deepEqual(
    [await valueOf(`${prefix}w`), await valueOf(`${prefix}w2`)],
    [widget('w'), null],
  );
  assert.deepEqual(errors, []);
  await close();
});
