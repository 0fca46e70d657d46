/** A Vite app with the service worker and the early download that the manual shows. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { repository, test } from "./support/project";

const guide = (name: string): string => readFileSync(join(repository, "docs/guides", name), "utf8");

test(
  "an app with vite-plugin-pwa starts and edits after its server has stopped",
  { tag: "@full" },
  async ({ project, page }) => {
    project.write("package.json", '{ "private": true, "type": "module" }');
    const recipe = guide("starting-offline.md");
    project.write(
      "vite.config.js",
      `import { VitePWA } from "vite-plugin-pwa";
    ${/^const workbox = .*/m.exec(recipe)![0]}
    export default { plugins: [${/VitePWA\(.*?\)/.exec(recipe)![0]}] };`,
    );
    project.write(
      "index.html",
      '<!doctype html><head></head><body><script type="module" src="/main.js"></script></body>',
    );
    project.write(
      "main.js",
      `${/^const wasm = .*/m.exec(guide("previews.md"))![0]}
    const { open } = await import("driftwood-sync");
    const body = (await open("note", { wasm })).text("body");
    const field = document.body.appendChild(document.createElement("textarea"));
    field.value = body.toString();
    field.oninput = async () => {
      const { value } = field;
      await body.update(value).saved("local");
      document.title = value;
    };`,
    );
    await project.run('npm install "$DIST"/driftwood-sync-*.tgz vite@8.4.6 vite-plugin-pwa@2.0.0; npx vite build');
    const server = await project.start("npx vite preview --host 127.0.0.1 --port 0");
    const write = async (text: string): Promise<void> => {
      await page.getByRole("textbox").fill(text);
      await expect(page).toHaveTitle(text);
    };
    await page.goto(server.url);
    await write("High tide");
    await page.evaluate(() => navigator.serviceWorker.ready.then(() => undefined));
    await server.stop();
    // This also turns the HTTP cache off.
    await page.context().route("**", (route) => route.abort());

    await page.reload();
    await expect(page.getByRole("textbox")).toHaveValue("High tide");
    await write("Low tide");
    await page.reload();
    await expect(page.getByRole("textbox")).toHaveValue("Low tide");
  },
);
