import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "./fixtures";

/** Runs a script on the workspace `ws` in a new Node process, which must exit by itself. */
async function run(relay, folder, script) {
  const program = `import { workspace } from "driftwood-sync"; import { fileStorage } from "driftwood-sync/node";
    const ws = await workspace("notes/", { relay: process.argv[1], storage: fileStorage(process.argv[2]), summarize: ({ body }) => body });
    ws.on("error", console.log);
    ${script};
    console.log([...ws.summaries().values()].join());
    await ws.close();`;
  const args = ["--input-type=module", "--eval", program, relay.url, test.info().outputPath(folder)];
  return (await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname })).stdout.trim();
}

test("a workspace in fileStorage syncs, and works offline in the next process", async ({ relay }) => {
  await run(
    relay,
    "first",
    `for (const title of ["a", "b", "😀", "ｚ"]) {
    const note = await ws.open("notes/" + title); note.text("body").insert(0, title); await note.close();
  } await ws.synced()`,
  );
  expect(await run(relay, "second", "await ws.synced()")).toBe("a,b,😀,ｚ");
  await relay.kill();
  expect(await run(relay, "second", `await ws.delete("notes/a")`)).toBe("b,😀,ｚ");
  await relay.restart();
  for (const folder of ["second", "first"]) expect(await run(relay, folder, "await ws.synced()")).toBe("b,😀,ｚ");
});
