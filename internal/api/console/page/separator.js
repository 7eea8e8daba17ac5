/** The separator at which the key tree splits keys. The browser remembers it for each origin. */

const storageKey = 'separator';
let current = localStorage.getItem(storageKey) || '/';

/** The separator, as a byte string that is never empty. */
export const separator = () => current;

/** @param {string} value '' selects the default */
export function setSeparator(value) {
  current = value || '/';
  localStorage.setItem(storageKey, current);
}
