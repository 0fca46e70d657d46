import { checkedCharacters, checkedCount, checkedName, checkedText, isEmbed } from "./check.js";
import type { Handle, Mark, RawDocument } from "./core.js";
import { covering } from "./covering.js";
import { cursorBytes, cursorText, isRight } from "./cursor.js";
import { amended, flatDelta, insertsOf, isMarks, marksIn, patchesOf } from "./delta.js";
import { DriftwoodError } from "./error.js";
import { putString, takeNumbers, takeString } from "./hatch.js";
import { ContainerNode, type Detail } from "./node.js";
import { diffText } from "./text-diff.js";
import type {
  Blame, DeltaInsert, DeltaOp, DocText, Expand, Origin, Range, Side, TextChange, TextPatch, Unsubscribe, Value, Write,
} from "./types.js";

type Observer = (patches: readonly TextPatch[] | undefined) => void;

const EXPANDS: readonly Expand[] = ["none", "before", "after", "both"];

/** What changed, where nobody is told: then a text is read as a whole when somebody asks. */
const UNTOLD: Detail = {};

/** Of so many changes each is put into the last snapshot, which takes a fraction of reading it anew. */
const FEW = 16;

/** So many changes are kept until somebody asks for the delta again. */
const AMENDED_MAX = 256;

/** For each patch with which a restart has emptied a text, the content that it had. */
const refills = new WeakMap<object, string>();

/** A text; its snapshot is a string. */
export class TextNode extends ContainerNode<string, TextChange> implements DocText {
  readonly kind = "text";
  /** What `toDelta` gave last, and what changed since, as long as that is known and little. */
  #delta: { readonly ops: DeltaInsert[]; readonly since: TextPatch[] } | undefined;
  /** What changed since the last snapshot, if that is known and little. */
  #changed: TextPatch[] | undefined;
  #observers: Set<Observer> | undefined;

  get length(): number {
    return this.ask((raw) => raw.textLength(this.handle));
  }

  /** Whether it is of use to say what changed. */
  get #isFollowed(): boolean {
    return this.session.audience.size > 0 || this.#delta !== undefined;
  }

  insert(at: number, text: string): Write {
    return this.replace(at, 0, text);
  }

  delete(at: number, count: number): Write {
    return this.replace(at, count, "");
  }

  replace(at: number, count: number, text: string): Write {
    const offset = checkedCount(at, "an offset");
    const deleted = checkedCount(count, "a count");
    checkedText(text, "the text");
    this.session.guard?.checkPatches(this, [{ at: offset, deleted, inserted: text }]);
    if (offset === 0 && text === "") return this.#deleteFirst(deleted);
    const detail = this.#isFollowed ? replaced(offset, deleted, text) : UNTOLD;
    return this.session.replace(this, offset, deleted, text, detail);
  }

  /** A text that is emptied may take the element of a list along in which it is. */
  #deleteFirst(count: number): Write {
    return this.session.write(this, (raw) => replaceIn(raw, this.handle, 0, count, ""), replaced(0, count, ""));
  }

  update(text: string): Write {
    // Checked up front, so that an invalid string changes nothing.
    const hunks = diffText(this.toJSON(), checkedCharacters(text, "the text"));
    const write = () => {
      const writes = hunks.map(({ fromA, toA, fromB, toB }) => this.replace(fromB, toA - fromA, text.slice(fromB, toB)));
      return writes.at(-1) ?? this.replace(this.length, 0, "");
    };
    return this.session.guard?.checkAndWrite(this, () => text, undefined, write) ?? this.session.transact(write);
  }

  /**
   * @internal Calls `observer` at the moment of each change, even inside a transaction. It gets no patches if they are unknown.
   * It may run inside the module, so it must not use the document.
   */
  watchPatches(observer: Observer): Unsubscribe {
    (this.#observers ??= new Set()).add(observer);
    return () => void this.#observers?.delete(observer);
  }

  erase(at: number, count: number): Write {
    const [offset, deleted] = [checkedCount(at, "an offset"), checkedCount(count, "a count")];
    this.session.guard?.checkPatches(this, [{ at: offset, deleted, inserted: "" }]);
    const followers = [...this.session.companions].map((companion) => companion.prepareErase(this, offset, offset + deleted));
    const write = this.session.erase(() => this.session.write(this, (raw) => raw.textErase(this.handle, offset, deleted), replaced(offset, deleted, "")));
    for (const follow of followers) this.session.afterCommit(follow);
    return write;
  }

  mark(range: Range, name: string, value: Value, options?: { expand?: Expand }): Write;
  mark(start: number, end: number, name: string, value: Value, options?: { expand?: Expand }): Write;
  mark(...given: unknown[]): Write {
    const [start, end, name, value, options] = ranged(given);
    const expand = (options as { expand?: Expand } | undefined)?.expand;
    const number = expand === undefined ? undefined : checkedName(expand, EXPANDS, "expand");
    return this.session.write(
      this,
      (raw) => raw.textMark(this.handle, start, end, checkedText(name, "a mark's name"), value, number),
      { patches: marksIn(start, end) },
    );
  }

  unmark(range: Range, name: string): Write;
  unmark(start: number, end: number, name: string): Write;
  unmark(...given: unknown[]): Write {
    const [start, end, name] = ranged(given);
    return this.mark(start, end, name as string, null);
  }

  embed(at: number, value: { readonly [key: string]: Value }): Write {
    const offset = checkedCount(at, "an offset");
    if (!isEmbed(value)) throw new DriftwoodError("INVALID_ARGUMENT", "an embed must be an object");
    this.session.guard?.checkPatches(this, [{ at: offset, deleted: 0, inserted: "\ufffc" }]);
    return this.session.write(
      this,
      (raw) => raw.textEmbed(this.handle, offset, value),
      { patches: [{ at: offset, deleted: 0, inserted: "\ufffc" }] },
    );
  }

  toDelta(start?: number, end?: number): DeltaInsert[] {
    const read = (from: number, to?: number) => insertsOf(this.handedOut((raw) => raw.textDelta(this.handle, from, to)) as unknown[]);
    if (start !== undefined || end !== undefined) {
      return read(checkedCount(start ?? 0, "a range's start"), checkedCount(end ?? this.length, "a range's end"));
    }
    const ops = this.#delta ? amended(this.#delta.ops, this.#delta.since, read) : read(0);
    this.#delta = { ops, since: [] };
    return ops;
  }

  applyDelta(ops: readonly DeltaOp[]): Write {
    const flat = flatDelta(ops);
    this.session.guard?.checkPatches(this, patchesOf(flat));
    return this.session.write(this, (raw) => raw.textApplyDelta(this.handle, flat), { patches: patchesOf(flat) });
  }

  cursor(at: number, side: Side = "left"): string {
    const offset = checkedCount(at, "an offset");
    return cursorText(this.ask((raw) => raw.textCursor(this.handle, offset, isRight(side))));
  }

  resolve(cursor: string): number {
    return this.ask((raw) => raw.textResolve(this.handle, cursorBytes(cursor)));
  }

  blame(start = 0, end = this.length): Blame[] {
    const [from, to] = [checkedCount(start, "a range's start"), checkedCount(end, "a range's end")];
    return this.ask((raw) => raw.textBlame(this.handle, from, to)).map((part) => Object.freeze(part));
  }

  override toString(): string {
    return this.toJSON();
  }

  protected read(previous: string | undefined): string {
    if (previous === undefined || this.#changed === undefined) return this.ask((raw) => raw.textString(this.handle));
    return this.#changed.reduce(
      (text, { at, deleted, inserted }) => text.slice(0, at) + inserted + text.slice(at + deleted),
      previous,
    );
  }

  override catchUp(): void {
    if (this.#delta?.since.length && this.length === 0) this.#delta = undefined;
    super.catchUp();
  }

  override invalidate(detail: Detail): void {
    const patches = detail.patches as readonly TextPatch[] | undefined;
    if (patches && this.#delta && this.#delta.since.length + patches.length <= AMENDED_MAX) this.#delta.since.push(...patches);
    else this.#delta = undefined;
    if (this.#observers) for (const observer of this.#observers) observer(patches);
    super.invalidate(detail);
  }

  protected note({ patches }: Detail): void {
    const isLittle = patches !== undefined && (this.#changed?.length ?? FEW) + patches.length <= FEW;
    if (isLittle) this.#changed?.push(...(patches as readonly TextPatch[]).filter((patch) => !isMarks(patch)));
    else this.#changed = undefined;
  }

  protected noteChild(): void {}

  protected forget(): void {
    this.#changed = [];
  }

  protected part(): undefined {}

  detail(raw: unknown): Detail {
    const flat = raw as (number | string)[];
    const patches: TextPatch[] = [];
    for (let i = 0; i + 2 < flat.length; i += 3) {
      patches.push({ at: flat[i] as number, deleted: flat[i + 1] as number, inserted: flat[i + 2] as string });
    }
    return { patches };
  }

  struck(): Detail {
    if (!this.#isFollowed) return UNTOLD;
    const [at, deleted] = takeNumbers();
    return { patches: [{ at, deleted, inserted: takeString() }] };
  }

  protected emptied(): Detail {
    return replaced(0, this.length, "");
  }

  /** Has subscribers told only what differs once this emptying is refilled, so that editors keep their selections. */
  expectRefill({ patches }: Detail): void {
    if (patches?.[0] && this.isWatched) refills.set(patches[0], this.toJSON());
  }

  protected change(origin: Origin, detail: Detail): TextChange {
    let patches = (detail.patches ?? []) as readonly TextPatch[];
    if (origin === "remote" && this.session.restarts > 0) patches = withoutRefill(patches);
    if (!patches.some(isMarks)) return { origin, patches };
    return { origin, patches: patches.every(isMarks) ? [] : patches, marked: covering(patches) };
  }
}

/** Replaces the patches from a restart on with their net effect. Any mark may have changed. */
function withoutRefill(patches: readonly TextPatch[]): readonly TextPatch[] {
  const first = patches.findIndex((patch) => refills.has(patch));
  if (first < 0) return patches;
  const now = patches.slice(first + 1).reduce((text, { at, deleted, inserted }) => text.slice(0, at) + inserted + text.slice(at + deleted), "");
  const differences = diffText(refills.get(patches[first]!)!, now).map(({ fromA, toA, fromB, toB }) => ({ at: fromB, deleted: toA - fromA, inserted: now.slice(fromB, toB) }));
  return [...patches.slice(0, first), ...differences, ...marksIn(0, now.length)];
}

/** What a replacement changes. */
function replaced(at: number, deleted: number, inserted: string): Detail {
  return { patches: deleted === 0 && inserted === "" ? [] : [{ at, deleted, inserted }] };
}

/** Has the module make one. */
export function replaceIn(raw: RawDocument, handle: Handle, at: number, deleted: number, inserted: string): Mark {
  if (putString(inserted)) {
    const mark = raw.textReplaceShort(handle, at, deleted, inserted.length);
    if (mark >= 0) return mark;
  }
  // Also says why, where it is refused.
  return raw.textReplace(handle, at, deleted, checkedCharacters(inserted, "the text"));
}

/** Takes `{ start, end }, …` for `start, end, …`, and checks both. */
function ranged(given: unknown[]): [number, number, ...unknown[]] {
  const [first] = given;
  const [start, end, ...rest] =
    typeof first === "object" && first !== null
      ? [(first as Partial<Range>).start, (first as Partial<Range>).end, ...given.slice(1)]
      : given;
  return [checkedCount(start, "a range's start"), checkedCount(end, "a range's end"), ...rest];
}
