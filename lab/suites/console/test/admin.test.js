/** Tests every administrative action of the console. The tests share one cluster and one page. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, screenshot, shownIn, violationsOf } from '../view.js';
import { timeout } from '../wait.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
/** @type {import('playwright-core').Page} */ let page;
/** @type {string[]} */ let errors;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start(), Viewer.start()]);
  ({ page, errors } = await viewer.open(cluster.urls[0], 'cluster'));
});
afterEach(async () => {
  await page.keyboard.press('Escape'); // closes the dialog of a test that has failed
  assert.deepEqual(errors.splice(0), []);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

const dialog = () => page.getByRole('dialog');

/** @param {string} view */
const open = (view) => page.goto(`${cluster.urls[0]}/console/#/${view}`);

/**
 * Clicks a button that opens a dialog, and fills in the dialog's fields.
 * @param {string} button
 * @param {Record<string, string>} [fields] by label
 */
async function begin(button, fields = {}) {
  await page.getByRole('button', { name: button, exact: true }).click();
  for (const [label, text] of Object.entries(fields)) await dialog().getByLabel(label).fill(text);
}

/**
 * Waits for the dialog to show a consequence, and confirms the action.
 * @param {string | RegExp} consequence
 */
async function submit(consequence) {
  await dialog().getByText(consequence).waitFor();
  await dialog().locator('[type=submit]').click();
}

/** Like submit, and waits until the action has succeeded. @param {string | RegExp} consequence */
async function confirm(consequence) {
  await submit(consequence);
  await dialog().waitFor({ state: 'detached' });
}

/**
 * Confirms a membership change. It is retried while the members have not been connected for long
 * enough, or a learner is catching up.
 * @param {string | RegExp} consequence
 */
async function confirmChange(consequence) {
  for (const end = Date.now() + timeout; ; await page.waitForResponse('**/v1/cluster?prompt')) {
    const answered = page.waitForResponse('**/console/v1/admin/*');
    await submit(consequence);
    const response = await answered;
    if (response.ok()) return;
    assert.match((await response.json()).error, /^(unhealthy|learner_not_ready|changing)$/);
    assert.ok(Date.now() < end, 'the change is still rejected');
  }
}

/** Starts the new member with the command that the dialog shows. */
async function startAdded() {
  const exited = cluster.join(await shownIn(dialog(), /kvorum serve/));
  await dialog().getByRole('button', { name: 'Close' }).click();
  return { exited };
}

/** @returns {Promise<{name: string, isLearner?: boolean}[]>} */
const members = async () =>
  (await cluster.post('/v3/cluster/member/list', { linearizable: true })).members;

test('leadership is transferred by keyboard, between two other members', async () => {
  await cluster.run('kvorum leader transfer node2');
  const button = page.getByRole('button', { name: 'Make leader: node3' });
  await page.getByRole('status').filter({ hasText: 'node2 is the leader' }).waitFor();
  await button.focus();
  await page.keyboard.press('Enter');
  await dialog().getByText('node3 takes over from node2').waitFor();
  await page.keyboard.press('Escape');
  await button.and(page.locator(':focus')).waitFor();
  await page.keyboard.press('Enter');
  await dialog().waitFor();
  await page.keyboard.press('Enter');
  await page.getByText('Transferred leadership to node3.').waitFor();
  assert.match(await cluster.run('kvorum leader'), /node3/);
});

test('the history is compacted after the user has typed the confirmation', async () => {
  const revisions = [];
  for (const value of ['one', 'two', 'three'])
    revisions.push(Number((await cluster.put('compacted', value)).header.revision));
  await begin('Compact history', { 'Oldest revision to keep': '999999' });
  await dialog()
    .getByText(/^Enter a revision from 1 to/)
    .waitFor();
  await dialog().getByLabel('Oldest revision to keep').fill(String(revisions[1]));
  await dialog()
    .getByText(`discards ${revisions[1] - 1} revisions before`)
    .waitFor();
  assert.ok(await dialog().locator('[type=submit]').isDisabled());
  await dialog().getByLabel('To confirm').fill('compact');
  await confirm('permanently discards');
  const read = (/** @type {number} */ revision) =>
    cluster.post('/v3/kv/range', { key: btoa('compacted'), revision });
  await assert.rejects(read(revisions[0]), /compacted/);
  assert.equal(atob((await read(revisions[1])).kvs[0].value), 'two');
});

test('a snapshot is downloaded, and its link works only once', async () => {
  const { header } = await cluster.put('saved', 'x'.repeat(100_000));
  await begin('Download snapshot');
  const started = page.waitForEvent('download');
  await confirm('password hashes of all users');
  const download = await started;
  assert.match(download.suggestedFilename(), /^kvorum-\d{8}-\d{6}\.db$/);
  await download.saveAs(join(cluster.folder, 'downloaded.db'));
  const status = JSON.parse(await cluster.paste('kvorum snapshot status downloaded.db -o json'));
  assert.equal(String(status.revision), header.revision);
  assert.equal((await fetch(download.url())).status, 401);
});

test('alarms are cleared', async () => {
  for (const alarm of ['NOSPACE', 'CORRUPT']) {
    await cluster.post('/v3/maintenance/alarm', { action: 'ACTIVATE', alarm });
    await assert.rejects(cluster.put('alarmed', 'x'));
    await begin('Clear alarm', alarm === 'CORRUPT' ? { 'To confirm': alarm } : {});
    await confirm(alarm === 'CORRUPT' ? 'repairs nothing' : /The database uses .* of its quota/);
    await cluster.put('alarmed', 'x');
    await page.getByRole('button', { name: 'Clear alarm' }).waitFor({ state: 'detached' });
  }
});

test('a member is added, promoted, replaced and removed', async () => {
  const url = () => `http://127.0.0.1:${cluster.sparePort()}`;
  await begin('Add member', { 'Name of the new member': 'node4', 'Peer URLs': url() });
  await dialog().getByText('the quorum is 3 of 4 voting members').waitFor();
  await dialog().getByLabel('Promote it to a voter').uncheck();
  await confirmChange('A learner does not vote');
  const first = await startAdded();
  await begin('Promote: node4');
  await confirmChange('With 4 reachable, the cluster can tolerate 1 failure.');
  await dialog().waitFor({ state: 'detached' });
  assert.equal((await members()).find((m) => m.name === 'node4')?.isLearner, undefined);

  await begin('Replace: node4', {
    'Name of the new member': 'node5',
    'Peer URLs': url(),
    'To confirm': 'node4',
  });
  await confirmChange('After the replacement, the quorum is 3 of 4');
  await page.getByText('learner, not started; will replace node4').waitFor();
  const second = await startAdded();
  await first.exited;

  await page.getByRole('button', { name: 'Replace: node5' }).waitFor(); // it is a voter
  await begin('Remove: node5', { 'To confirm': 'node5' });
  await confirmChange('the quorum is 2 of 3 voting members');
  await second.exited;
  assert.deepEqual((await members()).map((m) => m.name).sort(), ['node1', 'node2', 'node3']);
});

test('a removal that would cause a loss of quorum cannot be confirmed', async () => {
  await begin('Remove: node2', { 'To confirm': 'node2' });
  await dialog().getByText('With 2 reachable, the cluster cannot tolerate any failure.').waitFor();
  assert.deepEqual(await violationsOf(page), []);
  if (process.env.PICTURES)
    await dialog().screenshot({ path: `${process.env.PICTURES}/remove-member.png` });
  await cluster.run('kvorum up kill node3');
  await dialog().getByText('With 1 reachable, the cluster would lose its quorum.').waitFor();
  assert.ok(await dialog().locator('[type=submit]').isDisabled());
  await cluster.run('kvorum up restart node3');
  await dialog().getByText('With 2 reachable').waitFor();
});

test('a key is created with a TTL', async () => {
  await open('keys/k/session');
  await begin('Create it');
  await page.getByRole('textbox', { name: 'Value' }).fill('alive');
  await page.getByRole('textbox', { name: 'TTL' }).fill('soon');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Invalid TTL').waitFor();
  await page.getByRole('textbox', { name: 'TTL' }).fill('10m');
  await cluster.put('session', 'theirs');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByRole('button', { name: 'Overwrite with mine' }).click();
  await page.getByText('unless renewed').waitFor();
  const [kv] = (await cluster.post('/v3/kv/range', { key: btoa('session') })).kvs;
  assert.equal(atob(kv.value), 'alive');
  assert.equal((await cluster.post('/v3/lease/timetolive', { ID: kv.lease })).grantedTTL, '600');
  const { leases } = await cluster.post('/v3/lease/leases', {});
  assert.deepEqual(leases, [{ ID: kv.lease }], 'the rejected write has left a lease behind');
});

test('a quota is added, edited and deleted', async () => {
  for (const key of ['tenant/1', 'tenant/2']) await cluster.put(key, 'x');
  await open('quotas');
  await begin('Add quota', { 'Key prefix': 'tenant/', 'Maximum number of keys': '2' });
  await confirm('The prefix has 2 keys. It has already reached the limit');
  await page.getByText('2 of 2, full').waitFor();
  await assert.rejects(cluster.put('tenant/3', 'x'));
  await begin('Edit: quota of tenant/', { 'Maximum number of keys': '3', 'Maximum size': '1 KiB' });
  assert.match(await shownIn(dialog(), /quota set/), /tenant\/ --max-keys 3 --max-bytes 1KiB/);
  await confirm('Writes that would exceed a limit are rejected');
  await assert.rejects(cluster.put('tenant/3', 'x'.repeat(2000)));
  await cluster.put('tenant/3', 'x');
  await page.getByText('3 of 3, full').waitFor();
  await screenshot(page, 'quotas');
  await begin('Delete: quota of tenant/');
  await confirm('The prefix has 3 keys');
  await page.getByText('There are no quotas.').waitFor();
  await cluster.put('tenant/4', 'x'.repeat(2000));
});

test('users and roles are managed, and authentication is enabled and disabled', async () => {
  const password = (/** @type {string} */ text) => ({
    'New password': text,
    'Repeat the password': text,
  });
  /** The status of ann's read of a key. @param {string} key @param {string} secret */
  const read = async (key, secret) => {
    const headers = { Authorization: `Basic ${btoa(`<ann>:${secret}`)}` };
    return (await fetch(`${cluster.urls[0]}/kv/${key}`, { headers })).status;
  };
  await cluster.put('jobs/1', 'x');
  await open('users');
  await begin('Enable authentication', password('root-secret'));
  await confirm('Every client without valid credentials is rejected');
  await page.getByLabel('User name').fill('root');
  await page.getByLabel('Password').fill('root-secret');
  await page.keyboard.press('Enter');

  await begin('Add user', { 'User name': '<ann>', ...password('one') });
  await confirm('cannot access any key until');
  await begin('Add user', { 'User name': '<ann>', ...password('one') });
  await submit('cannot access any key until');
  await dialog().getByRole('alert').filter({ hasText: 'the user already exists' }).waitFor();
  await dialog().getByRole('button', { name: 'Cancel' }).click();
  await begin('Add role', { 'Role name': 'jobs' });
  await confirm('Role name');
  await begin('Grant permission: jobs', { 'Key prefix': 'jobs/' });
  assert.match(await shownIn(dialog(), /grant-permission/), /--prefix .* jobs read jobs\/$/);
  await confirm('The role may read keys with the prefix jobs/. No user has this role.');
  await page.getByText('read keys with the prefix jobs/').waitFor();
  assert.equal(await read('jobs/1', 'one'), 403);
  await begin('Grant role: <ann>');
  await confirm('gains these permissions: read keys with the prefix jobs/');
  assert.equal(await read('jobs/1', 'one'), 200);
  await begin('Change password: <ann>', password('two'));
  await confirm('All tokens of <ann> become invalid');
  assert.deepEqual([await read('jobs/1', 'one'), await read('jobs/1', 'two')], [401, 200]);

  // The download link stands in for the credentials.
  await open('cluster');
  await begin('Download snapshot');
  const started = page.waitForEvent('download');
  await confirm('password hashes');
  assert.equal(await (await started).failure(), null);

  await open('users');
  await begin('Revoke: permission of jobs to read keys with the prefix jobs/');
  await confirm('This affects 1 user: <ann>.');
  assert.equal(await read('jobs/1', 'two'), 403);
  await begin('Revoke: role jobs of <ann>');
  await confirm('The user loses these permissions');
  await page.getByRole('row', { name: '<ann> none' }).waitFor();
  await begin('Delete: role jobs', { 'To confirm': 'jobs' });
  await confirm('No user has this role');
  await begin('Delete: user <ann>', { 'To confirm': '<ann>' });
  await confirm('Clients that authenticate as <ann> are rejected');
  assert.equal(await read('jobs/1', 'two'), 401);
  await begin('Disable authentication', { 'To confirm': 'disable' });
  await submit('Anyone who can reach a client port');
  await page.getByText('Authentication is disabled').waitFor();
  assert.equal((await cluster.post('/v3/auth/role/list', {})).roles, undefined);
});
