import { expect, onRelay, test } from "./fixtures";

test("namespaces have their own documents, tab links and replica IDs", async ({ tab, newTab }) => {
  const [sibling, other] = [await newTab(tab), await newTab(tab)];
  await other.open("note", { namespace: "b" });
  for (const each of [tab, sibling]) await each.open("note", { namespace: "a" });
  await tab.write("in a");
  await expect.poll(sibling.text).toBe("in a");
  expect([await other.text(), (await other.status()).peers]).toEqual(["", 0]);
  expect([await tab.call("list", { namespace: "a" }), await tab.call("list")]).toEqual([["note"], []]);
  await other.write("in b");
  const author = () => doc.text("body").blame(0, 1)[0].replica;
  expect(await other.run(author)).not.toBe(await tab.run(author));

  expect(await tab.dump("driftwood:a")).toContain("in a");
  await tab.call("wipe", { namespace: "a", discardUnsent: true });
  await expect.poll(sibling.codes).toEqual(["DESTROYED"]);
  expect(await tab.dump("driftwood:a")).not.toMatch(/note|in a/);
  await other.write(", still");
  expect(await tab.call("list", { namespace: "b" })).toEqual(["note"]);
});

test("without a namespace each user has a copy, and no token means the guest", async ({ tab, newTab, team }) => {
  await team.relay.kill();
  await tab.open("inbox", team.first);
  await tab.write("first");
  await tab.edit("diary", team.first, "private");
  const other = await newTab(tab);
  await other.edit("inbox", team.second, "second");
  expect(await other.call("list")).toEqual([]);
  expect(await other.call("list", team.second)).toEqual(["inbox"]);
  expect(await other.call("list", team.first)).toEqual(["diary", "inbox"]);
  for (const [name, options, text] of [
    ["inbox", team.guest, ""],
    ["inbox", team.second, "second"],
    ["diary", team.guest, ""],
    ["inbox", team.first, "first"],
  ]) {
    await other.reload();
    await other.open(name, options);
    expect(await other.text()).toBe(text);
  }
});

test("a guest's open and closed documents go to the user who signs in, and to no later user", async ({ tab, team }) => {
  await tab.edit("earlier", team.second, "another user was here");
  // Until its upload has ended, that user's client is signed in, and would take the guest's closed document.
  await tab.reload();
  await tab.edit("closed", team.guest, "closed draft");
  await tab.open("draft", team.guest);
  await tab.write("open draft");
  await tab.run((token) => doc.setToken(token), team.first.token);
  await tab.write(", signed in", "relay");
  expect(await tab.run(async (options) => (await dw.open("draft", options)) === doc, team.first)).toBe(true);
  await expect.poll(() => tab.call("unsent")).toEqual([]);
  expect(await onRelay(team.relay, "closed", team.first.token)).toBe("closed draft");
  await team.relay.kill();
  await tab.reload();
  await tab.open("draft", team.first);
  expect([await tab.text(), await tab.codes()]).toEqual(["open draft, signed in", []]);
  expect(await tab.call("list", team.second)).toEqual(["earlier"]);
});

test("another user's token closes a user's copy", async ({ tab, team }) => {
  await team.relay.kill();
  await tab.edit("inbox", team.first, "private");
  await tab.open("inbox", team.first);
  await tab.run((token) => {
    doc.text("body").insert(7, "!");
    doc.setToken(token);
  }, team.second.token);
  await expect.poll(tab.codes).toEqual(["ACCOUNT_CHANGED"]);
  await team.relay.restart();
  await tab.open("inbox", team.second);
  await tab.write("second", "relay");
  expect(await onRelay(team.relay, "inbox", team.second.token)).toBe("second");
  await team.relay.kill();
  await tab.open("inbox", team.first);
  expect(await tab.text()).toBe("private!");
});

test("a tab without a token gets nothing from a signed-in tab", async ({ tab, newTab, team }) => {
  await team.relay.kill();
  await tab.open("inbox", team.first);
  await tab.write("first");
  const other = await newTab(tab);
  await other.open("inbox", team.guest);
  expect([await other.text(), (await other.status()).peers]).toEqual(["", 0]);
});

test("a namespace with the user's name takes over that user's copies", async ({ tab, team }) => {
  await team.relay.kill();
  await tab.edit("inbox", team.first, "unsent");
  await tab.edit("inbox", team.second, "second");
  await tab.reload();
  await tab.open("inbox", { relay: team.relay.url, namespace: "user-1" });
  expect([await tab.text(), await tab.call("unsent", { namespace: "user-1" })]).toEqual(["unsent", ["inbox"]]);
  expect([await tab.call("list", team.first), await tab.call("list", team.second)]).toEqual([[], ["inbox"]]);
});

test("a namespace also takes over what a tab without it stores afterwards", async ({ tab, newTab, team }) => {
  const [old, own] = [await newTab(tab), { relay: team.relay.url, namespace: "user-1" }];
  await team.relay.kill();
  await old.open("inbox", team.first);
  await old.write("before");
  await tab.open("inbox", own);
  await old.write(", after");
  await old.reload();
  await tab.reload();
  await tab.open("inbox", own);
  expect([await tab.text(), await tab.call("list", team.first)]).toEqual(["before, after", []]);
});

for (const removal of [["destroy", "diary"], ["wipe"]]) {
  test(`a tab that missed the broadcast of ${removal[0]} cannot store its copy again`, async ({ tab, newTab }) => {
    await tab.run(() => {
      delete window.BroadcastChannel;
    });
    await tab.open("diary");
    await tab.write("private");
    expect(await tab.dump()).toContain("private");
    await (await newTab(tab)).call(...removal, { discardUnsent: true });
    await expect(tab.write("private too")).rejects.toThrow(/closed/);
    expect(await tab.codes()).toEqual(["DESTROYED"]);
    expect(await tab.dump()).not.toMatch(/diary|private/);
  });
}

test("wipe keeps the default namespace while any of its users has unsent changes", async ({ tab }) => {
  const tokenOf = (sub) => `e30.${btoa(JSON.stringify({ sub })).replaceAll("=", "")}.signature`;
  await tab.edit("diary", { token: tokenOf("ada") }, "private");
  await tab.open("empty", { token: tokenOf("ben") });
  expect(await tab.run(() => dw.wipe().catch(({ code, names }) => [code, names]))).toEqual([
    "UNSENT_CHANGES",
    ["diary"],
  ]);
  expect(await tab.call("list", { token: tokenOf("ada") })).toEqual(["diary"]);
});

test("destroying one document disturbs neither the others nor its successor", async ({ tab, newTab }) => {
  const [deaf, sibling] = [await newTab(tab), await newTab(tab)];
  await deaf.run(() => {
    delete window.BroadcastChannel;
  });
  await deaf.open("other");
  await sibling.open("diary");
  await sibling.write("old");
  await tab.open("keeps the client running");
  await tab.run(() => Promise.all([dw.destroy("diary", { discardUnsent: true }), openDoc("diary")]));
  await tab.write("new");
  await deaf.write("kept");
  await expect.poll(sibling.codes).toEqual(["DESTROYED"]);
  expect([await tab.codes(), await deaf.codes()]).toEqual([[], []]);
  for (const [name, text] of [
    ["diary", "new"],
    ["other", "kept"],
  ]) {
    await sibling.open(name);
    expect(await sibling.text()).toBe(text);
  }
});

test("a reader learns its access, and discardUnsent restores the relay's state in every tab", async ({
  tab,
  newTab,
  team,
}) => {
  const [writer, sibling] = [await newTab(), await newTab(tab)];
  await writer.open("plan", team.first);
  await writer.run(() => {
    doc.list("cards").insertMap(0).set("title", "kept");
    doc.map("meta").counter("likes").add(2);
    doc.tree("pages").create();
  });
  await writer.write("shared", "relay");
  const reader = team.as("user-2", "*:read");
  for (const each of [tab, sibling]) await each.open("plan", reader);
  await tab.synced();
  expect([(await tab.status()).access, (await writer.status()).access]).toEqual(["read", "write"]);

  await tab.run(() => {
    window.undo = doc.undoManager();
    window.mirror = doc.text("body").toString();
    doc.text("body").subscribe((_, { patches }) => {
      for (const { at, deleted, inserted } of patches)
        window.mirror = mirror.slice(0, at) + inserted + mirror.slice(at + deleted);
    });
    doc.list("cards").map(0).set("title", "refused");
    doc.map("meta").counter("likes").add(5);
    doc.tree("pages").create();
    doc.set("extra").add("refused");
    doc.text("body").delete(0, 2);
    doc.toJSON();
    window.outcome = doc.saved("relay", { rejectOnRefusal: false }).catch(({ code }) => code);
  });
  await expect.poll(tab.status).toMatchObject({ state: "refused", refusal: { code: "FORBIDDEN" } });
  await expect.poll(sibling.text).toBe("ared");
  await sibling.run(() => {
    window.shown = [];
    doc.subscribe(({ body }) => shown.push(body ?? ""));
  });
  await tab.run(() => doc.discardUnsent());
  await expect.poll(sibling.text).toBe("shared");
  expect(await sibling.run(() => [shown.includes(""), doc.status.loaded, doc.status.unsaved])).toEqual([
    false,
    true,
    0,
  ]);
  const json = () => doc.toJSON();
  expect(await tab.run(json)).toEqual(await writer.run(json));
  expect(await tab.run(async () => [await outcome, mirror, undo.undo()])).toEqual(["DISCARDED", "shared", false]);

  await writer.write(" again", "relay");
  for (const each of [tab, sibling]) {
    await expect.poll(() => each.run(json)).toEqual(await writer.run(json));
    await expect.poll(each.status).toMatchObject({ state: "online", unsaved: 0, saved: { local: true } });
  }
  await sibling.close();
  await team.relay.kill();
  await tab.reload();
  await tab.open("plan", reader);
  await tab.write("?");
  expect(await tab.run(() => doc.discardUnsent().catch(({ code }) => code))).toBe("OFFLINE");
  expect(await tab.text()).toBe("shared again?");
});
