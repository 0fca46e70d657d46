/**
 * `node tools/bench/js/from-yjs.mjs [COUNT...]`: the time and memory that the manual's migration script takes for so many Tiptap pages.
 * It needs the built npm package, and a release build of the relay or `DRIFTWOOD_RELAY_BIN`.
 */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import * as Y from "yjs";
import { migrationArguments, prepareMigration } from "../../../wasm/test/yjs/guide.mjs";
import { startRelay, stopServers } from "./servers.mjs";

const PAGES = `import { getSchema } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";
const pages = { default: getSchema([StarterKit]) };
export const pagesOf = () => pages;
process.on("exit", () => console.log(JSON.stringify(process.resourceUsage())));`;

/** A map, and a page of 12 paragraphs with 2 kB of text. @param {number} index @returns {Uint8Array} */
function note(index) {
  const ydoc = new Y.Doc();
  ydoc.getMap("meta").set("title", `Note ${index}`);
  ydoc.getXmlFragment("default").push(
    Array.from({ length: 12 }, (_, line) => {
      const [paragraph, text] = [new Y.XmlElement("paragraph"), new Y.XmlText()];
      const words = Array.from({ length: 28 }, (_, word) =>
        (Math.imul(index * 400 + line * 30 + word, 0x9e3779b1) >>> 7).toString(36),
      );
      text.applyDelta([{ insert: words[0], attributes: { bold: {} } }, { insert: ` ${words.slice(1).join(" ")}` }]);
      paragraph.insert(0, [text]);
      return paragraph;
    }),
  );
  return Y.encodeStateAsUpdate(ydoc);
}

const parent = join(import.meta.dirname, "../../../target/bench");
mkdirSync(parent, { recursive: true });
console.log("| Documents | Time | CPU time | Peak memory |\n|--:|--:|--:|--:|");
for (const count of process.argv.length > 2 ? process.argv.slice(2).map(Number) : [1_000, 10_000]) {
  const folder = mkdtempSync(join(parent, "from-yjs-"));
  try {
    const store = prepareMigration(folder, PAGES);
    for (let index = 0; index < count; index += 1) store(`notes/${index}`, note(index));
    const [relay, start] = [await startRelay(folder), performance.now()];
    const { stdout } = await promisify(execFile)(process.execPath, migrationArguments(relay), { cwd: folder });
    const [{ imported }, { userCPUTime, systemCPUTime, maxRSS }] = stdout
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    const [seconds, cpuSeconds] = [(performance.now() - start) / 1e3, (userCPUTime + systemCPUTime) / 1e6];
    console.log(
      `| ${imported} | ${seconds.toFixed(0)} s | ${cpuSeconds.toFixed(0)} s | ${(maxRSS / 1024).toFixed(0)} MiB |`,
    );
  } finally {
    stopServers();
    rmSync(folder, { recursive: true, maxRetries: 5 });
  }
}
console.log(`\n${cpus().length} × ${cpus()[0].model}, Node ${process.version}, load ${loadavg()[0].toFixed(1)}`);
