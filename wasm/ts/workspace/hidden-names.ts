/**
 * Tells `previewWorkspace` which index rows to skip: those of deleted, purged and forbidden documents. It also names the listed
 * documents that have no row, because they are not on this device.
 *
 * The stored listing has that information, but only the WebAssembly module can decode it.
 */
import type { RawWorkspace } from "../core.js";
import type { Catalog } from "./catalog.js";

/** The row `["hidden", prefix]`. It also identifies the summaries that are current. */
export type HiddenRow = [
  summaryVersion: string | number | undefined,
  summarizer: number,
  names: string[],
  remote?: string[],
];

export class HiddenNames {
  /** The names that were last written, unless that has failed. */
  #names: string[] | undefined;
  #owner: string | undefined;

  constructor(
    private readonly raw: RawWorkspace,
    private readonly summaries: readonly [HiddenRow[0], HiddenRow[1]],
  ) {}

  /** Writes the row if the hidden names have changed. O(hidden names) if they have not. */
  update(catalog: Catalog): void {
    const { copies, live, stored } = catalog;
    const isHidden = (name: string): boolean => copies.has(name) && !live.has(name);
    if (
      this.raw.owner() !== this.#owner ||
      this.#names?.length !== copies.size - stored ||
      !this.#names.every(isHidden)
    )
      void this.write(catalog);
  }

  /** O(documents). */
  write({ copies, live }: Catalog): Promise<void> {
    const [{ raw }, owner] = [this, this.raw.owner()];
    [this.#names, this.#owner] = [[...copies.keys()].filter((name) => !live.has(name)), owner];
    const row: HiddenRow = [...this.summaries, this.#names, [...live].filter((name) => !copies.has(name))];
    return raw.storeHiddenNames(row).catch(() => {
      this.#names = undefined;
    });
  }
}
