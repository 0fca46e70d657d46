/** The names and summaries that the app sees, and their changes since the last event. */
import { isCompanionIn } from "../reserved-names.js";
import type { WorkspaceChange } from "./types.js";

/** All that stays in memory of a local copy. */
export interface LocalCopy {
  readonly revision: number;
  readonly bytes: number;
  readonly summary: unknown;
  /** Whether it has only edits that were made before the document's download. The relay's row then takes precedence. */
  readonly isFragment?: boolean | undefined;
}

export class Catalog {
  readonly live = new Set<string>();
  /** The deleted documents, including the discarded ones. */
  readonly deleted = new Set<string>();
  readonly discarded = new Set<string>();
  /** The names that an edit does not list, because they are purged or the user has lost access. */
  readonly blocked = new Set<string>();
  readonly copies = new Map<string, LocalCopy>();
  /** The number of live documents with a local copy. */
  stored = 0;
  bytes = 0;
  /** Called when a local copy appears or changes. */
  onCopy: ((name: string) => void) | undefined;
  /** Called when a summary changes. */
  onSummary: ((name: string, summary: unknown) => void) | undefined;
  /** The summaries of the relay's fields. That of a local copy takes precedence. */
  readonly #rows = new Map<string, unknown>();
  /** For each name that changed, the set that held it at the last event. */
  readonly #previous = new Map<string, Set<string> | undefined>();
  /** The names that are shown before the listing has them, each with its state in the listing. */
  readonly #early = new Map<string, string>();
  #names: readonly string[] | undefined;
  #deletedNames: readonly string[] | undefined;
  /** Whether {@link deletedNames} has changed since the last event. */
  #hasTrashChanged = false;
  #summaries: ReadonlyMap<string, unknown> | undefined;
  /** The names whose summary in `#summaries` has been replaced by another. */
  readonly #replaced = new Set<string>();

  constructor(private readonly prefix: string) {}

  /** A workspace with a short prefix also syncs the companions of its documents, but does not show them. */
  hides(name: string): boolean {
    return isCompanionIn(this.prefix, name);
  }

  names(): readonly string[] {
    return (this.#names ??= Object.freeze([...this.live].sort()));
  }

  deletedNames(): readonly string[] {
    return (this.#deletedNames ??= Object.freeze([...this.deleted].filter((name) => !this.discarded.has(name)).sort()));
  }

  summaries(): ReadonlyMap<string, unknown> {
    if (this.#summaries !== undefined && this.#replaced.size === 0) return this.#summaries;
    const summaries = new Map<string, unknown>();
    // In V8 this is faster than the constructor, and over twice as fast as looking up each name.
    this.#summaries?.forEach((summary, name) => summaries.set(name, summary));
    for (const name of this.#summaries === undefined ? this.names() : this.#replaced) {
      const summary = this.#summaryOf(name);
      if (summary !== undefined) summaries.set(name, summary);
    }
    this.#replaced.clear();
    return (this.#summaries = summaries);
  }

  /** One entry of {@link summaries}. O(1), also after a change. */
  summary(name: string): unknown {
    return this.live.has(name) ? this.#summaryOf(name) : undefined;
  }

  #summaryOf(name: string): unknown {
    const copy = this.copies.get(name);
    return copy === undefined || copy.isFragment ? (this.#rows.get(name) ?? copy?.summary) : copy.summary;
  }

  /** Applies an entry of the listing. */
  setEntry(name: string, state: string, change: string | undefined): void {
    if (this.hides(name)) return;
    this.#early.delete(name);
    if ((state === "deleted") !== (this.deleted.has(name) && !this.discarded.has(name)))
      [this.#deletedNames, this.#hasTrashChanged] = [undefined, true];
    if (state === "forbidden" || state === "purged") this.blocked.add(name);
    else this.blocked.delete(name);
    if (state === "discarded") this.discarded.add(name);
    else this.discarded.delete(name);
    const from = this.#setOf(name);
    const to = state === "live" ? this.live : state === "deleted" || state === "discarded" ? this.deleted : undefined;
    const hasCopy = this.copies.has(name);
    if (from !== to || (change === "changed" && !hasCopy)) this.#touch(name);
    if (from === to) return;
    from?.delete(name);
    to?.add(name);
    if (hasCopy) this.stored += Number(to === this.live) - Number(from === this.live);
    this.#names = this.#summaries = undefined;
  }

  /** Shows the name of an edited document. The listing follows only when the edit is stored. */
  listEarly(name: string): void {
    if (this.live.has(name) || this.blocked.has(name) || this.hides(name)) return;
    const state = this.discarded.has(name) ? "discarded" : this.deleted.has(name) ? "deleted" : "absent";
    this.setEntry(name, "live", undefined);
    this.#early.set(name, state);
  }

  /** Removes the early names that the listing has not confirmed. Call it when no edit is on its way to storage. */
  dropEarlyNames(): void {
    for (const [name, state] of this.#early) this.setEntry(name, state, undefined);
  }

  setCopy(name: string, copy: LocalCopy | undefined): void {
    const [old, before] = [this.copies.get(name), this.#summaryOf(name)];
    // An eviction changes nothing in the document. An app that reads each changed one would download it again.
    const isEviction = copy === undefined && this.#rows.has(name);
    if (old?.revision !== copy?.revision && !isEviction) this.#touch(name);
    this.bytes += (copy?.bytes ?? 0) - (old?.bytes ?? 0);
    if (this.live.has(name)) this.stored += Number(copy !== undefined) - Number(old !== undefined);
    if (copy === undefined) {
      this.copies.delete(name);
      if (this.#rows.has(name)) this.#rows.set(name, reused(before, this.#rows.get(name)));
    } else this.copies.set(name, { ...copy, summary: reused(before, copy.summary) });
    this.#compare(name, before);
    if (copy !== undefined && old?.revision !== copy.revision) this.onCopy?.(name);
  }

  setRow(name: string, summary: unknown): void {
    const before = this.#summaryOf(name);
    if (summary === undefined) this.#rows.delete(name);
    else this.#rows.set(name, reused(before, summary));
    this.#compare(name, before);
  }

  #compare(name: string, before: unknown): void {
    const after = this.#summaryOf(name);
    if (after === before) return;
    if (before !== undefined && after !== undefined && this.#summaries?.has(name)) this.#replaced.add(name);
    else this.#summaries = undefined;
    this.#touch(name);
    this.onSummary?.(name, after);
  }

  get hasChange(): boolean {
    return this.#previous.size > 0 || this.#hasTrashChanged;
  }

  takeChange(): WorkspaceChange | undefined {
    const change: Record<keyof WorkspaceChange, string[]> = { created: [], changed: [], deleted: [], restored: [] };
    for (const [name, from] of this.#previous) {
      if (from === this.live) (this.live.has(name) ? change.changed : change.deleted).push(name);
      else if (this.live.has(name)) {
        change.created.push(name);
        if (from === this.deleted) change.restored.push(name);
      }
    }
    this.#previous.clear();
    const isNews = this.#hasTrashChanged || Object.values(change).some((names) => names.length > 0);
    this.#hasTrashChanged = false;
    return isNews ? change : undefined;
  }

  clear(): void {
    for (const name of [...this.live, ...this.deleted]) this.setEntry(name, "absent", undefined);
    this.copies.clear();
    this.#rows.clear();
    this.bytes = 0;
  }

  #setOf(name: string): Set<string> | undefined {
    return this.live.has(name) ? this.live : this.deleted.has(name) ? this.deleted : undefined;
  }

  #touch(name: string): void {
    if (!this.#previous.has(name)) this.#previous.set(name, this.#setOf(name));
  }
}

/** An equal summary keeps its identity, so that the app does not render it again. */
function reused(old: unknown, summary: unknown): unknown {
  return old !== undefined && summary !== undefined && JSON.stringify(old) === JSON.stringify(summary) ? old : summary;
}
