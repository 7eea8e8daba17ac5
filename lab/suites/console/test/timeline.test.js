/** Tests the event timeline that is built from the members' diagnostics. It needs no browser. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

// A member serves both directories as one.
const story = new URL('../../../../internal/api/console/page/timeline.js', import.meta.url);
const shared = new URL('../../../../internal/api/console/webui/', import.meta.url);
const source = readFileSync(story, 'utf8').replace("'./format.js'", `'${shared}format.js'`);
const { timeline } = await import(`data:text/javascript,${encodeURIComponent(source)}`);

const members = ['1', '2', '3'].map((id) => ({ id, name: `n${id}`, learner: false }));
const now = 2e6;
/**
 * @param {string} id
 * @param {number} began
 * @param {object[]} works
 */
const notes = (id, began, ...works) => ({ id, name: `n${id}`, began, asked: now, works });
/** @param {any[]} all */
const reported = (all) =>
  timeline(all, members)
    .map((/** @type {{text: string}} */ e) => e.text)
    .join('\n');

test('a partition between two members is not a loss of quorum', () => {
  const cut = { at: 1e5, took_ms: 6e5 };
  const text = reported([
    notes('1', 9e5), // the former leader, restarted later
    notes('2', 1000),
    notes(
      '3',
      1000,
      { ...cut, kind: 'away', member: '1' },
      { ...cut, kind: 'leaderless', member: '1', term: 2, before: '1', term_before: 2 },
    ),
  ]);
  assert.doesNotMatch(text, /quorum/);
  assert.match(text, /n1 started/);
});

test('a member was down only if it started at the end of its absence', () => {
  const away = { kind: 'away', at: 1e5, took_ms: 7500 };
  const others = [
    notes('2', 1.06e5, { ...away, member: '1', at: 1.061e5, took_ms: 1400 }),
    notes('3', 1000, { ...away, member: '1' }, { ...away, member: '2', took_ms: 6000 }),
  ];
  assert.match(reported([notes('1', 1.076e5), ...others]), /^n1 was down for 7\.5 s$/m);
  assert.doesNotMatch(reported([notes('1', 9e5), ...others]), /n1 was down/);
});

test('a loss of quorum is reported after recovery, even if an election follows', () => {
  const away = { kind: 'away', at: 1e5, took_ms: 12_000 };
  const leader = { member: '1', term: 3, term_before: 2 };
  const text = reported([
    notes(
      '1',
      1000,
      { ...away, member: '2' },
      { ...away, member: '3' },
      { kind: 'leaderless', at: 1.01e5, took_ms: 11_500, before: '1', ...leader },
    ),
    notes('2', 1.12e5),
    notes('3', 1.12e5),
  ]);
  assert.match(text, /writes were unavailable for 12 s: there was no quorum/);
});

test('a loss of quorum is still reported when the last member stalls', () => {
  const lasts = { at: 1e5, took_ms: now - 1e5, lasts: true };
  const text = reported([
    notes(
      '1',
      1000,
      { ...lasts, kind: 'away', member: '2' },
      { ...lasts, kind: 'away', member: '3' },
      { ...lasts, kind: 'leaderless', before: '2', term_before: 2 },
      { kind: 'stood', at: 5e5, took_ms: 3000 },
    ),
  ]);
  assert.match(text, /n1 has no quorum \(ongoing\)/);
  assert.match(text, /n1 stalled for 3/);
});

test('a partition is one event, also if the member restarts behind it', () => {
  const away = { kind: 'away', at: 1e5, took_ms: 20_000 };
  const others = ['2', '3'].map((id) => notes(id, 1000, { ...away, member: '1' }));
  const own = notes('1', 1000, { ...away, member: '2' }, { ...away, member: '3' });
  const absences = (/** @type {any[]} */ all) => reported(all).match(/^n\d was .*/gm);
  assert.deepEqual(absences([own, ...others]), ['n1 was partitioned for 20 s']);
  const restarted = notes('1', 1.05e5, { kind: 'leaderless', at: 1.05e5, took_ms: 15_000 });
  assert.equal(absences([restarted, ...others]).at(-1), 'n1 was partitioned for 15 s');
  // Behind a proxy, the page has the records of only one member.
  assert.doesNotMatch(reported([own]), /was down|writes/);
});
