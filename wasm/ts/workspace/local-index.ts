/**
 * Keeps a stored index row for each local copy, so that opening a workspace decodes no document.
 *
 * Every write to a document also replaces its revision marker. A row is valid only while it quotes that marker, so edits
 * that were made without a workspace, in another tab or just before a crash are all detected.
 */
import { boundedJson } from "../check.js";
import type { CopyInfo, RawWorkspace, StorageWrite, WorkspaceSink } from "../core.js";
import type { EditedDocument } from "../edit-watchers.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { isReserved } from "../reserved-names.js";
import type { SchemaSupport } from "../schema/install.js";
import type { Catalog } from "./catalog.js";
import { IndexPacks } from "./index-packs.js";
import { batches, forEachLimited, nextTask, SLICE_MS } from "./scheduling.js";
import type { WorkspaceOptions } from "./types.js";

const ROW_FORMAT = 1;
const ROWS_PER_SCAN = 1_024;
/** Reading one row takes four requests, which count as this many rows of a range. */
const SINGLE_READ_COST = 16;
const DOCUMENTS_PER_TRANSACTION = 48;
const PARALLEL_TRANSACTIONS = 8;
/** An open document of up to this size is summarized faster than a task is scheduled. */
const SMALL_BYTES = 4_096;
/** How many outdated summaries are recomputed before the others are shown. */
const SAMPLES = 8;
/** The errors that concern one copy, and not the storage. */
const UNUSABLE_COPY_CODES = new Set(["FORMAT_TOO_NEW", "KEY_MISSING", "DECRYPTION_FAILED"]);

export type Row = [
  format: number,
  marker: string,
  version: number[],
  bytes: number,
  summarizer: number,
  summary?: unknown,
  /** Whether an earlier summary may show erased or deleted content. */
  hasRemovals?: true,
];

type StoredRows = Awaited<ReturnType<RawWorkspace["readIndex"]>>;

export type IndexOptions = Pick<WorkspaceOptions<unknown, unknown>, "summarize" | "summaryVersion"> & {
  readonly schema: SchemaSupport | undefined;
};

export class LocalIndex {
  /** The documents that this tab has edited since their last update. Their stored rows are outdated, and not worth reading. */
  readonly #edited = new Set<string>();
  /** The rows of dirty documents that were built as the documents closed. They save reading the documents again. */
  readonly #prepared = new Map<string, { row?: Row; readonly writes: StorageWrite[] }>();
  /** The rows of documents that are not stored. */
  readonly #transient = new WeakSet<Row>();
  readonly packs: IndexPacks;
  /** Identifies the function that made a summary. */
  readonly summarizer: number;
  /** For each other function that made stored summaries, whether they have the same shape as this function's. */
  readonly #compatible = new Map<number, boolean>();

  constructor(
    private readonly raw: RawWorkspace,
    private readonly prefix: string,
    private readonly options: IndexOptions,
    private readonly catalog: Catalog,
    private readonly signal: AbortSignal,
    private readonly sink: Pick<WorkspaceSink, "error">,
  ) {
    this.packs = new IndexPacks(raw, prefix, catalog.copies, signal);
    this.summarizer = hash(new TextEncoder().encode(`${options.summaryVersion} ${String(options.summarize)}`));
  }

  /** Compares the whole catalog with storage. Outdated summaries are left to {@link update}. */
  async scan(): Promise<void> {
    const [names, repeated] = [new Set<string>(), new Set<string>()];
    const [packed, storedNames] = await Promise.all([this.packs.read(), this.raw.storedNames()]);
    await nextTask();
    for (const name of storedNames) {
      if (isReserved(name) ? this.raw.covers(name) : name.startsWith(this.prefix))
        (names.has(name) ? repeated : names).add(name);
    }
    for (const name of packed.keys()) {
      if (names.has(name)) continue;
      packed.delete(name);
      this.packs.set(name, undefined);
    }
    for (const name of this.catalog.copies.keys()) names.add(name);
    const all = [...batches([...names].sort(), ROWS_PER_SCAN)];
    const read = (batch: string[] = []): Promise<StoredRows> => {
      const wanted = batch.filter((name) => !packed.has(name));
      const reading = this.#readIndex(
        wanted.length * SINGLE_READ_COST > batch.length
          ? [wanted[0] as string, wanted.at(-1) as string]
          : wanted.flatMap((name) => [name, name]),
      );
      // The loop may end before it awaits this.
      reading.catch(() => undefined);
      return reading;
    };
    let next = read(all[0]);
    for (const [index, batch] of all.entries()) {
      const current = next;
      // The database reads the next batch while the page handles this one.
      next = read(all[index + 1]);
      await nextTask();
      const rows = this.#validRows(await current);
      for (const name of batch) if (packed.has(name)) rows.set(name, packed.get(name) as Row);
      await this.#sample(rows);
      const missing: string[] = [];
      for (const name of batch) {
        const row = repeated.has(name) || this.raw.isOpen(name) ? undefined : rows.get(name);
        if (row === undefined) missing.push(name);
        else if (row === packed.get(name)) this.#show(name, row, false);
        else this.#accept(name, row);
        if (row !== undefined && this.#lacksSummary(row)) this.raw.markDirty(name);
      }
      await this.#rebuild(missing);
    }
  }

  /**
   * Finds out whether outdated summaries may be shown until they are recomputed. A minifier changes a function's source text but
   * not its results. Summaries of another shape, however, could crash the code that renders them.
   */
  async #sample(rows: Map<string, Row>): Promise<void> {
    const unknown = [...rows].filter(
      ([, row]) => this.#lacksSummary(row) && row[5] !== undefined && !this.#compatible.has(row[4]),
    );
    const samples = unknown.filter((_, index) => index % Math.ceil(unknown.length / SAMPLES) === 0);
    const rebuilt = await this.#rebuild(samples.map(([name]) => name));
    for (const [name, [, , , , summarizer, summary]] of samples) {
      const row = rebuilt.get(name);
      if (row === undefined) continue;
      rows.set(name, row);
      this.#compatible.set(summarizer, this.#compatible.get(summarizer) !== false && haveSameShape(summary, row[5]));
    }
  }

  /** Shows the summary of an edited document. Its row and its revision follow with {@link update}. */
  preview(document: EditedDocument): void {
    const { name } = document;
    // The schema has rolled back the first edit of a new document. One zero byte encodes the empty version.
    if (!this.catalog.copies.has(name) && document.version().length === 1) return;
    this.#edited.add(name);
    this.#prepared.delete(name);
    let copy = this.catalog.copies.get(name) ?? { revision: hash(document.version()), bytes: 0, summary: undefined };
    try {
      if (this.options.summarize !== undefined) copy = { ...copy, summary: this.#summarize(document.toJSON(), name) };
    } catch {
      // The update reports the failure.
    }
    this.catalog.setCopy(name, copy);
  }

  /** Records that a local copy has changed, or without a name that any may have. */
  written(name: string | undefined): void {
    if (name === undefined) this.#prepared.clear();
    else this.#prepared.delete(name);
  }

  /** Builds the row of a changed document that is closing, for the next {@link update}. That of a draft is shown at once. */
  prepare(copy: CopyInfo, isDraft: boolean): void {
    const [name] = copy;
    const prepared: { row?: Row; writes: StorageWrite[] } = { writes: [] };
    this.#prepared.set(name, prepared);
    // The app's functions must not run inside a call from the module.
    queueMicrotask(() => {
      prepared.row = this.#makeRow(copy, prepared.writes);
      if (isDraft && !this.signal.aborted) this.#list(name, prepared.row);
    });
  }

  /** Updates the catalog for some changed documents, reusing the rows that another tab has written. */
  async update(names: string[]): Promise<void> {
    const closed = names.filter(
      (name) => !this.#edited.delete(name) && !this.#prepared.has(name) && !this.raw.isOpen(name),
    );
    const rows = this.#validRows(await this.#readIndex(closed.flatMap((name) => [name, name])));
    const [missing, writes] = [[] as string[], [] as StorageWrite[]];
    for (const name of names) {
      const [row, prepared] = [rows.get(name), this.#prepared.get(name)];
      this.#prepared.delete(name);
      if (prepared?.row !== undefined) {
        this.#accept(name, prepared.row);
        writes.push(...prepared.writes);
      } else if (row === undefined || this.#lacksSummary(row) || this.raw.isOpen(name)) missing.push(name);
      else this.#accept(name, row);
    }
    await this.#rebuild(missing, writes);
  }

  /** Stores some downloads: changes to closed copies, and new copies together with their rows. Returns whether there were any. */
  async storeDownloads(): Promise<boolean> {
    const transactions: Promise<void>[] = [];
    while (transactions.length < PARALLEL_TRANSACTIONS) {
      const batch = this.raw.storeUpdates(DOCUMENTS_PER_TRANSACTION, this.needsContent);
      if (batch === undefined) break;
      transactions.push(batch.then((copies) => this.#acceptUpdates(copies)));
    }
    while (transactions.length < PARALLEL_TRANSACTIONS) {
      const [writes, rows] = [[] as StorageWrite[], new Map<string, Row>()];
      const deadline = performance.now() + SLICE_MS;
      do {
        const copy = this.raw.takeFetched(this.needsContent, writes);
        if (copy === undefined) break;
        rows.set(copy[0], this.#makeRow(copy, writes));
      } while (rows.size < DOCUMENTS_PER_TRANSACTION && performance.now() < deadline);
      if (rows.size === 0) break;
      transactions.push(this.#commitDownloads(writes, rows));
      await nextTask();
    }
    await Promise.all(transactions);
    return transactions.length > 0;
  }

  /** Shows the copies that a batch has changed, and stores their rows. */
  async #acceptUpdates(copies: CopyInfo[]): Promise<void> {
    const writes: StorageWrite[] = [];
    for (const copy of copies) {
      const [name, , , version] = copy;
      if (this.signal.aborted) return;
      // The app may have edited the document since the transaction.
      if (this.raw.isDirty(name) || this.raw.isOpen(name)) {
        this.raw.setStored(name, version, true);
        this.raw.markDirty(name);
      } else this.#accept(name, this.#makeRow(copy, writes), true);
      this.raw.downloadEnded(name, version, undefined);
    }
    await this.#rebuild([], writes);
  }

  async #commitDownloads(writes: StorageWrite[], rows: Map<string, Row>): Promise<void> {
    const error = await this.raw.write(writes, this.raw.fence()).then(() => undefined, asDriftwoodError);
    // FENCED means that a concurrent destroy() has aborted the write.
    if (error !== undefined && error.code !== "FENCED") this.sink.error(error);
    for (const [name, row] of rows) {
      if (error === undefined) this.#accept(name, row, true);
      this.raw.downloadEnded(name, new Uint8Array(row[2]), error?.code);
    }
  }

  /** The markers and rows in some ranges of names. */
  async #readIndex(bounds: string[]): Promise<StoredRows> {
    this.signal.throwIfAborted();
    return bounds.length > 0 ? this.raw.readIndex(bounds) : [];
  }

  #validRows(stored: StoredRows): Map<string, Row> {
    const [markers, rows] = [new Map<string, string>(), new Map<string, Row>()];
    const decoder = new TextDecoder();
    // The markers come before the rows.
    for (const [[, name, prefix], value] of stored) {
      if (value instanceof Uint8Array) markers.set(name, decoder.decode(value));
      else if (prefix === this.prefix) {
        const row = parseRow(value);
        if (row?.[1] === (markers.get(name) ?? "")) rows.set(name, row);
      }
    }
    return rows;
  }

  /** Decodes documents without blocking the page, and returns their rows. It stores the rows together with `writes`. */
  async #rebuild(names: string[], writes: StorageWrite[] = []): Promise<Map<string, Row | undefined>> {
    const fence = this.raw.fence();
    const rows = new Map<string, Row | undefined>();
    await forEachLimited(names, PARALLEL_TRANSACTIONS, async (name) => {
      if (!this.raw.isOpen(name) || (this.catalog.copies.get(name)?.bytes ?? 0) > SMALL_BYTES) await nextTask();
      this.signal.throwIfAborted();
      try {
        const copy = await this.raw.inspect(name, this.needsContent);
        rows.set(name, copy && this.#makeRow(copy, writes));
        this.#accept(name, rows.get(name));
      } catch (cause) {
        const { code, message } = asDriftwoodError(cause);
        if (!UNUSABLE_COPY_CODES.has(code)) throw cause;
        this.sink.error(new DriftwoodError(code, `"${name}": ${message}`));
      }
    });
    // A row that cannot be stored is rebuilt on the next visit.
    if (writes.length > 0) await this.raw.write(writes, fence).catch(() => undefined);
    return rows;
  }

  #makeRow([name, key, marker, version, bytes, content, hasRemovals]: CopyInfo, writes: StorageWrite[]): Row {
    const row: Row = [ROW_FORMAT, marker, [...version], bytes, this.summarizer];
    const violation = this.catalog.hides(name) ? undefined : this.options.schema?.review(name, content);
    if (violation !== undefined) this.sink.error(violation);
    try {
      const summary = this.#summarize(content, name);
      if (summary !== undefined) row.push(summary);
      if (summary !== undefined && hasRemovals) row.push(true);
    } catch (cause) {
      row[4] = 0;
      this.sink.error(
        new DriftwoodError("SUMMARY_FAILED", `summarize failed for "${name}": ${String(cause)}`, { cause }),
      );
    }
    if (key !== undefined) writes.push([key, JSON.stringify(row)]);
    else this.#transient.add(row);
    return row;
  }

  get needsContent(): boolean {
    return this.options.summarize !== undefined || this.options.schema !== undefined;
  }

  #summarize(content: unknown, name: string): unknown {
    if (this.catalog.hides(name)) return undefined;
    const summary = this.options.summarize?.(content as object, name);
    if (summary instanceof Promise) throw new TypeError("it must be synchronous");
    // The copy is the same as after a reload, and does not keep the text alive that a title was sliced from.
    return summary === undefined ? undefined : JSON.parse(boundedJson(summary));
  }

  #lacksSummary(row: Row): boolean {
    return this.options.summarize !== undefined && row[4] !== this.summarizer;
  }

  #accept(name: string, row: Row | undefined, isNew = false): void {
    this.#show(name, row, isNew);
    this.#pack(name, row);
  }

  #pack(name: string, row: Row | undefined): void {
    // A row without a summary cannot say whether its content was erased.
    if (row?.[5] === undefined && this.options.summarize !== undefined) this.packs.set(name, undefined);
    this.packs.set(name, row && !this.#transient.has(row) ? row : undefined);
  }

  #show(name: string, row: Row | undefined, isNew: boolean): void {
    if (this.signal.aborted) return;
    // One zero byte encodes the empty version.
    this.raw.setStored(name, new Uint8Array(row?.[2] ?? [0]), isNew);
    this.#list(name, row);
  }

  #list(name: string, row: Row | undefined): void {
    const [, , version = [], bytes = 0, summarizer = 0, stored] = row ?? [];
    let summary = stored;
    if (summarizer !== this.summarizer) {
      summary =
        summarizer === 0
          ? undefined
          : (this.catalog.copies.get(name)?.summary ?? (this.#compatible.get(summarizer) ? stored : undefined));
    }
    this.catalog.setCopy(name, row && { revision: hash(version), bytes, summary });
  }
}

function parseRow(text: string): Row | undefined {
  try {
    const row = JSON.parse(text) as Row;
    return row[0] === ROW_FORMAT ? row : undefined;
  } catch {
    return undefined;
  }
}

/** Whether two JSON values have the same types and keys. Arrays may differ in length. */
function haveSameShape(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null)
    return a === b || (typeof a === typeof b && typeof a !== "object");
  if (Array.isArray(a) !== Array.isArray(b)) return false;
  const keys = Object.keys({ ...a, ...b }).filter((key) => !Array.isArray(a) || (key in a && key in b));
  return keys.every((key) => haveSameShape(a[key as keyof object], b[key as keyof object]));
}

/** A polynomial hash of 44 bits, the most for which every intermediate result is exact. */
function hash(bytes: Iterable<number>): number {
  let value = 1;
  for (const byte of bytes) value = (value * 509 + byte) % (2 ** 44 - 17);
  return value;
}
