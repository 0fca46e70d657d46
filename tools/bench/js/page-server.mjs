/** Bundles the browser side of a benchmark, and serves it with the package's WebAssembly module. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";

/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

/** @param {string} script */
export async function servePage(script) {
  const { output } = await build({ input: here(script), platform: "browser", write: false });
  const files = {
    "/page.js": ["text/javascript", output[0].code],
    "/core.wasm": ["application/wasm", readFileSync(here("../../../wasm/dist/core.wasm"))],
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
