/**
 * Notes in `localStorage` which files of copied references are not queued in IndexedDB yet.
 *
 * A page that unloads still stores or stashes its last edit, but cannot finish the transaction that queues the file. The next page
 * finds the note, and queues the file in its place.
 */
import type { ClientInfo, Setup } from "../core.js";
import type { FileId } from "./store.js";
import type { Owner } from "./table.js";

export interface CopyNote extends FileId {
  readonly document: string;
  readonly owner: Owner;
}

type Place = Pick<ClientInfo, "namespace" | "stored" | "adapter">;

const prefixOf = ({ namespace }: Place): string => `driftwood-copy:${JSON.stringify(namespace ?? null)}`;
const keyOf = (place: Place, { document, sha256, size, owner }: CopyNote): string =>
  prefixOf(place) + JSON.stringify({ document, sha256, size, owner });

function withStorage<T>({ stored, adapter }: Place, action: (storage: Storage) => T): T | undefined {
  try {
    return stored && !adapter ? action(window.localStorage) : undefined;
  } catch {
    // Workers and Node have none, and a browser may refuse it. The stash of edits is then unavailable too.
    return undefined;
  }
}

export function addCopyNote(place: Place, note: CopyNote): void {
  withStorage(place, (storage) => storage.setItem(keyOf(place, note), ""));
}

export function removeCopyNote(place: Place, note: CopyNote): void {
  withStorage(place, (storage) => storage.removeItem(keyOf(place, note)));
}

export function copyNotes(place: Place): CopyNote[] {
  const prefix = prefixOf(place);
  const read = (storage: Storage): CopyNote[] =>
    Object.keys(storage)
      .filter((key) => key.startsWith(prefix))
      .map((key) => JSON.parse(key.slice(prefix.length)) as CopyNote);
  return withStorage(place, read) ?? [];
}

/** Removes the notes of a destroyed document, or of a whole namespace. */
export function removeCopyNotes({ namespace, adapter, login }: Setup, document: string | undefined): void {
  const place = { namespace, stored: true, adapter: adapter !== undefined };
  for (const note of copyNotes(place)) {
    const isVisible = login?.user === undefined || note.owner === undefined || note.owner === login.user;
    if (document === undefined || (note.document === document && isVisible)) removeCopyNote(place, note);
  }
}
