/** Tests what the console says during network partitions, and the faults of the Log view. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { startProxy } from '../proxy.js';
import { Viewer, intercept, slow } from '../view.js';
import { until } from '../wait.js';

/** @typedef {import('playwright-core').Page} Page */

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start(), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/**
 * @param {Page} page
 * @param {string | RegExp} hasText
 */
const says = (page, hasText) => page.locator('.state', { hasText }).waitFor();

test('the page leaves a member that is cut off, or else says what that member knows', async (t) => {
  const proxy = await startProxy(cluster.urls[0]);
  t.after(proxy.close);
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  const behind = await viewer.open(proxy.url, 'cluster');
  await intercept(
    behind.page,
    (url) => !url.href.startsWith(proxy.url),
    (route) => route.abort(),
  );
  for (const one of [page, behind.page]) await says(one, 'is the leader');
  await cluster.run('kvorum up partition node1');

  await page.locator('.via', { hasText: /node[23]/ }).waitFor();
  await says(
    page,
    /node1 is running, but has no leader: it is partitioned from node[23], which leads/,
  );
  await page.locator('.members tr', { hasText: 'node1' }).getByText('partitioned').waitFor();
  await until('the page shows the findings of kvorum status', async () => {
    const { stderr } = await cluster.run('kvorum status').catch((error) => error);
    const shown = (await page.locator('.verdict').innerText()).toLowerCase();
    const lines = [...stderr.matchAll(/^(?:error \w+| +remedy): (.*)/gm)];
    return lines.length > 1 && lines.every(([, text]) => shown.includes(text.toLowerCase()));
  });
  await page.getByRole('button', { name: 'Compact history', disabled: false }).waitFor();

  await says(behind.page, 'node1 is partitioned from a majority of the members');
  assert.equal(await behind.page.locator('.via').innerText(), 'via node1');
  for (const one of [page, behind.page])
    assert.doesNotMatch(await one.locator('.verdict').innerText(), /start|recover|replace/i);
  await behind.close();

  await cluster.run('kvorum up heal');
  await page.getByRole('link', { name: 'Log' }).click();
  await until('the partition is listed', async () => {
    assert.match(await page.locator('.events').innerText(), /node1 was partitioned for/);
    return true;
  });
  assert.doesNotMatch(await page.locator('.events').innerText(), /was down|unreachable|no quorum/);
  assert.deepEqual(errors, []);
  await close();
});

test('the Log view fits a laptop, offers the faults that apply, and keeps elections', async () => {
  await cluster.run('kvorum leader transfer node1');
  const viewport = { width: 1366, height: 640 }; // a screen of 768 pixels, less the toolbars
  const { page, errors, close } = await viewer.open(cluster.urls[1], 'log', { viewport });
  const click = (/** @type {string} */ name) =>
    page.getByRole('button', { name, exact: true, disabled: false }).click();
  const node1 = page.locator('.replica').first();
  const shows = (/** @type {string} */ badges, /** @type {string} */ buttons) =>
    until(`node1 is ${badges}, and offers ${buttons}`, async () => {
      assert.match((await node1.locator('.role').allInnerTexts()).join(), RegExp(`^${badges}$`));
      assert.equal((await node1.getByRole('button').allInnerTexts()).join(), buttons);
      return true;
    });
  await shows('leader', 'Isolate,Pause,Kill');
  assert.equal(await page.getByRole('button', { name: 'Restore all links' }).count(), 0);
  const first = page.locator('.events li', { hasText: 'node1 is the leader of term' }).first();
  // The rest of its text can change as more members report.
  const [election] = /node1 is the leader of term \d+/.exec(await first.innerText()) ?? [];
  await click('Kill node1');
  await shows('stopped', 'Start');
  await click('Start node1');
  await click('Pause node1');
  await shows('paused', 'Resume');
  await click('Resume node1');
  await click('Isolate node1');
  await click('Slow all links');
  await page.getByText('links to node3: 300ms').waitFor();
  await shows('\\w+,isolated', 'Pause,Kill');
  await click('Restore all links');
  await shows('follower', 'Isolate,Pause,Kill');

  // The first election has outlasted others, and the restart of the member that recorded it.
  await cluster.run('kvorum leader transfer node1');
  await shows('leader', 'Isolate,Pause,Kill');
  assert.match(await page.locator('.events').innerText(), RegExp(`${election}\\b`));
  assert.equal(await page.evaluate(() => document.documentElement.scrollHeight), viewport.height);
  await cluster.put('said-once', 'x');
  await until('only the logs show the write', async () => {
    const count = await page.getByText('said-once').count();
    return count === 3;
  });
  assert.deepEqual(errors, []);
  await close();
});

test('a user without the root role also leaves a member that is cut off', slow, async () => {
  for (const name of ['root', 'ann']) await cluster.run(`kvorum user add ${name}:secret`);
  await cluster.run('kvorum user grant-role root root');
  await cluster.run('kvorum auth enable');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await page.getByLabel('User name').fill('ann');
  await page.getByLabel('Password').fill('secret');
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  await says(page, 'Reads and writes are available.');
  await cluster.run('kvorum up partition node1');
  await page.getByText(/node1 is partitioned. The console now uses node[23]/).waitFor();
  await says(page, 'Reads and writes are available.');
  assert.deepEqual(errors, []);
  await close();
});
