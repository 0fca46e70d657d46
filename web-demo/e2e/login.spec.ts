import { readFile } from "node:fs/promises";
import type { Locator } from "@playwright/test";
import type { StorageReport } from "driftwood-sync";
import { openingTrouble, relayTrouble, storageTrouble } from "../src/words";
import { paste } from "./support/notes-page";
import type { NotesPage } from "./support/notes-page";
import { expect, pageAddress, test } from "./support/test";

test("who has no token works on alone, and logs in without a reload", async ({ openNotes, startRelay }) => {
  const relay = await startRelay({ guarded: true });
  const ada = await openNotes({ relay });
  await expect(ada.page.getByRole("alert")).toContainText("The relay asks for a login");
  const seen = await shown(ada.connection);
  await ada.newNote("Before the login");
  await ada.type("Written while nobody let me in.");
  await expect(ada.badge).toHaveText("Saved on this device");

  // It is dialled again and again, and says hello each time.
  await expect(ada.connection).toHaveText("Refused by the relay");
  expect(await seen()).not.toContain("Connected");

  await logIn(ada, relay.token("ada", "*:write"));
  await expect(ada.badge).toHaveText("Saved on a relay");
  await expect(ada.page.getByRole("alert")).toBeHidden();
  await expect(ada.connection).toHaveText("Connected");

  // A reload comes back with the token, and so does a note that was not open before.
  await ada.page.reload();
  await expect(ada.connection).toHaveText("Connected");
  await ada.newNote("After the login");
  await ada.type("And on it goes.");
  await expect(ada.badge).toHaveText("Saved on a relay");

  const reader = await openNotes({ relay });
  await logIn(reader, relay.token("grace", "*:read"));
  await reader.openNote("Before the login");
  await reader.expectText("Written while nobody let me in.");
  await reader.type(" Not for Grace.");
  await expect(reader.page.getByRole("alert")).toContainText("does not let you change");
  await expect(reader.page.getByRole("alert")).not.toContainText("--auth-rule");
  await expect(reader.connection).toHaveText("Refused by the relay");
  await expect(reader.badge).toHaveText("Saved on this device");

  // Another token of hers, on the same connection: what she wrote is asked for.
  await logIn(reader, relay.token("grace", "*:write"));
  await ada.openNote("Before the login");
  await ada.expectText("Written while nobody let me in. Not for Grace.");
  await expect(reader.badge).toHaveText("Saved on a relay");
  await expect(reader.connection).toHaveText("Connected");
});

test("no error shows the library's message, whatever its code @full", async () => {
  const reference = await readFile(new URL("../../docs/reference/errors.md", import.meta.url), "utf8");
  for (const code of new Set(reference.match(/(?<=`)[A-Z_]{3,}(?=`)/g))) {
    const error = Object.assign(new Error("--auth-rule"), { code });
    const words = [openingTrouble(error), relayTrouble(error), storageTrouble(error as StorageReport)];
    expect(JSON.stringify(words), code).not.toContain(error.message);
  }
});

test("a relay that turns everybody away is asked less and less often @full", async ({ context, relay }) => {
  const dialled: number[] = [];
  const page = await context.newPage();
  await page.routeWebSocket(relay.url, (socket) => {
    dialled.push(Date.now());
    // It says something before it closes.
    socket.send(Buffer.of(255));
    void socket.close({ code: 4401 });
  });
  await page.goto(pageAddress(relay));
  await expect.poll(() => dialled.length).toBeGreaterThanOrEqual(6);
  // At least half of 250, 500, 1000 and 2000 ms. The first attempt may precede the module, and does not count for the backoff.
  expect(dialled[5]! - dialled[1]!).toBeGreaterThanOrEqual(1_875);
});

/** What an element shows from now on, until that is asked for. */
async function shown(element: Locator): Promise<() => Promise<string[]>> {
  const texts = await element.evaluateHandle((node) => {
    const seen = [node.textContent ?? ""];
    new MutationObserver(() => seen.push(node.textContent ?? "")).observe(node, { subtree: true, childList: true, characterData: true });
    return seen;
  });
  return () => texts.jsonValue();
}

async function logIn({ page }: NotesPage, token: string): Promise<void> {
  await paste(page.getByLabel("Token"), token);
  await page.getByRole("button", { name: "Log in" }).click();
}
