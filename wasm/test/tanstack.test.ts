// @vitest-environment happy-dom
import { createCollection, eq } from "@tanstack/db";
import { useLiveQuery } from "@tanstack/react-db";
import { createElement } from "react";
import { createRoot } from "react-dom/client";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { open, workspace } from "driftwood-sync";
import { mapCollectionOptions, workspaceCollectionOptions } from "driftwood-sync/tanstack";

const containers = { notes: "text", labels: "set", votes: "counter", place: "map" };
const issue = {
  id: "a",
  title: "Crash",
  state: "open",
  notes: "one two three",
  labels: ["bug"],
  votes: 1,
  place: { x: 1, y: 1 },
};
const record = z.looseObject({
  title: z.string().min(1),
  state: z.string(),
  notes: z.string().max(30).optional(),
  votes: z.number().min(0).optional(),
  labels: z
    .array(z.string())
    .refine((labels) => labels[0] !== "pair" || labels.length === 2)
    .optional(),
});

let devices = 0;
const isolated = () => ({ namespace: `device ${devices++}`, storage: "memory" });

async function started(options) {
  const rows = createCollection(options);
  onTestFinished(() => rows.cleanup());
  await rows.preload();
  return rows;
}

/** Each kind of device has a collection, the document that holds the row "a", and that row's map. */
async function mapDevice({ isChecked, ...options } = {}) {
  const doc = await open("board", {
    ...isolated(),
    schema: isChecked && z.object({ issues: z.record(z.string(), record) }),
  });
  onTestFinished(() => doc.close());
  return {
    doc,
    fields: doc.map("issues").map("a"),
    rows: await started(mapCollectionOptions({ map: doc.map("issues"), containers, ...options })),
  };
}

async function workspaceDevice({ isChecked, toRow = (fields) => fields } = {}) {
  const issues = await workspace("issues/", {
    ...isolated(),
    summarize: ({ meta }) => meta && toRow(meta),
    schema: isChecked && z.object({ meta: record }),
  });
  const doc = await issues.open("issues/a");
  onTestFinished(() => Promise.all([doc.close(), issues.close()]));
  return {
    issues,
    doc,
    fields: doc.map("meta"),
    rows: await started(workspaceCollectionOptions({ workspace: issues, map: "meta", containers })),
  };
}

const done = (transaction) => transaction.when("settled");
const contentOf = (rows) =>
  rows.toArray.map((row) => Object.fromEntries(Object.entries(row).filter(([name]) => !name.startsWith("$"))));
const eventually = (read) => expect.poll(read, { timeout: 60_000 });

describe.each([
  ["a map", mapDevice],
  ["a workspace", workspaceDevice],
])("a collection over %s", (_name, device) => {
  test("merges concurrent updates of different fields, and within containers", async () => {
    const [ann, ben] = [await device(), await device()];
    await done(ann.rows.insert(issue));
    ben.doc.import(ann.doc.export());
    await eventually(() => contentOf(ben.rows)).toEqual([issue]);
    await done(
      ann.rows.update("a", (row) => {
        Object.assign(row, { title: "Crash on start", notes: "ONE two three", labels: ["ui"], votes: 2 });
        row.place.x = 2;
      }),
    );
    await done(
      ben.rows.update("a", (row) => {
        Object.assign(row, { state: "done", notes: "one two three four", votes: 2 });
        row.labels.push("urgent");
        row.place.y = 2;
      }),
    );
    ann.doc.import(ben.doc.export());
    ben.doc.import(ann.doc.export());
    const merged = {
      id: "a",
      title: "Crash on start",
      state: "done",
      notes: "ONE two three four",
      labels: ["ui", "urgent"],
      votes: 3,
      place: { x: 2, y: 2 },
    };
    for (const { rows } of [ann, ben]) await eventually(() => contentOf(rows)).toEqual([merged]);
  });

  test.each([
    ["LIMIT_VALUE", { extra: "x".repeat(600_000) }],
    ["LIMIT_VALUE", { labels: ["x".repeat(600_000)] }],
    ["LIMIT_KEY", { place: { ["x".repeat(5_000)]: 1 } }],
    ["SPLIT_SURROGATE", { extra: "\ud83d" }],
    ["SPLIT_SURROGATE", { notes: "one \ud83d" }],
  ])("writes no field of a row if the engine refuses one with %s", async (code, fields) => {
    const { doc, rows } = await device();
    await expect(done(rows.insert({ ...issue, ...fields }))).rejects.toMatchObject({ code });
    expect(doc.toJSON()).toEqual({});
    await done(rows.insert(issue));
    const before = doc.export();
    await expect(
      done(
        rows.update("a", (row) => {
          Object.assign(row, { state: "done", ...fields });
        }),
      ),
    ).rejects.toMatchObject({ code });
    expect(doc.export()).toEqual(before);
  });

  test("checks a set as it is stored, without repeated elements", async () => {
    const [{ doc, fields, rows }, labels] = [await device({ isChecked: true }), ["pair", "pair"]];
    await expect(done(rows.insert({ ...issue, labels }))).rejects.toMatchObject({ code: "INVALID_EDIT" });
    expect(doc.toJSON()).toEqual({});
    await done(rows.insert(issue));
    const before = doc.export();
    await expect(
      done(
        rows.update("a", (row) => {
          Object.assign(row, { state: "done", labels });
        }),
      ),
    ).rejects.toMatchObject({ code: "INVALID_EDIT" });
    expect(() => fields.assign({ ...fields.toJSON(), state: "done", labels })).toThrow(
      expect.objectContaining({ code: "INVALID_EDIT" }),
    );
    expect(doc.export()).toEqual(before);
  });

  test("keeps a merged text edit that the row did not show yet", async () => {
    const [ann, ben] = [await device(), await device()];
    await done(ann.rows.insert(issue));
    ben.doc.import(ann.doc.export());
    ben.fields.text("notes").update("zero one twelve three");
    ann.doc.import(ben.doc.export());
    // A held row stands for the moment between a merge and its event.
    const original = { ...issue },
      modified = { ...issue, notes: "one two 3" };
    await ann.rows.config.onUpdate({
      transaction: {
        mutations: [{ type: "update", key: "a", original, modified, changes: { notes: modified.notes } }],
      },
    });
    expect(ann.rows.get("a").notes).toBe("zero one twelve 3");
  });

  test("applies mutations in order, and never shows an earlier state in between", async () => {
    const { rows, fields } = await device();
    const titles = [];
    rows.subscribeChanges(() => titles.push(rows.get("a")?.title));
    await Promise.all(
      [
        rows.insert({ id: "a", title: "1", state: "open" }),
        rows.update("a", (row) => {
          row.title = "2";
        }),
        rows.update("a", (row) => {
          row.title = "3";
          delete row.state;
        }),
      ].map(done),
    );
    expect([fields.toJSON(), titles.filter((title, index) => title !== titles[index - 1])]).toEqual([
      { title: "3" },
      ["1", "2", "3"],
    ]);
  });

  test("deletes a row and inserts it again", async () => {
    const { rows, fields } = await device();
    await done(rows.insert(issue));
    const copy = rows.get("a");
    await done(rows.delete("a"));
    expect(rows.size).toBe(0);
    await done(rows.insert(copy));
    expect([contentOf(rows), { id: "a", ...fields.toJSON() }]).toEqual([[issue], issue]);
  });

  test("an insertion keeps no field of the deleted row", async () => {
    const { rows, fields } = await device();
    await done(rows.insert(issue));
    await done(rows.delete("a"));
    await done(rows.insert({ id: "a", title: "New", votes: 5, place: { x: 2 } }));
    expect([contentOf(rows), fields.keys()]).toEqual([
      [{ id: "a", title: "New", votes: 5, place: { x: 2 } }],
      ["place", "title", "votes"],
    ]);
  });

  test("an insertion replaces a partial record, but not a hidden one", async () => {
    const { rows, fields } = await device({
      toRow: (row) => (row.title === undefined || row.archived ? undefined : row),
    });
    fields.set("state", "done");
    await done(rows.insert({ id: "a", title: "Ann" }));
    expect(contentOf(rows)).toEqual([{ id: "a", title: "Ann" }]);
    await done(
      rows.update("a", (row) => {
        row.archived = true;
      }),
    );
    const results = await Promise.allSettled([rows.insert({ id: "a", title: "Bob" }), rows.delete("a")].map(done));
    expect(results.map(({ reason }) => reason?.code)).toEqual(["ROW_EXISTS", "ROW_MISSING"]);
    expect([rows.size, fields.toJSON()]).toEqual([0, { title: "Ann", archived: true }]);
  });

  test("concurrent first updates do not double a derived text or count, and merge from an empty one", async () => {
    const toRow = ({ name, notes = name, votes = name ? 100 : 0 }) => ({ notes, votes });
    for (const [name, expected] of [
      ["Bolt", { notes: "Bolt!", votes: 101 }],
      ["", { notes: "!!", votes: 2 }],
    ]) {
      const [ann, ben] = [await device({ toRow }), await device({ toRow })];
      ann.fields.set("name", name);
      ben.doc.import(ann.doc.export());
      for (const { rows } of [ann, ben]) {
        await eventually(() => rows.size).toBe(1);
        await done(
          rows.update("a", (row) => {
            row.notes += "!";
            row.votes += 1;
          }),
        );
      }
      ann.doc.import(ben.doc.export());
      expect(ann.fields.toJSON()).toEqual({ name, ...expected });
    }
  });

  test("a counter that merged out of range can be repaired step by step", async () => {
    const [ann, ben] = [await device({ isChecked: true }), await device()];
    await done(ann.rows.insert(issue));
    await expect(
      done(
        ann.rows.update("a", (row) => {
          row.votes = -1;
        }),
      ),
    ).rejects.toMatchObject({ code: "INVALID_EDIT" });
    ben.fields.counter("votes").add(-3);
    ann.doc.import(ben.doc.export());
    await eventually(() => ann.rows.get("a").votes).toBe(-2);
    await expect(
      done(
        ann.rows.update("a", (row) => {
          row.votes = "many";
        }),
      ),
    ).rejects.toMatchObject({ code: "INVALID_EDIT" });
    await done(
      ann.rows.update("a", (row) => {
        row.votes += 1;
      }),
    );
    expect(ann.rows.get("a").votes).toBe(-1);
  });

  test("an update of a refused insertion writes nothing", async () => {
    const { rows, doc } = await device({ isChecked: true });
    const results = await Promise.allSettled(
      [
        rows.insert({ ...issue, title: "" }),
        rows.update("a", (row) => {
          row.state = "done";
        }),
      ].map(done),
    );
    expect([results.map(({ reason }) => reason?.code), doc.toJSON(), rows.size]).toEqual([
      ["INVALID_EDIT", "ROW_MISSING"],
      {},
      0,
    ]);
    await Promise.all(
      [
        rows.insert(issue),
        rows.update("a", (row) => {
          row.state = "done";
        }),
      ].map(done),
    );
    expect(contentOf(rows)).toEqual([{ ...issue, state: "done" }]);
  });

  test("stores the assigned value of a field that the row shows converted", async () => {
    const { rows, fields } = await device({
      toRow: ({ notes = "", votes = 0 }) => ({ notes: notes.trim(), votes: Math.max(0, votes) }),
    });
    fields.text("notes").insert(0, " one ");
    fields.counter("votes").add(-2);
    await eventually(() => contentOf(rows)).toEqual([{ id: "a", notes: "one", votes: 0 }]);
    await done(
      rows.update("a", (row) => {
        Object.assign(row, { notes: "two", votes: 3 });
      }),
    );
    expect(fields.toJSON()).toEqual({ notes: "two", votes: 3 });
  });

  test("an error names its row", async () => {
    const { rows } = await device({ isChecked: true });
    await expect(done(rows.insert([issue, { ...issue, id: "second", title: "" }]))).rejects.toMatchObject({
      message: expect.stringContaining("second"),
      cause: [{ path: expect.arrayContaining(["title"]) }],
    });
    await expect(
      done(
        rows.insert([
          { ...issue, id: "b" },
          { ...issue, id: "third", when: new Date() },
        ]),
      ),
    ).rejects.toThrow("third");
  });

  test("creates containers for empty and null fields", async () => {
    const { rows, fields } = await device();
    const empty = { id: "a", notes: "", labels: [], votes: 0, place: {} };
    await done(rows.insert(empty));
    expect(contentOf(rows)).toEqual([empty]);
    await done(
      rows.update("a", (row) => {
        row.notes = null;
      }),
    );
    expect(fields.get("notes")).toBeNull();
    await done(
      rows.update("a", (row) => {
        row.notes = "again";
      }),
    );
    expect(fields.entries().map(([, item]) => item.kind)).toEqual(["set", "text", "map", "counter"]);
  });

  test("rolls back a mutation that cannot be written whole", async () => {
    const { rows, doc, fields } = await device({ isChecked: true });
    await done(rows.insert(issue));
    fields.list("steps").push("Start");
    await eventually(() => rows.get("a").steps).toEqual(["Start"]);
    const [stored, shown] = [doc.export(), contentOf(rows)];
    for (const [changes, code] of [
      [{ title: "" }, "INVALID_EDIT"],
      [{ notes: "x".repeat(31) }, "INVALID_EDIT"],
      [{ title: undefined }, "INVALID_EDIT"],
      [{ when: new Date() }, "INVALID_VALUE"],
      [{ votes: 1.5 }, "INVALID_VALUE"],
      [{ steps: [] }, "WRONG_KIND"],
    ]) {
      await expect(
        done(
          rows.update("a", (row) => {
            Object.assign(row, { state: "done" }, changes);
          }),
        ),
      ).rejects.toMatchObject({ code });
    }
    for (const [row, code] of [
      [{ id: "b", title: "No state" }, "INVALID_EDIT"],
      [{ id: "b" }, "INVALID_VALUE"],
      [{ ...issue, id: 1 }, "INVALID_ARGUMENT"],
    ]) {
      await expect(done(rows.insert(row))).rejects.toMatchObject({ code });
    }
    expect([doc.export(), contentOf(rows)]).toEqual([stored, shown]);
  });

  test("drives a filtered and sorted useLiveQuery", async () => {
    const { rows, fields } = await device();
    await done(rows.insert(["c", "a", "b"].map((id) => ({ id, title: id, state: "open" }))));
    function Board() {
      const { data } = useLiveQuery((query) =>
        query
          .from({ row: rows })
          .where(({ row }) => eq(row.state, "open"))
          .orderBy(({ row }) => row.title),
      );
      return data.map(({ title }) => title).join();
    }
    const element = document.createElement("main");
    const root = createRoot(element);
    root.render(createElement(Board));
    await eventually(() => element.textContent).toBe("a,b,c");
    fields.set("title", "z");
    rows.update("b", (row) => {
      row.state = "done";
    });
    await eventually(() => element.textContent).toBe("c,z");
    root.unmount();
  });
});

test("toRow upgrades and hides records, and an update writes the new field", async () => {
  const { doc, rows, fields } = await mapDevice({ toRow: ({ name, title = name }) => title && { title } });
  fields.set("name", "Old");
  doc.map("issues").map("partial").set("state", "done");
  doc.map("issues").set("plain", { title: "One value", other: 1 });
  doc.map("issues").set("number", 1);
  expect(contentOf(rows)).toEqual([
    { id: "a", title: "Old" },
    { id: "plain", title: "One value" },
  ]);
  await done(
    rows.update(["a", "plain"], (drafts) => {
      for (const row of drafts) row.title = "New";
    }),
  );
  expect(doc.toJSON().issues).toMatchObject({ a: { name: "Old", title: "New" }, plain: { title: "New", other: 1 } });
});

test("a workspace collection refuses values that are not JSON, and keeps stored bytes intact", async () => {
  const { rows, fields } = await workspaceDevice();
  const bytes = new Uint8Array([1, 2]);
  for (const value of [bytes, 1n, Number.NaN, { nested: [bytes] }]) {
    await expect(done(rows.insert({ id: "b", value }))).rejects.toMatchObject({ code: "INVALID_VALUE" });
  }
  fields.set("picture", { bytes, width: 1 });
  fields.map("place").set("icon", bytes);
  await eventually(() => rows.size).toBe(1);
  for (const edit of [
    (row) => {
      row.picture.width = 2;
    },
    (row) => {
      row.place.icon[0] = 9;
    },
    (row) => {
      row.size = 1n;
    },
  ]) {
    await expect(done(rows.update("a", edit))).rejects.toMatchObject({ code: "INVALID_VALUE" });
  }
  await done(
    rows.update("a", (row) => {
      row.place.x = 1;
    }),
  );
  const copy = rows.get("a");
  await done(rows.delete("a"));
  await done(rows.insert(copy));
  expect(fields.toJSON()).toEqual({ picture: { bytes, width: 1 }, place: { icon: bytes, x: 1 } });
  await done(
    rows.update("a", (row) => {
      row.picture = null;
    }),
  );
  expect(fields.get("picture")).toBeNull();
});

test("an insertion fails if another container of the document would hide its row", async () => {
  const issues = await workspace("issues/", {
    ...isolated(),
    summarize: ({ meta, flags }) => (flags?.archived ? undefined : meta),
  });
  onTestFinished(() => issues.close());
  const rows = await started(workspaceCollectionOptions({ workspace: issues, map: "meta" }));
  await issues.update(["issues/a"], (doc) => doc.map("flags").set("archived", true));
  await expect(done(rows.insert(issue))).rejects.toMatchObject({ code: "ROW_EXISTS" });
});

test("an update of many documents reaches each of them", async () => {
  const { issues, rows } = await workspaceDevice();
  const ids = Array.from({ length: 70 }, (_, index) => `${index}`);
  await done(rows.insert(ids.map((id) => ({ id, state: "open" }))));
  await done(
    rows.update(ids, (drafts) => {
      for (const row of drafts) row.state = "done";
    }),
  );
  expect(rows.toArray.map(({ state }) => state)).toEqual(ids.map(() => "done"));
  expect(await Promise.all(ids.map((id) => issues.read(`issues/${id}`)))).toEqual(
    ids.map(() => ({ meta: { state: "done" } })),
  );
});

test("invalid options name their cause", async () => {
  const { doc } = await mapDevice();
  expect(() => mapCollectionOptions({ map: doc.list("issues") })).toThrow("map must be a map");
  expect(() => mapCollectionOptions({ map: doc.map("issues"), containers: { steps: "list" } })).toThrow(
    'the container of "steps"',
  );
  expect(() => workspaceCollectionOptions({ workspace: Promise.resolve(), map: "meta" })).toThrow("await workspace()");
});

test("a mutation rejects if the schema rolls back the transaction around it", async () => {
  const { doc, fields, rows } = await mapDevice({ isChecked: true });
  await done(rows.insert(issue));
  let mutation;
  expect(() => doc.transact(() => [(mutation = rows.insert({ ...issue, id: "b" })), fields.delete("title")])).toThrow(
    "the schema refuses",
  );
  await expect(done(mutation)).rejects.toMatchObject({ code: "INVALID_EDIT" });
  expect(contentOf(rows)).toEqual([issue]);
});
