// Runs the app in Node, with one JSON request per line of standard input.
import { createInterface } from "node:readline";
import * as attachments from "../../../wasm/dist/attachments.js";
import * as encryption from "../../../wasm/dist/encryption.js";
import { fileStorage } from "../../../wasm/dist/file-storage.js";
import * as driftwood from "../../../wasm/dist/index.node.js";
import { createApp } from "./app.mjs";

let storage;
const run = createApp(
  { ...driftwood, ...attachments, ...encryption },
  (folder) => (storage ??= fileStorage(folder)),
  (reply) => console.log(JSON.stringify(reply)),
);
for await (const line of createInterface(process.stdin)) run(JSON.parse(line));
process.exit();
