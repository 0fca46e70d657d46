import { writeFileSync } from "node:fs";

import { expect, test } from "./fixtures";
import { call, expectTitles, synced } from "./workspace-helpers";

const openPartial = (tab, options) =>
  tab.run(async (options) => {
    window.ws = await dw.workspace("notes/", {
      summarize: ({ body }) => body,
      keep: (body) => body === "Keep",
      cacheBytes: 0,
      ...options,
    });
  }, options);

const stored = (tab) => tab.run(() => ws.names().filter((name) => ws.isStored(name)));

test("two tabs share rows and copies, and an eviction spares the other tab's open document", async ({
  tab,
  newTab,
  startRelay,
}, info) => {
  const rules = info.outputPath("rules.toml");
  writeFileSync(rules, '[[documents]]\nnames = "notes/*"\nsummary = ["body"]');
  const relay = await startRelay({ args: ["--rules", rules] });
  const [options, writer] = [{ relay: relay.url }, await newTab()];
  const titles = { "notes/a": "Keep", "notes/b": "Open", "notes/c": "Read" };
  for (const [name, title] of Object.entries(titles)) {
    await writer.open(name, options);
    await writer.write(title, "relay");
    await writer.close();
  }
  await openPartial(tab, options);
  await synced(tab);
  const sibling = await newTab(tab);
  await openPartial(sibling, options);
  await sibling.run(async () => void (window.note = await ws.open("notes/b")));
  expect(await call(sibling, "read", "notes/c")).toEqual({ body: "Read" });
  await expect.poll(() => stored(tab)).toContain("notes/c");
  for (const each of [tab, sibling]) await expect.poll(() => stored(each)).toEqual(["notes/a", "notes/b"]);

  await relay.kill();
  await sibling.run(() => note.text("body").insert(4, "ed").saved("local"));
  await tab.reload();
  await openPartial(tab, options);
  await expectTitles(tab, { ...titles, "notes/b": "Opened" });
});
