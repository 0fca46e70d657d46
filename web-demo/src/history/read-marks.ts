/** Remembers which version of each note this browser has shown to its user. */
import type { Doc } from "driftwood-sync";
import { decodeVersion } from "driftwood-sync/inspector";
import { asFields, asRows, asString, fingerprintOf, hash } from "../content";
import type { Content } from "../content";
import { recall, remember } from "../device-state";

export interface ReadMark {
  readonly version: Uint8Array;
  /** Lets the sidebar compare a note without opening it. */
  readonly fingerprint: number;
}

/** Bounds the storage that a long note takes. Later lines count as unseen. */
const LINES_MAX = 2_000;

/** Tells whether a line or field is as the user last saw it. */
export type WasSeen = (part: unknown) => boolean;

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

  seenIn(id: string): WasSeen {
    const hashes = recall(`seen ${id}`);
    return (part) => Array.isArray(hashes) && hashes.includes(hashOf(part));
  }

  markRead(doc: Doc): void {
    const content = doc.toJSON();
    const mark = { version: doc.version(), fingerprint: fingerprintOf(content) };
    remember(`seen ${doc.name}`, partsOf(content).map(hashOf));
    this.#cache.set(doc.name, mark);
    remember(`read ${doc.name}`, [mark.fingerprint, ...mark.version]);
    this.onChange();
  }
}

function partsOf({ meta, todos, page, body }: Content): unknown[] {
  const lines = (asString(page) || asString(body)).split("\n", LINES_MAX);
  return [{ title: asFields(meta)["title"] }, ...asRows(todos).map(({ text, done }) => ({ text, done })), ...lines];
}

const hashOf = (part: unknown): number => hash(JSON.stringify(part));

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
