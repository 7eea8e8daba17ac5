// A client with the npm package etcd3; see ../doc.go.
const fs = require('node:fs');
const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { noop } = require('cockatiel'); // a dependency of etcd3
const { Etcd3 } = require('etcd3');

const { ENDPOINTS: endpoints, PASSWORD: password } = process.env;
const options = {
  hosts: endpoints.split(','),
  // With the default circuit breaker, calls can hang after a restarted member has rejected a token.
  faultHandling: { host: () => noop },
  auth: password ? { username: 'app', password } : undefined,
  credentials: endpoints.startsWith('https')
    ? {
        rootCertificate: fs.readFileSync('ca.crt'),
        certChain: fs.readFileSync('app.crt'),
        privateKey: fs.readFileSync('app.key'),
      }
    : undefined,
};
const client = new Etcd3(options);
// The library rejects promises of its own, which no program can handle.
process.on('unhandledRejection', (error) => console.error(error));

let lease;
let watching = false;
let seen;
let step;

/**
 * A member that has restarted rejects the token with which the library resumes a watch. The library
 * then creates no further watch on that connection, so each watch has a client of its own.
 * @param {string} revision
 */
function watch(revision) {
  const own = new Etcd3(options);
  const watcher = own.watch().key('node').startRevision(revision).watcher();
  watching = true;
  watcher.on('put', (kv) => (seen = kv.value.toString()));
  watcher.on('error', () => {
    watching = false;
    own.close();
  });
}

/** @param {string} number @param {AbortSignal} signal */
async function job(number, signal) {
  if (!lease) {
    lease = client.lease(30);
    lease.on('lost', (error) => {
      console.error('INCIDENT: the lease is lost:', error.message);
      lease = undefined;
    });
  }
  step = 'put';
  const put = await lease.put('node').value(number);
  step = 'lock';
  await client.lock(`node-lock-${number}`).do(() => {});
  step = 'watch';
  while (seen !== number) {
    if (!watching) watch(put.header.revision);
    await sleep(10, null, { signal });
  }
}

async function main() {
  for await (const number of readline.createInterface({ input: process.stdin })) {
    const signal = AbortSignal.timeout(10_000);
    const timeout = new Promise((_, reject) => (signal.onabort = () => reject(signal.reason)));
    try {
      await Promise.race([job(number, signal), timeout]);
      console.log(number, 'ok');
    } catch (error) {
      console.log(number, step, JSON.stringify(String(error)));
    }
  }
}

main();
