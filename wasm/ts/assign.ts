/**
 * Makes a map equal to an object. All writes are planned and checked first, so that a failure changes nothing. A container that
 * can hold its new value is edited in place, so that concurrent edits inside it merge.
 */
import { diffArrays } from "diff";
import { checkedCharacters } from "./check.js";
import { DriftwoodError } from "./error.js";
import type { MapNode } from "./map.js";
import { ContainerNode } from "./node.js";
import { isSameStored } from "./same-value.js";
import type { Session } from "./session.js";
import type { Container, DocCounter, DocList, DocMap, DocSet, Item, Value } from "./types.js";

export type Fields = Readonly<Record<string, unknown>>;

/** A write that is planned but not made yet. */
export type Step = () => unknown;

/** The engine's limit on nested containers. */
const DEPTH_MAX = 64;
/** The number of elements that one call inserts, because each is an argument. */
const INSERT_MAX = 10_000;
/** Beyond this many differences between two lists, their elements are paired by position. */
const EDITS_MAX = 500;

/** The index of an element in the old list and in the new one. */
type Pair = readonly [before: number, after: number];
type Comparator = (a: unknown, b: unknown) => boolean;

export function isFields(value: unknown): value is Fields {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** An own property. A field may be named like a member of `Object.prototype`. */
export function own<T>(object: Readonly<Record<string, T>>, key: string): T | undefined {
  return Object.hasOwn(object, key) ? object[key] : undefined;
}

/** Throws if the engine would refuse this key or value. */
export function checkEntry(session: Session, key: string, value: unknown): void {
  const isShort = (text: string): boolean => text.length <= 256 && !/[\ud800-\udfff]/.test(text);
  const isScalar =
    value === null ||
    typeof value === "number" ||
    typeof value === "boolean" ||
    (typeof value === "string" && isShort(value));
  if (!isScalar || !isShort(key)) session.ask((raw) => raw.checkEntry(key, value));
}

export function planSet(set: DocSet, before: readonly Value[], after: readonly Value[]): Step[] {
  const without = (values: readonly Value[], others: readonly Value[]): Value[] => {
    const identical = new Set(others);
    return values.filter(
      (value) =>
        !identical.has(value) && !(typeof value === "object" && others.some((other) => isSameStored(value, other))),
    );
  };
  return [
    ...without(before, after).map((value) => () => set.delete(value)),
    ...without(after, before).map((value) => () => set.add(value)),
  ];
}

export function planCounter(counter: DocCounter, key: string, amount: number): Step[] {
  if (!Number.isSafeInteger(amount))
    throw new DriftwoodError("INVALID_VALUE", `the field "${key}" is a counter, so it must be an integer`);
  return [() => counter.add(amount)];
}

export class Assignment {
  /** Each step returns its `Write`. */
  readonly steps: Step[] = [];
  /** Whether the map will equal the assigned object. A set drops repeated elements, and has its own order. */
  isPredictable = true;

  constructor(private readonly session: Session) {}

  /** `depth` is the number of levels at which an object becomes a child map. */
  map(map: DocMap, before: Fields, after: Fields, depth: number): void {
    if (depth <= 0 && this.#fill(map as unknown as MapNode, before, after)) return;
    for (const [key, value] of Object.entries(after)) {
      const old = own(before, key);
      if (value === undefined || isSameStored(old, value)) continue;
      const current = old === undefined ? undefined : containerAt(map, key, old);
      if (current && this.#container(current, key, old, value, depth - 1)) continue;
      // A stored object stays a value. Two devices that converted it at the same time would each write every field.
      if (depth > 0 && isFields(value) && !isFields(old)) this.#childMap(map, key, old, value, depth - 1);
      else this.#write(key, value, () => map.set(key, value as Value));
    }
    // Deletions go last. A deleted element that is visible only for its content disappears once it is empty.
    for (const key of Object.keys(before)) if (own(after, key) === undefined) this.steps.push(() => map.delete(key));
  }

  /** Plans the values of an empty map as one write. Returns `false` for any other map. */
  #fill(map: MapNode, before: Fields, after: Fields): boolean {
    if (map.hasInnerNodes || Object.keys(before).length > 0) return false;
    const [keys, values]: [string[], unknown[]] = [[], []];
    for (const [key, value] of Object.entries(after)) {
      if (value === undefined) continue;
      checkEntry(this.session, key, value);
      keys.push(key);
      values.push(value);
    }
    if (keys.length > 0) this.steps.push(() => map.setAll(keys, values));
    return true;
  }

  #childMap(map: DocMap, key: string, old: unknown, fields: Fields, depth: number): void {
    if (map.path().length >= DEPTH_MAX)
      throw new DriftwoodError("LIMIT_DEPTH", `containers can be nested at most ${DEPTH_MAX} deep`);
    checkEntry(this.session, key, null);
    if (old !== undefined) this.steps.push(() => map.delete(key));
    const [child, planned] = [map.map(key), this.steps.length];
    this.map(child, {}, fields, depth);
    if (this.steps.length === planned) this.steps.push(() => child.assign({}));
  }

  /** Returns `false` if the container cannot hold the value. */
  #container(container: Container, key: string, before: unknown, after: unknown, depth: number): boolean {
    const add = (steps: Step[]): void => steps.forEach((step) => this.steps.push(step));
    if (container.kind === "map" && isFields(after)) {
      this.map(container as DocMap, before as Fields, after, depth);
    } else if (container.kind === "text" && typeof after === "string") {
      checkedCharacters(after, "the text");
      this.steps.push(() => container.update(after));
    } else if (container.kind === "counter" && typeof after === "number") {
      add(planCounter(container, key, after - (before as number)));
    } else if (!Array.isArray(after)) {
      return false;
    } else if (container.kind === "list") {
      this.#list(container as DocList, key, before as Value[], after as Value[]);
    } else if (container.kind === "set") {
      for (const value of after) checkEntry(this.session, "", value);
      this.isPredictable = false;
      add(planSet(container as DocSet, before as Value[], after as Value[]));
    } else if (container.kind === "tree") {
      throw new DriftwoodError(
        "WRONG_KIND",
        `the key "${key}" holds a tree, which assign() and replace() cannot change; edit the tree itself`,
      );
    } else {
      return false;
    }
    return true;
  }

  /** Updates the elements that correspond, and inserts or deletes the others. */
  #list(list: DocList, key: string, stored: readonly Value[], after: readonly Value[]): void {
    const order = this.#reorder(list, stored, after);
    const before = order.map((index) => stored[index] as Value);
    const firstRecord = stored.findIndex(isFields);
    const holdsMaps = firstRecord >= 0 && asContainer(list.get(firstRecord))?.kind === "map";
    const pairs: Pair[] = [];
    pairElements(before, after, [0, 0], [isSameStored, isSimilar], pairs);
    let [old, now] = [0, 0];
    // The list holds the start of `after` followed by the rest of `before`, so each write uses an index of `after`.
    for (const [nextOld, next] of [...pairs, [before.length, after.length] as const]) {
      const index = order[nextOld];
      const current = index !== undefined && !isSameStored(before[nextOld], after[next]) ? list.get(index) : undefined;
      this.#splice(list, now, nextOld - old, after.slice(now, next), holdsMaps);
      const container = asContainer(current);
      if (current !== undefined && !(container && this.#container(container, key, before[nextOld], after[next], 0))) {
        this.#splice(list, next, 1, after.slice(next, next + 1), false);
      }
      [old, now] = [nextOld + 1, next + 1];
    }
  }

  /** Moves the records with an `id` into their new order. Returns the elements' earlier indexes. */
  #reorder(list: DocList, before: readonly Value[], after: readonly Value[]): number[] {
    const [order, indexes] = [before.map((_, index) => index), new Map(before.map((it, index) => [idOf(it), index]))];
    indexes.delete(undefined);
    const wanted = [...new Set(after.flatMap((it) => indexes.get(idOf(it)) ?? []))];
    const sorted = [...wanted];
    sorted.sort((a, b) => a - b);
    const parts = diffArrays(sorted, wanted, { maxEditLength: EDITS_MAX }) ?? [];
    const staying = new Set(parts.flatMap(({ added, removed, value }) => (added || removed ? [] : value)));
    let previous = -1;
    for (const index of wanted) {
      if (!staying.has(index)) {
        const from = order.indexOf(index);
        order.splice(from, 1);
        const to = order.indexOf(previous) + 1;
        order.splice(to, 0, index);
        this.steps.push(() => list.move(from, to));
      }
      previous = index;
    }
    return order;
  }

  /** With `asMaps`, objects become child maps, like their neighbours. */
  #splice(list: DocList, at: number, deleted: number, values: readonly Value[], asMaps: boolean): void {
    for (const value of values) checkEntry(this.session, "", value);
    for (let done = 0; done < values.length; done += INSERT_MAX) {
      const part = values.slice(done, done + INSERT_MAX);
      const areMaps = asMaps && part.every(isFields);
      this.steps.push(() => (areMaps ? list.insertMaps(at + done, part as never[]) : list.insert(at + done, ...part)));
    }
    if (deleted > 0) this.steps.push(() => list.delete(at + values.length, deleted));
  }

  #write(key: string, value: unknown, step: Step): void {
    checkEntry(this.session, key, value);
    this.steps.push(step);
  }
}

const asContainer = (item: Item | undefined): Container | undefined =>
  item instanceof ContainerNode ? (item as unknown as Container) : undefined;

/** `shown` is the key's content. No container shows `null` or a boolean. */
function containerAt(map: DocMap, key: string, shown: unknown): Container | undefined {
  return shown === null || typeof shown === "boolean" ? undefined : asContainer(map.get(key));
}

/** A record's `id`, if that is a string or a number. */
function idOf(value: unknown): string | number | undefined {
  const id = isFields(value) ? own(value, "id") : undefined;
  return typeof id === "string" || typeof id === "number" ? id : undefined;
}

/** Whether two objects look like versions of one record: they have the same `id`, or else share half of their fields. */
function isSimilar(a: unknown, b: unknown): boolean {
  if (!isFields(a) || !isFields(b)) return false;
  if (own(a, "id") !== undefined) return isSameStored(a["id"], own(b, "id"));
  const keys = Object.keys(a);
  return 2 * keys.filter((key) => isSameStored(a[key], own(b, key))).length >= keys.length;
}

/** Adds the pairs that the first comparator finds. The elements between them go to the next comparator, and are finally paired in order. */
function pairElements(
  before: readonly Value[],
  after: readonly Value[],
  [old, now]: Pair,
  [comparator, ...others]: Comparator[],
  pairs: Pair[],
): void {
  if (before.length === 0 || after.length === 0) return;
  if (comparator === undefined) {
    // A record with another ID must not get the concurrent edits of the one that it replaces.
    for (let i = 0; i < Math.min(before.length, after.length); i++)
      if (idOf(before[i]) === undefined || idOf(before[i]) === idOf(after[i])) pairs.push([old + i, now + i]);
    return;
  }
  let [i, j, fromI, fromJ] = [0, 0, 0, 0];
  const pairRest = (toI: number, toJ: number): void =>
    pairElements(before.slice(fromI, toI), after.slice(fromJ, toJ), [old + fromI, now + fromJ], others, pairs);
  for (const { added, removed, count } of diffArrays([...before], [...after], {
    comparator,
    maxEditLength: EDITS_MAX,
  }) ?? []) {
    if (added) j += count;
    else if (removed) i += count;
    else {
      pairRest(i, j);
      for (let n = 0; n < count; n++) pairs.push([old + i++, now + j++]);
      [fromI, fromJ] = [i, j];
    }
  }
  pairRest(before.length, after.length);
}
