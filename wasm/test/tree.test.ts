import { open, type Doc, type DocTree, type TreeNode } from "driftwood-sync";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";

let doc: Doc;
let tree: DocTree;
let count = 0;
beforeEach(async () => {
  doc = await open(`tree-${count++}`);
  tree = doc.tree("outline");
});
afterEach(() => doc.close());

/** A node with a title. */
function node(title: string, parent?: string | null, index?: number): string {
  const id = tree.create(parent, index);
  tree.data(id).set("title", title);
  return id;
}

type Titles = { [title: string]: Titles };
const titles = (nodes: readonly TreeNode[]): Titles =>
  Object.fromEntries(nodes.map(({ data, children }) => [data["title"] as string, titles(children)]));

describe("trees", () => {
  test("show nothing of what was under a node whose data is erased", () => {
    const above = node("above");
    const under = tree.data(node("secret", above));
    expect(under.toJSON()).toEqual({ title: "secret" });
    doc.erase(tree.data(above));
    expect([tree.toJSON(), under.toJSON()]).toEqual([[], {}]);
  });

  test("have nodes under nodes, in order", () => {
    const b = node("b");
    const a = node("a", null, 0);
    const a2 = node("a2", a);
    const a1 = node("a1", a, 0);
    expect(tree.children()).toEqual([a, b]);
    expect(tree.children(a)).toEqual([a1, a2]);
    expect([tree.parent(a1), tree.parent(a)]).toEqual([a, null]);
    // Ids come from addresses, too.
    expect([tree.has("nope"), tree.parent("nope"), tree.has("1:7")]).toEqual([false, undefined, false]);
    expect(titles(tree.toJSON())).toEqual({ a: { a1: {}, a2: {} }, b: {} });
    expect(doc.toJSON()["outline"]).toEqual([
      {
        id: a,
        data: { title: "a" },
        children: [
          { id: a1, data: { title: "a1" }, children: [] },
          { id: a2, data: { title: "a2" }, children: [] },
        ],
      },
      { id: b, data: { title: "b" }, children: [] },
    ]);
  });

  test("move nodes with what is under them, but not under themselves", () => {
    const [a, b] = [node("a"), node("b")];
    const inside = node("inside", a);
    tree.move(a, b);
    expect(titles(tree.toJSON())).toEqual({ b: { a: { inside: {} } } });
    expect(() => tree.move(b, inside)).toThrow(expect.objectContaining({ code: "CYCLE" }));
    tree.move(inside, null, 0);
    expect(Object.keys(titles(tree.toJSON()))).toEqual(["inside", "b"]);
    tree.move(inside, null);
    expect(Object.keys(titles(tree.toJSON()))).toEqual(["b", "inside"]);
  });

  test("delete nodes with all under them", () => {
    const a = node("a");
    const inside = node("inside", a);
    const data = tree.data(inside);
    const heard: unknown[] = [];
    data.subscribe((snapshot, { keys }) => heard.push([snapshot, [...keys]]));
    tree.subscribe((_, { nodes }) => heard.push([...nodes].sort()));
    tree.delete(a);
    expect(heard).toContainEqual([{}, ["title"]]);
    expect(heard).toContainEqual([a, inside].sort());
    expect([tree.has(a), tree.has(inside), tree.parent(inside)]).toEqual([false, false, undefined]);
    expect(tree.toJSON()).toEqual([]);
    expect(() => data.set("title", "?")).toThrow(expect.objectContaining({ code: "DELETED" }));
    expect(() => tree.create(a)).toThrow(expect.objectContaining({ code: "DELETED" }));
    tree.delete(a);
  });

  test("tell which nodes changed, here and elsewhere", async () => {
    const a = node("a");
    const other = await open(`tree-other-${count++}`);
    other.import(doc.export());
    const heard: unknown[] = [];
    tree.subscribe((_, { origin, nodes }) => heard.push([origin, [...nodes]]));
    other.tree("outline").subscribe((_, { origin, nodes }) => heard.push([origin, [...nodes]]));
    tree.data(a).set("title", "A");
    const b = tree.create(a);
    other.import(doc.export({ since: other.version() }));
    expect(heard.slice(0, 2)).toEqual([["local", [a]], ["local", [b]]]);
    const [[origin, nodes]] = heard.slice(2) as [[string, string[]]];
    expect([origin, nodes.sort()]).toEqual(["remote", [a, b].sort()]);
    expect(other.tree("outline").toJSON()).toEqual(tree.toJSON());
    await other.close();
  });

  test("keep what did not change in their snapshots", () => {
    const [a, b] = [node("a"), node("b")];
    node("a1", a);
    const before = tree.toJSON();
    expect(tree.toJSON()).toBe(before);
    tree.data(b).set("title", "B");
    const after = tree.toJSON();
    expect(after[0]).toBe(before[0]);
    expect(after[1]).not.toBe(before[1]);
    expect([after, after[0], after[0]?.children, after[0]?.data].every(Object.isFrozen)).toBe(true);
  });

  test("lie in maps and lists, and have paths", () => {
    const inside = doc.map("m").tree("t");
    const id = inside.create();
    const paths: unknown[] = [];
    doc.subscribe((_, change) => paths.push(...change.paths));
    inside.data(id).text("body").insert(0, "x");
    expect(paths).toEqual([["m", "t", id, "body"]]);
    doc.list("l").insertTree(0).create();
    expect(doc.list("l").tree(0).children()).toHaveLength(1);
    expect(doc.map("m").get("t")).toBe(inside);
  });

  test("are shown as they are, and name what changed, after whatever somebody does", async () => {
    const other = await open(`tree-other-${count++}`);
    const sides = [doc, other].map((at) => ({ at, tree: at.tree("outline"), undo: at.undoManager() }));
    type Side = (typeof sides)[0];
    let seed = 5;
    const random = (n: number) => (seed = (seed * 1103515245 + 12345) % 2147483648) % n;
    const ids = ({ tree }: Side) => [...(function* all(under: string | null): Generator<string> {
      for (const id of tree.children(under)) yield* [id, ...all(id)];
    })(null)];
    /** As the engine says it, node by node. */
    const grown = (tree: DocTree, under: string | null = null): unknown[] =>
      tree.children(under).map((id) => ({ id, data: tree.data(id).toJSON(), children: grown(tree, id) }));
    const spots = (nodes: readonly TreeNode[], under = "", all = new Map<string, string>()) => {
      for (const { id, data, children } of nodes) spots(children, id, all).set(id, `${under} ${JSON.stringify(data)}`);
      return all;
    };
    const untold: string[] = [];
    for (const { tree } of sides) {
      let before = spots(tree.toJSON());
      tree.subscribe((nodes, change) => {
        const after = spots(nodes);
        for (const id of new Set([...before.keys(), ...after.keys()])) {
          if (before.get(id) !== after.get(id) && !change.nodes.has(id)) untold.push(id);
        }
        before = after;
      });
    }
    let refused = 0;
    for (let step = 0; step < 1_500; step += 1) {
      const side = sides[random(2)] as Side;
      const nodes = ids(side);
      const node = nodes[random(nodes.length || 1)] ?? side.tree.create();
      const under = [null, ...nodes][random(nodes.length + 1)] ?? null;
      const index = random(side.tree.children(under).length + 1);
      try {
        [
          () => side.tree.create(under, index),
          () => side.tree.create(under),
          () => side.tree.move(node, under),
          () => side.tree.move(node, under, index),
          () => nodes.length > 20 && side.tree.delete(node),
          () => side.tree.data(node).set("step", step),
          () => side.tree.data(node).text("body").insert(0, "x"),
          () => side.undo.undo(),
          () => side.undo.redo(),
        ][random(9)]?.();
      } catch (error) {
        // Under itself, or past its siblings, of which it is one.
        expect(["CYCLE", "OUT_OF_RANGE"]).toContain((error as { code?: string }).code);
        refused += 1;
      }
      if (random(4) === 0) {
        const [from, to] = random(2) === 0 ? [doc, other] : [other, doc];
        to.import(from.export({ since: to.version() }));
      }
      if (random(4) === 0) expect(side.tree.toJSON()).toEqual(grown(side.tree));
    }
    expect(refused).toBeLessThan(300);
    expect(untold).toEqual([]);
    for (const { tree } of sides) expect(tree.toJSON()).toEqual(grown(tree));
    await other.close();
  });

  test("name a node that comes to stand elsewhere among its siblings when another goes", async () => {
    const [, y, w, x] = [node("z"), node("y"), node("w"), node("x")];
    const other = await open(`tree-other-${count++}`);
    other.import(doc.export());
    tree.move(x, y);
    // Of two moves into a circle the later one counts, and the other when it is gone.
    const now = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 1_000);
    other.tree("outline").move(y, x);
    now.mockRestore();
    doc.import(other.export({ since: doc.version() }));
    expect(Object.keys(titles(tree.toJSON()))).toEqual(["z", "w", "x"]);
    const heard: unknown[] = [];
    tree.subscribe((_, { nodes }) => heard.push([...nodes]));
    other.tree("outline").delete(y);
    doc.import(other.export({ since: doc.version() }));
    expect(Object.keys(titles(tree.toJSON()))).toEqual(["z", "x", "w"]);
    expect(heard).toEqual([[y, w]]);
    await other.close();
  });

  test("lose a node whose creation was undone with the last that another replica wrote in it", async () => {
    const undo = doc.undoManager();
    const page = doc.transact(() => node("Page"));
    const other = await open(`tree-other-${count++}`);
    other.import(doc.export());
    other.tree("outline").data(page).set("note", "mine");
    doc.import(other.export({ since: doc.version() }));
    undo.undo();
    expect(tree.toJSON()).toEqual([{ id: page, data: { note: "mine" }, children: [] }]);
    const heard: unknown[] = [];
    tree.subscribe((nodes, change) => heard.push([nodes, [...change.nodes]]));
    tree.data(page).delete("note");
    expect(heard).toEqual([[[], [page]]]);
    expect([tree.has(page), tree.toJSON()]).toEqual([false, []]);
    await other.close();
  });

  test("of any depth are read without recursion", () => {
    let parent: string | null = null;
    doc.transact(() => { for (let i = 0; i < 2_000; i += 1) parent = tree.create(parent); });
    let depth = 0;
    for (let nodes = tree.toJSON(); nodes.length > 0; nodes = (nodes[0] as TreeNode).children) depth += 1;
    expect(depth).toBe(33);
    expect(JSON.stringify(tree.toJSON()).match(/"id"/g)).toHaveLength(2_000);
    tree.delete(tree.children()[0] as string);
    expect(tree.toJSON()).toEqual([]);
  });

  test("refuse what is no id", () => {
    for (const wrong of ["x", "1:y", ""]) {
      expect(() => tree.data(wrong)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
    }
    expect(() => tree.create(null, 1)).toThrow(expect.objectContaining({ code: "OUT_OF_RANGE" }));
    expect(() => tree.create(5 as never)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
    expect(tree.has("0000000000000001:1")).toBe(false);
  });
});

test("two who move one node at the same time have moved it once", async () => {
  const [a, b, c] = [node("a"), node("b"), node("c")];
  const other = await open(`tree-other-${count++}`);
  other.import(doc.export());
  tree.move(c, a);
  other.tree("outline").move(c, b);
  other.import(doc.export({ since: other.version() }));
  doc.import(other.export({ since: doc.version() }));
  expect(other.toJSON()).toEqual(doc.toJSON());
  expect([...tree.children(a), ...tree.children(b)]).toEqual([c]);
  await other.close();
});
