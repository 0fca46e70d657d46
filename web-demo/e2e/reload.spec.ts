import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { BrowserContext } from "@playwright/test";
import { browserType, launchOptions } from "./support/browser";
import { servePage } from "./support/serve-page";
import { expect, pageAddress, test } from "./support/test";
import { NotesPage } from "./support/notes-page";

test.use({ serviceWorkers: "allow" });

test("everything is there after a reload and a new start of the browser, with the relay down", { tag: "@smoke" }, async ({ openNotes, relay }) => {
  const profile = await mkdtemp(join(tmpdir(), "driftwood-profile-"));
  const start = (): Promise<BrowserContext> => browserType.launchPersistentContext(profile, launchOptions);
  let context = await start();
  try {
    const notes = await openNotes({ context, relay });
    await notes.newNote("Kept");
    await notes.type("before the relay went");
    await expect(notes.badge).toHaveText("Saved on a relay");
    await relay.kill();
    await notes.type(", and after");
    await notes.addTag("kept");
    await notes.addTodo("come back");
    await notes.likes.click();
    await expect(notes.badge).toHaveText("Saved on this device");
    const content = await notes.content();
    expect(content.text).toBe("before the relay went, and after");

    await notes.page.reload();
    await expect.poll(() => notes.content()).toEqual(content);
    await expect(notes.connection).not.toHaveText("Connected");

    await context.close();
    context = await start();
    const again = await openNotes({ context, relay });
    await again.openNote("Kept");
    await expect.poll(() => again.content()).toEqual(content);

    await relay.restart();
    await expect(again.badge).toHaveText("Saved on a relay");
  } finally {
    await context.close();
    await rm(profile, { recursive: true, force: true });
  }
});

test("what a copied browser profile writes before it is connected reaches the others, and theirs reaches it", async ({ openNotes, relay }) => {
  const folder = await mkdtemp(join(tmpdir(), "driftwood-profile-"));
  const [old, copy] = [join(folder, "old"), join(folder, "copy")];
  const start = (profile: string): Promise<BrowserContext> => browserType.launchPersistentContext(profile, launchOptions);
  const contexts = [await start(old)];
  const open = async (profile: string): Promise<NotesPage> => {
    const context = await start(profile);
    contexts.push(context);
    const notes = await openNotes({ context, relay });
    await notes.openNote("Moved");
    return notes;
  };
  try {
    const first = await openNotes({ context: contexts[0]!, relay });
    await first.newNote("Moved");
    await first.type("before.");
    await expect(first.badge).toHaveText("Saved on a relay");
    await contexts[0]!.close();
    await cp(old, copy, { recursive: true });

    const before = await open(old);
    await expect(before.connection).toHaveText("Connected");
    await before.type(" On the old phone.");
    await expect(before.badge).toHaveText("Saved on a relay");
    await relay.kill();
    const after = await open(copy);
    await after.expectText("before.");
    await after.type(" On the new one, without a network.");
    await expect(after.badge).toHaveText("Saved on this device");

    await relay.restart();
    const both = /^before\.(?=.* On the old phone\.)(?=.* On the new one, without a network\.)/;
    await expect.poll(async () => (await after.content()).text).toMatch(both);
    await expect.poll(async () => (await before.content()).text).toMatch(both);
    expect(await before.content()).toEqual(await after.content());
  } finally {
    await Promise.all(contexts.map((context) => context.close()));
    await rm(folder, { recursive: true, force: true });
  }
});

test("after a reload the badge never says that a relay has all while it lacks something of an older note", async ({ openNotes, relay }) => {
  const notes = await openNotes({ relay });
  await notes.newNote("Old");
  await notes.newNote("New");
  await expect(notes.badge).toHaveText("Saved on a relay");
  await relay.kill();
  await notes.openNote("Old");
  await notes.type("unsent");
  await expect(notes.badge).toHaveText("Saved on this device");
  await notes.openNote("New");

  await notes.page.addInitScript(() => {
    const said = ((globalThis as { said?: string[] }).said = []) as string[];
    const look = (): void => {
      const badge = document.querySelector("[aria-label='Saved where']");
      if (badge) said.push(badge.textContent ?? "");
    };
    new MutationObserver(look).observe(document, { subtree: true, childList: true, characterData: true });
  });
  await notes.page.reload();
  await expect(notes.link("Old")).toContainText("unsent");
  await expect(notes.page.getByText(/changes? waiting/)).toBeVisible();
  const said = await notes.page.evaluate(() => [...new Set((globalThis as { said?: string[] }).said)]);
  expect(said).toEqual(["Saved on this device"]);
});

test("what is written while the page goes is there afterwards", async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Last words");
  await expect(notes.badge).toHaveText("Saved on this device");
  // The first as the page is left, the second when all that listened to that has been called.
  await notes.likes.evaluate((button: HTMLElement) => {
    for (const event of ["pagehide", "unload"]) addEventListener(event, () => button.click());
  });
  await notes.page.reload();
  await expect.poll(async () => (await notes.content()).likes).toContain("2");
});

test("the page says that it is opening while the engine is on its way", { tag: "@full" }, async ({ page }) => {
  let arrive = (): void => {};
  const arrived = new Promise<void>((resolve) => (arrive = resolve));
  await page.route("**/*.wasm", async (route) => {
    await arrived;
    await route.continue();
  });
  await page.goto(pageAddress());
  await expect(page.getByText("Opening…")).toBeVisible();
  arrive();
  await expect(page.getByRole("heading", { name: "Notes that stay afloat" })).toBeVisible();
  await expect(page.getByText("Opening…")).toBeHidden();
});

test("the page itself opens while its server is away", async ({ browser }) => {
  const server = await servePage();
  const context = await browser.newContext();
  try {
    const page = await context.newPage();
    await page.goto(pageAddress(undefined, server.url));
    const notes = new NotesPage(page);
    await notes.newNote("On the train");
    await notes.type("no signal here");
    await expect(notes.badge).toHaveText("Saved on this device");
    await expect(page.locator("html")).toHaveAttribute("data-kept", "true");
    await server.close();

    await page.reload();
    await notes.expectText("no signal here");
  } finally {
    await context.close();
    await server.close();
  }
});
