/** Tests what the console shows in an incident, also through a proxy and in many windows. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, intercept, screenshot, slow } from '../view.js';
import { timeout } from '../wait.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start(), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

test('the key tree updates live, and splits keys at another separator', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await page.getByText('There are no keys.').waitFor();
  await cluster.put('user:1:name', 'ann');
  await page.getByRole('treeitem', { name: 'user:1:name' }).waitFor();
  await page.getByLabel('Separator').fill(':');
  await page.getByRole('treeitem', { name: '1: 1' }).waitFor();
  await cluster.put('user:2:name', 'bob');
  await page.getByRole('treeitem', { name: '2: 1' }).waitFor();
  await page.getByText('2 keys', { exact: true }).waitFor();
  await cluster.post('/v3/kv/deleterange', { key: btoa('user:1:name') });
  await page.getByRole('treeitem', { name: '1: 1' }).waitFor({ state: 'detached' });
  await page.reload();
  await page.getByRole('treeitem', { name: 'user: 1' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('values are highlighted, and stay text', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  for (const [i, [text, ...tokens]] of [
    ['{\n  "<img src=x>": "</span>",\n  "n": 1.5\n}', '"<img src=x>"', '"</span>"', '"n"', '1.5'],
    ["# note\nsize: 3\nlist:\n  - name: 'a#b'\n", '# note', 'size', '3', 'list', 'name', "'a#b'"],
    ['[db]\nport = 80', '[db]', 'port', '80'],
    ['<a href="x"><script>1</script>', '<a', '"x"', '>', '<script', '>', '</script', '>'],
    ["It's plain text, 100% true"],
  ].entries()) {
    await cluster.put(`value/${i}`, text);
    await page.goto(`${cluster.urls[0]}/console/#/keys/k/value/${i}`);
    await page.getByRole('heading', { name: `value/${i}` }).waitFor();
    const value = page.getByLabel('Value', { exact: true });
    assert.equal(await value.textContent(), text.replace(/\n$/, '↵\n'));
    const parts = await value.locator('*').allTextContents();
    assert.deepEqual(
      parts.filter((part) => part !== '↵'),
      tokens,
    );
  }
  // Highlighting never adds, drops or reorders a character.
  const altered = await page.evaluate(async (path) => {
    const { highlight } = await import(path);
    const parts = [...'"\'\\:=#<>/[]{},- \n\ta1.', '<!--', '-->', 'true', 'key: '];
    /** @type {(c: any) => string} */
    const textOf = (c) =>
      Array.isArray(c) ? c.map(textOf).join('') : c?.children ? textOf(c.children) : (c ?? '');
    let seed = 1;
    for (let i = 0; i < 5000; i++) {
      const pick = () => parts[(seed = (seed * 48271) % 2147483647) % parts.length];
      const text = Array.from({ length: i % 40 }, pick).join('');
      for (const format of ['json', 'yaml', 'text'])
        if (textOf(highlight(text, format)) !== text) return text;
    }
    return null;
  }, '/console/highlight.js');
  assert.equal(altered, null);
  assert.deepEqual(errors, []);
  await close();
});

test('leases are sorted and filtered, also beyond the first hundred', slow, async () => {
  /** @param {number} ID @param {number} TTL @param {string[]} keys */
  const grant = async (ID, TTL, ...keys) => {
    await cluster.post('/v3/lease/grant', { ID, TTL });
    for (const key of keys) await cluster.post('/v3/kv/put', { key: btoa(key), lease: ID });
  };
  await Promise.all([grant(0xa1, 900), grant(0xa2, 600, 'svc/a', 'svc/b'), grant(0xa3, 700, 'x')]);
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'leases');
  const sort = (/** @type {string} */ name) =>
    page.getByRole('button', { name, exact: true }).click();
  /** Waits until the table starts with these leases. @param {string[]} ids */
  const expect = async (...ids) => {
    for (const [i, id] of ids.entries())
      await page
        .locator(`.leases tbody tr:nth-child(${i + 1}) th`)
        .getByText(id, { exact: true })
        .waitFor();
  };
  await expect('a1', 'a2', 'a3');
  await sort('Expires in');
  await expect('a2', 'a3', 'a1');
  await sort('Expires in');
  await expect('a1', 'a3', 'a2');
  await page.getByRole('searchbox').fill('svc/');
  await page.getByText('Leases: 1 of 3').waitFor();
  await expect('a2');

  const many = Array.from({ length: 110 }, (_, i) => i + 1);
  await Promise.all([...many.map((ID) => grant(ID, 800)), grant(0xb0, 5000, 'svc/c')]);
  await page.getByText('Leases: 2 of 114').waitFor();
  await expect('b0', 'a2');
  await page.getByRole('searchbox').fill('');
  await sort('Keys');
  await sort('Keys');
  await expect('a2');
  await page.getByText('Leases: 114, showing the first 100').waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('the console works below the path of a proxy that reaches only one member', async () => {
  /** @type {string[]} */ const outside = [];
  const proxy = createServer((from, to) => {
    const { url = '', method, headers } = from;
    if (!url.startsWith('/kvorum/')) return void (outside.push(url), to.writeHead(404).end());
    const forward = request(cluster.urls[0] + url.slice(7), { method, headers }, (response) =>
      response.pipe(to.writeHead(response.statusCode ?? 502, response.headers)),
    );
    from.pipe(forward.on('error', () => to.destroy()));
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (proxy.address());
  await cluster.put('proxied', 'x');
  const { page, errors, close } = await viewer.open(`http://127.0.0.1:${port}/kvorum`, 'keys');
  try {
    for (const url of cluster.urls) await intercept(page, `${url}/**`, (route) => route.abort());
    await page.getByRole('treeitem', { name: 'proxied' }).waitFor();
    await page.getByRole('link', { name: 'Load' }).click();
    await page
      .locator('kv-chart', { hasText: 'Memory' })
      .getByText(/node3 [\d.]+ MiB/)
      .waitFor();
    await page.getByRole('link', { name: 'Cluster' }).click();
    const { members } = await (await fetch(`${cluster.urls[0]}/console/v1/cluster`)).json();
    await page.locator('.members').getByText(members[0].id).waitFor();
    await page.getByRole('button', { name: 'Download snapshot' }).click();
    const started = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Download', exact: true }).click();
    assert.equal(await (await started).failure(), null);
    assert.deepEqual([errors, outside], [[], []]);
  } finally {
    await close();
    proxy.close();
    proxy.closeAllConnections();
  }
});

// Ten pages cost much CPU time, and a page that is starved of it fails over.
test('ten windows share the HTTP/1.1 connections without reporting an outage', slow, async () => {
  await cluster.put('shared', 'one');
  const { page: first, close } = await viewer.open(cluster.urls[0], 'log', {
    viewport: { width: 500, height: 400 },
  });
  const pages = [first];
  for (const view of [
    'keys/k/shared',
    'log',
    'leases',
    'load',
    'cluster',
    'keys/k/shared',
    'log',
    'time',
    'log',
  ]) {
    const page = await first.context().newPage();
    page.setDefaultTimeout(timeout);
    await page.goto(`${cluster.urls[0]}/console/#/${view}`);
    await page.locator('.via', { hasText: 'node1' }).waitFor();
    if (view.startsWith('keys')) await page.locator('.facts').waitFor();
    pages.push(page);
  }
  await cluster.put('shared', 'two');
  for (const page of pages) {
    assert.equal(await page.evaluate(() => document.visibilityState), 'visible');
    if (page.url().includes('keys')) await page.getByText('Changed by another client').waitFor();
    if (page.url().includes('log'))
      await page.locator('.slots', { hasText: 'shared' }).first().waitFor();
  }
  // After a false outage, a window would have failed over to another member.
  for (const page of pages) {
    assert.equal(await page.locator('.via').innerText(), 'via node1');
    assert.doesNotMatch(await page.locator('.state').innerText(), /not responding/);
  }
  await close();
});

/**
 * Sends a REST request as a user, from a loopback address of its own.
 * @param {string} user
 * @param {string} localAddress
 * @param {string} method
 * @param {string} url
 */
async function send(user, localAddress, method, url) {
  const sent = request(url, { method, localAddress, auth: `${user}:secret` });
  const [response] = await once(sent.end(method === 'PUT' ? 'x' : undefined), 'response');
  await once(response.resume(), 'end');
  assert.ok(response.statusCode < 300, `${method} ${url}: ${response.statusCode}`);
}

// The batch is the highest peak only if the machine can serve it quickly.
test(
  'a new page reveals who deleted a key and who caused an earlier load spike',
  slow,
  async () => {
    for (const name of ['root', 'ann', 'batch']) {
      await cluster.post('/v3/auth/user/add', { name, password: 'secret' });
      await cluster.post('/v3/auth/user/grant', { user: name, role: 'root' });
    }
    await cluster.generateLoad(40);
    await cluster.post('/v3/auth/enable', {});
    // Only Linux has more than one loopback address by default.
    const [annAt, batchAt] =
      process.platform === 'linux' ? ['127.0.0.7', '127.0.0.9'] : ['127.0.0.1', '127.0.0.1'];
    await send('root', '127.0.0.1', 'PUT', `${cluster.urls[0]}/kv/billing/rate`);
    await send('ann', annAt, 'DELETE', `${cluster.urls[1]}/kv/billing/rate`);
    for (let i = 0; i < 60; i++)
      await Promise.all(
        Array.from({ length: 25 }, (_, n) =>
          send('batch', batchAt, 'PUT', `${cluster.urls[2]}/kv/import/${n}`),
        ),
      );
    // SPIKE_AGE=600 waits ten minutes before the page is opened.
    await new Promise((done) => setTimeout(done, 1000 * Number(process.env.SPIKE_AGE ?? 0)));

    const { page, errors, close } = await viewer.open(cluster.urls[0], 'load');
    await page.getByLabel('User name').fill('root');
    await page.getByLabel('Password').fill('secret');
    await page.keyboard.press('Enter');
    await page.getByText(`The busiest client was ${batchAt}, as the user batch.`).waitFor();
    // The chart starts before the page was opened.
    const chart = page.getByRole('img', {
      name: /^Requests: writes from \S+ to [\d,.]*[1-9]\d+[\d.]*\/s/,
    });
    await chart.waitFor();
    await page.getByRole('button', { name: 'Show the peak' }).click();
    await page.getByRole('heading', { name: /^Busiest from/ }).waitFor();
    for (const [table, name] of [
      ['client', batchAt],
      ['user', 'batch'],
      ['key prefix', 'import/'],
    ]) {
      const rows = page.getByRole('table', { name: `Load by ${table}` }).locator('tbody tr');
      await rows.first().filter({ hasText: name }).waitFor();
    }
    await screenshot(page, 'load');
    await page.getByLabel('Start of the period').fill('2020-01-01 10:00');
    await page.getByLabel('End of the period').fill('2020-01-01 10:05');
    await page.keyboard.press('Enter');
    await page.getByText('Enter a period within the last hour').waitFor();
    await page.getByRole('button', { name: '1 hour' }).click();
    await page.getByRole('heading', { name: 'Busiest in the last 60 minutes' }).waitFor();
    await chart.press('ArrowLeft');
    await chart.press('Enter');
    await page.getByRole('heading', { name: /^Busiest from/ }).waitFor();

    await page.getByRole('link', { name: 'Keys' }).click();
    await page.getByRole('searchbox').fill('Billing');
    await page.keyboard.press('Enter');
    await page
      .locator('.deleted li', { hasText: `by ann from ${annAt}:` })
      .getByRole('link')
      .click();
    await page
      .getByRole('row', { name: new RegExp(`^deleted at \\S+ [\\d: -]+ ann ${annAt}:`) })
      .waitFor();
    await page.getByRole('row', { name: /^written at .* root 127\.0\.0\.1:/ }).waitFor();
    await screenshot(page, 'deleted');
    await page.getByRole('link', { name: 'History', exact: true }).click();
    await page.getByRole('list', { name: 'Deleted keys' }).getByText('billing/rate').waitFor();
    await page.goto(`${cluster.urls[0]}/console/#/keys/k/billing/rate`);
    await page.getByText(/^It was deleted at .* by ann from/).waitFor();
    assert.deepEqual(errors, []);
    await close();
  },
);
