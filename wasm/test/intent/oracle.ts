/** Judges a merge from the original page, each author's own result and the merged page. It knows nothing of any binding. */
import type { Node } from "prosemirror-model";

/** Where a character or picture is. Blocks are identified by position. */
interface Place {
  count: number;
  readonly pos: number;
  readonly block: number;
  readonly top: number;
  readonly ancestors: string;
  readonly row: number | undefined;
  readonly column: number | undefined;
  readonly props: Record<string, unknown>;
}

type Places = Map<string, Place>;

function placesOf(doc: Node): Places {
  const places: Places = new Map();
  doc.descendants((node, pos) => {
    if (!node.isLeaf) return;
    const $pos = doc.resolve(pos);
    const path = Array.from({ length: $pos.depth }, (_, depth) => $pos.node(depth + 1));
    const block = node.isBlock ? node : path.pop()!;
    const table = path.findIndex(({ type }) => type.name === "table") + 1;
    Array.from(node.text ?? (node.attrs["src"] as string)).forEach((token, i) => {
      places.set(token, {
        count: (places.get(token)?.count ?? 0) + 1,
        pos: pos + i,
        block: node.isBlock ? pos : $pos.before(),
        top: $pos.index(0),
        ancestors: path.map(({ type }) => type.name).join(),
        row: table ? $pos.index(table) : undefined,
        column: table ? $pos.index(table + 1) : undefined,
        props: {
          type: block.type.name,
          align: block.attrs["align"],
          colour: block.attrs["colour"],
          done: path.at(-1)?.attrs["done"] === true,
        },
      });
    });
  });
  return places;
}

/** The first rule that the merge breaks, if any. */
export function violation(original: Node, results: readonly Node[], mergedDoc: Node): string | undefined {
  const [base, merged, authors] = [placesOf(original), placesOf(mergedDoc), results.map(placesOf)];
  const isDeleted = (token: string): boolean => base.has(token) && authors.some((author) => !author.has(token));
  const share = (places: Places, key: "block" | "top" | "row" | "column", a: string, b: string): boolean =>
    places.get(a)?.[key] === places.get(b)?.[key];
  const mates = (places: Places, key: "block" | "row" | "column", token: string): string[] =>
    [...base.keys()].filter((other) => places.has(other) && share(places, key, token, other));
  const survivors = [...base.keys()].filter((token) => !isDeleted(token));

  // Whatever no one deleted is there exactly once. Deleting a row or column also deletes what is added to it.
  for (const author of [base, ...authors]) {
    for (const [token, { row }] of author) {
      const count = merged.get(token)?.count ?? 0;
      const lostItsCell =
        row !== undefined &&
        [mates(author, "row", token), mates(author, "column", token)].some(
          (all) => all.length > 0 && all.every(isDeleted),
        );
      if (count > (isDeleted(token) ? 0 : 1)) return "doubled or not deleted";
      if (count === 0 && !isDeleted(token) && !lostItsCell) return "lost";
    }
  }

  // Neighbours are split or joined only if someone did so.
  const neighbours = survivors.slice(1).map((token, i) => [survivors[i]!, token] as const);
  const changes = (places: Places, key: "block" | "top", [a, b]: readonly [string, string]): boolean =>
    share(places, key, a, b) !== share(base, key, a, b);
  const joined = neighbours
    .filter((pair) => !share(base, "block", ...pair) && authors.some((author) => changes(author, "block", pair)))
    .map(([, second]) => second);
  for (const pair of neighbours) {
    if (changes(merged, "block", pair) !== authors.some((author) => changes(author, "block", pair)))
      return "wrong split or join";
  }

  for (const author of authors) {
    const others = authors.filter((other) => other !== author);
    const isMoved = (token: string): boolean =>
      others.some((other) => other.get(token)?.ancestors !== base.get(token)!.ancestors);
    const tokens = [...author.keys()].filter((token) => merged.has(token));
    for (const [i, token] of tokens.entries()) {
      const [own, now, previous] = [author.get(token)!, merged.get(token)!, tokens[i - 1]];
      // Content keeps its row and column, and its order.
      if ((own.row === undefined) !== (now.row === undefined)) return "wrong cell";
      for (const other of own.row === undefined ? [] : tokens) {
        if (
          (["row", "column"] as const).some(
            (key) => share(author, key, token, other) !== share(merged, key, token, other),
          )
        )
          return "wrong cell";
      }
      if (previous && merged.get(previous)!.pos > now.pos) return "reordered";
      // A list or quote stays whole, unless someone else lifts or splits a part of it.
      if (
        previous &&
        own.ancestors &&
        share(author, "top", previous, token) &&
        !share(merged, "top", previous, token)
      ) {
        const inside = (other: string): boolean => share(author, "top", token, other);
        const isCut = neighbours.some(
          (pair) => pair.every(inside) && others.some((other) => changes(other, "top", pair)),
        );
        if (!isCut && !survivors.filter(inside).some(isMoved)) return "torn container";
      }
      if (base.has(token)) continue;
      // New text stays in its block. At a concurrent split, either half will do.
      const [before, after] = [mates(author, "block", token), mates(merged, "block", token)];
      if (before.length > 0 ? !before.some((other) => isDeleted(other) || after.includes(other)) : after.length > 0)
        return "wrong block";
      const startsNewItem = before.length === 0 && mergedDoc.resolve(now.block).index() === 0;
      if (startsNewItem && now.props["done"] && !own.props["done"]) return "wrong attribute";
    }
  }

  // A block, identified by its first character, has each property and the nesting that someone gave it, or else the original ones.
  for (const token of survivors) {
    if (mates(base, "block", token)[0] !== token || joined.includes(token)) continue;
    const [old, now, versions] = [base.get(token)!, merged.get(token)!, authors.map((author) => author.get(token)!)];
    const moves = authors.filter((author) =>
      survivors.some((other) => author.get(other)!.ancestors !== base.get(other)!.ancestors),
    );
    if (moves.length < 2 && joined.length === 0 && now.ancestors !== (moves[0] ?? base).get(token)!.ancestors)
      return "wrong nesting";
    for (const name of Object.keys(old.props)) {
      // A block that moves into another item shows that item's tick.
      if (
        name === "done" &&
        results.some(
          (doc, i) => !versions[i]!.ancestors.endsWith("item") || doc.resolve(versions[i]!.block).index() > 0,
        )
      )
        continue;
      const written = versions.map(({ props }) => props[name]).filter((value) => value !== old.props[name]);
      if (!(written.length > 0 ? written : [old.props[name]]).includes(now.props[name])) return "wrong attribute";
    }
  }
  return undefined;
}
