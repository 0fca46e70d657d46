import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";

import { browserType, inFirefox, launchOptions } from "../support/browser";
import { expect, respond, Tab, test } from "./fixtures";

test("loading is told from empty, with progress, and a stored copy counts as loaded offline", async ({
  tab,
  newTab,
  relay,
}) => {
  const writer = await newTab();
  await writer.open("album", { relay: relay.url });
  await writer.run(() => {
    for (let i = 0; i < 40; i++) doc.map("photos").set(`${i}`, crypto.getRandomValues(new Uint8Array(60_000)));
    return doc.saved("relay");
  });
  await relay.kill();
  await tab.open("album", { relay: relay.url });
  expect(await tab.status()).toMatchObject({ synced: false, loaded: false, access: "unknown" });
  await tab.run(() => {
    window.seen = [];
    doc.on("status", (status) => seen.push(status));
  });
  await relay.restart();
  expect(await tab.run(() => doc.synced().then(() => doc.map("photos").size))).toBe(40);
  const downloading = await tab.run(() => seen.filter(({ progress }) => progress));
  expect(downloading[0]).toMatchObject({ synced: false, saved: { relay: false } });
  expect(downloading[0].progress.total).toBeGreaterThan(2_400_000);
  await tab.close();
  await relay.kill();
  await tab.open("album", { relay: relay.url });
  expect(await tab.status()).toMatchObject({ synced: false, loaded: true });
});

test("open gives a new browser profile the relay's content", async ({ tab, newTab, relay }) => {
  const writer = await newTab();
  await writer.open("settings", { relay: relay.url });
  await writer.write("dark", "relay");
  const seen = await tab.run(async (url) => {
    const settings = await dw.open("settings", { relay: url });
    return [settings.toJSON(), settings.status.loaded];
  }, relay.url);
  expect(seen).toEqual([{ body: "dark" }, true]);
});

test("a document that may not be read is neither synced nor saved", async ({ tab, team }) => {
  await tab.open("secret", team.as("user-1", "public:write"));
  expect(await tab.synced()).toBe("FORBIDDEN");
  expect(await tab.status()).toMatchObject({
    state: "refused",
    access: "none",
    loaded: false,
    saved: { relay: false },
  });
});

test("a token function is called for each document and each connection, and its tokens share a socket", async ({
  tab,
  team,
}) => {
  let [calls, sockets] = [0, 0];
  tab.page.on("websocket", () => {
    sockets += 1;
  });
  await tab.page.exposeFunction("token", () => team.relay.token("user-1", "*:write", `${++calls}h`));
  await tab.run((relay) => openDoc("a", { relay, token }), team.relay.url);
  await tab.synced();
  await tab.run((relay) => openDoc("b", { relay, token }), team.relay.url);
  await tab.write("x", "relay");
  expect([calls, sockets]).toEqual([2, 1]);
  await team.relay.kill();
  await team.relay.restart();
  await tab.write("y", "relay");
  expect(calls).toBeGreaterThan(2);
  expect(await tab.codes()).toEqual([]);
});

test("a failing token function is reported, and the stored copy opens and syncs later", async ({ tab, team }) => {
  await tab.edit("note", { ...team.first, namespace: "user-1" }, "stored");
  await tab.reload();
  await tab.run(
    (relay) =>
      openDoc("note", {
        relay,
        namespace: "user-1",
        token: () => window.token ?? Promise.reject(new Error("offline")),
      }),
    team.relay.url,
  );
  expect(await tab.text()).toBe("stored");
  await expect.poll(tab.codes).toContain("TOKEN_FAILED");
  await tab.run((token) => {
    window.token = token;
  }, team.first.token);
  await tab.write("!", "relay");
});

test("a namespace does not take another user's token from its token function", async ({ tab, team }) => {
  await tab.run(
    ({ relay, token }) => openDoc("note", { relay, namespace: "user-1", token: () => window.token ?? token }),
    team.first,
  );
  await tab.run((token) => {
    window.token = token;
    doc.offline(true);
    doc.offline(false);
  }, team.as("user-2", "*:read").token);
  await tab.synced();
  expect([await tab.codes(), (await tab.status()).access]).toEqual([["TOKEN_FAILED"], "write"]);
});

test("tokens of one user for different documents each keep their rights", async ({ tab, team }) => {
  const options = ["a", "b"].map((name) => [name, team.as("user-1", `${name}:write`)]);
  const access = await tab.run(async (options) => {
    const docs = await Promise.all(options.map((args) => dw.open(...args)));
    await Promise.all(docs.map((doc) => doc.counter("n").add().saved("relay")));
    return docs.map(({ status }) => status.access);
  }, options);
  expect(access).toEqual(["write", "write"]);
});

test("a refused origin and a blocked ws:// address are reported as such", async ({ tab: local, relay }) => {
  test.skip(inFirefox, "it needs Chromium's host mapping");
  const browser = await browserType.launch({
    ...launchOptions,
    args: [...launchOptions.args, "--host-resolver-rules=MAP app.test 127.0.0.1"],
  });
  try {
    const tab = new Tab(await browser.newPage());
    await tab.page.goto(local.page.url().replace("127.0.0.1", "app.test"));
    await tab.open("note", { relay: relay.url });
    expect(await tab.synced()).toBe("ORIGIN_REFUSED");
    await expect.poll(tab.codes).toEqual(["ORIGIN_REFUSED"]);
    await relay.kill();
    await expect.poll(tab.status).toMatchObject({ state: "offline" });

    await tab.page.route("https://app.test/**", async (route) =>
      route.fulfill(await respond(new URL(route.request().url()).pathname)),
    );
    await tab.page.goto("https://app.test/");
    await tab.open("note", { relay: `ws://app.test:${relay.port}` });
    expect(await tab.synced()).toBe("CONNECTION_BLOCKED");
    await expect.poll(tab.codes).toEqual(["CONNECTION_BLOCKED"]);
  } finally {
    await browser.close();
  }
});

test("a wrong path and a proxy that drops the upgrade are reported, and a proxy's 502 is an outage", async ({
  tab,
  relay,
}) => {
  const proxy = createServer((incoming, response) => {
    const headers = { ...incoming.headers, upgrade: "", connection: "close" };
    const forwarded = request(`http://127.0.0.1:${relay.port}${incoming.url}`, { headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
    );
    incoming.pipe(forwarded.on("error", () => response.writeHead(502).end()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  try {
    await tab.open("note", { relay: `http://127.0.0.1:${relay.port}/notes`, namespace: "path" });
    expect(await tab.synced()).toBe("WRONG_ADDRESS");
    await tab.open("note", { relay: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });
    expect(await tab.synced()).toBe("UPGRADE_BLOCKED");
    await relay.kill();
    await expect.poll(tab.status).toMatchObject({ state: "offline" });
  } finally {
    proxy.close().closeAllConnections();
  }
});

test("the writer is warned before the size limit, refused beyond it, and can discard", async ({ tab, startRelay }) => {
  const relay = await startRelay({ args: ["--max-document-bytes", "1048576"] });
  await tab.open("album", { relay: relay.url });
  const saved = await tab.run(async () => {
    const refused = new Promise((resolve) => {
      doc.on("error", resolve);
    });
    for (let i = 0; i < 40; i++) {
      const write = doc.map("photos").set(`${i}`, crypto.getRandomValues(new Uint8Array(60_000)));
      if (await Promise.race([write.saved("relay", { rejectOnRefusal: false }), refused])) return i;
      window.warnings = [...codes];
    }
    return 40;
  });
  expect(await tab.run(() => warnings)).toContain("LIMIT_DOCUMENT_SIZE");
  expect(await tab.status()).toMatchObject({ state: "refused", refusal: { code: "LIMIT_DOCUMENT_SIZE" } });
  expect(await tab.run(() => doc.discardUnsent().then(() => doc.map("photos").size))).toBe(saved);
});
