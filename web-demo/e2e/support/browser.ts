/** The browser of the tests: Debian's Chromium, or the one that CHROMIUM_PATH names; with DRIFTWOOD_BROWSER=firefox Firefox. */
import { execFileSync } from "node:child_process";
import { chromium, firefox } from "@playwright/test";
import type { BrowserType, LaunchOptions } from "@playwright/test";

export const inFirefox = process.env["DRIFTWOOD_BROWSER"] === "firefox";

function find(program: string, variable: string): string {
  const named = process.env[variable];
  if (named) return named;
  try {
    return execFileSync("which", [program], { encoding: "utf8" }).trim();
  } catch {
    throw new Error(`No ${program} found: install the Debian package ${program}, or set ${variable}.`);
  }
}

const chromiumOptions = (): LaunchOptions => ({
  executablePath: find("chromium", "CHROMIUM_PATH"),
  args: [
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
  ],
});

const firefoxOptions = (): LaunchOptions => ({
  // Firefox as it is delivered, spoken to by WebDriver BiDi.
  // Playwright stays at 1.64, because later versions need `emulation.setMediaFeaturesOverride`, which Firefox ESR 153 lacks.
  channel: "moz-firefox",
  executablePath: find("firefox-esr", "FIREFOX_PATH"),
  firefoxUserPrefs: {
    // Tabs share two long-lived content processes. Otherwise each test would start several.
    "fission.webContentIsolationStrategy": 0,
    "dom.ipc.processCount": 2,
    "dom.ipc.keepProcessesAlive.web": 2,
    "dom.ipc.processPrelaunch.enabled": false,
    // Firefox draws its whole window in software, even when it is headless.
    "layout.frame_rate": 20,
    "ui.caretBlinkTime": 0,
    // Work in the background that no test needs.
    "javascript.options.asyncstack": false,
    "places.history.enabled": false,
    "browser.sessionstore.interval": 3_600_000,
    "browser.translations.enable": false,
    "reader.parse-on-load.enabled": false,
    "layout.spellcheckDefault": 0,
    "signon.rememberSignons": false,
    "extensions.formautofill.addresses.enabled": false,
    "extensions.formautofill.creditCards.enabled": false,
    "extensions.webcompat.enable_interventions": false,
    "extensions.webcompat.enable_shims": false,
  },
});

export const browserType: BrowserType = inFirefox ? firefox : chromium;
export const launchOptions: LaunchOptions = inFirefox ? firefoxOptions() : chromiumOptions();
