/** Runs a Cloudflare Worker in workerd, from Cloudflare's npm package. */
import { expect } from "@playwright/test";
import { freePorts, type Project } from "./project";

export interface Worker {
  /** Resolves with the body of the response. */
  readonly request: (path: string) => Promise<string>;
  readonly output: () => string;
}

/** Bundles `source` as Wrangler does. The Worker reaches only the loopback address, and gets the relay's address as `RELAY`. */
export async function startWorker(project: Project, version: string, source: string, relay: string): Promise<Worker> {
  const [port] = await freePorts(1);
  project.write("package.json", '{ "type": "module" }');
  project.write("main.js", source);
  project.write(
    "config.capnp",
    `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      v8Flags = ["--expose-gc"],
      services = [
        (name = "main", worker = (
          compatibilityDate = "2026-04-01",
          globalOutbound = "loopback",
          bindings = [(name = "RELAY", text = "${relay}")],
          modules = [
            (name = "worker.js", esModule = embed "worker.js"),
            (name = "driftwood-sync/core.wasm", wasm = embed "node_modules/driftwood-sync/dist/core.wasm")])),
        (name = "loopback", network = (allow = ["127.0.0.1/32"]))],
      sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")]);`,
  );
  await project.run(`npm install "$DIST"/driftwood-sync-*.tgz "workerd@${version}" esbuild@0.28
    npx esbuild main.js --bundle --format=esm --conditions=workerd,worker,browser --external:*.wasm --outfile=worker.js`);
  const { url, output } = await project.start(
    `echo http://127.0.0.1:${port}/\nnpx workerd serve config.capnp --verbose`,
  );
  const request = async (path: string): Promise<string> => (await fetch(url + path)).text();
  await expect.poll(() => request("").catch(output)).toBe("done");
  return { request, output };
}
