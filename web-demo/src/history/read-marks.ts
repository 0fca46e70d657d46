/** Remembers which version of each note this browser has shown to its user. */
import type { Doc } from "driftwood-sync";
import { decodeVersion } from "driftwood-sync/inspector";
import { fingerprintOf } from "../content";
import { recall, remember } from "../device-state";

export interface ReadMark {
  readonly version: Uint8Array;
  /** Lets the sidebar compare a note without opening it. */
  readonly fingerprint: number;
}

export class ReadMarks {
  readonly #cache = new Map<string, ReadMark | null>();

  constructor(private readonly onChange: () => void) {
    globalThis.addEventListener?.("storage", () => {
      this.#cache.clear();
      onChange();
    });
  }

  /** Null for a note that was never shown here. */
  get(id: string): ReadMark | null {
    if (!this.#cache.has(id)) this.#cache.set(id, load(id));
    return this.#cache.get(id)!;
  }

  markRead(doc: Doc): void {
    const mark = { version: doc.version(), fingerprint: fingerprintOf(doc.toJSON()) };
    this.#cache.set(doc.name, mark);
    remember(`read ${doc.name}`, [mark.fingerprint, ...mark.version]);
    this.onChange();
  }
}

function load(id: string): ReadMark | null {
  const stored = recall(`read ${id}`);
  if (!Array.isArray(stored)) return null;
  const version = Uint8Array.from(stored.slice(1));
  try {
    decodeVersion(version);
    return { version, fingerprint: Number(stored[0]) };
  } catch {
    // A damaged mark must not keep the note from opening.
    return null;
  }
}
