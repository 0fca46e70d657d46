/** Reads the content of a Driftwood document together with its dots. It takes no snapshots of maps or lists, so it also works in a draft. */
import type { Handle } from "../core.js";
import { isHiddenRoot } from "../hidden-roots.js";
import type { AnyNode } from "../node.js";
import type { Session } from "../session.js";
import type { Attributes, Container, DeltaInsert, DocList, DocMap, DocText, Value } from "../types.js";

/** The kinds of container that an import writes. */
export type Target = DocMap | DocList | DocText;

export interface Dot {
  readonly replica: string;
  readonly seq: number;
}

/** A code point, several with consecutive dots, or an embed. */
export interface Character extends Dot {
  readonly insert: DeltaInsert["insert"];
  readonly marks: Attributes;
  readonly offset: number;
}

/** Exactly one of the two fields is set. */
export interface StoredItem {
  readonly container?: Container;
  readonly value?: Value;
}

export const NO_MARKS: Attributes = Object.freeze({});

export const widthOf = (insert: unknown): number => (typeof insert === "string" ? insert.length : 1);

const nodeOf = (container: Container): AnyNode => container as unknown as AnyNode;

export function rootsOf(session: Session): Map<string, Container> {
  const [flat, roots] = [session.ask((raw) => raw.roots()), new Map<string, Container>()];
  for (let i = 0; i < flat.length; i += 2)
    if (!isHiddenRoot(flat[i])) roots.set(flat[i] as string, session.container(flat[i + 1] as Handle));
  return roots;
}

export function itemAt(container: DocMap | DocList, step: string | number): StoredItem | undefined {
  const { session, handle } = nodeOf(container);
  const entry = session.ask((raw) =>
    typeof step === "string" ? raw.mapEntry(handle, step) : raw.listEntry(handle, step),
  );
  return entry && (entry[0] < 0 ? { value: entry[1] as Value } : { container: session.container(entry[1] as Handle) });
}

/** An item as plain data, for a report. */
export function plainItem({ container, value }: StoredItem = {}): unknown {
  if (container?.kind === "map")
    return Object.fromEntries(container.keys().map((key) => [key, plainItem(itemAt(container, key))]));
  if (container?.kind === "list")
    return Array.from({ length: container.length }, (_, i) => plainItem(itemAt(container, i)));
  return container?.kind === "text" ? container.toDelta() : container ? `a ${container.kind}` : value;
}

/** The concurrent values of a key, starting with the visible one. */
export function valuesAt(map: DocMap, key: string): (Dot & { readonly value: Value })[] {
  const values = map.conflicts(key).filter(({ kind }) => kind === undefined);
  return values.map(({ replica, id, value }) => ({ replica, seq: Number(id.split(":")[1]), value }));
}

/** Sets a key under a new dot even if it has that value, because the ledger links each Yjs item to a dot of its own. */
export function setAnew(map: DocMap, key: string, value: Value): void {
  const [before] = valuesAt(map, key);
  map.set(key, value);
  const [after] = before ? valuesAt(map, key) : [];
  if (!after || after.replica !== before?.replica || after.seq !== before.seq) return;
  map.delete(key);
  map.set(key, value);
}

export function elementDot(list: DocList, index: number): Dot {
  const { session, handle } = nodeOf(list);
  // A cursor is a flag byte, a little-endian replica ID, the sequence number as a varint, and an offset.
  const bytes = session.ask((raw) => raw.listCursor(handle, index, true));
  let seq = 0;
  for (let i = 9; i === 9 || bytes[i - 1]! > 127; i += 1) seq += (bytes[i]! & 127) * 128 ** (i - 9);
  return {
    replica: new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(1, true).toString(16).padStart(16, "0"),
    seq,
  };
}

export const elementDots = (list: DocList): Dot[] =>
  Array.from({ length: list.length }, (_, index) => elementDot(list, index));

/** `joins` says whether a code point may share an entry with the previous one. */
export function charactersOf(text: DocText, joins?: (dot: Dot) => boolean): Character[] {
  const { session, handle } = nodeOf(text);
  const runs = session.ask((raw) => raw.textDots(handle));
  const characters: Character[] = [];
  let [run, used, offset] = [0, 0, 0];
  for (const { insert: part, attributes: marks = NO_MARKS } of text.toDelta()) {
    const [start, first] = [offset, characters.length];
    for (const insert of typeof part === "string" ? part : [part]) {
      while (used === runs[run + 3]) [run, used] = [run + 5, 0];
      const character = {
        replica: runs[run + 1] as string,
        seq: (runs[run + 2] as number) + used,
        insert,
        marks,
        offset,
      };
      if (offset === start || used === 0 || !joins?.(character)) characters.push(character);
      used += 1;
      offset += widthOf(insert);
    }
    if (!joins || typeof part !== "string") continue;
    for (let i = first; i < characters.length; i += 1)
      characters[i] = {
        ...characters[i]!,
        insert: part.slice(characters[i]!.offset - start, (characters[i + 1]?.offset ?? offset) - start),
      };
  }
  return characters;
}

/** The dots in a container, at any depth. `undefined` stands for a kind of container that no import writes. */
export function dotsIn(container: Container | undefined): (Dot | undefined)[] {
  if (container?.kind === "map")
    return container
      .keys()
      .flatMap((key) => [...valuesAt(container, key), ...dotsIn(itemAt(container, key)?.container)]);
  if (container?.kind === "list")
    return elementDots(container).flatMap((dot, index) => [dot, ...dotsIn(itemAt(container, index)?.container)]);
  if (container?.kind === "text") return charactersOf(container);
  return container ? [undefined] : [];
}

export const allDots = (session: Session): Dot[] =>
  [...rootsOf(session).values()].flatMap(dotsIn).filter((dot) => dot !== undefined);

/** `characters` must be in order. */
export function deleteCharacters(text: DocText, characters: readonly Character[]): void {
  for (let i = characters.length - 1; i >= 0; i -= 1) {
    const end = characters[i]!.offset + widthOf(characters[i]!.insert);
    while (i > 0 && characters[i - 1]!.offset + widthOf(characters[i - 1]!.insert) === characters[i]!.offset) i -= 1;
    text.delete(characters[i]!.offset, end - characters[i]!.offset);
  }
}

/** Whether these are the marks of the line break that ends a block of a page. */
export const endsBlock = ({ block }: Attributes = NO_MARKS): boolean =>
  typeof block === "object" && block !== null && "ids" in block;

export function insertContainer(list: DocList, index: number, kind: Target["kind"]): Target {
  return kind === "map" ? list.insertMap(index) : kind === "list" ? list.insertList(index) : list.insertText(index);
}

/** Creates a container without content. Only a write creates one. */
export function createEmpty(container: Target): void {
  if (container.kind === "map") {
    container.set("", null);
    container.delete("");
  } else {
    container.insert(0, " ");
    container.delete(0, 1);
  }
}
