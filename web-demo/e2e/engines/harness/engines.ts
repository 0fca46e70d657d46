/** How each browser is started: with a profile on disk, its back/forward cache on, a process for each tab, and only loopback in reach. */
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { ProcessGroup } from "./processes";
import { until } from "./until";

export type EngineName = "chromium" | "firefox" | "webkit";

interface Launch {
  profile: string;
  /** The first page. */
  url: string;
  /** The port of a proxy on loopback that refuses every request. The browser uses it for all other hosts. */
  proxyPort: number;
  isPrivate: boolean;
}

export interface Engine {
  /** Says how to install the engine if it is missing. */
  missing(): string | undefined;
  /** The name of a Web Worker's thread. */
  workerThread: string;
  /** Starts the browser. It comes first in the result, before the programs that it needs. */
  start(launch: Launch): Promise<[ProcessGroup, ...ProcessGroup[]]>;
}

const onPath = (name: string): string[] =>
  (process.env["PATH"] ?? "").split(delimiter).map((folder) => join(folder, name));

/** A program that the environment variable names, or else the first candidate that exists. */
function program(
  name: string,
  variable: string,
  debianPackage: string,
  candidates: () => string[],
): { path(): string; missing(): string | undefined } {
  const find = (): string | undefined => process.env[variable] || candidates().find(existsSync);
  const remedy = `${name} not found; install it (Debian: apt-get install ${debianPackage}) or set ${variable}`;
  return {
    missing: () => (find() === undefined ? remedy : undefined),
    path() {
      const path = find();
      if (path === undefined) throw new Error(remedy);
      return path;
    },
  };
}

const chromium = program("Chromium", "CHROMIUM_PATH", "chromium-headless-shell", () =>
  ["chromium-headless-shell", "chromium"].flatMap(onPath),
);
const firefox = program("Firefox", "FIREFOX_PATH", "firefox-esr", () => ["firefox-esr", "firefox"].flatMap(onPath));
const xvfb = program("Xvfb", "XVFB_PATH", "xvfb", () => onPath("Xvfb"));
const miniBrowser = program("WebKitGTK's MiniBrowser", "WEBKIT_PATH", "webkit2gtk-driver", () =>
  ["/usr/libexec", ...readdirSync("/usr/lib").map((name) => join("/usr/lib", name))].map((folder) =>
    join(folder, "webkit2gtk-4.1/MiniBrowser"),
  ),
);

/** Keeps the browser out of the user's folders and desktop session. */
const environment = (profile: string): NodeJS.ProcessEnv => ({
  PATH: process.env["PATH"],
  HOME: profile,
  TMPDIR: profile,
  DBUS_SESSION_BUS_ADDRESS: "disabled:",
});

function startChromium({ profile, url, proxyPort, isPrivate }: Launch): ProcessGroup {
  return new ProcessGroup(
    chromium.path(),
    [
      "--headless",
      `--user-data-dir=${profile}`,
      `--proxy-server=127.0.0.1:${proxyPort}`,
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
      // The headless shell needs this switch for its back/forward cache.
      "--enable-bfcache",
      "--disable-popup-blocking",
      "--disable-background-timer-throttling",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-gpu",
      "--disable-quic",
      "--disable-sync",
      "--no-first-run",
      ...(process.getuid?.() === 0 ? ["--no-sandbox"] : []),
      ...(isPrivate ? ["--incognito"] : []),
      url,
    ],
    environment(profile),
  );
}

function startFirefox({ profile, url, proxyPort, isPrivate }: Launch): ProcessGroup {
  const preferences = {
    "network.proxy.type": 1,
    "network.proxy.http": "127.0.0.1",
    "network.proxy.http_port": proxyPort,
    "network.proxy.ssl": "127.0.0.1",
    "network.proxy.ssl_port": proxyPort,
    "network.proxy.allow_bypass": false,
    "network.proxy.failover_direct": false,
    "network.dns.forceResolve": "127.0.0.1",
    "network.trr.mode": 5,
    "network.captive-portal-service.enabled": false,
    "network.connectivity-service.enabled": false,
    "services.settings.server": "data:,#remote-settings-dummy/v1",
    // Firefox otherwise delays each WebSocket that follows a failed one.
    "network.websocket.delay-failed-reconnects": false,
    "browser.privatebrowsing.autostart": isPrivate,
    "dom.disable_open_during_load": false,
    "dom.allow_scripts_to_close_windows": true,
    "dom.ipc.processCount.webIsolated": 32,
    "dom.ipc.processPrelaunch.enabled": false,
    "dom.min_background_timeout_value": 4,
    "dom.min_background_timeout_value_without_budget_throttling": 4,
    "dom.timeout.enable_budget_timer_throttling": false,
    // A killed browser or tab must not restore itself or ask a question.
    "browser.sessionstore.resume_from_crash": false,
    "browser.sessionstore.restore_on_demand": true,
    "toolkit.startup.max_resumed_crashes": -1,
    // These features only cost time.
    "browser.aboutwelcome.enabled": false,
    "browser.newtab.preload": false,
    "browser.newtabpage.enabled": false,
    "browser.pagethumbnails.capturing_disabled": true,
    "browser.preonboarding.enabled": false,
    "browser.shell.checkDefaultBrowser": false,
    "browser.startup.homepage_override.mstone": "ignore",
    "browser.translations.enable": false,
    "datareporting.policy.dataSubmissionEnabled": false,
    "places.history.enabled": false,
    "layout.frame_rate": 2,
  };
  const lines = Object.entries(preferences).map(([name, value]) => `user_pref("${name}", ${JSON.stringify(value)});\n`);
  writeFileSync(join(profile, "user.js"), lines.join(""));
  return new ProcessGroup(firefox.path(), ["--headless", "--no-remote", "--profile", profile, url], {
    ...environment(profile),
    MOZ_DISABLE_NONLOCAL_CONNECTIONS: "1",
    MOZ_CRASHREPORTER_DISABLE: "1",
    MOZ_HEADLESS_WIDTH: "500",
    MOZ_HEADLESS_HEIGHT: "300",
  });
}

/** WebKitGTK has no headless mode, so it gets an X server. */
async function startWebKit({ profile, url, proxyPort, isPrivate }: Launch): Promise<[ProcessGroup, ProcessGroup]> {
  const server = new ProcessGroup(
    xvfb.path(),
    ["-displayfd", "1", "-nolisten", "tcp", "-screen", "0", "1280x800x24"],
    environment(profile),
  );
  const display = await until("Xvfb names its display", () => {
    server.checkRunning();
    return /^(\d+)\n/m.exec(server.log)?.[1];
  });
  const browser = new ProcessGroup(
    miniBrowser.path(),
    [
      `--proxy=http://127.0.0.1:${proxyPort}`,
      "--ignore-host=127.0.0.1",
      "--ignore-host=localhost",
      "--enable-page-cache=true",
      "--javascript-can-open-windows-automatically=true",
      "--features=-HiddenPageDOMTimerThrottling,-LinkDNSPrefetch",
      ...(isPrivate ? ["--private"] : []),
      url,
    ],
    {
      ...environment(profile),
      DISPLAY: `:${display}`,
      // The X server has no GPU, and the session has no desktop services.
      WEBKIT_DISABLE_COMPOSITING_MODE: "1",
      GSETTINGS_BACKEND: "memory",
      NO_AT_BRIDGE: "1",
    },
  );
  return [browser, server];
}

export const ENGINES: Record<EngineName, Engine> = {
  chromium: {
    missing: () => chromium.missing(),
    workerThread: "DedicatedWorker",
    start: async (launch) => [startChromium(launch)],
  },
  firefox: {
    missing: () => firefox.missing(),
    workerThread: "DOM Worker",
    start: async (launch) => [startFirefox(launch)],
  },
  webkit: {
    missing: () => miniBrowser.missing() ?? xvfb.missing(),
    workerThread: "WebCore: Worker",
    start: startWebKit,
  },
};
