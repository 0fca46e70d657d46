import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { expect, respond, Tab, test } from "./fixtures";

test.use({ serviceWorkers: "allow" });

test("with the manual's service worker, a page opens its documents after its server has stopped", async ({ page }) => {
  const guide = await readFile(new URL("../../../docs/guides/starting-offline.md", import.meta.url), "utf8");
  const worker = { contentType: "text/javascript", body: /```ts\n([^`]*const CACHE[^`]*)```/.exec(guide)[1] };
  const server = createServer(({ url }, response) => {
    void Promise.resolve(url === "/sw.js" ? worker : respond(url)).then(({ contentType, body }) => {
      response.writeHead(200, { "content-type": contentType, "cache-control": "no-store" }).end(body);
    });
  });
  await new Promise((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  const tab = new Tab(page);
  try {
    await page.goto(`http://127.0.0.1:${server.address().port}/`);
    await tab.edit("note", {}, "High tide");
    await tab.run(async () => {
      await navigator.serviceWorker.register("/sw.js");
      await navigator.serviceWorker.ready;
    });
  } finally {
    server.close().closeAllConnections();
  }
  await tab.reload();
  await tab.open("note", {});
  expect(await tab.text()).toBe("High tide");
});
