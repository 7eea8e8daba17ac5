/** Waiting for a condition. */
import { setTimeout } from 'node:timers/promises';

/** How long a test waits for anything, in milliseconds. It is generous for slow machines. */
export const timeout = 90_000;

const pollInterval = 50;

/**
 * Calls check until it returns a truthy value, and returns that value. An exception counts as a
 * failed attempt, and is reported if the time runs out.
 * @template T
 * @param {string} what the expected condition, for the error message
 * @param {() => T | Promise<T>} check
 * @returns {Promise<NonNullable<T>>}
 */
export async function until(what, check) {
  let cause;
  for (const end = Date.now() + timeout; Date.now() < end; await setTimeout(pollInterval)) {
    try {
      const value = await check();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`timed out waiting until ${what}`, { cause });
}
