// A browser without a copy of a document previews it from a relay on PostgreSQL.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";
import { chromiumPath, missing, serveApp, signingKey } from "../support.mjs";
import { readyRelays, suite } from "./support.mjs";

await suite("previews", 1, (test) => {
  test(
    "a new device previews a document that was written through another relay, if the user may read it",
    async (t, server) => {
      const key = signingKey();
      const origin = await serveApp(t, "relay/e2e/app.html");
      const [first, second] = await readyRelays(t, 2, [
        ...(await server.createDatabase()).flags,
        "--auth-key",
        key.file,
        "--allow-origin",
        origin,
      ]);
      const [reader, stranger] = [key.admin, key.token({ sub: "ben", docs: [] })];
      assert.equal((await first.write("notes/plan", "High tide", reader)).status, 200);

      const browser = await chromium.launch({
        executablePath: chromiumPath,
        args: ["--disable-gpu", "--disable-quic", "--disable-background-networking"],
      });
      t.after(() => browser.close());
      const page = await browser.newPage();
      page.setDefaultTimeout(120_000);
      // Any document of the allowed origin will do.
      await page.goto(`${origin}/dist/preview.js`);
      /** @param {string} token */
      const preview = (token) =>
        page.evaluate(async (options) => (await import("/dist/preview.js")).preview("notes/plan", options), {
          relay: second.url,
          token,
          timeoutMs: 120_000,
        });
      assert.deepEqual(await preview(reader), { source: "relay", value: { m: { value: "High tide" } } });
      assert.equal(await preview(stranger), undefined);
    },
    missing({ Chromium: chromiumPath }),
  );
});
