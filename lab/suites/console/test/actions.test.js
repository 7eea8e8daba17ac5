/** Tests that actions happen once and report their outcome, and that views stay current. */
import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, intercept } from '../view.js';
import { until } from '../wait.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
/** @type {import('playwright-core').Page} */ let page;
/** @type {string[]} */ let errors;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1 }), Viewer.start()]);
  ({ page, errors } = await viewer.open(cluster.urls[0], 'keys'));
});
afterEach(async () => {
  await page.unroute('**/v3/kv/txn');
  assert.deepEqual(errors, []);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

const button = (/** @type {string} */ name) => page.getByRole('button', { name, exact: true });
const open = (/** @type {string} */ view) => page.goto(`${cluster.urls[0]}/console/#/${view}`);

/** @param {string} key */
const entryOf = async (key) => (await cluster.post('/v3/kv/range', { key: btoa(key) })).kvs?.[0];

/** Counts the page's requests to a path. @param {string} path */
function count(path) {
  const counter = { requests: 0 };
  page.on('request', (request) => (counter.requests += Number(request.url().endsWith(path))));
  return counter;
}

test('a double click sends one request, and does not confirm its own action', async () => {
  const { ID } = await cluster.post('/v3/lease/grant', { TTL: 600 });
  await cluster.put('twice', 'x');
  const transactions = count('/v3/kv/txn'),
    revocations = count('/v3/lease/revoke');
  await open('keys/k/twice');
  await button('Delete').click();
  await button('Delete key').dblclick();
  await page.getByText('1 key deleted.').waitFor();
  assert.equal(transactions.requests, 1);

  await open('leases');
  await button('Revoke').click();
  const confirmation = button('Revoke and delete its keys');
  await confirmation.hover();
  await page.mouse.down({ clickCount: 2 }); // as if it had appeared under the pointer
  await page.mouse.up({ clickCount: 2 });
  assert.equal(revocations.requests, 0);
  await confirmation.dblclick();
  await page.getByText(`Revoked the lease ${BigInt(ID).toString(16)}.`).waitFor();
  assert.equal(revocations.requests, 1);
});

test('a restore that conflicts with another client succeeds on the second try', async () => {
  const { header } = await cluster.put('contested', 'good');
  await cluster.put('contested', 'bad');
  await open(`time/k/contested?rev=${header.revision}`);
  await intercept(
    page,
    '**/v3/kv/txn',
    (route) => cluster.put('contested', 'worse').then(() => route.continue()),
    { times: 1 },
  );
  await button('Restore this value').click();
  await page.getByText('Nothing was written: another client').waitFor();
  await button('Restore this value').click();
  await page.getByText(`Restored the value of revision ${header.revision}.`).waitFor();
  assert.equal(atob((await entryOf('contested')).value), 'good');
});

test("a proxy's timeout is an unknown outcome, and the retry writes nothing twice", async () => {
  await cluster.put('proxied', 'one');
  await open('keys/k/proxied');
  await button('Edit').click();
  await page.getByRole('textbox', { name: 'Value' }).fill('two');
  await intercept(
    page,
    '**/v3/kv/txn',
    async (route) => {
      await route.fetch();
      await route.fulfill({ status: 504, contentType: 'text/html', body: '<h1>Timeout</h1>' });
    },
    { times: 1 },
  );
  await button('Save').click();
  await page.getByText(/^HTTP status 504.* The request may have been applied/).waitFor();
  await button('Save').click();
  await page.getByText('Saved.').waitFor();
  assert.equal((await entryOf('proxied')).version, '2');
});

test('the error of a prefix quota names that quota', async () => {
  await cluster.run('kvorum quota set --prefix small/ --max-keys 1');
  await cluster.put('small/first', 'x');
  await open('keys/k/small/second');
  await button('Create it').click();
  await button('Save').click();
  await page.getByText('the quota of prefix "small/" limits its keys to 1').waitFor();
  await button('Cancel').click();
});

test('users, a key count and a history follow the changes of other clients', async () => {
  await open('users');
  await button('Add user').waitFor();
  await cluster.post('/v3/auth/user/add', { name: 'newcomer', password: 'secret' });
  await page.getByRole('rowheader', { name: 'newcomer' }).waitFor();

  await cluster.put('growing/1', 'x');
  await open('keys/f/growing/');
  await page.getByText('1 key has this prefix.').waitFor();
  await cluster.put('growing/2', 'x');
  await page.getByText('2 keys have this prefix.').waitFor();
  const all = await cluster.post('/v3/kv/range', { key: 'AA==', range_end: 'AA==' });
  await page.locator('.tree-options').getByText(`${all.count} keys`).waitFor();

  await open('time/k/growing/2');
  await page.locator('.diff').waitFor();
  const { header } = await cluster.put('growing/2', 'y');
  await button(`written at ${header.revision}`).waitFor();
});

test('search results follow changes, and keep to the submitted text', async () => {
  await cluster.put('hay/1', 'needle');
  await open('keys');
  await page.getByRole('searchbox').fill('needle');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: 'hay/1' }).waitFor();
  await page.getByRole('searchbox').fill('unfinished');
  await cluster.put('hay/1', 'straw');
  await cluster.put('hay/2', 'needle');
  await page.getByRole('treeitem', { name: 'hay/2' }).waitFor();
  assert.equal(await page.getByRole('treeitem').count(), 1);
  await page.getByText('grep -iF -- needle').waitFor();
  await page.getByRole('searchbox').fill('');
});

test("a key's expiry follows its lease", async () => {
  const { ID } = await cluster.post('/v3/lease/grant', { TTL: 600 });
  await cluster.post('/v3/kv/put', { key: btoa('renewed'), lease: ID });
  await open('keys/k/renewed');
  const expiry = page.getByText('unless renewed');
  const first = await expiry.innerText();
  await until('the expiry has moved', async () => {
    await cluster.post('/v3/lease/keepalive', { ID });
    return (await expiry.innerText()) !== first;
  });
  await cluster.post('/v3/lease/revoke', { ID });
  await expiry.waitFor({ state: 'detached' });
});

test('under an alarm, Save is disabled and gives the reason, and Delete is not', async () => {
  await cluster.put('full', 'x');
  await cluster.post('/v3/maintenance/alarm', { action: 'ACTIVATE', alarm: 'NOSPACE' });
  await open('keys/k/full');
  await button('Edit').click();
  await page.getByTitle('until its NOSPACE alarm is cleared').waitFor();
  assert.ok(await button('Save').isDisabled());
  await button('Cancel').click();
  await button('Delete').click();
  await button('Delete key').click();
  await page.getByText('1 key deleted.').waitFor();
  await button('Create it').click();
  await cluster.run('kvorum alarm disarm');
  await button('Save').click();
  await page.getByText('Saved.').waitFor();
});

test('Escape cannot close a dialog whose action is running', async () => {
  await open('users');
  await button('Add role').click();
  await page.getByLabel('Role name').fill('patient');
  /** @type {import('playwright-core').Route[]} */ const held = [];
  await intercept(page, '**/role-add', (route) => void held.push(route));
  await page.keyboard.press('Enter');
  const route = await until('the request has been sent', () => held[0]);
  // A page may cancel only the first of several close requests.
  for (let i = 0; i < 3; i++) await page.keyboard.press('Escape');
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(done)));
  await page.getByRole('dialog').getByText('Working…').waitFor();
  await route.continue();
  await page.locator('kv-dialog').waitFor({ state: 'detached' });
  assert.match(await cluster.run('kvorum role list'), /patient/);
});

test('a command is copied from a dialog without the clipboard API', async () => {
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await open('users');
  await button('Add role').click();
  await page.getByLabel('Role name').fill('copied');
  // A page without TLS has no such API, except on localhost.
  await page.evaluate(() => (navigator.clipboard.writeText = () => Promise.reject(new Error())));
  await page.getByRole('button', { name: /^Copy: .*copied/ }).click();
  assert.match(await page.evaluate(() => navigator.clipboard.readText()), /role add .*copied/);
  await button('Cancel').click();
});

test('a command quotes the URL of a member', async () => {
  const line = await page.evaluate(async () => {
    const { withClusterFlags } = await import(String(new URL('parts.js', location.href)));
    return withClusterFlags('echo', '', 'http://[::1]:2379/$HOME');
  });
  assert.equal(await cluster.paste(line), '--endpoints http://[::1]:2379/$HOME\n');
});

test('without a quorum, every button that writes is disabled and gives the reason', async () => {
  await cluster.stop();
  cluster = await Cluster.start({ nodes: 2 });
  ({ page, errors } = await viewer.open(cluster.urls[0], 'keys'));
  const { header } = await cluster.put('stuck/key', 'one');
  await cluster.put('stuck/key', 'two');
  await cluster.post('/v3/lease/grant', { TTL: 600 });
  await cluster.run('kvorum quota set --prefix stuck/ --max-keys 9');
  await open('keys/k/stuck/draft');
  await button('Create it').click();
  await page.getByRole('textbox', { name: 'Value' }).fill('unsaved');
  await open('users');
  await button('Add role').click();
  await page.getByLabel('Role name').fill('late');
  await cluster.run('kvorum up kill node2');
  const reason = 'node1 has no quorum.';
  await page.getByRole('dialog').getByText(reason).waitFor();
  assert.ok(await page.getByRole('dialog').locator('[type=submit]').isDisabled());
  await button('Cancel').click();
  for (const [view, ...labels] of [
    ['users', 'Enable authentication', 'Add user', 'Add role'],
    ['cluster', 'Add member', 'Compact history'],
    ['quotas', 'Add quota', 'Edit: quota of stuck/', 'Delete: quota of stuck/'],
    ['leases', 'Revoke'],
    [`time/k/stuck/key?rev=${header.revision}`, 'Restore this value'],
    ['keys/f/stuck/', 'Delete all', 'Import…', 'Copy to…', 'Rename…'],
    ['keys/k/stuck/key', 'Edit', 'Delete'],
    ['keys/k/stuck/absent', 'Create it'],
    ['keys/k/stuck/draft', 'Save'],
  ]) {
    await open(view);
    for (const label of labels) {
      assert.ok(await button(label).isDisabled(), label);
      assert.equal(await button(label).getAttribute('title'), reason, label);
    }
  }
  await button('Save').press('Enter');
  await page.locator('.notice', { hasText: reason }).waitFor();
  await cluster.run('kvorum up start node2');
  await button('Save').click();
  await page.getByText('Saved.').waitFor();
});
