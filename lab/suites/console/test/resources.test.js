/** Tests the space by Kubernetes resource in the Quotas view. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster } from '../cluster.js';
import { Viewer, violationsOf } from '../view.js';

/** @type {Cluster} */ let cluster;
/** @type {Viewer} */ let viewer;
before(async () => {
  const env = { KVORUM_QUOTA_BACKEND_BYTES: String(2 << 20) };
  [cluster, viewer] = await Promise.all([Cluster.start({ nodes: 1, env }), Viewer.start()]);
});
after(async () => {
  await viewer?.close();
  await cluster?.stop();
});

test('names the rejected resource, also on a phone', async () => {
  const reports = '/registry/aquasecurity.github.io/clustervulnerabilityreports/';
  for (const prefix of ['/registry', '/staging'])
    await cluster.put(`${prefix}/leases/kube-node-lease/a`, 'x');
  await assert.rejects(async () => {
    for (let i = 0; i < 10; i++) await cluster.put(reports + i, 'x'.repeat(240 << 10));
  });
  const { page, errors, close } = await viewer.open(cluster.urls[0], 'quotas');
  const rows = page.locator('.resources tbody tr');
  await rows.first().getByText('rejecting writes').waitFor();
  const texts = await rows.allInnerTexts();
  assert.match(
    texts[0],
    /^clustervulnerabilityreports\.aquasecurity\.github\.io .*\s82\.\d%\s+7\s/s,
  );
  assert.match(texts.join(), /leases\s+\/staging\/leases\//);

  await page.setViewportSize({ width: 390, height: 760 });
  const labels = await rows
    .first()
    .locator('td')
    .evaluateAll((all) => all.map((e) => getComputedStyle(e, '::before').content));
  assert.equal(labels.join(), '"Share of quota","Objects","Size","History","Growth"');
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  assert.deepEqual(await violationsOf(page), []);
  assert.deepEqual(errors, []);
  await close();
});
