/** Tests that every member's console shows the actions of autopilot. */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  [cluster, viewer] = await Promise.all([Cluster.start({ autopilot: true }), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

test('shows a replacement and its reason on every member', async () => {
  await cluster.run('kvorum up kill node2');
  rmSync(join(cluster.folder, 'data', 'node2'), { recursive: true });
  await cluster.run('kvorum up start node2');
  for (const url of cluster.urls) {
    const { page, errors, close } = await viewer.open(url, 'cluster');
    const action = page.locator('.autopilot li', { hasText: 'Replacing member node2' });
    assert.match(await action.innerText(), /Reason: the data directory .*node2 is empty/);
    const weights = await action
      .locator('*')
      .evaluateAll((all) => all.map((e) => getComputedStyle(e).fontWeight));
    assert.deepEqual([...new Set(weights)], ['400'], 'a past action stands out');
    assert.deepEqual(errors, []);
    await close();
  }
});
