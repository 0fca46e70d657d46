/** Converts Yjs relative positions to cursors. */
import type * as Y from "yjs";

import { DriftwoodError } from "../error.js";
import type { Session } from "../session.js";
import type { Container, DocText } from "../types.js";
import type { Id, IdRange } from "./ids.js";
import { Ledger } from "./ledger.js";
import { partsOf, type Piece, rangeOf, type Shared, type Source } from "./source.js";
import { charactersOf, elementDots, itemAt, rootsOf, widthOf } from "./target.js";
import type { YjsCursor } from "./types.js";

/** For a page, the function that turns a text offset into a ProseMirror position. */
type PageLookup = (shared: Shared) => false | ((text: DocText, offset: number) => number);
type Route = [step: string | number, piece: Piece][];

/** A gap beside the item `id`, or at an end of the type `id`. Without an ID, it is at an end of the root. */
interface Gap {
  readonly id: Id | undefined;
  readonly isInside: boolean;
  readonly looksRight: boolean;
}

export function convertPosition(
  session: Session,
  source: Source,
  position: object,
  pageAt: PageLookup,
): YjsCursor | undefined {
  const { item, type, tname, assoc = 0 } = Object(position) as Partial<Y.RelativePosition>;
  const anchor = item ?? type;
  if (anchor ? !Number.isInteger(anchor.client) || !Number.isInteger(anchor.clock) : typeof tname !== "string") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "expected a Y.RelativePosition or its JSON; decode bytes with Y.decodeRelativePosition",
    );
  }
  const gap: Gap = {
    id: anchor ? source.clients.id(anchor.client, anchor.clock) : undefined,
    isInside: !item,
    looksRight: assoc >= 0,
  };
  const ledger = new Ledger(session, source.clients);
  for (const [name, root] of source.roots) {
    const route = gap.id === undefined ? name === tname && [] : routeTo(root, gap.id);
    if (!route) continue;
    let [shared, container] = [root, rootsOf(session).get(name)];
    for (const [step, piece] of item ? route.slice(0, -1) : route) {
      if (pageAt(shared)) break;
      if (piece.type !== "shared") return undefined;
      [shared, container] = [piece.shared, childOf(ledger, container, step, piece.id)];
    }
    return cursorIn(ledger, shared, container, gap, pageAt(shared));
  }
  return undefined;
}

function routeTo(shared: Shared, id: Id): Route | undefined {
  for (const [step, piece] of partsOf(shared)) {
    const rest =
      piece.id <= id && id < piece.id + piece.length ? [] : piece.type === "shared" && routeTo(piece.shared, id);
    if (rest) return [[step, piece], ...rest];
  }
  return undefined;
}

function childOf(ledger: Ledger, parent: Container | undefined, step: string | number, id: Id): Container | undefined {
  if (parent?.kind === "map") return itemAt(parent, String(step))?.container;
  if (parent?.kind !== "list") return undefined;
  const index = elementDots(parent).findIndex((dot) => ledger.idAt(dot) === id);
  return index < 0 ? undefined : itemAt(parent, index)?.container;
}

function cursorIn(
  ledger: Ledger,
  shared: Shared,
  container: Container | undefined,
  gap: Gap,
  page: ReturnType<PageLookup>,
): YjsCursor | undefined {
  if (container?.kind !== "text" && container?.kind !== "list") return undefined;
  const { looksRight } = gap;
  const offsets = new Map(
    container.kind === "text"
      ? charactersOf(container).map((character) => [
          ledger.idAt(character),
          character.offset + (looksRight ? 0 : widthOf(character.insert)),
        ])
      : elementDots(container).map((dot, index) => [ledger.idAt(dot), index + Number(!looksRight)]),
  );
  const [ranges, split] = flatten(shared, gap, page !== false);
  const candidates = (looksRight ? ranges.slice(split) : ranges.slice(0, split)).flatMap((range) =>
    ledger.written.idsIn(range),
  );
  const nearest = (looksRight ? candidates : candidates.reverse()).find((id) => offsets.has(id));
  const offset = nearest === undefined ? (looksRight ? container.length : 0) : offsets.get(nearest)!;
  return {
    container,
    cursor: container.cursor(offset, looksRight ? "right" : "left"),
    ...(page && { position: page(container as DocText, offset) }),
  };
}

/** The IDs in stored order, and the index of the gap among them. A block's ID follows its content, because it names the line break. */
function flatten(root: Shared, { id, isInside, looksRight }: Gap, isPage: boolean): [IdRange[], number] {
  const ranges: IdRange[] = [];
  let split: number | undefined;
  const visit = ({ pieces }: Shared): void => {
    for (const piece of pieces) {
      const [[start, end], first] = [rangeOf(piece), ranges.length];
      if (isPage && piece.type === "shared") visit(piece.shared);
      if (id === undefined || id < start || id >= end) ranges.push([start, end]);
      else if (piece.type === "shared") {
        ranges.push([start, end]);
        split = isInside === looksRight ? ranges.length - Number(isInside) : first;
      } else {
        const cut = id + Number(!looksRight);
        split = ranges.push([start, cut], [cut, end]) - 1;
      }
    }
  };
  visit(root);
  return [ranges, split ?? (looksRight ? ranges.length : 0)];
}
