/** Bundles the browser side of a benchmark, and serves it with the package's WebAssembly module. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";

/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

/** @param {string} script @param {string} [dist] The build that the script imports as `driftwood-sync`. */
export async function servePage(script, dist = here("../../../wasm/dist")) {
  const alias = { "driftwood-sync": resolve(dist, "index.js") };
  const { output } = await build({ input: here(script), platform: "browser", resolve: { alias }, write: false });
  const files = {
    "/page.js": ["text/javascript", output[0].code],
    "/core.wasm": ["application/wasm", readFileSync(resolve(dist, "core.wasm"))],
  };
  const server = createServer(({ url }, response) => {
    const [type, body] = files[url] ?? [
      "text/html",
      '<meta charset="utf-8"><script type="module" src="/page.js"></script>',
    ];
    response.writeHead(200, { "content-type": type }).end(body);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${server.address().port}/`;
}
