/** The edits that a concurrent deletion hides: their warning, their removal, and the writes that change nothing. */
import { expect, test, vi } from "vitest";

import { type Doc, open, type Warning } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { device, eventually, openDoc, openWorkspace, reconnect, startRelay, syncedDoc } from "./encryption-support.js";
import { released, temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { seedRandomness } from "./seeded.js";
import { closeLosingEdits } from "./teardown.js";

const [relay, guardedRelay] = [await startRelay(), await historyRelay()];
const DAY_MS = 24 * 60 * 60 * 1_000;
const TICK = { path: ["todos", "1"], kind: "map", content: { done: true }, isOwn: true };

const todo = (doc: Doc) => doc.map("todos").map("1");
const pull = (doc: Doc, from: Doc): unknown => doc.import(from.export({ since: doc.version() }));
const local = (name: string): Promise<Doc> => openDoc(name, { ...device(relay), relay: [] });
const nextTask = (): Promise<void> => new Promise((resolve) => setTimeout(resolve));

function warningsOf(source: { on(event: "warning", listener: (warning: Warning) => void): unknown }): unknown[] {
  const edits: unknown[] = [];
  source.on("warning", ({ code, edit }) => edits.push(code === "EDIT_HIDDEN" ? edit : code));
  return edits;
}

function shiftClock(days: number): void {
  const start = Date.now() - performance.now();
  vi.spyOn(Date, "now").mockImplementation(() => Math.round(start + performance.now() + days * DAY_MS));
}

test("only the author is warned, once, and the views follow the deletion, its undo and a new record", async () => {
  seedRandomness(1);
  const [ada, ben, cleo] = [await local("list"), await local("list"), await local("list")];
  const warnings = [ada, ben, cleo].map(warningsOf);
  todo(ada).text("body").insert(0, "Milk");
  pull(ben, ada);
  const [body, seen] = [todo(ben).text("body"), [] as string[][]];
  let mirror = body.toString();
  body.subscribe((text, { patches }) => {
    for (const { at, deleted, inserted } of patches)
      mirror = mirror.slice(0, at) + inserted + mirror.slice(at + deleted);
    seen.push([text, mirror]);
  });
  const expectBody = (text: string | undefined): void => {
    expect(seen.at(-1)).toEqual([text ?? "", text ?? ""]);
    expect(ben.toJSON()).toEqual({ todos: text === undefined ? {} : { 1: { body: text } } });
  };
  body.insert(4, ", oat");
  expectBody("Milk, oat");
  pull(cleo, ben);
  const undo = ada.undoManager({ groupMs: 0 });
  ada.map("todos").delete("1");
  for (const doc of [ben, cleo, ben]) pull(doc, ada);
  pull(ada, ben);
  await nextTask();
  const edit = { ...TICK, document: "list", content: { body: ", oat" } };
  expect(warnings).toEqual([[], [edit], []]);
  expect([ben.hiddenEdits(), cleo.hiddenEdits()]).toEqual([[edit], [{ ...edit, isOwn: false }]]);
  expectBody(undefined);

  undo.undo();
  pull(ben, ada);
  expectBody("Milk, oat");
  expect(ben.hiddenEdits()).toEqual([]);

  body.insert(0, "No ");
  ada.map("todos").delete("1");
  todo(ada).text("body").insert(0, "Eggs");
  pull(ben, ada);
  expectBody("Eggs");
  await nextTask();
  expect(warnings[1]).toEqual([edit, { ...edit, content: { body: "No " } }]);
});

test.each(["open", "workspace", "background"])(
  "an edit of an earlier session is reported once (%s), and not on the next load",
  async (way) => {
    const [name, folder] = [`${way}/list`, temporaryFolder()];
    const options = { ...device(relay), storage: fileStorage(folder) };
    const ada = await syncedDoc(name, device(relay));
    await todo(ada).set("title", "Milk").saved("relay");
    const first = await open(name, options);
    await first.synced();
    first.offline(true);
    await todo(first).set("done", true).saved();
    await closeLosingEdits(first);
    await released(folder);
    await ada.map("todos").delete("1").saved("relay");

    const source = await (way === "workspace"
      ? reconnect(`${way}/`, options)
      : open(way === "open" ? name : "other", { ...options, waitForDownload: false }));
    const warnings = warningsOf(source);
    source.offline(false);
    await eventually(() => expect(ada.hiddenEdits()).toHaveLength(1));
    // An upload need not download anything.
    const doc = await open(name, options);
    const own = doc === source ? [] : warningsOf(doc);
    await doc.synced();
    // Without a workspace, the warning goes to the document if it was open in time, and else to the other one.
    const heard = () => (way === "background" && warnings.length === 0 ? own : warnings);
    await eventually(() => expect(heard()).toEqual([{ ...TICK, document: name }]));
    await Promise.all([doc.close(), source.close()]);
    await released(folder);

    const again = await openDoc(name, options);
    const later = warningsOf(again);
    await todo(again).set("title", "Eggs").saved("relay");
    expect([later, again.hiddenEdits()]).toEqual([[], [{ ...TICK, document: name }]]);
  },
);

test("a workspace reports an edit that it had uploaded before the deletion arrived", async () => {
  const [name, options] = ["late/list", { ...device(relay), storage: fileStorage(temporaryFolder()) }];
  const ada = await syncedDoc(name, device(relay));
  await todo(ada).set("title", "Milk").saved("relay");
  ada.offline(true);
  const lists = await openWorkspace("late/", options);
  const warnings = warningsOf(lists);
  await lists.update([name], (doc) => void todo(doc).set("done", true));
  await lists.synced();
  ada.map("todos").delete("1");
  ada.offline(false);
  await eventually(() => expect(warnings).toEqual([{ ...TICK, document: name }]));
  await ada.map("todos").set("2", "Eggs").saved("relay");
  await eventually(async () => expect(await lists.read(name)).toEqual({ todos: { 2: "Eggs" } }));
  expect(warnings).toHaveLength(1);
});

test("a writer removes week-old hidden edits after a sync, and a reader never does", async () => {
  const options = (right: string) => ({ ...device(guardedRelay), token: tokenOf(right, right) });
  const writer = options("write");
  shiftClock(-8);
  const [ada, ben] = [await local("old"), await local("old")];
  todo(ada).set("title", "Milk");
  pull(ben, ada);
  ada.map("todos").delete("1");
  todo(ben).set("done", true);
  pull(ada, ben);
  const uploader = await syncedDoc("old", writer);
  await uploader.import(ada.export()).saved("relay");
  expect(uploader.hiddenEdits()).toHaveLength(1);
  uploader.offline(true);
  vi.restoreAllMocks();

  const reader = await syncedDoc("old", options("read"));
  uploader.map("todos").set("2", "Eggs");
  await nextTask();
  expect([reader.hiddenEdits().length, reader.status.unsaved, uploader.hiddenEdits().length]).toEqual([1, 0, 1]);
  uploader.offline(false);
  await eventually(() => expect([reader.hiddenEdits(), reader.toJSON()]).toEqual([[], { todos: { 2: "Eggs" } }]));
});

test("an equal write tells no listener, and is saved only when the earlier write is", async () => {
  const [ada, ben] = [await local("form"), await syncedDoc("form", device(relay))];
  ada.map("form").set("owner", "Ada");
  ben.offline(true);
  pull(ben, ada);
  const told: unknown[] = [];
  ben.map("form").observe((event) => told.push(event));
  ben.subscribe((snapshot) => told.push(snapshot));
  const saved = ben.map("form").set("owner", "Ada").saved("relay");
  expect(await Promise.race([saved.then(() => "saved"), nextTask()])).toBeUndefined();
  ben.offline(false);
  await saved;
  expect(told).toEqual([]);
});
