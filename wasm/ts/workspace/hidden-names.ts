/**
 * Tells `previewWorkspace` which index rows to skip: those of deleted, purged and forbidden documents.
 *
 * The stored listing has that information, but only the WebAssembly module can decode it.
 */
import type { RawWorkspace } from "../core.js";
import type { Catalog } from "./catalog.js";

/** The row `["hidden", prefix]`. It also identifies the summaries that are current. */
export type HiddenRow = [summaryVersion: string | number | undefined, summarizer: number, names: string[]];

export class HiddenNames {
  /** The names that were last written, unless that has failed. */
  #names: string[] | undefined;
  #owner: string | undefined;

  constructor(
    private readonly raw: RawWorkspace,
    private readonly prefix: string,
    private readonly summaries: readonly [HiddenRow[0], HiddenRow[1]],
  ) {}

  /** Writes the row if it has changed. O(hidden names) if it has not. */
  update({ copies, live, stored }: Catalog): void {
    const [{ raw }, owner] = [this, this.raw.owner()];
    const isHidden = (name: string): boolean => copies.has(name) && !live.has(name);
    if (owner === this.#owner && this.#names?.length === copies.size - stored && this.#names.every(isHidden)) return;
    [this.#names, this.#owner] = [[...copies.keys()].filter(isHidden), owner];
    const row: HiddenRow = [...this.summaries, this.#names];
    raw.write([[[owner === undefined ? "hidden" : `hidden@${owner}`, this.prefix], row]], raw.fence()).catch(() => { this.#names = undefined; });
  }
}
