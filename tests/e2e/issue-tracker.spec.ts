/** The issue tracker example, installed and started as the manual says. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { expectAccessible, tabTo } from "./support/accessibility";
import { test } from "./support/issue-tracker";

// The tests share one installation, so they run in order in one worker. Each creates its own issues.
test.describe.configure({ mode: "default" });
test.skip(process.platform === "win32", "needs a POSIX shell");

test("the example type-checks and passes its own tests with the packed packages", async ({ tracker }) => {
  await expect(tracker.project.run("npm run check")).resolves.not.toContain("error");
  await expect(tracker.project.run("npm test")).resolves.toMatch(/ pass [1-9]/);
});

test(
  "the board filters the sample issues, and takes no character of a search for a wildcard",
  { tag: "@full" },
  async ({ signIn }) => {
    const ada = await signIn("ada");
    const titles = ada.cards.locator("strong");
    await ada.page.getByLabel("Filter by label").selectOption("docs");
    await expect(titles).toHaveText(["Explain the refund rules", "Publish the winter timetable"]);
    await ada.page.getByLabel("Filter by assignee").selectOption("Ben");
    await expect(titles).toHaveText(["Publish the winter timetable"]);

    for (const search of ["summer", "%", "_"]) {
      await ada.page.getByLabel("Search titles").fill("WINTER");
      await expect(titles).toHaveText(["Publish the winter timetable"]);
      await ada.page.getByLabel("Search titles").fill(search);
      await expect(ada.page.getByText("No issue matches the filters.")).toBeVisible();
    }
  },
);

test("the app works without the features that plain HTTP lacks", { tag: "@full" }, async ({ signIn }) => {
  // The example listens on the loopback address, which is always a secure context.
  const ada = await signIn("ada", () => {
    for (const name of ["randomUUID", "subtle"]) Reflect.deleteProperty(Crypto.prototype, name);
    for (const name of ["serviceWorker", "locks", "storage", "clipboard"])
      Reflect.deleteProperty(Navigator.prototype, name);
    Reflect.deleteProperty(window, "caches");
  });
  await ada.create("Coil the ropes");
  await ada.open("Coil the ropes");
  await ada.type("Clockwise.");
  const ben = await signIn("ben");
  await ben.open("Coil the ropes");
  await expect.poll(() => ben.text()).toBe("Clockwise.");
});

test("the next title survives if it is typed right after Enter", async ({ signIn }) => {
  const ada = await signIn("ada");
  const field = ada.page.getByLabel("New issue");
  await field.evaluate((input: HTMLInputElement) => {
    input.value = "Oil the winch";
    input.form!.requestSubmit();
    input.value += "Oil the hinges";
  });
  await expect(ada.card("Oil the winch")).toBeVisible();
  await expect(ada.status).toHaveText("Synced");
  await field.press("Enter");
  await expect(ada.card("Oil the hinges").locator("strong")).toHaveText("Oil the hinges");
});

test("two users edit one issue offline and keep every edit, and see each other share, delete and restore it", async ({
  signIn,
}) => {
  const [ada, ben] = await Promise.all([signIn("ada"), signIn("ben")]);
  await ada.create("Paint the hull");
  await ada.open("Paint the hull");
  await ada.type("Use blue.");
  await ben.open("Paint the hull");
  await expect.poll(() => ben.text()).toBe("Use blue.");
  await Promise.all([ada.setOffline(true), ben.setOffline(true)]);

  await ada.title.fill("Paint the whole hull");
  await ben.typeInTitle("End", " soon");
  await ada.panel.getByLabel("design").check();
  await ada.type(" Two coats.");
  await ben.field("State").selectOption("In progress");
  await ben.panel.getByLabel("urgent").check();
  await ben.type(" Before May.");
  for (const { status } of [ada, ben]) await expect(status).toHaveText("Offline, 1 unsent");
  expect(await ben.text()).toBe("Use blue. Before May.");

  await Promise.all([ada.setOffline(false), ben.setOffline(false)]);
  for (const device of [ada, ben]) {
    await expect(device.card("Paint the whole hull soon", "In progress").locator(".label")).toHaveText([
      "design",
      "urgent",
    ]);
    await expect.poll(() => device.text()).toMatch(/^Use blue\.( Two coats\. Before May\.| Before May\. Two coats\.)$/);
    await expect(device.status).toHaveText("Synced");
  }
  const merged = await ada.text();
  expect(await ben.text()).toBe(merged);

  for (const right of ["write", "none"]) {
    await ben.field("Share with Gil").selectOption(right);
    await expect(ada.field("Share with Gil")).toHaveValue(right);
  }

  await ada.panel.getByRole("button", { name: "Move to trash" }).click();
  await expect(ben.panel).toContainText("This issue is in the trash");
  await ben.page.getByText("Trash", { exact: true }).click();
  await ben.page.getByRole("listitem").filter({ hasText: "Paint the whole hull" }).getByRole("button").click();
  await expect(ben.page.getByText("The trash is empty.")).toBeVisible();
  await ada.open("Paint the whole hull soon");
  await expect.poll(() => ada.text()).toBe(merged);
});

test("a title merges and is saved as it is typed, even if schema version 1 stored it as a value", async ({
  tracker,
  signIn,
}) => {
  const [ada, ben] = await Promise.all([signIn("ada"), signIn("ben"), tracker.addIssueOfVersion1("Tent")]);
  await Promise.all([ada.open("Tent"), ben.open("Tent")]);
  // Listing the history ends the version that has the value.
  const history = ada.panel.getByText("History");
  await history.click();
  await expect(ada.panel.getByText("First version")).toBeVisible();
  await history.click();

  await Promise.all([ada.setOffline(true), ben.setOffline(true)]);
  await Promise.all([ada.typeInTitle("End", " for"), ben.typeInTitle("Home", "Green ")]);
  await Promise.all([ada.setOffline(false), ben.setOffline(false)]);
  await expect(ada.title).toHaveValue("Green Tent for");
  // Ada's caret has moved with its text, and neither user has left the field.
  await ada.page.keyboard.type(" four");
  await expect(ben.title).toHaveValue("Green Tent for four");

  await history.click();
  await ada.panel.getByRole("button", { name: "Restore" }).last().click();
  await expect(ben.title).toHaveValue("Tent");
  await ben.typeInTitle("End", "s");
  await expect(ada.title).toHaveValue("Tents");

  await ada.title.clear();
  await expect(ben.card("Untitled")).toBeVisible();
  const long = "Tent ".repeat(30).trim();
  await ada.page.keyboard.insertText(long);
  await expect(ben.title).toHaveValue(long);
  await ada.page.reload();
  await ada.open(long);
});

test("sign-out asks before it drops unsent edits, and wipes the account in every tab", async ({ tracker, signIn }) => {
  const ada = await signIn("ada");
  const { page } = ada;
  const signOut = page.getByRole("button", { name: "Sign out" });
  await ada.waitUntilCached();
  const second = await ada.newTab();
  await ada.offlineSwitch.check();
  await ada.create("Never uploaded");

  const answer = async (choice: "accept" | "dismiss"): Promise<void> => {
    const [dialog] = await Promise.all([
      page.waitForEvent("dialog").then(async (dialog) => dialog[choice]().then(() => dialog)),
      signOut.click(),
    ]);
    expect(dialog.message()).toContain("Your edits of 1 issue are only on this device");
  };
  await answer("dismiss");
  await expect(ada.status).toHaveText("Offline, 1 unsent");
  await answer("accept");
  for (const tab of [ada, second]) await expect(tab.page.getByRole("heading", { name: "Sign in" })).toBeVisible();

  // Without a network, any issue on the board would come from this device.
  await page.context().setOffline(true);
  await page.goto(`${tracker.url}?user=nobody`);
  await page.getByRole("button", { name: "Ada" }).click();
  await expect(page.getByText("Connect once to download the issues.")).toBeVisible();
  await ada.setOffline(false);
  await expect(ada.status).toHaveText("Synced");
  await expect(ada.card("Never uploaded")).toHaveCount(0);
  await signOut.click();
  await expect(page.getByRole("heading", { name: "Sign in" })).toBeVisible();
});

test(
  "a finished issue has a card offline, refuses edits there, and downloads when it is used online",
  { tag: "@full" },
  async ({ signIn }) => {
    const ada = await signIn("ada");
    for (const name of ["bow", "stern", "deck"]) {
      await ada.create(`Scrub the ${name}`);
      await ada.open(`Scrub the ${name}`);
      await ada.type("With soap.");
      if (name !== "deck") await ada.field("State").selectOption("Done");
    }
    await expect(ada.card("Scrub", "Done")).toHaveCount(2);
    await expect(ada.status).toHaveText("Synced");

    const ben = await signIn("ben");
    const { page, panel } = ben;
    const onlineOnly = ben.card("Scrub").filter({ hasText: "Online only" }).locator("strong");
    const addLabel = async (): Promise<void> => {
      await page.getByLabel("Search titles").fill("scrub");
      await page.getByLabel("Bulk edit").selectOption("Add label docs");
      await page.getByRole("button", { name: "Apply to 3 shown" }).click();
    };
    const dismiss = async (message: string): Promise<void> => {
      await expect(page.getByRole("alert")).toContainText(message);
      await page.getByRole("button", { name: "Dismiss" }).click();
    };
    await expect(ben.card("Scrub", "Done")).toHaveCount(2);
    await ben.waitUntilCached();
    await ben.setOffline(true);
    await page.reload();
    await expect(onlineOnly).toHaveText(["Scrub the stern", "Scrub the bow"]);
    await ben.open("Scrub the deck");
    await expect.poll(() => ben.text()).toBe("With soap.");

    await addLabel();
    await dismiss("Issues that are not on this device were not changed.");
    await expect(ben.card("Scrub").filter({ hasText: "docs" })).toHaveText([/Scrub the deck/]);
    await ben.card("Scrub the stern").click();
    await panel.getByRole("button", { name: "Move to trash" }).click();
    await dismiss("Try again when you are online.");
    await ben.card("Scrub the bow").click();
    await expect(panel).toContainText("This issue is not on this device.");
    await expect(ben.field("State")).toBeDisabled();
    await expect(ben.description).toHaveCount(0);
    await expect(onlineOnly).toHaveCount(2);

    await ben.setOffline(false);
    await expect.poll(() => ben.text()).toBe("With soap.");
    await expect(onlineOnly).toHaveText(["Scrub the stern"]);
    await addLabel();
    await expect(ada.card("Scrub").filter({ hasText: "docs" })).toHaveCount(3);
    await expect(onlineOnly).toHaveCount(0);
  },
);

test("a bulk edit changes only the shown issues, and merges with an offline edit", async ({ signIn }) => {
  const [ada, ben] = await Promise.all([signIn("ada"), signIn("ben")]);
  for (let number = 10; number < 22; number++) await ada.create(`Inspect lifeboat ${number}`);
  await ada.create("Inspect the anchor");
  await expect(ben.card("Inspect")).toHaveCount(13);
  await ben.open("Inspect lifeboat 15");
  await ben.setOffline(true);
  await ben.field("Assignee").selectOption("Ben");

  await ada.page.getByLabel("Search titles").fill("lifeboat");
  await ada.page.getByLabel("Bulk edit").selectOption("Move to Done");
  await ada.page.getByRole("button", { name: "Apply to 12 shown" }).click();
  await expect(ada.card("lifeboat", "Done")).toHaveCount(12);
  await ada.page.getByLabel("Search titles").clear();

  await ben.setOffline(false);
  for (const device of [ada, ben]) {
    await expect(device.card("lifeboat", "Done")).toHaveCount(12);
    await expect(device.card("lifeboat 15", "Done")).toContainText("Ben");
    await expect(device.card("Inspect the anchor", "Open")).toBeVisible();
  }
});

test("a guest sees an issue only while it is shared, and edits it only with that right and within the rules", async ({
  signIn,
}) => {
  const [ada, gil] = await Promise.all([signIn("ada"), signIn("gil")]);
  await expect(gil.page.getByText("Nothing is shared with you.")).toBeVisible();
  await ada.create("Translate the signs");
  await ada.open("Translate the signs");
  await ada.type("Into Danish.");

  await ada.field("Share with Gil").selectOption("Can read");
  await expect(gil.cards).toHaveText(["Translate the signs"]);
  await gil.open("Translate the signs");
  await expect.poll(() => gil.text()).toBe("Into Danish.");
  await expect(gil.field("State")).toBeDisabled();
  await expect(gil.description).toHaveAttribute("contenteditable", "false");
  await expect(gil.title).not.toBeEditable();

  await ada.field("Share with Gil").selectOption("Can edit");
  await expect(gil.field("State")).toBeEnabled();
  await gil.type(" And Dutch.");
  await expect.poll(() => ada.text()).toBe("Into Danish. And Dutch.");

  await gil.field("State").selectOption("Done");
  const refusal = gil.page.getByRole("group", { name: "Refused edits" });
  await expect(refusal).toContainText("Only members can change an issue's state.");
  await expect(refusal.getByRole("listitem")).toHaveText(["Set state to “Done”"]);
  for (const device of [ada, gil]) await expect(device.card("Translate the signs", "Open")).toBeVisible();
  await refusal.getByRole("button", { name: "Discard them" }).click();
  await expect(refusal).toHaveCount(0);

  await ada.field("Share with Gil").selectOption("Not shared");
  await expect(gil.cards).toHaveCount(0);
  await expect(gil.panel).toContainText("you no longer have access");
  await gil.page.reload();
  await expect(gil.status).toHaveText("Synced");
  await expect(gil.page.getByText("Nothing is shared with you.")).toBeVisible();
});

test(
  "shares that cannot be loaded are reported in place, and load on a second try",
  { tag: "@full" },
  async ({ signIn }) => {
    const ada = await signIn("ada");
    await ada.page.evaluate(() => {
      const original = fetch;
      globalThis.fetch = (url, options) => {
        if (typeof url !== "string" || !url.startsWith("/api/shares")) return original(url, options);
        globalThis.fetch = original;
        return Promise.reject(new TypeError("Failed to fetch"));
      };
    });
    await ada.open("Redraw the harbour map");
    await expect(ada.panel).toContainText("The shares could not be loaded. The server cannot be reached.");
    await ada.panel.getByRole("button", { name: "Try again" }).click();
    await expect(ada.field("Share with Gil")).toHaveValue("none");
  },
);

test("a revocation sets a guest's offline edits aside, until the guest retries or discards them", async ({
  signIn,
}) => {
  const [ada, gil] = await Promise.all([signIn("ada"), signIn("gil")]);
  const sharing = ada.field("Share with Gil");
  await ada.create("Order new ropes");
  await ada.open("Order new ropes");
  await sharing.selectOption("Can edit");
  await gil.open("Order new ropes");

  const refusal = gil.page.getByRole("group", { name: "Refused edits" });
  const typeDuringRevocation = async (text: string, inTitle: string): Promise<void> => {
    await gil.offlineSwitch.check();
    await gil.type(text);
    await gil.typeInTitle("End", inTitle);
    await sharing.selectOption("Not shared");
    await expect(sharing).toHaveValue("none");
    await gil.offlineSwitch.uncheck();
    await expect(gil.card("Order new ropes")).toHaveCount(0);
    await expect(refusal).toContainText("were not saved");
  };

  await typeDuringRevocation("Forty metres.", " now");
  expect(await ada.text()).toBe("");
  await sharing.selectOption("Can edit");
  await expect(gil.card("Order new ropes")).toBeVisible();
  await refusal.getByRole("button", { name: "Try again" }).click();
  await expect.poll(() => ada.text()).toBe("Forty metres.");
  await expect(gil.status).toHaveText("Synced");
  await expect(ada.title).toHaveValue("Order new ropes now");
  await expect(refusal).toHaveCount(0);

  await typeDuringRevocation(" Or fifty.", " or never");
  await expect(refusal).toContainText("Added “Or fifty.”");
  await expect(refusal).toContainText("Added “or never” to the title");
  await expect(refusal).toContainText("You may no longer edit this issue. Ask a member to share it with you.");
  await expect(gil.page.locator("body")).not.toContainText(/relay|token/);
  await gil.page.getByRole("button", { name: "Discard them" }).click();
  await expect(gil.status).toHaveText("Synced");
  await sharing.selectOption("Can edit");
  await expect.poll(() => gil.text()).toBe("Forty metres.");
});

test("the app reloads offline with its unsent edits, and Work offline holds them back in every tab", async ({
  signIn,
}) => {
  const [ada, ben] = await Promise.all([signIn("ada"), signIn("ben")]);
  await ada.waitUntilCached();
  const second = await ada.newTab();
  await ada.offlineSwitch.check();
  await expect(second.offlineSwitch).toBeChecked();
  await ada.create("Mend the gangway");
  await ada.open("Mend the gangway");
  await ada.type("One plank is loose.");
  await expect(ada.status).toHaveText("Offline, 1 unsent");

  await ada.setOffline(true);
  await ada.page.reload();
  await expect(ada.status).toHaveText("Offline, 1 unsent");
  await expect(ada.card("Redraw the harbour map")).toBeVisible();
  await ada.open("Mend the gangway");
  await expect.poll(() => ada.text()).toBe("One plank is loose.");
  await ada.panel.getByRole("button", { name: "Close" }).click();

  await ada.page.context().setOffline(false);
  await second.page.reload();
  for (const tab of [ada, second]) {
    await expect(tab.offlineSwitch).toBeChecked();
    await expect(tab.status).toHaveText("Offline, 1 unsent");
  }
  await expect(ben.card("Mend the gangway")).toHaveCount(0);

  await second.offlineSwitch.uncheck();
  await ben.open("Mend the gangway");
  await expect.poll(() => ben.text()).toBe("One plank is loose.");
  await expect(ada.status).toHaveText("Synced");
});

test(
  "the bot labels a crash, and the history names each author and restores a version",
  { tag: "@full" },
  async ({ signIn }) => {
    const [ada, ben] = await Promise.all([signIn("ada"), signIn("ben")]);
    await ada.create("The kiosk crashes");
    await expect(ada.card("The kiosk crashes").locator(".label")).toHaveText(["bug"]);
    await ada.open("The kiosk crashes");
    await ada.panel.getByText("History").click();
    await expect(ada.panel.getByRole("listitem").first()).toContainText("Triage bot");

    await ben.open("The kiosk crashes");
    await ben.typeInTitle("End", " rarely");
    await ben.type("Cannot reproduce.");
    await expect.poll(() => ada.text()).toBe("Cannot reproduce.");
    const summary = ben.panel.getByText("History", { exact: true });
    await ben.offlineSwitch.check();
    await summary.click();
    await expect(ben.panel).toContainText("The history loads when you are online.");
    await ben.offlineSwitch.uncheck();
    await expect(ben.panel.getByRole("listitem").first()).toContainText(/^Ben.*Added “Cannot reproduce\.”/);
    await expect(ben.panel.getByRole("listitem").first()).toContainText("Added “rarely” to the title");

    await ben.panel.getByRole("button", { name: "Restore" }).first().press("Enter");
    await expect(summary).toBeFocused();
    await expect(ada.card("The kiosk crashes").locator(".label")).toHaveText(["bug"]);
    await expect.poll(() => ada.text()).toBe("");
    await expect(ada.title).toHaveValue("The kiosk crashes");
  },
);

test(
  "a returning user sees the board before the workspace is open, and the live board takes its place",
  { tag: "@full" },
  async ({ signIn }) => {
    const { page, cards, status } = await signIn("ada");
    // The preview has only the issues on this device.
    const layout = (): Promise<unknown[]> =>
      cards
        .filter({ hasNotText: "Online only" })
        .evaluateAll((all) => all.map((card) => [card.textContent, card.getBoundingClientRect().toJSON()]));
    const before = await layout();
    // The service worker answers the request for the module, so the test holds back its compilation.
    await page.addInitScript(() => {
      const [instantiate, released] = [
        WebAssembly.instantiateStreaming,
        new Promise((resolve) => {
          addEventListener("release", resolve);
        }),
      ];
      WebAssembly.instantiateStreaming = (...args) => released.then(() => instantiate(...args));
    });
    await page.reload();
    await expect(status).toHaveText("Opening…");
    expect(await layout()).toEqual(before);
    await expect(cards.first()).toBeDisabled();
    const wasEmpty = await page.evaluateHandle(() => {
      let isSeen = false;
      new MutationObserver(() => {
        isSeen ||= document.querySelector(".card") === null;
      }).observe(document.body, { subtree: true, childList: true });
      dispatchEvent(new Event("release"));
      return () => isSeen;
    });
    await expect(status).toHaveText("Synced");
    await expect(cards.first()).toBeEnabled();
    expect(await wasEmpty.evaluate((read) => read())).toBe(false);
  },
);

test(
  "every view works with the keyboard alone, fits a phone and passes axe",
  { tag: "@full" },
  async ({ tracker, signIn }) => {
    const [ada, gil] = await Promise.all([signIn("ada"), signIn("gil")]);
    const { page, panel } = ada;
    const { keyboard } = page;
    const press = async (name: string): Promise<void> => {
      await tabTo(page.getByRole("button", { name }).first());
      await keyboard.press("Enter");
    };
    await page.goto(tracker.url);
    await expect(page.getByRole("heading", { name: "Sign in" })).toBeVisible();
    await expectAccessible(page, "sign-in");
    await press("Ada");
    await expect(ada.status).toHaveText("Synced");
    await tabTo(page.getByLabel("New issue"));
    await keyboard.type("Polish the bell\n");
    await expect(ada.card("Polish the bell")).toBeVisible();
    await expectAccessible(page, "board");

    await press("Polish the bell");
    await expect(panel.getByRole("button", { name: "Close" })).toBeFocused();
    await tabTo(ada.title);
    await ada.typeInTitle("End", " twice");
    await tabTo(ada.field("State"));
    await keyboard.press("ArrowDown");
    await tabTo(panel.getByLabel("urgent"));
    await keyboard.press("Space");
    await tabTo(ada.description);
    await keyboard.type("With brass cleaner.");
    await tabTo(ada.field("Share with Gil"));
    await keyboard.press("End");
    await gil.open("Polish the bell twice");
    await gil.type(" Gently.");
    await gil.field("State").selectOption("Done");
    await expect(gil.page.getByRole("group", { name: "Refused edits" })).toBeVisible();
    await expectAccessible(gil.page, "refusal");
    await tabTo(panel.getByText("History"));
    await keyboard.press("Enter");
    await expect(panel.getByRole("listitem").first()).toBeVisible();
    await expectAccessible(page, "issue");

    await keyboard.press("Escape");
    await expect(ada.card("Polish the bell twice", "In progress")).toBeFocused();
    await keyboard.press("Enter");
    await press("Move to trash");
    await expect(page.getByText("Trash", { exact: true })).toBeFocused();
    await keyboard.press("Enter");
    await expect(page.getByRole("listitem")).toContainText("Polish the bell twice");
    await expectAccessible(page, "trash");
    await press("Restore");
    await expect(ada.card("Polish the bell twice").locator(".label")).toHaveText(["urgent"]);
    await tabTo(ada.card("Polish the bell twice"));
    await keyboard.press("Enter");
    await tabTo(ada.field("Share with Gil"));
    await keyboard.press("Home");
    await expect(ada.field("Share with Gil")).toHaveValue("none");
    await press("Sign out");
    await expect(page.getByRole("heading", { name: "Sign in" })).toBeVisible();
  },
);

// This test changes the installed app, so it comes last.
test("a deploy renames a field while an old tab has unsent edits, and nothing is lost", async ({ tracker, signIn }) => {
  const [ada, ben] = await Promise.all([signIn("ada"), signIn("ben")]);
  await ada.create("Replace the horn");
  await ada.open("Replace the horn");
  await expect(ben.card("Replace the horn")).toBeVisible();
  await Promise.all([ada.waitUntilCached(), ben.waitUntilCached()]);
  await ada.setOffline(true);
  await ada.field("Assignee").selectOption("Ada");
  await ada.type("Typed in the old release.");
  await expect(ada.status).toHaveText("Offline, 1 unsent");

  // These are the steps under "Rename a field" in examples/issue-tracker/README.md.
  const { project } = tracker;
  const edit = (file: string, change: (source: string) => string) => project.write(file, change(project.read(file)));
  await tracker.stop();
  for (const folder of ["server", "shared", "src"]) {
    for (const file of readdirSync(join(project.folder, folder))) {
      edit(join(folder, file), (source) => source.replaceAll("assignee", "owner").replaceAll("Assignee", "Owner"));
    }
  }
  edit("shared/issue.ts", (source) =>
    source
      .replace("owner: z.string().optional(),", "$& assignee: z.string().optional(),")
      .replace("meta.owner ??", "$& meta.assignee ??")
      .replace("SCHEMA_VERSION = 2", "SCHEMA_VERSION = 3"),
  );
  await tracker.start();

  await ben.page.getByRole("button", { name: "Reload" }).click();
  await expect(ben.page.getByLabel("Filter by owner")).toBeVisible();
  await expect(ben.card("Redraw the harbour map")).toContainText("Ada");
  await ben.open("Replace the horn");
  await ben.field("State").selectOption("In progress");

  await ada.setOffline(false);
  await expect(ben.field("Owner")).toHaveValue("ada");
  await expect.poll(() => ben.text()).toBe("Typed in the old release.");
  await expect(ada.panel).toContainText("A newer version of the app has edited this issue");
  await expect(ada.field("Assignee")).toBeDisabled();
  await expect(ada.description).toHaveAttribute("contenteditable", "false");

  await ada.page.getByRole("button", { name: "Reload" }).click();
  await expect(ada.page.getByLabel("Filter by owner")).toBeVisible();
  await expect(ada.card("Replace the horn", "In progress")).toContainText("Ada");
  await ada.open("Replace the horn");
  await expect.poll(() => ada.text()).toBe("Typed in the old release.");
  await ada.field("Owner").selectOption("Ben");
  await expect(ben.card("Replace the horn")).toContainText("Ben");
});
