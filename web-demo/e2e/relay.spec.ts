import { FULL_SCALE } from "./support/scale";
import { expect, test } from "./support/test";

test("a second browser sees the typing through the relay", { tag: "@smoke" }, async ({ openNotes, relay }) => {
  const one = await openNotes({ relay });
  const two = await openNotes({ relay });
  await expect(one.connection).toHaveText("Connected");

  await one.newNote("From one to two");
  await two.openNote("From one to two");
  await one.type("Hello from the first browser.");
  await two.expectText("Hello from the first browser.");
  await two.type(" And back 👋");
  await one.expectText("Hello from the first browser. And back 👋");
  await expect(one.badge).toHaveText("Saved on a relay");
  await expect(two.badge).toHaveText("Saved on a relay");
});

test("the badge of who only reads stays as it is while another types", { tag: "@full" }, async ({ openNotes, relay }) => {
  const writer = await openNotes({ relay });
  const reader = await openNotes({ relay });
  await writer.newNote("Lecture");
  await reader.openNote("Lecture");
  await reader.type("Question? ");
  await writer.expectText("Question? ");
  await expect(reader.badge).toHaveText("Saved on a relay");
  const said = await reader.page.evaluateHandle(() => {
    const said = new Set<string>();
    const look = () => document.querySelectorAll(".badge, .waiting").forEach(({ textContent }) => said.add(textContent));
    new MutationObserver(look).observe(document.body, { subtree: true, childList: true, characterData: true });
    return said;
  });

  await writer.type("An answer.");
  await reader.expectText("Question? An answer.");
  expect(await said.evaluate((said) => [...said])).toEqual(["Saved on a relay"]);
});

test("what one tab writes while no relay is in reach waits in the other tab too", async ({ openNotes, relay, context }) => {
  const writer = await openNotes({ relay, context });
  const reader = await openNotes({ relay, context });
  await writer.newNote("Cellar");
  await reader.openNote("Cellar");
  await expect(reader.badge).toHaveText("Saved on a relay");
  await relay.kill();
  await writer.type("down here");
  await expect(reader.badge).toHaveText("Saved on this device");
  await expect(reader.page.getByText(/changes? waiting/)).toBeVisible();
  await relay.restart();
  await expect(reader.badge).toHaveText("Saved on a relay");
});

test("nothing that was shown as saved on a relay is lost when it is killed amid typing", { tag: "@smoke" }, async ({ openNotes, relay }) => {
  const one = await openNotes({ relay });
  await one.newNote("Journal");
  await one.editor.focus();
  let saved = "";
  let killed: Promise<void> | null = null;
  const [killedAt, words] = FULL_SCALE ? [45, 70] : [16, 24];
  for (let word = 1; word <= words; word += 1) {
    await one.page.keyboard.type(`word${word} `);
    // A fast machine may type on before any acknowledgement is there: once it is waited for.
    if (word === 10) await expect(one.badge).toHaveText("Saved on a relay");
    const { badge, text } = await one.savedText();
    if (killed === null && badge === "Saved on a relay") saved = text;
    // Not awaited: it dies while the next words are typed.
    if (word === killedAt) killed = relay.kill();
  }
  await killed;
  expect(saved, "some words were saved before").toContain("word10 ");
  await expect(one.badge).toHaveText("Saved on this device");
  const all = await one.text();

  // The first browser keeps away, so that what a fresh one gets can only come from the relay's own disk.
  await one.offline.click();
  await relay.restart();
  const fresh = await openNotes({ relay });
  await fresh.openNote("Journal");
  await expect.poll(() => fresh.text()).toContain(saved);
  expect(all.startsWith(await fresh.text())).toBe(true);

  await one.goOffline(false);
  await fresh.expectText(all);
  await expect(one.badge).toHaveText("Saved on a relay");
});
