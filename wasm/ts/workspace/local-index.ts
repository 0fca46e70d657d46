/**
 * Keeps a stored index row for each local copy, so that opening a workspace decodes no document.
 *
 * A row is valid only while the stored copy has exactly the version that it was made from, so edits that were made without a
 * workspace, in another tab or just before a crash are all detected.
 */
import type { CopyInfo, IndexWrite, RawWorkspace, WorkspaceSink } from "../core.js";
import type { EditedDocument } from "../edit-watchers.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { isReserved } from "../reserved-names.js";
import type { SchemaSupport } from "../schema/install.js";
import type { Catalog } from "./catalog.js";
import { batches, forEachLimited, nextTask, SLICE_MS } from "./scheduling.js";
import { hash, type Summarizer } from "./summarizer.js";

const ROWS_PER_SCAN = 1_024;
/** The limits of one transaction of downloads. This number of small records fills about one bucket. */
const DOWNLOADS_MAX = 1_024;
const DOWNLOAD_BYTES_MAX = 256 << 10;
const PARALLEL_READS = 32;
/** An open document of up to this size is summarized faster than a task is scheduled. */
const SMALL_BYTES = 4_096;
/** The errors that concern one copy, and not the storage. */
const UNUSABLE_COPY_CODES = new Set(["FORMAT_TOO_NEW", "KEY_MISSING", "DECRYPTION_FAILED"]);

/** A row as it is stored, in JSON. */
export type StoredRow = [bytes: number, summarizer: number, summary?: unknown, isFragment?: true];

interface Row {
  readonly version: Uint8Array;
  readonly bytes: number;
  /** Identifies the function that made the summary. It is 0 if that has failed. */
  readonly summarizer: number;
  readonly summary: unknown;
  readonly isFragment?: boolean | undefined;
}

export class LocalIndex {
  /** The documents that this tab has edited since their last update. Their stored rows are outdated, and not worth reading. */
  readonly #edited = new Set<string>();
  /** The rows of dirty documents that were built as the documents closed. They save reading the documents again. */
  readonly #prepared = new Map<string, { row?: Row; readonly writes: IndexWrite[] }>();

  constructor(
    private readonly raw: RawWorkspace,
    private readonly prefix: string,
    private readonly summarizer: Summarizer,
    private readonly schema: SchemaSupport | undefined,
    private readonly catalog: Catalog,
    private readonly signal: AbortSignal,
    private readonly sink: Pick<WorkspaceSink, "error">,
  ) {}

  /** Compares the whole catalog with storage, and recomputes the summaries that another function has made. */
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
      const missing: string[] = [];
      for (const name of batch) {
        const row = repeated.has(name) || this.raw.isOpen(name) ? undefined : rows.get(name);
        if (row === undefined || this.#needsRebuild(row)) missing.push(name);
        else this.#accept(name, row);
      }
      await this.#rebuild(missing);
      if (batch.length === ROWS_PER_SCAN) await nextTask();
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
      copy = { ...copy, isFragment: this.raw.isFragment(name) };
      if (this.summarizer.exists) copy = { ...copy, summary: this.#summarize(document.toJSON(), name) };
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
      } else if (row === undefined || this.#needsRebuild(row) || this.raw.isOpen(name)) missing.push(name);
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
    for (const [index, end, [bytes, summarizer, summary, isFragment]] of JSON.parse(`[${text}]`) as [
      number,
      number,
      StoredRow,
    ][]) {
      rows.set(names[index]!, {
        version: versions.subarray(start, end),
        bytes,
        summarizer,
        summary: isFragment ? (summary ?? undefined) : summary,
        isFragment,
      });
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

  #makeRow([name, owner, version, bytes, content, isFragment]: CopyInfo, writes: IndexWrite[]): Row {
    const stored: StoredRow = [bytes, this.summarizer.id];
    const violation = this.catalog.hides(name) ? undefined : this.schema?.review(name, content);
    if (violation !== undefined) this.sink.error(violation);
    try {
      const summary = this.#summarize(content, name);
      if (summary !== undefined) stored.push(summary);
    } catch (cause) {
      stored[1] = 0;
      this.sink.error(cause);
    }
    if (isFragment) stored[3] = true;
    if (owner !== undefined) writes.push([name, owner, version, JSON.stringify(stored)]);
    return { version, bytes, summarizer: stored[1], summary: stored[2], isFragment: stored[3] };
  }

  get needsContent(): boolean {
    return this.summarizer.exists || this.schema !== undefined;
  }

  #summarize(content: unknown, name: string): unknown {
    return this.catalog.hides(name) ? undefined : this.summarizer.ofCopy(content, name);
  }

  /** A fragment can turn out to be whole without a change of its version. */
  #needsRebuild(row: Row): boolean {
    return row.isFragment === true || (this.summarizer.exists && row.summarizer !== this.summarizer.id);
  }

  #accept(name: string, row: Row | undefined, isNew = false): void {
    if (this.signal.aborted) return;
    // One zero byte encodes the empty version.
    this.raw.setStored(name, row?.version ?? new Uint8Array(1), isNew);
    // Once the catalog has lost the copy, it would take the entry's change for a remote edit.
    if (row === undefined && this.catalog.copies.has(name)) this.raw.emitEntries(false);
    this.#list(name, row);
  }

  #list(name: string, row: Row | undefined): void {
    const { version = [], bytes = 0, summarizer = 0, summary: stored, isFragment } = row ?? {};
    // The summary of another function could crash the code that renders it.
    const summary = summarizer === this.summarizer.id ? stored : undefined;
    this.catalog.setCopy(name, row && { revision: hash(version), bytes, summary, isFragment });
  }
}
