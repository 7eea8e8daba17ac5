/** Decodes the part of CBOR (RFC 8949) in which Kubernetes stores custom resources. */
import { toArray, toLossless } from './keytext.js';

/** The tag of a byte string that JSON would hold in base64. */
const base64Tag = 22n;
/** @type {Record<number, boolean | null>} */
const simpleValues = { 20: false, 21: true, 22: null };

/**
 * Returns the first item, and throws if it is malformed or has an indefinite length.
 * @param {string} bytes
 */
export function readCBOR(bytes) {
  const view = new DataView(toArray(bytes).buffer);
  let at = 0;

  /** Consumes bytes, and returns their offset. @param {number} length */
  function take(length) {
    if (length > bytes.length - at) throw new Error('This object is truncated.');
    at += length;
    return at - length;
  }

  /** Reads the number that follows the first byte of an item. @param {number} info */
  function argument(info) {
    if (info < 24) return BigInt(info);
    if (info > 27) throw new Error('This object has an indefinite length.');
    let value = 0n;
    for (let i = 0; i < 1 << (info - 24); i++)
      value = (value << 8n) | BigInt(view.getUint8(take(1)));
    return value;
  }

  /** @param {number} info */
  function simple(info) {
    if (info === 25) return float16(view.getUint16(take(2)));
    if (info === 26) return view.getFloat32(take(4));
    if (info === 27) return view.getFloat64(take(8));
    if (info in simpleValues) return simpleValues[info];
    throw new Error('This object has an unknown value.');
  }

  /**
   * @param {(bytes: string) => string} toString Kubernetes writes text as byte strings too
   * @returns {any}
   */
  function item(toString = toLossless) {
    const first = view.getUint8(take(1));
    const major = first >> 5;
    if (major === 7) return simple(first & 31);
    const n = argument(first & 31);
    if (major === 0) return n;
    if (major === 1) return -1n - n;
    if (major === 2 || major === 3) return toString(bytes.slice(take(Number(n)), at));
    if (major === 6) return item(n === base64Tag ? btoa : toLossless);
    // The list grows with the input, because the declared length may be false.
    const items = [];
    while (items.length < n) items.push(major === 4 ? item() : [item(), item()]);
    // CBOR sorts keys by their length. Sort them as kubectl does.
    return major === 4 ? items : Object.fromEntries(items.sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  return item();
}

/** Converts a finite half-precision number. @param {number} bits */
function float16(bits) {
  const exponent = (bits >> 10) & 31;
  const fraction = bits & 1023;
  const magnitude = exponent ? (1024 + fraction) * 2 ** (exponent - 25) : fraction * 2 ** -24;
  return bits >> 15 ? -magnitude : magnitude;
}
