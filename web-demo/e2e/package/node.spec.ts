import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, onRelay, test } from "./fixtures";

/** Runs a script in a new Node process, which must exit by itself. */
function run(relay, script) {
  const start = `import { open, unsent } from "driftwood-sync";
    const relay = process.argv[1];`;
  const options = { cwd: import.meta.dirname, env: { ...process.env, FORCE_COLOR: undefined } };
  return promisify(execFile)(process.execPath, ["--input-type=module", "--eval", start + script, relay.url], options);
}

for (const wait of ["synced()", "saved('relay')"]) {
  test(`a script that waits for ${wait} edits the relay's text, and close delivers it`, async ({ relay }) => {
    for (const text of ["Hello", "Hello world"]) {
      await run(
        relay,
        `const doc = await open("note", { relay }); await doc.${wait}; doc.text("body").update("${text}"); await doc.close();`,
      );
    }
    expect(await onRelay(relay, "note")).toBe("Hello world");
  });
}

for (const [when, waitForDownload, ids] of [
  ["after", undefined, 1],
  ["before", false, 2],
]) {
  test(`a process that writes ${when} it has synced reuses its replica IDs`, async ({ relay }) => {
    const { stdout } = await run(
      relay,
      `
      for (let i = 0; i < 30; i++) {
        const doc = await open("log", { relay, waitForDownload: ${waitForDownload} });
        if (i % 3 < 2) await doc.text("body").insert(0, "x").saved("relay");
        await doc.close();
      }
      const doc = await open("log", { relay });
      await doc.synced();
      console.log(new Set(doc.text("body").blame(0, 20).map(({ replica }) => replica)).size);
      await doc.close();`,
    );
    expect(Number(stdout)).toBe(ids);
    expect(await onRelay(relay, "log")).toBe("x".repeat(20));
  });
}

test("a script that closes an unsent document offline gets an error", async ({ relay }) => {
  await relay.kill();
  const { stdout, stderr } = await run(
    relay,
    `const doc = await open("note", { relay });
    doc.text("body").insert(0, "x"); await doc.close().catch(({ code }) => console.log(code));
    console.log((await unsent()).join());`,
  );
  expect(stdout).toBe("UNSENT_CHANGES\nnote\n");
  expect(stderr).toContain('"note" was closed with unsent changes');
});
