/** Tests how the console counts and describes a witness. It needs no browser. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

const source = readFileSync(
  new URL('../../../internal/api/console/page/witness.js', import.meta.url),
  'utf8',
);
const { countVotes, witnessForFailover, witnessProblems } = await import(
  `data:text/javascript,${encodeURIComponent(source)}`
);

test('a witness counts toward the quorum only while it can vote', () => {
  assert.deepEqual(countVotes(2, 2), { quorum: 2, spare: 0 });
  assert.deepEqual(countVotes(2, 2, {}), { quorum: 2, spare: 1 });
  assert.deepEqual(countVotes(4, 2, {}), { quorum: 3, spare: 0 });
  assert.equal(countVotes(2, 1, { problem: 'down' }).spare, -1);
  assert.equal(countVotes(2, 1, { problem: 'down', engaged: true }).spare, 0);
  assert.equal(countVotes(2, 1, { waits_for: 'b', engaged: true }).spare, -1);
});

test('writes on one disk and a blocked member are reported', () => {
  const witness = { single_copy: true, waits_for: 'b' };
  const [blocked, single] = witnessProblems({ witness, members: [{ name: 'a', witness }] });
  assert.match(blocked.text, /a may have missed .* Start b/);
  assert.match(single.text, /one disk only/);
  assert.deepEqual(witnessProblems({ members: [{ name: 'a' }] }), []);
});

test('a witness that one member cannot use tolerates no failure', () => {
  const witness = { id: '77', state: 'healthy' };
  const spareWith = (/** @type {any} */ seen) => {
    const view = { witness, members: [{ witness }, { witness: seen }] };
    return [countVotes(2, 2, witnessForFailover(view)).spare, witnessProblems(view).length];
  };
  assert.deepEqual(spareWith(witness), [1, 0]);
  assert.deepEqual(spareWith({ state: 'unwritable', problem: 'read-only' }), [0, 1]);
  assert.deepEqual(spareWith({ state: 'pending' }), [0, 1]);
});
