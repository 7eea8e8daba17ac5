/** Tests that the commands shown by the console have the same effect when pasted into a shell. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, shownIn } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/** @param {Buffer} key */
async function read(key) {
  const { kvs } = await cluster.post('/v3/kv/range', { key: key.toString('base64') });
  return kvs && { ...kvs[0], value: String(Buffer.from(kvs[0].value ?? '', 'base64')) };
}

/** Unusual keys, and the values to write to them. */
const odd = /** @type {[string | number[], string][]} */ ([
  ['-dash', '-1'],
  ['--prefix', ''],
  ['-', '-'],
  [' two  spaces ', '  x '],
  [`it's "quoted"`, `it's "quoted"`],
  ['back\\slash\\x41', '\\n\\'],
  ['$HOME `id` $(id) !1 %s', '$HOME `id` $(id) !1 %s'],
  ['=sh', '=sh'],
  ['-two\nlines\n', 'two\nlines\n'],
  ['#äöü', '#äöü\t€'],
  [[0x2d, 0xff, 0, 0x80, 0x25, 0x27], '-\u0001'],
]);

test('commands for unusual keys have the same effect as the buttons', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  const panel = page.locator('kv-key');
  const open = async (/** @type {Buffer} */ key) => {
    const path = key.toString('hex').replace(/../g, '%$&');
    await page.goto(`${cluster.urls[0]}/console/#/keys/k/${path}`);
  };
  for (const [name, value] of odd) {
    const key = Buffer.from(/** @type {string} */ (name));
    await open(key);
    await panel.getByRole('button', { name: 'Create it' }).click();
    await panel.getByRole('textbox', { name: 'Value' }).fill(value);
    await cluster.paste(await shownIn(panel, /\bput /));
    assert.equal((await read(key))?.value, value, `the value of ${key}`);
    await panel.getByRole('button', { name: 'Cancel' }).click();
  }
  for (const [name, value] of odd) {
    const key = Buffer.from(/** @type {string} */ (name));
    await open(key);
    await panel.getByRole('button', { name: 'Delete' }).click();
    const get = await shownIn(panel, /\bget /);
    assert.equal(await cluster.paste(get), value, get);
    await cluster.paste(await shownIn(panel, /\bdel /));
    assert.equal(await read(key), undefined, `${key} is not deleted`);
  }
  assert.deepEqual(errors, []);
  await close();
});

test('the restore command does not overwrite a concurrent change', async () => {
  const { ID } = await cluster.post('/v3/lease/grant', { TTL: 6000 });
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'users');
  for (const [name, old, lease] of [
    ['short', 'one'],
    ['-li nes', 'one\ntwo\n'],
    ['long', 'long'.repeat(100), ID],
    ['a\nkey\n', 'long'.repeat(100)],
    ['\0', 'short', ID],
  ]) {
    const key = Buffer.from(name),
      put = (/** @type {string} */ value) =>
        cluster.post('/v3/kv/put', { key: btoa(name), value: btoa(value), lease });
    const { header } = await put(old);
    await put('new');
    const path = key.toString('hex').replace(/../g, '%$&');
    // Entering the History view loads the key's versions again.
    const open = async () => {
      await page.goto(`${cluster.urls[0]}/console/#/users`);
      await page.getByRole('heading', { name: 'Roles' }).waitFor();
      await page.goto(`${cluster.urls[0]}/console/#/time/k/${path}?rev=${header.revision}`);
    };
    await open();
    const bar = page.locator('.bar', { hasText: 'Restore this value' });
    const back = await shownIn(bar, /\bput /);
    await put('newer');
    await cluster.paste(back).catch((error) => assert.match(error.stderr, /not written/));
    assert.equal((await read(key)).value, 'newer', back);
    await open();
    await cluster.paste(await shownIn(bar, /\bput /));
    const now = await read(key);
    assert.deepEqual([now.value, now.lease ?? '0'], [old, lease ?? '0'], back);
  }
  assert.deepEqual(errors, []);
  await close();
});
