/**
 * A field for a plain value of a map, of which only the last write counts.
 *
 * What is typed stays a draft in the field until typing pauses. What others write meanwhile is taken into the draft, so
 * that the write that follows has the letters of all; the caret stays beside its characters.
 */
import { DriftwoodError } from "driftwood-sync";
import type { Doc, DocMap, TextPatch as Patch } from "driftwood-sync";
import { areRivals, carry, closest, takeIn } from "./merge";

export type Field = HTMLInputElement | HTMLTextAreaElement;

/** How long typing has to pause before the draft is written. */
const PAUSE_MS = 300;
/** Writes that met on their way are no older than this when they meet. */
const CROSSING_MS_MAX = 1_000;
const BASES_MAX = 64;

/** What was written last, and what it was made of. */
interface Sent {
  /** The bases of this write and of the earlier ones that another writer may not have seen, oldest first. */
  readonly bases: readonly string[];
  readonly text: string;
  readonly at: number;
}

export class Draft {
  /** The shared value that the draft is made of. A field begins empty; what was typed in it by now is a draft, too. */
  private base = "";
  private sent: Sent | null = null;
  private composing = false;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private readonly ending = new AbortController();
  private readonly stop: () => void;

  constructor(
    private readonly field: Field,
    private readonly doc: Doc,
    private readonly map: DocMap,
    private readonly key: string,
  ) {
    const { signal } = this.ending;
    field.addEventListener("input", () => this.writeSoon(), { signal });
    field.addEventListener("blur", () => this.finish(), { signal });
    field.addEventListener("compositionstart", () => (this.composing = true), { signal });
    field.addEventListener("compositionend", () => this.endComposition(), { signal });
    document.addEventListener("visibilitychange", () => document.hidden && this.finish(), { signal });
    // A page that goes away still stores what is written before it is hidden. The second is for a draft that came after the first.
    for (const event of ["beforeunload", "pagehide"]) addEventListener(event, () => this.finish(), { signal });
    this.stop = map.subscribe(() => this.receive());
    this.receive();
    if (field.value !== this.base) this.writeSoon();
  }

  /** Writes what is left to write and lets go of the field. */
  end(): void {
    this.finish();
    this.stop();
    this.ending.abort();
  }

  private finish(): void {
    if (this.composing) this.endComposition();
    this.write();
  }

  private endComposition(): void {
    this.composing = false;
    this.receive();
    this.writeSoon();
  }

  private writeSoon(): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.write(), PAUSE_MS);
  }

  private write(): void {
    // What others wrote meanwhile is not in the draft yet: the end of the composition writes both.
    if (this.composing) return;
    clearTimeout(this.timer);
    this.joinLines();
    const text = this.field.value;
    if (text === this.base) return;
    // What is written while offline meets the others' later, and then somebody is to choose.
    const isLinked = ["local", "online"].includes(this.doc.status.state);
    const bases = [...(this.sent?.bases ?? []), this.base].slice(-BASES_MAX);
    this.sent = isLinked ? { bases, text, at: performance.now() } : null;
    this.base = text;
    try {
      this.map.set(this.key, text);
    } catch (error) {
      // Somebody deleted what the field is for.
      if (!isDeleted(error)) throw error;
    }
  }

  /** Takes in what others wrote. */
  private receive(): void {
    // Changing the field now would end the composition.
    if (this.composing) return;
    const shared = this.read();
    if (shared === this.base) return;
    const mine = plain(this.field.value);
    const crossed = this.crossedBase(shared, mine);
    if (mine === this.base && crossed === null && document.activeElement !== this.field) this.field.value = shared;
    for (const patch of takeIn(crossed ?? this.base, plain(this.field.value), shared)) this.change(patch);
    this.base = shared;
    if (crossed === null) this.sent = null;
    // At once, so that nobody is asked to choose; but not in the midst of what the document tells.
    if (crossed !== null) queueMicrotask(() => this.write());
  }

  /**
   * What both were made of, where the last write here and somebody else's met on their way, and theirs is the one that
   * counts; null where theirs came after it, or where somebody is to choose between the two.
   */
  private crossedBase(shared: string, mine: string): string | null {
    const { sent } = this;
    if (sent === null || performance.now() - sent.at > CROSSING_MS_MAX) return null;
    if (!this.map.conflicts(this.key).some(({ value }) => value === sent.text)) return null;
    // Several writes may have been in flight. A base that the other writer never saw would make their letters look deleted.
    const base = closest(sent.bases, shared);
    return mine === sent.text && areRivals(base, mine, shared) ? null : base;
  }

  /** What was pasted may have lines. */
  private joinLines(): void {
    const { value } = this.field;
    for (let at = value.indexOf("\n"); at >= 0; at = value.indexOf("\n", at + 1)) {
      this.change({ at, deleted: 1, inserted: " " });
    }
  }

  /** Changes the field; left to itself, the browser would select what is new around the caret. */
  private change(patch: Patch): void {
    const { selectionStart, selectionEnd, selectionDirection } = this.field;
    this.field.setRangeText(patch.inserted, patch.at, patch.at + patch.deleted);
    const [start, end] = [carry(selectionStart ?? 0, patch), carry(selectionEnd ?? 0, patch)];
    this.field.setSelectionRange(start, end, selectionDirection ?? "none");
  }

  private read(): string {
    const value = this.map.toJSON()[this.key];
    return typeof value === "string" ? plain(value) : "";
  }
}

/** These fields have one line; each line end is one character here and in the field. */
function plain(text: string): string {
  return text.replace(/\r\n?|\n/g, " ");
}

function isDeleted(error: unknown): boolean {
  return error instanceof DriftwoodError && error.code === "DELETED";
}
