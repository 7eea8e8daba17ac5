/**
 * Generates page/kubernetes.json, the schemas with which the console decodes Kubernetes objects.
 * They hold the fields of each message in the published generated.proto files, and mark the fields
 * that Kubernetes inlines into the enclosing object.
 *
 *   node describe-kubernetes.js $(go list -m -f '{{.Dir}}' k8s.io/api k8s.io/apimachinery)
 *
 * Each message is a comma-separated list of fields: number, name and type. The types are s
 * (string), i (integer), b (boolean), d (double), y (bytes), or a message name, which belongs to
 * the same package unless it contains a /. A prefix of * marks a list, % a map with string keys,
 * and ^ an inlined message.
 */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Alpha and beta versions are omitted, because objects are stored in stable versions. */
const stable = /\/v\d+$/;
const scalars = {
  string: 's',
  bool: 'b',
  double: 'd',
  bytes: 'y',
  int32: 'i',
  int64: 'i',
  uint32: 'i',
};

/** @param {string} name a package name or a qualified message name */
const brief = (name) =>
  name
    .replace(/^\.?k8s\.io\.(api\.|apimachinery\.pkg\.(apis\.|api\.|util\.)?)/, '')
    .replace(/^(\w+)\.(v\w+)(\.|$)/, '$1/$2$3');

/**
 * The fields that types.go marks as inline, as TYPE.name.
 * @param {string} folder
 */
function inlined(folder) {
  const out = new Set();
  for (const name of readdirSync(folder).filter((n) => /types.*\.go$/.test(n))) {
    let type = '';
    for (const line of readFileSync(join(folder, name), 'utf8').split('\n')) {
      type = line.match(/^type (\w+) struct/)?.[1] ?? type;
      const field = line.match(/json:"(?:,inline)?".*protobuf:"[^"]*name=(\w+)/)?.[1];
      if (field) out.add(`${type}.${field}`);
    }
  }
  return out;
}

/** @type {Record<string, string>} */
const messages = {};
for (const root of process.argv.slice(2)) {
  const all = readdirSync(root, { recursive: true, encoding: 'utf8' });
  for (const name of all.filter((n) => n.endsWith('generated.proto')).sort()) {
    const file = join(root, name);
    const text = readFileSync(file, 'utf8');
    const own = brief(text.match(/^package (.+);/m)?.[1] ?? '');
    if (own.includes('/') && !stable.test(own)) continue;
    const inline = inlined(dirname(file));
    for (const [, message, body] of text.matchAll(/^message (\w+) \{\n(.*?)^\}/gms)) {
      const fields = [];
      const field =
        /^ {2}(?:(optional|repeated|required) )?(?:map<string, )?([\w.]+)(>)? (\w+) = (\d+);/gm;
      for (const [, kind, type, map, key, number] of body.matchAll(field)) {
        const mark = map
          ? '%'
          : kind === 'repeated'
            ? '*'
            : inline.has(`${message}.${key}`)
              ? '^'
              : '';
        const short =
          scalars[/** @type {'string'} */ (type)] ?? (type.startsWith('.') ? brief(type) : type);
        fields.push(`${number} ${key} ${mark}${short.replace(`${own}.`, '')}`);
      }
      messages[`${own}.${message}`] = fields.join(',');
    }
  }
}
const to = new URL('../../../internal/api/console/page/kubernetes.json', import.meta.url);
writeFileSync(to, `${JSON.stringify(messages, null, 0).replaceAll('","', '",\n"')}\n`);
