/** The settings in the URL of the page: the notebook, the relays, and the note that is open. The tab's token is kept here too. */
import { sessionStorageOrNull } from "./identity";
import { deviceNumber, namespaceOption } from "./tab-device";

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
export function connectionOptions({ relays, newRelay = false }: Settings): { relay?: readonly string[]; newRelay?: boolean; token?: string; namespace?: string } {
  return relays.length > 0 ? { relay: relays, newRelay, ...login(), ...namespaceOption() } : namespaceOption();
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
  const title = notebook === DEFAULT_NOTEBOOK ? "Driftwood notes" : notebook;
  return deviceNumber() === 1 ? title : `Device ${deviceNumber()} · ${title}`;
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

/** The address of the shared or the private notebook on the same relays. */
export function notebookAddress(kind: "shared" | "private"): string {
  const query = new URLSearchParams(location.search);
  if (kind === "private") query.set("private", "");
  else query.delete("private");
  return `?${query}`;
}

/** The playground keeps the query, so that its link back leads to the same notebook and relay. */
export function playgroundAddress(): string {
  return `playground.html${location.search}`;
}
