/**
 * Makes a map equal to an object. All writes are planned and checked first, because the engine cannot roll back. A container that
 * can hold its new value is edited in place, so that concurrent edits inside it merge.
 */
import { DriftwoodError } from "./error.js";
import { ContainerNode } from "./node.js";
import { isSameValue } from "./same-value.js";
import type { Session } from "./session.js";
import type { Container, DocCounter, DocList, DocMap, DocSet, Item, Value } from "./types.js";

export type Fields = Readonly<Record<string, unknown>>;

/** A write that is planned but not made yet. */
export type Step = () => unknown;

/** The engine's limit on nested containers. */
const DEPTH_MAX = 64;
/** The number of elements that one call inserts, because each is an argument. */
const INSERT_MAX = 10_000;

export function isFields(value: unknown): value is Fields {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** An own property. A field may be named like a member of `Object.prototype`. */
export function own<T>(object: Readonly<Record<string, T>>, key: string): T | undefined {
  return Object.hasOwn(object, key) ? object[key] : undefined;
}

export function planSet(set: DocSet, before: readonly Value[], after: readonly Value[]): Step[] {
  const without = (values: readonly Value[], others: readonly Value[]): Value[] => {
    const identical = new Set(others);
    return values.filter((value) => !identical.has(value) && !(typeof value === "object" && others.some((other) => isSameValue(value, other))));
  };
  return [...without(before, after).map((value) => () => set.delete(value)), ...without(after, before).map((value) => () => set.add(value))];
}

export function planCounter(counter: DocCounter, key: string, amount: number): Step[] {
  if (!Number.isSafeInteger(amount)) throw new DriftwoodError("INVALID_VALUE", `the field "${key}" is a counter, so it must be an integer`);
  return [() => counter.add(amount)];
}

export class Assignment {
  /** Each step returns its `Write`. */
  readonly steps: Step[] = [];

  constructor(private readonly session: Session) {}

  /** `depth` is the number of levels at which an object becomes a child map. */
  map(map: DocMap, before: Fields, after: Fields, depth: number): void {
    for (const [key, value] of Object.entries(after)) {
      const old = own(before, key);
      if (value === undefined || isSameValue(old, value)) continue;
      const current = old === undefined ? undefined : containerAt(map, key, old);
      if (current && this.#container(current, key, old, value, depth - 1)) continue;
      // A stored object stays a value. Two devices that converted it at the same time would each write every field.
      if (depth > 0 && isFields(value) && !isFields(old)) this.#childMap(map, key, old, value, depth - 1);
      else this.#write(key, value, () => map.set(key, value as Value));
    }
    // Deletions go last. A deleted element that is visible only for its content disappears once it is empty.
    for (const key of Object.keys(before)) if (own(after, key) === undefined) this.steps.push(() => map.delete(key));
  }

  #childMap(map: DocMap, key: string, old: unknown, fields: Fields, depth: number): void {
    if (map.path().length >= DEPTH_MAX) throw new DriftwoodError("LIMIT_DEPTH", `containers can be nested at most ${DEPTH_MAX} deep`);
    this.#check(key, null);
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
      // A text has no limit on its length, so only its characters are checked.
      this.#write("", /[\ud800-\udfff]/u.exec(after)?.[0] ?? null, () => container.update(after));
    } else if (container.kind === "counter" && typeof after === "number") {
      add(planCounter(container, key, after - (before as number)));
    } else if (!Array.isArray(after)) {
      return false;
    } else if (container.kind === "list") {
      this.#list(container as DocList, key, before as Value[], after as Value[]);
    } else if (container.kind === "set") {
      for (const value of after) this.#check("", value);
      add(planSet(container as DocSet, before as Value[], after as Value[]));
    } else if (container.kind === "tree") {
      throw new DriftwoodError("WRONG_KIND", `the key "${key}" holds a tree, which assign() cannot change; edit the tree itself`);
    } else {
      return false;
    }
    return true;
  }

  /** Keeps the equal elements at both ends, and pairs the others in order. */
  #list(list: DocList, key: string, before: readonly Value[], after: readonly Value[]): void {
    let [start, oldEnd, newEnd] = [0, before.length, after.length];
    while (start < oldEnd && start < newEnd && isSameValue(before[start], after[start])) start += 1;
    while (start < oldEnd && start < newEnd && isSameValue(before[oldEnd - 1], after[newEnd - 1])) [oldEnd, newEnd] = [oldEnd - 1, newEnd - 1];
    const paired = Math.min(oldEnd, newEnd);
    for (let at = start; at < paired; at++) {
      if (isSameValue(before[at], after[at])) continue;
      const current = asContainer(list.get(at));
      if (current && this.#container(current, key, before[at], after[at], 0)) continue;
      this.#write("", after[at], () => list.insert(at, after[at] as Value));
      this.steps.push(() => list.delete(at + 1));
    }
    if (oldEnd > paired) this.steps.push(() => list.delete(paired, oldEnd - paired));
    for (let at = paired; at < newEnd; at += INSERT_MAX) {
      const values = after.slice(at, Math.min(at + INSERT_MAX, newEnd));
      for (const value of values) this.#check("", value);
      this.steps.push(() => list.insert(at, ...values));
    }
  }

  #write(key: string, value: unknown, step: Step): void {
    this.#check(key, value);
    this.steps.push(step);
  }

  #check(key: string, value: unknown): void {
    const isShort = (text: string): boolean => text.length <= 256 && !/[\ud800-\udfff]/.test(text);
    const isScalar = value === null || typeof value === "number" || typeof value === "boolean" || (typeof value === "string" && isShort(value));
    if (!isScalar || !isShort(key)) this.session.ask((raw) => raw.checkEntry(key, value));
  }
}

const asContainer = (item: Item | undefined): Container | undefined => (item instanceof ContainerNode ? (item as unknown as Container) : undefined);

/** `shown` is the key's content. No container shows `null` or a boolean. */
function containerAt(map: DocMap, key: string, shown: unknown): Container | undefined {
  return shown === null || typeof shown === "boolean" ? undefined : asContainer(map.get(key));
}
