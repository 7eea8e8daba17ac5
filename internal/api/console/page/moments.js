/** Maps between revisions and times, as far as the history has not been compacted. */
import { connection } from './connection.js';

/** A cache of the times of revisions. @type {Map<number, Date>} */
const known = new Map();
/** The size at which the cache is cleared. */
const maxCached = 10_000;

/**
 * Parses a revision number, a time, or a duration before now such as 90m. A time without a date
 * means its most recent occurrence.
 * @param {string} text
 * @param {Date} [now]
 * @returns {{revision: number} | {time: Date} | null} null if the text is neither
 */
export function parseMoment(text, now = new Date()) {
  const plain = text.trim();
  if (/^(\d+|\d{1,3}(,\d{3})+)$/.test(plain))
    return { revision: Number(plain.replaceAll(',', '')) };
  const [, count, unit] = /^(\d{1,5})([smhd])(?: ago)?$/.exec(plain) ?? [];
  if (unit) return { time: new Date(+now - Number(count) * unitMs[unit]) };
  const time = parseTime(plain, now);
  return time && { time };
}

/** @type {Record<string, number>} */
const unitMs = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/**
 * Like parseMoment, but throws unless the text is in the past, by the rules of `kvorum undo`.
 * @param {string} text
 */
export function parsePast(text, now = new Date()) {
  const moment = parseMoment(text, now);
  if (!moment || ('revision' in moment && moment.revision === 0))
    throw new Error('Enter a revision, or a time such as 14:03, 2026-12-20 14:03 or 90m.');
  if ('revision' in moment) return moment;
  const age = +now - +moment.time;
  // A time of today that is still to come is more often a typo than a time of yesterday.
  const isYesterday = /^\s*\d\d?:/.test(text) && moment.time.getDate() !== now.getDate();
  if (age < -unitMs.m || (isYesterday && age > 12 * unitMs.h))
    throw new Error(`That time is later than now, ${shown(now)}. For yesterday, add the date.`);
  return moment;
}

/** Date, time of day, am or pm, and zone. `new Date(text)` would guess at malformed input. */
const timeForm =
  /^(?:(\d{4})-(\d\d)-(\d\d)(?:[T ]+|$))?(?:(\d\d?):([0-5]\d)(?::([0-5]\d)(\.\d+)?)? ?([ap]m)? ?(Z|UTC|GMT|(?:UTC|GMT)?([+-])(0?\d|1[0-4])(?::?(00|30|45))?)?)?$/i;

/**
 * The one instant that a text identifies, or null.
 * @param {string} text
 * @param {Date} now
 */
function parseTime(text, now) {
  const match = timeForm.exec(text);
  if (!match || !text) return null;
  const [, year, month, day, hour, minute, second, fraction, half, zone, sign, zh, zm] = match;
  let hours = Number(hour ?? 0);
  if (hours > (half ? 12 : 23)) return null;
  if (half) hours = (hours % 12) + (/p/i.test(half) ? 12 : 0);
  const fixed = (sign === '-' ? -1 : 1) * (Number(zh ?? 0) * 60 + Number(zm ?? 0));
  const offsetAt = (/** @type {number} */ ms) =>
    (zone ? fixed : -new Date(ms).getTimezoneOffset()) * 60_000;
  const dayMs = 86_400_000;
  const today = new Date(+now + offsetAt(+now)).toISOString().slice(0, 10);
  const date = year ? `${year}-${month}-${day}` : today;
  const midnight = Date.parse(`${date}T00:00Z`);
  if (!(midnight >= 0) || !new Date(midnight).toISOString().startsWith(date)) return null;
  const seconds = hours * 3600 + Number(minute ?? 0) * 60 + Number(second ?? 0);
  const wall = midnight + (seconds + Number(fraction ?? 0)) * 1000;
  // A local time occurs never or twice when daylight saving time changes.
  const instants = (/** @type {number} */ at) =>
    [...new Set([at - offsetAt(at - dayMs), at - offsetAt(at + dayMs)])].filter(
      (ms) => ms + offsetAt(ms) === at,
    );
  let found = instants(wall);
  if (!year && found[0] > +now) found = instants(wall - dayMs);
  return found.length === 1 ? new Date(found[0]) : null;
}

/**
 * Formats a time, with the date unless it is today.
 * @param {Date} time
 */
export function shown(time) {
  const clock = time.toTimeString().slice(0, 8);
  if (time.toDateString() === new Date().toDateString()) return clock;
  const two = (/** @type {number} */ n) => String(n).padStart(2, '0');
  return `${time.getFullYear()}-${two(time.getMonth() + 1)}-${two(time.getDate())} ${clock}`;
}

/**
 * Returns the revision that was current at a time.
 * @param {Date} time
 * @returns {Promise<number>}
 */
export async function revisionAt(time) {
  const { moments } = await connection.read(`/console/v1/moments?time=${time.toISOString()}`);
  if (moments.length > 0) return moments[0].revision;
  throw new Error(`The history of ${shown(time)} has been compacted. ${fromArchive}`);
}

/** Returns the cluster's time, which the browser's clock need not show. */
export async function clusterNow() {
  const { now } = await connection.read('/console/v1/moments?rev=1');
  return now ? new Date(now) : new Date(); // during an upgrade, an older member may respond
}

/** How to reach the history that the tree cannot show. */
export const fromArchive = 'To restore it from the archive, select a prefix and then Restore keys.';

/**
 * Returns a map with the times of the given revisions, where they are known.
 * @param {number[]} revisions
 */
export async function timesOf(revisions) {
  const wanted = revisions.filter((r) => r > 0 && !known.has(r));
  if (wanted.length > 0) {
    const { moments } = await connection.read(`/console/v1/moments?rev=${wanted.join(',')}`);
    if (known.size > maxCached) known.clear();
    for (const { revision, time } of moments) known.set(revision, new Date(time));
  }
  return known;
}
