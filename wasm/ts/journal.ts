import { checkedBytes, checkedCharacters } from "./check.js";
import { DriftwoodError } from "./error.js";
import { opaque } from "./opaque.js";
import type { Session } from "./session.js";
import { withoutHiddenRoots } from "./hidden-roots.js";
import { takeDocument } from "./snapshot.js";
import type { DocSnapshot, Journal, NamedVersion } from "./types.js";

/** The past of a document, as users see it. */
export class JournalFace implements Journal {
  static {
    opaque(this);
  }

  constructor(private readonly session: Session) {}

  name(label: string): NamedVersion {
    this.session.checkpoint();
    this.session.demand((raw) => raw.journalName(checkedCharacters(label, "a version's name")));
    return this.names().at(-1) as NamedVersion;
  }

  names(): readonly NamedVersion[] {
    return Object.freeze(this.session.ask((raw) => raw.journalNames()).map((named) => Object.freeze(named)));
  }

  at(version: string | Uint8Array): DocSnapshot {
    const bytes = this.version(version);
    return withoutHiddenRoots(takeDocument(this.session.ask((raw) => raw.journalAt(bytes)))) as DocSnapshot;
  }

  forget(before: string | Uint8Array): void {
    const bytes = this.version(before);
    this.session.demand((raw) => raw.journalForget(bytes));
  }

  /** The version of a name, or the one given. */
  version(version: string | Uint8Array): Uint8Array {
    this.session.checkpoint();
    if (typeof version !== "string") return checkedBytes(version);
    const named = this.names().find(({ label }) => label === version);
    if (named === undefined) throw new DriftwoodError("NOT_RECORDED", `no version is named "${version}"`);
    return named.version;
  }
}
