/** Keeps the most recently used notes open, so that their undo stacks survive. The workspace syncs all others. */
import type { Doc } from "driftwood-sync";

const OPEN_MAX = 20;

interface Entry {
  readonly opening: Promise<Doc>;
  opened?: { readonly doc: Doc; readonly detach: () => void };
}

export class OpenNotes {
  /** Least recently used first. */
  readonly #entries = new Map<string, Entry>();

  /** `attach` runs for each opened document. The function that it returns runs before the document is closed. */
  constructor(
    private readonly open: (id: string) => Promise<Doc>,
    private readonly attach: (doc: Doc) => () => void,
  ) {}

  get(id: string): Promise<Doc> {
    const entry = this.#entries.get(id) ?? this.#add(id);
    this.#entries.delete(id);
    this.#entries.set(id, entry);
    return entry.opening;
  }

  ifOpen(id: string): Doc | null {
    return this.#entries.get(id)?.opened?.doc ?? null;
  }

  #add(id: string): Entry {
    const entry: Entry = { opening: this.open(id) };
    entry.opening.then(
      (doc) => {
        entry.opened = { doc, detach: this.attach(doc) };
        // Callers that wait for a document use it first.
        setTimeout(() => this.#closeOldest());
      },
      () => this.#entries.delete(id),
    );
    return entry;
  }

  #closeOldest(): void {
    for (const [id, { opened }] of [...this.#entries].slice(0, -OPEN_MAX)) {
      // Until a note is stored, memory may hold its only copy.
      if (!opened?.doc.status.saved.local) continue;
      this.#entries.delete(id);
      opened.detach();
      opened.doc.close().catch(reportError);
    }
  }
}
