/** Serves a built page as a production site does: gzipped, and with assets that the browser may cache. */
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { gzipSync } from "node:zlib";

const TYPES = { ".html": "text/html", ".js": "text/javascript", ".wasm": "application/wasm" };

/** @param {string} folder @returns {Promise<{ url: string, bytes: number }>} The address, and the gzipped size of all files. */
export async function serveSite(folder) {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => extname(name) in TYPES);
  const files = new Map(names.map((name) => [`/${name}`, gzipSync(readFileSync(join(folder, name)), { level: 9 })]));
  const server = createServer((request, response) => {
    const path = new URL(request.url, "http://localhost").pathname;
    if (!files.has(path)) return void response.writeHead(404).end();
    response
      .writeHead(200, {
        "content-type": TYPES[extname(path)],
        "content-encoding": "gzip",
        "cache-control": path.endsWith(".html") ? "no-cache" : "max-age=31536000, immutable",
        // An isolated page has a finer clock.
        "cross-origin-opener-policy": "same-origin",
        "cross-origin-embedder-policy": "require-corp",
      })
      .end(files.get(path));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return {
    url: `http://127.0.0.1:${server.address().port}/index.html`,
    bytes: [...files.values()].reduce((sum, { length }) => sum + length, 0),
  };
}
