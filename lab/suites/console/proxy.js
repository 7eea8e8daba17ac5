/** A reverse proxy that serves a member under a path prefix, as the manual describes. */
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';

const prefix = '/tools/kvorum';

/**
 * Starts a proxy on a free local port. It passes on the browser's Host header.
 * @param {string} target a member's URL
 * @param {https.RequestOptions} [tls] the certificates for an https target
 */
export async function startProxy(target, tls = {}) {
  const server = http.createServer((request, response) => {
    const { url = '', method, headers } = request;
    if (!url.startsWith(`${prefix}/`)) return void response.writeHead(404).end();
    const send = target.startsWith('https:') ? https.request : http.request;
    const options = { ...tls, method, headers, path: url.slice(prefix.length) };
    const forwarded = send(target, options, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    forwarded.on('error', () => response.destroy());
    request.pipe(forwarded);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  const close = () => server.close().closeAllConnections();
  return { url: `http://127.0.0.1:${port}${prefix}`, close };
}
