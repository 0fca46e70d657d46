/** Serves the built app and runs a relay. This process and the relay exit together. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { preview } from "vite";
import { PORT, RELAY_ADDRESS } from "./config.ts";

await preview({ configFile: false, preview: { host: "127.0.0.1", port: PORT, strictPort: true, cors: false } });

const launcher = createRequire(import.meta.url).resolve("driftwood-relay/launcher.js");
const relay = spawn(process.execPath, [launcher, "--listen", RELAY_ADDRESS, "--data", "data", "--log", "warn"], {
  stdio: ["ignore", "pipe", "inherit"],
});
relay.on("exit", (code) => process.exit(code ?? 1));
process.on("exit", () => relay.kill());
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => relay.kill(signal));
await once(relay.stdout, "data");

console.log(`The whiteboard is at http://127.0.0.1:${PORT}/`);
