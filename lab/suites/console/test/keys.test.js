/** Tests the Keys view: reading, searching, concurrent edits, deleting, and unusual bytes. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { Cluster } from '../cluster.js';
import { Viewer, intercept, screenshot, shownIn } from '../view.js';
import { until } from '../wait.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start(), Viewer.start()]);
  const config = {
    replicas: 3,
    image: 'shop:1.9',
    limits: { cpu: 0.5, bytes: 12345678901234567890n },
  };
  const text = JSON.stringify(config, (_, v) => (typeof v === 'bigint' ? 'BIG' : v)).replace(
    '"BIG"',
    '12345678901234567890',
  );
  for (const name of ['cart', 'checkout', 'search']) await cluster.put(`apps/shop/${name}`, text);
  for (let i = 0; i < 20; i++) await cluster.put(`sessions/${1000 + i}`, `user ${i}`);
  await cluster.put('motd', 'welcome\nall of you\n');
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/** @param {string} key */
async function valueOf(key) {
  const { kvs } = await cluster.post('/v3/kv/range', { key: Buffer.from(key).toString('base64') });
  return Buffer.from(kvs?.[0]?.value ?? '', 'base64');
}

/**
 * Runs the transaction command that the page shows.
 * @param {import('playwright-core').Page} page
 */
const runShown = async (page) => cluster.paste(await shownIn(page.locator('kv-key'), /kvorum txn/));

test('a key is found in the tree, read as JSON, and edited', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[1], 'keys');
  await page.getByRole('treeitem', { name: 'apps/ 3' }).click();
  await page.getByRole('treeitem', { name: 'shop/ 3' }).click();
  await page.getByRole('treeitem', { name: 'checkout' }).click();
  const value = page.getByLabel('Value', { exact: true });
  await value.filter({ hasText: '"bytes": 12345678901234567890' }).waitFor();
  await page.locator('.facts', { hasText: /Modified\d+:\d\d:\d\d, revision \d/ }).waitFor();
  await screenshot(page, 'keys');
  await page.getByRole('button', { name: 'YAML' }).click();
  await value.filter({ hasText: 'bytes: 12345678901234567890' }).waitFor();

  await page.getByRole('treeitem', { name: 'motd' }).click();
  await value.filter({ hasText: 'welcome' }).waitFor();
  await page.getByRole('button', { name: 'Edit' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill('welcome\nall of us\n');
  await cluster.put('motd', 'hello\nall of you\n');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Not saved: another client changed the key').waitFor();
  await page.locator('.diff .added', { hasText: 'all of us' }).waitFor();
  await screenshot(page, 'conflict');
  assert.equal(String(await valueOf('motd')), 'hello\nall of you\n');
  await page.getByRole('button', { name: 'Overwrite with mine' }).click();
  await page.getByText('Saved.').waitFor();
  assert.equal(String(await valueOf('motd')), 'welcome\nall of us\n');

  // Copying the delete command does not delete the key.
  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('button', { name: /^Copy: .*'del motd' \| kvorum txn/ }).click();
  await page.getByRole('button', { name: 'Cancel' }).click();
  assert.equal(String(await valueOf('motd')), 'welcome\nall of us\n');
  assert.deepEqual(errors, []);
  await close();
});

test('a key that changed after it was opened is not deleted without review', async () => {
  await cluster.put('seen', 'one');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/seen');
  const value = page.getByLabel('Value', { exact: true });
  await value.filter({ hasText: 'one' }).waitFor();
  await cluster.put('seen', 'two\n');
  await page.getByRole('button', { name: 'Delete' }).click();
  const confirmButton = page.getByRole('button', { name: 'Delete key' });
  await confirmButton.click();
  await page.getByText('Nothing was deleted: another client changed the key').waitFor();
  await page.locator('.diff .removed', { hasText: 'one' }).waitFor();
  await page.locator('.diff .added', { hasText: 'two↵' }).waitFor();
  assert.equal(String(await valueOf('seen')), 'two\n');
  await confirmButton.click();
  await page.getByText('1 key deleted.').waitFor();
  assert.equal((await valueOf('seen')).length, 0);
  assert.deepEqual(errors, []);
  await close();
});

test('an open key shows a notice when another client changes it', async () => {
  await cluster.put('open', 'one');
  const { page, errors, close } = await viewer.open(cluster.urls[1], 'keys');
  const value = page.getByLabel('Value', { exact: true }),
    look = page.getByRole('button', { name: 'Show changes' });
  await page.getByRole('treeitem', { name: 'open' }).click();
  await value.filter({ hasText: 'one' }).waitFor();
  await cluster.put('open', 'two');
  await page.getByText('Changed by another client at revision').waitFor();
  await look.click();
  await value.filter({ hasText: 'two' }).waitFor();
  await page.locator('.diff .removed', { hasText: 'one' }).waitFor();
  await look.waitFor({ state: 'detached' });

  await page.getByRole('button', { name: 'Edit' }).click();
  const field = page.getByRole('textbox', { name: 'Value' }),
    odd = `-it's "\\x" \u00e4  %s\n\t$HOME\n`;
  await field.fill(odd);
  assert.match(await runShown(page), /SUCCESS/);
  assert.equal(String(await valueOf('open')), odd);
  await cluster.put('open', 'three');
  assert.match(await runShown(page), /FAILURE/); // the command has the same condition as the button
  assert.equal(String(await valueOf('open')), 'three');
  await field.fill('long'.repeat(100));
  await page
    .getByRole('button', { name: /^Copy: kvorum put --if-mod \d+ .*open - < FILE/ })
    .waitFor();
  await field.fill('mine');
  await look.click();
  await page.locator('.diff .removed', { hasText: 'three' }).waitFor();
  await page.getByRole('button', { name: 'Discard mine' }).click();
  await value.filter({ hasText: 'three' }).waitFor();
  await cluster.post('/v3/kv/deleterange', { key: btoa('open') });
  await page.getByText('Deleted by another client.').waitFor();
  assert.deepEqual(errors, []);
  await close();
});

/** @param {string[]} names */
async function putAll(names) {
  for (let i = 0; i < names.length; i += 100) {
    const success = names
      .slice(i, i + 100)
      .map((name) => ({ request_put: { key: btoa(name), value: btoa(name) } }));
    await cluster.post('/v3/kv/txn', { success });
  }
}

test('the tree shows a key deep in a folder, and keeps its position when the key changes', async () => {
  const name = (/** @type {number} */ i) => `deep/${i % 2 ? 'odd' : 'even'}/${10_000 + i}`;
  await putAll(Array.from({ length: 5000 }, (_, i) => name(i)));
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/deep/odd/13001');
  const row = (/** @type {number} */ i) => page.getByRole('treeitem', { name: String(i) });
  const top = () => page.locator('.kv-rows').evaluate((e) => e.getBoundingClientRect().top);
  const place = async (/** @type {number} */ i) => {
    const box = await row(i).boundingBox();
    return Math.round((box?.y ?? 0) - (await top()));
  };
  await row(13_001).waitFor();
  const before = await until('the row is visible', async () => Math.max(0, await place(12_999)));
  await page.getByRole('button', { name: 'Edit' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill('changed');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Saved.').waitFor();
  await page.getByRole('treeitem', { name: '13001 7 B' }).waitFor();
  assert.equal(await place(12_999), before, 'saving scrolled the tree');
  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('button', { name: 'Delete key' }).click();
  await row(13_001).waitFor({ state: 'detached' });
  assert.equal(await place(12_999), before, 'deleting scrolled the tree');

  // Scrolling up loads the preceding rows without a gap, and Home loads the first rows.
  const rows = page.locator('.kv-rows');
  const places = async () =>
    new Map(
      await rows.evaluate((tree) =>
        [...tree.querySelectorAll('[role=treeitem]')].map((item) => [
          Number(/1\d{4}/.exec(item.textContent)?.[0]),
          Math.round(item.getBoundingClientRect().top),
        ]),
      ),
    );
  const seen = await until('the tree has scrolled to the row 12001', async () => {
    const now = await places();
    if (now.has(11_997) && now.has(12_003)) return now;
    // Rows load some time after the key press, so a slow machine may overshoot.
    await rows.press(Math.min(...now.keys()) > 11_997 ? 'PageUp' : 'PageDown');
  });
  for (const i of [11_999, 12_001, 12_003])
    assert.equal(Number(seen.get(i)) - Number(seen.get(i - 2)), 26, `the rows before ${i}`);
  await rows.press('Home');
  await page.getByRole('treeitem', { name: 'even/ 2,500' }).waitFor();
  await row(10_001).waitFor();

  // Opening another key and clearing a search also reveal the selected key.
  await page.getByLabel('Open or create a key').fill('deep/even/14000');
  await page.getByRole('button', { name: 'Go', exact: true }).click();
  await row(14_000).waitFor();
  await page.getByRole('searchbox').fill('deep/odd/14801');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: 'deep/odd/14801' }).click();
  await page.getByRole('searchbox').fill('');
  await row(14_799).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('times are parsed in common formats', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time');
  const answers = await page.evaluate(async () => {
    const { parseMoment } = await import(String(new URL('moments.js', location.href)));
    const now = new Date('2026-12-20T14:00');
    const read = (/** @type {string} */ text) => {
      const found = parseMoment(text, now);
      const time = found?.time && new Date(found.time - now.getTimezoneOffset() * 60_000);
      return time?.toISOString().slice(0, 19) ?? found?.revision ?? null;
    };
    const texts = ['7', ' 1,234,567 ', '1,2', '13:59', '14:03:07', '2:03 pm', '2026-12-01 9:30'];
    return texts.concat('2026-12-01', '2026-12-20T14:03:00', 'noon', '').map(read);
  });
  const yesterday = '2026-12-19T14:03:0';
  assert.deepEqual(answers, [
    ...[7, 1_234_567, null, '2026-12-20T13:59:00', `${yesterday}7`, `${yesterday}0`],
    ...['2026-12-01T09:30:00', '2026-12-01T00:00:00', '2026-12-20T14:03:00', null, null],
  ]);
  assert.deepEqual(errors, []);
  await close();
});

test('an edit that breaks JSON is flagged, and JSON can be indented', async () => {
  await cluster.put('object', '{"a":1,"b":[true]}');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/object');
  await page.getByRole('button', { name: 'Edit' }).click();
  const field = page.getByRole('textbox', { name: 'Value' });
  await field.fill('{"a":1,"b":[true}');
  await page.getByText('This is no longer valid JSON').waitFor();
  await field.fill('{"a":2,"b":[true]}');
  await page.getByText('This is no longer valid JSON').waitFor({ state: 'detached' });
  await page.getByRole('button', { name: 'Indent' }).click();
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Saved.').waitFor();
  assert.equal(String(await valueOf('object')), '{\n  "a": 2,\n  "b": [\n    true\n  ]\n}');
  assert.deepEqual(errors, []);
  await close();
});

test('edits survive a save in progress and switching views', async () => {
  await cluster.put('draft', 'one');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/draft');
  await page.getByRole('button', { name: 'Edit' }).click();
  const field = page.getByRole('textbox', { name: 'Value' });
  await field.fill('two');
  await intercept(page, '**/v3/kv/txn', async (route) => {
    await field.fill('two, three');
    await route.continue();
  });
  await field.press('Control+s');
  await page.getByText('Saved.').waitFor();
  assert.equal(String(await valueOf('draft')), 'two');
  assert.equal(await field.inputValue(), 'two, three');
  await page.unroute('**/v3/kv/txn');
  await page.getByRole('link', { name: 'Users' }).click();
  await page.getByRole('heading', { name: 'Roles' }).waitFor();
  await page.goBack();
  assert.equal(await field.inputValue(), 'two, three');

  // The draft also survives selecting another key, a reload, and entering a URL.
  await page.getByRole('treeitem', { name: 'motd' }).click();
  await page.getByRole('link', { name: 'draft' }).waitFor();
  await page.reload();
  await page.getByText('Unsaved edits:').waitFor();
  await page.goto(`${cluster.urls[0]}/console/#/keys/k/draft`);
  assert.equal(await field.inputValue(), 'two, three');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Saved.').waitFor();
  assert.equal(String(await valueOf('draft')), 'two, three');
  assert.deepEqual(errors, []);
  await close();
});

test('a draft survives a failed save, and commands use a reachable member', async () => {
  await cluster.put('kept', 'one');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/kept');
  await page.getByRole('button', { name: 'Edit' }).click();
  const field = page.getByRole('textbox', { name: 'Value' }),
    status = page.getByRole('status');
  await field.fill('two');
  await cluster.run('kvorum up pause node1');
  await page.locator('.via', { hasText: /node[23]/ }).waitFor();
  const [via] = (await page.locator('.via').innerText()).match(/node[23]/) ?? [];
  const [answers, other] = via === 'node2' ? [1, 'node3'] : [2, 'node2'];
  await page
    .locator('kv-key .command', { hasText: `--endpoints ${cluster.urls[answers]} kept two` })
    .waitFor();

  /** @type {(value?: any) => void} */
  let lose = () => {};
  const lost = new Promise((done) => (lose = done));
  await intercept(page, '**/v3/kv/txn', async (route) => {
    await lost;
    await route.abort();
  });
  await page.getByRole('button', { name: 'Save' }).click();
  await cluster.run(`kvorum up pause ${other}`);
  await status.filter({ hasText: 'No quorum' }).waitFor();
  await status.filter({ hasText: /^Saving…$/ }).waitFor();
  lose();
  await page.getByText('The response was lost.').waitFor();
  await page.unroute('**/v3/kv/txn');
  await page.getByRole('button', { name: 'Save', disabled: true }).waitFor();
  await field.press('Control+s');
  await page
    .getByText('The request was not applied. Your edits are still in the editor.')
    .waitFor();
  assert.equal(await field.inputValue(), 'two');
  await cluster.resume('node1', other);
  await status.filter({ hasText: 'No quorum' }).waitFor({ state: 'detached' });
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Saved.').waitFor();
  assert.equal(String(await valueOf('kept')), 'two');
  assert.deepEqual(errors, []);
  await close();
});

test('a key and a prefix with the same name are distinct', async () => {
  for (const name of ['twice/', 'twice/a', 'twice/b']) await cluster.put(name, 'its own value');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await page.getByRole('treeitem', { name: 'twice/ 3' }).click();
  await page.getByRole('button', { name: 'Delete all' }).click();
  await page.getByLabel('To delete 3 keys').waitFor();
  await page.getByRole('treeitem', { name: '(empty)' }).click();
  await page.getByLabel('Value', { exact: true }).filter({ hasText: 'its own value' }).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Delete key' }).count(), 0);
  assert.deepEqual(errors, []);
  await close();
});

test('a folder can be opened while the tree reloads', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  const folder = page.getByRole('treeitem', { name: 'apps/ 3' });
  await folder.waitFor();
  /** @type {(value?: any) => void} */
  let go = () => {};
  const held = new Promise((done) => (go = done));
  await intercept(page, '**/children?prefix=&**', async (route) => {
    await held;
    await route.continue();
  });
  const asked = page.waitForRequest('**/children?prefix=&**');
  await page.getByRole('button', { name: 'Refresh the tree' }).click();
  await asked;
  await folder.click();
  const below = page.getByRole('treeitem', { name: 'shop/ 3' });
  await below.waitFor();
  const answered = page.waitForResponse('**/children?prefix=&**');
  go();
  await answered;
  await below.click();
  await page.getByRole('treeitem', { name: 'checkout' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a search finds keys and values; a folder is deleted when its count is typed', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await page.getByRole('searchbox').fill('User 7');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: 'sessions/1007 in the value' }).click();
  await page.getByLabel('Value', { exact: true }).filter({ hasText: 'user 7' }).waitFor();
  await page.getByRole('searchbox').fill('');
  await page.getByRole('treeitem', { name: 'sessions/ 20' }).click();
  await page.getByRole('button', { name: 'Delete all' }).click();
  const confirmButton = page.getByRole('button', { name: 'Delete keys' });
  assert.equal(await confirmButton.isDisabled(), true);
  const count = page.getByLabel('To delete 20 keys, type that number to confirm');
  await count.fill('20');
  await cluster.put('sessions/1007', 'somebody has come back');
  await confirmButton.click();
  await page.getByText('Nothing was deleted: the keys changed after they were counted').waitFor();
  await page.getByRole('button', { name: 'Delete all' }).click();
  await count.waitFor(); // the keys have been counted
  await cluster.put('sessions/1007', 'and again');
  assert.match(await runShown(page), /FAILURE/);
  await page.getByRole('button', { name: 'Cancel' }).click();
  await page.getByRole('button', { name: 'Delete all' }).click();
  await count.fill('20');
  await confirmButton.click();
  await page.getByText('20 keys deleted.').waitFor();
  await page.getByRole('treeitem', { name: 'sessions/' }).waitFor({ state: 'detached' });
  assert.deepEqual(errors, []);
  await close();
});

test('markup, control characters and binary data are shown as text and saved unchanged', async () => {
  const odd = [
    '<img src=x onerror="document.title=1">\r\n</script><script>alert(1)</script>\r\n',
    'one\r\ntwo\nthree\rfour',
    '\u202Eabc\u0007\u2028 שלום עולם',
    Uint8Array.from({ length: 300 }, (_, i) => i),
    '',
    // This value takes the browser a second or two.
    ...(process.env.QUICK ? [] : ['a line of a large value\r\n'.repeat(62_000)]),
  ];
  const name = '<b>odd<b>\u202E\u0001/';
  for (const [i, value] of odd.entries()) await cluster.put(`${name}${i}`, value);
  await cluster.put(`${name}שלום`, 'from the right');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await page.getByRole('treeitem', { name: '<b>odd<b>\\xe2\\x80\\xae\\x01/' }).first().click();
  for (const [i, value] of odd.entries()) {
    const row = page.getByRole('treeitem', { name: new RegExp(`^${i}\\b`) });
    await row.click();
    await page.getByRole('heading', { name: new RegExp(`/${i}$`) }).waitFor();
    await page.getByRole('button', { name: 'Edit' }).click();
    await page.getByRole('textbox', { name: 'Value' }).press('End');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('Saved.').waitFor();
    assert.deepEqual(await valueOf(`${name}${i}`), Buffer.from(value), `value ${i}`);
  }
  // A right-to-left name is aligned like the others.
  const gap = await page.locator('.name', { hasText: 'שלום' }).evaluate((name) => {
    const text = document.createRange();
    text.selectNodeContents(name);
    return text.getBoundingClientRect().left - name.getBoundingClientRect().left;
  });
  assert.ok(Math.abs(gap) < 2, `a name is ${gap} pixels from the left`);
  assert.equal(await page.title(), 'Keys · Kvorum');
  assert.equal(await page.locator('main img, main script').count(), 0);
  assert.deepEqual(errors, []);
  await close();
});

test('a malformed Kubernetes object is shown as bytes', async () => {
  // A field length of -11 would make a naive parser loop forever.
  const back = [0x0a, 0xf5, ...Array(8).fill(0xff), 1];
  await cluster.put('registry/odd', Uint8Array.from([...Buffer.from('k8s\0'), ...back]));
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/registry/odd');
  await page
    .getByLabel('Value', { exact: true })
    .filter({ hasText: '6b 38 73 00 0a f5' })
    .waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('compressed Kubernetes objects and CBOR are shown as YAML', async () => {
  const stored = (/** @type {string} */ name) =>
    readFileSync(
      new URL(`../../../../internal/kv/kubeobject/testdata/${name}.bin`, import.meta.url),
    );
  const deflated = (/** @type {string} */ object) =>
    Buffer.concat([Buffer.from('\0k8s\x01crc!\x01'), deflateRawSync(object)]);
  const spec = `spec:
  big: 9007199254740993
  double: 0.1
  enabled: true
  half: 1.5
  list:
    - "é"
    - null
  minus: -300
  single: 100000.5`;
  const json = '{"apiVersion":"example.com/v1"}';
  const hex = '00 6b 38 73';
  /** @type {Record<string, [Buffer, string]>} */
  const cases = {
    protobuf: [stored('deflated-configmap-deleting'), '  deletionTimestamp: "20'],
    incompressible: [stored('stored-configmap'), 'kind: ConfigMap'],
    cbor: [stored('deflated-cbor'), spec],
    'plain-cbor': [inflateRawSync(stored('deflated-cbor').subarray(11)), spec],
    json: [deflated(json), 'apiVersion: example.com/v1'],
    large: [deflated(json + ' '.repeat(1472 * 1024)), hex],
    truncated: [stored('deflated-cbor').subarray(0, 100), hex],
    endless: [Buffer.from('d9d9f79bffffffffffffffff00', 'hex'), 'd9 d9 f7 9b'],
  };
  for (const [name, [bytes, want]] of Object.entries(cases)) {
    const key = `registry/encodings/${name}`;
    await cluster.put(key, bytes);
    const { page, errors, close } = await viewer.open(cluster.urls[0], `keys/k/${key}`);
    const text = await page.getByLabel('Value', { exact: true }).innerText();
    assert.ok(text.includes(want), `${name}: ${text}`);
    assert.deepEqual(errors, []);
    await close();
  }
});

test('a Kubernetes object is shown as YAML', async () => {
  const text = (/** @type {string} */ t) => [...Buffer.from(t)];
  const varint = (/** @type {number} */ n) => {
    const out = [];
    for (; n > 127; n = Math.floor(n / 128)) out.push((n % 128) + 128);
    return [...out, n];
  };
  const field = (/** @type {number} */ number, /** @type {number[]} */ content) => [
    ...varint(number * 8 + 2),
    ...varint(content.length),
    ...content,
  ];
  const integer = (/** @type {number} */ number, /** @type {number} */ value) => [
    number * 8,
    ...varint(value),
  ];
  const labels = field(11, [...field(1, text('app')), ...field(2, text('shop'))]);
  const created = field(8, integer(1, Date.UTC(2024, 11, 1) / 1000));
  const metadata = field(1, [...field(1, text('web')), ...created, ...labels]);
  const source = field(2, field(19, [...field(1, field(1, text('settings')))])); // a ConfigMap volume source
  const volume = field(1, [...field(1, text('config')), ...source]);
  const probe = [
    ...field(1, field(2, [...field(1, text('/ready')), ...field(2, integer(2, 80))])),
    ...integer(2, 5),
  ];
  const limits = field(1, [...field(1, text('cpu')), ...field(2, field(1, text('500m')))]);
  const container = field(2, [...field(1, text('web')), ...field(8, limits), ...field(11, probe)]);
  const pod = [...metadata, ...field(2, [...volume, ...container])];
  const type = field(1, [...field(1, text('v1')), ...field(2, text('Pod'))]);
  await cluster.put(
    'registry/pods/web',
    Uint8Array.from([...text('k8s\0'), ...type, ...field(2, pod)]),
  );
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys/k/registry/pods/web');
  const value = page.getByLabel('Value', { exact: true });
  await value.waitFor();
  assert.equal(
    await value.innerText(),
    `apiVersion: v1
kind: Pod
metadata:
  name: web
  creationTimestamp: "2024-12-01T00:00:00Z"
  labels:
    app: shop
spec:
  volumes:
    - name: config
      configMap:
        name: settings
  containers:
    - name: web
      resources:
        limits:
          cpu: "500m"
      readinessProbe:
        httpGet:
          path: /ready
          port: 80
        initialDelaySeconds: 5`,
  );
  assert.deepEqual(errors, []);
  await close();
});
