/** After a deploy, tabs that still run a released package share one database with tabs that run today's. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, type BrowserContext, type Page } from "@playwright/test";
import type * as Driftwood from "driftwood-sync";
import type * as Encryption from "driftwood-sync/encryption";
import type * as Previews from "driftwood-sync/preview";
import { needsPackages, type Release, RELEASES, unpackPackage } from "../../relay/e2e/releases.mjs";
import { relayProgram } from "../../web-demo/e2e/support/paths";
import { test as base } from "./support/project";

/** Globals of the test page. */
declare const window: { driftwood: typeof Driftwood; doc: Driftwood.Doc; notes: Driftwood.Workspace; codes: string[] };

type Version = Release | "today";
const VERSIONS: Version[] = [...RELEASES, "today"];
const BEFORE_ENCRYPTION: Version[] = ["0.1.0", "0.1.1", "0.1.2"];

/** Skips the running test if the release's package is missing. It prints the reason, which the list reporter omits. */
function skipWithout(release: Release): void {
  const reason = needsPackages(release);
  if (!reason) return;
  console.log(`skipped: ${reason}`);
  base.skip(true, reason);
}

const test = base.extend<{ newTab: (version: Version, profile?: BrowserContext) => Promise<Page>; relay: string }>({
  newTab: async ({ project, context }, use) => {
    const install = (version: Version): void => {
      if (version === "today") project.copy("wasm/dist", "today/dist");
      else {
        skipWithout(version);
        unpackPackage(version, join(project.folder, version));
      }
      const attachments = version === "0.1.0" ? "" : `import "/${version}/dist/attachments.js";`;
      const script = `import * as api from "/${version}/dist/index.js"; ${attachments} window.driftwood = api; window.codes = [];`;
      project.write(`${version}.html`, `<script type="module">${script}</script>`);
    };
    const origin = await project.serve(".");
    await use(async (version, profile = context) => {
      if (!existsSync(join(project.folder, version))) install(version);
      const page = await profile.newPage();
      await page.goto(`${origin}${version}.html`);
      return page;
    });
  },
  relay: async ({ project }, use) => {
    project.addProgram("driftwood-relay", relayProgram());
    await use((await project.start("driftwood-relay --listen 127.0.0.1:0 --data relay")).url);
  },
});

const open = (tab: Page, options: { relay?: string }): Promise<void> =>
  tab.evaluate(async (options) => {
    window.doc = await window.driftwood.open("note", options);
    for (const event of ["error", "storage"] as const) window.doc.on(event, ({ code }) => window.codes.push(code));
  }, options);

const words = (tab: Page): Promise<string[]> =>
  tab.evaluate(() => window.doc.text("body").toString().split(" ").filter(Boolean).toSorted());

/** Lets all tabs type at once, with enough changes that the stored log needs compacting. Returns the words. */
async function typeTogether(tabs: Page[], round: number): Promise<string[]> {
  const typed = tabs.map((_, tab) => Array.from({ length: 100 }, (_, word) => `${round}.${tab}.${word}`));
  await Promise.all(
    tabs.map((tab, index) =>
      tab.evaluate(async (typed) => {
        for (const word of typed) await window.doc.text("body").insert(0, `${word} `).saved("local");
      }, typed[index]!),
    ),
  );
  return typed.flat();
}

const previewed = (tab: Page, version: Version): Promise<unknown> =>
  tab.evaluate(async (url) => {
    const { preview } = (await import(url)) as typeof Previews;
    return (await preview("note", { timeoutMs: 120_000 }))?.value["body"];
  }, `/${version}/dist/preview.js`);

const prependWithView = (tab: Page, text: string): Promise<void> =>
  tab.evaluate(async (text) => {
    const doc = await window.driftwood.open("note", { view: true });
    doc.text("body").insert(0, text);
    await doc.close();
  }, text);

for (const version of ["0.1.2", "0.1.3"] as const) {
  test(`a ${version} tab and today's preview each other's stored views`, async ({ newTab }) => {
    const [released, today] = [await newTab(version), await newTab("today")];
    await prependWithView(released, "tide");
    expect(await previewed(today, "today")).toBe("tide");
    await prependWithView(today, "High ");
    expect(await previewed(released, version)).toBe("High tide");
  });
}

test("a preview does not show content that a released tab has removed", async ({ newTab }) => {
  const today = await newTab("today");
  for (const [version, removal] of [
    ["0.1.0", "destroy"],
    ["0.1.1", "destroy"],
    ["0.1.1", "erase"],
    ["0.1.2", "destroy"],
    ["0.1.2", "erase"],
    ["0.1.3", "destroy"],
    ["0.1.3", "erase"],
  ] as const) {
    await prependWithView(today, "Secret");
    expect(await previewed(today, "today")).toBe("Secret");
    await (
      await newTab(version)
    ).evaluate(async (removal) => {
      const doc = await window.driftwood.open("note");
      if (removal === "erase") doc.erase(doc.text("body"));
      await doc.close();
      if (removal === "destroy") await window.driftwood.destroy("note");
    }, removal);
    expect(await previewed(today, "today"), `${removal} in ${version}`).toBeUndefined();
  }
});

for (const isOnline of [false, true]) {
  test(`tabs of all versions keep each other's edits across reloads, ${isOnline ? "with" : "without"} a relay`, async ({
    newTab,
    relay,
    browser,
  }) => {
    const tabs = await Promise.all(VERSIONS.map((version) => newTab(version)));
    const reopen = (options: { relay?: string }): Promise<unknown> =>
      Promise.all(
        tabs.map(async (tab) => {
          expect(await tab.evaluate(() => window.codes)).toEqual([]);
          await tab.reload();
          await open(tab, options);
        }),
      );
    const typed: string[] = [];
    for (const round of [1, 2, 3]) {
      await reopen(isOnline ? { relay } : {});
      typed.push(...(await typeTogether(tabs, round)));
      for (const tab of tabs) await expect.poll(() => words(tab)).toEqual(typed.toSorted());
    }
    await reopen({});
    for (const tab of tabs) expect(await words(tab)).toEqual(typed.toSorted());

    await reopen({ relay });
    const otherDevice = await newTab("today", await browser.newContext());
    await open(otherDevice, { relay });
    await expect.poll(() => words(otherDevice)).toEqual(typed.toSorted());
    await otherDevice.context().close();
  });
}

const openWorkspace = (tab: Page, relay: string): Promise<void> =>
  tab.evaluate(async (relay) => void (window.notes = await window.driftwood.workspace("notes/", { relay })), relay);

const writeWithFile = (tab: Page, name: string): Promise<void> =>
  tab.evaluate(async (name) => {
    const note = await window.notes.open(name);
    note.map("files").set("photo", await note.attach(new Blob([`photo of ${name}`])));
    await note.close();
  }, name);

const readFile = (tab: Page, name: string): Promise<string> =>
  tab.evaluate(async (name) => {
    const note = await window.notes.open(name);
    await note.synced();
    return (await note.attachment(note.map("files").get("photo") as Driftwood.AttachmentRef)).text();
  }, name);

const names = (tab: Page): Promise<string[]> => tab.evaluate(() => [...window.notes.names()].toSorted());

for (const [first, second] of [
  ["0.1.1", "today"],
  ["today", "0.1.1"],
  ["0.1.2", "today"],
  ["today", "0.1.2"],
  ["0.1.3", "today"],
  ["today", "0.1.3"],
] as const) {
  test(`a workspace in a ${second} tab takes over from a ${first} tab, and uploads the notes and files that it left`, async ({
    newTab,
    relay,
    browser,
  }) => {
    const [leader, follower, otherDevice] = [
      await newTab(first),
      await newTab(second),
      await newTab("today", await browser.newContext()),
    ];
    for (const tab of [leader, follower, otherDevice]) await openWorkspace(tab, relay);
    await writeWithFile(otherDevice, "notes/remote");
    for (const tab of [leader, follower]) await expect.poll(() => names(tab)).toEqual(["notes/remote"]);

    // The leader owns the socket. It stays connected, but nothing that it sends arrives.
    await leader.route("**/api/**", (route) => route.abort());
    await follower.route("**/api/**", (route) => route.abort());
    await leader.evaluate(() => void (WebSocket.prototype.send = () => undefined));
    await writeWithFile(leader, "notes/left");
    await leader.close();
    await follower.unrouteAll();

    await expect.poll(() => names(otherDevice)).toEqual(["notes/left", "notes/remote"]);
    expect(await readFile(otherDevice, "notes/left")).toBe("photo of notes/left");
    await writeWithFile(otherDevice, "notes/later");
    await expect.poll(() => names(follower)).toEqual(["notes/later", "notes/left", "notes/remote"]);
    expect(await readFile(follower, "notes/later")).toBe("photo of notes/later");
    await otherDevice.context().close();
  });
}

const [SCOPE, KEY, SECRET] = ["private.e2ee/", `k1${"A".repeat(43)}`, "Zq7xSecretMarker"];
const PRIVATE = `${SCOPE}note`;

const openEncrypted = (tab: Page, relay: string[]): Promise<void> =>
  tab.evaluate(
    async ([url, name, key, relay]) => {
      // An insecure page has no `crypto.subtle`.
      Object.defineProperty(crypto, "subtle", { value: undefined });
      const { Vault } = (await import(url)) as typeof Encryption;
      window.doc = await window.driftwood.open(name, { relay, vault: new Vault(name, [key]), journal: true });
      window.doc.on("storage", ({ code }) => window.codes.push(code));
    },
    [tab.url().replace(/\.html$/, "/dist/encryption.js"), PRIVATE, KEY, relay] as const,
  );

const prepend = (tab: Page, word: string, level: Driftwood.Level = "local"): Promise<void> =>
  tab.evaluate(([word, level]) => window.doc.text("body").insert(0, `${word} `).saved(level), [word, level] as const);

for (const version of ["0.1.3", "today"] as const) {
  test(`two tabs (${version} and today) share an encrypted document across a reload, including an edit that only the stash holds`, async ({
    newTab,
    relay,
    browser,
  }) => {
    const tabs = [await newTab(version), await newTab("today")] as const;
    const frames: (string | Buffer)[] = [];
    for (const tab of tabs) {
      tab.on("websocket", (socket) => socket.on("framesent", ({ payload }) => frames.push(payload)));
      await openEncrypted(tab, []);
      await prepend(tab, SECRET);
    }
    for (const tab of tabs) await expect.poll(() => words(tab)).toEqual([SECRET, SECRET]);
    await tabs[1].reload();
    await tabs[0].evaluate(() => {
      IDBObjectStore.prototype.put = () => {
        throw new DOMException("full", "QuotaExceededError");
      };
      window.doc.text("body").insert(0, "stashed ");
    });
    await tabs[0].reload();
    expect(await tabs[0].evaluate(() => Object.keys(localStorage).join())).toContain("driftwood-stash");

    // Today's tab opens first, so that it is the one to read the stash.
    await openEncrypted(tabs[1], [relay]);
    await expect.poll(() => words(tabs[1])).toEqual([SECRET, SECRET, "stashed"]);
    const otherDevice = await newTab("today", await browser.newContext());
    for (const tab of [tabs[0], otherDevice]) await openEncrypted(tab, [relay]);
    for (const tab of [...tabs, otherDevice]) await expect.poll(() => words(tab)).toEqual([SECRET, SECRET, "stashed"]);
    expect(frames.length).toBeGreaterThan(0);
    expect(frames.filter((frame) => frame.includes(SECRET))).toEqual([]);
    await otherDevice.context().close();
  });
}

test("tabs that have an encrypted name open as plain exchange no content with the encrypted document", async ({
  newTab,
  relay,
}) => {
  const others = await Promise.all(VERSIONS.map((version) => newTab(version)));
  const unaware = others.filter((_, index) => BEFORE_ENCRYPTION.includes(VERSIONS[index]!));
  const aware = others.filter((tab) => !unaware.includes(tab));
  const openPlain = (tab: Page): Promise<string> =>
    tab.evaluate(
      async ([name, options]) =>
        window.driftwood.open(name, options).then(
          (doc) => {
            (window.doc = doc).on("error", ({ code }) => window.codes.push(code));
            return "opened";
          },
          ({ code }: Driftwood.DriftwoodError) => code,
        ),
      [PRIVATE, aware.includes(tab) ? { plain: true } : {}] as const,
    );
  for (const tab of others) expect(await openPlain(tab)).toBe("opened");
  const today = await newTab("today");
  await openEncrypted(today, [relay]);
  // Other tabs accept early changes only after a handshake, which the first edit starts.
  const secrets = [SECRET, SECRET, SECRET];
  for (const word of secrets) await prepend(today, word, "relay");
  await today.evaluate(() => window.doc.discardUnsent());
  await prepend(today, "last", "relay");
  for (const tab of unaware) for (const word of ["forged", "forged"]) await prepend(tab, word);
  for (const tab of aware) await expect.poll(() => tab.evaluate(() => window.codes)).toContain("KEY_MISSING");
  expect(await words(today)).toEqual([...secrets, "last"]);
  await today.reload();

  for (const tab of others) {
    expect(await words(tab)).not.toContain(SECRET);
    await tab.reload();
    expect(await openPlain(tab)).toBe(aware.includes(tab) ? "KEY_MISSING" : "FORMAT_TOO_NEW");
  }
  await openEncrypted(today, []);
  expect(await words(today)).toEqual([...secrets, "last"]);
  await expect.poll(() => today.evaluate(() => window.codes)).toContain("STORE_CORRUPT");
});

test("an encrypted workspace waits neither for a released tab nor for one with a wrong key", async ({
  newTab,
  relay,
  browser,
}) => {
  const otherDevice = await newTab("today", await browser.newContext());
  await openEncrypted(otherDevice, [relay]);
  await prepend(otherDevice, SECRET, "relay");
  await (
    await newTab("0.1.2")
  ).evaluate(async ([scope, relay]) => void (window.notes = await window.driftwood.workspace(scope, { relay })), [
    SCOPE,
    relay,
  ] as const);
  const wrongKey = KEY.replace("A", "B");
  for (const key of [wrongKey, wrongKey, KEY]) {
    const result = await (
      await newTab("today")
    ).evaluate(
      async ([url, scope, name, key, relay]) => {
        // Without locks that can be stolen, no timeout ends the wait for another tab.
        const request = navigator.locks.request.bind(navigator.locks) as (...args: unknown[]) => Promise<never>;
        navigator.locks.request = (...args: unknown[]) =>
          (args[1] as LockOptions).steal ? new Promise<never>(() => undefined) : request(...args);
        const { Vault } = (await import(url)) as typeof Encryption;
        const notes = await window.driftwood.workspace(scope, { relay, vault: new Vault(scope, [key]) });
        return notes.synced().then(
          () => notes.read(name),
          ({ code }: Driftwood.DriftwoodError) => code,
        );
      },
      ["/today/dist/encryption.js", SCOPE, PRIVATE, key, relay] as const,
    );
    expect(result).toEqual(key === KEY ? { body: `${SECRET} ` } : "KEY_MISSING");
  }
  await otherDevice.context().close();
});
