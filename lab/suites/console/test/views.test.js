/** Tests the History, Leases, Log, Load and Users views, and their access control. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, screenshot, slow } from '../view.js';
import { until } from '../wait.js';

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
 * @param {import('playwright-core').Page} page
 * @param {string} name
 * @param {string} password
 */
async function signIn(page, name, password) {
  await page.getByLabel('Name').fill(name);
  await page.getByLabel('Password').fill(password);
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
}

/**
 * Writes new keys until the logs show enough of them. The page does not show changes that
 * precede its first poll, and a write can fail during an election.
 * @param {import('playwright-core').Page} page
 * @param {string} prefix
 * @param {number} count
 * @param {string} [base] the member that receives the writes
 */
function writeUntilShown(page, prefix, count, base) {
  const shown = page.locator('.slots li', { hasText: prefix });
  let next = 0;
  return until(`the live changes show ${prefix}`, async () => {
    await cluster.post('/v3/kv/put', { key: btoa(`${prefix}${next++}`), value: btoa('x') }, base);
    return (await shown.count()) >= count;
  });
}

/** Adds keys, locks, and the users root and ann. Ann may read jobs/ and write jobs/0. */
async function addUsers() {
  for (const key of ['jobs/0', 'jobs/1', 'still/0']) await cluster.put(key, 'x');
  for (const name of ['root', 'ann'])
    await cluster.post('/v3/auth/user/add', { name, password: `${name}-secret` });
  for (const name of ['root', 'jobs']) await cluster.post('/v3/auth/role/add', { name });
  const perms = [
    { permType: 'READ', key: btoa('jobs/'), range_end: btoa('jobs0') },
    { permType: 'READWRITE', key: btoa('jobs/0') },
  ];
  for (const perm of perms) await cluster.post('/v3/auth/role/grant', { name: 'jobs', perm });
  await cluster.post('/v3/auth/user/grant', { user: 'root', role: 'root' });
  await cluster.post('/v3/auth/user/grant', { user: 'ann', role: 'jobs' });
  for (const name of ['deploy', 'jobs/lock']) {
    const { ID } = await cluster.post('/v3/lease/grant', { TTL: 600 });
    const key = btoa(`${name}/${BigInt(ID).toString(16)}`);
    await cluster.post('/v3/kv/put', { key, value: btoa('somebody'), lease: ID });
  }
}

test('the tree and a key are shown at an earlier revision, and the key is restored', async () => {
  await cluster.put('config/limits', 'cpu: 1\nmemory: 2 GiB\n');
  await cluster.put('config/old', 'gone soon');
  await cluster.put('config/limits', 'cpu: 1\nmemory: 64 GiB\n');
  await cluster.post('/v3/kv/deleterange', { key: btoa('config/old') });
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time');
  await page.getByRole('treeitem', { name: 'limits' }).click();
  await page.locator('.diff .added', { hasText: 'memory: 64 GiB' }).waitFor();
  await page.getByRole('slider', { name: 'Revision' }).fill('3');
  await page.getByRole('treeitem', { name: 'old' }).waitFor();
  await page.getByRole('button', { name: 'Restore this value' }).waitFor();
  await screenshot(page, 'history');
  await page.getByRole('button', { name: 'Restore this value' }).click();
  await page.getByText('Restored the value of revision 2.').waitFor();
  const { kvs } = await cluster.post('/v3/kv/range', { key: btoa('config/limits') });
  assert.equal(atob(kvs[0].value), 'cpu: 1\nmemory: 2 GiB\n');

  // After a click on Now, the tree follows new revisions.
  const now = page.getByRole('button', { name: 'Now' });
  await now.click();
  await page.locator('.slide b', { hasText: '6 (now)' }).waitFor();
  await cluster.put('config/more', 'new');
  const all = { key: btoa('config/'), range_end: btoa('config0') };
  await page.getByRole('treeitem', { name: 'more' }).waitFor();
  await page.locator('.slide b', { hasText: '7 (now)' }).waitFor();

  // A deleted prefix can be found without knowing when it was deleted.
  await cluster.post('/v3/kv/deleterange', all);
  await page.locator('.slide b', { hasText: '8 (now)' }).waitFor();
  await page.getByRole('searchbox').fill('limits');
  await page.keyboard.press('Enter');
  await page.locator('.side .deleted li', { hasText: 'config/limits' }).waitFor();
  await page.getByRole('searchbox').fill('');
  await page.goto(`${cluster.urls[0]}/console/#/time/f/config/`);
  await page
    .getByRole('row', { name: /2 deletes/ })
    .getByRole('link')
    .click();
  await page.locator('.slide b', { hasText: /^7$/ }).waitFor();
  await page.getByRole('treeitem', { name: 'more' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a search in the History view follows the current revision', async () => {
  await cluster.put('tools/hammer', 'x');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time');
  await page.getByRole('searchbox').fill('tools/');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: 'tools/hammer' }).waitFor();
  await cluster.put('tools/saw', 'x');
  await page.getByRole('treeitem', { name: 'tools/saw' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a key last modified before the compacted revision is shown', async () => {
  await cluster.put('old/kept', 'since long ago');
  const { header } = await cluster.put('old/other', 'later');
  await cluster.post('/v3/kv/compaction', { revision: header.revision });
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'time/k/old/kept');
  await page.locator('.diff .added', { hasText: 'since long ago' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a lock is shown with its waiters, and its lease is revoked', async () => {
  const leases = [];
  for (const name of ['build-7', 'build-8']) {
    const { ID } = await cluster.post('/v3/lease/grant', { TTL: 600 });
    const key = btoa(`deploy/${BigInt(ID).toString(16)}`);
    await cluster.post('/v3/kv/put', { key, value: btoa(name), lease: ID });
    leases.push(ID);
  }
  const { page, errors, close } = await viewer.open(cluster.urls[1], 'leases');
  const places = page.locator('.queue li');
  await places
    .filter({ hasText: 'next in line' })
    .filter({ hasText: /build-8lease \w+/ })
    .waitFor();
  await screenshot(page, 'leases');
  // While nothing changes, the page does not fetch every lease on each poll.
  let asked = 0;
  page.on('request', (r) => void (asked += Number(r.url().endsWith('/timetolive'))));
  const lists = 3;
  for (let i = 0; i < lists; i++) await page.waitForRequest('**/v3/lease/leases');
  assert.ok(asked < lists * leases.length, `${asked} requests for ${leases.length} leases`);
  await places.first().getByRole('button').click();
  await places.first().getByRole('button', { name: 'Revoke and delete its keys' }).click();
  await places.filter({ hasText: 'holder' }).filter({ hasText: 'build-8' }).waitFor();
  assert.equal(await places.count(), 1);

  // The holder is also shown without a quorum.
  await cluster.run('kvorum up pause node1 node3');
  await page.getByText('node2 has no quorum. This is its local view').waitFor();
  await page.reload();
  await places.filter({ hasText: 'holder' }).filter({ hasText: 'build-8' }).waitFor();
  assert.ok(await places.first().getByRole('button', { name: 'Revoke' }).isDisabled());
  await cluster.resume('node1', 'node3');
  await places.first().getByRole('button', { name: 'Revoke', disabled: false }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a lock is found among many leases', slow, async () => {
  const grant = (/** @type {number} */ ID) => cluster.post('/v3/lease/grant', { ID, TTL: 600 });
  // The list is sorted by ID and is truncated before the lock's lease.
  const many = Array.from({ length: 110 }, (_, i) => i + 1);
  await Promise.all([...many, 0xffff].map(grant));
  await cluster.post('/v3/kv/put', { key: btoa('last/ffff'), value: btoa('me'), lease: 0xffff });
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'leases');
  await page.locator('.queue', { hasText: 'last' }).getByText('holder').waitFor();
  await Promise.all([...many, 0xffff].map((ID) => cluster.post('/v3/lease/revoke', { ID })));
  assert.deepEqual(errors, []);
  await close();
});

test('log entries, elections and load are updated live', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[2], 'log');
  /** @type {string[]} */ const watches = [];
  page.on('request', (r) => void (r.url().endsWith('/v3/watch') && watches.push(r.url())));
  await writeUntilShown(page, 'jobs/', 8);
  await cluster.run('kvorum leader transfer --any');
  await page.locator('.feed li', { hasText: 'is the leader of term' }).first().waitFor();
  await cluster.run(`kvorum raftadmin ${cluster.urls[0]} snapshot`);
  await page.locator('.feed li', { hasText: 'node1 took a snapshot in' }).first().waitFor();
  await page.locator('.slots li', { hasText: 'a new leader starts term' }).first().waitFor();
  const key = btoa('jobs/0');
  await cluster.post('/v3/kv/txn', {
    compare: [{ key, target: 'VERSION', version: 9 }],
    success: [{ request_delete_range: { key } }],
  });
  await page
    .locator('.slots li', {
      hasText:
        'rejected (transaction compare failed): txn if version of "jobs/0" = 9: delete "jobs/0"',
    })
    .first()
    .waitFor();
  await screenshot(page, 'log');
  await page.getByRole('link', { name: 'Load' }).click();
  await page.locator('.busiest tr', { hasText: 'jobs/' }).waitFor();
  await page
    .locator('kv-chart', { hasText: 'CPU' })
    .getByText(/node1 [\d.]+%/)
    .waitFor();
  // Watchers whose traffic is not measured are still counted.
  const watch = new AbortController();
  const unmeasured = await fetch(`${cluster.urls[0]}/kv/a?watch`, { signal: watch.signal });
  assert.ok(unmeasured.ok);
  await page.getByText('Only REST API watchers are open (1)').waitFor();
  const all = { create_request: { key: btoa('\0'), range_end: btoa('\0') } };
  const options = { method: 'POST', body: JSON.stringify(all), signal: watch.signal };
  fetch(`${cluster.urls[1]}/v3/watch`, options)
    .then((response) => response.text())
    .catch(() => {}); // aborted at the end of the test
  await page
    .locator('.slow li', { hasText: /all keys.*over HTTP/ })
    .first()
    .waitFor();
  assert.deepEqual(watches, [], 'the page reads the values of all changes');

  await cluster.run('kvorum up pause node2 node3');
  await page.getByRole('status').filter({ hasText: 'No quorum' }).waitFor();
  await assert.rejects(cluster.put('jobs/slow', 'x'), /no leader|request timed out/);
  await cluster.resume('node2', 'node3');
  await page.locator('.slow li', { hasText: /Put jobs\/slow.*waited for / }).waitFor();
  watch.abort();
  assert.deepEqual(errors, []);
  await close();
});

test('with authentication enabled, each user sees what their roles allow', async () => {
  const off = await viewer.open(cluster.urls[0], 'users');
  await off.page.getByText('Authentication is disabled').waitFor();
  const steps = await off.page.locator('.problem code').allInnerTexts();
  assert.deepEqual(
    steps.map((line) => line.replace(/ --endpoints.*/, '')),
    ['kvorum user add root', 'kvorum user grant-role root root', 'kvorum auth enable'],
  );
  await off.close();
  await addUsers();
  const before = await Promise.all(
    ['cluster', 'leases'].map((view) => viewer.open(cluster.urls[0], view)),
  );
  for (const { page } of before) await page.locator('.members, .queue').first().waitFor();
  await cluster.post('/v3/auth/enable', {});
  // Pages that are already open must discard their data.
  for (const { page } of before) {
    await page.getByLabel('Password').waitFor();
    await page
      .getByRole('status')
      .filter({ hasText: 'The cluster has a quorum and no alarms. Sign in' })
      .waitFor();
    assert.equal(
      await page.locator('.members, .queue, .problem').count(),
      0,
      'the old data is still shown',
    );
  }

  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  await page.getByLabel('Password').waitFor();
  assert.equal(await page.locator('main').getByText('Loading…').count(), 0);
  await page.getByRole('link', { name: 'Keys' }).click();
  await signIn(page, 'ann', 'wrong');
  await page.getByText('invalid user name or password').waitFor();
  await signIn(page, 'ann', 'ann-secret');
  await page.getByRole('treeitem', { name: /^1 / }).click();
  await page.getByText('Your roles allow you to read this key but not to modify it.').waitFor();
  for (const name of ['Edit', 'Delete'])
    assert.equal(await page.getByRole('button', { name }).count(), 0, name);
  // Search and the History view respect her read permissions.
  await page.getByRole('searchbox').fill('x');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: 'jobs/1 in the value' }).waitFor();
  assert.equal(await page.getByRole('treeitem', { name: 'still/' }).count(), 0);
  await page.getByRole('link', { name: 'History', exact: true }).click();
  await page.locator('.slide b', { hasText: /^[1-9]/ }).waitFor();
  // She sees only her own locks and her own account.
  await page.getByRole('link', { name: 'Leases' }).click();
  await page.locator('.queue li', { hasText: 'holder' }).waitFor();
  assert.deepEqual(await page.locator('.queue h3').allInnerTexts(), ['jobs/lock']);
  await page.getByText('of keys that your roles allow you to read').waitFor();
  assert.equal(await page.locator('.failure').count(), 0);
  await page.getByRole('link', { name: 'Users' }).click();
  await page.getByText('Changing users and roles requires the root role').waitFor();
  assert.equal(await page.locator('kv-users button').count(), 0, 'only root can change accounts');
  await page.getByRole('link', { name: 'Keys' }).click();
  await page.getByRole('treeitem', { name: /^0/ }).click();
  await page.getByRole('button', { name: 'Edit' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill('mine');
  // Her draft is kept until she signs out, even if the current view has not loaded it.
  const typed = () => page.evaluate(() => sessionStorage.getItem('edits'));
  await page.getByRole('link', { name: 'Cluster' }).click();
  await page.reload();
  await page.getByRole('button', { name: 'ann: sign out' }).waitFor();
  assert.match((await typed()) ?? '', /mine/);
  const reloaded = page.waitForEvent('load');
  await page.getByRole('button', { name: 'ann: sign out' }).click();
  await reloaded;
  await page.getByLabel('Password').waitFor();
  assert.equal(await typed(), null, 'the next user sees the draft of ann');
  assert.equal(await page.getByRole('treeitem').count(), 0, 'the next user sees the keys of ann');
  await signIn(page, 'root', 'root-secret');
  await page
    .getByRole('status')
    .filter({ hasText: /is the leader/ })
    .waitFor();
  await page.getByRole('link', { name: 'Users' }).click();
  await page.getByRole('row', { name: 'jobs read keys with the prefix jobs/' }).waitFor();
  await screenshot(page, 'users');

  // Both an existing session and a new sign-in work without a quorum.
  await cluster.run('kvorum up pause node2 node3');
  const second = await viewer.open(cluster.urls[0], 'keys');
  await signIn(second.page, 'root', 'root-secret');
  for (const view of [page, second.page]) {
    await view.getByRole('status').filter({ hasText: 'No quorum' }).waitFor();
    await view.getByRole('link', { name: 'Keys' }).click();
    await view.getByRole('treeitem', { name: 'jobs/' }).waitFor();
    await view.getByRole('link', { name: 'Users' }).click();
    await view.getByRole('row', { name: 'jobs read keys with the prefix jobs/' }).waitFor();
  }
  for (const { page, errors, close } of before) {
    await page.getByRole('status').filter({ hasText: 'no quorum' }).waitFor();
    assert.deepEqual(errors, []);
    await close();
  }
  await cluster.resume('node2', 'node3');
  assert.deepEqual(errors, []);
  await second.close();
  await close();
});

test('a non-root user fails over, and can read without a quorum', async () => {
  if (!(await cluster.post('/v3/auth/status', {})).enabled) {
    await addUsers(); // when this test runs on its own
    await cluster.post('/v3/auth/enable', {});
  }
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'keys');
  await signIn(page, 'ann', 'ann-secret');
  const status = page.getByRole('status');
  await status.filter({ hasText: 'Reads and writes are available.' }).waitFor();
  const read = async () => {
    await page.getByRole('treeitem', { name: /^1 / }).click();
    await page.locator('kv-key h1', { hasText: 'jobs/1' }).waitFor();
    await page.getByRole('treeitem', { name: /^0/ }).click();
    await page.getByLabel('Value', { exact: true }).filter({ hasText: 'x' }).waitFor();
  };
  await read();
  // She sees the public metrics in the Load view.
  await page.getByRole('link', { name: 'Load' }).click();
  await page.getByText('only to users with the root role').waitFor();
  await page
    .locator('kv-chart', { hasText: 'Memory' })
    .getByText(/node1 [\d.]+ MiB/)
    .waitFor();
  assert.equal(await page.locator('.failure').count(), 0);
  await page.getByRole('link', { name: 'Keys' }).click();
  await cluster.run('kvorum up kill node1');
  await page.locator('.via', { hasText: /node[23]/ }).waitFor();
  await status.filter({ hasText: 'Reads and writes are available.' }).waitFor();
  await read();
  const [left] = (await page.locator('.via').innerText()).match(/node[23]/) ?? [];
  await cluster.run(`kvorum up kill ${left === 'node2' ? 'node3' : 'node2'}`);
  await status.filter({ hasText: 'no quorum' }).waitFor();
  await read();
  await cluster.run('kvorum up restart node1 node2 node3');
  assert.deepEqual(errors, []);
  await close();
});
