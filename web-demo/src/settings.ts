/** The settings in the URL of the page: the notebook, the relays, and the note that is open. The tab's token is kept here too. */
import { hasIdentity, sessionStorageOrNull } from "./identity";

export interface Settings {
  /** The document with the list of notes. */
  readonly notebook: string;
  /** Addresses of relays; none means that only tabs of this browser share. */
  readonly relays: readonly string[];
  /** Whether the page shows an encrypted notebook in place of the shared one. */
  readonly isPrivate: boolean;
  /** Whether the stored notes may move to an unrelated relay. */
  readonly newRelay?: boolean;
}

/** A key in the tab's session storage. */
const TOKEN = "driftwood-token";
const DEFAULT_NOTEBOOK = "notebook";
const DEFAULT_RELAY = "ws://localhost:4455/sync";

/** Reads `?notebook=name&relay=ws://host:port/sync`; `relay` may be given more than once, or be `none`. */
export function readSettings(search: string): Settings {
  const query = new URLSearchParams(search);
  const given = query.getAll("relay").filter((relay) => relay !== "");
  const relays = given.length === 0 ? [DEFAULT_RELAY] : given.filter((relay) => relay !== "none");
  return { notebook: query.get("notebook") || DEFAULT_NOTEBOOK, relays, isPrivate: query.has("private"), newRelay: query.has("new-relay") };
}

/** The options with which documents are opened and previewed. */
export function connectionOptions({ relays, newRelay = false }: Settings): { relay?: readonly string[]; newRelay?: boolean; token?: string } {
  return relays.length > 0 ? { relay: relays, newRelay, ...login() } : {};
}

export function login(): { token?: string } {
  const token = sessionStorageOrNull()?.getItem(TOKEN);
  return token ? { token } : {};
}

export function rememberToken(token: string): void {
  sessionStorageOrNull()?.setItem(TOKEN, token);
}

/** What to call the notebook on the page. */
export function notebookTitle({ notebook, isPrivate }: Settings): string {
  if (isPrivate) return "Private notebook";
  return notebook === DEFAULT_NOTEBOOK ? "Driftwood notes" : notebook;
}

/** The note named in the address's fragment, or null. */
export function noteInHash(hash: string): string | null {
  try {
    return decodeURIComponent(hash.replace(/^#/, "")) || null;
  } catch {
    return null;
  }
}

export function hashOf(note: string | null): string {
  return note === null ? "#" : `#${encodeURIComponent(note)}`;
}

/** The address of another view on the same relays. */
export function addressOf(view: "intro" | "shared" | "private"): string {
  const query = new URLSearchParams(location.search);
  query.delete("intro");
  query.delete("private");
  if (view !== "shared") query.set(view, "");
  else if (!query.has("notebook")) query.set("notebook", "");
  return `?${query}`;
}

/** The introduction is for a browser that has never opened the notebook, unless the address asks for a view. */
export function showsIntro({ relays }: Settings): boolean {
  const query = new URLSearchParams(location.search);
  if (query.has("intro")) return true;
  const wantsNotebook = location.hash !== "" || ["notebook", "private", "new-relay"].some((key) => query.has(key));
  return relays.length > 0 && !wantsNotebook && !hasIdentity();
}
