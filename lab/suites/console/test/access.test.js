/** Tests the console with client certificates and behind a proxy, in Chromium and in Firefox. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { binary, reservePorts } from '../cluster.js';
import { launchFirefox } from '../firefox.js';
import { startProxy } from '../proxy.js';
import { Viewer, slow } from '../view.js';
import { until } from '../wait.js';

const cwd = mkdtempSync(join(tmpdir(), 'console-'));
const { port, lock } = await reservePorts();
const origin = `https://127.0.0.1:${port + 1}`;
const env = {
  KVORUM_ENDPOINTS: origin,
  KVORUM_CACERT: 'ca.crt',
  KVORUM_CERT: 'clients/root.crt',
  KVORUM_KEY: 'clients/root.key',
  KVORUM_TIMEOUT: '1m',
};
const run = async (/** @type {string} */ line) =>
  (await promisify(execFile)(binary, line.split(' '), { cwd, env })).stdout;

/** @type {import('node:child_process').ChildProcess} */ let member;
/** @type {Viewer} */ let viewer;
/** @type {Awaited<ReturnType<typeof startProxy>>} */ let proxy;
before(async () => {
  await run('init . a=127.0.0.1 --client ann --client stranger');
  const flags = `--listen-client-urls ${origin} --listen-peer-urls http://127.0.0.1:${port + 2}
    --cert-file a/server.crt --key-file a/server.key --trusted-ca-file ca.crt --client-cert-auth
    --initial-root-password secret --bcrypt-cost 4`;
  member = spawn(binary, ['serve', ...flags.split(/\s+/)], { cwd, stdio: 'ignore' });
  viewer = await Viewer.start();
  for (const line of [
    'status --wait',
    'put greeting hello',
    'user add ann --no-password',
    'role add editor',
    'role grant-permission editor readwrite greeting',
    'user grant-role ann editor',
  ])
    await run(line);
  // The proxy's certificate admits it to the port, but is not that of a user.
  const read = (/** @type {string} */ name) => readFileSync(join(cwd, name));
  const tls = {
    ca: read('ca.crt'),
    cert: read('clients/stranger.crt'),
    key: read('clients/stranger.key'),
  };
  proxy = await startProxy(origin, tls);
});
after(async () => {
  await viewer?.close();
  proxy?.close();
  if (member?.kill()) await once(member, 'exit');
  lock.close();
  rmSync(cwd, { recursive: true, force: true });
});

/** Opens a key in a browser that has a client's certificate. @param {string} client */
function openAs(client) {
  const path = join(cwd, 'clients', client);
  return viewer.open(origin, 'keys/k/greeting', {
    ignoreHTTPSErrors: true,
    clientCertificates: [{ origin, certPath: `${path}.crt`, keyPath: `${path}.key` }],
  });
}

test('a certificate opens a key, and its user can switch to a password', async () => {
  const { page, errors, close } = await openAs('ann');
  await page.getByText('hello', { exact: true }).first().waitFor();
  await page.getByRole('button', { name: 'ann (certificate): switch user' }).click();
  await page.getByLabel('Name').fill('root');
  await page.getByLabel('Password').fill('secret');
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  await page.getByRole('button', { name: 'root: sign out' }).click();
  await page.getByRole('button', { name: 'ann (certificate): switch user' }).waitFor();
  assert.deepEqual(errors, []);
  await close();
});

test('the sign-in form explains why a certificate is not enough', async () => {
  const { page, errors, close } = await openAs('stranger');
  await page.getByText('no client certificate of a user').waitFor();
  assert.deepEqual(errors, []);
  await close();
});

/** What each view shows once it has loaded. */
const views = {
  cluster: 'A single member has no fault tolerance',
  'time/k/greeting': 'written at',
  sizes: 'Total',
  leases: 'kvorum l',
  log: 'put "greeting"',
  load: 'Memory',
  users: 'editor',
  quotas: 'Add quota',
};

/**
 * Edits a key and opens every view as root, with the methods that Playwright and Puppeteer share.
 * @param {any} page
 * @param {string} base
 * @param {string} [password] if the browser has no certificate
 */
async function useConsole(page, base, password) {
  const shows = (/** @type {string} */ text) =>
    until(`the page shows ${text}`, async () => {
      const shown = await page.evaluate(() => document.body.innerText);
      assert.ok(shown.includes(text), shown);
      return true;
    });
  const click = (/** @type {string} */ label) =>
    until(`${label} is clicked`, () =>
      page.evaluate((/** @type {string} */ label) => {
        const button = [...document.querySelectorAll('button')].find((b) => b.innerText === label);
        button?.click();
        return Boolean(button);
      }, label),
    );
  const key = `edited/${Date.now()}`;
  await page.goto(`${base}/console/#/keys/k/${key}`);
  if (password) {
    await shows('Password');
    await page.type('[name=name]', 'root');
    await page.type('[name=password]', password);
    await click('Sign in');
  }
  await shows(password ? 'root: sign out' : 'root (certificate)');
  await click('Create it');
  await page.waitForSelector('textarea');
  await page.type('textarea', 'typed');
  await click('Save');
  await shows('Saved.');
  assert.match(await run(`get ${key}`), /typed/);
  await run('put greeting hello');
  for (const [view, text] of Object.entries(views)) {
    await page.evaluate((/** @type {string} */ view) => (location.hash = `/${view}`), view);
    await page.waitForSelector(`kv-${view.split('/')[0]}`);
    await shows(text);
    assert.equal(await page.$('.failure'), null, view);
  }
}

test('every view works in Chromium with a certificate', slow, async () => {
  const { page, errors, close } = await openAs('root');
  await useConsole(page, origin);
  assert.deepEqual(errors, []);
  await close();
});

test('every view works in Chromium behind a proxy with a path prefix', async () => {
  const { page, errors, close } = await viewer.open(proxy.url, 'keys');
  await useConsole(page, proxy.url, 'secret');
  assert.deepEqual(errors, []);
  await close();
});

test('every view works in Firefox with a certificate, and behind the proxy', slow, async (t) => {
  const [ca, cert, key] = ['ca.crt', env.KVORUM_CERT, env.KVORUM_KEY].map((f) => join(cwd, f));
  const firefox = await launchFirefox(join(cwd, 'firefox'), { ca, cert, key });
  t.after(() => firefox.close());
  const page = await firefox.newPage();
  /** @type {unknown[]} */ const errors = [];
  page.on('pageerror', (error) => {
    // Behind the proxy, the page also tries the member's own URL, which requires the certificate.
    if (!String(error).includes('Cross-Origin Request Blocked')) errors.push(error);
  });
  await useConsole(page, origin);
  await useConsole(page, proxy.url, 'secret');
  assert.deepEqual(errors, []);
});
