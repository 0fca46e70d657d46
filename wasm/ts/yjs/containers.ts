/** Merges the roots, maps and arrays of a Yjs document into containers. An item is written once, and deleted by the dot that holds it. */
import { DriftwoodError } from "../error.js";
import { isSameStored } from "../same-value.js";
import type { Session } from "../session.js";
import type { DocList, DocMap, DocText, Value } from "../types.js";
import { type Id, IdSet } from "./ids.js";
import { pruneElement, pruneKey } from "./prune.js";
import { checkKey, type Run, unsupported } from "./run.js";
import { Chain, indexInOrder, indexSlots, place } from "./sequence.js";
import { type Entry, partsOf, type Piece, plainValue, rangeOf, type Shared } from "./source.js";
import {
  createEmpty,
  type Dot,
  elementDot,
  elementDots,
  endsBlock,
  insertContainer,
  itemAt,
  plainItem,
  rootsOf,
  type StoredItem,
  type Target,
  setAnew,
  valuesAt,
} from "./target.js";
import { mergeText } from "./text.js";
import type { YjsPath } from "./types.js";

type TargetKind = Target["kind"];
type SharedPiece = Extract<Piece, { type: "shared" }>;

/** For each fragment that is a page, the function that merges it. */
export type PageMergers = ReadonlyMap<Shared, (run: Run, text: DocText) => void>;

/** An element of a `Y.Array`. One that was deleted since the last import has no piece. */
interface Element {
  readonly id: Id;
  readonly index: number;
  readonly piece?: Piece;
}

const DEPTH_MAX = 64;

export class ContainerMerger {
  /** The roots that the import leaves without content. */
  readonly emptyRoots = new Map<string, TargetKind>();
  /** The new items that no import has tried to write. */
  readonly #untried: IdSet;
  /** Values that lost to one which has been deleted since. */
  readonly #displaced = new Set<Id>();

  constructor(
    private readonly run: Run,
    private readonly pages: PageMergers,
  ) {
    this.#untried = run.added.difference(IdSet.union([run.ledger.failed, run.ledger.declined, run.withheld]));
  }

  mergeRoots(session: Session): void {
    const { run } = this;
    const existing = rootsOf(session);
    for (const [name, shared] of run.source.roots) {
      const [root, path] = [existing.get(name), [name]];
      if (shared.kind === undefined && !this.pages.has(shared)) {
        if (root?.kind === "text" && root.toDelta().some(({ attributes }) => endsBlock(attributes)))
          this.#requireUnchanged(shared, path);
        else if (root?.kind === "text" || root?.kind === "list") this.#merge(shared, root, path);
        continue;
      }
      const kind = run.attempt(path, undefined, () =>
        name.startsWith("driftwood:")
          ? unsupported("this name is reserved; rename the root")
          : this.#kindOf(shared, path),
      );
      if (kind === undefined) continue;
      if (root && root.kind !== kind) {
        this.#requireUnchanged(shared, path);
        run.report(path, "CONFLICT", `the document has a ${root.kind} of this name, so the ${kind} was left out`);
        continue;
      }
      this.#merge(shared, session.root(name, kind), path);
      this.emptyRoots.set(name, kind);
    }
    for (const name of rootsOf(session).keys()) this.emptyRoots.delete(name);
  }

  /** The kind of container for a shared type, or `undefined` for XML that is no page. */
  #kindOf(shared: Shared, path: YjsPath): TargetKind | undefined {
    checkKey(String(path.at(-1)));
    if (path.length > DEPTH_MAX)
      throw new DriftwoodError("LIMIT_DEPTH", `this type is nested deeper than ${DEPTH_MAX} levels`);
    if (this.pages.has(shared)) return "text";
    if (shared.kind !== "xml") return shared.kind;
    this.#requireUnchanged(shared, path);
    this.run.report(path, "NO_SCHEMA", "this XML was left out; pass its ProseMirror schema in the option pages");
    return undefined;
  }

  /** An import records all deletions as done, so it must not skip a type that has any. */
  #requireUnchanged(shared: Shared, path: YjsPath): void {
    const ranges = [...shared.pieces.map(rangeOf), ...[...shared.entries.values()].flatMap(({ earlier }) => earlier)];
    if (ranges.some((range) => this.run.removed.within(range).length > 0)) {
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `${JSON.stringify(path)} was imported as a page or as another kind; pass the same pages as before`,
      );
    }
    for (const [, piece] of partsOf(shared)) if (piece.type === "shared") this.#requireUnchanged(piece.shared, path);
  }

  /** Whether a piece has content to write, at any depth. */
  #hasNews(piece: Piece, isInPage = false): boolean {
    if (piece.type !== "shared") return piece.type !== "format" && this.#untried.within(rangeOf(piece)).length > 0;
    const isPage = isInPage || this.pages.has(piece.shared);
    if (
      (piece.shared.kind === "xml" && !isPage) ||
      (this.run.ledger.failed.has(piece.id) && this.run.added.has(piece.id))
    )
      return false;
    const isContent = ([step, part]: [string | number, Piece]): boolean =>
      (piece.shared.kind === "map" || typeof step === "number") &&
      !this.run.ledger.deleted.has(part.type === "shared" ? part.id : undefined);
    return (
      this.#untried.has(piece.id) ||
      [...partsOf(piece.shared)].filter(isContent).some(([, part]) => this.#hasNews(part, isPage))
    );
  }

  /** Whether a piece is withheld, or deleted in an imported state. Yjs drops the edits inside a deleted type, so they are only reported. */
  #isLeftOut(piece: Piece, path: YjsPath): boolean {
    if (!this.run.ledger.deleted.has(piece.id)) return this.run.withheld.has(piece.id);
    if (this.#hasNews(piece))
      this.run.report(
        path,
        "CONFLICT",
        "another Yjs client deleted this, so the edits in it were left out",
        plainValue(piece),
      );
    return true;
  }

  #merge(shared: Shared, target: Target, path: YjsPath): void {
    const [page, { run }] = [this.pages.get(shared), this];
    if (target.kind === "text") return page ? page(run, target) : mergeText(run, shared, target, path);
    if (target.kind === "map" && run.isExact) this.#deleteDifferences(shared, target, path);
    if (target.kind === "map")
      for (const [key, entry] of shared.entries) this.#mergeEntry(entry, target, key, [...path, key]);
    else this.#mergeList(shared, target, path);
    const isMixed =
      target.kind === "map"
        ? shared.pieces.some(({ type }) => type !== "deleted")
        : [...shared.entries.values()].some(({ live }) => live);
    if (isMixed)
      run.report(
        path,
        "UNSUPPORTED",
        `this root was used both as a map and as a sequence, and only the ${target.kind} was imported`,
      );
  }

  #deleteDifferences({ entries }: Shared, map: DocMap, path: YjsPath): void {
    for (const key of map.keys()) {
      const [piece, item] = [entries.get(key)?.live, itemAt(map, key)!];
      const isHeld = item.container ?? this.run.ledger.idAt(valuesAt(map, key)[0]!) === piece?.id;
      if (piece && isHeld && this.#holds(item, piece, [...path, key])) continue;
      map.delete(key);
      this.run.hasChanged = true;
    }
  }

  /** Whether an exact pass can keep an item. XML stays if the import lacks its schema. */
  #holds({ container, value }: StoredItem, piece: Piece, path: YjsPath): boolean {
    const { run } = this;
    if (piece.type !== "shared")
      return (
        !container &&
        isSameStored(
          value,
          run.attempt(path, piece.id, () => this.#valueOf(piece, path)),
        )
      );
    return container?.kind === run.attempt(path, piece.id, () => this.#kindOf(piece.shared, path) ?? "text");
  }

  #mergeEntry({ live, earlier }: Entry, map: DocMap, key: string, path: YjsPath): void {
    const { run } = this;
    const isRemoved = (dot: Dot): boolean => run.removed.has(run.ledger.idAt(dot));
    const piece = live && !this.#isLeftOut(live, path) ? live : undefined;
    const item = itemAt(map, key);
    if (item && !run.isExact && earlier.some((range) => run.removed.within(range).length > 0)) {
      // Types that two Yjs clients created under one key share a container, until a state shows which of them Yjs kept.
      if (item.container?.kind === "map" && piece?.type === "shared" && !run.added.has(piece.id))
        this.#pruneOthers(piece.shared, item.container, isRemoved);
      else if (!item.container) pruneKey(map, key, isRemoved);
      else if (piece?.type !== "shared" || run.added.has(piece.id)) pruneKey(map, key, run.isImported);
      if (!live && map.has(key) && earlier.some((range) => run.removed.idsIn(range).some((id) => run.erased.has(id))))
        run.reportSkippedDeletion(path);
    }
    if (piece?.type === "shared") run.attempt(path, piece.id, () => this.#mergeChild(piece, map, key, path));
    else if (piece)
      run.attempt(path, piece.id, () => this.#mergeValue(piece, map, key, path, item !== undefined && !map.has(key)));
  }

  /** Deletes what another type has left in the map that holds `shared`. */
  #pruneOthers(shared: Shared, map: DocMap, isRemoved: (dot: Dot) => boolean): void {
    for (const key of map.keys()) {
      const [live, container] = [shared.entries.get(key)?.live, itemAt(map, key)?.container];
      const child = live?.type === "shared" ? live.shared : undefined;
      if (!child || container?.kind !== (this.pages.has(child) ? "text" : child.kind)) pruneKey(map, key, isRemoved);
      else if (container?.kind === "map") this.#pruneOthers(child, container, isRemoved);
      if (live && !map.has(key)) this.#displaced.add(live.id);
    }
  }

  #mergeChild(piece: SharedPiece, map: DocMap, key: string, path: YjsPath): void {
    const [{ run }, item] = [this, itemAt(map, key)];
    const kind = this.#kindOf(piece.shared, path);
    if (kind === undefined) return;
    if (item?.container?.kind !== kind) {
      if (!run.added.has(piece.id) && !this.#hasNews(piece)) return;
      if (item) return run.decline(path, undefined, plainValue(piece), plainItem(item));
    }
    run.hasChanged ||= !item;
    this.#merge(piece.shared, map[kind](key), path);
    if (run.added.has(piece.id) && !map.has(key)) createEmpty(map[kind](key));
    if (run.added.has(piece.id) && itemAt(map, key)?.container?.kind !== kind)
      run.reportMismatch(path, plainValue(piece), plainItem(itemAt(map, key)));
    run.wrote(piece.id);
  }

  /** `isSuccessor` says that this pass has deleted the key's imported value. */
  #mergeValue(piece: Piece, map: DocMap, key: string, path: YjsPath, isSuccessor: boolean): void {
    const [{ run }, { ledger, source }, { id }] = [this, this.run, piece];
    if (run.isExact && map.has(key)) return;
    const hasWonAfterAll = ledger.declined.has(id) && (run.isExact || isSuccessor || this.#displaced.has(id));
    if (!hasWonAfterAll && !run.added.has(id)) return;
    const [item, rivals] = [itemAt(map, key), valuesAt(map, key).map((dot) => ledger.idAt(dot))];
    // Of two concurrent values, Yjs keeps that of the higher client ID.
    const wins =
      !ledger.declined.has(id) &&
      !item?.container &&
      rivals.every((rival) => rival !== undefined && source.clients.clientOf(rival) < source.clients.clientOf(id));
    if (!wins && !hasWonAfterAll) {
      if (!item || !isSameStored(item.value, plainValue(piece)))
        return run.decline(path, id, plainValue(piece), plainItem(item));
      run.wrote(id);
      return run.lost(id);
    }
    const value = this.#valueOf(piece, path);
    setAnew(map, key, value);
    for (const rival of rivals) run.lost(rival);
    const [stored] = valuesAt(map, key);
    this.#confirm(id, stored!);
    this.#verify(path, value, stored!.value);
  }

  #valueOf(piece: Piece, path: YjsPath): Value {
    if (piece.type !== "value")
      unsupported(
        piece.type === "unsupported" ? piece.reason : "this is text, but its root was opened as another type",
      );
    if (piece.value === undefined)
      throw new DriftwoodError("INVALID_VALUE", "undefined cannot be stored, and was left out");
    return this.run.withAttachments(path, piece.value) as Value;
  }

  #confirm(id: Id, dot: Dot): void {
    this.run.wrote(id);
    this.run.link(id, dot);
    this.run.hasChanged = true;
  }

  #verify(path: YjsPath, value: Value, stored: Value | undefined): void {
    if (!isSameStored(value, stored)) this.run.reportMismatch(path, value, stored);
  }

  #mergeList(shared: Shared, list: DocList, path: YjsPath): void {
    const { run } = this;
    let count = 0;
    const elements = shared.pieces.flatMap((piece): Element[] =>
      piece.type === "deleted"
        ? run.removed.idsIn(rangeOf(piece)).map((id) => ({ id, index: count }))
        : [{ id: piece.id, index: count++, piece }],
    );
    const live = new Map<Id | undefined, Element>(
      elements
        .filter(({ piece, index }) => piece && !this.#isLeftOut(piece, [...path, index]))
        .map((element) => [element.id, element]),
    );
    const chain = Chain.of<Dot | Element>(elementDots(list), (dot) => run.ledger.idAt(dot as Dot));
    // Appended elements stay at the end, even if their predecessor was moved.
    let tail = elements.length;
    while (run.added.has(elements[tail - 1]?.id)) tail -= 1;
    const holds = ({ piece, index }: Element, _: unknown, at: number): boolean =>
      piece !== undefined && this.#holds(itemAt(list, at)!, piece, [...path, index]);
    const located = run.isExact ? indexInOrder(chain, elements, holds) : indexSlots(chain);
    const last = chain
      .slots()
      .filter(({ id }) => run.source.known.has(id))
      .at(-1);
    if (last && tail > 0 && located.has(elements[tail - 1]!.id))
      elements.splice(tail, 0, { id: last.id!, index: count });
    place(
      run,
      "list",
      elements,
      located,
      () => chain,
      (element) =>
        live.has(element.id) && (run.added.has(element.id) || this.#hasNews(element.piece!)) ? element : undefined,
    );

    let at = 0;
    for (const slot of chain.slots()) {
      const [{ length }, { piece, index = 0 }] = [list, live.get(slot.id) ?? ({} as Partial<Element>)];
      if (slot.isNew) run.attempt([...path, index], slot.id, () => this.#insert(piece!, list, at, [...path, index]));
      else if (run.isExact && located.get(slot.id!) !== slot) list.delete(at);
      else if (run.removed.has(slot.id)) pruneElement(list, at, run.isImported);
      else if (piece?.type === "shared" && located.get(piece.id) === slot) {
        const container = itemAt(list, at)?.container;
        if (container && container.kind === this.#kindOf(piece.shared, [...path, index]))
          this.#merge(piece.shared, container as Target, [...path, index]);
      }
      run.hasChanged ||= list.length !== length;
      at += list.length - length + Number(!slot.isNew);
    }
  }

  #insert(piece: Piece, list: DocList, at: number, path: YjsPath): void {
    if (piece.type !== "shared") {
      const value = this.#valueOf(piece, path);
      list.insert(at, value);
      this.#confirm(piece.id, elementDot(list, at));
      return this.#verify(path, value, itemAt(list, at)?.value);
    }
    const kind = this.#kindOf(piece.shared, path);
    if (kind === undefined) return;
    const child = insertContainer(list, at, kind);
    this.#confirm(piece.id, elementDot(list, at));
    this.#merge(piece.shared, child, path);
  }
}
