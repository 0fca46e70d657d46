/** The example in `examples/whiteboard`, installed from the packed files, and the devices that use it. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test as base, type BrowserContext, expect, type Locator, type Page } from "@playwright/test";
import { freePorts, type Job, Project } from "./project";

export type Point = [x: number, y: number];

/** The fields of Excalidraw's elements that the tests read. The repository does not install Excalidraw or its types. */
export interface Shape {
  id: string;
  type: string;
  x: number;
  y: number;
  width: number;
  height: number;
  index: string;
  backgroundColor: string;
  text: string | undefined;
}

interface Collaborator {
  username: string;
  pointer?: { x: number; y: number };
  selectedElementIds: Record<string, true>;
}

/** The globals that the example defines. */
declare const doc: { saved(level: "local"): Promise<void>; map(name: string): { toJSON(): Record<string, object> } };
declare const excalidraw: {
  getSceneElements(): Shape[];
  getAppState(): { collaborators: Map<string, Collaborator> };
};

export class Whiteboard {
  readonly project = new Project();
  url = "";
  private server: Job | undefined;

  async install(): Promise<void> {
    this.project.copy("examples/whiteboard");
    // Someone may have started the example in the checkout.
    rmSync(join(this.project.folder, "data"), { recursive: true, force: true });
    // The ports must survive a restart, because a browser stores its data by origin.
    [this.project.env["PORT"], this.project.env["RELAY_PORT"]] = await freePorts(2);
    // `npm start` would do this too, but within the time limit for starting a server.
    await this.project.run("npm run prestart --prefer-offline");
  }

  async start(command: "npm start" | "npm run serve"): Promise<void> {
    ({ url: this.url } = this.server = await this.project.start(command));
  }

  async stop(): Promise<void> {
    await this.server?.stop();
  }
}

/** One user's browser, with its own storage and network. Page and scene coordinates are equal until the canvas scrolls. */
export class Device {
  readonly status: Locator;
  readonly undo: Locator;
  readonly redo: Locator;
  readonly editor: Locator;

  constructor(readonly page: Page) {
    this.status = page.getByLabel("Sync status");
    this.undo = page.getByRole("button", { name: "Undo" });
    this.redo = page.getByRole("button", { name: "Redo" });
    this.editor = page.locator("textarea");
  }

  async waitUntilBound(): Promise<void> {
    await this.page.waitForFunction(() => "excalidraw" in window);
  }

  /** The scene, from back to front. */
  shapes(): Promise<Shape[]> {
    return this.page.evaluate(() =>
      excalidraw.getSceneElements().map(({ id, type, x, y, width, height, index, backgroundColor, text }) => ({
        id,
        type,
        x,
        y,
        width,
        height,
        index,
        backgroundColor,
        text,
      })),
    );
  }

  /** The values of one of the document's maps. */
  records(map: "shapes" | "pictures"): Promise<object[]> {
    return this.page.evaluate((name) => Object.values(doc.map(name).toJSON()), map);
  }

  others(): Promise<Collaborator[]> {
    return this.page.evaluate(() => [...excalidraw.getAppState().collaborators.values()]);
  }

  /** The colour that the canvas shows at a point, as red, green and blue. */
  pixel(point: Point): Promise<number[]> {
    return this.page
      .locator("canvas.static")
      .evaluate(
        (canvas: HTMLCanvasElement, [x, y]) =>
          Array.from(canvas.getContext("2d")!.getImageData(x, y, 1, 1).data.subarray(0, 3)),
        point,
      );
  }

  async press(point: Point): Promise<void> {
    await this.page.mouse.move(...point);
    await this.page.mouse.down();
  }

  /** Excalidraw handles at most one move in each frame, so this waits for a frame. */
  async move(point: Point): Promise<void> {
    await this.page.mouse.move(...point);
    await this.page.evaluate(() => new Promise(requestAnimationFrame));
  }

  async drag(from: Point, ...path: Point[]): Promise<void> {
    await this.press(from);
    for (const point of path) await this.move(point);
    await this.page.mouse.up();
  }

  /** Draws a rectangle of 100 by 100, which stays selected. */
  async draw([x, y]: Point): Promise<void> {
    await this.page.keyboard.press("r");
    await this.drag([x, y], [x + 100, y + 100]);
  }

  /** Loads the default font's Latin letters. Excalidraw otherwise loads them on first use. */
  async loadFont(): Promise<void> {
    await expect
      .poll(() => this.page.evaluate(async () => (await document.fonts.load("20px Excalifont", "a")).length))
      .toBeGreaterThan(0);
  }

  /** Opens the text editor on the selected text, or on the selected shape's label. */
  async openEditor(): Promise<void> {
    await this.page.keyboard.press("Enter");
    await expect(this.editor).toBeFocused();
  }

  /** Replaces the selected text, or the selected shape's label. */
  async write(text: string): Promise<void> {
    await this.openEditor();
    await this.editor.fill(text);
    await this.editor.press("Escape");
  }

  async drop([clientX, clientY]: Point, name: string, dataUrl: string): Promise<void> {
    await this.page.locator("canvas.interactive").evaluate(
      async (canvas, { name, dataUrl, ...point }) => {
        const blob = await (await fetch(dataUrl)).blob();
        const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File([blob], name, { type: blob.type }));
        canvas.dispatchEvent(new DragEvent("drop", { bubbles: true, cancelable: true, dataTransfer, ...point }));
      },
      { name, dataUrl, clientX, clientY },
    );
  }

  /** Drops a picture of 80 by 60, centred on a point. */
  async dropPicture(point: Point, colour = "red"): Promise<void> {
    const dataUrl = await this.page.evaluate((fill) => {
      const context = Object.assign(document.createElement("canvas"), { width: 80, height: 60 }).getContext("2d")!;
      context.fillStyle = fill;
      context.fillRect(0, 0, 80, 60);
      return context.canvas.toDataURL();
    }, colour);
    await this.drop(point, `${colour}.png`, dataUrl);
  }

  /** Cuts or restores the browser's network, and waits until the app has noticed. */
  async setOffline(isOffline: boolean): Promise<void> {
    await this.page.context().setOffline(isOffline);
    await expect(this.status).toHaveText(isOffline ? "Offline" : "Saved");
  }

  async reload(): Promise<void> {
    await this.page.evaluate(() => doc.saved("local"));
    await this.page.reload();
    await this.waitUntilBound();
  }
}

/** Waits until each device shows these shapes and no others. */
export async function expectShapes(devices: Device[], shapes: Partial<Shape>[]): Promise<void> {
  for (const device of devices) await expect.poll(() => device.shapes()).toMatchObject(shapes);
}

type Join = (name: string, options?: { serviceWorkers: "allow" }) => Promise<Device>;

export const test = base.extend<{ join: Join }, { whiteboard: Whiteboard }>({
  whiteboard: [
    // oxlint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
    async ({}, use) => {
      const whiteboard = new Whiteboard();
      try {
        await whiteboard.install();
        await whiteboard.start("npm start");
        await use(whiteboard);
      } finally {
        await whiteboard.project.dispose();
      }
    },
    { scope: "worker" },
  ],

  /** Opens the test's own board. The service worker is blocked by default, because it downloads the whole app. */
  join: async ({ browser, whiteboard }, use, { testId }) => {
    const contexts: BrowserContext[] = [];
    const problems: unknown[] = [];
    await use(async (name, options) => {
      const context = await browser.newContext({
        viewport: { width: 1000, height: 600 },
        serviceWorkers: "block",
        ...options,
      });
      contexts.push(context);
      context.on("request", (request) => {
        if (/^https?:\/\/(?!127\.0\.0\.1:)/.test(request.url())) problems.push(`a request for ${request.url()}`);
      });
      const device = new Device(await context.newPage());
      device.page.on("pageerror", (error) => problems.push(error));
      await device.page.goto(`${whiteboard.url}?board=${testId}&name=${name}`);
      await device.waitUntilBound();
      await expect(device.status).toHaveText("Saved");
      return device;
    });
    const toasts = await Promise.all(
      contexts.flatMap((context) => context.pages()).map((page) => page.locator(".Toast").allTextContents()),
    );
    await Promise.all(contexts.map((context) => context.close()));
    expect([...problems, ...toasts.flat()], "errors and requests that the test did not expect").toEqual([]);
  },
});
