/**
 * The dialogs that return a prefix to a moment, or revert revisions. The member plans and applies
 * both with the code of `kvorum undo`.
 */
import { actionButton } from './action.js';
import { counted } from './admin.js';
import { withArguments } from './commands.js';
import { UnknownOutcome, connection, sentence } from './connection.js';
import { checkbox, confirmAction, consequence, field } from './dialog.js';
import { h } from './element.js';
import { printable, show } from './keytext.js';
import { clusterNow, parsePast, shown } from './moments.js';
import { command, failure, quote } from './parts.js';
import { renderChanges, renderCounts, renderWarning } from './subtree.js';

/** @typedef {import('./dialog.js').Values} Values */
/** @typedef {{revert?: string, revision?: number, time?: Date, selects_keys?: boolean}} Target */
/** @typedef {{id: string, prefix: string, began: string}} Unfinished */
/**
 * @typedef {object} Result see ../README.md
 * @property {number} revision
 * @property {number} [past_revision]
 * @property {{create?: number, update?: number, delete?: number}} counts
 * @property {Record<string, number>} skipped by reason
 * @property {Record<string, string[]>} skipped_keys the first for each reason, in base64
 * @property {number} transactions
 * @property {import('./subtree.js').Change[]} changes
 * @property {boolean} [compacts]
 * @property {number} applied
 * @property {string} [revert]
 * @property {string} [error]
 * @property {boolean} [unknown]
 * @property {string} [resume]
 * @property {string} [warning]
 * @property {{commands: string[], direct?: string}} [kubernetes] the remedies for the error
 */

const path = '/console/v1/undo';

/**
 * @param {string} prefix
 * @param {number} revision the initial moment, or 0
 */
export const restorePrefix = (prefix, revision) =>
  undo(prefix, {
    title: `Restore ${show(prefix)}`,
    action: 'Restore keys',
    to: revision ? String(revision) : '',
    target: async ({ to }) => parsePast(to, await clusterNow()),
  });

/**
 * @param {string} name a key
 * @param {number} revision
 */
export const restoreKey = (name, revision) =>
  undo(name, {
    title: `Restore ${show(name)} to revision ${revision}`,
    action: 'Restore',
    isKey: true,
    target: () => ({ revision, selects_keys: true }),
  });

/**
 * @param {string} prefix
 * @param {string} revert revisions, such as 7-9
 */
export const revertChanges = (prefix, revert) =>
  undo(prefix, {
    title: `Revert revision ${revert} under ${show(prefix)}`,
    action: 'Revert',
    target: () => ({ revert }),
  });

/** The preview of an undo, which is valid only for the inputs with which it was loaded. */
class Preview {
  /** @type {Result | null} */ result = null;
  /** @type {any} */ error = null;
  /** The time to return to, whose date may be implicit. @type {Date | undefined} */ time;
  /** @type {Result['kubernetes']} */ kubernetes;
  progress = 'Comparing…';
  /** The request that applies exactly this preview. @type {Record<string, any>} */
  request = {};
  aborter = new AbortController();

  /** @param {Values} values */
  constructor({ to, leased, resume }) {
    this.inputs = { to, leased, resume };
  }

  /** @param {Values} values */
  matches({ to, leased }) {
    return to === this.inputs.to && leased === this.inputs.leased;
  }

  /**
   * @param {string} prefix
   * @param {(values: Values) => Target | Promise<Target>} target
   * @param {() => void} update
   */
  async load(prefix, target, update) {
    const onProgress = (/** @type {string} */ text) => {
      this.progress = text;
      update();
    };
    try {
      const { leased, resume } = this.inputs;
      const fields = resume ? { resume } : { prefix: btoa(prefix), include_leased: leased };
      const selected = resume ? {} : await target(this.inputs);
      const body = { ...fields, ...selected };
      /** @type {Result} */
      const result = await connection.read(path, { body, onProgress, signal: this.aborter.signal });
      this.kubernetes = result.kubernetes;
      if (result.error) throw new Error(sentence(result.error));
      const { revision: seen, past_revision: revision } = result;
      const { revert, selects_keys } = selected;
      this.request = { ...fields, revert, selects_keys, revision, seen, apply: true };
      this.result = result;
      this.time = selected.time;
    } catch (error) {
      this.error = error;
    }
    update();
  }

  get total() {
    return Object.values(this.result?.counts ?? {}).reduce((sum, n) => sum + n, 0);
  }

  /** @param {(revert: string) => string} revertCommand */
  render(revertCommand) {
    const { result, total, kubernetes } = this;
    if (kubernetes) return [failure(this.error), renderKubernetesAdvice(kubernetes, revertCommand)];
    if (!result) return failure(this.error) || h('p', { class: 'note' }, this.progress);
    const { create = 0, update = 0, delete: deleted = 0 } = result.counts;
    return [
      this.time && h('p', null, `As of ${shown(this.time)}, revision ${result.past_revision}:`),
      total > 0 && renderCounts({ created: create, updated: update, deleted }, result.transactions),
      result.compacts && consequence('The cluster will compact its history to make room.'),
      renderWarning(result.warning),
      renderSkipped(result),
      total > 0 && renderChanges(result.changes, total),
    ];
  }
}

/**
 * Renders the commands that replace an undo of Kubernetes objects.
 * @param {NonNullable<Result['kubernetes']>} advice
 * @param {(revert: string) => string} revertCommand
 */
const renderKubernetesAdvice = ({ commands, direct }, revertCommand) => [
  direct && [
    h('p', null, 'Some objects were changed directly in the store. If that was the mistake, run:'),
    command(revertCommand(direct)),
  ],
  h('p', null, 'To review and restore Kubernetes objects through the API server, run:'),
  commands.map((line) => command(`${line} ${quote(`--etcd-servers=${connection.endpoint}`)}`)),
];

/** The undos that were interrupted on this member, and whose keys overlap a prefix. */
class UnfinishedUndos {
  /** @type {Unfinished[]} */ plans = [];
  /** @type {any} */ error = null;
  isStale = true;

  /** @param {string} prefix */
  constructor(prefix) {
    this.prefix = prefix;
  }

  async #load() {
    this.isStale = false;
    try {
      /** @type {{plans: Unfinished[]}} */
      const { plans } = await connection.read(`${path}-plans`);
      const overlaps = (/** @type {string} */ other) =>
        other.startsWith(this.prefix) || this.prefix.startsWith(other);
      this.plans = plans.filter((plan) => overlaps(atob(plan.prefix)));
      this.error = null;
    } catch (error) {
      this.error = error;
    }
  }

  /** @param {Unfinished} plan */
  async #discard({ id, prefix }) {
    await confirmAction({
      title: `Discard the undo of ${show(atob(prefix))}`,
      action: 'Discard undo',
      danger: true,
      body: () => consequence('After a compaction, its plan may be the only copy of the values.'),
      run: () => connection.write(path, { resume: id, discard: true }, { onProgress() {} }),
    });
    await this.#load();
  }

  /**
   * @param {() => void} update
   * @param {(id: string) => void} select previews the rest of an undo
   */
  render(update, select) {
    if (this.isStale) void this.#load().then(update);
    const blocker = connection.writeBlocker;
    const renderPlan = (/** @type {Unfinished} */ plan) => [
      consequence(
        `The undo of ${show(atob(plan.prefix))} that began at ${shown(new Date(plan.began))} ` +
          'is unfinished.',
      ),
      h(
        'div',
        { class: 'bar' },
        actionButton('Preview the rest', { onclick: () => select(plan.id), blocker }),
        actionButton('Discard…', { onclick: () => void this.#discard(plan).then(update), blocker }),
      ),
    ];
    return (
      (this.error || this.plans.length > 0) &&
      h(
        'div',
        { key: 'unfinished', class: 'stack' },
        failure(this.error),
        this.plans.map(renderPlan),
      )
    );
  }
}

/**
 * @param {string} prefix
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.action
 * @param {boolean} [options.isKey] whether prefix is a single key
 * @param {string} [options.to] the initial text of the moment's field, if there is one
 * @param {(values: Values) => Target | Promise<Target>} options.target
 */
async function undo(prefix, { title, action, isKey = false, to, target }) {
  const commandWith = (/** @type {string} */ flags, /** @type {boolean} */ leased) =>
    undoCommand(prefix, isKey ? flags : `--prefix ${flags}`, leased);
  /** @type {Preview | null} */ let preview = null;
  const current = (/** @type {Values} */ values) => (preview?.matches(values) ? preview : null);
  const load = (/** @type {Values} */ values, /** @type {() => void} */ update) => {
    preview?.aborter.abort();
    preview = new Preview(values);
    void preview.load(prefix, target, update);
    update();
  };
  const unfinished = new UnfinishedUndos(prefix);
  let startsAtOnce = to !== '';
  await confirmAction({
    title,
    action,
    danger: true,
    cancelable: true,
    values: { to, leased: false, resume: '' },
    body(values, update, clearOutcome) {
      if (startsAtOnce) load(values, update);
      startsAtOnce = false;
      const select = (/** @type {string} */ resume) => {
        values.resume = resume;
        clearOutcome();
        load(values, update);
      };
      return [
        unfinished.render(update, select),
        to !== undefined &&
          field(values, 'to', 'Revision or time', { placeholder: '14:03, or 2026-12-20 14:03' }),
        checkbox(values, 'leased', 'Include keys with a lease, such as locks'),
        h(
          'div',
          { key: 'load', class: 'bar' },
          actionButton('Preview changes', {
            onclick: () => select(''),
            blocker: connection.writeBlocker,
          }),
        ),
        h(
          'div',
          { key: 'preview', class: 'stack', 'aria-live': 'polite' },
          current(values)?.render((revert) => commandWith(`--revert ${revert}`, values.leased)),
        ),
      ];
    },
    command(values) {
      const { revert, revision, seen, resume } = current(values)?.request ?? {};
      const flags = `${revert ? `--revert ${revert}` : `--to ${revision}`} --seen ${seen}`;
      return seen && !resume ? commandWith(flags, values.leased) : '';
    },
    confirmation(values) {
      const total = current(values)?.total ?? 0;
      return total > 1 ? String(total) : '';
    },
    blocker(values) {
      if (current(values)?.kubernetes) return 'This would damage Kubernetes.';
      if (!current(values)?.result) return 'Preview the changes first.';
      // Applying an empty rest removes its plan.
      return current(values)?.total === 0 && !values.resume && 'There is nothing to change.';
    },
    run(values, onProgress, signal) {
      const { request, total } = /** @type {Preview} */ (current(values));
      return apply(request, total, { onProgress, signal }).finally(() => {
        preview = null;
        unfinished.isStale = true; // a failure leaves a plan
      });
    },
    result: (/** @type {Result} */ result, { leased }) => [
      h('p', null, `Changed ${counted(result.applied, 'key')}.`),
      renderSkipped(result),
      result.revert && [
        h('p', { class: 'note' }, 'To undo this, revert it in the list of changes.'),
        command(commandWith(`--revert ${result.revert}`, leased)),
      ],
    ],
  });
  /** @type {Preview | null} */ (preview)?.aborter.abort();
}

/**
 * @param {object} request
 * @param {number} total
 * @param {{onProgress: (text: string) => void, signal: AbortSignal}} options
 * @returns {Promise<Result>}
 */
async function apply(request, total, { onProgress, signal }) {
  let progress = '';
  const record = (/** @type {string} */ text) => {
    progress = text;
    onProgress(text);
  };
  /** @type {Result} */
  const result = await connection
    .write(path, request, { onProgress: record, signal })
    .catch((error) => {
      // Before its first line of progress, the member may have applied all or nothing.
      if (!(error instanceof UnknownOutcome) || !(progress || signal.aborted)) throw error;
      const cause = signal.aborted ? 'The dialog was closed' : 'The connection was lost';
      throw new UnknownOutcome(
        `${cause}, so the undo may have stopped half way${progress && ` (${progress})`}. ` +
          'The member that ran it has saved the rest, and offers it in this dialog.',
      );
    });
  if (!result.error) return result;
  const text =
    `Stopped after ${result.unknown ? 'at least ' : ''}${result.applied} of ` +
    `${counted(total, 'key')}: ${sentence(result.error)}` +
    (result.resume ? ' The member has saved the rest.' : '');
  throw result.unknown ? new UnknownOutcome(text) : new Error(text);
}

/**
 * Returns a `kvorum undo` command, or '' if the prefix cannot be typed.
 * @param {string} prefix
 * @param {string} flags
 * @param {boolean} leased
 */
function undoCommand(prefix, flags, leased) {
  const word = printable(prefix);
  const text = `kvorum undo ${flags}${leased ? ' --include-leased' : ''}`;
  return word ? withArguments(text, word) : '';
}

const reasons = {
  changed_later: 'that changed later',
  has_lease: 'with a lease',
  lease_expired: 'whose lease has expired',
};

/** @param {Result} result */
const renderSkipped = ({ skipped, skipped_keys: keys }) =>
  Object.entries(reasons).map(
    ([reason, why]) =>
      skipped[reason] > 0 &&
      h(
        'p',
        { class: 'note' },
        `Skipped ${counted(skipped[reason], 'key')} ${why}: `,
        h('bdi', null, keys[reason].map((key) => show(atob(key))).join(', ')),
        skipped[reason] > keys[reason].length && ', …',
      ),
  );
