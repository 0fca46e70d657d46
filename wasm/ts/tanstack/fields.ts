/** Turns a change of a row into the smallest writes to a map, so that concurrent changes to other fields, elements and characters merge. */
import { checkEntry, type Fields, isFields, own, planCounter, planSet, type Step } from "../assign.js";
import { checkedCharacters } from "../check.js";
import { DriftwoodError } from "../error.js";
import { type AnyNode, ContainerNode } from "../node.js";
import { isSameValue } from "../same-value.js";
import type { Session } from "../session.js";
import { diffText } from "../text-diff.js";
import type { DocMap, DocText, Kind, Value } from "../types.js";

export type FieldKind = "text" | "set" | "counter" | "map";
export type FieldKinds = Readonly<Record<string, FieldKind | undefined>>;

export function checkStorable(value: unknown, field: string): void {
  if (Array.isArray(value) || isFields(value)) for (const part of Object.values(value)) checkStorable(part, field);
  else if (
    ["object", "function", "symbol"].includes(typeof value) &&
    value !== null &&
    !(value instanceof Uint8Array)
  ) {
    throw new DriftwoodError(
      "INVALID_VALUE",
      `the field "${field}" cannot be stored; use JSON values, such as a number for a date`,
    );
  }
}

/** Whether a storable value is the same after a conversion to JSON and back. */
export function isJson(value: unknown): boolean {
  if (Array.isArray(value) || isFields(value)) return Object.values(value).every(isJson);
  return typeof value === "number"
    ? Number.isFinite(value)
    : typeof value !== "bigint" && !(value instanceof Uint8Array);
}

/** Refuses to replace a stored value with an edited JSON copy of it, if that copy has lost a part such as bytes. */
export function checkLossless(map: DocMap, before: Fields, after: Fields): void {
  for (const [key, value] of Object.entries(after)) {
    const old = own(before, key);
    if (typeof value !== "object" || value === null || isSameValue(old, value) || isJson(own(map.toJSON(), key)))
      continue;
    const current: unknown = map.get(key);
    if (current instanceof ContainerNode && current.kind === "map" && isFields(value))
      checkLossless(map.map(key), isFields(old) ? old : {}, value);
    else
      throw new DriftwoodError(
        "INVALID_VALUE",
        `the field "${key}" holds bytes or another value that is not JSON; edit it through the document`,
      );
  }
}

const sessionOf = (map: DocMap): Session => (map as unknown as AnyNode).session;

/** `kinds` names the containers to create for fields that the map does not have yet. It throws if the engine would refuse a step. */
export function planFields(map: DocMap, before: Fields, after: Fields, kinds: FieldKinds = {}): Step[] {
  return Object.keys({ ...before, ...after }).flatMap((key) =>
    planField(map, key, own(before, key), own(after, key), own(kinds, key)),
  );
}

function planField(map: DocMap, key: string, before: unknown, after: unknown, declared: FieldKind | undefined): Step[] {
  if (isSameValue(before, after)) return [];
  if (after === undefined) return [() => map.delete(key)];
  const current: unknown = map.get(key);
  // A stored value stays a value. Two devices that converted it at the same time would duplicate a text or a count.
  const isNew = current === undefined || current === null;
  // The same holds for a text or a count that the row shows although it is not stored, such as a default.
  const wouldCopy = (declared === "text" || declared === "counter") && Boolean(before);
  const kind: Kind | undefined =
    current instanceof ContainerNode ? current.kind : isNew && !wouldCopy ? declared : undefined;
  if (kind === "list" || kind === "tree") {
    throw new DriftwoodError(
      "WRONG_KIND",
      `the field "${key}" is a ${kind}, which a collection cannot update; edit it through the document`,
    );
  }
  const steps = kind && planContainer(map, key, kind, isNew ? undefined : before, after);
  checkEntry(sessionOf(map), key, steps === undefined ? after : null);
  if (steps === undefined) return [() => map.set(key, after as Value)];
  if (!isNew) return steps;
  return [() => map.delete(key), ...(steps.length > 0 ? steps : [() => map.create(key, kind as "map")])];
}

/** Returns `undefined` if the container cannot hold the new value, such as `null`. */
function planContainer(map: DocMap, key: string, kind: FieldKind, before: unknown, after: unknown): Step[] | undefined {
  if (kind === "text" && typeof after === "string") {
    checkedCharacters(after, "the text");
    return before === undefined && after === ""
      ? []
      : [() => editText(map.text(key), typeof before === "string" ? before : "", after)];
  }
  if (kind === "counter" && typeof after === "number")
    return planCounter(map.counter(key), key, after - (typeof before === "number" ? before : 0));
  if (kind === "set" && Array.isArray(after)) {
    for (const element of after) checkEntry(sessionOf(map), "", element);
    return planSet(map.setOf(key), Array.isArray(before) ? before : [], after);
  }
  if (kind === "map" && isFields(after)) return planFields(map.map(key), isFields(before) ? before : {}, after);
  return undefined;
}

/** Applies the changes from `before` to `after`. The text may have other changes that the row did not show yet, and those stay. */
function editText(text: DocText, before: string, after: string): void {
  /** The ranges of `before` that are still in the text, and how far each has moved. */
  const kept = [{ start: 0, end: before.length, shift: 0 }];
  for (const { fromA, toA, toB } of diffText(before, text.toString(), true)) {
    kept[kept.length - 1]!.end = fromA;
    kept.push({ start: toA, end: before.length, shift: toB - toA });
  }
  const lastFirst = [...kept].reverse();
  for (const { fromA, toA, fromB, toB } of diffText(before, after).reverse()) {
    const next = kept.find(({ end }) => end >= toA)!;
    text.insert(Math.max(toA, next.start) + next.shift, after.slice(fromB, toB));
    for (const { start, end, shift } of lastFirst) {
      const [from, to] = [Math.max(start, fromA), Math.min(end, toA)];
      if (from < to) text.delete(from + shift, to - from);
    }
  }
}
