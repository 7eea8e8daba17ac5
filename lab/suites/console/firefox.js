/** Launches Firefox. Playwright drives only its own build, so this uses WebDriver BiDi instead. */
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { findProgram } from './browser.js';

/**
 * Starts Firefox with a new profile that trusts a CA and has a client certificate.
 * @param {string} profile a directory to create
 * @param {{ca: string, cert: string, key: string}} files
 */
export async function launchFirefox(profile, { ca, cert, key }) {
  const executablePath = findProgram(process.env.FIREFOX, ['firefox-esr', 'firefox']);
  if (!executablePath || !findProgram(undefined, ['pk12util']))
    throw new Error('this test needs Firefox: install firefox-esr and libnss3-tools');
  mkdirSync(profile);
  const database = ['-d', `sql:${profile}`];
  const bundle = join(profile, 'client.p12');
  const output = ['-out', bundle, '-passout', 'pass:'];
  execFileSync('openssl', ['pkcs12', '-export', '-in', cert, '-inkey', key, ...output]);
  execFileSync('certutil', [...database, '-N', '--empty-password']);
  execFileSync('certutil', [...database, '-A', '-n', 'ca', '-t', 'C,,', '-i', ca]);
  execFileSync('pk12util', [...database, '-i', bundle, '-W', '']);
  const { launch } = await import('puppeteer-core'); // slow to load, and unused by the quick tests
  return launch({
    browser: 'firefox',
    executablePath,
    userDataDir: profile,
    timeout: 0,
    extraPrefsFirefox: { 'security.default_personal_cert': 'Select Automatically' },
  });
}
