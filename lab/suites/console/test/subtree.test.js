/** Tests exporting, importing, copying and renaming a prefix. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, intercept, screenshot } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
  await cluster.put('app/motd', 'welcome\nall of you\n');
  await cluster.put('app/logo', new Uint8Array([0xff, 0]));
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

test('an export is edited, saved as UTF-16, previewed and imported', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/f/app/');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Export…' }).click();
  const download = page.waitForEvent('download');
  await dialog.getByRole('button', { name: 'Download' }).click();
  const text = readFileSync(await (await download).path(), 'utf8');
  assert.equal(text, await cluster.run('subtree export app/ -o yaml'));
  await dialog.getByRole('button', { name: 'Close' }).click();

  const edited = text.replace('of you', 'of <b>us');
  const buffer = Buffer.from(`\ufeff${edited.replaceAll('\n', '\r\n')}`, 'utf16le');
  await cluster.put('app/extra', 'x');
  await page.getByRole('button', { name: 'Import…' }).click();
  await dialog.getByLabel('.env file').setInputFiles({ name: 'a.yaml', mimeType: '', buffer });
  await dialog.getByLabel('Delete keys').check();
  const confirm = dialog.getByRole('button', { name: 'Import', exact: true });
  assert.ok(await confirm.isDisabled());
  await dialog.getByRole('button', { name: 'Preview changes' }).click();
  await dialog.getByText('0 to create, 1 to update, 1 to delete, 1 unchanged. Atomic').waitFor();
  await dialog.locator('.diff .added', { hasText: 'all of <b>us' }).waitFor();
  await screenshot(page, 'import');

  await cluster.put('app/extra', 'changed after the preview');
  await confirm.click();
  await dialog.getByText('Stopped after 0 of 2 keys: Another client changed').waitFor();
  await dialog.getByRole('button', { name: 'Preview changes' }).click();
  await confirm.click();
  await dialog.getByText('Changed 2 keys.').waitFor();
  assert.equal(await cluster.run('subtree export app/ -o yaml'), edited);
  assert.deepEqual(errors, []);
  await close();
});

test('a prefix is copied atomically and renamed in two transactions', async () => {
  await Promise.all(Array.from({ length: 70 }, (_, i) => cluster.put(`a/${i}`, `value ${i}`)));
  const { page, close } = await viewer.open(cluster.urls[0], 'keys/f/a/');
  const dialog = page.getByRole('dialog');
  for (const [open, action, to, atomicity] of [
    ['Copy to…', 'Copy', 'b/', /Atomic/],
    ['Rename…', 'Rename', 'c/', /Not atomic: 2 transactions/],
  ]) {
    await page.getByRole('button', { name: open }).click();
    await dialog.getByLabel('Destination prefix').fill(String(to));
    await dialog.getByRole('button', { name: 'Preview changes' }).click();
    await dialog.getByText(atomicity).waitFor();
    await dialog.getByRole('button', { name: action, exact: true }).click();
    await dialog.getByText('Changed 70 keys.').waitFor();
    await dialog.getByRole('button', { name: 'Close' }).click();
  }
  const keysOf = async (/** @type {string} */ prefix) =>
    JSON.parse(await cluster.run(`subtree export ${prefix}`)).keys;
  assert.deepEqual(await keysOf('a/'), []);
  assert.equal((await keysOf('b/')).length, 70);
  assert.deepEqual(await keysOf('c/'), await keysOf('b/'));
  await close();
});

test('an import that deletes several keys requires their number', async () => {
  await Promise.all(['1', '2', '3'].map((name) => cluster.put(`old/${name}`, 'v')));
  const { page, close } = await viewer.open(cluster.urls[0], 'keys/f/old/');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Import…' }).click();
  const file = { name: 'a.yaml', mimeType: '', buffer: Buffer.from('new: v') };
  await dialog.getByLabel('.env file').setInputFiles(file);
  await dialog.getByLabel('Delete keys').check();
  await dialog.getByRole('button', { name: 'Preview changes' }).click();
  await dialog.getByText('3 to delete').waitFor();
  const confirm = dialog.getByRole('button', { name: 'Import', exact: true });
  assert.ok(await confirm.isDisabled());
  await dialog.getByLabel(/To confirm/).fill('3');
  await confirm.click();
  await dialog.getByText('Changed 4 keys.').waitFor();
  await close();
});

test('the console is read-only until it has loaded its settings', async () => {
  const { page, close } = await viewer.open(cluster.urls[0], 'keys/f/app/');
  await intercept(page, '**/settings.json', (route) => route.fulfill({ status: 502, body: '{}' }));
  await page.reload();
  await page.getByRole('button', { name: 'Export…' }).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Import…' }).count(), 0);
  await page.unroute('**/settings.json');
  await page.getByRole('button', { name: 'Import…' }).waitFor();
  await close();
});

test('a .env file is recognized by its name', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/f/app/');
  const dialog = page.getByRole('dialog');
  const buffer = Buffer.from('SUBJECT=Re: $5 off\n');
  await page.getByRole('button', { name: 'Import…' }).click();
  await dialog.getByLabel('.env file').setInputFiles({ name: 'prod.env', mimeType: '', buffer });
  await dialog.getByLabel('Destination prefix').fill('env/');
  await dialog.getByRole('button', { name: 'Preview changes' }).click();
  await dialog.getByRole('button', { name: 'Import', exact: true }).click();
  await dialog.getByText('Changed 1 key.').waitFor();
  assert.equal(await cluster.run('subtree export env/ -o env'), "SUBJECT='Re: $5 off'\n");
  assert.deepEqual(errors, []);
  await close();
});
