/**
 * Runs the commands of docs/concepts/raft.md, and checks the Log view at each of its pictures.
 * With $PICTURES, it saves those pictures, and the animation that repeats three of them.
 */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { animate } from '../animation.js';
import { Cluster } from '../cluster.js';
import { Viewer, intercept, violationsOf } from '../view.js';
import { until } from '../wait.js';

/** @typedef {import('playwright-core').Page} Page */

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  // A busy machine needs more than a second to get a write to a leader that was just isolated.
  const env = { KVORUM_ELECTION_TIMEOUT: '2500' };
  [cluster, viewer] = await Promise.all([Cluster.start({ autopilot: true, env }), Viewer.start()]);
  symlinkSync('data', join(cluster.folder, 'kvorum-data'));
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

/**
 * @param {Page} page
 * @param {string} name
 */
const row = (page, name) => page.locator('.replica', { has: page.getByRole('heading', { name }) });

/**
 * @param {Page} page
 * @param {RegExp} hasText
 */
const event = (page, hasText) => page.locator('.events li', { hasText }).first().waitFor();

/**
 * Waits until the logs of the named members end with the same applied entry.
 * @param {Page} page
 * @param {string[]} names
 */
function agree(page, ...names) {
  const last = (/** @type {string} */ name) =>
    row(page, name).locator('.slots li:last-child.applied b').allInnerTexts();
  return until(`${names} agree`, async () => {
    const ends = await Promise.all(names.map(last));
    return ends.every(([end]) => end && end === ends[0][0]);
  });
}

/** What each picture shows. @type {Record<string, (page: Page) => Promise<any>>} */
const scenes = {
  async election(page) {
    await page
      .locator('.outdated', { hasText: 'last known at' })
      .locator('.applied')
      .last()
      .waitFor();
    await event(page, /node\d votes for node\d in term/);
    await page.locator('.slots .applied', { hasText: 'put "color"' }).nth(1).waitFor();
  },
  async majority(page) {
    await row(page, 'node1').getByText('links to node3: cut').waitFor();
    await row(page, 'node3').locator('.slots li:last-child.absent').waitFor();
    await agree(page, 'node1', 'node2');
  },
  refusal: (page) => event(page, /node2 refuses to vote for node3.*its own log is more recent/),
  async minority(page) {
    await row(page, 'node1').locator('.stored', { hasText: 'put "color"' }).waitFor();
    await event(page, /node1 steps down/);
    await page.locator('.role.leader').waitFor();
    await agree(page, 'node2', 'node3');
  },
  async stale(page) {
    const afterElection = row(page, 'node2').locator('[title^="a new leader"] ~ .applied');
    await afterElection.filter({ hasText: 'put "color"' }).last().waitFor();
    await agree(page, 'node2', 'node3');
  },
  async overwritten(page) {
    await row(page, 'node1').locator('.replaced', { hasText: 'a new leader' }).first().waitFor();
    await event(page, /node1 overwrites its uncommitted entr/);
    await agree(page, 'node1', 'node2', 'node3');
  },
  async snapshot(page) {
    await event(page, /node4 installs a snapshot/);
    await event(page, /sets the voters to node1, node2, node3, node4$/);
    await agree(page, 'node1', 'node4');
  },
  async joint(page) {
    await event(page, /joint consensus: .* of former member \w+, node1, .* majority of .*node4/);
    await agree(page, 'node1', 'node4');
  },
};

/** @param {string} line a command whose comment may say that it fails, or what it prints */
async function run(line) {
  const ports = ['2379', '22379', '32379'];
  const address = /(?:http:\/\/)?127\.0\.0\.1:(\d+)/;
  const local = line.replace(address, (_, port) => cluster.urls[ports.indexOf(port)]);
  const output = cluster.paste(local);
  if (line.endsWith('# fails')) return assert.rejects(output, /no leader|timed out|quorum/, line);
  const [, printed] = /# prints (\w+)$/.exec(line) ?? [];
  assert.match(await output, new RegExp(printed ?? ''), line);
}

/**
 * Checks that the data directory of a stopped member has each entry that its row shows as applied.
 * @param {Page} page
 * @param {string} name
 */
async function checkStoredLog(page, name) {
  // One call reads all cells, because each new entry of another member shifts the oldest one out.
  const cells = await row(page, name)
    .locator('.slots .applied')
    .evaluateAll((all) =>
      all.map((cell) => ({
        position: cell.querySelector('b')?.textContent,
        title: cell.getAttribute('title'),
      })),
    );
  const output = await cluster.paste(`kvorum inspect log kvorum-data/${name} -o json`);
  const stored = new Map();
  for (const line of output.trim().split('\n')) {
    const { index, term, requests = [] } = JSON.parse(line);
    stored.set(`${index} · term ${term}`, requests.join(' · '));
  }
  assert.ok(cells.length > 0);
  for (const { position, title } of cells) {
    const requests = stored.get(position);
    assert.notEqual(requests, undefined, `${position} is not stored`);
    if (requests) assert.equal(title, requests);
  }
}

/**
 * @param {Page} page
 * @param {string} name
 */
async function savePictures(page, name) {
  const folder = join(process.env.PICTURES ?? '', 'raft');
  const panel = page.locator('.raft');
  mkdirSync(folder, { recursive: true });
  await page.setViewportSize({ width: 390, height: 760 });
  await panel.screenshot({ path: join(folder, `${name}-phone.png`) });
  await page.setViewportSize({ width: 1180, height: 720 });
  await panel.screenshot({ path: join(folder, `${name}.png`) });
  const { x = 0, y = 0, width = 0 } = (await panel.boundingBox()) ?? {};
  return page.screenshot({ clip: { x, y, width, height: 560 } });
}

test('an entry that a report omits for its size is not shown as missing', async () => {
  const url = `${cluster.urls[1]}/console/v1/raft`;
  const entries = [{ index: 100, term: 2, kind: 'leader' }];
  const json = { ...(await (await fetch(url)).json()), entries, applied_index: 98 };
  const { page, close } = await viewer.open(cluster.urls[1], 'log');
  await intercept(page, url, (route) => route.fulfill({ json }));
  await row(page, 'node2').getByText('not shown').waitFor();
  await close();
});

test('the manual stages each scene, and the view agrees with the data directories', async () => {
  const manual = readFileSync(
    new URL('../../../../docs/concepts/raft.md', import.meta.url),
    'utf8',
  );
  const { page, errors, close } = await viewer.open(cluster.urls[1], 'log');
  await agree(page, 'node1', 'node2', 'node3');
  await page.waitForFunction(() => performance.getEntriesByName('all views').length > 0);
  const seen = [];
  const frames = [];
  for (const [, commands, name] of manual.matchAll(/```sh\n([^`]*)\n```|\(raft\/(\w+)\.png\)/g)) {
    for (const line of commands?.split('\n') ?? []) await run(line);
    if (!name || name === 'animation') continue;
    await scenes[name](page);
    seen.push(name);
    if (name === 'overwritten') assert.deepEqual(await violationsOf(page), []);
    const frame = process.env.PICTURES && (await savePictures(page, name));
    if (frame && ['minority', 'stale', 'overwritten'].includes(name)) frames.push(frame);
  }
  assert.deepEqual(seen, Object.keys(scenes));
  if (process.env.PICTURES)
    writeFileSync(join(process.env.PICTURES, 'raft', 'animation.png'), animate(frames, 3));
  await page.setViewportSize({ width: 390, height: 760 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);

  // Autopilot records the replacement in its own time, so other entries can follow the put.
  await run('kvorum put last entry --endpoints 127.0.0.1:2379');
  await row(page, 'node3').locator('.applied', { hasText: 'put "last"' }).waitFor();
  await page.getByRole('button', { name: 'Kill node3' }).click();
  await row(page, 'node3').getByText('last known at').waitFor();
  await checkStoredLog(page, 'node3');
  await page.getByRole('button', { name: 'Start node3', exact: true }).click();
  await page.locator('.outdated').waitFor({ state: 'detached' });
  assert.deepEqual(errors, []);
  await close();
});
