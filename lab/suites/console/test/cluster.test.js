/** Tests the Cluster view against real members that are killed while the page is open. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, screenshot } from '../view.js';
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
 * Waits until the page names the leader. On a busy machine, the status may also have warnings.
 * @param {import('playwright-core').Page} page
 */
const waitForLeader = (page) =>
  page
    .getByRole('status')
    .filter({ hasText: /node\d is the leader/ })
    .waitFor();

test('shows all members, also in dark mode and on a phone', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  await page.goto(cluster.urls[0]); // redirects to the console
  await waitForLeader(page);
  assert.equal(await page.locator('.members tbody tr').count(), 3);
  const leaders = page.locator('.members .role.leader');
  await until('the table shows one leader', async () => (await leaders.count()) === 1);
  await page
    .locator('.trips td', { hasText: /\d [µm]?s/ })
    .first()
    .waitFor();
  await page.getByText('No continuous backup').waitFor();
  await cluster.generateLoad(25);
  await screenshot(page, 'cluster');
  assert.deepEqual(errors, []);
  await close();
  const phone = await viewer.open(cluster.urls[0], 'cluster', {
    viewport: { width: 390, height: 760 },
    colorScheme: 'dark',
  });
  await waitForLeader(phone.page);
  const width = await phone.page.evaluate(() => document.documentElement.scrollWidth);
  assert.equal(width, 390);
  await screenshot(phone.page, 'cluster-phone');
  await phone.close();
});

test('fails over when its member is killed, and shows a command that restarts it', async () => {
  await cluster.put('greeting', 'hello');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  await waitForLeader(page);
  await page.waitForFunction(() => performance.getEntriesByName('all views').length > 0);
  await cluster.run('kvorum up kill node1');
  const problem = page.locator('.problem', { hasText: 'node1 is unreachable' });
  await problem.waitFor();
  await page.locator('.via', { hasText: /node[23]/ }).waitFor();
  const restart = (/** @type {string} */ node) =>
    `kvorum up restart ${node} --dir ${join(cluster.folder, 'data')}`;
  assert.equal(await problem.locator('code').first().innerText(), restart('node1'));

  await cluster.run('kvorum up kill node3');
  await page
    .locator('.problem', {
      hasText: 'No quorum: 1 of 3 voting members are reachable, but a quorum is 2',
    })
    .waitFor();
  await page.getByText('Writes fail and reads may be stale').waitFor();
  await page.getByRole('status').filter({ hasText: 'Writes fail.' }).waitFor();
  assert.doesNotMatch(await page.locator('.problem.bad').innerText(), /replace it/);
  for (const name of ['Replace: node1', 'Remove: node1', 'Add member', 'Compact history'])
    assert.ok(await page.getByRole('button', { name }).isDisabled(), name);
  assert.ok(await page.getByRole('button', { name: 'Download snapshot' }).isEnabled());
  await screenshot(page, 'no-quorum', 'bad');
  await page.setViewportSize({ width: 390, height: 760 });
  const right = await page
    .locator('.finding, .finding *')
    .evaluateAll((all) => Math.max(...all.map((e) => e.getBoundingClientRect().right)));
  assert.ok(right <= 390, `the finding ends at ${right} px`);
  await page.setViewportSize({ width: 1180, height: 720 });
  // Without a quorum, a write is rejected without being sent.
  const asked = /** @type {string[]} */ ([]);
  page.on('request', (r) => void (r.url().includes('/v3/') && asked.push(r.url())));
  const refusal = await page.evaluate(async (path) => {
    const { connection, RequestError } = await import(path);
    const why = await connection
      .write('/v3/kv/put', { key: btoa('lost') })
      .catch((/** @type {any} */ e) => e);
    return why instanceof RequestError && why.message;
  }, '/console/connection.js');
  assert.equal(refusal, 'node2 has no quorum. The request was not applied.');
  assert.deepEqual(asked, []);
  // Stale reads still work.
  await page.getByRole('link', { name: 'Keys' }).click();
  await page.getByRole('treeitem', { name: 'greeting' }).click();
  await page.getByLabel('Value', { exact: true }).filter({ hasText: 'hello' }).waitFor();
  for (const name of ['Edit', 'Delete'])
    assert.ok(await page.getByRole('button', { name, exact: true }).isDisabled(), name);
  await page.getByRole('link', { name: 'Cluster' }).click();
  const shownCommands = page.locator('.problem.bad code');
  await shownCommands.nth(2).waitFor();
  const commands = await shownCommands.allInnerTexts();
  assert.equal(await page.locator('.problem.bad').count(), 1, 'one cause has one banner');
  assert.match(commands.pop() ?? '', /kvorum recover .*--data-dir=\S+node2.* host of node2$/);
  assert.deepEqual(commands.sort(), [restart('node1'), restart('node3')]);
  for (const line of commands) await cluster.run(line);
  await page.locator('.problem.bad').first().waitFor({ state: 'detached' });
  await waitForLeader(page);
  await page.getByRole('button', { name: 'Add member', disabled: false }).waitFor();

  // The event timeline comes from the members, so it survives a reload.
  await page.getByRole('link', { name: 'Log' }).click();
  await page.reload();
  const events = page.locator('.events li');
  for (const hasText of ['node1 was down for', 'node3 was down for', 'there was no quorum'])
    await events.filter({ hasText }).first().waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('a learner that is down does not affect the quorum', async () => {
  const peerURLs = [`http://127.0.0.1:${cluster.sparePort()}`];
  // The change is rejected while a restarted member does not count as healthy yet.
  const added = await until('the learner is added', () =>
    cluster.post('/v3/cluster/member/add', { peerURLs, isLearner: true }),
  );
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  await page.locator('.problem', { hasText: 'has not started yet' }).waitFor();
  await cluster.run('kvorum up kill node3');
  await page.locator('.problem.bad', { hasText: 'node3 is unreachable' }).waitFor();
  await page.locator('.problem.warn', { hasText: 'cannot tolerate the loss' }).waitFor();
  // Import the page's own module instance, which the views use for reads.
  // If node3 was the leader, reads are stale until the election ends.
  await until('reads are not stale', () =>
    page.evaluate(async (path) => !(await import(path)).connection.stale, '/console/connection.js'),
  );
  await cluster.run('kvorum up restart node3');
  await cluster.post('/v3/cluster/member/remove', { ID: added.member.ID });
  await page.locator('.members tbody tr').nth(3).waitFor({ state: 'detached' });
  assert.deepEqual(errors, []);
  await close();
});

test('suggests kubectl commands for members in Kubernetes pods', async () => {
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'cluster');
  const view = await (await fetch(`${cluster.urls[0]}/console/v1/cluster`)).json();
  for (const [i, end] of ['svc', 'svc.cluster.local', 'svc'].entries())
    view.members[i].client_urls = [`http://kv-${i}.kv-members.shop.${end}:2379`];
  view.members[0].role = 'leader';
  delete view.health.groups; // as in release 0.4.0
  view.health.findings = [
    { code: 'member_unreachable', member_id: view.members[1].id, message: 'm', remedy: 'r' },
    { code: 'of_a_later_release', command: 'kvorum compact 7', message: 'm', remedy: 'r' },
    {
      command: 'c',
      commands: [{ args: ['kvorum', 'check', 'disk', '/a b'], machine: view.members[2].name }],
      message: 'm',
      remedy: 'r',
    },
  ];
  const commands = await page.evaluate(
    async ([path, view]) =>
      (await import(path)).problemsOf(view).map((/** @type {any} */ p) => p.commands[0]),
    ['/console/diagnosis.js', view],
  );
  assert.deepEqual(commands, [
    'kubectl delete pod --namespace shop kv-1',
    'kubectl exec --namespace shop kv-0 -- /kvorum compact 7',
    "kubectl exec --namespace shop kv-2 -- /kvorum check disk '/a b'",
  ]);
  assert.deepEqual(errors, []);
  await close();
});

test('the suggested commands free space after the quota is exceeded', async () => {
  const full = await Cluster.start({ env: { KVORUM_QUOTA_BACKEND_BYTES: '60000' } });
  try {
    const fill = (/** @type {string} */ key) => full.put(key, 'x'.repeat(15_000));
    const fillAll = async () => {
      for (let i = 0; ; i++) await fill(`big/${i}`);
    };
    await assert.rejects(fillAll, /space exceeded/);
    const { page, errors, close } = await viewer.open(full.urls[0], 'cluster');
    const problem = page.locator('.problem', { hasText: 'has exceeded its storage quota' }).first();
    /** Runs the displayed command once it matches the pattern. @param {RegExp} expected */
    const fix = async (expected) => {
      const code = problem.locator('code').filter({ hasText: expected });
      for (const line of (await code.innerText()).split(' && ')) await full.run(line);
      await problem.waitFor({ state: 'detached' });
    };
    await problem.waitFor();
    assert.equal(
      await page.locator('.problem.good').count(),
      0,
      'writes are reported as available',
    );
    const table = page.locator('.panel.wide');
    const cut = await table.evaluate((e) => e.scrollWidth - e.clientWidth);
    assert.equal(cut, 0, 'the table of members is cut off');
    await fix(/^kvorum snapshot save .* && kvorum compact/);
    // Live keys fill the quota, and there is no history left to compact.
    await assert.rejects(fill('more'), /space exceeded/);
    await fix(/^kvorum alarm disarm/);
    await full.post('/v3/kv/deleterange', { key: btoa('big/0') });
    await assert.rejects(fill('more'), /space exceeded/);
    await fix(/^kvorum snapshot save .* && kvorum compact/);
    await fill('more');
    assert.deepEqual(errors, []);
    await close();
  } finally {
    await full.stop();
  }
});

test('shows point-in-time recovery below the members', async () => {
  const single = await Cluster.start({
    nodes: 1,
    env: { KVORUM_ARCHIVE: join(cluster.folder, 'archive') },
  });
  try {
    const { page, errors, close } = await viewer.open(single.urls[0], 'cluster');
    const panel = page.locator('section', { hasText: 'Point-in-time recovery' });
    await panel.locator('code', { hasText: 'kvorum restore --from' }).waitFor();
    assert.deepEqual(errors, []);
    await close();
  } finally {
    await single.stop();
  }
});
