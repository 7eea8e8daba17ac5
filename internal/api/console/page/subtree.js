/** Dialogs that export, import, copy and rename the keys under a prefix. */
import { actionButton, writeButton } from './action.js';
import { mayWrite } from './allowed.js';
import { UnknownOutcome, connection, sentence } from './connection.js';
import { checkbox, choice, confirmAction, consequence, field } from './dialog.js';
import { renderDiff } from './diff.js';
import { h } from './element.js';
import { fromArray, fromText, parse, show, toQuery } from './keytext.js';
import { failure } from './parts.js';

/** @typedef {import('./dialog.js').Values} Values */
/**
 * @typedef {object} Change
 * @property {'create' | 'update' | 'delete'} action
 * @property {string} key in base64, like from and value
 * @property {string} [from]
 * @property {string} [value] what is created or deleted, if it is short
 * @property {string} [old] as text, like new
 * @property {string} [new]
 */
/**
 * @typedef {object} Plan
 * @property {number} created
 * @property {number} updated
 * @property {number} deleted
 * @property {number} unchanged
 * @property {number} [omitted_leased]
 * @property {string} [warning]
 * @property {Change[]} changes the first changes
 * @property {{changes: number, request: object}[]} transactions
 */

/** The largest file that a member accepts. */
const maxFileBytes = 4 << 20;

/** @type {[string, string][]} */
const formats = [
  ['yaml', 'YAML'],
  ['json', 'JSON'],
  ['nested-yaml', 'Nested YAML'],
  ['nested-json', 'Nested JSON'],
  ['env', '.env'],
];

/** @param {number} n */
const keysOf = (n) => `${n.toLocaleString('en-US')} ${n === 1 ? 'key' : 'keys'}`;

/** @param {Plan} plan */
const totalOf = (plan) => plan.created + plan.updated + plan.deleted;

/**
 * Renders the buttons for a prefix, or for all keys if it is empty.
 * @param {string} prefix
 * @param {() => void} onChange is called when a dialog that may have written keys has closed
 */
export function renderSubtreeActions(prefix, onChange) {
  const button = (/** @type {string} */ label, /** @type {() => Promise<any>} */ open) =>
    writeButton(label, { key: label, onclick: () => open().then(onChange) });
  return h(
    'div',
    { class: 'bar subtree', role: 'group', 'aria-label': prefix ? 'This prefix' : 'All keys' },
    actionButton(prefix ? 'Export…' : 'Export all keys…', {
      onclick: () => exportKeys(prefix),
      blocker: connection.writeBlocker,
    }),
    !connection.readOnly && button('Import…', () => importKeys(prefix)),
    prefix && !connection.readOnly && button('Copy to…', () => copyKeys(prefix, 'copy')),
    prefix && mayWrite(prefix, true) && button('Rename…', () => copyKeys(prefix, 'rename')),
  );
}

/** @param {string} prefix */
const exportKeys = (prefix) =>
  confirmAction({
    title: prefix ? `Export ${show(prefix)}` : 'Export all keys',
    action: 'Download',
    values: { format: 'yaml', leased: false },
    body: (values) => [
      choice(values, 'format', 'Format', formats),
      checkbox(values, 'leased', 'Include keys with a lease (an import makes them permanent)'),
    ],
    async run({ format, leased }) {
      const query = `prefix=${toQuery(prefix)}&format=${format}${leased ? '&leased=1' : ''}`;
      const found = await connection.read(`/console/v1/export?${query}`);
      const link = document.createElement('a');
      link.href = URL.createObjectURL(new Blob([found.file]));
      const extension = format.replace('nested-', '');
      link.download = `${prefix.match(/[\w-]+/g)?.join('-') ?? 'keys'}.${extension}`;
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      return found;
    },
    result: ({ keys, revision, omitted_leased }) =>
      h(
        'p',
        null,
        `Exported ${keysOf(keys)} at revision ${revision}.`,
        omitted_leased > 0 && ` Omitted ${keysOf(omitted_leased)} with a lease.`,
      ),
  });

/** @param {string} prefix */
const importKeys = (prefix) =>
  previewAndApply({
    title: 'Import keys',
    action: 'Import',
    values: { file: null, format: '', to: show(prefix), prune: false },
    fields: (values) => [
      h(
        'label',
        { key: 'file' },
        'JSON, YAML or .env file',
        h('input', {
          type: 'file',
          oninput: (/** @type {any} */ e) => (values.file = e.target.files[0] ?? null),
        }),
      ),
      choice(values, 'format', 'Format', [['', 'Automatic'], ...formats]),
      field(values, 'to', 'Destination prefix', { placeholder: 'The prefix in the file' }),
      checkbox(values, 'prune', 'Delete keys under the prefix that are not in the file'),
    ],
    async request({ file, format, to, prune }) {
      if (!file) throw new Error('Choose a file.');
      if (file.size > maxFileBytes)
        throw new Error('The file is larger than 4 MiB. Use kvorum subtree import.');
      const bytes = fromArray(new Uint8Array(await file.arrayBuffer()));
      const { name } = file;
      return { operation: 'import', file: btoa(bytes), name, format, to: btoa(parse(to)), prune };
    },
  });

/**
 * @param {string} prefix
 * @param {'copy' | 'rename'} operation
 */
function copyKeys(prefix, operation) {
  const action = operation === 'copy' ? 'Copy' : 'Rename';
  return previewAndApply({
    title: `${action} ${show(prefix)}`,
    action,
    values: { to: '', overwrite: false, keep_leases: false },
    fields: (values) => [
      field(values, 'to', 'Destination prefix'),
      checkbox(values, 'overwrite', 'Overwrite destination keys that have a different value'),
      connection.user &&
        checkbox(values, 'keep_leases', 'Keep leases (their holders may write the destination)'),
    ],
    async request({ to, overwrite, keep_leases }) {
      if (!to) throw new Error('Enter the destination prefix.');
      return { operation, from: btoa(prefix), to: btoa(parse(to)), overwrite, keep_leases };
    },
  });
}

/**
 * Opens a dialog that applies exactly the changes that it has previewed.
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.action
 * @param {Values} options.values
 * @param {(values: Values) => any[]} options.fields
 * @param {(values: Values) => Promise<object>} options.request builds the request for the plan
 */
function previewAndApply({ title, action, values: initial, fields, request }) {
  /** @type {{inputs: Values, plan?: Plan, error?: any} | null} */ let preview = null;
  /** Returns the preview, unless a field has changed since. @param {Values} values */
  const current = (values) =>
    Object.keys(initial).every((name) => preview?.inputs[name] === values[name]) ? preview : null;
  /** @param {Values} values @param {() => void} update */
  async function load(values, update) {
    /** @type {typeof preview} */ const next = (preview = { inputs: { ...values } });
    try {
      next.plan = await connection.read('/console/v1/plan', { body: await request(next.inputs) });
    } catch (error) {
      next.error = error;
    }
    update();
  }
  return confirmAction({
    title,
    action,
    values: initial,
    cancelable: true,
    body(values, update, clearOutcome) {
      const { plan, error } = current(values) ?? {};
      const onclick = () => {
        clearOutcome();
        void load(values, update);
      };
      return [
        ...fields(values),
        h(
          'div',
          { key: 'dry-run', class: 'bar' },
          actionButton('Preview changes', { onclick, blocker: connection.writeBlocker }),
        ),
        h(
          'div',
          { key: 'preview', class: 'stack', 'aria-live': 'polite' },
          plan ? renderPlan(plan) : failure(error),
          plan?.omitted_leased
            ? h('p', { class: 'note' }, `Omitted ${keysOf(plan.omitted_leased)} with a lease.`)
            : null,
        ),
      ];
    },
    // As when a prefix is deleted, the user must type the number of keys.
    confirmation(values) {
      const deleted = current(values)?.plan?.deleted ?? 0;
      return deleted > 1 ? String(deleted) : '';
    },
    blocker(values) {
      const plan = current(values)?.plan;
      if (!plan) return 'Preview the changes first.';
      return plan.transactions.length === 0 && 'There is nothing to change.';
    },
    run(values, progress, signal) {
      const plan = /** @type {Plan} */ (current(values)?.plan);
      // After a failure, the remaining changes need a new preview.
      return apply(plan, progress, signal).finally(() => (preview = null));
    },
    result: (applied) => h('p', null, `Changed ${keysOf(applied)}.`),
  });
}

/** @param {Plan} plan */
function renderPlan(plan) {
  const count = plan.transactions.length;
  if (count === 0) return consequence(`No changes: ${keysOf(plan.unchanged)} up to date.`, 'good');
  return [
    renderCounts(plan, count),
    renderWarning(plan.warning),
    renderChanges(plan.changes, totalOf(plan)),
  ];
}

/** @param {string} [warning] that of a plan */
export const renderWarning = (warning) => warning && consequence(sentence(`Warning: ${warning}`));

/**
 * Renders the effect of an import, a copy, a rename or an undo.
 * @param {{created: number, updated: number, deleted: number, unchanged?: number}} counts
 * @param {number} transactions
 */
export function renderCounts({ created, updated, deleted, unchanged }, transactions) {
  const count = (/** @type {number} */ n) => n.toLocaleString('en-US');
  const atomicity =
    transactions === 1
      ? 'Atomic: all changes are applied in one transaction.'
      : `Not atomic: ${transactions} transactions. Other clients can see the change half done.`;
  return consequence(
    `${count(created)} to create, ${count(updated)} to update, ${count(deleted)} to delete` +
      `${unchanged === undefined ? '' : `, ${count(unchanged)} unchanged`}. ${atomicity}`,
    transactions === 1 && updated + deleted === 0 ? 'good' : 'warn',
  );
}

/**
 * @param {Change[]} first the first changes
 * @param {number} total
 */
export const renderChanges = (first, total) =>
  h(
    'ul',
    { class: 'plan', tabindex: 0, 'aria-label': 'Planned changes' },
    first.map(renderChange),
    total > first.length &&
      h('li', null, `and ${(total - first.length).toLocaleString('en-US')} more`),
  );

/** @param {Change} change */
function renderChange(change) {
  const name = (/** @type {string} */ key) => h('code', null, h('bdi', null, show(atob(key))));
  return h(
    'li',
    null,
    change.from ? ['move ', name(change.from), ' to '] : `${change.action} `,
    name(change.key),
    change.value && [' = ', name(change.value)],
    change.old === undefined
      ? change.action === 'update' && h('small', null, ' (no diff of a long or binary value)')
      : renderDiff(
          fromText(change.old),
          fromText(change.new ?? ''),
          `Changes to ${show(atob(change.key))}`,
        ),
  );
}

/**
 * Executes the transactions of a plan, and returns the number of changes.
 * @param {Plan} plan
 * @param {(text: string) => void} progress
 * @param {AbortSignal} signal
 */
async function apply(plan, progress, signal) {
  let applied = 0;
  try {
    for (const { changes, request } of plan.transactions) {
      signal.throwIfAborted();
      const { succeeded } = await connection.write('/v3/kv/txn', request);
      if (!succeeded) throw new Error('Another client changed one of the keys after the preview.');
      applied += changes;
      progress(`${applied} of ${keysOf(totalOf(plan))} changed`);
    }
  } catch (/** @type {any} */ cause) {
    const done = `${cause instanceof UnknownOutcome ? 'at least ' : ''}${applied}`;
    throw new Error(
      `Stopped after ${done} of ${keysOf(totalOf(plan))}: ${sentence(cause.message)} ` +
        'Preview again to apply the remaining changes.',
      { cause },
    );
  }
  return applied;
}
