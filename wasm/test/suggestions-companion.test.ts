/** The companion of a page on a real relay: its rights, its storage, its keys, and its end. */
import { Transform } from "prosemirror-transform";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";

import { destroy, type Doc, list, open, unsent, workspace } from "driftwood-sync";
import { generateKey, reseal, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";
import { nodeOf, updatePage } from "driftwood-sync/prosemirror";
import "driftwood-sync/schema";
import { suggestions } from "driftwood-sync/suggestions";
import {
  device,
  errorCodes,
  hasSeenSecret,
  newVault,
  openDoc,
  openWorkspace,
  SECRET,
  startProxy,
  startRelay,
} from "./encryption-support.js";
import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { node, p, schema } from "./intent/commands.js";
import { accept, propose, statesOf } from "./suggestions/reviewers.js";
import { closeLosingEdits } from "./teardown.js";

const [guarded, keyless] = await Promise.all([
  historyRelay(),
  startRelay("--plain-prefix", "old.e2ee/", "--plain-prefix", "suggestions/old.e2ee/"),
]);
const code = (name: string): unknown => expect.objectContaining({ code: name });
const granted = (user: string, page: string, companion?: string): string =>
  tokenOf(user, page, {
    docs: [
      { prefix: "notes/", right: page },
      ...(companion ? [{ prefix: "suggestions/notes/", right: companion }] : []),
    ],
  });

async function reviewing(doc: Doc) {
  const text = doc.text("page");
  return { doc, text, review: await suggestions(doc, text, schema) };
}

async function withInvoice(doc: Doc) {
  updatePage(doc, doc.text("page"), schema, node("doc", p("Pay 10 euros.")));
  if (doc.status.state !== "local") await doc.saved("relay");
  return reviewing(doc);
}

const hasStates = (user, ...states: string[]) =>
  vi.waitFor(() => expect(statesOf(user)).toEqual(states), { interval: 10 });
const join = (name: string, token: unknown) => openDoc(name, { ...device(guarded), token });

describe("rights", () => {
  test("a user with the right to suggest can neither accept nor edit", async () => {
    const ada = await withInvoice(await join("notes/rights", granted("ada", "write", "write")));
    const gil = await reviewing(await join("notes/rights", async () => granted("gil", "read", "write")));
    const version = gil.doc.version();
    propose(gil, "10", "twenty");
    expect(() => accept(gil)).toThrow(code("FORBIDDEN"));
    await hasStates(ada, "open");
    expect([ada.review.all[0].author, ada.doc.version()]).toEqual(["gil", version]);
    accept(ada);
    await hasStates(gil, "accepted");
    expect(gil.text.toString()).toBe("Pay twenty euros.\n");

    gil.doc.on("error", () => undefined);
    await expect(gil.text.insert(0, "Never ").saved("relay")).rejects.toEqual(code("FORBIDDEN"));
  });

  test("a reader repairs nothing when two accepts meet", async () => {
    const ada = await withInvoice(await join("notes/twice", granted("ada", "write", "write")));
    const ben = await reviewing(await join("notes/twice", granted("ben", "write", "write")));
    const gil = await reviewing(await join("notes/twice", granted("gil", "read", "write")));
    const errors = errorCodes(gil.doc);
    propose(gil, "10", "twenty");
    for (const user of [ada, ben]) {
      await hasStates(user, "open");
      user.doc.offline(true);
    }
    for (const user of [ada, ben]) {
      accept(user);
      await closeLosingEdits(user.review);
    }
    for (const { doc } of [ada, ben]) doc.offline(false);
    await vi.waitFor(() => expect(gil.text.toString()).toBe("Pay twentytwenty euros.\n"));
    await gil.doc.synced();
    expect(nodeOf(schema, gil.text).textContent).toBe("Pay twenty euros.");
    await reviewing(ada.doc);
    await vi.waitFor(() => expect(gil.text.toString()).toBe("Pay twenty euros.\n"));
    expect(errors).toEqual([]);
  });

  test("a token without the companion's grant gets an error that names it", async () => {
    const doc = await join("notes/no-grant", granted("ada", "write"));
    await expect(reviewing(doc)).rejects.toMatchObject({
      code: "FORBIDDEN",
      message: expect.stringContaining('"suggestions/notes/no-grant"'),
    });
    await doc.text("page").insert(0, "still writable").saved("relay");
  });

  test("a client that opens its review offline learns of the missing grant when it connects", async () => {
    const doc = await join("notes/offline", granted("ada", "write"));
    const messages: string[] = [];
    doc.on("error", ({ message }) => messages.push(message));
    doc.offline(true);
    const { review, text } = await reviewing(doc);
    doc.offline(false);
    await vi.waitFor(() => expect(messages.join()).toContain('"suggestions/notes/offline"'));
    expect(() => review.propose(new Transform(nodeOf(schema, text)).insert(1, schema.text("x")))).toThrow(
      code("FORBIDDEN"),
    );
  });

  test("a writer who may only read the companion can accept, and nothing else", async () => {
    const gil = await withInvoice(await join("notes/reads", granted("gil", "write", "write")));
    const ada = await reviewing(await join("notes/reads", granted("ada", "write", "read")));
    propose(gil, "10", "twenty");
    await hasStates(ada, "open");
    expect(() => propose(ada, "Pay", "Send")).toThrow(code("FORBIDDEN"));
    expect(() => ada.review.reject(ada.review.all[0])).toThrow(code("FORBIDDEN"));
    accept(ada);
    await hasStates(gil, "accepted");
  });
});

describe("opening and closing", () => {
  test("the companion has the page's storage and namespace, and closes with its last holder", async () => {
    const options = { storage: fileStorage(temporaryFolder()), namespace: "ada" };
    const [first] = [await withInvoice(await open("plan", options)), await open("plan", options)];
    await first.doc.close();
    propose(first, "10", "twenty");
    await first.doc.close();
    expect(() => propose(first, "Pay", "Send")).toThrow(code("CLOSED"));
    expect(() => first.review.companion.map("proposals").set("a", 1)).toThrow(code("CLOSED"));
    await expect(reviewing(first.doc)).rejects.toEqual(code("CLOSED"));
    expect(await list(options)).toEqual(["plan", "suggestions/plan"]);

    const again = await reviewing(await openDoc("plan", options));
    expect(again.review.all).toMatchObject([{ state: "open", text: "twenty", isOwn: true }]);
  });

  test("a page that closes while its review opens leaves no companion open", async () => {
    const options = { storage: fileStorage(temporaryFolder()) };
    const doc = await open("plan", options);
    const opening = expect(reviewing(doc)).rejects.toEqual(code("CLOSED"));
    await doc.close();
    await opening;
  });

  test("closing a page without storage uploads its suggestions", async () => {
    const agent = await withInvoice(await open("notes/agent", device(keyless)));
    propose(agent, "10", "twenty");
    await agent.doc.close();
    expect(statesOf(await reviewing(await openDoc("notes/agent", device(keyless))))).toEqual(["open"]);
  });

  test("a workspace's document has its companion on the workspace's connection", async () => {
    const notes = await openWorkspace("notes/", {
      ...device(guarded),
      token: async () => granted("ada", "write", "write"),
    });
    const ada = await withInvoice(await notes.open("notes/member"));
    onTestFinished(() => ada.doc.close());
    notes.offline(true);
    await vi.waitFor(() => expect(ada.review.companion.status.state).toBe("offline"));
    propose(ada, "10", "twenty");
    notes.offline(false);
    await hasStates(await reviewing(await join("notes/member", granted("gil", "read", "write"))), "open");
  });

  test("a strict schema of the document allows an accept", async () => {
    const ada = await withInvoice(
      await openDoc("strict", { storage: "memory", schema: z.strictObject({ page: z.string() }) }),
    );
    ada.review.accept(propose(ada, "10", "twenty"));
    ada.text.delete(4, 6);
    expect([ada.doc.toJSON(), statesOf(ada)]).toEqual([{ page: "Pay  euros.\n" }, ["accepted"]]);
  });

  test("an accept that is discarded leaves the suggestion open", async () => {
    const ada = await withInvoice(await join("notes/discarded", granted("ada", "write", "write")));
    const ben = await reviewing(await join("notes/discarded", granted("ben", "write", "write")));
    const errors = errorCodes(ada.doc);
    propose(ben, "10", "twenty");
    await hasStates(ada, "open");
    ada.doc.offline(true);
    accept(ada);
    ada.doc.setToken(granted("ada", "read", "write"));
    ada.doc.offline(false);
    await vi.waitFor(() => expect(errors).toContain("FORBIDDEN"));
    await ada.doc.discardUnsent();
    await hasStates(ada, "open");
    accept(ben);
    await hasStates(ada, "accepted");
    await ada.doc.synced();
    expect(ada.text.toString()).toBe("Pay twenty euros.\n");
  });
});

describe("encryption", () => {
  test("the companion is sealed, and the keys that share the page open it", async () => {
    const [proxy, { vault, name }] = [await startProxy(keyless), newVault()];
    const ada = await withInvoice(await openDoc(name, { ...device(proxy), vault }));
    propose(ada, "10", SECRET);
    await ada.review.companion.saved("relay");
    const guest = await reviewing(await openDoc(name, { ...device(proxy), vault: new Vault(name, vault.share(name)) }));
    expect(guest.review.all).toMatchObject([{ text: SECRET, state: "open" }]);
    propose(guest, "Pay", `${SECRET}s`);
    await hasStates(ada, "open", "open");
    expect(hasSeenSecret(proxy)).toBe(false);

    const other = new Vault(`${name}2`, vault.share(`${name}2`));
    await expect(open(`suggestions/${name}`, { ...device(proxy), vault: other })).rejects.toEqual(
      code("INVALID_ARGUMENT"),
    );
  });

  test("a plain page with a reserved name has a plain companion", async () => {
    const ada = await withInvoice(await openDoc("old.e2ee/plan", { ...device(keyless), plain: true }));
    propose(ada, "10", "twenty");
    await ada.review.companion.saved("relay");
    expect((await keyless.read("suggestions/old.e2ee/plan")).text).toContain("twenty");
  });

  test.each(["rotate", "reseal"])("after %s, the new key alone opens the companion", async (call) => {
    const { vault, name } = newVault();
    const notes = await openWorkspace(vault.scope, { ...device(keyless), vault });
    const ada = await withInvoice(await notes.open(name));
    propose(ada, "10", "twenty");
    await ada.review.companion.saved("relay");
    await ada.review.close();
    await notes.update([`${name}-alone`], (doc) => doc.text("page").insert(0, "no suggestions"));
    if (call === "rotate") await vault.rotate(notes, { storeKeys: async () => undefined });
    else {
      vault.setKeys([generateKey(), ...vault.keys]);
      await reseal(ada.doc);
    }
    await ada.doc.close();
    const ben = await reviewing(
      await openDoc(name, { ...device(keyless), vault: new Vault(vault.scope, vault.keys.slice(0, 1)) }),
    );
    await hasStates(ben, "open");
    const companions = await openWorkspace(`suggestions/${vault.scope}`, { ...device(keyless), vault });
    expect(companions.names()).toEqual([`suggestions/${name}`]);
  });
});

describe("removal", () => {
  test("destroy includes the companion, and keeps unsent suggestions unless told otherwise", async () => {
    const options = { relay: keyless.url, storage: fileStorage(temporaryFolder()) };
    const ada = await withInvoice(await openDoc("notes/destroyed", options));
    ada.doc.on("error", () => undefined);
    ada.doc.offline(true);
    propose(ada, "10", "twenty");
    await expect(destroy("notes/destroyed", options)).rejects.toMatchObject({
      code: "UNSENT_CHANGES",
      names: ["suggestions/notes/destroyed"],
    });
    expect(statesOf(ada)).toEqual(["open"]);
    await destroy("notes/destroyed", { ...options, discardUnsent: true });
    expect([await list(options), await unsent(options)]).toEqual([[], []]);
    expect(() => propose(ada, "Pay", "Send")).toThrow(code("CLOSED"));
  });

  async function suggested(notes, name: string): Promise<void> {
    const ada = await withInvoice(await notes.open(name));
    propose(ada, "10", "twenty");
    await ada.review.companion.saved("relay");
    await ada.doc.close();
  }

  test("a workspace lists no companion, and a page returns from the trash with its suggestions", async () => {
    const relay = await startRelay();
    const strict = { schema: z.strictObject({ page: z.string() }), summarize: ({ page }) => page.length };
    const [notes, companions] = [
      await openWorkspace("", { ...device(relay), ...strict }),
      await openWorkspace("suggestions/", device(relay)),
    ];
    const errors = errorCodes(notes);
    await suggested(notes, "plan");
    await vi.waitFor(() => expect(companions.names()).toEqual(["suggestions/plan"]));
    await notes.synced();
    expect([notes.names(), notes.status.documents]).toEqual([["plan"], 1]);
    await notes.delete("plan");
    await notes.synced();
    expect([notes.names(), notes.deletedNames()]).toEqual([[], ["plan"]]);
    await notes.restore("plan");
    const ada = await reviewing(await notes.open("plan"));
    onTestFinished(() => ada.doc.close());
    await hasStates(ada, "open");
    expect(errors).toEqual([]);
  });

  test("discarding a page discards its companion, even from a device that never opened it", async () => {
    const relay = await startRelay();
    await suggested(await openWorkspace("notes/", device(relay)), "notes/plan");
    const options = { relay: relay.url, storage: fileStorage(temporaryFolder()) };
    const notes = await openWorkspace("notes/", options);
    await notes.update(["notes/alone"], (doc) => doc.text("page").insert(0, "no suggestions"));
    await notes.update(["notes/other"], (doc) => doc.text("page").insert(0, "no suggestions"));
    await (
      await openDoc("suggestions/notes/other", device(relay))
    )
      .text("body")
      .insert(0, "no companion")
      .saved("relay");
    for (const name of ["notes/plan", "notes/alone", "notes/other"]) await notes.delete(name, { discard: true });
    await notes.synced();
    await vi.waitFor(async () => expect((await relay.read("suggestions/notes/plan")).text).not.toContain("twenty"));
    expect(await list(options)).not.toContain("suggestions/notes/alone");
    const companions = await openWorkspace("suggestions/", device(relay));
    expect([companions.names(), companions.deletedNames()]).toEqual([["suggestions/notes/other"], []]);
  });

  test("a user without the companion's grant can discard a page", async () => {
    const notes = await workspace("notes/", { ...device(guarded), token: granted("ada", "write") });
    onTestFinished(() => notes.close());
    const errors = errorCodes(notes);
    await notes.update(["notes/mine"], (doc) => doc.text("page").insert(0, "text"));
    await notes.delete("notes/mine", { discard: true });
    await notes.synced();
    expect([notes.has("notes/mine"), notes.status.refusal, errors]).toEqual([false, undefined, []]);
  });
});
