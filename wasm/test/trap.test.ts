/** Hosts in which the module cannot load or grow. Each test starts a process, because a trap is final. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

/** 8 MiB */
const LITTLE_MEMORY = "--wasm-max-mem-pages=128";
const OUT_OF_MEMORY = "PANIC: driftwood-sync crashed; reload the page (out of memory)";

/** Runs the body of an async function, and returns its result. An uncaught error or a promise that never settles fails the test. */
async function inNode(flags: string[], body: string): Promise<unknown> {
  const script = `
    import { list, open, workspace } from "driftwood-sync";
    import { fileStorage } from "driftwood-sync/node";
    const outcome = (call) => (async () => call())().then(() => "resolved", ({ code, message }) => code + ": " + message);
    const noise = () => Array.from({ length: 20_000 }, Math.random).join("");
    console.log(JSON.stringify(await (async () => { ${body} })()));`;
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, "--input-type=module", "--eval", script], {
    cwd: import.meta.dirname,
  });
  return JSON.parse(stdout);
}

/** The source of a `storage` option. */
function newStorage(): string {
  const folder = mkdtempSync(join(tmpdir(), "driftwood-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return `storage: fileStorage(${JSON.stringify(folder)})`;
}

test("open says that WebAssembly is turned off", async () => {
  expect(await inNode([], `delete globalThis.WebAssembly; return outcome(() => open("note"));`)).toMatch(
    /^LOAD_FAILED: .*turned off, as in Lockdown Mode\)$/,
  );
});

test("open says that the module gets no memory to start with", async () => {
  expect(await inNode(["--wasm-max-mem-pages=1"], `return outcome(() => open("note"));`)).toMatch(
    /^LOAD_FAILED: .*memory[^;]*$/,
  );
});

test("open rejects if the stored document does not fit into memory, and the document stays whole", async () => {
  const storage = newStorage();
  const written = await inNode(
    [],
    `
    const doc = await open("note", { ${storage} });
    for (let key = 0; key < 24; key++) doc.map("rows").set(String(key), noise());
    await doc.close();
    return doc.version().join();`,
  );
  expect(await inNode([LITTLE_MEMORY], `return outcome(() => open("note", { ${storage} }));`)).toBe(OUT_OF_MEMORY);
  const read = `
    const doc = await open("note", { ${storage} });
    await doc.close();
    return [doc.version().join(), doc.map("rows").size];`;
  expect(await inNode([], read)).toEqual([written, 24]);
});

test("a trap rejects all pending promises and later calls, and keeps what was saved", async () => {
  const storage = newStorage();
  const { saved, outcomes, events } = (await inNode(
    [LITTLE_MEMORY],
    `
    // The relay drops every connection.
    const server = (await import("node:net")).createServer((socket) => socket.unref().resume().end()).listen(0, "127.0.0.1").unref();
    await new Promise((resolve) => server.once("listening", resolve));
    const options = { ${storage}, relay: "ws://127.0.0.1:" + server.address().port };
    const [doc, notes] = [await open("notes/a", options), await workspace("notes/", options)];
    const events = [];
    for (const source of [doc, notes]) source.on("error", ({ code }) => events.push(code));
    const file = await doc.attach(new Blob(["file"]));
    await doc.map("files").set("a", file).saved();
    const pending = [() => doc.synced(), () => doc.saved("relay"), () => notes.synced(), () => doc.attachment({ ...file, sha256: "0".repeat(64) })].map(outcome);
    let saved = 0;
    const writing = await outcome(async () => {
      for (;; saved++) await doc.map("rows").set(String(saved), noise()).saved();
    });
    const later = [
      () => doc.text("body"), () => doc.attach(new Blob([])), () => open("notes/a", options), () => open("other"), () => list(options),
      () => workspace("other/"), () => notes.read("notes/a"), () => notes.synced(), () => doc.close(),
    ];
    const outcomes = [writing, ...(await Promise.all(pending))];
    for (const call of later) outcomes.push(await outcome(call));
    return { saved, outcomes, events };`,
  )) as { saved: number; outcomes: string[]; events: string[] };
  expect(outcomes).toEqual(Array.from({ length: 14 }, () => OUT_OF_MEMORY));
  expect(events).toEqual(["PANIC", "PANIC"]);
  expect(saved).toBeGreaterThan(0);
  const read = `
    const doc = await open("notes/a", { ${storage} });
    await doc.close();
    return doc.map("rows").size;`;
  expect(await inNode([], read)).toBeGreaterThanOrEqual(saved);
});
