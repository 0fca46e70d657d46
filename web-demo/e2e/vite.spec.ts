/** The package in an app of somebody else, as Vite serves it while it is written. Newer versions than this one serve the page of the other tests. */
import { fileURLToPath } from "node:url";
import { createServer } from "vite-7";
import { expect, test } from "./support/test";

test("the package is found by Vite 7, which puts it together anew @full", async ({ page }) => {
  const server = await createServer({
    root: fileURLToPath(new URL("fixtures/vite", import.meta.url)),
    configFile: false,
    logLevel: "error",
    server: { port: 0 },
    // As it does by itself with what is installed, and not linked.
    optimizeDeps: { include: ["driftwood-sync"], force: true },
  });
  try {
    await server.listen();
    await page.goto(server.resolvedUrls!.local[0]!);
    await expect(page).toHaveTitle("written");
  } finally {
    await server.close();
  }
});
