/** Edits that IndexedDB refuses for lack of space must outlast their page. */
import { refuseWrites } from "../support/database";
import type { Tab } from "./harness/tab";
import { expect, test } from "./harness/test";

async function editOnFullDisk(tab: Tab): Promise<void> {
  await tab.read("note");
  await tab.write("stored");
  await tab.run(refuseWrites);
  await tab.run(({ append }) => void append(", refused"));
  await expect.poll(tab.codes).toContain("STORAGE_FULL");
}

test("a document that is closed on a full disk keeps its edit for the next visit", async ({ tab }) => {
  await editOnFullDisk(tab);
  await expect(tab.run(({ doc }) => doc.close())).rejects.toThrow("STORAGE_FULL");
  await tab.reload();
  expect(await tab.read("note")).toBe("stored, refused");
});

test("an edit is shown, and not reported as saved, while the disk stays full", async ({ tab }) => {
  await editOnFullDisk(tab);
  await tab.reload();
  await tab.run(refuseWrites);
  await tab.open("note");
  await expect.poll(tab.text).toBe("stored, refused");
  expect((await tab.status()).saved.local).toBe(false);
  await tab.reload();
  expect(await tab.read("note")).toBe("stored, refused");
});
