/** Opens views of the console for tests. */
import { readFileSync } from 'node:fs';
import { collectErrors, launch } from './browser.js';
import { useLiveFiles } from './cluster.js';
import { timeout, until } from './wait.js';

/** The options of a test that `npm run quick` skips, because it costs much and catches little. */
export const slow = { skip: Boolean(process.env.QUICK) };

export class Viewer {
  /** @type {import('playwright-core').Browser} */ #browser;

  /** @param {import('playwright-core').Browser} browser */
  constructor(browser) {
    this.#browser = browser;
  }

  static async start() {
    return new Viewer(await launch());
  }

  /**
   * Opens a view by the part of its URL after #/.
   * @param {string} base a member's URL
   * @param {string} view
   * @param {import('playwright-core').BrowserContextOptions} [options]
   */
  async open(base, view, options = {}) {
    const context = await this.#browser.newContext({
      viewport: { width: 1180, height: 720 },
      reducedMotion: 'reduce',
      ...options,
    });
    await useLiveFiles(context);
    const page = await context.newPage();
    page.setDefaultTimeout(timeout);
    const errors = collectErrors(page);
    await page.goto(`${base}/console/#/${view}`);
    return { page, errors, close: () => context.close() };
  }

  close() {
    return this.#browser.close();
  }
}

/**
 * Like page.route, but resolves only when the page's requests are being intercepted. Chromium turns
 * interception on in the background, so a request that follows page.route at once can bypass it.
 * @param {import('playwright-core').Page} page
 * @param {Parameters<import('playwright-core').Page['route']>} args
 */
export async function intercept(page, ...args) {
  await page.route(...args);
  await page.route('**/intercepted', (route) => route.fulfill({ status: 204 }));
  await until('requests are intercepted', () =>
    page.evaluate(async () => (await fetch('intercepted')).status === 204),
  );
}

/**
 * Returns the command that a part of the page shows.
 * @param {import('playwright-core').Locator} part of the page
 * @param {RegExp} text
 */
export async function shownIn(part, text) {
  // The command reflects typed text after the next frame.
  await part.page().evaluate(() => new Promise((done) => requestAnimationFrame(done)));
  const copy = part.getByRole('button', { name: new RegExp(`^Copy: .*${text.source}`, 's') });
  return ((await copy.getAttribute('aria-label')) ?? '').replace('Copy: ', '');
}

/**
 * Returns the page's violations of the axe accessibility rules.
 * @param {import('playwright-core').Page} page
 * @param {string[]} [rules] the rules to check, instead of the default ones
 * @returns {Promise<{rule: string, where: string[]}[]>}
 */
export async function violationsOf(page, rules) {
  if (!(await page.evaluate(() => 'axe' in window)))
    await page.evaluate(readFileSync(new URL(import.meta.resolve('axe-core/axe.min.js')), 'utf8'));
  return page.evaluate(async (rules) => {
    const options = { resultTypes: ['violations'], runOnly: rules };
    const found = await /** @type {any} */ (window).axe.run(options);
    return found.violations.map((/** @type {any} */ v) => ({
      rule: v.help,
      where: v.nodes.map((/** @type {any} */ n) => `${n.html} ${n.failureSummary}`),
    }));
  }, rules);
}

/** The maximum screenshot height in pixels, and the time to wait for the expected cluster state. */
const tallest = 1100;
const settleTimeout = 60_000;

/**
 * Takes a screenshot for the documentation if $PICTURES names a directory. The image is cropped
 * below a complete panel.
 * @param {import('playwright-core').Page} page
 * @param {string} name
 * @param {'good' | 'bad'} [state] the cluster state to wait for; a busy machine may degrade it
 */
export async function screenshot(page, name, state = 'good') {
  if (!process.env.PICTURES) return;
  await page
    .locator(`.state.${state}`)
    .waitFor({ timeout: settleTimeout })
    .catch(() => console.log(`${name}.png: the cluster is not ${state}`));
  const { width, height } = page.viewportSize() ?? { width: 0, height: 0 };
  /** The bottom of the last complete panel that ends above the limit. */
  const endOf = (/** @type {number} */ most) =>
    page.evaluate((most) => {
      const all = document.querySelectorAll('main section, main p, main .problem, nav a');
      const parts = [...all].map((e) => e.getBoundingClientRect());
      const whole = (/** @type {number} */ y) =>
        y <= most && !parts.some((p) => p.top < y && p.bottom > y);
      return Math.max(...parts.map((p) => p.bottom).filter(whole));
    }, most);
  // Some panels grow with the window, so make it no taller than necessary.
  const wanted = Math.ceil(await endOf(Infinity)) + 13;
  await page.setViewportSize({ width, height: Math.min(Math.max(height, wanted), tallest) });
  const end = await endOf(tallest - 13);
  const clip = { x: 0, y: 0, width, height: Math.ceil(end + 13) };
  await page.screenshot({ path: `${process.env.PICTURES}/${name}.png`, clip });
  await page.setViewportSize({ width, height });
}
