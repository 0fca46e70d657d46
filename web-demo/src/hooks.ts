/** The page's own React hooks, beside those of `driftwood-sync/react`. */
import { useCallback, useEffect, useRef, useState, useSyncExternalStore } from "react";
import type { Doc } from "driftwood-sync";
import { sessionStorageOrNull } from "./identity";
import { noteInHash } from "./settings";

/** Something computed from a document that is compared by content. */
export function useComputed<T>(doc: Doc, compute: (doc: Doc) => T): T {
  const subscribe = useCallback((fn: () => void) => doc.on("change", fn), [doc]);
  const last = useRef<{ key: string; value: T } | null>(null);
  return useSyncExternalStore(subscribe, () => {
    const value = compute(doc);
    const key = JSON.stringify(value);
    if (last.current?.key !== key) last.current = { key, value };
    return last.current.value;
  });
}

/** The text of a field that adds an item. The tab stores each keystroke, so the text survives leaving the note and a reload. */
export function useDraft(doc: Doc, field: string): [string, (text: string) => void] {
  const key = `driftwood-draft ${field} ${doc.name}`;
  const [draft, setDraft] = useState(() => sessionStorageOrNull()?.getItem(key) ?? "");
  const keep = (text: string): void => {
    setDraft(text);
    try {
      if (text === "") sessionStorageOrNull()?.removeItem(key);
      else sessionStorageOrNull()?.setItem(key, text);
    } catch {
      // The storage is full, so the draft lasts as long as the field.
    }
  };
  return [draft, keep];
}

/** Any of this page's own stores. */
export function useStore<T>(store: { get: () => T; subscribe: (fn: () => void) => () => void }): T {
  return useSyncExternalStore(store.subscribe, store.get);
}

/** The note named in the address's fragment. */
export function useNoteInHash(): string | null {
  return useSyncExternalStore(onHashChange, () => noteInHash(location.hash));
}

function onHashChange(fn: () => void): () => void {
  addEventListener("hashchange", fn);
  return () => removeEventListener("hashchange", fn);
}

/** Listens to keys anywhere on the page. */
export function useKeys(handle: (event: KeyboardEvent) => void): void {
  const latest = useRef(handle);
  useEffect(() => {
    latest.current = handle;
  });
  useEffect(() => {
    const listener = (event: KeyboardEvent): void => latest.current(event);
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}
