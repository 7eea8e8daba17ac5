/** Tests how the console counts a witness. It needs no browser. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

const source = readFileSync(
  new URL('../../../../internal/api/console/page/witness.js', import.meta.url),
  'utf8',
);
const { countVotes } = await import(`data:text/javascript,${encodeURIComponent(source)}`);

test('a witness counts toward the quorum only while it can vote', () => {
  assert.deepEqual(countVotes(2, 2), { quorum: 2, spare: 0 });
  assert.deepEqual(countVotes(2, 2, {}), { quorum: 2, spare: 1 });
  assert.deepEqual(countVotes(4, 2, {}), { quorum: 3, spare: 0 });
  assert.equal(countVotes(2, 1, { problem: 'down' }).spare, -1);
  assert.equal(countVotes(2, 1, { problem: 'down', engaged: true }).spare, 0);
  assert.equal(countVotes(2, 1, { waits_for: 'b', engaged: true }).spare, -1);
});
