import { once } from "node:events";
import { dice } from "../../../wasm/test/dice";
import { FULL_SCALE } from "../support/scale";
import { expect, onRelay, test } from "./fixtures";
import { runScript, startScript } from "./node-script";

/** Writes without waiting for the relay, and prints each entry once it is saved. The padding causes log compactions. */
const writer = (run: string): string => `
  await (await dw.open("load the module", { storage: "memory" })).close();
  print("");
  const doc = await dw.open("log", options);
  doc.on("error", (error) => { throw error; });
  doc.on("storage", ({ message }) => { throw new Error(message); });
  const connection = await options.storage.open("");
  for (let i = 0; ; i++) {
    const entry = "<${run}." + i + ">";
    await doc.text("body").insert(0, entry).saved("local");
    print(entry);
    await connection.transact(async () => new Map([["padding", new Uint8Array(50_000)]]));
  }`;

const READER = `const doc = await dw.open("log", options), body = doc.text("body");
  if (options.relay) await Promise.all([doc.synced(), doc.saved("relay")]);
  print(body.toString());
  print(new Set(body.blame(0, body.length).map(({ replica }) => replica)).size);
  await doc.close();`;

for (const [processes, runs] of [
  [1, FULL_SCALE ? 200 : 6],
  [2, FULL_SCALE ? 25 : 3],
]) {
  test(`${processes} × ${runs} runs that are killed at random lose nothing and keep their replica IDs (seeds up to ${processes})`, async ({
    relay,
  }, info) => {
    if (FULL_SCALE) test.setTimeout(1_800_000);
    const folder = info.outputPath("data");
    const saved: unknown[] = [];
    await Promise.all(
      Array.from({ length: processes }, async (_, lane) => {
        const random = dice(lane + 1);
        for (let run = 0; run < runs; run++) {
          const { child, lines, values, printed } = startScript({ folder, relay: relay.url }, writer(`${lane}.${run}`));
          // Every third run is killed while it opens the folder.
          const [count, delayMs] = [run % 3 === 0 ? 1 : 2 + random(15), random(40)];
          lines.on("line", () => values.length === count && setTimeout(() => child.kill("SIGKILL"), delayMs));
          saved.push(...(await printed).slice(1));
        }
      }),
    );
    const [text, replicas] = await runScript({ folder }, READER);
    console.log(`${saved.length} saved entries, ${String(replicas)} replica IDs`);
    expect(saved.filter((entry) => !text.includes(entry))).toEqual([]);
    // The pool has one ID for each process. Processes that create the document at once can each give it a salt.
    expect(replicas).toBeLessThanOrEqual(processes * processes);
    // With a reused dot, the relay would keep another text than the folder.
    expect(await runScript({ folder, relay: relay.url }, READER)).toEqual([text, replicas]);
    expect(await onRelay(relay, "log")).toBe(text);
  });
}

test("a later run uploads the changes and attachments of a document that it does not open", async ({ relay }, info) => {
  const options = { folder: info.outputPath("data"), relay: relay.url };
  await relay.kill();
  const [ref, unsent] = await runScript(
    options,
    `const doc = await dw.open("note", options);
    doc.text("body").insert(0, "offline"); print(await doc.attach(new Blob(["file"]))); await doc.close(); print(await dw.unsent(options));`,
  );
  expect(unsent).toEqual(["note"]);
  await relay.restart();
  await runScript(options, `const doc = await dw.open("other", options); await doc.synced(); await doc.close();`);
  expect(await onRelay(relay, "note")).toBe("offline");
  expect(
    await runScript(
      options,
      `print(await dw.unsent(options)); const doc = await dw.open("note", { relay: options.relay });
    print(await (await doc.attachment(${JSON.stringify(ref)}, { wait: false })).text()); await doc.close();`,
    ),
  ).toEqual([[], "file"]);
});

for (const [what, write] of [
  ["a change", `doc.text("body").insert(0, "b").saved()`],
  ["an attachment", `doc.attach(new Blob(["b"]))`],
]) {
  test(`${what} does not bring back a document that another process destroyed`, async () => {
    const options = { folder: test.info().outputPath("data") };
    const { child, lines, printed } = startScript(
      options,
      `const doc = await dw.open("note", options);
      doc.on("error", ({ code }) => print(code));
      await doc.text("body").insert(0, "a").saved();
      print("ready");
      await process.stdin.toArray();
      print(await ${write}.catch(({ code }) => code));
      print(await dw.list(options));`,
    );
    await once(lines, "line");
    await runScript(options, `await dw.destroy("note", { ...options, discardUnsent: true });`);
    child.stdin.end();
    expect(await printed).toEqual(["ready", "DESTROYED", "CLOSED", []]);
  });
}
