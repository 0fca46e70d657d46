import axe from "axe-core";
import { create, region } from "./support/actions";
import { paste } from "./support/notes-page";
import type { NotesPage } from "./support/notes-page";
import { expect, test } from "./support/test";

const modeSwitch = ({ page }: NotesPage) => page.getByRole("switch", { name: "Suggest" });
const rows = ({ page }: NotesPage) => region(page, "Suggestions").getByRole("listitem");
/** The paragraphs without the names on remote cursors. */
const lines = ({ editor }: NotesPage): Promise<string[]> =>
  editor
    .locator("p")
    .evaluateAll((all) =>
      all.map(({ childNodes }) =>
        [...childNodes]
          .flatMap((node) => ((node as Element).classList?.contains("driftwood-caret") ? [] : node.textContent))
          .join(""),
      ),
    );

test("one user suggests and another decides, with the keyboard alone @full", async ({ openNotes, relay }) => {
  const [ada, gil] = [await openNotes({ relay }), await openNotes({ relay })];
  await create(ada, "page", "Invoice");
  await ada.editor.pressSequentially("Pay 10\nSoon\nThanks");
  await gil.openNote("Invoice");
  await gil.rename("Gil");
  await expect(gil.editor).toContainText("Thanks");

  const { keyboard } = gil.page;
  await modeSwitch(gil).press("Space");
  await expect(modeSwitch(gil)).toBeChecked();
  await keyboard.press("Tab");
  await expect(gil.editor).toBeFocused();
  await keyboard.press("Control+Home");
  for (const key of ["End", "Backspace", "Backspace"]) await keyboard.press(key);
  await keyboard.type("twenty");
  for (const words of [" please", "!"]) {
    for (const key of ["ArrowDown", "End"]) await keyboard.press(key);
    await keyboard.type(words);
  }
  await expect(gil.badge).toHaveText("Saved on a relay");
  await gil.page.reload();
  await expect(modeSwitch(gil)).toBeChecked();
  for (const notes of [gil, ada]) {
    await expect(notes.editor.locator("del")).toHaveText(["10"]);
    await expect(notes.editor.locator("ins")).toHaveText(["twenty", " please", "!"]);
    await expect(rows(notes)).toContainText(["Gil replace “10” with “twenty”", "please", "!"]);
  }
  await ada.page.evaluate(axe.source);
  const violations = await ada.page.evaluate(
    async () =>
      (await (window as unknown as { axe: typeof axe }).axe.run(".page-editor", { resultTypes: ["violations"] }))
        .violations,
  );
  expect(violations.filter(({ nodes }) => !nodes.every(({ html }) => html.includes("driftwood-name")))).toEqual([]);

  // From the editor, Tab reaches the first row. Its summary puts the caret at the suggestion.
  await ada.editor.focus();
  for (const key of ["Tab", "Enter", "Alt+Enter"]) await ada.page.keyboard.press(key);
  await expect(rows(ada)).toHaveCount(2);
  for (const key of ["Tab", "Tab", "Tab", "Enter"]) await ada.page.keyboard.press(key);
  await expect(rows(ada)).toHaveCount(1);
  for (const key of ["Tab", "Enter"]) await ada.page.keyboard.press(key);
  await expect(ada.editor).toBeFocused();
  for (const notes of [ada, gil]) {
    await expect.poll(() => lines(notes)).toEqual(["Pay twenty", "Soon", "Thanks!"]);
    await expect(notes.editor.locator("ins, del")).toHaveCount(0);
    await expect(rows(notes)).toHaveCount(0);
  }
});

test("a user who may only read a page suggests, and cannot accept", async ({ openNotes, startRelay }) => {
  const relay = await startRelay({ guarded: true });
  const [ada, gil] = [await openNotes({ relay }), await openNotes({ relay })];
  const logIn = async ({ page }: NotesPage, token: string): Promise<void> => {
    await paste(page.getByLabel("Token"), token);
    await page.getByRole("button", { name: "Log in" }).click();
  };
  await logIn(ada, relay.token("ada", "*:write"));
  await create(ada, "page", "Rules");
  await ada.editor.pressSequentially("No dogs");
  await expect(ada.badge).toHaveText("Saved on a relay");
  const docs = [
    { prefix: "", right: "read" },
    { prefix: "suggestions/", right: "write" },
  ];
  await logIn(gil, relay.sign({ sub: "gil", docs }));
  await gil.openNote("Rules");
  await expect(modeSwitch(gil)).toBeChecked();
  await expect(modeSwitch(gil)).toBeDisabled();
  await expect(gil.editor).toContainText("No dogs");
  await gil.editor.press("Control+End");
  await gil.page.keyboard.type(" indoors");
  await expect(ada.editor.locator("ins")).toHaveText(" indoors");
  await expect(rows(gil).getByRole("button", { name: /^Accept/ })).toHaveCount(0);
  await rows(ada)
    .getByRole("button", { name: /^Accept/ })
    .click();
  await expect(gil.editor.locator("ins")).toHaveCount(0);
  await expect.poll(() => lines(gil)).toEqual(["No dogs indoors"]);
  await expect(gil.badge).toHaveText("Saved on a relay");
  await expect(gil.page.getByRole("alert")).toBeHidden();
});
