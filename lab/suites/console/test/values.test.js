/** Tests that values keep their bytes in the editor, and that views and diffs hide none of them. */
import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, violationsOf } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
/** @type {import('playwright-core').Page} */ let page;
/** @type {string[]} */ let errors;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
  ({ page, errors } = await viewer.open(cluster.urls[0], 'keys'));
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
  assert.deepEqual(errors, []);
});

const button = (/** @type {string} */ name) => page.getByRole('button', { name, exact: true });
const editor = () => page.getByRole('textbox', { name: 'Value' });

/**
 * Shows a key in a view.
 * @param {string} key
 * @param {string} [view]
 */
async function open(key, view = 'keys') {
  await page.goto(`${cluster.urls[0]}/console/#/${view}/k/${key}`);
  await page.getByRole('heading', { name: key, exact: true }).waitFor();
}

/** Saves the draft, and returns the stored bytes. @param {string} key */
async function save(key) {
  await button('Save').click();
  await page.getByText('Saved.', { exact: true }).waitFor();
  const { kvs } = await cluster.post('/v3/kv/range', { key: btoa(key) });
  return Buffer.from(kvs[0].value ?? '', 'base64');
}

/** Returns a generator of integers below a limit. @param {number} seed */
const generator = (seed) => (/** @type {number} */ limit) => {
  seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
  return Math.floor((seed / 2 ** 32) * limit);
};

/** Each alphabet adds fragments that the simpler notations cannot represent. */
const plain = ['a', 'bc', ' ', '\t', '\\', '\\x41', '|', 'é', '😀', 'שלום', '00000000  '];
const invisible = ['\n', '\r', '\r\n', '\ufeff', '\u202e', '\u00a0', '\u2028', '\ufffd'];
const invalid = [[0], [0x1b], [0xff], [0xc0, 0x80], [0xed, 0xb2, 0x80], [0xe2, 0x80], [0x80]];
const alphabets = [
  [...plain, '\n'],
  [...plain, '\r\n'],
  [...plain, ...invisible],
  [...plain, ...invisible, ...invalid],
].map((all) => all.map((fragment) => Buffer.from(/** @type {string} */ (fragment))));

/** Returns the fragments of a random value. @param {number} seed */
function randomFragments(seed) {
  const random = generator(seed * 7919),
    alphabet = alphabets[seed % alphabets.length];
  return Array.from({ length: random(40) }, () => alphabet[random(alphabet.length)]);
}

test('every notation returns the bytes of random values from a textarea', async () => {
  const values = Array.from({ length: 2000 }, (_, seed) =>
    Buffer.concat(randomFragments(seed)).toString('latin1'),
  );
  const { changed, used } = await page.evaluate(async (values) => {
    const { notations } = await import(String(new URL('notation.js', location.href)));
    const field = document.createElement('textarea');
    const changed = [];
    /** @type {Record<string, number>} */ const used = {};
    for (const [name, { write, read }] of Object.entries(notations)) {
      for (const value of values.filter((value) => write(value) !== null)) {
        field.value = write(value);
        if (read(field.value) !== value) changed.push([name, value]);
        used[name] = (used[name] ?? 0) + 1;
      }
    }
    return { changed, used };
  }, values);
  assert.deepEqual(changed, []);
  assert.deepEqual([used.escaped, used.hex], [2000, 2000]);
  assert.ok(used.text >= 500 && used.crlf >= 500, JSON.stringify(used));
});

test('saving changes no byte of a random value, and an edit changes only its own', async () => {
  for (let seed = 1; seed <= 8; seed++) {
    const key = `random${seed}`,
      fragments = randomFragments(seed),
      at = generator(seed)(fragments.length + 1);
    const around = (/** @type {string} */ middle) =>
      Buffer.concat(fragments.toSpliced(at, 0, Buffer.from(middle)));
    await cluster.put(key, around('Q'));
    await open(key);
    await button('Edit').click();
    assert.deepEqual(await save(key), around('Q'), `seed ${seed}`);

    await button('Edit').click();
    await editor().waitFor();
    const isHex = (await button('Hex').getAttribute('aria-pressed')) === 'true';
    const [old, typed] = isHex ? ['51', '59 5a'] : ['Q', 'YZ'];
    await editor().evaluate((/** @type {HTMLTextAreaElement} */ field, old) => {
      field.focus();
      field.setSelectionRange(field.value.indexOf(old), field.value.indexOf(old) + old.length);
    }, old);
    await page.keyboard.type(typed);
    assert.deepEqual(await save(key), around('YZ'), `seed ${seed}`);
  }
});

test('a binary value is created, and input that cannot be parsed is an error', async () => {
  await open('new');
  await button('Create it').click();
  await button('Hex').click();
  await page.getByText('Write two hex digits').waitFor();
  for (const [text, problem] of [
    ['00 01 |..| 02', 'Line 1, column 7: expected a hex digit'],
    ['00\n0 1', 'Line 2, column 1: each byte needs two hex digits'],
  ]) {
    await editor().fill(text);
    await page.getByText(problem).waitFor();
    assert.ok(await button('Save').isDisabled());
  }
  await editor().fill('deadbeef  00 0D\n0a 5c');
  assert.equal((await save('new')).toString('hex'), 'deadbeef000d0a5c');

  await button('Edit').click();
  await editor().waitFor();
  assert.ok(await button('Text').isDisabled());
  await button('Escaped').click();
  await page.getByText('for any byte').waitFor();
  assert.equal(await editor().inputValue(), 'ޭ\\xbe\\xef\\x00\\x0d\n\\\\');
  await editor().fill('a\\\\\\x0');
  await page.getByText('Line 1, column 4: a backslash must begin').waitFor();
  await editor().fill('\\xef\\xbb\\xbfa\\x0d\n');
  assert.equal((await save('new')).toString('hex'), 'efbbbf610d0a');
});

test('pasted line endings are stored, unless they are converted', async () => {
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  /** @param {string} text */
  async function paste(text) {
    await page.evaluate((text) => navigator.clipboard.writeText(text), text);
    await editor().press('Control+v');
  }
  for (const [i, [value, pasted, stored]] of [
    ['', 'a\r\nb\r\n', 'a\r\nb\r\n!'],
    ['x\r\n\\', 'a\r\n', 'x\r\na\r\n!\\'],
    ['x\n\\', '\\a\r\n', 'x\n\\a\r\n!\\'],
    ['x\r\ny', 'a\rb', 'x\r\na\rb!y'],
    ['\ufeffx', '\\x41\r\n', '\ufeffA\r\n!x'], // already in the escaped notation
  ].entries()) {
    await cluster.put(`pasted${i}`, value);
    await open(`pasted${i}`);
    await button('Edit').click();
    await editor().press('Control+End');
    await editor().press('ArrowLeft');
    await paste(pasted);
    await page.keyboard.type('!');
    assert.equal(String(await save(`pasted${i}`)), stored);
  }

  await open('pasted0');
  await button('Edit').click();
  await button('Convert CRLF to LF').click();
  await button('Convert CRLF to LF').waitFor({ state: 'detached' });
  await editor().press('Control+a');
  await editor().press('Control+x');
  await paste('a\r\nb\r\n!'); // what the clipboard of Windows returns for the cut text
  assert.equal(String(await save('pasted0')), 'a\nb\n!');
});

test('a large binary value is shown in part, and edited whole', async () => {
  const value = Buffer.alloc(100_000, Buffer.from([0, 0xff, 0x0a]));
  await cluster.put('large', value);
  await open('large');
  await page.getByText('80,000 bytes not shown').waitFor();
  await button('Edit').click();
  assert.ok((await save('large')).equals(value));
});

test('a small protobuf message is shown and edited as binary', async () => {
  await cluster.put('words', 'some words');
  await open('words');
  await button('Text').click(); // must not apply to the next value
  for (const [i, message] of ['\n\x03abc\x10\x01', '\n\tsome name'].entries()) {
    await cluster.put(`message${i}`, message);
    await open(`message${i}`);
    await page.locator('pre.value', { hasText: /^00000000 {2}0a 0/ }).waitFor();
    await button('Edit').click();
    assert.match(await editor().inputValue(), /^0a 0/);
    await button('Cancel').click();
  }
});

test('hidden characters are marked in the value, in a conflict and in the history', async () => {
  const shown = 'pay \\xe2\\x80\\xae001\\xef\\xbb\\xbf\\x0d↵';
  /** @param {string} selector */
  async function check(selector) {
    await page.locator(selector, { hasText: shown }).first().waitFor();
    assert.doesNotMatch(await page.locator('main').innerText(), /[\u202e\ufeff]/);
  }
  await cluster.put('hidden', 'pay \u202e001\ufeff\r\n');
  await open('hidden');
  await check('pre.value');
  await button('Edit').click();
  await cluster.put('hidden', 'pay 100');
  await button('Save').click();
  await check('.diff .added');
  assert.deepEqual(await violationsOf(page), []);
  await button('Discard mine').click();
  await open('hidden', 'time');
  await check('.diff .removed');

  await cluster.put(' two  spaces ', '');
  await page.getByRole('treeitem', { name: '\\x20two \\x20spaces\\x20' }).waitFor();
  await cluster.put('braille\u2800', '');
  await page.getByRole('treeitem', { name: 'braille\\xe2\\xa0\\x80' }).waitFor();
});

test('a diff shows a change in a long line, and marks what it cuts', async () => {
  const line = (/** @type {string} */ word) => `${'x'.repeat(300_000)} ${word} ${'y'.repeat(999)}`;
  await cluster.put('long', line('old'));
  await cluster.put('long', line('new'));
  await open('long', 'time');
  await page.locator('.diff .added', { hasText: '299,921 characters not shown' }).waitFor();
  assert.deepEqual(await page.locator('.diff mark').allInnerTexts(), ['old', 'new']);

  await cluster.put('many', Array.from({ length: 1200 }, (_, i) => `line ${i}\n`).join(''));
  await open('many', 'time');
  await page.getByText('200 more rows not shown').waitFor();
  await button('Show all').click();
  await page.getByText('line 1199').waitFor();
});

test('the copy of jsdiff is that of the pinned package', () => {
  const copy = new URL('../../../../internal/api/console/page/jsdiff/', import.meta.url),
    original = new URL('../node_modules/diff/', import.meta.url);
  const scripts = readdirSync(copy, { recursive: true, encoding: 'utf8' }).filter((name) =>
    name.endsWith('.js'),
  );
  assert.ok(scripts.length > 0);
  for (const [name, from] of [['LICENSE', 'LICENSE'], ...scripts.map((s) => [s, `libesm/${s}`])])
    assert.ok(
      readFileSync(new URL(name, copy)).equals(readFileSync(new URL(from, original))),
      `${name} differs: copy node_modules/diff/${from}`,
    );
});
