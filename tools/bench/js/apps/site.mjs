/** Serves a built page as a production site does: with Brotli, and with assets that the browser may cache. */
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { promisify } from "node:util";
import { brotliCompress, constants, gzipSync } from "node:zlib";

const TYPES = { ".html": "text/html", ".js": "text/javascript", ".wasm": "application/wasm" };

/**
 * @param {string} folder @param {number} quality Brotli's, from 0 to 11.
 * @returns {Promise<{ url: string, served: () => { brotli: number, gzip: number } }>} The address, and the bytes of the files that
 * have been requested so far.
 */
export async function serveSite(folder, quality) {
  /** @type {Map<string, Buffer>} */
  const files = new Map();
  const read = (/** @type {string} */ path) => readFileSync(join(folder, path));
  for (const name of readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((it) => extname(it) in TYPES))
    files.set(
      `/${name}`,
      await promisify(brotliCompress)(read(name), { params: { [constants.BROTLI_PARAM_QUALITY]: quality } }),
    );
  const requested = new Set();
  const server = createServer((request, response) => {
    const path = new URL(request.url, "http://localhost").pathname;
    if (!files.has(path)) return void response.writeHead(404).end();
    requested.add(path);
    response
      .writeHead(200, {
        "content-type": TYPES[extname(path)],
        "content-encoding": "br",
        "cache-control": path.endsWith(".html") ? "no-cache" : "max-age=31536000, immutable",
        // An isolated page has a finer clock.
        "cross-origin-opener-policy": "same-origin",
        "cross-origin-embedder-policy": "require-corp",
      })
      .end(files.get(path));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const sum = (/** @type {(path: string) => Buffer} */ encoded) =>
    [...requested].reduce((bytes, path) => bytes + encoded(path).length, 0);
  return {
    url: `http://127.0.0.1:${server.address().port}/index.html`,
    served: () => ({ brotli: sum((path) => files.get(path)), gzip: sum((path) => gzipSync(read(path), { level: 9 })) }),
  };
}
