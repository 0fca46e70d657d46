/** Full-text search. The index is built on first use with `workspace.read()`, which opens no document. */
import type { DocSnapshot, Workspace } from "driftwood-sync";
import { plainText } from "./content";
import type { Preview } from "./content";
import type { NoteSummary } from "./notebook";
import { Store } from "./store";

const BATCH_SIZE = 50;

export class SearchIndex {
  /** Increases whenever the index changes. */
  readonly revision = new Store(0);
  readonly #texts = new Map<string, string>();
  #indexing: Promise<void> | undefined;

  constructor(private readonly workspace: Workspace<DocSnapshot, Preview>) {
    workspace.on("change", ({ created, changed, deleted }) => {
      this.#indexing = this.#indexing?.then(() => this.#index([...created, ...changed, ...deleted]));
    });
  }

  /** Resolves when the index is current. */
  build(): Promise<void> {
    return (this.#indexing ??= this.#index(this.workspace.names()));
  }

  has(id: string): boolean {
    return this.#texts.has(id);
  }

  /** Whether a note contains every word of the query. */
  matches({ id, title }: NoteSummary, query: string): boolean {
    const texts = [title.toLocaleLowerCase(), this.#texts.get(id) ?? ""];
    return query
      .toLocaleLowerCase()
      .split(/\s+/)
      .every((word) => texts.some((text) => text.includes(word)));
  }

  async #index(ids: readonly string[]): Promise<void> {
    for (let start = 0; start < ids.length; start += BATCH_SIZE) {
      await Promise.all(ids.slice(start, start + BATCH_SIZE).map((id) => this.#read(id)));
      this.revision.set(this.revision.get() + 1);
    }
  }

  async #read(id: string): Promise<void> {
    // An unreadable note stays out of the index, and the sidebar says that the search is incomplete.
    const content = await this.workspace.read(id, { waitForDownload: false }).catch(() => undefined);
    if (content) this.#texts.set(id, plainText(content).toLocaleLowerCase());
    else this.#texts.delete(id);
  }
}
