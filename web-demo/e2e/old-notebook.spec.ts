import { open } from "driftwood-sync";
import { expect, test } from "./support/test";

test("a notebook in the layout of release 0.2 opens, with its boards and its deleted notes", async ({
  openNotes,
  relay,
}) => {
  const [boardId, deletedId] = ["board-0123456789abcdef", "note-0123456789abcdef"];
  const options = { relay: relay.url, storage: "memory" } as const;
  const [notebook, board, deleted] = await Promise.all([
    open("notebook", options),
    open(boardId, options),
    open(deletedId, options),
  ]);
  notebook.map("notes").set(boardId, { created: 1 });
  const tree = notebook.tree("pages");
  for (const id of [boardId, deletedId]) tree.data(tree.create()).set("note", id);
  deleted.map("meta").set("title", "Old plan");
  board.map("meta").set("title", "Preparations");
  board.list("columns").insertMaps(0, [
    { id: "a", text: "To do" },
    { id: "b", text: "Done" },
  ]);
  board.list("cards").insertMaps(0, [
    { text: "Choose the dates", column: "b" },
    { text: "Patch the tent", column: "a" },
    { text: "Find the map", column: "deleted" },
  ]);
  for (const doc of [notebook, board, deleted]) await doc.saved("relay").finally(() => doc.close());

  const notes = await openNotes({ relay });
  const { page } = notes;
  await notes.openNote("Preparations");
  await expect(page.locator(".board :is(h2, li)")).toHaveText([
    "To do",
    "Patch the tent",
    "Find the map",
    "Done",
    "Choose the dates",
  ]);
  await page.getByText("Trash (1)").click();
  await expect(page.getByRole("button", { name: "Restore Old plan" })).toBeVisible();
});
