/**
 * Decodes objects stored by a Kubernetes API server, using the protobuf schemas in kubernetes.json.
 * The decoded form is read-only; use kubectl to edit objects.
 */
import { readCBOR } from './cbor.js';
import { fromArray, toArray, toLossless, toText } from './keytext.js';
import { parseJSON, toYAML } from './value.js';

/** The prefixes of a stored object. JSON has none, and is shown like any other JSON value. */
const protobufPrefix = 'k8s\0';
const cborPrefix = '\xd9\xd9\xf7';
const compressedPrefix = '\0k8s';

/** The size of the largest object that the API server compresses. */
const maxDecompressed = 1472 * 1024;

/** @type {Promise<Record<string, string>> | undefined} */
let messages;

/** @param {string} bytes */
export const isKubernetes = (bytes) =>
  [protobufPrefix, cborPrefix, compressedPrefix].some((prefix) => bytes.startsWith(prefix));

/**
 * Returns the object as YAML, or null if its kind is unknown. It throws for a malformed object.
 * @param {string} stored
 * @returns {Promise<string | null>}
 */
export async function readKubernetes(stored) {
  const bytes = stored.startsWith(compressedPrefix) ? await decompress(stored) : stored;
  let object;
  if (bytes.startsWith(protobufPrefix)) object = await readProtobuf(bytes);
  else if (bytes.startsWith(cborPrefix)) object = readCBOR(bytes);
  else object = parseJSON(toLossless(bytes));
  // Other applications use the prefix of CBOR too.
  return object?.apiVersion ? toYAML(object, '').replace(/^\n/, '') : null;
}

/**
 * Returns the object in a frame, whose format internal/kv/kubeobject describes.
 * @param {string} frame
 */
async function decompress(frame) {
  const algorithm = frame.charCodeAt(4);
  const body = toArray(frame.slice(9));
  if (algorithm === 0) return fromArray(body);
  if (algorithm !== 1) throw new Error('The compression algorithm is unknown.');
  const deflated = body.slice(body.findIndex((byte) => byte < 128) + 1); // after a varint
  const reader = new Blob([deflated])
    .stream()
    .pipeThrough(new DecompressionStream('deflate-raw'))
    .getReader();
  let object = '';
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    if (object.length + part.value.length > maxDecompressed) {
      await reader.cancel();
      throw new Error('This object is too large.');
    }
    object += fromArray(part.value);
  }
  return object;
}

/** @param {string} bytes */
async function readProtobuf(bytes) {
  messages ??= fetch('kubernetes.json').then((response) => response.json());
  const known = await messages;
  const all = read(toArray(bytes.slice(protobufPrefix.length)), 'runtime.Unknown', known);
  const { apiVersion = '', kind = '' } = all;
  const group = apiVersion.includes('/') ? apiVersion.replace(/\..*\//, '/') : `core/${apiVersion}`;
  const name = `${group}.${kind}`;
  if (!(name in known) || !all.raw) return null;
  return { apiVersion, kind, ...read(toArray(atob(all.raw)), name, known) };
}

/**
 * Messages that are displayed in a simpler form, as kubectl does.
 * @type {Record<string, (m: any) => any>}
 */
const simpler = {
  'meta/v1.Time': (m) => time(m, 0),
  'meta/v1.MicroTime': (m) => time(m, 6),
  'meta/v1.Duration': (m) => `${Number(m.duration ?? 0) / 1e9}s`,
  'meta/v1.FieldsV1': (m) => json(m.Raw),
  'runtime.RawExtension': (m) => json(m.raw),
  'resource.Quantity': (m) => m.string ?? '0',
  'intstr.IntOrString': (m) => (m.type ? m.strVal : (m.intVal ?? 0)),
};

/**
 * @param {{seconds?: number, nanos?: number}} m
 * @param {number} digits
 */
function time({ seconds, nanos = 0 }, digits) {
  if (seconds === undefined) return null;
  const whole = new Date(Number(seconds) * 1000).toISOString().slice(0, 19);
  return digits ? `${whole}.${String(nanos).padStart(9, '0').slice(0, digits)}Z` : `${whole}Z`;
}

/** @param {string} [base64] */
const json = (base64 = '') => parseJSON(toText(atob(base64)) ?? '') ?? base64;

/**
 * Decodes a protobuf message.
 * @param {Uint8Array} array
 * @param {string} name
 * @param {Record<string, string>} known
 * @returns {any}
 */
function read(array, name, known) {
  const fields = new Map(
    (known[name] ?? '').split(',').map((text) => {
      const [number, key, type] = text.split(' ');
      return [Number(number), { key, type }];
    }),
  );
  /** @type {any} */
  const out = {};
  let at = 0;
  const integer = () => {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      if (at >= array.length || shift > 63n) throw new Error('This object is truncated.');
      const byte = array[at++];
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asIntN(64, value);
    }
  };
  while (at < array.length) {
    const tag = Number(integer()),
      field = fields.get(tag >> 3);
    /** @type {any} */
    let value;
    if ((tag & 7) === 0) value = integer();
    else if ((tag & 7) === 2) {
      const length = Number(integer());
      if (length < 0 || length > array.length - at) throw new Error('This object is truncated.');
      value = array.subarray(at, at + length);
      at += length;
    } else {
      const length = (tag & 7) === 1 ? 8 : 4;
      value = new DataView(array.buffer, array.byteOffset + at, 8).getFloat64(0, true);
      at += length;
    }
    if (field) put(out, field.key, field.type, value, name, known);
    else out[`unknown field ${tag >> 3}`] = 'see Hex';
  }
  // A list type is encoded as a message whose only field is the list.
  const list = /^1 items \*\w$/.test(known[name] ?? '');
  return list ? (out.items ?? []) : (simpler[name]?.(out) ?? (name in simpler ? null : out));
}

/**
 * @param {any} out
 * @param {string} key
 * @param {string} type
 * @param {any} value
 * @param {string} within the name of the enclosing message
 * @param {Record<string, string>} known
 */
function put(out, key, type, value, within, known) {
  const mark = '*%^'.includes(type[0]) ? type[0] : '';
  const plain = type.slice(mark.length);
  if (mark === '%') {
    const entry = { [`${within}%`]: `1 key s,2 value ${full(plain, within)}` };
    const { key: name = '', value: v = '' } = read(value, `${within}%`, { ...known, ...entry });
    out[key] = { ...out[key], [name]: v };
    return;
  }
  const one = single(plain, value, within, known);
  if (mark === '*') (out[key] ??= []).push(one);
  else if (mark === '^') Object.assign(out, one);
  else if (one !== '' && one !== null) out[key] = one;
}

/**
 * Qualifies a message name with its package.
 * @param {string} type
 * @param {string} within
 */
const full = (type, within) =>
  type.length === 1 || type.includes('.') ? type : within.replace(/[^.]*$/, type);

/**
 * @param {string} type
 * @param {any} value
 * @param {string} within
 * @param {Record<string, string>} known
 */
function single(type, value, within, known) {
  if (type === 's') return toLossless(fromArray(value));
  if (type === 'y') return btoa(fromArray(value));
  if (type === 'b') return value !== 0n;
  if (type === 'i' || type === 'd')
    return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  return read(value, full(type, within), known);
}
