import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { expect, onTestFinished, test } from "vitest";

import { type Workspace, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";

type Note = { body: string };

async function openNotes(summarize = ({ body = "" }: Partial<Note>) => body): Promise<Workspace<Note, string>> {
  const notes = await workspace<Note, string>("notes/", { storage: "memory", summarize });
  onTestFinished(() => notes.close());
  return notes;
}

async function append(notes: Workspace<Note, string>, name: string, text: string): Promise<void> {
  const note = await notes.open(name);
  note.text("body").insert(note.text("body").length, text);
  await note.close();
  await notes.synced();
}

test("read returns the same value as toJSON for every container type", async () => {
  const all = await workspace("", { storage: "memory" });
  onTestFinished(() => all.close());
  const doc = await all.open("mixed");
  doc.map("map").set("bytes", new Uint8Array([1]));
  doc.list("list").push({ nested: [1.5, null] });
  doc.text("text").insert(0, "héllo");
  doc.set("set").add("tag");
  doc.counter("counter").add(3);
  doc.tree("tree").create();
  const content = doc.toJSON();
  expect(await all.read("mixed")).toEqual(content);
  await doc.close();
  expect(await all.read("mixed")).toEqual(content);
  expect(await all.read("missing")).toBeUndefined();
});

test("an edit changes the revision, and leaves unchanged lists identical", async () => {
  const notes = await openNotes(({ body = "" }) => body.slice(0, 4));
  await append(notes, "notes/a", "Trip");
  const [names, summaries, revision] = [notes.names(), notes.summaries(), notes.revision("notes/a")];
  await append(notes, "notes/a", " to Oslo");
  await (await notes.open("notes/unedited")).close();
  await notes.synced();
  expect(notes.names()).toBe(names);
  expect(notes.summaries()).toBe(summaries);
  expect(notes.revision("notes/a")).not.toBe(revision);
});

test("a deleted document keeps its content until it is discarded", async () => {
  const notes = await openNotes();
  await append(notes, "notes/a", "Old");
  await notes.delete("notes/a");
  await (await notes.open("notes/a")).close();
  expect([notes.names(), notes.deletedNames(), await notes.read("notes/a")]).toEqual([
    [],
    ["notes/a"],
    { body: "Old" },
  ]);
  await notes.delete("notes/a", { discard: true });
  await append(notes, "notes/a", "New");
  expect([...notes.summaries()]).toEqual([["notes/a", "New"]]);
});

test("two workspaces with one prefix are independent", async () => {
  const [plain, upper] = await Promise.all([openNotes(), openNotes(({ body = "" }) => body.toUpperCase())]);
  await append(plain, "notes/a", "a");
  await plain.close();
  await append(upper, "notes/b", "b");
  expect([...upper.summaries().values()]).toEqual(["A", "B"]);
  await expect(plain.synced()).rejects.toMatchObject({ code: "CLOSED" });
});

test("a failing summarize function is reported and the document stays listed", async () => {
  const notes = await openNotes(() => {
    throw new Error("no title");
  });
  const error = new Promise((resolve) => notes.on("error", resolve));
  await append(notes, "notes/a", "a");
  expect(await error).toMatchObject({ code: "SUMMARY_FAILED", message: expect.stringContaining("notes/a") });
  expect(notes.names()).toEqual(["notes/a"]);
});

test("invalid arguments name their cause", async () => {
  await expect(workspace("é".repeat(129))).rejects.toMatchObject({ code: "LIMIT_NAME" });
  await expect(workspace("", { keep: "some" as "all" })).rejects.toThrow('keep must be "all", "opened" or a function');
  await expect((await openNotes()).open("trip")).rejects.toThrow('starts with "notes/"');
});

test.each([
  ["open", false],
  ["workspace", true],
])("a bundle that imports %s contains workspace code: %s", async (name, isIncluded) => {
  const entry = JSON.stringify(fileURLToPath(new URL("../dist/index.js", import.meta.url)));
  const { output } = await build({
    input: "app",
    plugins: [
      {
        name: "app",
        resolveId: (id) => (id === "app" ? id : null),
        load: (id) => (id === "app" ? `export { ${name} } from ${entry}` : null),
      },
    ],
    write: false,
  });
  // One string from each module of ts/workspace.
  for (const marker of [
    "outside this workspace",
    "dw-workspace",
    "SUMMARY_FAILED",
    "takeChange",
    "takeOver",
    ".ring(",
  ]) {
    expect(output[0].code.includes(marker), marker).toBe(isIncluded);
  }
});

test("without a relay, the status is not synced until an edit is stored", async () => {
  const notes = await workspace<Note>("notes/", { storage: fileStorage(temporaryFolder()) });
  const note = await notes.open("notes/a");
  await notes.synced();
  note.text("body").insert(0, "Trip");
  expect(notes.status).toMatchObject({ synced: false, unsent: 0 });
  await notes.synced();
  expect(notes.status.synced).toBe(true);
  await note.close();
  await notes.close();
});

test("a workspace in Node keeps its documents in memory by default, without an error", async () => {
  const notes = await workspace<Note>("default/");
  onTestFinished(() => notes.close());
  const errors: unknown[] = [];
  notes.on("error", (error) => errors.push(error));
  const note = await notes.open("default/a");
  note.text("body").insert(0, "kept");
  await note.close();
  await notes.synced();
  // Errors from the start are emitted by a timer, which runs before this one.
  await new Promise((resolve) => {
    setTimeout(resolve);
  });
  expect([await notes.read("default/a"), notes.status.persistent, errors]).toEqual([{ body: "kept" }, false, []]);
});
