/** Shows this tab's edits in the catalog before they are stored and indexed. */
import type { RawWorkspace } from "../core.js";
import { type EditedDocument, type EditWatcher, editWatchers } from "../edit-watchers.js";
import { isReserved } from "../reserved-names.js";
import type { Session } from "../session.js";
import type { LocalIndex } from "./local-index.js";

export class Previews implements EditWatcher {
  /** The open documents with an edit that the catalog does not show yet. */
  readonly #pending = new Map<EditedDocument, Session>();
  #isFrameRequested = false;

  constructor(
    private readonly raw: RawWorkspace,
    private readonly prefix: string,
    private readonly index: LocalIndex,
    private readonly host: { committed(name: string): void; beforeFrame(): void },
  ) {}

  edited(document: EditedDocument, session: Session): void {
    if (!document.name.startsWith(this.prefix) || this.#pending.has(document)) return;
    // A document of the same name can belong to another namespace, storage, user or request.
    if (session.raw.client() !== this.raw.client() || (session.isEncrypted && !isReserved(this.prefix))) return;
    this.#pending.set(document, session);
    // The module commits the edit in a microtask that is already queued.
    queueMicrotask(() => {
      if (this.#owns(document)) this.host.committed(document.name);
    });
    if (this.#isFrameRequested) return;
    this.#isFrameRequested = true;
    (globalThis.requestAnimationFrame ?? setTimeout)(() => {
      this.#isFrameRequested = false;
      this.host.beforeFrame();
    });
  }

  closing(document: EditedDocument): void {
    this.#show(document);
  }

  flush(): void {
    for (const document of this.#pending.keys()) this.#show(document);
  }

  #show(document: EditedDocument): void {
    const session = this.#pending.get(document);
    if (session === undefined || session.inTransaction || session.isSeeding) return;
    this.#pending.delete(document);
    if (this.#owns(document)) this.index.preview(document);
  }

  #owns({ name }: EditedDocument): boolean {
    return editWatchers.has(this) && this.raw.isOpen(name);
  }
}
