/**
 * Runs the test files that the arguments name, or all, and prints the duration of each. The tests
 * spend much of their time waiting for elections and for the page's polls, so several files run at
 * once.
 */
import { readdirSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { run } from 'node:test';
import { spec } from 'node:test/reporters';
import { fileURLToPath } from 'node:url';

const folder = fileURLToPath(new URL('test', import.meta.url));
const named = process.argv.slice(2).map((name) => `${name}.test.js`);
// The largest files take the longest, so they start first.
const files = (named.length ? named : readdirSync(folder))
  .filter((name) => name.endsWith('.test.js'))
  .map((name) => join(folder, name))
  .sort((a, b) => statSync(b).size - statSync(a).size);

// The clusters in screenshots all use the default ports.
const tests = run({ files, concurrency: process.env.PICTURES ? 1 : 3 });
/** @type {string[]} */
const durations = [];
tests.on('test:fail', () => (process.exitCode = 1));
tests.on('test:complete', ({ name, details }) => {
  if (files.includes(name))
    durations.push(`${(details.duration_ms / 1000).toFixed(1).padStart(6)} s  ${basename(name)}`);
});
for await (const text of tests.compose(new spec())) process.stdout.write(text);
console.log(`\n${durations.join('\n')}`);
