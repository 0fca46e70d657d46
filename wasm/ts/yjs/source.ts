/**
 * Copies a Yjs document into a plain tree that keeps each item's ID. No other module of the import reads the internals of Yjs 13.
 *
 * It leaves the document unchanged, and avoids `instanceof`, because a process often has two copies of Yjs.
 */
import type * as Y from "yjs";

import { DriftwoodError } from "../error.js";
import { Clients, type Id, type IdRange, IdSet } from "./ids.js";
import type { YjsPath } from "./types.js";

export type Content =
  | { readonly type: "deleted" }
  | { readonly type: "string"; readonly text: string }
  | { readonly type: "value" | "embed"; readonly value: unknown }
  | { readonly type: "format"; readonly key: string; readonly value: unknown }
  | { readonly type: "shared"; readonly shared: Shared }
  | { readonly type: "unsupported"; readonly reason: string };

/** Only strings and deleted items have a length above 1. */
export type Piece = Content & { readonly id: Id; readonly length: number };

/** A key of a map, or an attribute. */
export interface Entry {
  readonly live: Piece | undefined;
  /** The deleted values, latest first. */
  readonly earlier: readonly IdRange[];
}

/** A shared type. */
export interface Shared {
  /** Yjs does not store the type of a root, so that of an empty one can be unknown. */
  readonly kind: "map" | "list" | "text" | "xml" | undefined;
  readonly nodeName: string | undefined;
  readonly pieces: readonly Piece[];
  readonly entries: ReadonlyMap<string, Entry>;
}

export interface Source {
  readonly clients: Clients;
  readonly roots: ReadonlyMap<string, Shared>;
  /** All IDs, including the deleted ones. */
  readonly known: IdSet;
  readonly deleted: IdSet;
  /** Whether Yjs holds back updates whose predecessors it lacks. */
  readonly hasPending: boolean;
}

type YType = Pick<Y.AbstractType<unknown>, "_start" | "_map">;

/** The numbers of the kinds of content in the Yjs update format. */
const [STRING, EMBED, FORMAT, TYPE, SUBDOCUMENT] = [4, 5, 6, 7, 9];
/** Bounds the recursion. It is deeper than a document can store. */
const DEPTH_MAX = 200;

export function readSource(ydoc: Y.Doc): Source {
  // A document of Yjs 14 has the same store, but one class for all types, and no `getMap`.
  if (!(ydoc?.share instanceof Map) || !(ydoc.store?.clients instanceof Map) || typeof ydoc.getMap !== "function") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "expected a Y.Doc of Yjs 13, not an update or a document of Yjs 14; load the update into one with Y.applyUpdate",
    );
  }
  const clients = new Clients();
  const [known, deleted]: [IdRange[], IdRange[]] = [[], []];
  for (const [client, structs] of sorted(ydoc.store.clients)) {
    for (const struct of structs) {
      const start = clients.id(client, struct.id.clock);
      known.push([start, start + struct.length]);
      if (struct.deleted) deleted.push(known.at(-1)!);
    }
  }
  const roots = new Map(sorted(ydoc.share).map(([name, type]) => [name, readShared(type, clients, 0)]));
  return {
    clients,
    roots,
    known: new IdSet(known),
    deleted: new IdSet(deleted),
    hasPending: Boolean(ydoc.store.pendingStructs ?? ydoc.store.pendingDs),
  };
}

/** The order of a Yjs map depends on the order in which updates arrived. */
const sorted = <K, V>(map: ReadonlyMap<K, V>): [K, V][] => [...map].sort(([a], [b]) => (a < b ? -1 : 1));

export const rangeOf = ({ id, length }: Piece): IdRange => [id, id + length];

function readShared(type: YType, clients: Clients, depth: number): Shared {
  const pieces: Piece[] = [];
  for (let item = type._start; item; item = item.right)
    for (const piece of readItem(item, clients, depth)) pieces.push(piece);
  const entries = new Map<string, Entry>();
  for (const [key, last] of sorted(type._map)) {
    const earlier: IdRange[] = [];
    for (let item = last.deleted ? last : last.left; item; item = item.left)
      earlier.push(rangeOf(readItem(item, clients, depth)[0]!));
    entries.set(key, { live: last.deleted ? undefined : readItem(last, clients, depth).at(-1), earlier });
  }
  return {
    kind: declaredKind(type) ?? inferredKind(pieces, entries),
    nodeName: (type as Partial<Y.XmlElement>).nodeName,
    pieces,
    entries,
  };
}

/** Yjs 14 encodes all nested types as XML. In Yjs 13, XML holds only types, and a fragment has no keys. */
function nestedContent(shared: Shared): Content {
  const { kind, nodeName, pieces, entries } = shared;
  const holdsValues = pieces.some(({ type }) => ["string", "embed", "value"].includes(type));
  return kind === "xml" && (holdsValues || (nodeName === undefined && entries.size > 0))
    ? {
        type: "unsupported",
        reason: "this type has the layout of Yjs 14, and was left out; copy its content into types of Yjs 13",
      }
    : { type: "shared", shared };
}

function declaredKind(type: YType): Shared["kind"] {
  if ("toDelta" in type) return "text";
  if ("createTreeWalker" in type) return "xml";
  if ("toArray" in type) return "list";
  return "keys" in type ? "map" : undefined;
}

function inferredKind(pieces: readonly Piece[], entries: Shared["entries"]): Shared["kind"] {
  const live = pieces.filter(({ type }) => type !== "deleted");
  if (live.length === 0) return entries.size > 0 ? "map" : undefined;
  if (live.some(({ type }) => type === "string" || type === "embed" || type === "format")) return "text";
  const isXml =
    live.every(({ type }) => type === "shared") &&
    live.some((piece) => piece.type === "shared" && piece.shared.nodeName !== undefined);
  return isXml ? "xml" : "list";
}

function readItem(
  { id: { client, clock }, length, deleted, content }: Y.Item,
  clients: Clients,
  depth: number,
): Piece[] {
  const id = clients.id(client, clock);
  const one = (part: Content): Piece[] => [{ id, length, ...part }];
  if (deleted) return one({ type: "deleted" });
  switch (content.getRef()) {
    case STRING:
      // Yjs makes the same replacement when it encodes the text.
      return one({ type: "string", text: (content as Y.ContentString).str.replace(/[\ud800-\udfff]/gu, "\ufffd") });
    case EMBED:
      return one({ type: "embed", value: (content as Y.ContentEmbed).embed });
    case FORMAT:
      return one({ type: "format", key: (content as Y.ContentFormat).key, value: (content as Y.ContentFormat).value });
    case TYPE:
      if (depth >= DEPTH_MAX)
        return one({ type: "unsupported", reason: `this type is nested deeper than ${DEPTH_MAX} levels` });
      return one(nestedContent(readShared((content as Y.ContentType).type, clients, depth + 1)));
    case SUBDOCUMENT:
      return one({
        type: "unsupported",
        reason: `the subdocument "${(content as Y.ContentDoc).doc.guid}" was left out; import it as a document of its own`,
      });
    default:
      return content.getContent().map((value: unknown, i): Piece => ({ id: id + i, length: 1, type: "value", value }));
  }
}

/** The pieces of a type and the live values of its keys, each with its key or its index among the live pieces. */
export function* partsOf({ pieces, entries }: Shared): Generator<[step: string | number, piece: Piece]> {
  let index = 0;
  for (const piece of pieces) yield [piece.type === "deleted" ? index : index++, piece];
  for (const [key, { live }] of entries) if (live) yield [key, live];
}

/** Visits the live types at any depth. */
export function eachShared({ roots }: Source, visit: (shared: Shared, path: YjsPath) => void): void {
  const descend = (shared: Shared, path: YjsPath): void => {
    visit(shared, path);
    for (const [step, piece] of partsOf(shared)) if (piece.type === "shared") descend(piece.shared, [...path, step]);
  };
  for (const [name, root] of roots) descend(root, [name]);
}

/** A piece as plain data, for a report. */
export function plainValue(piece: Piece): unknown {
  if (piece.type === "string") return piece.text;
  if (piece.type !== "shared") return piece.type === "value" || piece.type === "embed" ? piece.value : undefined;
  const { kind, pieces } = piece.shared;
  if (kind === "map" || (kind === "xml" && pieces.length === 0))
    return Object.fromEntries([...partsOf(piece.shared)].map(([key, part]) => [key, plainValue(part)]));
  const parts = pieces.map(plainValue).filter((part) => part !== undefined);
  return kind === "text" && parts.every((part) => typeof part === "string") ? parts.join("") : parts;
}

/** The live items of a piece, at any depth. */
export const rangesIn = (piece: Piece): IdRange[] =>
  piece.type === "deleted"
    ? []
    : [
        rangeOf(piece),
        ...(piece.type === "shared" ? [...partsOf(piece.shared)].flatMap(([, part]) => rangesIn(part)) : []),
      ];

/** Whether a piece is an embed, or an element with only attributes, such as a picture. */
export const isLeaf = (piece: Piece): boolean =>
  piece.type === "shared"
    ? piece.shared.kind === "xml" && piece.shared.pieces.length === 0 && piece.shared.entries.size > 0
    : piece.type === "embed";

export interface Letter {
  readonly id: Id;
  readonly text: string;
}

export function lettersOf(piece: Piece): Letter[] {
  if (piece.type !== "string") return [];
  return Array.from(piece.text.matchAll(/./gsu), ({ 0: text, index }) => ({ id: piece.id + index, text }));
}
