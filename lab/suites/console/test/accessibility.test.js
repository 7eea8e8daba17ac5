/** Accessibility tests: phones, dark mode, keyboard and screen reader use, and read-only mode. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, screenshot, slow, violationsOf } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start(), Viewer.start()]);
  await cluster.put('config/limits', '{"cpu":1}');
  await cluster.put('config/limits', '{"cpu":2}');
  const { ID } = await cluster.post('/v3/lease/grant', { TTL: 6000 });
  const key = btoa(`deploy/${BigInt(ID).toString(16)}`);
  await cluster.post('/v3/kv/put', { key, value: btoa('build-7'), lease: ID });
  await cluster.put('config/gone', 'x');
  await cluster.post('/v3/kv/deleterange', { key: btoa('config/gone') });
  await cluster.run('kvorum quota set --prefix config/ --max-keys 5');
  await cluster.run('kvorum role add readers');
  await cluster.run('kvorum role grant-permission readers read config/ --prefix');
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/** For each view, a selector that matches once it has loaded. */
const views = {
  cluster: '.members tbody tr',
  'keys/k/config/limits': '.facts',
  'time/k/config/limits': '.diff',
  sizes: '.size-bars',
  leases: '.queue li',
  log: '.slots .applied:last-child',
  load: '.busiest tbody tr',
  users: '.grant',
  quotas: '.usage',
  time: '.deleted li',
};

const phone = { width: 375, height: 760 };
for (const colorScheme of /** @type {('light' | 'dark')[]} */ (['light', 'dark'])) {
  // Dark mode differs only in its colors.
  const rules = colorScheme === 'dark' ? ['color-contrast', 'link-in-text-block'] : undefined;
  const name = `all views fit a phone, and pass the axe checks, in ${colorScheme} mode`;
  test(name, colorScheme === 'dark' ? slow : {}, async () => {
    const all = [];
    const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster', {
      viewport: phone,
      colorScheme,
    });
    for (const [view, complete] of Object.entries(views)) {
      if (view === 'load') await cluster.put('services/with-a-name-that-is-long/1', 'x');
      await page.goto(`${cluster.urls[0]}/console/#/${view}`);
      await page
        .locator(`kv-${view.split('/')[0]} ${complete}`)
        .first()
        .waitFor();
      await screenshot(page, `phone-${view.replaceAll('/', '-')}-${colorScheme}`);
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      if (width > phone.width) all.push({ view, width });
      const broken = await page.evaluate(() => {
        const cut = [...document.querySelectorAll('nav, .feed .name, .slots li > *')].filter(
          (e) => e.scrollWidth > e.clientWidth + 1 && getComputedStyle(e).display !== 'inline',
        );
        const out = cut.map((e) => e.textContent);
        // A flag that is broken across lines has two client rectangles.
        for (const code of document.querySelectorAll('.command code')) {
          const texts = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
          for (let text = texts.nextNode(); text; text = texts.nextNode())
            for (const flag of (text.textContent ?? '').matchAll(/(?<![^ ])--?[a-z-]+/g)) {
              const range = document.createRange();
              range.setStart(text, flag.index);
              range.setEnd(text, flag.index + flag[0].length);
              if (range.getClientRects().length > 1) out.push(flag[0]);
            }
        }
        // So has a short word, except in a key or a value, which may break anywhere.
        const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
        for (let text = texts.nextNode(); text; text = texts.nextNode()) {
          if (text.parentElement?.closest('bdi, code, pre, .diff, .unseen, .managed thead'))
            continue;
          for (const word of (text.textContent ?? '').matchAll(/(?<!\S)[\w:]{2,16}(?!\S)/g)) {
            const range = document.createRange();
            range.setStart(text, word.index);
            range.setEnd(text, word.index + word[0].length);
            if (range.getClientRects().length > 1) out.push(word[0]);
          }
        }
        return [...out, ...(document.body.innerText.match(/\b(click|hover)\b/gi) ?? [])];
      });
      if (broken.length > 0) all.push({ view, broken });
      const violations = await violationsOf(page, rules);
      if (violations.length > 0) all.push({ view, violations });
    }
    await close();
    assert.deepEqual([all, errors], [[], []]);
  });
}

test('a phone shows the details of a link first, and aligns the columns of leases', async () => {
  const { page, close } = await viewer.open(cluster.urls[0], 'keys/k/config/limits', {
    viewport: phone,
  });
  const boxes = (/** @type {string} */ selector) =>
    page.locator(selector).evaluateAll((all) => all.map((e) => e.getBoundingClientRect().toJSON()));
  for (const view of ['keys/k/config/limits', 'time/f/config/']) {
    await page.goto(`${cluster.urls[0]}/console/#/${view}`);
    await page
      .locator(`kv-${view.split('/')[0]} [role=treeitem]`)
      .first()
      .waitFor();
    const [tree, details] = await boxes('.browse > .panel');
    assert.ok(details.top < tree.top && details.top < phone.height, view);
  }
  await page.getByRole('link', { name: 'Leases' }).click();
  await page.locator('.leases tbody tr').waitFor();
  const lefts = async (/** @type {string} */ part) =>
    (await boxes(`.leases ${part} tr > *`)).map((box) => box.left);
  assert.deepEqual(await lefts('thead'), await lefts('tbody'));
  await screenshot(page, 'phone-lease-columns');
  await close();
});

test('a key is found, edited and deleted by keyboard', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  const press = async (/** @type {string[]} */ ...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  /** Presses Tab until an element with this text has the focus. @param {string} name */
  const tabTo = async (name) => {
    const wanted = page.locator(':focus').filter({ hasText: name });
    for (let i = 0; (await wanted.count()) === 0; i++) {
      assert.ok(i < 60, `Tab does not lead to ${name}`);
      await press('Tab');
    }
  };
  await tabTo('Keys');
  await press('Enter');
  await page.getByRole('treeitem', { name: 'config/' }).waitFor();
  await tabTo('config/'); // the tree
  await press('Home', 'ArrowRight');
  await page.getByRole('treeitem', { name: 'limits' }).waitFor();
  await press('ArrowRight', 'Enter');
  await page.locator('.facts').waitFor();
  await tabTo('Edit');
  await press('Enter');
  await page.getByRole('textbox', { name: 'Value' }).and(page.locator(':focus')).waitFor();
  await press('Control+A');
  await page.keyboard.type('{"cpu":3}');
  await press('Control+s');
  await page.getByRole('button', { name: 'Edit' }).and(page.locator(':focus')).waitFor();
  const { kvs } = await cluster.post('/v3/kv/range', { key: btoa('config/limits') });
  assert.equal(atob(kvs[0].value), '{"cpu":3}');
  await tabTo('Delete');
  await press('Enter');
  await page.getByRole('button', { name: 'Cancel' }).and(page.locator(':focus')).waitFor();
  await press('Shift+Tab', 'Enter');
  await page.getByText('1 key deleted.').waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a read-only console offers no modifications', async () => {
  const shown = await Cluster.start({ nodes: 1, env: { KVORUM_CONSOLE_READ_ONLY: 'true' } });
  try {
    await shown.put('config/limits', 'one');
    await shown.put('config/limits', 'two');
    const { page, errors, close } = await viewer.open(shown.urls[0], 'keys/k/config/limits');
    await page.locator('header').getByText('read-only').waitFor();
    await page.getByLabel('Value', { exact: true }).filter({ hasText: 'two' }).waitFor();
    for (const name of ['Edit', 'Delete', 'Create it'])
      assert.equal(await page.getByRole('button', { name }).count(), 0, name);
    await page.getByRole('link', { name: 'Key history' }).click();
    await page.locator('.versions button').last().click();
    await page.locator('.diff .added', { hasText: 'one' }).first().waitFor();
    assert.equal(await page.getByRole('button', { name: 'Restore this value' }).count(), 0);
    for (const [view, text] of [
      ['Cluster', 'No continuous backup'],
      ['Users', 'Authentication is disabled'],
      ['Quotas', 'There are no quotas'],
    ]) {
      await page.getByRole('link', { name: view }).click();
      await page.getByText(text).waitFor();
      const name = /^(Add|Remove|Replace|Make|Compact|Download|Enable)/;
      assert.equal(await page.getByRole('button', { name }).count(), 0, view);
    }
    await assert.rejects(shown.post('/console/v1/admin/compact', { revision: 2 }), /read_only/);
    assert.deepEqual(errors, []);
    await close();
  } finally {
    await shown.stop();
  }
});
