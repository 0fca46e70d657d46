/** A Vite + React + TypeScript app that exercises an installed `driftwood-sync`. */
import { expect, type Browser } from "@playwright/test";
import type { Project } from "./project";

/** Type-checks and builds the app, then checks that the production build syncs with the development server's. */
export async function checkReactApp(project: Project, browser: Browser, relay: string): Promise<void> {
  project.env["VITE_RELAY"] = relay;
  await project.run("npm run build");
  const [production, development] = [await browser.newPage(), await browser.newPage()];
  await production.goto(await project.serve("dist"));
  await development.goto((await project.start("npx vite --host 127.0.0.1 --port 0")).url);
  await production.getByRole("textbox").fill("High tide");
  await expect(development.getByRole("textbox")).toHaveValue("High tide");
  await Promise.all([production.close(), development.close()]);
}
