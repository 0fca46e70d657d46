import { expect, onRelay, type Tab, test } from "./fixtures";
import { append, status, synced, titles } from "./workspace-helpers";

/**
 * Defines `slow(key)`, a token function that answers after `answer(key, token)`. The timeout of token functions is postponed, so a
 * call that waits for one never resolves.
 */
const defineSlowTokens = (tab: Tab) =>
  tab.run(() => {
    const timeout = window.setTimeout;
    window.setTimeout = (run, ms, ...args) => timeout(run, ms === 10_000 ? 10_000_000 : ms, ...args);
    const answers = {};
    const answerOf = (key) => (answers[key] ??= Promise.withResolvers());
    window.slow = (key) => () => answerOf(key).promise;
    window.answer = (key, token) => answerOf(key).resolve(token);
  });

const answer = (tab: Tab, key: string, token: string) => tab.run((args) => window.answer(...args), [key, token]);

test("with a namespace, documents and workspaces work before the token function answers, and sync afterwards", async ({
  tab,
  team,
}) => {
  const { relay, token } = team.first;
  await team.relay.kill();
  await tab.edit("notes/a", { relay, token, namespace: "user-1" }, "stored");
  await tab.reload();
  await team.relay.restart();
  await defineSlowTokens(tab);
  let sockets = 0;
  tab.page.on("websocket", () => {
    sockets += 1;
  });
  await tab.run(async (relay) => {
    await import("/attachments.js");
    window.options = { relay, namespace: "user-1", token: slow("user") };
    window.ws = await dw.workspace("notes/", { ...options, summarize: ({ body }) => body, waitForDownload: false });
    ws.on("error", ({ code }) => codes.push(code));
    await openDoc("other", options);
    doc.map("files").set("a", await doc.attach(new Blob(["file"])));
  }, relay);
  expect(await titles(tab)).toEqual({ "notes/a": "stored" });
  expect(await status(tab)).toMatchObject({ state: "connecting", synced: false, unsent: 1 });
  await append(tab, "notes/b", "new");
  const isSame = () =>
    tab.run(async () => {
      const now = { waitForDownload: false };
      return (await ws.open("notes/c", now)) === (await dw.open("notes/c", { ...options, ...now }));
    });
  expect([await isSame(), sockets]).toEqual([true, 0]);

  await answer(tab, "user", token);
  await Promise.all([synced(tab), tab.write("x", "relay")]);
  expect([await onRelay(team.relay, "notes/a", token), await onRelay(team.relay, "notes/b", token)]).toEqual([
    "stored",
    "new",
  ]);
  expect([await isSame(), sockets, await tab.codes()]).toEqual([true, 1, []]);
});

test("a document that is closed before the token function answers is uploaded afterwards", async ({ tab, team }) => {
  await defineSlowTokens(tab);
  await tab.run((relay) => openDoc("note", { relay, namespace: "user-1", token: slow("user") }), team.relay.url);
  await tab.write("closed early");
  await tab.close();
  await answer(tab, "user", team.first.token);
  await expect.poll(() => onRelay(team.relay, "note", team.first.token)).toBe("closed early");
});

test("slow token functions with different grants each keep their rights", async ({ tab, team }) => {
  await defineSlowTokens(tab);
  await tab.run(async (relay) => {
    window.docs = await Promise.all(
      ["a", "b"].map((name) =>
        dw.open(name, { relay, namespace: "user-1", token: slow(name), waitForDownload: false }),
      ),
    );
    window.saved = Promise.all(docs.map((doc) => doc.counter("n").add().saved("relay")));
  }, team.relay.url);
  for (const name of ["a", "b"]) await answer(tab, name, team.as("user-1", `${name}:write`).token);
  expect(await tab.run(() => saved.then(() => docs.map((doc) => doc.status.access)))).toEqual(["write", "write"]);
});

test("a document is opened once, also with a new token function for each call", async ({ tab, team }) => {
  await defineSlowTokens(tab);
  const isSame = (key) =>
    tab.run(
      async ([relay, key]) => {
        const opened = await dw.open("note", { relay, namespace: "user-1", token: slow(key), waitForDownload: false });
        return opened === (window.doc ??= opened);
      },
      [team.relay.url, key],
    );
  expect([await isSame("user"), await isSame("user")]).toEqual([true, true]);
  await answer(tab, "user", team.first.token);
  await tab.write("x", "relay");
  expect([await isSame("user"), await isSame("never")]).toEqual([true, true]);
});

test("only eight unanswered token functions get their own connection, and further calls of open wait", async ({
  tab,
  team,
}) => {
  await defineSlowTokens(tab);
  await tab.run((relay) => {
    window.docs = [];
    const open = async (_, index) =>
      docs.push(
        await dw.open(`note-${index}`, { relay, namespace: "user-1", token: slow("user"), waitForDownload: false }),
      );
    window.opened = Promise.all(Array.from({ length: 12 }, open));
  }, team.relay.url);
  await expect.poll(() => tab.run(() => docs.length)).toBe(8);
  await answer(tab, "user", team.first.token);
  expect(
    await tab.run(async () => {
      await opened;
      return (await Promise.all(docs.map((doc) => doc.counter("n").add().saved("relay")))).length;
    }),
  ).toBe(12);
});

test("setToken connects a document whose token function has not answered", async ({ tab, team }) => {
  await defineSlowTokens(tab);
  await tab.run((relay) => openDoc("note", { relay, namespace: "user-1", token: slow("never") }), team.relay.url);
  await tab.run((token) => doc.setToken(token), team.first.token);
  await tab.write("x", "relay");
  expect(await tab.codes()).toEqual([]);
});

test("a token function that fails after the document has opened is reported, and called again", async ({
  tab,
  team,
}) => {
  await tab.run((relay) => {
    window.first = Promise.withResolvers();
    return openDoc("note", { relay, namespace: "user-1", token: () => window.token ?? first.promise });
  }, team.relay.url);
  await tab.run(() => first.reject(new Error("offline")));
  await expect.poll(tab.codes).toContain("TOKEN_FAILED");
  await expect.poll(tab.status).toMatchObject({ state: "offline" });
  expect(await tab.codes()).not.toContain("UNAUTHENTICATED");
  await tab.run((token) => {
    window.token = token;
  }, team.first.token);
  await expect.poll(tab.status).toMatchObject({ state: "online", access: "write" });
});

test("without a namespace, a slow token function does not open the previous user's copy", async ({ tab, team }) => {
  await team.relay.kill();
  await tab.edit("inbox", team.first, "private");
  await defineSlowTokens(tab);
  await tab.run(async (relay) => {
    window.opened = openDoc("inbox", { relay, token: slow("user") });
    // This call returns once a token function counts as slow.
    await dw.open("other", { relay, namespace: "other", token: slow("never"), waitForDownload: false });
  }, team.relay.url);
  await answer(tab, "user", team.second.token);
  await tab.run(() => opened);
  expect(await tab.text()).toBe("");
});

test("a reconnect uses the valid token while the token function does not answer", async ({ tab, team }) => {
  await defineSlowTokens(tab);
  await tab.run(
    ({ relay, token }) => openDoc("note", { relay, token: () => (window.hangs ? slow("never")() : token) }),
    team.first,
  );
  await tab.synced();
  await tab.run(() => {
    window.hangs = true;
    doc.offline(true);
    doc.offline(false);
  });
  await tab.write("x", "relay");
  expect(await tab.codes()).toEqual([]);
});

test("tokens that differ in a claim which a rule reads each keep their rights", async ({ tab, startRelay }) => {
  const relay = await startRelay({ guarded: true, args: ["--auth-rule", "teams/{app.team}/*:write"] });
  const teams = ["eng", 7, 8].map((team) => [
    `teams/${team}/plan`,
    { relay: relay.url, token: relay.sign({ sub: "user-1", app: { team } }) },
  ]);
  expect(
    await tab.run(async (teams) => {
      const docs = await Promise.all(teams.map((args) => dw.open(...args)));
      await Promise.all(docs.map((doc) => doc.counter("n").add().saved("relay")));
      return docs.map((doc) => doc.status.access);
    }, teams),
  ).toEqual(["write", "write", "write"]);
});

test("tokens that differ only in their sign-in details or in the order of their claims share a connection", async ({
  tab,
  team,
}) => {
  const tokens = [
    team.relay.sign({
      sub: "user-1",
      groups: ["a", "b"],
      org: "x",
      jti: "1",
      session_id: "1",
      amr: [{ timestamp: 1 }],
    }),
    team.relay.sign({
      sub: "user-1",
      org: "x",
      groups: ["b", "a"],
      jti: "2",
      session_id: "2",
      amr: [{ timestamp: 2 }],
    }),
  ];
  expect(
    await tab.run(
      async ([relay, tokens]) => {
        const [first, second] = await Promise.all(tokens.map((token) => dw.open("note", { relay, token })));
        return first === second;
      },
      [team.relay.url, tokens],
    ),
  ).toBe(true);
});
