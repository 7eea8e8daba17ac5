/**
 * The console's connection to the cluster. It polls the cluster status through one member, and fails
 * over to another member when that one stops responding or is cut off. It keeps no stream open;
 * see polled.js.
 *
 * Events: `change` when any state of the connection has changed; `signed` after a sign-in; `leave`
 * before a different user takes over; `stale` when the quorum is lost or regained; `revision` when
 * any key has changed; `write` after this page has sent a write, whatever its outcome; `moved`,
 * with a message as its detail, after the page has left a member that is cut off.
 */
import { basesOf, crossCheck, findQuorum } from './crosscheck.js';
import { fromText } from './keytext.js';

/**
 * @typedef {{id: string, connected: boolean, round_trip_ms: number, lost_messages: number}} Contact
 * @typedef {object} MemberView a member's status; see ../README.md
 * @property {string} id
 * @property {string} name
 * @property {string[]} peer_urls
 * @property {string[]} client_urls
 * @property {string} [data_dir]
 * @property {string} role
 * @property {string} [error]
 * @property {boolean} [direct] set if only the page, and not the current member, has reached it
 * @property {boolean} [partial] set before the cutover from etcd: the figures are unknown
 * @property {string} [runs] with partial, etcd or kvorum
 * @property {boolean} learner whether it is a non-voting member
 * @property {boolean} [auto_promote] whether the learner becomes a voter once it has caught up
 * @property {string} [replaces] the member that the learner will replace
 * @property {string} [version] the etcd API version
 * @property {string} [kvorum_version] not reported by older releases
 * @property {string} [leader]
 * @property {number} term
 * @property {number} committed_index
 * @property {number} applied_index
 * @property {number} lag
 * @property {number} revision
 * @property {Record<string, number>} disk
 * @property {Record<string, number>} rates
 * @property {Record<string, number>} load
 * @property {Contact[]} peers
 * @property {{recording: boolean, revision: number, time?: string, problem?: string}} [archive]
 * @property {import('./witness.js').Witness} [witness]
 * @property {boolean} [audit_log] not reported by older releases
 * @property {string[]} [conflicts] the names of the peers that have another history
 * @property {string} [rejecting] why the member rejects writes without an alarm
 */
/**
 * @typedef {object} ClusterView
 * @property {string} cluster_id
 * @property {string} version
 * @property {string} asked
 * @property {string} leader
 * @property {number} term
 * @property {import('./diagnosis.js').Health} [health] not reported by older releases
 * @property {MemberView[]} members
 * @property {{member: string, alarm: string}[]} alarms
 * @property {import('./witness.js').Witness} [witness] according to the leader, if there is one
 * @property {import('./autopilot.js').AutopilotView} [autopilot]
 * @property {boolean} [logical_clusters] whether the cluster has ever had one
 * @property {string[]} [rejecting_quotas] the prefixes, in base64
 */

/**
 * The cluster information that every user may see.
 * @typedef {object} Summary
 * @property {string} asked
 * @property {number} [revision] not reported by older releases
 * @property {boolean} majority
 * @property {{id: string, name: string, client_urls: string[]}[]} members
 * @property {{alarm: string}[]} [alarms] not reported by older releases
 * @property {import('./diagnosis.js').Verdict} [verdict] not reported by older releases
 * @property {boolean} [logical_clusters]
 * @property {string[]} [rejecting_quotas] the prefixes, in base64
 */

/**
 * @typedef {object} RequestOptions
 * @property {any} [body] makes the request a POST
 * @property {AbortSignal} [signal]
 * @property {(text: string) => void} [onProgress] for a response whose lines report progress
 */

/** How long a status request may take before the member is probed, and the timeout of the probe. */
const probeAfter = 500;
const probeTimeout = 1500;
/** The polling interval for the cluster status. */
const statusInterval = 700;
/** The polling interval and the timeout for /health, which needs a quorum. */
const healthInterval = 2000;
const healthTimeout = 3000;
/** The request timeout. It is longer than the member's own timeout for reaching a quorum. */
const requestTimeout = 15_000;
/** How long the quorum must be lost before writes are rejected without being sent. */
const quorumGrace = 2200;
/** How long a member may lack a quorum before the page leaves it. An election is shorter. */
const moveAfter = 1500;

/** The URL of the member that served the page, including any path prefix of a proxy. */
const home = new URL('..', location.href).href.replace(/\/$/, '');
/** The header that carries a cluster's fingerprint; see ../README.md. */
const clusterHeader = 'X-Kvorum-Cluster';
/** How long a member may take to revoke a token before the page signs out anyway. */
const signOutTimeout = 3000;

/** The request was not sent or not executed, because the address may belong to another cluster. */
class Unverified extends Error {}

/** A request that was rejected and not applied. */
export class RequestError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   * @param {boolean} [isInconclusive] whether a write may have been applied nevertheless; write
   *   then throws an UnknownOutcome instead
   */
  constructor(status, message, isInconclusive = false) {
    super(message);
    this.status = status;
    this.isInconclusive = isInconclusive;
  }
}

/** A write that may or may not have been applied. */
export class UnknownOutcome extends Error {}

const noMember = 'No member is responding.';
const notApplied = 'The request was not applied.';
const timedOut = 'The request timed out while waiting for a quorum.';

/** The HTTP statuses of a canceled request, an internal error, and the failures of a proxy. */
const inconclusiveStatuses = [408, 499, 500, 502, 504];

/** Maps server errors about availability and permissions to messages for the user. */
const explanations = /** @type {[RegExp, string][]} */ ([
  [/^(etcdserver: )?no leader/, `The member has no leader. ${notApplied}`],
  [/^etcdserver: request timed out|^no quorum answered in time[;:]/, timedOut],
  [/^etcdserver: leader changed/, 'The leader changed and the request was not applied. Try again.'],
  [
    /^etcdserver: mvcc: database space exceeded/,
    'The storage quota is exceeded and the request was not applied. See the Cluster tab to free space.',
  ],
  [
    /^(etcdserver: permission denied|permission denied: grant the user)/,
    'Permission denied: your roles do not allow this.',
  ],
]);

/**
 * Returns a message for the user. Errors thrown by the connection already have such a message.
 * After a RequestError nothing has changed; after an UnknownOutcome the user must check.
 * @param {any} error an Error, or the error text from a member
 * @returns {string}
 */
export function explain(error) {
  const text = String(error?.message ?? error);
  const [, explanation] = explanations.find(([pattern]) => pattern.test(text)) ?? [];
  return explanation ?? text.replace(/^etcdserver: /, '');
}

export class Connection extends EventTarget {
  /** The URL of the current member, and the URLs of all known members. */
  base = home;
  /** @type {string[]} */
  bases = [home];
  /** @type {ClusterView | null} */
  view = null;
  /** Replaces the view for users without the root role. @type {Summary | null} */
  summary = null;
  /** Why the view is missing or outdated; empty if it is current. */
  warning = '';
  /** Whether the user must sign in. There is then neither a view nor a summary. */
  locked = false;
  /**
   * The reason from the public /health endpoint, polled until the user signs in: '' if the cluster
   * is healthy, null if unknown.
   * @type {string | null}
   */
  healthReason = null;
  /** Whether the console may not modify data. It is true until the member has reported otherwise. */
  readOnly = true;
  hasSettings = false;
  /** The name of the logical cluster that this console shows, or ''. */
  logicalCluster = '';
  /** The user who has signed in with a password, or ''. */
  user = sessionStorage.getItem('user') ?? '';
  /** The user of the browser's client certificate, or ''. A sign-in takes precedence. */
  certificateUser = '';
  #token = sessionStorage.getItem('token') ?? '';
  /**
   * The encoded user name and password, kept until the page is reloaded. A member can verify them
   * locally, whereas a token expires and a new one requires a quorum.
   */
  #password = '';
  #polling = new AbortController();
  #restarted = false;
  /** Aborts the requests to the current member on failover. */
  #current = new AbortController();
  /** Whether no member responds. */
  #allDown = false;
  /** When the quorum was lost, or 0. */
  #lostSince = 0;
  /** Whether the user lacks the root role, which the cluster view requires. */
  #isNonRoot = false;
  /**
   * What the members that the current one cannot reach have reported.
   * @type {import('./crosscheck.js').CrossCheck | null}
   */
  #crossCheck = null;
  #isLookingAround = false;
  /** Counts the status updates received. */
  #updates = 0;
  /**
   * The ID of the member that responded at each URL, which may differ from its advertised URLs.
   * @type {Map<string, string>}
   */
  #memberAt = new Map();
  /** Identifies the cluster that served the page. @type {string[]} */
  #fingerprint = [];
  /** The URLs verified to belong to that cluster since their last failure. @type {Set<string>} */
  #verified = new Set();
  /** Whether the page's own address now leads to a different cluster. */
  #isReplaced = false;
  /** The pending token request, whose token a sign-out must also revoke. @type {Promise<any>} */
  #signingIn = Promise.resolve();

  /** The current member's URL for use in commands, which cannot use a proxy's path prefix. */
  get endpoint() {
    if (new URL(this.base).pathname === '/') return this.base;
    const known = this.view ?? this.summary;
    return known?.members.find((m) => m.id === known.asked)?.client_urls[0] ?? this.base;
  }

  /** Follows the cluster status for as long as the page is open. */
  async follow() {
    void this.#loadSettings();
    if (this.user) void this.#dropUnneededUser();
    document.addEventListener('visibilitychange', () => this.#restart());
    void this.#usePreload();
    for (let silent = 0; ;) {
      if (document.hidden) await once(document, 'visibilitychange');
      const before = this.#updates;
      const why = await this.#pollStatus().catch((error) => error);
      if (this.#restarted) {
        this.#restarted = false;
        continue;
      }
      if (why instanceof RequestError && (why.status === 401 || why.status === 403)) {
        const wasNonRoot = this.#isNonRoot;
        this.#isNonRoot = why.status === 403 && !wasNonRoot;
        if (this.#isNonRoot) continue;
        if (why.status === 401) this.#lock();
        this.warning = this.locked ? '' : why.message;
        this.#changed();
        const signed = new AbortController();
        if (this.locked) void this.#pollHealth(signed.signal);
        await once(this, 'signed');
        signed.abort();
        this.#restarted = false;
        continue;
      }
      silent = this.#updates === before ? silent + 1 : 1;
      const lost = this.nameOf(this.base);
      this.#failOver();
      const left = silent < this.bases.length;
      this.#allDown = !left;
      this.warning = left
        ? `${lost} is not responding. Switching to ${this.nameOf(this.base)}.`
        : this.#isReplaced
          ? 'This address now leads to a different cluster. The data shown is outdated: reload the page.'
          : 'No member is responding. The data shown is outdated.';
      this.#changed();
      if (!left) await pause(500);
    }
  }

  /** Names the store if its machines also have others, and is '' otherwise. */
  get storeName() {
    if (this.logicalCluster) return `logical cluster ${this.logicalCluster}`;
    return (this.view ?? this.summary)?.logical_clusters ? 'root cluster' : '';
  }

  /** Loads the console's settings, and retries until it has a valid response. */
  async #loadSettings() {
    for (;;) {
      const settings = await fetch('settings.json', { signal: AbortSignal.timeout(requestTimeout) })
        .then((response) => (response.ok ? response.json() : null))
        .catch(() => null);
      if (typeof settings?.read_only === 'boolean') {
        [this.readOnly, this.hasSettings] = [settings.read_only, true];
        this.logicalCluster = settings.logical_cluster ?? '';
        this.certificateUser = settings.certificate_user ?? '';
        return this.#changed();
      }
      await pause(healthInterval);
    }
  }

  /** Discards a stored sign-in if authentication has been disabled since. Drafts are kept. */
  async #dropUnneededUser() {
    await this.known();
    const accounts = await this.read('/console/v1/users').catch(() => null);
    if (accounts?.enabled !== false) return;
    this.user = this.#password = ''; // first, because a change of the user reloads the page
    this.#setUser('', '');
  }

  /** Waits until the cluster status is known, or is known to be unavailable to this user. */
  async known() {
    while (!this.view && !this.summary && !this.warning && !this.locked) await once(this, 'change');
  }

  /** Uses the status that index.html preloads, which arrives as early as the scripts. */
  async #usePreload() {
    if (this.#token) return; // the preload was sent without the token
    const response = await fetch(`${home}/console/v1/cluster`).catch(() => null);
    if (!response?.ok) return;
    const view = await response.json();
    if (!this.view) this.#setView(view); // otherwise the first poll was faster
  }

  /** Aborts the polling so that it starts again, without counting that as a failure. */
  #restart() {
    this.#restarted = true;
    this.#isNonRoot = false; // the user may have changed
    this.#polling.abort();
  }

  /** Requires a sign-in and discards the cluster data, which can no longer be kept up to date. */
  #lock() {
    if (this.locked) return;
    this.locked = true;
    this.view = this.summary = this.healthReason = null;
    this.#crossCheck = null;
    this.#restart(); // the pending request may belong to the previous user
    this.#changed();
  }

  /**
   * Polls the public /health endpoint while the page is visible, until the user signs in.
   * @param {AbortSignal} signed
   */
  async #pollHealth(signed) {
    for (let silent = 0; !signed.aborted;) {
      if (document.hidden) await once(document, 'visibilitychange');
      const signal = AbortSignal.any([signed, AbortSignal.timeout(healthTimeout)]);
      const response = await this.send(this.base, '/health', { signal })
        .then((a) => a.json())
        .catch(() => null);
      if (signed.aborted) return;
      silent = response ? 0 : silent + 1;
      this.healthReason = response?.reason ?? (silent < this.bases.length ? null : 'silent');
      if (!response) this.#failOver();
      this.#changed();
      if (response || this.healthReason) await pause(healthInterval);
    }
  }

  /** @param {string} base */
  nameOf(base) {
    const id = this.#memberAt.get(base);
    const member = (this.view ?? this.summary)?.members.find(
      (m) => m.id === id || m.client_urls.some((url) => sameAddress(url, base)),
    );
    return member?.name || new URL(base).host;
  }

  /** Polls the status through the current member until that member stops responding. */
  async #pollStatus() {
    const control = (this.#polling = new AbortController()),
      { signal } = control;
    for (;;) {
      const isRoot = !this.#isNonRoot;
      const body = (isRoot && this.#crossCheck) || undefined;
      const path = body ? 'cross-check' : isRoot ? 'cluster?prompt' : 'members';
      const answered = new AbortController();
      void watchdog(this.base, answered.signal).then((isDown) => isDown && control.abort());
      const status = await this.#request(this.base, `/console/v1/${path}`, {
        body,
        signal,
      }).finally(() => answered.abort());
      this.locked = false;
      if (isRoot) this.#setView(status);
      else this.#record(status.members, () => ([this.view, this.summary] = [null, status]));
      void this.#lookAround();
      await pause(statusInterval, signal);
      signal.throwIfAborted();
    }
  }

  /** Checks the current member's view against the others, and leaves a member that is cut off. */
  async #lookAround() {
    if (this.#isLookingAround) return;
    this.#isLookingAround = true;
    const { base, view } = this;
    const isStuck = !this.hasQuorum && Date.now() - this.#lostSince >= moveAfter;
    const better = isStuck && (await findQuorum(this));
    const check = !better && view ? await crossCheck(this, view) : null;
    this.#isLookingAround = false;
    if (base !== this.base) return;
    this.#crossCheck = check;
    if (!better || this.hasQuorum) return;
    const [from, to] = [this.nameOf(base), this.nameOf(better)];
    const detail = `${from} is partitioned. The console now uses ${to}.`;
    this.#use(better);
    this.#restart();
    this.dispatchEvent(new CustomEvent('moved', { detail }));
  }

  /** The current member's revision, or 0 if it is not known. */
  get revision() {
    const { view, summary } = this;
    return view?.members.find((m) => m.id === view.asked)?.revision ?? summary?.revision ?? 0;
  }

  /** Whether the current member has a leader and a quorum, as far as is known. */
  get hasQuorum() {
    const { view, summary } = this;
    if (!view) return summary?.majority ?? true;
    return view.leader !== '' && view.health?.serving !== false;
  }

  /** States the loss of the quorum. The current member cannot know whether the others have one. */
  get noQuorum() {
    return `${this.nameOf(this.base)} has no quorum.`;
  }

  /** Why no write can succeed now, or ''. */
  get writeBlocker() {
    if (this.#allDown) return noMember;
    return this.hasQuorum ? '' : this.noQuorum;
  }

  /** Why no value can be stored now, although a deletion may succeed, or ''. */
  get putBlocker() {
    const alarm = (this.view ?? this.summary)?.alarms?.[0]?.alarm;
    return alarm ? `The cluster rejects writes until its ${alarm} alarm is cleared.` : '';
  }

  /** Whether reads must be served locally, because there is no quorum. */
  get stale() {
    return !this.hasQuorum;
  }

  /** @param {ClusterView} view */
  #setView(view) {
    view.members.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
    this.#record(view.members, () => {
      this.view = view;
      this.summary = null;
    });
  }

  /**
   * Records a status update from the current member.
   * @param {{client_urls: string[]}[]} members
   * @param {() => void} note
   */
  #record(members, note) {
    const { stale, revision } = this;
    note();
    this.#memberAt.set(this.base, (this.view ?? this.summary)?.asked ?? '');
    this.#updates++;
    this.#allDown = false;
    this.#lostSince = this.hasQuorum ? 0 : this.#lostSince || Date.now();
    this.warning = '';
    this.bases = [...new Set([home, ...members.flatMap(basesOf)])];
    if (this.stale !== stale) this.dispatchEvent(new Event('stale'));
    if (this.revision !== revision) this.dispatchEvent(new Event('revision'));
    this.#changed();
  }

  #failOver() {
    this.#verified.delete(this.base);
    const others = this.bases.filter((base) => !sameAddress(base, this.base));
    const after = this.bases.indexOf(this.base) + 1;
    const next = this.bases.slice(after).find((base) => others.includes(base)) ?? others[0];
    if (next) this.#use(next);
  }

  /** Switches to another member. @param {string} base */
  #use(base) {
    this.base = base;
    this.#crossCheck = null;
    this.#current.abort();
    this.#current = new AbortController();
  }

  #changed() {
    this.dispatchEvent(new Event('change'));
  }

  /** @returns {Record<string, string>} */
  #headers() {
    if (this.#password) return { Authorization: `Basic ${this.#password}` };
    return this.#token ? { Authorization: `Bearer ${this.#token}` } : {};
  }

  /**
   * Sends a read-only request, and tries the other members if the current one does not respond.
   * @param {string} path
   * @param {RequestOptions} [options]
   * @returns {Promise<any>}
   */
  async read(path, options = {}) {
    const first = this.base;
    for (const base of [first, ...this.bases.filter((b) => b !== first)]) {
      try {
        return await this.#request(base, path, options);
      } catch (error) {
        if (error instanceof RequestError || options.signal?.aborted) throw error;
      }
    }
    throw new Error(noMember);
  }

  /**
   * Sends a read-only request to one member.
   * @param {string} base
   * @param {string} path
   * @param {number} timeout in milliseconds
   * @param {any} [body]
   * @returns {Promise<any>}
   */
  readAt(base, path, timeout, body) {
    return this.#request(base, path, { body, signal: AbortSignal.timeout(timeout) });
  }

  /**
   * Sends a write request once. Without a quorum it fails here, because a member would block.
   * @param {string} path
   * @param {any} body
   * @param {RequestOptions} [options]
   * @returns {Promise<any>}
   */
  async write(path, body, options) {
    while (!this.hasQuorum && Date.now() - this.#lostSince < quorumGrace) await pause(100);
    if (this.writeBlocker) throw new RequestError(503, `${this.writeBlocker} ${notApplied}`);
    try {
      return await this.#request(this.base, path, { ...options, body });
    } catch (error) {
      if (error instanceof Unverified) throw new RequestError(503, `${noMember} ${notApplied}`);
      if (error instanceof RequestError && !error.isInconclusive) throw error;
      const why =
        error instanceof RequestError ? sentence(error.message) : 'The response was lost.';
      throw new UnknownOutcome(`${why} The request may have been applied: check before you retry.`);
    } finally {
      this.dispatchEvent(new Event('write'));
    }
  }

  /**
   * @param {string} base
   * @param {string} path
   * @param {RequestOptions} options
   * @returns {Promise<any>}
   */
  async #request(base, path, { body, signal, onProgress }) {
    // The JSON gateway ignores client certificates, but the console's copy of it accepts them.
    const isAnonymousGateway = path.startsWith('/v3/') && !this.user && base === home;
    if (isAnonymousGateway && this.certificateUser)
      return this.#request(base, `/console${path}`, { body, signal });
    // A request with progress can take minutes. A failover still ends it if its member hangs.
    const signals = onProgress ? [] : [AbortSignal.timeout(requestTimeout)];
    if (signal) signals.push(signal);
    if (base === this.base) signals.push(this.#current.signal);
    const response = await this.send(base, path, {
      method: body === undefined ? 'GET' : 'POST',
      headers: this.#headers(),
      body: body === undefined ? undefined : JSON.stringify(body),
      signal: AbortSignal.any(signals),
    });
    if (!response.ok) {
      const rejection = await errorOf(response);
      const lacksUser = /user name is empty/.test(rejection.message);
      if (lacksUser && isAnonymousGateway) {
        // The settings have not arrived yet, or authentication was enabled after they did.
        await this.#loadSettings();
        if (this.certificateUser) return this.#request(base, path, { body, signal });
      }
      // Another member may be cut off, and may therefore not know the user or the token.
      if (base === this.base && (rejection.status === 401 || lacksUser)) this.#lock();
      throw rejection;
    }
    return onProgress ? readProgress(response, onProgress) : response.json();
  }

  /**
   * Sends a request, but only if the address belongs to this cluster. From the browser's machine,
   * an advertised address may lead elsewhere, for example if the page was loaded through a tunnel.
   * @param {string} base
   * @param {string} path
   * @param {RequestInit & {headers?: Record<string, string>}} options
   */
  async send(base, path, options) {
    await this.#verify(base, options.signal);
    // The member checks the header too, because another cluster may have taken over the address.
    const headers = { ...options.headers, [clusterHeader]: this.#fingerprint.join() };
    // Without no-store, identical requests from several windows wait for each other in the cache.
    const init = { ...options, headers, cache: /** @type {const} */ ('no-store') };
    const response = await fetch(base + path, init).catch((error) => {
      if (!options.signal?.aborted) this.#verified.delete(base);
      throw error;
    });
    if (response.headers.has(clusterHeader)) this.#identify(base, response);
    return response;
  }

  /**
   * Checks which cluster responds at an address, without sending credentials.
   * @param {string} base
   * @param {AbortSignal | null} [signal]
   */
  async #verify(base, signal) {
    if (this.#verified.has(base)) return;
    const response = await fetch(`${base}/version`, { signal, cache: 'no-store' }).catch(
      () => null,
    );
    if (!response?.ok) throw new Unverified(noMember);
    await response.text().catch(() => '');
    this.#identify(base, response);
  }

  /**
   * Throws unless the response is from this cluster, that is, its fingerprint shares a member with
   * the last known fingerprint.
   * @param {string} base
   * @param {Response} response
   */
  #identify(base, response) {
    const theirs = response.headers.get(clusterHeader)?.split(',') ?? [];
    const isFirst = base === home && this.#fingerprint.length === 0;
    const isOurs = isFirst || theirs.some((member) => this.#fingerprint.includes(member));
    if (base === home) this.#isReplaced = !isOurs;
    if (isOurs) {
      this.#fingerprint = theirs;
      this.#verified.add(base);
      return;
    }
    this.#verified.delete(base);
    if (base !== home) this.bases = this.bases.filter((other) => other !== base);
    throw new Unverified(`${new URL(base).host} is not a member of this cluster.`);
  }

  /**
   * @param {string} name
   * @param {string} password
   */
  async signIn(name, password) {
    this.#password = btoa(fromText(`${name}:${password}`));
    try {
      await this.read('/console/v1/children?limit=1&stale=1');
    } catch (error) {
      // 403 means that the credentials are valid but do not allow reading all keys.
      if (!(error instanceof RequestError && error.status === 403)) {
        this.#password = '';
        throw error;
      }
    }
    // Get a token, which survives a reload. The page reloads at once if the user has changed.
    const old = this.#token;
    const asked = this.write('/console/v1/sign-in', { name, password }).catch(() => ({}));
    this.#signingIn = asked;
    if (this.#isOther(name)) await this.#revoke(old);
    this.#setUser(name, this.#isOther(name) ? ((await asked).token ?? '') : '');
    const { token } = await asked;
    if (token && this.user === name) this.#keepToken(token);
  }

  /** Whether a different user was signed in before. @param {string} name */
  #isOther(name) {
    const current = this.user || this.certificateUser;
    return current !== '' && current !== name;
  }

  /** @param {string} token */
  #keepToken(token) {
    this.#token = token;
    sessionStorage.setItem('token', token);
  }

  /**
   * Revokes a token on all members, and returns whether it is now known to be invalid.
   * @param {string} token
   */
  async #revoke(token) {
    if (!token) return true;
    const options = { body: { token }, signal: AbortSignal.timeout(signOutTimeout) };
    return this.read('/console/v1/sign-out', options).then(
      () => true,
      (error) => error instanceof RequestError && error.status === 401,
    );
  }

  async signOut() {
    const pending = await Promise.race([this.#signingIn, pause(signOutTimeout)]);
    if (!(await this.#revoke(pending?.token ?? this.#token)))
      alert('The cluster could not revoke your token. The token stays valid until it expires.');
    this.forgetUser();
  }

  /** Discards the user's credentials and data, without revoking the token. */
  forgetUser() {
    this.view = this.summary = null;
    this.#password = '';
    this.#restart();
    this.#setUser('', '');
  }

  /**
   * @param {string} name
   * @param {string} token
   */
  #setUser(name, token) {
    const other = this.#isOther(name);
    this.user = name;
    this.#keepToken(token);
    sessionStorage.setItem('user', name);
    // Reload, so that the next user inherits none of the previous user's data.
    if (other) {
      sessionStorage.removeItem('edits'); // also if no view has loaded drafts.js
      this.dispatchEvent(new Event('leave'));
      return location.reload();
    }
    this.locked = false;
    this.dispatchEvent(new Event('signed'));
    this.#changed();
  }
}

/**
 * @param {EventTarget} target
 * @param {string} type
 * @param {AbortSignal} [signal] stops waiting; the promise then never resolves
 */
export const once = (target, type, signal) =>
  new Promise((done) => target.addEventListener(type, done, { once: true, signal }));

/**
 * Waits for some milliseconds, or until the signal is aborted.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
const pause = (ms, signal) =>
  new Promise((done) => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', end);
      done();
    };
    const timer = setTimeout(end, signal?.aborted ? 0 : ms);
    signal?.addEventListener('abort', end);
  });

/**
 * Probes a member while a request to it is pending, and returns whether the member is down.
 * @param {string} base
 * @param {AbortSignal} answered aborted when the request has ended
 */
async function watchdog(base, answered) {
  for (;;) {
    await pause(probeAfter, answered);
    if (answered.aborted) return false;
    // The request may only be queued behind those of other windows. Browsers use separate
    // connections for requests without credentials, but a client certificate needs credentials.
    const signal = AbortSignal.any([answered, AbortSignal.timeout(probeTimeout)]);
    const probes = /** @type {RequestCredentials[]} */ (['omit', 'same-origin']).map(
      (credentials) => fetch(`${base}/version`, { signal, credentials, cache: 'no-store' }),
    );
    if (!(await Promise.any(probes).catch(() => null))) return !answered.aborted;
  }
}

/**
 * Reads a response with a JSON object on each line, and returns the first that is not progress.
 * @param {Response} response
 * @param {(text: string) => void} onProgress
 */
async function readProgress(response, onProgress) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; ;) {
    const chunk = await reader?.read();
    if (!chunk || chunk.done) throw new Error('The response is incomplete.');
    const lines = (rest + chunk.value).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines.map((text) => JSON.parse(text))) {
      if (!line.progress) return line;
      onProgress(line.progress);
    }
  }
}

/** Ends a text with a period. @param {string} text */
export const sentence = (text) => text.replace(/\.?$/, '.');

/** @param {Response} response */
async function errorOf(response) {
  const { status, statusText } = response;
  const text = await response.text();
  let body;
  try {
    body = JSON.parse(text);
  } catch {
    // A proxy's error page says nothing about what the member behind the proxy has done.
    const isPlain = response.headers.get('Content-Type')?.startsWith('text/plain');
    const message = (isPlain && text.trim()) || `HTTP status ${status} ${statusText}`.trim();
    return new RequestError(status, message, status >= 500);
  }
  // For etcd's clients, a prefix quota has the message of the storage quota. The details differ.
  const quota = body.details?.[0]?.violations?.[0]?.description;
  if (quota) return new RequestError(status, `Rejected: ${quota}. See the Quotas tab.`);
  const message = explain(body.message ?? body.error ?? text);
  const isInconclusive = message === timedOut || inconclusiveStatuses.includes(status);
  return new RequestError(status, message, isInconclusive);
}

/**
 * Whether two URLs have the same origin, treating localhost and 127.0.0.1 as equal.
 * @param {string} a
 * @param {string} b
 */
function sameAddress(a, b) {
  const plain = (/** @type {string} */ url) =>
    new URL(url).origin.replace('//localhost:', '//127.0.0.1:');
  return URL.canParse(a) && URL.canParse(b) && plain(a) === plain(b);
}

export const connection = new Connection();
