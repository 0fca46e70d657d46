/** Places the new items of a Yjs sequence among the current elements of a text, list or block. */
import type { Id } from "./ids.js";
import type { Run } from "./run.js";

/** A place after which a slot can be inserted. */
export interface Anchor<T> {
  next: Slot<T> | undefined;
  readonly chain: Chain<T>;
}

export interface Slot<T> extends Anchor<T> {
  /** The Yjs item, unless the element comes from a Driftwood edit. */
  id: Id | undefined;
  readonly value: T;
  readonly isNew: boolean;
}

/** A linked list. As an anchor, it stands for its own start. */
export class Chain<T> implements Anchor<T> {
  next: Slot<T> | undefined;
  readonly chain: Chain<T> = this;

  /** Creates the chain of some existing elements. */
  static of<T>(values: readonly T[], idOf: (value: T) => Id | undefined): Chain<T> {
    const chain = new Chain<T>();
    values.reduce<Anchor<T>>((anchor, value) => insertAfter(anchor, idOf(value), value, false), chain);
    return chain;
  }

  slots(): Slot<T>[] {
    const slots: Slot<T>[] = [];
    for (let slot = this.next; slot; slot = slot.next) slots.push(slot);
    return slots;
  }
}

export function insertAfter<T>(anchor: Anchor<T>, id: Id | undefined, value: T, isNew = true): Slot<T> {
  return (anchor.next = { id, value, isNew, next: anchor.next, chain: anchor.chain });
}

export function indexSlots<T>(chain: Chain<T>, index = new Map<Id, Slot<T>>()): Map<Id, Slot<T>> {
  for (let slot = chain.next; slot; slot = slot.next) if (slot.id !== undefined) index.set(slot.id, slot);
  return index;
}

/** Indexes the slots that hold one of `items`, as far as they have that order. An exact pass deletes the other slots. */
export function indexInOrder<I extends { readonly id: Id }, T>(
  chain: Chain<T>,
  items: readonly I[],
  holds: (item: I, value: T, index: number) => boolean,
): Map<Id, Slot<T>> {
  const [slots, located] = [chain.slots(), new Map<Id, Slot<T>>()];
  const indexes = new Map(slots.map(({ id }, index) => [id, index]));
  let last = -1;
  for (const item of items) {
    const index = indexes.get(item.id) ?? -1;
    if (index > last && holds(item, slots[index]!.value, index)) located.set(item.id, slots[(last = index)]!);
  }
  return located;
}

/**
 * Moves the anchor of the new item `id` past concurrent insertions. Driftwood's come first if `yields`.
 * Those of other Yjs clients come first if `follows`, and by default if their client ID is lower, as in Yjs.
 */
export function skipConcurrent<T>(run: Run, anchor: Anchor<T>, id: Id, yields: boolean, follows?: boolean): Anchor<T> {
  const { known, clients } = run.source;
  const isUnseen = (slot: Slot<T> | undefined): boolean =>
    slot?.id !== undefined && ![slot.id, ...run.ledger.originalsOf(slot.id)].some((item) => known.has(item));
  // A run of unseen items is passed whole or not at all, so that no word is split.
  const passesUnseen = isUnseen(anchor.next) && (follows ?? clients.clientOf(anchor.next!.id!) < clients.clientOf(id));
  const passes = (slot: Slot<T>): boolean =>
    slot.id === undefined || run.isCarried(slot.id) ? yields : passesUnseen && isUnseen(slot);
  while (anchor.next && passes(anchor.next)) anchor = anchor.next;
  return anchor;
}

/**
 * Inserts each item for which `create` returns a value after its nearest predecessor in `located`, or else at `start`.
 * If its direct predecessor was replaced in Driftwood, the item follows the replacement.
 *
 * Yjs puts a replacement before the deleted elements of a list, and after the deleted characters of a text. An item beside those
 * keeps its side of another client's replacement.
 */
export function place<I extends { readonly id: Id }, T>(
  run: Run,
  kind: "list" | "text",
  items: readonly I[],
  located: ReadonlyMap<Id, Slot<T>>,
  start: () => Anchor<T>,
  create: (item: I, index: number) => T | undefined,
): void {
  let anchor: Anchor<T> | undefined;
  let previous: "kept" | "gone" | "new" = "kept";
  const follows = (index: number): boolean | undefined => {
    if (kind === "list") return previous === "gone" || undefined;
    while (run.added.has(items[index]?.id) && !located.has(items[index]!.id)) index += 1;
    return items[index] && !located.has(items[index]!.id) ? false : undefined;
  };
  items.forEach((item, index) => {
    const slot = located.get(item.id);
    const value = slot ? undefined : create(item, index);
    if (value !== undefined) {
      anchor ??= start();
      if (previous !== "new") anchor = skipConcurrent(run, anchor, item.id, previous === "gone", follows(index));
      anchor = insertAfter(anchor, item.id, value);
    }
    anchor = slot ?? anchor;
    previous = slot ? "kept" : value === undefined ? "gone" : "new";
  });
}
