/** Plain copies that are kept only from `observe` must equal `toJSON()`, whatever happens to the document. */
import { open, type Container, type Doc, type Kind, type ObservedChange } from "driftwood-sync";
import { expect, test } from "vitest";

import { dice } from "./dice.js";
import { seedRandomness } from "./seeded.js";

const SEEDS = Number(process.env["OBSERVE_SEEDS"] ?? (process.env["DRIFTWOOD_FULL_SCALE"] ? 2000 : 40));
const STEPS = 80;
const KINDS: Kind[] = ["map", "list", "text", "set", "counter", "tree"];
const KEYS = ["a", "b", "c"];

type Random = (n: number) => number;
type Node = { id: string; data: object; children: Node[] };

/** The siblings among which a node is, and its index. */
function locate(nodes: Node[], id: unknown): [Node[], number] | undefined {
  const index = nodes.findIndex((node) => node.id === id);
  return index >= 0 ? [nodes, index] : nodes.map(({ children }) => locate(children, id)).find(Boolean);
}

function nodeOf(tree: Node[], id: unknown): Node {
  const [siblings, index] = locate(tree, id)!;
  return siblings[index]!;
}

function detach(tree: Node[], id: unknown): Node | undefined {
  const found = locate(tree, id);
  return found?.[0].splice(found[1], 1)[0];
}

/** Returns `value` with a change applied at `path`. An array with a string step is a tree. */
function applied(value, change: ObservedChange, [step, ...rest]: readonly (string | number)[] = change.path) {
  const isTree = Array.isArray(value) && typeof step === "string";
  if (step === undefined) {
    if (change.type === "set") return structuredClone(change.value);
    if (change.type === "text")
      return value.slice(0, change.at) + change.inserted + value.slice(change.at + change.deleted);
    if (change.type === "splice") value.splice(change.at, change.deleted, ...structuredClone(change.inserted));
    else expect([change.type, typeof value]).toEqual(["marks", "string"]);
  } else if (rest.length === 0 && change.type === "move") {
    const node = detach(value, step) ?? { id: step as string, data: {}, children: [] };
    const siblings: Node[] = change.parent === null ? value : nodeOf(value, change.parent).children;
    const after = siblings.findIndex(({ id }) => id === change.after);
    expect(after >= 0).toBe(change.after !== null);
    siblings.splice(after + 1, 0, node);
  } else if (rest.length === 0 && change.type === "delete") {
    if (isTree) detach(value, step);
    else delete value[step];
  } else if (isTree) {
    applied(nodeOf(value, step).data, change, rest);
  } else {
    value[step] = applied(value[step], change, rest);
  }
  return value;
}

const childOf = (parent, key: string | number, kind: Kind): Container =>
  parent[kind === "set" && "kind" in parent ? "setOf" : kind](key);
const nodesOf = (tree: Container & { kind: "tree" }, parent: string | null = null): string[] =>
  tree.children(parent).flatMap((id) => [id, ...nodesOf(tree, id)]);

/** Walks down from a root, into containers that may or may not exist. */
function pick(doc: Doc, random: Random): Container {
  const kind = KINDS[random(6)]!;
  let container = childOf(doc, random(12) > 0 ? kind : "shared", kind);
  for (let depth = 0; depth < 3 && random(2) > 0; depth++) {
    let child: unknown;
    if (container.kind === "map")
      child = random(3) > 0 ? container.get(KEYS[random(3)]!) : childOf(container, KEYS[random(3)]!, KINDS[random(6)]!);
    else if (container.kind === "list") child = container.get(random(container.length + 1));
    else if (container.kind === "tree") child = nodesOf(container).map(container.data.bind(container))[random(4)];
    if (typeof (child as Container | undefined)?.observe !== "function") break;
    container = child as Container;
  }
  return container;
}

function edit(container, random: Random): void {
  const [key, kind, value] = [
    KEYS[random(3)],
    KINDS[random(6)]!,
    [random(9), "v", { n: [random(3)] }, null][random(4)],
  ];
  const remove = random(8) === 0 ? "erase" : "delete";
  const length: number = container.length ?? 0;
  const at = random(length + 1);
  const count = Math.min(random(3), length - at);
  const nodes = container.kind === "tree" ? nodesOf(container) : [];
  const [node, other] = [0, 1].map(() => nodes[random(nodes.length + 1)] ?? null);
  const actions: Record<Kind, (() => unknown)[]> = {
    map: [
      () => container.set(key, value),
      () => container[remove](key),
      () => container.create(key, kind),
      () =>
        container.assign({ ...container.toJSON(), a: value, [key!]: { a: random(3), b: "x" } }, { depth: random(2) }),
    ],
    list: [
      () => container.insert(at, value, random(9)),
      () => container.insertMaps(at, [{ a: value, b: "text" }, {}], { depth: random(2), texts: ["b"] }),
      () => container[remove](at, count),
      () => container.move(at, random(length + 1)),
      () => edit(container[`insert${kind[0]!.toUpperCase()}${kind.slice(1)}`](at), random),
    ],
    text: [
      () => container.insert(at, ["x", "😀", "word "][random(3)]),
      () => container[remove](at, count),
      () => container.mark(at, at + count, "bold", random(2) > 0 || null),
    ],
    set: [() => container.add(value), () => container[remove](value)],
    counter: [() => container.add(random(5) - 2)],
    tree: [
      () => container.create(node, 0),
      () => container.data(container.create(node)).assign({ a: 1, b: value }),
      () => node && container.move(node, other, 0),
      () => node && container.move(node, other),
      () => node && container[remove](node),
    ],
  };
  const choices = actions[container.kind as Kind];
  try {
    choices[random(choices.length)]!();
  } catch (error) {
    if (
      !["WRONG_KIND", "OUT_OF_RANGE", "SPLIT_SURROGATE", "CYCLE", "DELETED"].includes((error as { code: string }).code)
    )
      throw error;
  }
}

function pull(doc: Doc, from: Doc): void {
  try {
    doc.import(from.export({ since: doc.version() }));
  } catch (error) {
    // An erasure drops tombstones, which only the whole state supplies.
    expect(error).toMatchObject({ message: expect.stringContaining("merge the whole state") });
    doc.import(from.export());
  }
}

test(
  "a copy that follows observe equals the document, for every kind of container, under merges and undo",
  { timeout: 3_600_000 },
  async () => {
    const reached = new Set<string>();
    for (let seed = 1; seed <= SEEDS; seed++) {
      seedRandomness(seed);
      const random = dice(seed);
      const docs = await Promise.all([0, 1, 2].map((index) => open(`observe-${seed}-${index}`)));
      const managers = docs.map((doc) => doc.undoManager({ groupMs: 0 }));
      const copies: { source: Doc | Container; value: unknown }[] = [];
      const failures: unknown[] = [];
      const follow = (source: Doc | Container): void => {
        const copy = { source, value: structuredClone(source.toJSON()) };
        copies.push(copy);
        source.observe(({ origin, undo, changes }) => {
          try {
            for (const change of changes) {
              reached.add(`${undo ?? origin} ${change.type}`);
              copy.value = applied(copy.value, change);
            }
          } catch (error) {
            failures.push([error, changes]);
          }
        });
      };
      // The third document gets its observers late, so it also starts from content that it has only merged.
      docs.slice(0, 2).forEach(follow);
      const act = (depth: number): void => {
        const me = random(3);
        const [doc, manager] = [docs[me]!, managers[me]!];
        const action = random(20);
        if (action < 10) edit(pick(doc, random), random);
        else if (action < 14) pull(doc, docs[(me + 1 + random(2)) % 3]!);
        else if (action < 16) expect(manager.canUndo).toBe(manager.undo());
        else if (action < 17) expect(manager.canRedo).toBe(manager.redo());
        else if (action < 18) follow(random(4) > 0 ? pick(doc, random) : doc);
        else if (depth < 2) {
          const container = pick(doc, random);
          doc.transact(
            () => {
              for (let left = random(9); left > 0; left--) {
                if (random(2) > 0) edit(container, random);
                else act(depth + 1);
              }
            },
            { tag: [undefined, depth][random(2)] },
          );
        }
      };
      for (let step = 0; step < STEPS; step++) {
        act(0);
        if (random(8) === 0) await Promise.resolve();
        expect(failures, `seed ${seed}, step ${step}`).toEqual([]);
        // A snapshot changes which events the module sends, so some seeds read none until the end.
        if (seed % 2 === 0 && step < STEPS - 1) continue;
        for (const { source, value } of copies) expect(value, `seed ${seed}, step ${step}`).toEqual(source.toJSON());
      }
      await Promise.all(docs.map((doc) => doc.close()));
    }
    const types = ["set", "delete", "splice", "text", "move"];
    expect([...reached]).toEqual(
      expect.arrayContaining([
        "local marks",
        "remote marks",
        ...["local", "remote", "undo"].flatMap((cause) => types.map((type) => `${cause} ${type}`)),
      ]),
    );
  },
);
