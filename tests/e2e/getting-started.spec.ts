/** Executes the code blocks of the tutorial's pages in order, then performs the steps that the pages end with. */
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { expect, type BrowserContext, type Page } from "@playwright/test";
import { type Job, type Project, repository, test } from "./support/project";

const DEFAULT_RELAY_PORT = 4455;
const CODE_BLOCK = /(?:(?:Create|Replace) `(?<file>[^`]+)`:\s+)?^```(?<language>\w+).*\n(?<code>[^]*?)^```$/gm;

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}

/** Writes a page's files and runs its commands. Resolves with the servers that it has started. */
async function follow(project: Project, page: string): Promise<(Job & { command: string; url: string })[]> {
  const servers = [];
  for (const block of readFileSync(join(repository, `docs/getting-started/${page}.md`), "utf8").matchAll(CODE_BLOCK)) {
    const { file, language, code } = block.groups as { file?: string; language: string; code: string };
    if (file) project.write(file, code);
    else if (language !== "sh") throw new Error(`the page names no file for this block:\n${code}`);
    else if (code.startsWith("npx ")) servers.push({ command: code, ...(await project.start(code)) });
    else await project.run(code);
  }
  return servers;
}

// Both tests need the relay's default port, so they run one after the other.
test.describe.configure({ mode: "default" });

test.beforeEach(async () => {
  test.skip(
    !process.env["CI"] && !(await isFree(DEFAULT_RELAY_PORT)),
    `port ${DEFAULT_RELAY_PORT} is in use; stop the demo`,
  );
});

test("the getting-started page ends with tabs that sync and survive a reload", async ({
  project,
  browser,
  context,
}) => {
  await expect(project.run("command -v cargo")).rejects.toThrow();

  const [relay, app] = await follow(project, "javascript");
  if (!relay || !app) throw new Error("the page must start a relay and then the app");
  expect(relay.output()).toContain("listening on ws://127.0.0.1:4455/sync");

  const openTab = async (profile: BrowserContext): Promise<Page> => {
    const tab = await profile.newPage();
    await tab.goto(app.url);
    await expect(tab.getByRole("textbox")).toBeEnabled();
    return tab;
  };
  const expectText = async (text: string, ...tabs: Page[]): Promise<void> => {
    for (const tab of tabs) await expect(tab.getByRole("textbox")).toHaveValue(text);
  };

  const [first, second] = [await openTab(context), await openTab(context)];
  await first.getByRole("textbox").pressSequentially("tide");
  await expectText("tide", second);
  await expect(first.locator("output")).toHaveText("saved");

  const privateWindow = await openTab(await browser.newContext());
  await expectText("tide", privateWindow);

  // With the relay stopped and the other tab gone, the text can only come from IndexedDB.
  await relay.stop();
  await second.goto("about:blank");
  await first.reload();
  await expectText("tide", first);
  await second.goto(app.url);
  await expectText("tide", second);

  await second.getByRole("textbox").fill("High tide");
  await privateWindow.getByRole("textbox").fill("tide at noon");
  await project.start(relay.command);
  await expectText("High tide at noon", first, second, privateWindow);
  await privateWindow.context().close();
});

test("the tutorial ends with an app that has sign-in, a shared list, rules and an editor", async ({
  project,
  browser,
  page: ada,
}) => {
  const [relay, app] = await follow(project, "sign-in");
  if (!relay || !app) throw new Error("the page must start a relay and then the app");
  // A private key would have the field `d`, and a shared secret `k`.
  const relayKey: object = JSON.parse(project.read(/--auth-key (\S+)/.exec(relay.command)![1]!));
  expect(Object.keys(relayKey).toSorted()).toEqual(["crv", "kid", "kty", "x"]);
  const signIn = async (tab: Page, name: string): Promise<void> => {
    await tab.goto(app.url);
    await tab.getByLabel("Name").fill(name);
    await tab.getByRole("button", { name: "Sign in" }).click();
  };
  const add = async (title: string): Promise<void> => {
    await ada.getByLabel("Title").fill(title);
    await ada.getByRole("button", { name: "Add" }).click();
  };

  await signIn(ada, "Ada");
  await expect(ada.getByText("You are signed in.")).toBeVisible();

  const data = await ada.request.get(new URL("driftwood-data/FORMAT", app.url).href);
  expect(data.status()).toBe(403);

  await follow(project, "list");
  await expect(ada.getByText("No issues yet")).toBeVisible();
  const ben = await (await browser.newContext()).newPage();
  await signIn(ben, "Ben");
  await add("Fix the gangway");
  await ben.getByLabel("Done").click();
  await expect(ada.getByLabel("Done")).toBeChecked();

  await relay.stop();
  await add("Paint the hull");
  await expect(ada.getByRole("status")).toContainText("1 unsent");
  await ada.reload();
  await expect(ada.getByRole("status")).toContainText("1 unsent");
  await expect(ada.getByRole("listitem")).toContainText(["Fix the gangway", "Paint the hull"]);
  const restarted = await project.start(relay.command);
  await ben.getByRole("listitem").filter({ hasText: "Paint the hull" }).getByRole("button", { name: "Delete" }).click();
  await expect(ada.getByRole("listitem")).toHaveCount(1);

  await app.stop();
  await Promise.all([ada.goto("about:blank"), ben.goto("about:blank")]);
  await restarted.stop();
  await follow(project, "rules");
  await follow(project, "editor");
  await project.run("npx tsc");
  const { url } = await project.start(app.command);
  for (const tab of [ada, ben]) {
    await tab.goto(url);
    await tab.getByRole("button", { name: "Fix the gangway" }).click();
  }
  await ada.locator(".tiptap").click();
  await ada.keyboard.type("It creaks");
  await expect(ben.locator(".tiptap")).toContainText("It creaks");
  await expect(ben.getByRole("article")).toContainText("Ada");
  await expect(ada.locator("output")).toHaveText("saved");

  await ben.getByRole("button", { name: "Delete" }).click();
  const refusal = "Could not delete “Fix the gangway”. Only the author can delete an issue.";
  await expect(ben.getByRole("alert")).toContainText(refusal);
  await ben.reload();
  await expect(ben.getByRole("alert")).toContainText(refusal);
  for (const tab of [ada, ben]) await expect(tab.getByRole("listitem")).toHaveCount(1);

  const question = ben.waitForEvent("dialog").then(async (dialog) => {
    await dialog.dismiss();
    return dialog.message();
  });
  await ben.getByRole("button", { name: "Sign out" }).click();
  expect(await question).toContain("refused");
  await ben.getByRole("button", { name: "Discard" }).click();
  await expect(ben.getByRole("alert")).toHaveCount(0);
  await ben.getByRole("button", { name: "Sign out" }).click();
  await expect(ben.getByLabel("Name")).toBeVisible();
  await ben.context().close();

  const otherTab = await ada.context().newPage();
  await otherTab.goto(url);
  await expect(otherTab.getByRole("listitem")).toHaveCount(1);
  await ada.getByRole("button", { name: "Sign out" }).click();
  for (const tab of [ada, otherTab]) await expect(tab.getByLabel("Name")).toBeVisible();
});
