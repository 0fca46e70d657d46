/**
 * Keeps a stored index row for each local copy, so that opening a workspace decodes no document.
 *
 * A row is valid only while the stored copy has exactly the version that it was made from, so edits that were made without a
 * workspace, in another tab or just before a crash are all detected.
 */
import { boundedJson } from "../check.js";
import type { CopyInfo, IndexWrite, RawWorkspace, WorkspaceSink } from "../core.js";
import type { EditedDocument } from "../edit-watchers.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { isReserved } from "../reserved-names.js";
import type { SchemaSupport } from "../schema/install.js";
import type { Catalog } from "./catalog.js";
import { batches, forEachLimited, nextTask, SLICE_MS } from "./scheduling.js";
import type { WorkspaceOptions } from "./types.js";

const ROWS_PER_SCAN = 1_024;
/** The limits of one transaction of downloads. This number of small records fills about one bucket. */
const DOWNLOADS_MAX = 1_024;
const DOWNLOAD_BYTES_MAX = 256 << 10;
const PARALLEL_READS = 32;
/** An open document of up to this size is summarized faster than a task is scheduled. */
const SMALL_BYTES = 4_096;
/** How many outdated summaries are recomputed before the others are shown. */
const SAMPLES = 8;
/** The errors that concern one copy, and not the storage. */
const UNUSABLE_COPY_CODES = new Set(["FORMAT_TOO_NEW", "KEY_MISSING", "DECRYPTION_FAILED"]);

/** A row as it is stored, in JSON. */
export type StoredRow = [bytes: number, summarizer: number, summary?: unknown];

interface Row {
  readonly version: Uint8Array;
  readonly bytes: number;
  /** Identifies the function that made the summary. It is 0 if that has failed. */
  readonly summarizer: number;
  readonly summary: unknown;
}

export type IndexOptions = Pick<WorkspaceOptions<unknown, unknown>, "summarize" | "summaryVersion"> & {
  readonly schema: SchemaSupport | undefined;
};

export class LocalIndex {
  /** The documents that this tab has edited since their last update. Their stored rows are outdated, and not worth reading. */
  readonly #edited = new Set<string>();
  /** The rows of dirty documents that were built as the documents closed. They save reading the documents again. */
  readonly #prepared = new Map<string, { row?: Row; readonly writes: IndexWrite[] }>();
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
    this.summarizer = hash(new TextEncoder().encode(`${options.summaryVersion} ${String(options.summarize)}`));
  }

  /** Compares the whole catalog with storage. Outdated summaries are left to {@link update}. */
  async scan(): Promise<void> {
    const [names, repeated] = [new Set<string>(), new Set<string>()];
    const storedNames = await this.raw.storedNames();
    await nextTask();
    for (const name of storedNames) {
      if (isReserved(name) ? this.raw.covers(name) : name.startsWith(this.prefix))
        (names.has(name) ? repeated : names).add(name);
    }
    for (const name of this.catalog.copies.keys()) names.add(name);
    for (const batch of batches([...names].sort(), ROWS_PER_SCAN)) {
      const rows = await this.#readIndex(batch);
      await this.#sample(rows);
      const missing: string[] = [];
      for (const name of batch) {
        const row = repeated.has(name) || this.raw.isOpen(name) ? undefined : rows.get(name);
        if (row === undefined) missing.push(name);
        else this.#accept(name, row);
        if (row !== undefined && this.#lacksSummary(row)) this.raw.markDirty(name);
      }
      await this.#rebuild(missing);
      if (batch.length === ROWS_PER_SCAN) await nextTask();
    }
  }

  /**
   * Finds out whether outdated summaries may be shown until they are recomputed. A minifier changes a function's source text but
   * not its results. Summaries of another shape, however, could crash the code that renders them.
   */
  async #sample(rows: Map<string, Row>): Promise<void> {
    const unknown = [...rows].filter(
      ([, row]) => this.#lacksSummary(row) && row.summary !== undefined && !this.#compatible.has(row.summarizer),
    );
    const samples = unknown.filter((_, index) => index % Math.ceil(unknown.length / SAMPLES) === 0);
    const rebuilt = await this.#rebuild(samples.map(([name]) => name));
    for (const [name, { summarizer, summary }] of samples) {
      const row = rebuilt.get(name);
      if (row === undefined) continue;
      rows.set(name, row);
      this.#compatible.set(
        summarizer,
        this.#compatible.get(summarizer) !== false && haveSameShape(summary, row.summary),
      );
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
    const prepared: { row?: Row; writes: IndexWrite[] } = { writes: [] };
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
    const rows = await this.#readIndex(closed);
    const [missing, writes] = [[] as string[], [] as IndexWrite[]];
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

  /** Stores some downloads, which are new copies or changes to closed ones, together with their rows. Returns whether there were any. */
  async storeDownloads(): Promise<boolean> {
    const reading = this.raw.readOutdated(DOWNLOADS_MAX);
    if (reading !== undefined) await reading;
    const [rows, writes] = [new Map<string, Row>(), [] as IndexWrite[]];
    let [bytes, deadline] = [0, performance.now() + SLICE_MS];
    // The copies that were read come first, and are all taken.
    while (rows.size < DOWNLOADS_MAX && bytes < DOWNLOAD_BYTES_MAX) {
      const copy = this.raw.takeDownload(this.needsContent);
      if (copy === undefined) break;
      rows.set(copy[0], this.#makeRow(copy, writes));
      if (reading === undefined) bytes += copy[3];
      if (performance.now() < deadline) continue;
      await nextTask();
      deadline = performance.now() + SLICE_MS;
    }
    await this.#commitDownloads(rows, writes);
    return reading !== undefined || writes.length > 0;
  }

  async #commitDownloads(rows: Map<string, Row>, writes: IndexWrite[]): Promise<void> {
    const isInUse = (name: string): boolean => this.raw.isDirty(name) || this.raw.isOpen(name);
    // The app may have used a document since it was taken. It is then opened and synced instead.
    const superseded = new Set([...rows.keys()].filter(isInUse));
    const written = this.raw.writeDownloads(writes.filter(([name]) => !superseded.has(name)));
    const error = await written.then(() => undefined, asDriftwoodError);
    let hasFailed = false;
    for (const [name, row] of rows) {
      // FENCED means that a concurrent destroy() has aborted the write. An existing copy is opened then too, which retries its writes.
      const isOpened = superseded.has(name) || (error !== undefined && this.catalog.copies.has(name));
      const failure = isOpened ? "FENCED" : error?.code;
      if (failure !== undefined) hasFailed ||= failure !== "FENCED";
      else if (!isInUse(name)) this.#accept(name, row, true);
      else if (!this.signal.aborted) {
        this.raw.setStored(name, row.version, true);
        this.raw.markDirty(name);
      }
      this.raw.downloadEnded(name, row.version, failure);
    }
    if (hasFailed) this.sink.error(error);
  }

  /** The valid rows of some documents. */
  async #readIndex(names: string[]): Promise<Map<string, Row>> {
    this.signal.throwIfAborted();
    const rows = new Map<string, Row>();
    if (names.length === 0) return rows;
    const [text, versions] = await this.raw.readIndex(names);
    let start = 0;
    for (const [index, end, [bytes, summarizer, summary]] of JSON.parse(`[${text}]`) as [number, number, StoredRow][]) {
      rows.set(names[index]!, { version: versions.subarray(start, end), bytes, summarizer, summary });
      start = end;
    }
    return rows;
  }

  /** Decodes documents without blocking the page, and returns their rows. It stores the rows together with `writes`. */
  async #rebuild(names: string[], writes: IndexWrite[] = []): Promise<Map<string, Row | undefined>> {
    const removals = this.raw.removals();
    const rows = new Map<string, Row | undefined>();
    await forEachLimited(names, PARALLEL_READS, async (name) => {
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
    if (writes.length > 0) this.raw.queueRows(writes, removals);
    return rows;
  }

  #makeRow([name, owner, version, bytes, content]: CopyInfo, writes: IndexWrite[]): Row {
    const stored: StoredRow = [bytes, this.summarizer];
    const violation = this.catalog.hides(name) ? undefined : this.options.schema?.review(name, content);
    if (violation !== undefined) this.sink.error(violation);
    try {
      const summary = this.#summarize(content, name);
      if (summary !== undefined) stored.push(summary);
    } catch (cause) {
      stored[1] = 0;
      this.sink.error(
        new DriftwoodError("SUMMARY_FAILED", `summarize failed for "${name}": ${String(cause)}`, { cause }),
      );
    }
    if (owner !== undefined) writes.push([name, owner, version, JSON.stringify(stored)]);
    return { version, bytes, summarizer: stored[1], summary: stored[2] };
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
    return this.options.summarize !== undefined && row.summarizer !== this.summarizer;
  }

  #accept(name: string, row: Row | undefined, isNew = false): void {
    if (this.signal.aborted) return;
    // One zero byte encodes the empty version.
    this.raw.setStored(name, row?.version ?? new Uint8Array(1), isNew);
    this.#list(name, row);
  }

  #list(name: string, row: Row | undefined): void {
    const { version = [], bytes = 0, summarizer = 0, summary: stored } = row ?? {};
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
