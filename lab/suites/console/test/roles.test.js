/** Tests what the console shows to non-root users and to visitors who have not signed in. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, intercept } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
  for (const name of ['root', 'ann']) {
    await cluster.post('/v3/auth/user/add', { name, password: 'secret' });
    await cluster.post('/v3/auth/role/add', { name });
    await cluster.post('/v3/auth/user/grant', { user: name, role: name });
  }
  for (const name of ['jobs', 'more']) {
    const perm = { permType: 'READ', key: btoa(`${name}/`), range_end: btoa(`${name}0`) };
    await cluster.post('/v3/auth/role/grant', { name: 'ann', perm });
  }
  for (let i = 0; i < 9; i++) await cluster.put(`jobs/${i}`, 'x');
  for (const name of ['jobs/near', 'jobs/x/far', 'more', 'other']) {
    const { ID } = await cluster.post('/v3/lease/grant', { TTL: 6000 });
    const key = btoa(`${name}/${BigInt(ID).toString(16)}`);
    await cluster.post('/v3/kv/put', { key, value: btoa('somebody'), lease: ID });
  }
  await cluster.post('/v3/auth/enable', {});
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/** @param {import('playwright-core').Page} page */
async function signIn(page) {
  await page.getByLabel('Name').fill('ann');
  await page.getByLabel('Password').fill('secret');
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  // The session survives a reload only after the token has arrived.
  await page.waitForFunction(() => sessionStorage.getItem('token'));
}

/**
 * Raises or clears an alarm.
 * @param {'ACTIVATE' | 'DEACTIVATE'} action
 * @param {string} alarm
 */
async function alarm(action, alarm) {
  const response = await fetch(`${cluster.urls[0]}/v3/maintenance/alarm`, {
    method: 'POST',
    headers: { Authorization: `Basic ${btoa('root:secret')}` },
    body: JSON.stringify({ action, alarm }),
  });
  assert.ok(response.ok, await response.text());
}

test('all users see that writes are rejected, and why', async () => {
  const pages = [
    await viewer.open(cluster.urls[0], 'keys'),
    await viewer.open(cluster.urls[0], 'keys'),
  ];
  await signIn(pages[0].page);
  const say = async (/** @type {string} */ alarm, /** @type {string} */ reason) => {
    const [user, visitor] = pages.map(({ page }) => page.locator('.state'));
    await user.filter({ hasText: `Writes are rejected: ${reason}` }).waitFor();
    await visitor
      .filter({ hasText: `Writes are rejected because of the alarm ${alarm}` })
      .waitFor();
  };
  const sayHealthy = async () => {
    await pages[0].page.locator('.state', { hasText: 'Reads and writes are available.' }).waitFor();
    await pages[1].page.locator('.state', { hasText: 'a quorum and no alarms' }).waitFor();
  };
  await sayHealthy();
  await alarm('ACTIVATE', 'NOSPACE');
  await say('NOSPACE', 'the storage quota is exceeded.');
  await alarm('DEACTIVATE', 'NOSPACE');
  await alarm('ACTIVATE', 'CORRUPT');
  await say('CORRUPT', 'the members have inconsistent data.');
  await alarm('DEACTIVATE', 'CORRUPT');
  await sayHealthy();
  for (const { errors, close } of pages) {
    assert.deepEqual(errors, []);
    await close();
  }
});

test('a hidden page does not poll /health', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await page.clock.install();
  await page.reload();
  await page.locator('.state', { hasText: 'Sign in to see more' }).waitFor();
  const show = (/** @type {boolean} */ hidden) =>
    page.evaluate((hidden) => {
      Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, hidden);
  await show(true);
  let asked = 0;
  page.on('request', (r) => void (asked += Number(r.url().endsWith('/health'))));
  await page.clock.runFor(60_000);
  const last = page.waitForRequest('**/version');
  await page.evaluate(() => fetch('/version'));
  await last;
  assert.equal(asked, 0);
  const next = page.waitForRequest('**/health');
  await show(false);
  await next;
  assert.deepEqual(errors, []);
  await close();
});

test('scans keys for locks, and reports an incomplete scan', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  // Shrink the page size, to simulate a thousand times as many keys.
  let less = 2;
  await intercept(page, '**/v3/kv/range', async (route) => {
    const body = route.request().postData() ?? '';
    await route.continue({ postData: body.replace('"limit":1000', `"limit":${less}`) });
  });
  await signIn(page);
  await page.getByRole('link', { name: 'Leases' }).click();
  const names = page.locator('.queue h3');
  const far = names.filter({ hasText: 'jobs/x/far' });
  await far.waitFor();
  assert.equal(await page.getByText('keys were scanned').count(), 0);
  less = 1;
  await page.reload();
  await page.getByText('Only 11 of these keys were scanned.').waitFor();
  await names.filter({ hasText: 'more' }).waitFor();
  assert.deepEqual(await names.allInnerTexts(), ['jobs/near', 'more']);
  assert.deepEqual(errors, []);
  await close();
});

test('a tenant lands on the keys, and sees that its quota rejects writes', async () => {
  const { page, close } = await viewer.open(cluster.urls[0], '');
  await signIn(page);
  await page.getByRole('button', { name: 'Export all keys…' }).waitFor();
  await cluster.run('quota set --prefix jobs/ --max-bytes 1000 --user root:secret');
  await assert.rejects(cluster.run(`put jobs/large ${'x'.repeat(1000)} --user root:secret`));
  await page.locator('.state', { hasText: 'The quota of jobs/ is rejecting writes' }).waitFor();
  await page.getByRole('link', { name: 'Quotas' }).click();
  await page.getByRole('row', { name: /jobs.*rejecting writes/ }).waitFor();
  await close();
});
