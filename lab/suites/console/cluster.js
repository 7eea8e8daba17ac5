/**
 * A real cluster for tests, started with `kvorum up` from $KVORUM_BIN in a temporary directory.
 * With PAGE_FILES=live, the console's files are served from the repository instead of the binary,
 * which is useful while editing them.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { until } from './wait.js';

const here = (/** @type {string} */ path) => fileURLToPath(new URL(path, import.meta.url));
export const binary = resolve(process.env.KVORUM_BIN ?? here('../../../bin/kvorum'));
const folders = [
  here('../../../internal/api/console/page'),
  here('../../../internal/api/console/webui'),
];

/**
 * Each cluster has a block of ports to itself, so that test files can run concurrently. The blocks
 * lie below the ports of the Go tests and below the ephemeral ports, which an outgoing connection
 * could take while a member is down. The first half of a block is for `kvorum up`.
 */
const firstPort = 14_000;
const blockSize = 20;
const blocks = 300;

/** Reserves a block of ports by listening on its first port, until the listener is closed. */
export async function reservePorts() {
  for (let i = 0; i < blocks; i++) {
    const port = firstPort + blockSize * ((process.pid + i) % blocks);
    const lock = createServer().listen(port, '127.0.0.1').unref();
    if (await once(lock, 'listening').catch(() => null)) return { port, lock };
  }
  throw new Error(`no block of ports is free, starting at ${firstPort}`);
}

export class Cluster {
  folder = mkdtempSync(join(tmpdir(), 'console-'));
  /** @type {string[]} */ urls = [];
  /** @type {import('node:child_process').ChildProcess | undefined} */ #process;
  /** The members that a test has added. @type {import('node:child_process').ChildProcess[]} */
  #added = [];
  /** @type {import('node:net').Server | undefined} */ #portLock;
  #sparePort = 0;
  #end = () => [this.#process, ...this.#added].forEach((child) => child?.kill('SIGINT'));

  /**
   * Starts a cluster and resolves when all members are serving.
   * @param {object} [options]
   * @param {number} [options.nodes] a single member is faster, and never loses leadership
   * @param {boolean} [options.autopilot] off by default, because it would clear the tests' alarms
   * @param {Record<string, string>} [options.env] environment variables for the members
   */
  static async start({ nodes = 3, autopilot = false, env = {} } = {}) {
    const cluster = new Cluster();
    const { port, lock } = await reservePorts();
    cluster.#portLock = lock;
    cluster.#sparePort = port + blockSize / 2;
    // Screenshots show three members on the default ports.
    const layout = process.env.PICTURES ? [] : [`--nodes=${nodes}`, `--base-port=${port + 2}`];
    const args = ['up', '--dir', 'data', ...layout, `--autopilot=${autopilot}`];
    const up = spawn(binary, args, {
      cwd: cluster.folder,
      stdio: ['ignore', 'pipe', 'inherit'],
      env: { ...process.env, KVORUM_BCRYPT_COST: '4', ...env },
    });
    cluster.#process = up;
    process.once('exit', cluster.#end); // also if a test is interrupted
    let text = '';
    await new Promise((ready, failed) => {
      up.stdout.on('data', (part) => {
        text += part;
        if (text.includes('Ctrl-C')) ready(undefined);
      });
      up.on('exit', (status) =>
        failed(new Error(`kvorum up exited with status ${status}: ${text}`)),
      );
    });
    cluster.urls = [...text.matchAll(/^ {2}node\d+ +(\S+)/gm)].map((match) => match[1]);
    return cluster;
  }

  /**
   * Runs a kvorum command line in the cluster's directory.
   * @param {string} line
   */
  async run(line) {
    const args = line.replace(/^kvorum /, '').split(/ +/);
    if (args[0] === 'up' && !line.includes('--dir')) args.push('--dir', 'data');
    else if (args[0] !== 'up' && args[0] !== 'raftadmin' && !line.includes('--endpoints'))
      args.push('--endpoints', this.urls.join(','));
    return (await promisify(execFile)(binary, args, { cwd: this.folder })).stdout;
  }

  /**
   * Resumes paused members, and resolves when every member has a leader and a quorum again.
   * @param {string[]} names
   */
  async resume(...names) {
    await this.run(`kvorum up resume ${names.join(' ')}`);
    for (const url of this.urls)
      await until(`${url} is healthy`, async () => {
        const { health } = await (await fetch(`${url}/health`)).json();
        return health === 'true';
      });
  }

  /** Returns an unused port for a member that a test adds. */
  sparePort() {
    return this.#sparePort++;
  }

  /**
   * Runs a command shown by the console through a shell, in the cluster's directory.
   * @param {string} text
   */
  async paste(text) {
    const line = `kvorum() { "$KVORUM_BIN" "$@"; }\n${text}`,
      env = { ...process.env, KVORUM_BIN: binary };
    return (await promisify(execFile)('sh', ['-c', line], { cwd: this.folder, env })).stdout;
  }

  /**
   * Starts a new member with the command that the console shows, and resolves when it has exited.
   * @param {string} line
   */
  async join(line) {
    const args = line.replace('HOST:2379', `127.0.0.1:${this.sparePort()}`).split(' ');
    const cwd = mkdtempSync(join(this.folder, 'added-'));
    const member = spawn(binary, args.slice(1), { cwd, stdio: 'ignore' });
    this.#added.push(member);
    await once(member, 'exit');
  }

  /**
   * Posts a request to the JSON gateway of a member, by default the first.
   * @param {string} path
   * @param {any} body
   */
  async post(path, body, base = this.urls[0]) {
    const response = await fetch(base + path, { method: 'POST', body: JSON.stringify(body) });
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  }

  /**
   * @param {string} key
   * @param {string | Uint8Array} value
   */
  put(key, value) {
    const base64 = (/** @type {any} */ v) => Buffer.from(v).toString('base64');
    return this.post('/v3/kv/put', { key: base64(key), value: base64(value) });
  }

  /**
   * Generates reads and writes for some seconds, so that screenshots have data to show.
   * @param {number} seconds
   */
  async generateLoad(seconds) {
    if (!process.env.PICTURES) return;
    const names = ['orders', 'sessions', 'config'],
      end = Date.now() + seconds * 1000;
    for (let i = 0; Date.now() < end; i++) {
      const name = `${names[Math.floor(Math.random() ** 2 * 3)]}/${i % 500}`;
      await Promise.all([
        this.put(name, `{"number":${i}}`),
        this.post('/v3/kv/range', { key: btoa(name) }, this.urls[i % 3]),
        new Promise((done) => setTimeout(done, 20 + 15 * Math.sin(i / 40))),
      ]);
    }
  }

  async stop() {
    const up = this.#process;
    process.off('exit', this.#end);
    const running = this.#added.filter((m) => m.exitCode === null && m.kill('SIGKILL'));
    await Promise.all(running.map((m) => once(m, 'exit')));
    if (up && up.exitCode === null) {
      up.removeAllListeners('exit');
      const ended = new Promise((done) => up.once('exit', done));
      up.kill('SIGINT');
      await ended;
    }
    this.#portLock?.close();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/**
 * Serves the console's files from the repository if PAGE_FILES=live.
 * @param {import('playwright-core').BrowserContext} context
 */
export async function useLiveFiles(context) {
  if (process.env.PAGE_FILES !== 'live') return;
  const kinds = {
    js: 'text/javascript',
    css: 'text/css',
    svg: 'image/svg+xml',
    json: 'application/json',
  };
  await context.route(/\/console\/[\w/-]+\.(js|css|svg|json)$/, async (route) => {
    const name = new URL(route.request().url()).pathname.replace(/.*\/console\//, '');
    const file = folders.map((folder) => join(folder, name)).find(existsSync);
    if (!file) return route.continue();
    const contentType = kinds[/** @type {'js'} */ (name.split('.').pop())];
    await route.fulfill({ status: 200, contentType, body: readFileSync(file) });
  });
}
