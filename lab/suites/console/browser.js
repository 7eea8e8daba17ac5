/** Launches the browser for the tests. */
import { accessSync, constants, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { delimiter, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';

/**
 * Returns the first executable file: the preferred one, or one of some names on the PATH.
 * @param {string | undefined} preferred
 * @param {string[]} names
 */
export function findProgram(preferred, names) {
  const places = (process.env.PATH ?? '').split(delimiter);
  const all = names.flatMap((name) => places.map((place) => join(place, name)));
  return [preferred ?? '', ...all].find((file) => {
    try {
      accessSync(file, constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}

/**
 * Finds the installed browser: $CHROMIUM, or a build of Chromium on the PATH. The headless shell is
 * preferred, because it opens a page with less than half the CPU time of the full browser.
 */
export function findBrowser() {
  const names = ['chromium-headless-shell', 'chromium', 'chromium-browser', 'google-chrome'];
  const file = findProgram(process.env.CHROMIUM, names);
  if (file) return file;
  throw new Error(
    'no browser found: install chromium-headless-shell, or set $CHROMIUM to a browser',
  );
}

// When run as a script, print the browser that the tests use, or fail if there is none.
if (process.argv[1] === fileURLToPath(import.meta.url)) {
  try {
    console.log(findBrowser());
  } catch (error) {
    console.log(/** @type {Error} */ (error).message);
    process.exitCode = 1;
  }
}

export function launch() {
  return chromium.launch({
    executablePath: findBrowser(),
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
    ],
  });
}

/**
 * Collects the uncaught exceptions and console errors of a page.
 * @param {import('playwright-core').Page} page
 * @returns {string[]} a live list, which tests expect to stay empty
 */
export function collectErrors(page) {
  /** @type {string[]} */
  const out = [];
  page.on('pageerror', (error) => {
    console.error(error); // the test may time out before it checks the list
    out.push(String(error.stack ?? error));
  });
  page.on('console', (message) => {
    const refused = message.text().startsWith('Failed to load resource');
    if (message.type() === 'error' && !refused) out.push(message.text());
  });
  return out;
}

/**
 * Serves a directory and some in-memory pages on a free local port.
 * @param {string} folder
 * @param {Record<string, string>} pages
 * @returns {Promise<{url: string, close: () => void}>}
 */
export function serve(folder, pages) {
  const types = { '.js': 'text/javascript', '.css': 'text/css', '': 'text/html' };
  const server = createServer((request, response) => {
    const path = request.url ?? '/';
    const type = types[/** @type {'.js'} */ (extname(path))] ?? 'text/plain';
    response.setHeader('Content-Type', `${type}; charset=utf-8`);
    try {
      response.end(pages[path] ?? readFileSync(join(folder, path)));
    } catch {
      response.writeHead(404).end();
    }
  });
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => {
      const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
      resolve({ url: `http://127.0.0.1:${port}`, close: () => server.close() });
    });
  });
}
