/** Runs a bundled page in Chromium for each test of a suite. */
import { existsSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { delimiter, join } from "node:path";
import { chromium, type Browser, type Page } from "playwright-core";
import { build, type Plugin } from "rolldown";
import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest";

const onPath = (name: string): string[] =>
  (process.env["PATH"] ?? "").split(delimiter).map((folder) => join(folder, name));
const executablePath =
  process.env["CHROMIUM_PATH"] ??
  ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"].flatMap(onPath).find(existsSync);

export const lacksChromium = !executablePath && !process.env["CI"];

/** Turns an imported style sheet into a module that adds it to the page. */
const styleSheets: Plugin = {
  name: "style-sheets",
  load: {
    filter: { id: /\.css$/ },
    handler: (id) => ({
      code: `document.head.appendChild(document.createElement("style")).textContent = ${JSON.stringify(readFileSync(id, "utf8"))};`,
      moduleType: "js",
    }),
  },
};

/**
 * `entry` is a module in this folder. Returns the errors that the page reports. A test fails if it leaves one there.
 * With `isShared`, a page that is slow to load serves all tests.
 */
export function withPage(entry: string, use: (page: Page) => unknown, { isShared = false } = {}): Error[] {
  const files = new Map<string | undefined, [type: string, body: string | Uint8Array]>();
  const server = createServer(({ url }, response) => {
    const [type, body] = files.get(url) ?? [
      "text/html",
      '<meta charset="utf-8"><script type="module" src="/app.js"></script>',
    ];
    response.writeHead(200, { "content-type": type }).end(body);
  });
  const errors: Error[] = [];
  let browser: Browser;
  let page: Page;

  beforeAll(async () => {
    if (!executablePath) throw new Error("Chromium was not found");
    const { output } = await build({
      input: { app: join(import.meta.dirname, entry) },
      platform: "browser",
      plugins: [styleSheets],
      write: false,
    });
    for (const chunk of output)
      if (chunk.type === "chunk") files.set(`/${chunk.fileName}`, ["text/javascript", chunk.code]);
    files.set("/core.wasm", ["application/wasm", readFileSync(join(import.meta.dirname, "../../dist/core.wasm"))]);
    await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
    browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
  }, 120_000);
  afterAll(async () => {
    await browser?.close();
    server.close();
  });
  beforeEach(async () => {
    if (isShared && page) return;
    page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    page.on("pageerror", (error) => errors.push(error));
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
    await page.waitForFunction(() => "app" in globalThis);
    use(page);
  });
  afterEach(async () => {
    if (!isShared) await page.close();
    expect(errors.splice(0)).toEqual([]);
  });
  return errors;
}
