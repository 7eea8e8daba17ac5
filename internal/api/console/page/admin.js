/** Helpers for the administrative actions; see ../README.md. */
import { notify, writeButton } from './action.js';
import { connection } from './connection.js';
import { confirmAction } from './dialog.js';
import { h } from './element.js';
import { fromText, show } from './keytext.js';

/** Whether to offer administrative actions. Only users with the root role have a cluster view. */
export const mayAdminister = () => !connection.readOnly && connection.view !== null;

/**
 * Sends an administrative request.
 * @param {string} action
 * @param {object} [body]
 */
export const administer = (action, body = {}) =>
  connection.write(`/console/v1/admin/${action}`, body);

/**
 * Opens a confirmation dialog whose run function returns a success message, and shows that message.
 * @param {import('./dialog.js').Options} options
 * @returns {Promise<boolean>} whether the action succeeded
 */
export const confirmAndReport = (options) =>
  confirmAction({ ...options, run: async (...args) => notify(await options.run(...args)) });

/**
 * Renders a button for a write in a table row. Its accessible name also identifies the row.
 * @param {string} label
 * @param {string} subject
 * @param {() => any} onclick
 * @param {boolean} [danger]
 */
export const rowButton = (label, subject, onclick, danger = false) =>
  writeButton(label, {
    key: label,
    class: danger ? 'small danger' : 'small',
    'aria-label': `${label}: ${subject}`,
    onclick,
  });

/**
 * Renders a table whose first column identifies the rows. An empty heading marks a column of buttons.
 * @param {string[]} headings
 * @param {{key: string, cells: any[]}[]} rows
 */
export function table(headings, rows) {
  const heading = (/** @type {string} */ text) =>
    h('th', { scope: 'col' }, text || h('span', { class: 'unseen' }, 'Actions'));
  return h(
    'table',
    { class: 'plain managed' },
    h('thead', null, h('tr', null, headings.map(heading))),
    h(
      'tbody',
      null,
      rows.map(({ key, cells: [first, ...rest] }) =>
        h(
          'tr',
          { key },
          h('th', { scope: 'row' }, first),
          rest.map((cell, i) =>
            headings[i + 1]
              ? h('td', { 'data-heading': headings[i + 1] }, cell)
              : h('td', null, h('div', { class: 'actions' }, cell)),
          ),
        ),
      ),
    ),
  );
}

/**
 * Renders a panel's heading, with buttons beside it.
 * @param {any} title
 * @param {any[]} buttons
 */
export const heading = (title, ...buttons) =>
  h('div', { class: 'heading' }, h('h2', null, title), buttons);

/**
 * Escapes the control characters in the name of a user or role.
 * @param {string} name
 */
export const showName = (name) => show(fromText(name));

/**
 * Formats a count with its noun: "1 key", "2,000 keys".
 * @param {number} count
 * @param {string} noun
 */
export const counted = (count, noun) =>
  `${count.toLocaleString('en-US')} ${noun}${count === 1 ? '' : 's'}`;
