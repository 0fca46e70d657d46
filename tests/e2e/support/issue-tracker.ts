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
    await this.project.run('npm install --prefer-offline "$DIST"/*.tgz');
  }

  async start(): Promise<void> {
    ({ url: this.url } = this.server = await this.project.start("npm start"));
  }

  async stop(): Promise<void> {
    await this.server?.stop();
  }
}

/** One user's browser, with its own storage and network. */
export class Device {
  readonly status: Locator;
  readonly cards: Locator;
  readonly panel: Locator;
  readonly description: Locator;

  constructor(readonly page: Page) {
    this.status = page.getByLabel("Sync status");
    this.cards = page.locator(".card");
    this.panel = page.getByRole("complementary", { name: "Issue" });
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
    await expect(this.panel.getByLabel("Title")).toHaveValue(title);
  }

  async rename(title: string): Promise<void> {
    await this.panel.getByLabel("Title").fill(title);
    await this.page.keyboard.press("Enter");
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
      device.page.on("pageerror", (error) => uncaught.push(error));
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
