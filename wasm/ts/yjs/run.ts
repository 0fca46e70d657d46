/** The state of one pass of an import: what is new in the Yjs document, what the pass has written, and its problems. */
import { DriftwoodError } from "../error.js";
import { asValue, checkSize, digest, isObject, keyOf, VALUE_BYTES_MAX } from "../prosemirror/values.js";
import type { Attributes, Value } from "../types.js";
import { isImport } from "./draft.js";
import { type Id, type IdRange, IdSet, rangesOf } from "./ids.js";
import type { Ledger } from "./ledger.js";
import { mapLeaves, type Picture } from "./pictures.js";
import type { Baseline, Copy, ImportRecord, Link } from "./record.js";
import type { Source } from "./source.js";
import type { Dot } from "./target.js";
import type { YjsPath, YjsProblem } from "./types.js";

/** The errors that concern one value. Any other error ends the import. */
const REFUSALS = [
  "INVALID_VALUE",
  "LIMIT_VALUE",
  "LIMIT_KEY",
  "LIMIT_DEPTH",
  "SPLIT_SURROGATE",
  "UNSUPPORTED",
  "NOT_IN_SCHEMA",
];
const KEY_BYTES_MAX = 1024;

export interface RunOptions {
  readonly pictures?: ReadonlyMap<string, Picture>;
  /** Whether the app displays attachments outside pages too. */
  readonly attachesEverywhere?: boolean;
  /** Makes the document equal to the Yjs state, instead of merging the two. */
  readonly isExact?: boolean;
  /** The copies for an exact pass to record, so that the edits of a device that still has an original can follow. */
  readonly copies?: readonly Copy[];
  /** New items that are recorded as imported, but not written. */
  readonly withheld?: IdSet;
}

export class Run {
  readonly isExact: boolean;
  readonly withheld: IdSet;
  /** The imported items that have been deleted in Yjs since. */
  readonly removed: IdSet;
  /** The live items to write unless the document has them. In an exact pass that is all, and otherwise those that no import has written. */
  readonly added: IdSet;
  /** Whether the pass has changed what the document displays. An exact pass can do that without any new item. */
  hasChanged = false;
  /** Whether the pass has refused an item that an earlier import wrote, as a smaller schema does. */
  hasRefusedImported = false;
  readonly usedPictures = new Set<Picture>();
  /** Whether the pass has adapted an edit to one of Driftwood. It then outranks a concurrent import of the same state. */
  hasAdapted = false;
  readonly copies: Copy[] = [];
  /** The originals and copies on which the pass has repeated Driftwood's edits. */
  readonly matched = new Set<Id | undefined>();
  /** The items of `removed` whose dots Driftwood has deleted or rewritten. */
  readonly erased = new Set<Id>();
  readonly retired = new Map<string, Id[]>();
  readonly #baselines: Baseline[] = [];
  readonly #problems = new Map<string, YjsProblem>();
  readonly #written: [Id, Id][] = [];
  readonly #declined: IdRange[] = [];
  readonly #failed: IdRange[] = [];
  readonly #links: Link[] = [];
  readonly #checksums = new Map<Id, readonly number[]>();
  readonly #aliases = new Map<string, Id>();
  #overrides = false;

  constructor(
    readonly source: Source,
    readonly ledger: Ledger,
    private readonly options: RunOptions = {},
  ) {
    const live = source.known.difference(source.deleted);
    this.isExact = options.isExact ?? false;
    this.withheld = options.withheld ?? new IdSet();
    this.removed = source.deleted.difference(ledger.deleted).intersection(ledger.written);
    this.added = this.isExact ? live : live.difference(ledger.handled);
  }

  /** Whether a dot holds content from Yjs. */
  readonly isImported = (dot: Dot): boolean => isImport(dot.replica) && !this.isCarried(this.ledger.idAt(dot));

  /** Whether an ID names a character of Driftwood that an import has moved. */
  isCarried(id: Id | undefined): boolean {
    return id !== undefined && !this.ledger.written.has(id) && !this.source.known.has(id);
  }

  get problems(): YjsProblem[] {
    return [...this.#problems.values()];
  }

  report(path: YjsPath, code: string, message: string, value?: unknown, stored?: unknown): void {
    const values = { ...(value !== undefined && { value }), ...(stored !== undefined && { stored }) };
    this.#problems.set(JSON.stringify([path, message]), { path, code, message, ...values });
  }

  /** Returns the result of `write`, or reports why the item `id` cannot be stored. The next import tries it again. */
  attempt<T>(path: YjsPath, id: Id | undefined, write: () => T): T | undefined {
    try {
      return write();
    } catch (error) {
      if (!(error instanceof DriftwoodError && REFUSALS.includes(error.code))) throw error;
      this.report(path, error.code, error.message);
      if (id !== undefined) this.#failed.push([id, id + 1]);
      this.hasRefusedImported ||= this.ledger.written.has(id);
      return undefined;
    }
  }

  /** Reports a value that lost a conflict. It stays out even if the winner is deleted in Driftwood. */
  decline(path: YjsPath, id: Id | undefined, value: unknown, stored: unknown): void {
    this.report(path, "CONFLICT", "this was also changed elsewhere, and the document keeps that change", value, stored);
    this.lost(id);
  }

  /** An undo or restore writes content under new dots, so it looks like a replacement. */
  reportSkippedDeletion(path: YjsPath): void {
    this.report(
      path,
      "CONFLICT",
      "Yjs deleted content that was replaced or restored in Driftwood, and Driftwood's content stays; check whether to delete it",
    );
  }

  lost(id: Id | undefined): void {
    if (id !== undefined) this.#declined.push([id, id + 1]);
  }

  reportMismatch(path: YjsPath, value: unknown, stored: unknown): void {
    this.report(
      path,
      "MISMATCH",
      "this does not read back as it was written; compare value with stored",
      value,
      stored,
    );
  }

  /** Replaces large `data:` URLs with those of attachments, if a binding displays them there or the value cannot be stored otherwise. */
  withAttachments(path: YjsPath, value: unknown, isDisplayed = false): unknown {
    const { pictures, attachesEverywhere } = this.options;
    const isWanted = isDisplayed || attachesEverywhere;
    if (!pictures?.size || (!isWanted && isStorable(value))) return value;
    return mapLeaves(value, (part) => {
      const picture = pictures.get(part as string);
      if (picture) this.usedPictures.add(picture);
      if (picture && !isWanted)
        this.report(
          path,
          "ATTACHED",
          "this value exceeds 512 KiB, so its files became attachments, which no binding displays here; display them in your app, and pass attachAbove",
        );
      return picture?.url ?? part;
    });
  }

  wrote(id: Id, length = 1): void {
    const last = this.#written.at(-1);
    if (last?.[1] === id) last[1] += length;
    else this.#written.push([id, id + length]);
  }

  hasWritten(id: Id): boolean {
    return this.#written.some(([start, end]) => start <= id && id < end);
  }

  /** Records that a dot holds an item. */
  link(id: Id, dot: Dot): void {
    const [last, { replica, seq }] = [this.#links.at(-1), dot];
    this.#overrides ||= this.ledger.idAt(dot) !== undefined;
    if (last?.replica === replica && last.seq + last.length === seq && last.id + last.length === id) last.length += 1;
    else this.#links.push({ replica, seq, id, length: 1 });
  }

  alias(block: string, id: Id): void {
    this.#overrides ||= this.ledger.aliases.has(block);
    this.#aliases.set(block, id);
  }

  /** Records a written mark or attribute with its checksums. */
  remember(id: Id, checksums: readonly number[]): void {
    this.wrote(id);
    if (this.ledger.checksums.get(id)?.join() === checksums.join()) return;
    this.#overrides ||= this.ledger.checksums.has(id);
    this.#checksums.set(id, checksums);
  }

  /** Records how an item is formatted in Yjs, which forgets that when it copies the item. */
  baseline(id: Id, length: number, sums: readonly number[]): void {
    const [last, isNew] = [this.#baselines.at(-1), !this.ledger.written.has(id)];
    if (sums.join() === (isNew ? "" : this.ledger.baselineOf(id).join())) return;
    this.#overrides ||= !isNew;
    if (last && last.id + last.length === id && last.sums.join() === sums.join()) last.length += length;
    else this.#baselines.push({ id, length, sums });
  }

  /** The record of this pass, or `undefined` if the pass has found nothing to do. */
  record(): ImportRecord | undefined {
    const { source, ledger, removed } = this;
    const sets = {
      removed,
      written: new IdSet([...this.#written, ...this.withheld.ranges]).difference(ledger.handled),
      obsolete: source.deleted.difference(ledger.handled),
      declined: new IdSet(this.#declined).difference(ledger.declined),
      failed: new IdSet(this.#failed).difference(ledger.failed),
      erased: new IdSet(rangesOf([...this.erased])),
      retired: new Map([...this.retired].map(([replica, ids]) => [replica, new IdSet(rangesOf(ids))])),
    };
    // An exact pass also rewrites a page that cannot be stored as it is in Yjs. That alone is no change.
    const hasWritten = this.isExact ? this.hasChanged : this.#links.length > 0;
    if (!hasWritten && Object.values(sets).every(({ size }) => size === 0)) return undefined;
    // A record that overrides nothing must not depend on which other imports this replica has seen.
    const generation = ledger.records.size === 0 ? 0 : 1 + (this.#overrides ? ledger.records.size : 0);
    const weight = 2 * (source.known.size + source.deleted.size) + Number(this.hasAdapted);
    return {
      ...sets,
      generation,
      weight,
      links: this.#links,
      checksums: this.#checksums,
      aliases: this.#aliases,
      baselines: this.#baselines,
      copies: this.options.copies ?? this.copies,
    };
  }
}

/** Checks a mark, embed or attribute in advance, because one refused value would fail the write of its whole text. */
export function storable(value: unknown): Value {
  const converted = asValue(value);
  checkSize(converted, VALUE_BYTES_MAX - 4_096);
  return mapLeaves(converted, asRead) as Value;
}

/** A document returns a `bigint` of the safe range as a number. */
const asRead = (part: unknown): unknown =>
  typeof part === "bigint" && Number.isSafeInteger(Number(part)) ? Number(part) : part;

function isStorable(value: unknown): boolean {
  try {
    storable(value);
    return true;
  } catch {
    return false;
  }
}

export function checkKey(key: string): void {
  asValue(key);
  if (new TextEncoder().encode(key).length > KEY_BYTES_MAX)
    throw new DriftwoodError("LIMIT_KEY", `the name exceeds ${KEY_BYTES_MAX} bytes`);
}

export function unsupported(reason: string): never {
  throw new DriftwoodError("UNSUPPORTED", reason);
}

/** A nonzero checksum of 21 bits that ignores the order of keys. It is part of the stored format. */
export const checksum = (value: unknown): number => (digest(keyOf(ordered(value))) % 2_097_143) + 1;

/** Whether Driftwood has changed the marks of an imported character. */
export function isRestyled(ledger: Ledger, id: Id | undefined, marks: Attributes): boolean {
  const [base, own] = [ledger.baselineOf(id), Object.entries(marks)];
  return base.length !== own.length || own.some((mark) => !base.includes(checksum(mark)));
}

function ordered(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(ordered);
  return isObject(value)
    ? Object.keys(value)
        .sort()
        .map((key) => [key, ordered(value[key])])
    : (value ?? null);
}
