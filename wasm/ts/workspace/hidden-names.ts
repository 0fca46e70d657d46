/**
 * Tells `previewWorkspace` which index rows to skip: those of deleted, purged and forbidden documents. It also names the listed
 * documents that have no row, because they are not on this device.
 *
 * The stored listing has that information, but only the WebAssembly module can decode it.
 */
import type { RawWorkspace } from "../core.js";
import type { Catalog } from "./catalog.js";
import type { Summarizer } from "./summarizer.js";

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
  #summarizer = 0;
  #remote: readonly string[] = [];

  constructor(
    private readonly raw: RawWorkspace,
    private readonly summarizer: Summarizer,
    /** Whether each listed document is about to get a copy. Naming them all would then only fill the disk. */
    private readonly downloadsAll: () => boolean,
  ) {}

  /** Writes the row if the hidden names have changed. O(hidden names) if they have not. */
  update(catalog: Catalog): void {
    if (this.#hasChanged(catalog)) void this.write(catalog);
  }

  #hasChanged({ copies, live, stored }: Catalog): boolean {
    const isHidden = (name: string): boolean => copies.has(name) && !live.has(name);
    return (
      this.raw.owner() !== this.#owner ||
      this.summarizer.id !== this.#summarizer ||
      this.#names?.length !== copies.size - stored ||
      !this.#names.every(isHidden)
    );
  }

  /** O(documents). */
  async write(catalog: Catalog): Promise<void> {
    const { copies, live } = catalog;
    const remote = this.downloadsAll() ? [] : [...live].filter((name) => !copies.has(name));
    const isSame = remote.length === this.#remote.length && remote.every((name, index) => name === this.#remote[index]);
    if (isSame && !this.#hasChanged(catalog)) return;
    this.#names = [...copies.keys()].filter((name) => !live.has(name));
    [this.#owner, this.#summarizer, this.#remote] = [this.raw.owner(), this.summarizer.id, remote];
    const row: HiddenRow = [this.summarizer.options.summaryVersion, this.#summarizer, this.#names, remote];
    await this.raw.storeHiddenNames(row).catch(() => {
      this.#names = undefined;
    });
  }
}
