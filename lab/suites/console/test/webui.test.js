/** Tests the shared UI components without a member, as a single-file report uses them. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { withUnit } from '../../../../internal/api/console/webui/format.js';
import { collectErrors, launch, serve } from '../browser.js';
import { timeout } from '../wait.js';

const folder = fileURLToPath(new URL('../../../../internal/api/console/webui', import.meta.url));
const blank = `<!doctype html><html lang="en"><title>Elements</title>
<link rel="stylesheet" href="/theme.css"><script type="module" src="/chart.js"></script>
<script type="module" src="/tree.js"></script><main></main></html>`;

/** @type {import('playwright-core').Browser} */
let browser;
/** @type {{url: string, close: () => void}} */
let pages;
before(async () => {
  browser = await launch();
  pages = await serve(folder, { '/': blank });
});
after(async () => {
  await browser.close();
  pages.close();
});

async function open() {
  const page = await browser.newPage({ viewport: { width: 760, height: 640 } });
  page.setDefaultTimeout(timeout);
  const errors = collectErrors(page);
  await page.goto(pages.url);
  return { page, errors };
}

test('a rate has at most one decimal', () => {
  const rates = [0, 0.0089, 0.25, 7.31, 812.4].map((v) => withUnit(v, '/s'));
  assert.deepEqual(rates, ['0/s', '<0.1/s', '0.3/s', '7.3/s', '812/s']);
});

test('a chart draws lines, marks and a histogram, and describes them in text', async () => {
  const { page, errors } = await open();
  await page.evaluate(() => {
    const main = /** @type {HTMLElement} */ (document.querySelector('main'));
    const wave = (/** @type {number} */ high, /** @type {number} */ from) =>
      Array.from({ length: 600 }, (_, i) => [
        1.8e12 + i * 1000,
        i > 300 && i < 330 ? null : from + high * Math.abs(Math.sin(i / 40)),
      ]);
    const marks = [{ at: 1.8e12 + 300e3, to: 1.8e12 + 330e3, text: 'leader killed' }];
    const bins = Array.from({ length: 40 }, (_, i) => ({
      from: 0.1 * 1.2 ** i,
      to: 0.1 * 1.2 ** (i + 1),
      count: Math.round(5000 * Math.exp(-((i - 14) ** 2) / 40)),
    }));
    for (const data of [
      {
        title: 'Latency',
        x: { clock: true },
        y: { unit: 'ms' },
        marks,
        series: [
          { name: 'p50', points: wave(1, 1), style: 'area' },
          { name: 'p99', points: wave(6, 3) },
        ],
      },
      {
        title: 'How long puts took',
        x: { unit: 'ms', log: true },
        bins,
        marks: [
          { at: 1.3, text: 'p50 1.3 ms' },
          { at: 4.2, text: 'p99 4.2 ms' },
        ],
      },
      {
        title: 'Puts by clients',
        x: { unit: 'clients', log: true },
        y: { unit: '/s' },
        series: [
          {
            name: 'puts',
            style: 'points',
            points: [1, 10, 100, 1000].map((n) => [n, 900 * n ** 0.7]),
          },
        ],
      },
    ]) {
      const chart = /** @type {any} */ (document.createElement('kv-chart'));
      chart.data = data;
      chart.group = 'all';
      main.append(chart);
    }
  });
  const first = page.locator('kv-chart canvas').first();
  await first.waitFor();
  assert.match((await first.getAttribute('aria-label')) ?? '', /^Latency: p50 from 1 ms to 2 ms/);
  await first.hover({ position: { x: 300, y: 50 } });
  await page.locator('kv-chart .kv-at').first().filter({ hasText: ':' }).waitFor();
  const painted = await first.evaluate((/** @type {HTMLCanvasElement} */ canvas) => {
    const pixels = canvas.getContext('2d')?.getImageData(0, 0, canvas.width, canvas.height).data;
    return pixels?.some((v) => v !== 0);
  });
  assert.equal(painted, true);
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/elements.png` });
  await page.getByRole('button', { name: 'Latency as a table' }).click();
  await page.getByRole('cell', { name: 'leader killed' }).waitFor();
  assert.ok((await page.locator('kv-chart tr').count()) < 210);

  // A mark's line passes behind another mark's label, which looks the same as it does alone.
  const lowest = (/** @type {number[]} */ ...at) =>
    page.evaluate(async (at) => {
      const chart = /** @type {any} */ (document.createElement('kv-chart'));
      const series = [{ name: 'a', points: [0, 100].map((x) => [x, x]) }];
      const marks = at.map((at) => ({ at, text: 'leader killed' }));
      chart.data = { title: 'Marks', series, marks };
      document.querySelector('main')?.append(chart);
      for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame);
      const canvas = chart.querySelector('canvas');
      const y = 13 * marks.length - 9; // the top of the lowest label row
      return [...canvas.getContext('2d').getImageData(canvas.width - 100, y, 100, 11).data].join();
    }, at);
  const alone = await lowest(100);
  assert.match(alone, /[1-9]/);
  assert.equal(await lowest(100, 97), alone);
  assert.deepEqual(errors, []);
});

test('a field keeps the focus when the element above it is removed', async () => {
  const { page } = await open();
  const focused = await page.evaluate(async (file) => {
    const { draw, h } = await import(file);
    const main = /** @type {HTMLElement} */ (document.querySelector('main'));
    const field = h('textarea', { key: 'text', 'aria-label': 'Value' });
    draw(main, [h('p', null, 'Not saved.'), field]);
    main.querySelector('textarea')?.focus();
    draw(main, [field]);
    return document.activeElement?.localName;
  }, '/element.js');
  await page.close();
  assert.equal(focused, 'textarea');
});

test('a tree of a million rows renders only a few dozen, and supports the keyboard', async () => {
  const { page, errors } = await open();
  await page.evaluate(() => {
    const tree = /** @type {any} */ (document.createElement('kv-tree'));
    tree.style.height = '300px';
    tree.label = 'Numbers';
    tree.count = 1e6;
    tree.row = (/** @type {number} */ i) => ({ key: String(i), content: `<b>${i}</b>` });
    tree.addEventListener('choose', (/** @type {CustomEvent} */ e) => {
      document.title = String(e.detail);
    });
    document.querySelector('main')?.append(tree);
  });
  await page.getByRole('treeitem', { name: '<b>3</b>', exact: true }).click();
  assert.equal(await page.title(), '3');
  await page.keyboard.press('End');
  await page.getByRole('treeitem', { name: '<b>999999</b>' }).waitFor();
  await page.keyboard.press('Enter');
  assert.equal(await page.title(), '999999');
  assert.ok((await page.getByRole('treeitem').count()) < 50);
  assert.deepEqual(errors, []);
});
