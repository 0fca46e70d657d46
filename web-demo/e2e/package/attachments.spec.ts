import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { relayProgram } from "../support/paths";
import { blockDatabase, expect, type Tab, test } from "./fixtures";

const MIB = 1 << 20;
const CORS = { "access-control-allow-origin": "*" };

async function open(tab: Tab, name: string, options: object): Promise<Tab> {
  await tab.run(async () => {
    window.attachments = await import("/attachments.js");
  });
  await tab.open(name, options);
  return tab;
}

/** These three resolve with the error code if the call fails. */
const attach = (tab: Tab, text: string, times = 1) =>
  tab.run(([text, times]) => doc.attach(new Blob([text.repeat(times)])).catch(({ code }) => code), [text, times]);
const read = (tab: Tab, ref: object, options = {}) =>
  tab.run(
    (args) =>
      doc.attachment(...args).then(
        (blob) => blob.slice(-20).text(),
        ({ code }) => code,
      ),
    [ref, options],
  );
const saved = (tab: Tab) =>
  tab.run(() =>
    doc.saved("relay").then(
      () => "saved",
      ({ code }) => code,
    ),
  );
const offline = (tab: Tab, off: boolean) => tab.run((off) => doc.offline(off), off);

test("a file attached offline uploads after a reload with its document closed, and a waiting reader gets it", async ({
  tab,
  newTab,
  team,
}) => {
  const name = "a/../b ?&é";
  await tab.open(name, team.first);
  expect(await attach(tab, "content")).toBe("ATTACHMENTS_NOT_IMPORTED");
  await open(tab, name, team.first);
  await offline(tab, true);
  const ref = await attach(tab, "content");
  expect(await tab.status()).toMatchObject({
    saved: { local: true, relay: false },
    unsaved: 1,
    upload: { sent: 0, total: 7 },
  });
  expect(await read(tab, ref)).toBe("content");
  await tab.run((ref) => doc.map("files").set("file", ref).saved("local"), ref);

  const reader = await open(await newTab(), name, team.second);
  expect(await read(reader, ref, { wait: false })).toBe("ATTACHMENT_MISSING");
  const waiting = read(reader, ref);
  await tab.reload();
  expect(await tab.call("unsent", team.first)).toEqual([name]);
  await open(tab, "other", team.first);
  expect(await waiting).toBe("content");
  await expect.poll(() => tab.call("unsent", team.first)).toEqual([]);
});

for (const reopened of ["copy", "other"]) {
  test(`a reference that is copied just before a reload gets its file when "${reopened}" is opened`, async ({
    tab,
    newTab,
    team,
  }) => {
    await open(tab, "original", team.first);
    const ref = await attach(tab, "content");
    expect(await saved(tab)).toBe("saved");
    await tab.open("copy", team.first);
    await tab.write("text", "relay");
    await tab.run(blockDatabase);
    await tab.run((ref) => void doc.map("files").set("file", ref), ref);
    await tab.reload();

    const reader = await open(await newTab(), "copy", team.second);
    await open(tab, reopened, team.first);
    if (reopened === "copy") expect(await saved(tab)).toBe("saved");
    else await expect.poll(() => read(reader, ref, { wait: false })).toBe("content");
    expect(await read(reader, ref, { wait: false })).toBe("content");
    await expect.poll(() => reader.run(() => doc.map("files").get("file"))).toEqual(ref);
    expect(await tab.run(() => Object.keys(localStorage).filter((key) => key.startsWith("driftwood-copy:")))).toEqual(
      [],
    );
  });
}

for (const storage of ["indexeddb", "memory"]) {
  test(`in ${storage}, a guest's file goes to the user who signs in, and never to the next user`, async ({
    tab,
    team,
  }) => {
    await open(tab, "note", { ...team.guest, storage });
    await offline(tab, true);
    const ref = await attach(tab, "private");
    await tab.run((ref) => void doc.map("files").set("file", ref), ref);
    await tab.run((token) => doc.setToken(token), team.first.token);
    expect(await read(tab, ref)).toBe("private");
    if (storage === "memory") await expect(tab.close()).rejects.toThrow("exist only in memory");
    else await tab.close();

    await open(tab, "note", { ...team.second, storage });
    await offline(tab, false);
    await tab.synced();
    expect(await saved(tab)).toBe("saved");
    expect(await read(tab, ref, { wait: false })).toBe("ATTACHMENT_MISSING");
    expect([await tab.call("unsent", team.first), await tab.call("unsent", team.second)]).toEqual([["note"], []]);
    await tab.run((options) => dw.open("other", options).then((other) => other.offline(false)), {
      ...team.first,
      storage,
    });
    expect(await read(tab, ref)).toBe("private");
  });

  test(`in ${storage}, a refused upload is reported and kept until it is allowed or discarded`, async ({
    tab,
    team,
  }) => {
    await open(tab, "note", { ...team.as("user-1", "*:read"), storage });
    await attach(tab, "first");
    expect(await saved(tab)).toBe("FORBIDDEN");
    await tab.run(() => doc.discardUnsent());
    await expect.poll(() => tab.status()).toMatchObject({ unsaved: 0 });
    await attach(tab, "second");
    expect(await saved(tab)).toBe("FORBIDDEN");
    expect(await tab.codes()).toEqual(["FORBIDDEN", "FORBIDDEN"]);
    await tab.run((token) => doc.setToken(token), team.first.token);
    await expect.poll(() => tab.status()).toMatchObject({ saved: { relay: true, replicated: false }, unsaved: 0 });
  });

  test(`in ${storage}, destroy and wipe delete attachments`, async ({ tab, relay }) => {
    const options = { relay: relay.url, namespace: "account", storage };
    await relay.kill();
    for (const name of ["first", "second"]) await attach(await open(tab, name, options), "secret");
    expect((await tab.dump("driftwood:account")).includes("secret")).toBe(storage === "indexeddb");
    await tab.call("destroy", "first", { ...options, discardUnsent: true });
    expect(await tab.call("unsent", options)).toEqual(["second"]);
    await tab.call("wipe", { ...options, discardUnsent: true });
    expect(await tab.call("unsent", options)).toEqual([]);
    expect(await tab.dump("driftwood:account")).not.toContain("secret");
  });
}

test("a download resumes after a reload, and prefetched files are available offline until they are evicted", async ({
  tab,
  newTab,
  relay,
}) => {
  const options = { relay: relay.url };
  const author = await open(await newTab(), "note", {});
  const refs = [await attach(author, "x", 3 * MIB), await attach(author, "small"), await attach(author, "")];
  await author.close();
  expect(await saved(await open(author, "note", options))).toBe("saved");

  await open(tab, "note", options);
  const ranges: string[] = [];
  tab.page.on(
    "request",
    (request) =>
      request.method() === "GET" && request.url().includes(refs[0].sha256) && ranges.push(request.headers().range),
  );
  expect(
    await tab.run((ref) => {
      const abort = new AbortController();
      return doc.attachment(ref, { signal: abort.signal, onProgress: () => abort.abort() }).catch(({ name }) => name);
    }, refs[0]),
  ).toBe("AbortError");
  await tab.reload();
  await open(tab, "note", options);
  await tab.run(() => attachments.prefetchAttachments(doc));
  expect(ranges).toEqual([0, 1, 2].map((part) => `bytes=${part * MIB}-${(part + 1) * MIB - 1}`));
  await offline(tab, true);
  expect(await Promise.all(refs.map((ref) => read(tab, ref)))).toEqual(["x".repeat(20), "small", ""]);

  await tab.run(() => attachments.evictAttachments(doc));
  expect(await read(tab, refs[1], { wait: false })).toBe("small");
  await offline(tab, false);
  await tab.run(() => doc.synced().then(() => attachments.evictAttachments(doc)));
  await offline(tab, true);
  expect(await read(tab, refs[1], { wait: false })).toBe("OFFLINE");
  const waiting = read(tab, refs[1]);
  await offline(tab, false);
  expect(await waiting).toBe("small");
});

test("content with a wrong hash is refused and not kept, and a purged document serves none", async ({ tab, relay }) => {
  await open(tab, "note", { relay: relay.url });
  const ref = await attach(tab, "right");
  await saved(tab);
  await tab.run(() => attachments.evictAttachments(doc));
  await tab.page.route(`**/${ref.sha256}?*`, (route) => route.fulfill({ status: 206, headers: CORS, body: "wrong" }), {
    times: 1,
  });
  expect(await read(tab, ref)).toBe("HASH_MISMATCH");
  expect(await read(tab, ref)).toBe("right");

  await tab.run(() => attachments.evictAttachments(doc));
  execFileSync(relayProgram(), ["purge", "note", "--data", join(relay.folder, "data")]);
  expect(await read(tab, ref)).toBe("PURGED");
});

test("a file above the relay's limit is refused before it is sent", async ({ tab, startRelay }) => {
  const relay = await startRelay({ args: ["--max-attachment-bytes", "1000"] });
  const methods: string[] = [];
  tab.page.on("request", (request) => methods.push(request.method()));
  await open(tab, "note", { relay: relay.url });
  await offline(tab, true);
  const ref = await attach(tab, "x", 1_001);
  await offline(tab, false);
  expect(await saved(tab)).toBe("LIMIT_ATTACHMENT_SIZE");
  expect(await attach(tab, "y", 1_001)).toBe("LIMIT_ATTACHMENT_SIZE");
  expect(methods).not.toContain("PUT");
  await tab.run((ref) => attachments.discardAttachment(doc, ref), ref);
  expect(await attach(tab, "z", 1_000)).toMatchObject({ size: 1_000 });
  expect(await saved(tab)).toBe("saved");
});

test("another tab resumes a large upload, and a token for another document reports nothing", async ({
  tab,
  newTab,
  team,
}) => {
  const options = team.as("user-1", "note:write");
  await open(tab, "note", options);
  await tab.run(
    () => void doc.on("status", ({ upload, state }) => state === "online" && upload?.sent > 0 && doc.offline(true)),
  );
  const ref = await attach(tab, "x", 17 * MIB);
  await expect.poll(() => tab.status()).toMatchObject({ state: "offline" });
  // This ends the switch, which would hold the other tab back too.
  await tab.reload();

  const sibling = await newTab(tab);
  const offsets: string[] = [];
  sibling.page.on(
    "request",
    (request) => request.method() === "PUT" && offsets.push(request.headers()["upload-offset"]),
  );
  const refusal = sibling.page.waitForResponse((response) => response.status() === 403);
  await open(sibling, "other", team.as("user-1", "other:write"));
  await refusal;
  expect(await saved(await open(sibling, "note", options))).toBe("saved");
  expect(Number(offsets[0])).toBeGreaterThan(0);
  expect([await read(sibling, ref), await sibling.codes()]).toEqual(["x".repeat(20), []]);
});
