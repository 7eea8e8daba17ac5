// A client of etcd's API that uses grpc-js. See ../doc.go for its commands.

const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const grpc = require("@grpc/grpc-js");

const TIMEOUT_MS = 20000;
const [endpoints, password] = process.argv.slice(2);

/** @param {Buffer} bytes A message, which this client encodes and decodes itself. */
const raw = (bytes) => bytes;

/**
 * @param {number} n
 * @returns {number[]}
 */
const varint = (n) => (n < 128 ? [n] : [(n & 127) | 128, ...varint(n >> 7)]);

/**
 * Encodes a protobuf field.
 * @param {number} number
 * @param {number | string | Buffer} value
 */
function field(number, value) {
  if (typeof value === "number") {
    return Buffer.from([...varint(number << 3), ...varint(value)]);
  }
  const prefix = [...varint((number << 3) | 2), ...varint(value.length)];
  return Buffer.from([...prefix, ...Buffer.from(value)]);
}

/**
 * Returns the values of a protobuf message, as lists by field number.
 * @param {Buffer} message
 */
function decode(message) {
  const fields = {};
  let at = 0;
  const readVarint = () => {
    const byte = message[at++];
    return byte < 128 ? byte : byte - 128 + 128 * readVarint();
  };
  while (at < message.length) {
    const tag = readVarint();
    let value = readVarint();
    if ((tag & 7) === 2) {
      at += value;
      value = message.subarray(at - value, at);
    }
    (fields[tag >> 3] ??= []).push(value);
  }
  return fields;
}

/** @param {string} addresses */
function connect(addresses) {
  return new grpc.Client(`ipv4:${addresses}`, grpc.credentials.createInsecure(), {
    "grpc.enable_http_proxy": 0,
    "grpc.service_config": '{"loadBalancingConfig": [{"round_robin": {}}]}',
  });
}

/**
 * @param {grpc.Client} client
 * @param {string} method
 * @param {Buffer} request
 * @param {grpc.Metadata} metadata
 * @returns {Promise<Buffer>}
 */
function unary(client, method, request, metadata) {
  return new Promise((resolve, reject) => {
    const options = { deadline: Date.now() + TIMEOUT_MS };
    const done = (error, response) => (error ? reject(error) : resolve(response));
    client.makeUnaryRequest(`/etcdserverpb.${method}`, raw, raw, request, metadata, options, done);
  });
}

/**
 * Returns the metadata that authenticates a call.
 * @param {grpc.Client} client
 */
async function logIn(client) {
  const metadata = new grpc.Metadata();
  if (password) {
    const request = Buffer.concat([field(1, "root"), field(2, password)]);
    const response = await unary(client, "Auth/Authenticate", request, new grpc.Metadata());
    metadata.set("token", decode(response)[2][0].toString());
  }
  return metadata;
}

const client = connect(endpoints);
const watched = { version: 0, nextRevision: 1, error: "" };
let token;

/**
 * Calls a method of the KV service for the key "k".
 * @param {string} method
 * @param {number} fillerBytes
 */
async function call(method, fillerBytes) {
  const send = () => {
    const metadata = token.clone();
    if (fillerBytes > 0) {
      metadata.set("filler", "x".repeat(fillerBytes));
    }
    return unary(client, `KV/${method}`, field(1, "k"), metadata);
  };
  if (token) {
    try {
      return await send();
    } catch (error) {
      if (error.code !== grpc.status.UNAUTHENTICATED) {
        throw error;
      }
    }
  }
  token = await logIn(client);
  return send();
}

/** @param {Buffer} message */
function onWatchResponse(message) {
  const response = decode(message);
  if (response[4]) {
    watched.error = `the watch was canceled: ${response[6]}`;
  }
  for (const event of response[11] ?? []) {
    const pair = decode(decode(event)[2][0]);
    if (pair[4][0] !== watched.version + 1) {
      watched.error = `version ${pair[4][0]} follows ${watched.version}`;
    }
    watched.version = pair[4][0];
    watched.nextRevision = pair[3][0] + 1;
  }
}

/** Watches the key "k", and resumes whenever the stream ends. */
async function runWatch() {
  while (!watched.error) {
    try {
      const path = "/etcdserverpb.Watch/Watch";
      const stream = client.makeBidiStreamRequest(path, raw, raw, await logIn(client));
      stream.write(field(1, Buffer.concat([field(1, "k"), field(3, watched.nextRevision)])));
      for await (const message of stream) {
        onWatchResponse(message);
      }
    } catch {
      await sleep(100);
    }
  }
}

/** @type {Record<string, (argument: number) => Promise<unknown>>} */
const commands = {
  put: (size) => call("Put", size),
  get: () => call("Range", 0),
  async watch(version) {
    const deadline = Date.now() + TIMEOUT_MS;
    while (!watched.error && watched.version < version) {
      if (Date.now() > deadline) {
        throw new Error(`the watch is at version ${watched.version} of ${version}`);
      }
      await sleep(50);
    }
    if (watched.error) {
      throw new Error(watched.error);
    }
  },
  async snapshot() {
    const path = "/etcdserverpb.Maintenance/Snapshot";
    const metadata = await logIn(client);
    const stream = client.makeServerStreamRequest(path, raw, raw, Buffer.alloc(0), metadata);
    stream.once("data", () => {
      console.log("ok");
      process.kill(process.pid, "SIGSTOP");
    });
    await new Promise((resolve, reject) => stream.on("end", resolve).on("error", reject));
  },
};

/** Executes the commands on standard input. */
async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, argument] = line.split(" ");
    try {
      await commands[command](Number(argument));
      console.log("ok");
    } catch (error) {
      console.log(JSON.stringify(error.message));
    }
  }
  process.exit();
}

runWatch();
main();
