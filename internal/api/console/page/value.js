/** Formats a value as text, JSON, YAML or hex, and converts edits back to the exact bytes. */
import { fromText, toText } from './keytext.js';

/** @typedef {'text' | 'json' | 'yaml' | 'hex'} Format */

export const formats = /** @type {[Format, string][]} */ ([
  ['text', 'Text'],
  ['json', 'JSON'],
  ['yaml', 'YAML'],
  ['hex', 'Hex'],
]);

/**
 * The formats in which a value can be shown, best first.
 * @param {string} bytes
 * @returns {Format[]}
 */
export function possible(bytes) {
  const text = toText(bytes);
  if (text === null) return ['hex'];
  // A directional override would show a stored 001 as 100.
  if (/[^\P{Cc}\t\n\r]|[\u202a-\u202e\u2066-\u2069]/u.test(text)) return ['hex', 'text'];
  const object = parseJSON(text);
  return object === undefined ? ['text', 'hex'] : ['json', 'yaml', 'text', 'hex'];
}

/** A JSON number kept as text, because JavaScript would round large numbers. */
class Digits {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }
}

/** @param {string} text */
function parseJSON(text) {
  if (!/^\s*[[{]/.test(text)) return undefined;
  // Recent browsers pass the source text of a number as the third argument.
  const keep = (/** @type {any[]} */ ...[, v, from]) =>
    typeof v === 'number' ? new Digits(from?.source ?? String(v)) : v;
  try {
    return JSON.parse(text, keep);
  } catch {
    return undefined;
  }
}

/**
 * Returns the JSON syntax error in a text, or '' if it is valid.
 * @param {string} text
 */
export function problemOf(text) {
  try {
    JSON.parse(text);
    return '';
  } catch (error) {
    return /** @type {Error} */ (error).message;
  }
}

/**
 * @param {string} bytes
 * @param {Format} format
 */
export function format(bytes, format) {
  if (format === 'hex') return toHex(bytes);
  const text = toText(bytes) ?? '';
  if (format === 'json') return indent(text);
  if (format === 'yaml') return toYAML(parseJSON(text), '').replace(/^\n/, '');
  return text;
}

/**
 * Indents JSON without parsing its numbers.
 * @param {string} text
 */
function indent(text) {
  let out = '',
    depth = 0;
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[[\]{},:]|[^\s[\]{},:"]+/g) ?? [];
  const line = () => `\n${'  '.repeat(depth)}`;
  tokens.forEach((token, i) => {
    const last = tokens[i - 1],
      empty = last === '{' || last === '[';
    if (token === '}' || token === ']') {
      depth--;
      out += (empty ? '' : line()) + token;
    } else {
      out += (empty ? line() : '') + token;
      if (token === '{' || token === '[') depth++;
      else if (token === ',') out += line();
      else if (token === ':') out += ' ';
    }
  });
  return out;
}

/**
 * @param {any} value
 * @param {string} space
 * @returns {string}
 */
export function toYAML(value, space) {
  if (typeof value === 'string') {
    if (value.includes('\n') && !/[^\n\t\x20-\x7e\xa0-\uffff]/.test(value) && !/^\s/.test(value)) {
      const lines = value
        .replace(/\n$/, '')
        .split('\n')
        .map((l) => (l ? `${space}${l}` : ''));
      if (!value.endsWith('\n\n'))
        return `|${value.endsWith('\n') ? '' : '-'}\n${lines.join('\n')}`;
    }
    const plain =
      /^[A-Za-z_/][\w ./@-]*$/.test(value) && !/^(true|false|null|yes|no|on|off|y|n)$/i.test(value);
    return plain && !value.endsWith(' ') ? value : JSON.stringify(value);
  }
  if (value instanceof Digits) return value.text;
  if (value === null || typeof value !== 'object') return String(value);
  const entries = Object.entries(value);
  if (entries.length === 0) return Array.isArray(value) ? '[]' : '{}';
  const deeper = (/** @type {any} */ v) => toYAML(v, `${space}  `);
  if (Array.isArray(value)) {
    return value.map((v) => `\n${space}- ${deeper(v).replace(/^\n\s*/, '')}`).join('');
  }
  return entries
    .map(([key, v]) => {
      const text = deeper(v);
      return `\n${space}${toYAML(key, '')}:${text.startsWith('\n') ? '' : ' '}${text}`;
    })
    .join('');
}

/**
 * Formats a hex dump with 16 bytes per line: offset, bytes and text.
 * @param {string} bytes
 */
export function toHex(bytes) {
  const out = [];
  for (let i = 0; i < bytes.length; i += 16) {
    const part = bytes.slice(i, i + 16);
    const hex = part.replace(/[^]/g, (c) => `${c.charCodeAt(0).toString(16).padStart(2, '0')} `);
    out.push(
      `${i.toString(16).padStart(8, '0')}  ${hex.padEnd(48)} |${part.replace(/[^ -~]/g, '.')}|`,
    );
  }
  return out.join('\n');
}

/**
 * Parses an edited hex dump. The offsets and the text column are ignored.
 * @param {string} text
 */
export function fromHex(text) {
  const digits = text
    .split('\n')
    .map((line) => line.replace(/^[0-9a-f]{8} {2}/i, '').replace(/\|.*$/, ''))
    .join('')
    .replace(/\s/g, '');
  if (!/^([0-9a-f]{2})*$/i.test(digits))
    throw new Error('Invalid hex: expected two digits from 0 to f for each byte.');
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/**
 * Chooses an editing format that preserves every byte. A textarea normalizes line endings, so text
 * with mixed line endings is edited as hex.
 * @param {string} bytes
 * @returns {{format: 'text' | 'hex', text: string, crlf: boolean}}
 */
export function toEdit(bytes) {
  const text = toText(bytes);
  if (text !== null && !text.includes('\0')) {
    const plain = text.replaceAll('\r\n', '\n');
    const crlf = plain !== text;
    if (!plain.includes('\r') && (!crlf || plain.replaceAll('\n', '\r\n') === text)) {
      return { format: 'text', text: plain, crlf };
    }
  }
  return { format: 'hex', text: toHex(bytes), crlf: false };
}

/**
 * @param {string} text
 * @param {'text' | 'hex'} format
 * @param {boolean} crlf
 */
export function fromEdit(text, format, crlf) {
  if (format === 'hex') return fromHex(text);
  return fromText(crlf ? text.replaceAll('\n', '\r\n') : text);
}
