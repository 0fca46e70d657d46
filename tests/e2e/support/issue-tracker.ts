/** The example in `examples/issue-tracker`, installed from the packed files, and the devices that use it. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test as base, type BrowserContext, expect, type Locator, type Page } from "@playwright/test";
import { freePorts, type Job, Project } from "./project";

export class Tracker {
  readonly project = new Project();
  url = "";
  private server: Job | undefined;

  async install(): Promise<void> {
    this.project.copy("examples/issue-tracker");
    // Someone may have started the example in the checkout.
    rmSync(join(this.project.folder, "data"), { recursive: true, force: true });
    // The ports must survive a restart, because a browser stores its data by origin.
    [this.project.env["PORT"], this.project.env["RELAY_PORT"]] = await freePorts(2);
    // `npm start` would do this too, but within the time limit for starting a server.
    await this.project.run("npm run prestart --prefer-offline");
  }

  async start(): Promise<void> {
    ({ url: this.url } = this.server = await this.project.start("npm start"));
  }

  /** Uploads an issue as the app with schema version 1 wrote it. */
  async addIssueOfVersion1(title: string): Promise<void> {
    this.project.write(
      "version-1.ts",
      `import { open, randomId } from "driftwood-sync";
      import { RELAY_URL } from "./server/config.ts";
      import { signToken } from "./server/tokens.ts";
      const token = await signToken("ada", { member: true });
      const issue = await open("issues/" + randomId(), { relay: RELAY_URL, token, schemaVersion: 1 });
      issue.map("meta").assign({ title: ${JSON.stringify(title)}, state: "Open", created: Date.now(), assignee: "" });
      await issue.saved("relay");
      await issue.close();`,
    );
    await this.project.run("node version-1.ts");
  }

  async stop(): Promise<void> {
    await this.server?.stop();
  }
}

/** One user's browser, with its own storage and network. */
export class Device {
  readonly status: Locator;
  readonly offlineSwitch: Locator;
  readonly cards: Locator;
  readonly panel: Locator;
  readonly title: Locator;
  readonly description: Locator;

  constructor(readonly page: Page) {
    this.status = page.getByLabel("Sync status");
    this.offlineSwitch = page.getByLabel("Work offline");
    this.cards = page.locator(".card");
    this.panel = page.getByRole("complementary", { name: "Issue" });
    this.title = this.panel.getByLabel("Title");
    this.description = this.panel.getByLabel("Description");
  }

  card(title: string, state?: string): Locator {
    return (state ? this.page.getByRole("region", { name: state }) : this.page).locator(".card", { hasText: title });
  }

  field(name: string): Locator {
    return this.panel.getByRole("combobox", { name });
  }

  async create(title: string): Promise<void> {
    await this.page.getByLabel("New issue").fill(title);
    await this.page.keyboard.press("Enter");
    await expect(this.card(title)).toBeVisible();
  }

  async open(title: string): Promise<void> {
    await this.card(title).click();
    await expect(this.title).toHaveValue(title);
  }

  /** Types at one end of the title, and leaves the focus there. */
  async typeInTitle(end: "Home" | "End", text: string): Promise<void> {
    await this.title.press(end);
    await this.page.keyboard.type(text);
  }

  /** Opens another tab of this browser, with the same user. */
  async newTab(): Promise<Device> {
    const tab = new Device(await this.page.context().newPage());
    await tab.page.goto(this.page.url());
    await expect(tab.cards.first()).toBeEnabled();
    return tab;
  }

  /** Types at the end of the description. */
  async type(text: string): Promise<void> {
    await this.description.click();
    await this.page.keyboard.press("ControlOrMeta+End");
    await this.page.keyboard.type(text);
  }

  /** The description without the name tags of remote cursors. */
  text(): Promise<string> {
    return this.description.evaluate((element: HTMLElement & { editor: { getText(): string } }) =>
      element.editor.getText(),
    );
  }

  /** Cuts or restores the browser's network, and waits until the app has noticed. */
  async setOffline(isOffline: boolean): Promise<void> {
    await this.page.context().setOffline(isOffline);
    await expect(this.status).toHaveAttribute("data-state", isOffline ? "offline" : "online");
  }

  async waitUntilCached(): Promise<void> {
    await this.page.waitForFunction(() => navigator.serviceWorker.controller !== null);
  }
}

export const test = base.extend<
  { signIn: (user: string, prepare?: () => void) => Promise<Device> },
  { tracker: Tracker }
>({
  tracker: [
    // oxlint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
    async ({}, use) => {
      const tracker = new Tracker();
      try {
        await tracker.install();
        await tracker.start();
        await use(tracker);
      } finally {
        await tracker.project.dispose();
      }
    },
    { scope: "worker" },
  ],

  signIn: async ({ browser, tracker }, use) => {
    const contexts: BrowserContext[] = [];
    const uncaught: Error[] = [];
    await use(async (user, prepare) => {
      const context = await browser.newContext();
      contexts.push(context);
      if (prepare) await context.addInitScript(prepare);
      const device = new Device(await context.newPage());
      context.on("weberror", (error) => uncaught.push(error.error()));
      await device.page.goto(`${tracker.url}?user=${user}`);
      await expect(device.status).toHaveText("Synced");
      return device;
    });
    const alerts = await Promise.all(
      contexts.flatMap((context) => context.pages()).map((page) => page.getByRole("alert").allTextContents()),
    );
    await Promise.all(contexts.map((context) => context.close()));
    expect([...uncaught, ...alerts.flat()], "errors that the test did not expect").toEqual([]);
  },
});
