/** Encrypted documents in several tabs of one profile. */
import type * as Driftwood from "driftwood-sync";
import type * as Encryption from "driftwood-sync/encryption";
import { refuseWrites } from "../support/database";
import { expect, type Tab, test } from "./fixtures";

/** The globals of the test page. */
declare const dw: typeof Driftwood;
declare const doc: Driftwood.Doc;
declare const openDoc: (name: string, options: Driftwood.OpenOptions) => Promise<void>;

const [SCOPE, KEY, SECRET] = ["private.e2ee/", `k1${"A".repeat(43)}`, "Zq7xSecretMarker "];
const NAME = `${SCOPE}note`;

const openEncrypted = (tab: Tab, relay: string[]): Promise<void> =>
  tab.page.evaluate(
    async ([url, name, key, relay]) => {
      // An insecure page has no `crypto.subtle`.
      Object.defineProperty(crypto, "subtle", { value: undefined });
      const { Vault } = (await import(url)) as typeof Encryption;
      await openDoc(name, { relay, vault: new Vault(name, [key]), journal: true });
    },
    ["/encryption.js", NAME, KEY, relay] as const,
  );

test("two tabs share an encrypted document across a reload, including an edit that only the stash holds", async ({
  tab,
  newTab,
  relay,
}) => {
  const sibling = await newTab(tab);
  const frames: string[] = [];
  for (const it of [tab, sibling]) {
    it.page.on("websocket", (socket) => socket.on("framesent", ({ payload }) => frames.push(payload.toString())));
    await openEncrypted(it, []);
    await it.write(SECRET);
  }
  for (const it of [tab, sibling]) await expect.poll(it.text).toBe(SECRET + SECRET);
  await sibling.reload();
  await tab.run(refuseWrites);
  await tab.run(() => void doc.text("body").insert(0, "stashed "));
  await tab.reload();
  expect(await tab.run(() => Object.keys(localStorage).join())).toContain("driftwood-stash");

  const all = [sibling, tab, await newTab()];
  for (const it of all) {
    await openEncrypted(it, [relay.url]);
    await expect.poll(it.text).toBe(`stashed ${SECRET}${SECRET}`);
  }
  expect(frames.length).toBeGreaterThan(0);
  expect(frames.filter((frame) => frame.includes(SECRET))).toEqual([]);
});

test("a tab that has an encrypted name open as plain gets no content of the encrypted document", async ({
  tab,
  newTab,
  relay,
}) => {
  const plain = await newTab(tab);
  await plain.open(NAME, { plain: true });
  await openEncrypted(tab, [relay.url]);
  // The third edit begins a burst, whose changes are sent before they are stored.
  for (let edit = 0; edit < 3; edit++) await tab.write(SECRET, "relay");
  await tab.run(() => doc.discardUnsent());
  await tab.write("last", "relay");
  await expect.poll(plain.codes).toContain("KEY_MISSING");
  await tab.reload();

  expect(await plain.text()).toBe("");
  await plain.reload();
  const reopened = await plain.page.evaluate(
    (name) =>
      dw.open(name, { plain: true }).then(
        () => "opened",
        ({ code }: Driftwood.DriftwoodError) => code,
      ),
    NAME,
  );
  expect(reopened).toBe("KEY_MISSING");
  await openEncrypted(tab, []);
  expect(await tab.text()).toBe(`${SECRET.repeat(3)}last`);
});

test("an encrypted workspace does not wait for a tab with a wrong key", async ({ tab, newTab, relay }) => {
  const otherDevice = await newTab();
  await openEncrypted(otherDevice, [relay.url]);
  await otherDevice.write(SECRET, "relay");
  const wrongKey = KEY.replace("A", "B");
  for (const key of [wrongKey, wrongKey, KEY]) {
    const { page } = await newTab(tab);
    const result = await page.evaluate(
      async ([url, scope, name, key, relay]) => {
        // Without locks that can be stolen, no timeout ends the wait for another tab.
        const request = navigator.locks.request.bind(navigator.locks) as (...args: unknown[]) => Promise<never>;
        navigator.locks.request = (...args: unknown[]) =>
          (args[1] as LockOptions).steal ? new Promise<never>(() => undefined) : request(...args);
        const { Vault } = (await import(url)) as typeof Encryption;
        const notes = await dw.workspace(scope, { relay, vault: new Vault(scope, [key]) });
        return notes.synced().then(
          () => notes.read(name),
          ({ code }: Driftwood.DriftwoodError) => code,
        );
      },
      ["/encryption.js", SCOPE, NAME, key, relay.url] as const,
    );
    expect(result).toEqual(key === KEY ? { body: SECRET } : "KEY_MISSING");
  }
});
