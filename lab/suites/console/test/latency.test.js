/** Tests the panel that shows where the latency goes. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, intercept, screenshot, slow } from '../view.js';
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

const top = async () => (await fetch(`${cluster.urls[0]}/console/v1/top?last=5m`)).json();

test('the parts of the latency are stacked, and a cause stays text', async () => {
  await cluster.put('k', 'v');
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'load');
  const panel = page.locator('.latency');
  await panel.getByRole('img', { name: /^Writes, mean .*: network .*; disk / }).waitFor();

  const real = await top();
  const ago = (/** @type {number} */ seconds) => new Date(Date.now() - 1000 * seconds);
  const [from, to] = [ago(600), ago(-600)]; // a mark tints the bars that it covers
  const summary = 'large range reads by user <img src=x>';
  const writes = { network_ms: 10, disk_ms: 30, apply_ms: 0, queueing_ms: 0, unknown_ms: 20 };
  const latency = {
    writes: { ...writes, disk_ms: 45, total_ms: 75 },
    timeline: [30, 20, 10].map((seconds) => ({ time: ago(seconds), writes })),
    causes: [{ from, to, summary, message: summary, remedy: 'use a limit' }],
    notes: [],
    missing: [
      { member: 'node2', error: 'it started', before: from },
      { member: 'node3', error: 'upgrade the member' },
    ],
  };
  await intercept(page, '**/console/v1/top?*', (route) =>
    route.fulfill({ json: { ...real, latency } }),
  );
  await page.reload();
  await panel.locator('.problem', { hasText: summary }).waitFor();
  await panel.getByText('The latency of node3 is missing').waitFor();
  await panel.getByText(/The latency of node2 before \d+:\d+:\d+ is missing/).waitFor();
  await panel.getByText(/^Mean:.*disk 45(\.0)? ms/).waitFor();
  await panel.getByText(/unknown 20(\.0)? ms/).waitFor();
  // A bar's colors have the proportions of the parts.
  const areas = await panel.locator('canvas').evaluate((/** @type {any} */ canvas) => {
    const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
    const pixels = Map.groupBy(new Uint32Array(data.buffer), (pixel) => pixel);
    const opaque = [...pixels].filter(([pixel]) => pixel >>> 24 === 255);
    return opaque.map(([, all]) => all.length).sort((a, b) => b - a);
  });
  assert.deepEqual(
    areas.slice(0, 3).map((area) => Math.round((3 * area) / areas[0])),
    [3, 2, 1],
  );
  assert.deepEqual(errors, []);
  await close();
});

test('a slow link is named as by kvorum top', slow, async () => {
  await cluster.run('kvorum up partition node3 --delay 60ms');
  await until('the slow link is a cause', async () => {
    await cluster.post('/v3/kv/put', { key: btoa('k') }, cluster.urls[2]);
    return (await top()).latency.causes.some((/** @type {any} */ c) => c.member === 'node3');
  });
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'load');
  await page.locator('.latency .problem', { hasText: 'slow links of node3' }).waitFor();
  assert.match(await cluster.run('kvorum top --last 5m'), /Cause, .*: slow links of node3/);
  await screenshot(page, 'latency');
  assert.deepEqual(errors, []);
  await close();
});
