/** `driftwood-sync/history` against the real relay. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { type Doc, type DocText, open } from "driftwood-sync";
import { type AuthorRange, history } from "driftwood-sync/history";
import { applyChanges } from "./apply-changes.js";
import { dice } from "./dice.js";
import { behindProxy, historyRelay, settle, tokenOf } from "./history-relay.js";

const relay = await historyRelay();

const rejects = (promise: Promise<unknown>, code: string) =>
  expect(promise).rejects.toMatchObject({ name: "DriftwoodError", code });

/** Each author's words. Ranges that differ only in their minute are joined. */
function words(text: DocText, ranges: readonly AuthorRange[]) {
  const parts = [];
  for (const { start, end, user, verified } of ranges) {
    if (parts.at(-1)?.[1] !== user || parts.at(-1)?.[2] !== verified) parts.push(["", user, verified]);
    parts.at(-1)[0] += text.toString().slice(start, end);
  }
  return parts;
}

test("only the history entry points load the history code", () => {
  const loaded = (file: string): string => {
    const code = readFileSync(new URL(`../dist/${file}`, import.meta.url), "utf8");
    return code + [...code.matchAll(/from"\.\/([^"]+)"/g)].map(([, other]) => loaded(other)).join("");
  };
  expect(loaded("history.js")).toContain("HISTORY_UNSUPPORTED");
  for (const entry of ["index", "index.node", "attachments", "react", "prosemirror", "codemirror"])
    expect(loaded(`${entry}.js`)).not.toMatch(/HISTORY_UNSUPPORTED|showDiff/);
  expect(loaded("index.js")).not.toContain("TRANSFER_FAILED");
});

describe("versions", () => {
  test("a new device lists them with their authors, pages through them, and reads each", async () => {
    const { name, ada, bob, commit } = await relay.team();
    const first = await commit(ada, () => ada.text("body").insert(0, "Hello"));
    const second = await commit(bob, () => bob.text("body").mark(0, 5, "bold", true));
    const third = await commit(ada, () => ada.text("body").update("Bye"));

    const doc = await relay.join(name, "cy");
    const past = history(doc);
    expect(history(doc)).toBe(past);
    expect(await past.list()).toEqual(
      [
        [third, "ada"],
        [second, "bob"],
        [first, "ada"],
      ].map(([id, user]) => ({ id, users: [user], verified: true, time: expect.any(Number) })),
    );
    expect((await past.list({ before: third, limit: 1 })).map(({ id }) => id)).toEqual([second]);
    const [c, b, a] = await Promise.all([third, second, first].map((id) => past.read(id)));
    expect([a, c].map((version) => version.toJSON())).toEqual([{ body: "Hello" }, { body: "Bye" }]);
    expect([a, b].map((version) => version.text("body").toDelta())).toEqual([
      [{ insert: "Hello" }],
      [{ insert: "Hello", attributes: { bold: true } }],
    ]);
  });

  test("one that the schema refuses is not restored", async () => {
    const { name, ada, commit } = await relay.team();
    const long = await commit(ada, () => ada.text("body").insert(0, "Far too long"));
    const short = await commit(ada, () => ada.text("body").update("Short"));
    await commit(ada, () => ada.text("body").update("Other"));
    const doc = await open(name, {
      relay: relay.url,
      token: tokenOf("cy", "write"),
      namespace: `checked ${name}`,
      storage: "memory",
      schema: z.object({ body: z.string().max(5) }),
    });
    onTestFinished(() => doc.close());
    await doc.synced();
    const before = doc.version();
    await rejects(history(doc).restore(long), "INVALID_EDIT");
    expect([doc.version(), doc.toJSON()]).toEqual([before, { body: "Other" }]);
    await history(doc).restore(short);
    await expect.poll(() => ada.toJSON(), { timeout: 60_000 }).toEqual({ body: "Short" });
  });

  test("the list includes an edit that was made just before the call", async () => {
    const { ada, past } = await relay.team();
    expect(await past.list()).toEqual([]);
    ada.text("body").insert(0, "fresh");
    const [latest] = await past.list();
    expect((await past.read(latest.id)).toJSON()).toEqual({ body: "fresh" });
  });

  test("every write to a version throws READ_ONLY, and the version stays readable after its document is closed", async () => {
    const { name, ada, commit } = await relay.team();
    const id = await commit(ada, () => [
      ada.text("t").insert(0, "ab"),
      ada.list("l").push(1, 2),
      ada.tree("tree").create(),
      ada.map("m").set("k", 1),
    ]);
    const doc = await open(name, { relay: relay.url, token: tokenOf("cy") });
    const old = await history(doc).read(id);
    await doc.close();
    const [node] = old.tree("tree").children();
    const writes = [
      () => old.text("t").insert(1, "x"),
      () => old.text("t").delete(0, 1),
      () => old.text("t").update("new"),
      () => old.text("t").mark(0, 1, "bold", true),
      () => old.map("m").set("k", 2),
      () => old.map("m").erase("k"),
      () => old.map("m").text("inner").insert(0, "x"),
      () => old.list("l").push(3),
      () => old.list("l").insertMap(0),
      () => old.list("l").move(0, 1),
      () => old.set("s").add(1),
      () => old.counter("c").add(),
      () => old.tree("tree").create(),
      () => old.tree("tree").delete(node),
      () => old.tree("tree").data(node).set("k", 1),
    ];
    for (const write of writes) expect(write).toThrow(expect.objectContaining({ code: "READ_ONLY" }));
    expect(old.toJSON()).toEqual(ada.toJSON());
  });

  test("a version gives access to a file that the document no longer refers to", async () => {
    const { name, ada, commit } = await relay.team();
    const ref = await ada.attach(new Blob(["map"]));
    const id = await commit(ada, () => ada.map("files").set("map", ref));
    await commit(ada, () => ada.map("files").delete("map"));
    const old = await history(await relay.join(name, "cy")).read(id);
    expect(await (await old.attachment(old.map("files").get("map"))).text()).toBe("map");
  });

  test("names are shared and can be removed, and an admin can forget old versions", async () => {
    const { name, ada, bob, commit, past } = await relay.team();
    const first = await commit(ada, () => ada.text("body").insert(0, "one"));
    ada.text("body").insert(3, " two");
    const present = await past.name("Sent to legal ✓");
    expect((await past.read(present.id)).toJSON()).toEqual({ body: "one two" });
    await rejects(history(bob).name("Before my rewrite"), "ALREADY_NAMED");
    expect(await history(bob).name("Sent to legal ✓")).toEqual(present);
    await past.name("Sketch", first);
    expect(await past.name("Draft", first)).toMatchObject({ id: first, label: "Draft" });
    expect((await history(bob).list()).map(({ label }) => label)).toEqual(["Sent to legal ✓", "Draft"]);
    expect(await past.name(null, first)).not.toHaveProperty("label");

    expect(await history(await relay.join(name, "root", "admin")).forget({ before: present.id })).toBe(1);
    expect((await past.list()).map(({ id }) => id)).toEqual([present.id]);
    await rejects(past.read(first), "UNKNOWN_VERSION");
  });
});

describe("diff", () => {
  test("says who wrote, who deleted and who formatted, in UTF-16 offsets", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const from = await commit(ada, () => ada.text("body").insert(0, "😀 keep drop"));
    await commit(bob, () => bob.text("body").delete(7, 5));
    await commit(ada, () => ada.text("body").insert(3, "🌊 "));
    const to = await commit(bob, () => bob.text("body").mark(6, 10, "bold", true));
    const common = { path: ["body"], container: "text", verified: true };
    expect(await past.diff(from, to)).toMatchObject([
      { ...common, kind: "insert", start: 3, value: "🌊 ", user: "ada" },
      { ...common, kind: "remove", start: 10, removed: " drop", user: "bob" },
      { ...common, kind: "format", start: 6, end: 10, name: "bold", value: true, removed: null, user: "bob" },
    ]);
  });

  const VALUES = [
    null,
    true,
    -7,
    0.5,
    -0,
    NaN,
    Infinity,
    -Infinity,
    2n ** 60n,
    "é😀",
    Uint8Array.of(0, 251, 255),
    { $bytes: "no" },
    [{ $map: { $int: 2n ** 55n } }],
  ];

  test("keeps the values that JSON cannot hold", async () => {
    const { ada, commit, past } = await relay.team();
    const id = await commit(ada, () => ada.list("values").push(...VALUES));
    expect(applyChanges({}, await past.diff(undefined, id))).toEqual(ada.toJSON());
  });

  /** Edits a random container of any kind, at the top or nested in a map, a list or a tree. */
  function editAtRandom(doc: Doc, roll: (n: number) => number): void {
    const pick = (items) => items[roll(items.length)];
    const edit = (container, depth: number): void => {
      const nests = depth < 2 && roll(3) === 0;
      const kind = pick(["map", "list", "text", "set", "counter", "tree"]);
      const child = kind === "set" ? "setOf" : kind;
      if (container.kind === "map") {
        if (nests) edit(container[child](kind), depth + 1);
        else if (roll(3) === 0 && container.size > 0) container.delete(pick(container.keys()));
        else container.set(pick(["a", "b", "$c"]), pick(VALUES));
      } else if (container.kind === "list") {
        const { length } = container;
        const element = length > 0 && container.get(roll(length));
        if (nests)
          edit(
            element?.kind ? element : container[`insert${kind[0].toUpperCase()}${kind.slice(1)}`](roll(length + 1)),
            depth + 1,
          );
        else if (length > 1 && roll(4) === 0) container.delete(roll(length));
        else if (length > 1 && roll(3) === 0) container.move(roll(length), roll(length));
        else container.insert(roll(length + 1), pick(VALUES), roll(9));
      } else if (container.kind === "text") {
        const characters = Array.from(container.toString());
        const at = roll(characters.length + 1);
        const [start, count] = [
          characters.slice(0, at).join("").length,
          characters.slice(at, at + roll(4)).join("").length,
        ];
        if (count > 0 && roll(4) === 0) container.mark(start, start + count, "bold", pick([true, null]));
        else container.replace(start, count, pick(["", "tide ", "🌊x"]));
      } else if (container.kind === "set") {
        container[roll(3) === 0 ? "delete" : "add"](pick([1, 2, "x", "y", 2n ** 60n]));
      } else if (container.kind === "counter") {
        container.add(roll(9) - 3);
      } else {
        const below = (id) => container.children(id).flatMap((other) => [other, ...below(other)]);
        const nodes = below(null);
        const node = nodes.length > 2 && pick(nodes);
        if (!node || roll(3) === 0) container.create(pick([null, ...nodes]), 0);
        else if (nests) edit(container.data(node), depth + 1);
        else if (roll(4) === 0) container.delete(node);
        else
          container.move(
            node,
            pick([null, ...nodes.filter((other) => other !== node && !below(node).includes(other))]),
            0,
          );
      }
    };
    const kind = pick(["map", "list", "text", "set", "counter", "tree"]);
    edit(doc[kind](kind), 0);
  }

  test("turns one version's JSON into another's for every container kind, and a restore reproduces each version", async () => {
    const seen = new Set<string>();
    for (const seed of [1, 2, 3]) {
      const [roll, { ada, bob, commit, past }] = [dice(seed), await relay.team()];
      const versions = [{ id: undefined, json: {} }];
      for (let round = 0; round < 5; round++) {
        // Neither user sees the other's edits of this round.
        const id = await commit(ada, () => {
          for (let i = 0; i < 60; i++) editAtRandom(i % 2 === 0 ? ada : bob, roll);
        });
        versions.push({ id, json: ada.toJSON() });
      }
      for (const [index, from] of versions.entries()) {
        for (const to of versions.slice(index + 1)) {
          const changes = await past.diff(from.id, to.id);
          expect(applyChanges(from.json, changes), `seed ${seed}`).toEqual(to.json);
          for (const { container, kind } of changes) seen.add(`${container} ${kind}`);
        }
      }
      for (const { id, json } of versions.slice(1)) expect((await past.read(id)).toJSON()).toEqual(json);
      await past.restore(versions[2].id);
      await settle(ada, bob);
      // A restored tree node may have a new ID, and a counter that the version lacks stays at 0.
      const withoutIds = (value) =>
        Array.isArray(value)
          ? value.map(withoutIds)
          : value?.constructor === Object
            ? Object.fromEntries(
                Object.entries(value).flatMap(([key, inner]) =>
                  key === "id" || (key === "counter" && inner === 0) ? [] : [[key, withoutIds(inner)]],
                ),
              )
            : value;
      expect(withoutIds(bob.toJSON()), `seed ${seed}`).toEqual(withoutIds(versions[2].json));
    }
    expect([...seen].sort()).toEqual([
      "counter add",
      "list insert",
      "list moveFrom",
      "list moveTo",
      "list remove",
      "map delete",
      "map set",
      "set insert",
      "set remove",
      "text format",
      "text insert",
      "text remove",
      "tree insert",
      "tree moveFrom",
      "tree moveTo",
      "tree remove",
    ]);
  });
});

describe("restore", () => {
  test("is a local edit that reaches other users, and that undo and redo reverse", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const id = await commit(ada, () => [
      ada.text("body").insert(0, "first draft"),
      ada.map("meta").set("title", "One"),
      ada.list("todos").push("a"),
    ]);
    const old = ada.toJSON();
    await commit(bob, () => [
      bob.text("body").update("final text"),
      bob.map("meta").set("title", "Two"),
      bob.list("todos").delete(0),
      bob.list("todos").push("b"),
    ]);
    const latest = ada.toJSON();
    const [undo, origins] = [ada.undoManager(), []];
    ada.on("change", ({ origin }) => origins.push(origin));

    await (await past.restore(id)).saved("relay");
    expect([ada.toJSON(), origins]).toEqual([old, ["local"]]);
    await settle(ada, bob);
    expect(bob.toJSON()).toEqual(old);
    expect(undo.undo()).toBe(true);
    await settle(ada, bob);
    expect([ada.toJSON(), bob.toJSON(), undo.canUndo]).toEqual([latest, latest, false]);
    undo.redo();
    expect(ada.toJSON()).toEqual(old);
    await (await past.restore(id)).saved("relay");
    expect(ada.toJSON()).toEqual(old);
  });

  test("keeps the content that it replaces as a version, also over HTTP", async () => {
    const { name, ada, bob, commit, past } = await relay.team();
    const id = await commit(ada, () => ada.text("body").insert(0, "one"));
    const overHttp = () => relay.request(`/api/history/versions/${id}/restore?document=${name}`, tokenOf("cy"), {});
    for (const restore of [() => past.restore(id), overHttp]) {
      bob.text("body").insert(3, " and Bob's work");
      await settle(ada, bob);
      await restore();
      const [now, replaced] = await past.list();
      expect([(await past.read(now.id)).toJSON(), (await past.read(replaced.id)).toJSON()]).toEqual([
        { body: "one" },
        { body: "one and Bob's work" },
      ]);
      await settle(ada, bob);
    }
  });

  /** A relay address whose HTTP requests pass through `before`, which may answer them with a status. */
  function intercepted(
    before: (method: string) => Promise<number | undefined>,
    rewrite = (text: string) => text,
  ): Promise<string> {
    async function forward(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
      const { method, url, headers } = request;
      const body = Buffer.concat(await request.toArray());
      const status = await before(method!);
      if (status) return response.writeHead(status).end(status === 507 ? '{"code":"HISTORY_TOO_LARGE"}' : "");
      const answer = await fetch(`http://${relay.host}${url}`, {
        method,
        headers: { authorization: headers.authorization! },
        ...(body.length > 0 && { body }),
      });
      return response
        .writeHead(answer.status)
        .end(url!.includes("binary") ? Buffer.from(await answer.arrayBuffer()) : rewrite(await answer.text()));
    }
    return behindProxy(relay.port, (request, response) => void forward(request, response));
  }

  test("happens once if two users, or two calls, ask at the same time", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const id = await commit(ada, () => [ada.text("body").insert(0, "pier"), ada.counter("seats").add(40)]);
    await commit(bob, () => [bob.text("body").update("Oops"), bob.counter("seats").add(100)]);
    await Promise.all([past.restore(id), past.restore(id), history(bob).restore(id)]);
    await settle(ada, bob);
    expect(bob.toJSON()).toEqual({ body: "pier", seats: 40 });
  });

  test.for([
    ["the listing", 2],
    ["the upload", 3],
  ] as const)("leaves out content that is erased before %s", async ([, erasesAt]) => {
    const { name, ada, commit } = await relay.team();
    const id = await commit(ada, () => [ada.map("m").set("k", "secret"), ada.text("body").insert(0, "old")]);
    await commit(ada, () => [ada.map("m").set("k", "other"), ada.text("body").update("new")]);
    let requests = 0;
    const doc = await relay.join(name, "cy", "write", {
      relay: await intercepted(async () => {
        if (++requests !== erasesAt) return undefined;
        ada.map("m").erase("k");
        await settle(ada, doc);
        return undefined;
      }),
    });
    await history(doc).restore(id);
    await settle(doc, ada);
    expect([doc.map("m").has("k"), ada.map("m").has("k"), ada.text("body").toString()]).toEqual([false, false, "old"]);
  });

  test.for([
    ["a current relay", undefined, undefined],
    ["a relay that admits no restores", 500, (text: string) => text.replace("admitsRestores", "other")],
    ["a proxy that refuses the edit", 413, undefined],
  ] as const)("loses no edit that is made during the call, with %s", async ([, refusal, rewrite]) => {
    const { name, ada, commit, past } = await relay.team();
    const id = await commit(ada, () => ada.list("items").push("tent"));
    await commit(ada, () => ada.list("items").push("piano"));
    const added: number[] = [];
    const doc = await relay.join(name, "cy", "write", {
      relay: await intercepted(async (method) => {
        ada.list("items").push(added.push(added.length + 1));
        await settle(ada, doc);
        return method === "PUT" ? refusal : undefined;
      }, rewrite),
    });
    await history(doc).restore(id);
    await settle(ada, doc);
    expect(ada.list("items").toJSON()).toEqual(["tent", ...added.slice(1)]);
    const versions = await Promise.all((await past.list()).map((version) => past.read(version.id)));
    expect(versions.flatMap((version) => version.list("items").toJSON())).toEqual(
      expect.arrayContaining(["piano", ...added]),
    );
  });

  test("leaves no trace if the relay refuses it", async () => {
    const { name, ada, commit } = await relay.team();
    const id = await commit(ada, () => ada.text("body").insert(0, "old"));
    await commit(ada, () => ada.text("body").update("new"));
    const doc = await relay.join(name, "cy", "write", {
      relay: await intercepted(async (method) => (method === "PUT" ? 507 : undefined)),
    });
    const undo = doc.undoManager();
    await rejects(history(doc).restore(id), "HISTORY_TOO_LARGE");
    expect([doc.toJSON(), doc.version(), undo.canUndo]).toEqual([{ body: "new" }, ada.version(), false]);
  });

  test("sets a newer counter to 0, so that an unseen addition counts alone, and undo brings the count back", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const id = await commit(ada, () => ada.map("poll").set("question", "Soup?"));
    await commit(bob, () => [bob.counter("votes").add(100), bob.map("poll").counter("views").add(7)]);
    const undo = ada.undoManager();
    bob.offline(true);
    bob.counter("votes").add(1);
    await past.restore(id);
    bob.offline(false);
    await settle(ada, bob);
    expect(bob.toJSON()).toEqual({ poll: { question: "Soup?", views: 0 }, votes: 1 });
    undo.undo();
    expect(ada.toJSON()).toEqual({ poll: { question: "Soup?", views: 7 }, votes: 101 });
  });

  test("can be limited to some containers", async () => {
    const { ada, bob, commit, past } = await relay.team();
    const id = await commit(ada, () => [
      ada.map("issue").text("description").insert(0, "first"),
      ada.map("issue").set("state", "open"),
    ]);
    await commit(bob, () => [
      bob.map("issue").text("description").update("second"),
      bob.map("issue").set("state", "done"),
      bob.list("comments").push("Why?"),
    ]);
    await past.restore(id, { only: ada.map("issue").text("description") });
    expect(ada.toJSON()).toEqual({ issue: { description: "first", state: "done" }, comments: ["Why?"] });
    for (const only of [[], bob.list("comments"), "comments", null])
      await rejects(past.restore(id, { only } as never), "INVALID_ARGUMENT");
  });

  test("over HTTP refuses an unknown root, and an edit that is no restore", async () => {
    const { name, ada, commit } = await relay.team();
    const id = await commit(ada, () => ada.text("body").insert(0, "one"));
    const before = ada.version();
    ada.offline(true);
    ada.text("body").insert(0, "unsent ");
    const request = async (method: string, query: string, body?: Uint8Array) => {
      const url = `http://${relay.host}/api/history/versions/${id}/restore?document=${name}${query}`;
      return (
        await fetch(url, { method, headers: { authorization: `Bearer ${tokenOf("cy")}` }, body: body as BodyInit })
      ).status;
    };
    const refused = [
      request("POST", '&only=["bodi"]'),
      request("POST", "&only=body"),
      request("PUT", "", ada.export({ since: before })),
      request("PUT", "", new Uint8Array(9)),
    ];
    expect(await Promise.all(refused)).toEqual([400, 400, 400, 400]);
  });

  test("works on a device that has only just opened the document, and keeps an offline user's edit", async () => {
    const { name, ada, bob, commit } = await relay.team();
    const id = await commit(ada, () => ada.text("body").insert(0, "good"));
    await commit(ada, () => ada.text("body").insert(4, " bad"));
    bob.offline(true);
    bob.text("body").insert(0, "very ");
    const doc = await relay.join(name, "cy");
    await history(doc).restore(id);
    bob.offline(false);
    await settle(doc, bob);
    expect(doc.text("body").toString()).toBe("very good");
  });
});

describe("blame", () => {
  test("names the authors of the present text, including an edit made just now, and of a past text", async () => {
    const { ada, bob, commit, past } = await relay.team();
    await commit(ada, () => ada.text("body").insert(0, "😀 ada 😀"));
    const id = await commit(bob, () => bob.text("body").insert(3, "🌊bob "));
    ada.text("body").insert(0, "new ");
    expect(words(ada.text("body"), await past.blame(ada.text("body")))).toEqual([
      ["new 😀 ", "ada", true],
      ["🌊bob ", "bob", true],
      ["ada 😀", "ada", true],
    ]);
    const old = (await past.read(id)).text("body");
    expect(words(old, await past.blame(old))).toEqual([
      ["😀 ", "ada", true],
      ["🌊bob ", "bob", true],
      ["ada 😀", "ada", true],
    ]);
  });

  test("verifies the author of an offline edit whose document was closed", async () => {
    const { name, ada, commit, past } = await relay.team();
    await commit(ada, () => ada.text("body").insert(0, "online"));
    const device = { relay: relay.url, token: tokenOf("cy"), namespace: "laptop" };
    const [other, doc] = [await relay.join("notes/other", "cy", "write", device), await open(name, device)];
    await doc.synced();
    doc.offline(true);
    doc.text("body").insert(6, " offline");
    await expect(doc.close()).rejects.toMatchObject({ code: "UNSENT_CHANGES" });
    other.offline(false);
    await expect.poll(() => ada.text("body").toString(), { timeout: 60_000 }).toBe("online offline");
    expect(words(ada.text("body"), await past.blame(ada.text("body")))).toEqual([
      ["online", "ada", true],
      [" offline", "cy", true],
    ]);
  });

  test("splits one replica's run where its uploader changes, and gives no author where the relay has no record", async () => {
    const url = await behindProxy(relay.port, (_, response) =>
      response.end(
        JSON.stringify({
          replicas: {
            [doc.replica]: [
              [2, 3, "ada", true],
              [4, 4, "bob", false],
            ],
          },
        }),
      ),
    );
    const doc = await relay.join("notes/runs", "ada", "write", { relay: url });
    doc.text("body").insert(0, "😀a😀b😀c");
    expect(words(doc.text("body"), await history(doc).blame(doc.text("body")))).toEqual([
      ["😀", undefined, false],
      ["a😀", "ada", true],
      ["b", "bob", false],
      ["😀c", undefined, false],
    ]);
  });
});

describe("errors", () => {
  test("UNKNOWN_VERSION for an ID of another document", async () => {
    const [one, two] = [await relay.team(), await relay.team()];
    const foreign = await one.commit(one.ada, (doc) => doc.text("body").insert(0, "one"));
    const own = await two.commit(two.ada, (doc) => doc.text("body").insert(0, "two"));
    const { past } = two;
    for (const call of [
      () => past.read(foreign),
      () => past.diff(foreign, own),
      () => past.diff(own, foreign),
      () => past.restore(foreign),
      () => past.name("x", foreign),
      () => past.list({ before: foreign }),
    ]) {
      await rejects(call(), "UNKNOWN_VERSION");
    }
    expect(two.ada.toJSON()).toEqual({ body: "two" });
  });

  test("PURGED for an open document that was purged", async () => {
    const { name, ada, commit, past } = await relay.team();
    const id = await commit(ada, () => ada.text("body").insert(0, "secret"));
    const purged = new Promise((resolve) => ada.on("error", resolve));
    await fetch(`http://${relay.host}/api/documents/${name}`, {
      method: "DELETE",
      headers: { authorization: `Bearer ${tokenOf("root", "admin")}` },
    });
    await purged;
    await Promise.all(
      [past.list(), past.read(id), past.name("x"), past.restore(id)].map((call) => rejects(call, "PURGED")),
    );
  });

  test("HISTORY_FORBIDDEN for a reader, and for forget without admin", async () => {
    const { name, ada, commit, past } = await relay.team();
    const id = await commit(ada, () => ada.text("body").insert(0, "secret"));
    const reader = await relay.join(name, "guest", "read");
    const denied = history(reader);
    for (const call of [
      () => denied.list(),
      () => denied.read(id),
      () => denied.diff(undefined, id),
      () => denied.blame(reader.text("body")),
      () => past.forget({ before: id }),
    ]) {
      await rejects(call(), "HISTORY_FORBIDDEN");
    }
  });

  test("HISTORY_FULL when the named versions reach the size limit, and HISTORY_FORBIDDEN when a reader who may list restores", async () => {
    const small = await historyRelay("--max-document-bytes", "65536", "--history-access", "read");
    const { name, ada, past } = await small.team();
    const fill = async (): Promise<void> => {
      for (let i = 0; i < 40; i++) {
        ada.map("files").set("noise", new Uint8Array(randomBytes(12_000)));
        await past.name(`Draft ${i}`);
      }
    };
    await rejects(fill(), "HISTORY_FULL");

    const reader = await small.join(name, "guest", "read");
    await rejects(history(reader).restore((await history(reader).list()).at(-1)!.id), "HISTORY_FORBIDDEN");
    expect(reader.status.unsaved).toBe(0);
  });

  test("HISTORY_UNSUPPORTED outside the prefixes, and from a relay without the routes", async () => {
    await rejects(history(await relay.join("elsewhere", "ada")).list(), "HISTORY_UNSUPPORTED");
    const url = await behindProxy(relay.port, (_, response) => response.writeHead(404).end());
    await rejects(history(await relay.join("notes/old", "ada", "write", { relay: url })).list(), "HISTORY_UNSUPPORTED");
  });

  test("the relay's other codes pass through, and a broken response is TRANSFER_FAILED", async () => {
    let answer: [number, string] | undefined;
    const url = await behindProxy(relay.port, (_, response) =>
      answer
        ? response.writeHead(answer[0]).end(JSON.stringify({ code: answer[1], error: "why" }))
        : response.destroy(),
    );
    const past = history(await relay.join("notes/proxied", "ada", "write", { relay: url }));
    await rejects(past.list(), "TRANSFER_FAILED");
    for (answer of [
      [507, "HISTORY_TOO_LARGE"],
      [503, "UNAVAILABLE"],
      [429, "RATE_LIMITED"],
      [410, "PURGED"],
    ])
      await expect(past.list()).rejects.toMatchObject({ code: answer[1], message: "why" });
  });

  test("OFFLINE, NO_RELAY, UNAUTHENTICATED and CLOSED do not wait", async () => {
    const { ada, past } = await relay.team();
    await ada.synced();
    ada.offline(true);
    ada.text("body").insert(0, "unsent");
    for (const call of [() => past.list(), () => past.name("x"), () => past.blame(ada.text("body"))])
      await rejects(call(), "OFFLINE");
    await rejects(history(await relay.join("notes/a", "ada", "write", { token: undefined })).list(), "UNAUTHENTICATED");
    const local = await open("notes/local");
    await rejects(history(local).list(), "NO_RELAY");
    await local.close();
    await rejects(history(local).list(), "CLOSED");
  });

  test("a pending request ends when its signal aborts, or when the connection is lost", async () => {
    let requests = 0;
    const doc = await relay.join("notes/slow", "ada", "write", {
      relay: await behindProxy(relay.port, () => {
        requests += 1;
      }),
    });
    const controller = new AbortController();
    const [aborted, cut] = [history(doc).list({ signal: controller.signal }), history(doc).list()];
    await expect.poll(() => requests, { timeout: 60_000 }).toBe(2);
    controller.abort(new Error("enough"));
    await expect(aborted).rejects.toThrow("enough");
    doc.offline(true);
    await rejects(cut, "OFFLINE");
  });

  test("INVALID_ARGUMENT names a wrong argument", async () => {
    const { bob, past } = await relay.team();
    expect(() => history(Promise.resolve())).toThrow("needs an open document");
    const calls = [
      () => past.list({ limit: 0 }),
      () => past.list({ limt: 5 }),
      () => past.list(5),
      () => past.read({ id: "a" }),
      () => past.read("../authors"),
      () => past.diff("a"),
      () => past.name(),
      () => past.forget(),
      () => past.blame("body"),
      () => past.blame(bob.text("body")),
    ];
    for (const call of calls) await rejects(call(), "INVALID_ARGUMENT");
  });
});
