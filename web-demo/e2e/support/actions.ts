/** User actions on the page tree, rich-text pages and history. */
import { expect } from "@playwright/test";
import type { Locator, Page } from "@playwright/test";
import { open } from "driftwood-sync";
import type { NotesPage } from "./notes-page";

export const button = (within: Page | Locator, name: string): Locator =>
  within.getByRole("button", { name, exact: true });
export const region = (within: Page | Locator, name: string): Locator =>
  within.getByRole("region", { name, exact: true });

/** Joins the marked parts of a diff, which splits typed text whenever the clock reaches a new minute. */
export const changedText = async (parts: Locator): Promise<string> => (await parts.allTextContents()).join("");

export async function create(notes: NotesPage, kind: "page", title: string): Promise<void> {
  await button(notes.page, `New ${kind}`).click();
  await notes.title.fill(title);
  await expect(notes.link(title)).toBeAttached();
}

/** The visible titles of the tree, each with one dash per level of nesting. */
export function outline({ list }: NotesPage): Promise<string[]> {
  return list
    .getByRole("listitem")
    .evaluateAll((rows) =>
      rows.map((row) => "-".repeat(Number(row.ariaLevel) - 1) + row.querySelector(".name")!.textContent),
    );
}

/** Opens the history and names the current version. */
export async function saveVersion({ page }: NotesPage, name: string): Promise<void> {
  await button(page, "History").click();
  await page.getByLabel("Version name").fill(name);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("list", { name: "Versions" })).toContainText(name);
  await page.keyboard.press("Escape");
}

export async function previewVersion({ page }: NotesPage, name: string): Promise<void> {
  await button(page, "History").click();
  await page.getByRole("list", { name: "Versions" }).getByRole("button", { name }).first().click();
}

export async function restoreVersion(notes: NotesPage, name: string): Promise<void> {
  await previewVersion(notes, name);
  await button(notes.page, "Restore this version").click();
  await expect(notes.page.getByRole("dialog")).toBeHidden();
}

/** Replaces the open note's title as the CLI does, so that it conflicts with a concurrent edit. */
export async function setTitle({ page }: NotesPage, title: string): Promise<void> {
  const { searchParams, hash } = new URL(page.url());
  const doc = await open(hash.slice(1), { relay: searchParams.get("relay")!, storage: "memory" });
  await doc.synced();
  await doc.map("meta").set("title", title).saved("relay");
  await doc.close();
}
