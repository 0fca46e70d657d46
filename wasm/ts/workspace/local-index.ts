/**
 * Keeps a stored index row for each local copy, so that opening a workspace decodes no document.
 *
 * Every write to a document also replaces its revision marker. A row is valid only while it quotes that marker, so edits
 * that were made without a workspace, in another tab or just before a crash are all detected.
 */
import { boundedJson } from "../check.js";
import type { CopyInfo, RawWorkspace, StorageWrite, WorkspaceSink } from "../core.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { Catalog } from "./catalog.js";
import { batches, nextTask, SLICE_MS } from "./scheduling.js";
import type { WorkspaceOptions } from "./types.js";

const ROW_FORMAT = 1;
const ROWS_PER_SCAN = 256;
const DOCUMENTS_PER_TRANSACTION = 48;
const PARALLEL_TRANSACTIONS = 8;

type Row = [format: number, marker: string, version: number[], bytes: number, summarizer: number, summary?: unknown];

export type IndexOptions = Pick<WorkspaceOptions<unknown, unknown>, "summarize" | "summaryVersion">;

export class LocalIndex {
  /** The documents whose copy may differ from the catalog. */
  readonly dirty = new Set<string>();
  /** Identifies the function that made a summary. */
  readonly #summarizer: number;

  constructor(
    private readonly raw: RawWorkspace,
    private readonly prefix: string,
    private readonly options: IndexOptions,
    private readonly catalog: Catalog,
    private readonly signal: AbortSignal,
    private readonly sink: Pick<WorkspaceSink, "error">,
  ) {
    this.#summarizer = hash(new TextEncoder().encode(`${options.summaryVersion} ${String(options.summarize)}`));
  }

  /** Compares the whole catalog with storage. Outdated summaries are left to {@link update}. */
  async scan(): Promise<void> {
    const [names, repeated] = [new Set<string>(), new Set<string>()];
    for (const name of await this.raw.storedNames()) {
      if (name.startsWith(this.prefix)) (names.has(name) ? repeated : names).add(name);
    }
    for (const name of this.catalog.copies.keys()) names.add(name);
    await nextTask();
    for (const batch of batches([...names].sort(), ROWS_PER_SCAN)) {
      const rows = await this.#readRows([batch[0] as string, batch.at(-1) as string]);
      const missing: string[] = [];
      for (const name of batch) {
        const row = repeated.has(name) ? undefined : rows.get(name);
        if (row === undefined) missing.push(name);
        else this.#accept(name, row);
        if (row !== undefined && this.#lacksSummary(row)) this.dirty.add(name);
      }
      await this.#rebuild(missing);
    }
  }

  /** Updates the catalog for the dirty documents, reusing the rows that another tab has written. */
  async update(): Promise<void> {
    for (const batch of batches([...this.dirty], DOCUMENTS_PER_TRANSACTION)) {
      for (const name of batch) this.dirty.delete(name);
      const closed = batch.filter((name) => !this.raw.isOpen(name));
      const rows = await this.#readRows(closed.flatMap((name) => [name, name]));
      const missing: string[] = [];
      for (const name of batch) {
        const row = rows.get(name);
        if (row === undefined || this.#lacksSummary(row)) missing.push(name);
        else this.#accept(name, row);
      }
      await this.#rebuild(missing);
    }
  }

  /** Stores some downloaded documents together with their rows. Returns whether there were any. */
  async storeDownloads(): Promise<boolean> {
    const transactions: Promise<void>[] = [];
    while (transactions.length < PARALLEL_TRANSACTIONS) {
      const [writes, rows] = [[] as StorageWrite[], new Map<string, Row>()];
      const deadline = performance.now() + SLICE_MS;
      do {
        const copy = this.raw.takeFetched(this.options.summarize !== undefined, writes);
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

  async #commitDownloads(writes: StorageWrite[], rows: Map<string, Row>): Promise<void> {
    const error = await this.raw.write(writes, this.raw.fence()).then(() => undefined, asDriftwoodError);
    if (error?.code === "FENCED") {
      // A concurrent destroy() aborted the write.
      for (const name of rows.keys()) this.raw.refresh(name);
      return;
    }
    if (error !== undefined) this.sink.error(error);
    for (const [name, row] of rows) {
      const wasDirty = this.dirty.has(name);
      if (error === undefined) this.#accept(name, row, true);
      // The announcement of the new copy comes back to this workspace too.
      if (!wasDirty) this.dirty.delete(name);
      this.raw.fetchDone(name, error === undefined);
    }
  }

  /** The valid rows in some ranges of names. */
  async #readRows(bounds: string[]): Promise<Map<string, Row>> {
    this.signal.throwIfAborted();
    const [markers, rows] = [new Map<string, string>(), new Map<string, Row>()];
    const decoder = new TextDecoder();
    // The markers come before the rows.
    for (const [[, name, prefix], value] of bounds.length > 0 ? await this.raw.readIndex(bounds) : []) {
      if (value instanceof Uint8Array) markers.set(name, decoder.decode(value));
      else if (prefix === this.prefix) {
        const row = parseRow(value);
        if (row?.[1] === (markers.get(name) ?? "")) rows.set(name, row);
      }
    }
    return rows;
  }

  /** Decodes documents one at a time and writes their rows. */
  async #rebuild(names: string[]): Promise<void> {
    const [writes, fence] = [[] as StorageWrite[], this.raw.fence()];
    for (const name of names) {
      await nextTask();
      this.signal.throwIfAborted();
      try {
        const copy = await this.raw.inspect(name, this.options.summarize !== undefined);
        this.#accept(name, copy && this.#makeRow(copy, writes));
      } catch (cause) {
        const { code, message } = asDriftwoodError(cause);
        if (code !== "FORMAT_TOO_NEW") throw cause;
        this.sink.error(new DriftwoodError(code, `"${name}": ${message}`));
      }
    }
    // A row that cannot be stored is rebuilt on the next visit.
    if (writes.length > 0) await this.raw.write(writes, fence).catch(() => undefined);
  }

  #makeRow([name, key, marker, version, bytes, content]: CopyInfo, writes: StorageWrite[]): Row {
    const row: Row = [ROW_FORMAT, marker, [...version], bytes, this.#summarizer];
    try {
      const summary = this.options.summarize?.(content as object, name);
      if (summary instanceof Promise) throw new TypeError("it must be synchronous");
      // The copy is the same as after a reload, and does not keep the text alive that a title was sliced from.
      if (summary !== undefined) row.push(JSON.parse(boundedJson(summary)));
    } catch (cause) {
      row[4] = 0;
      this.sink.error(new DriftwoodError("SUMMARY_FAILED", `summarize failed for "${name}": ${String(cause)}`, { cause }));
    }
    if (key !== undefined) writes.push([key, JSON.stringify(row)]);
    return row;
  }

  #lacksSummary(row: Row): boolean {
    return this.options.summarize !== undefined && row[4] !== this.#summarizer;
  }

  #accept(name: string, row: Row | undefined, isNew = false): void {
    if (this.signal.aborted) return;
    // One zero byte encodes the empty version.
    const [, , version = [0], bytes = 0, summarizer, summary] = row ?? [];
    this.raw.setStored(name, new Uint8Array(version), isNew);
    this.catalog.setCopy(name, row && { revision: hash(version), bytes, summary: summarizer === this.#summarizer ? summary : undefined });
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

/** A polynomial hash of 44 bits, the most for which every intermediate result is exact. */
function hash(bytes: Iterable<number>): number {
  let value = 1;
  for (const byte of bytes) value = (value * 509 + byte) % (2 ** 44 - 17);
  return value;
}
