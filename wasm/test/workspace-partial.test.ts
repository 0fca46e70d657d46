import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";

import { workspace } from "driftwood-sync";
import "driftwood-sync/attachments";
import { fileStorage } from "driftwood-sync/node";

import { dump, temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { scratch } from "./ruled-relay.js";

const rulesFor = (...roots: string[]) => `[[documents]]\nnames = "issues/*"\nsummary = ${JSON.stringify(roots)}\n`;
const PARTIAL = { summarize: (fields) => fields, keep: ({ meta }) => meta?.state === "open" };

let devices = 0;

/** A relay with six issues of 2 KB, of which the first is open. */
async function team(rules = rulesFor("meta")) {
  const file = scratch(rules);
  const relay = await historyRelay("--rules", file);
  const join = async (options = {}) => {
    const issues = await workspace("issues/", {
      relay: relay.url,
      token: tokenOf("ben"),
      namespace: `partial-${devices++}`,
      ...options,
    });
    onTestFinished(() => issues.close());
    return issues;
  };
  const ada = await join({ token: tokenOf("ada") });
  const names = Array.from({ length: 6 }, (_, index) => `issues/${index}`);
  await ada.update(names, (issue, name) => {
    issue.map("meta").assign({ title: name, state: name === names[0] ? "open" : "done" });
    issue.text("body").insert(0, randomBytes(1_500).toString("base64"));
  });
  await ada.synced();
  const edit = async (name, change) => {
    await ada.update([name], change);
    await ada.synced();
  };
  return { relay, file, join, ada, names, edit };
}

const stored = (issues) => issues.names().filter((name) => issues.isStored(name));

test("a new device has every row when the call resolves, and downloads only what it keeps", async () => {
  const { join, names, edit } = await team();
  const ben = await join(PARTIAL);
  expect([ben.status.loaded, [...ben.summaries().keys()]]).toEqual([true, names]);
  await ben.synced();
  expect(stored(ben)).toEqual(["issues/0"]);

  await edit("issues/4", (issue) => issue.map("meta").set("state", "open"));
  await edit("issues/5", (issue) => issue.map("meta").set("title", "Renamed"));
  await ben.synced();
  expect([stored(ben), ben.summaries().get("issues/5").meta.title]).toEqual([["issues/0", "issues/4"], "Renamed"]);
});

test("a row is the same before and after its document is downloaded", async () => {
  const { join, edit } = await team(rulesFor("meta", "labels", "outline", "votes"));
  await edit("issues/1", (issue) => {
    issue.map("meta").assign({ $bytes: "text", nested: { list: [1, 0.5, null] } });
    issue.map("meta").text("note").insert(0, "é😀");
    issue.set("labels").add("bug");
    issue.counter("votes").add(2);
    issue
      .tree("outline")
      .data(issue.tree("outline").create())
      .set("bytes", new Uint8Array([1, 2]));
  });
  const ben = await join(PARTIAL);
  const row = ben.summaries().get("issues/1");
  const { body, ...fields } = await ben.read("issues/1");
  await ben.synced();
  expect([ben.isStored("issues/1"), body.length, row]).toEqual([true, 2_000, JSON.parse(JSON.stringify(fields))]);
  expect(ben.summaries().get("issues/1")).toEqual(row);
});

test("a new release recomputes the rows offline, and new rules replace them", async () => {
  const { join, file } = await team();
  const device = { namespace: "ben", storage: fileStorage(temporaryFolder()) };
  const first = await join({ ...device, ...PARTIAL });
  await first.synced();
  first.offline(true);
  await first.close();

  const ben = await join({ ...device, summarize: (fields) => Object.keys(fields).join(), keep: () => false });
  expect([ben.status.loaded, [...ben.summaries().values()]]).toEqual([true, Array(6).fill("meta")]);
  await expect(ben.read("issues/3")).rejects.toMatchObject({ code: "OFFLINE" });
  writeFileSync(file, rulesFor("body"));
  ben.offline(false);
  await expect.poll(() => [...ben.summaries().values()]).toEqual(Array(6).fill("body"));
  expect(stored(ben)).toEqual(["issues/0"]);
});

test("an offline edit of a document that the device lacks keeps its row, also after a restart", async () => {
  const { join } = await team();
  const options = { ...PARTIAL, namespace: "typist", storage: fileStorage(temporaryFolder()) };
  let ben = await join(options);
  await ben.synced();
  ben.offline(true);
  const row = ben.summaries().get("issues/3");
  for (const key of ["first", "second"]) {
    const issue = await ben.open("issues/3");
    issue.map("meta").set(key, true);
    expect([ben.summaries().get("issues/3"), ben.isStored("issues/3")]).toEqual([row, false]);
    await issue.close();
    for (const method of ["read", "delete"] as const)
      await expect(ben[method]("issues/3")).rejects.toMatchObject({ code: "OFFLINE" });
    await expect(ben.update(["issues/3"], () => undefined)).rejects.toMatchObject({ code: "UPDATE_FAILED" });
    await ben.close();
    ben = await join(options);
    expect([ben.summaries().get("issues/3"), ben.isStored("issues/3")]).toEqual([row, false]);
  }
  ben.offline(false);
  await ben.synced();
  expect(ben.summaries().get("issues/3")).toEqual({ meta: { ...row.meta, first: true, second: true } });
  expect(ben.isStored("issues/3")).toBe(true);
});

test("erased, deleted and purged fields leave the device's storage", async () => {
  const { join, ada, edit, relay } = await team();
  for (const id of [1, 2, 3]) await edit(`issues/${id}`, (issue) => issue.map("meta").set("owner", `secret-${id}`));
  const folder = temporaryFolder();
  const ben = await join({ ...PARTIAL, storage: fileStorage(folder) });
  await ben.synced();
  expect(dump(folder).match(/secret-\d/g)).toHaveLength(3);

  await edit("issues/1", (issue) => issue.map("meta").erase("owner"));
  await ada.delete("issues/2", { discard: true });
  await ada.synced();
  const headers = { authorization: `Bearer ${tokenOf("admin", "admin")}` };
  await fetch(`http://127.0.0.1:${relay.port}/api/documents/issues/3`, { method: "DELETE", headers });
  await expect.poll(() => ben.has("issues/3")).toBe(false);
  await ben.synced();
  expect(JSON.stringify([...ben.summaries()])).not.toContain("secret");
  await ben.close();
  expect(dump(folder)).not.toContain("secret-");
});

test("a document with too large fields is downloaded for its row", async () => {
  const { join, edit, relay } = await team();
  const title = "x".repeat(5_000);
  await edit("issues/1", (issue) => issue.map("meta").set("title", title));
  const ben = await join(PARTIAL);
  expect(ben.summaries().get("issues/1").meta.title).toBe(title);
  const feed = async () => JSON.parse((await relay.request("/api/changes?prefix=issues/1", tokenOf("ben"))).text);
  const whole = await feed();
  expect(whole).toMatchObject({ changes: [{ fields: { meta: { title } } }], more: false });
  expect(whole.changes[0]).not.toHaveProperty("omitted");

  await edit("issues/1", (issue) => issue.map("meta").text("notes").insert(0, "x".repeat(1_100_000)));
  expect((await feed()).changes).toEqual([expect.objectContaining({ fields: {}, omitted: ["meta"] })]);
});

test("a keep function is refused without fields, and works once the relay has some", async () => {
  const { join, file } = await team("documents = []");
  const options = { ...PARTIAL, namespace: "ben", storage: fileStorage(temporaryFolder()) };
  await expect(join(options)).rejects.toMatchObject({ code: "FIELDS_UNAVAILABLE" });
  writeFileSync(file, rulesFor("meta"));
  const ben = await vi.waitFor(() => join(options), { timeout: 60_000 });
  await ben.synced();

  writeFileSync(file, "documents = []");
  await expect.poll(() => ben.status.refusal?.code).toBe("FIELDS_UNAVAILABLE");
  expect([ben.status.loaded, ben.summaries().size]).toEqual([true, 6]);
  await ben.close();
  expect(stored(await join(options))).toEqual(["issues/0"]);
});

test.each([
  ["issues/", { keep: PARTIAL.keep }, "INVALID_ARGUMENT"],
  ["issues/", { cacheBytes: 1 }, "INVALID_ARGUMENT"],
  ["issues/", { ...PARTIAL, cacheBytes: "50 MB" }, "INVALID_ARGUMENT"],
  ["issues.e2ee/", PARTIAL, "FIELDS_UNAVAILABLE"],
])("workspace(%j, %j) rejects with %s", async (prefix, options, code) => {
  await expect(workspace(prefix, options)).rejects.toMatchObject({ code });
});

test("eviction takes the least recently used copies with their files, and keeps their rows", async () => {
  const { join, ada } = await team();
  const first = await ada.open("issues/1");
  const file = await first.attach(new Blob(["the content of a file"]));
  first.map("files").set("one", file);
  await first.close();
  await ada.synced();
  const folder = temporaryFolder();
  const keepAttachments = ({ meta }) => meta.title === "issues/1";
  const ben = await join({ ...PARTIAL, storage: fileStorage(folder), cacheBytes: 6_000, keepAttachments });
  await ben.read("issues/1");
  await ben.synced();
  expect(dump(folder)).toContain("the content of a file");
  for (const name of ["issues/2", "issues/3", "issues/4", "issues/2"]) await ben.read(name);
  await ben.synced();
  const changed = vi.fn();
  ben.on("change", changed);
  // The cache fits without the oldest copy. The next one goes too only if it is idle by then.
  const others = () => stored(ben).filter((name) => name !== "issues/3");
  await expect.poll(others).toEqual(["issues/0", "issues/2", "issues/4"]);
  await ben.synced();
  expect(changed).not.toHaveBeenCalled();
  expect([ben.summaries().size, dump(folder).includes("the content of a file")]).toEqual([6, false]);
  expect((await ben.read("issues/1")).meta.title).toBe("issues/1");
});

test("eviction leaves open documents, journals and refused work", async () => {
  const refusal = `[[documents.rule]]\non = ["update"]\nallow = "!touches('meta.locked')"\nmessage = "No."`;
  const { join } = await team(rulesFor("meta") + refusal);
  const ben = await join({ ...PARTIAL, storage: fileStorage(temporaryFolder()), cacheBytes: 0 });
  const held = await ben.open("issues/1");
  onTestFinished(() => held.close());
  const journaled = await ben.open("issues/2", { journal: true });
  journaled.map("meta").set("title", "Mine");
  await journaled.close();
  await ben.update(["issues/3"], (issue) => issue.map("meta").set("locked", true));
  await expect.poll(() => ben.refused()).toHaveLength(1);
  await ben.read("issues/4");
  expect(ben.isStored("issues/4")).toBe(true);
  await expect.poll(() => stored(ben)).toEqual(["issues/0", "issues/1", "issues/2", "issues/3"]);
});
