/** A web site on a port of its own, and therefore with storage of its own. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { extname } from "node:path";
import { agentScript, emptyPage } from "./agent";

const PACKAGE = new URL("../../../../wasm/dist/", import.meta.url);
const DEMO = new URL("../../../dist/", import.meta.url);
const TYPES: Record<string, string> = {
  ".css": "text/css",
  ".js": "text/javascript",
  ".svg": "image/svg+xml",
  ".wasm": "application/wasm",
};

/** A response to this path makes the browser delete the site's storage, as an eviction does. */
export const CLEAR_PATH = "/clear-site-data";
/** The path of the demo. Other paths without an extension are empty pages. */
export const DEMO_PATH = "/demo";

/** A site on a port that an earlier site had would inherit its storage. */
const usedPorts = new Set<number>();

export interface Site {
  origin: string;
  close(): void;
}

export async function serveSite(controlPort: number): Promise<Site> {
  const server = createServer(({ url = "/" }, response) => {
    respond(new URL(url, "http://127.0.0.1").pathname, response, controlPort).catch((error: unknown) =>
      response.writeHead(404).end(String(error)),
    );
  });
  const port = await listen(server);
  const close = (): void => server.close().closeAllConnections();
  if (usedPorts.has(port)) {
    close();
    return serveSite(controlPort);
  }
  usedPorts.add(port);
  return { origin: `http://127.0.0.1:${port}`, close };
}

/** Listens on a free port of loopback, and returns it. */
export async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

async function respond(path: string, response: ServerResponse, controlPort: number): Promise<void> {
  const extension = extname(path);
  if (extension !== "") {
    const file = path.startsWith("/package/")
      ? new URL(`.${path.slice("/package".length)}`, PACKAGE)
      : new URL(`.${path}`, DEMO);
    const body = await readFile(file);
    response
      .writeHead(200, {
        "content-type": TYPES[extension] ?? "application/octet-stream",
        "cache-control": "max-age=86400, immutable",
      })
      .end(body);
    return;
  }
  if (path === CLEAR_PATH) response.setHeader("clear-site-data", '"storage"');
  const page =
    path === DEMO_PATH
      ? (await readFile(new URL("index.html", DEMO), "utf8")).replace(
          "</head>",
          () => `${agentScript(controlPort)}</head>`,
        )
      : emptyPage(controlPort);
  response.writeHead(200, { "content-type": "text/html" }).end(page);
}
