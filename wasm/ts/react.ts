/** `driftwood-sync/react`: documents in React. Snapshots keep their identity until they change, so they are external stores as they are. */
import { useCallback, useEffect, useState, useSyncExternalStore } from "react";

import { onSaving, type SavingState } from "./badge.js";
import type { Preview } from "./preview/types.js";
import { onRefused, type Refused, type RefusedSource } from "./refused.js";
import type { Doc, Status, Unsubscribe } from "./types.js";
import type { Workspace, WorkspaceStatus } from "./workspace/types.js";

/** What can be shown: a document or a container. */
export interface Shows<Snapshot> {
  toJSON(): Snapshot;
  subscribe(fn: () => void): Unsubscribe;
}

/**
 * Opens a document, and closes it when the component is gone or one of `inputs` has changed. Gives `undefined` until it is open; what keeps it
 * from opening is thrown to the next error boundary.
 *
 * ```jsx
 * const doc = useDoc(() => open("notes", { relay }), [relay]);
 * if (!doc) return <Spinner />;
 * ```
 */
export function useDoc<D extends Pick<Doc, "close">>(open: () => Promise<D>, inputs: readonly unknown[]): D | undefined {
  const [opened, setOpened] = useState<{ doc: D; inputs: readonly unknown[] }>();
  useEffect(() => {
    let isWanted = true;
    const opening = open();
    opening.then(
      (doc) => isWanted && setOpened({ doc, inputs }),
      (error: unknown) => isWanted && setOpened(() => { throw error; }),
    );
    return () => {
      isWanted = false;
      setOpened(undefined);
      // What could not be stored or opened was told already.
      opening.then((doc) => doc.close()).catch(() => undefined);
    };
  }, inputs);
  // That of other inputs is to be closed: whoever had it goes first, and writes nothing to it that was meant for the next.
  return opened?.inputs.every((input, i) => Object.is(input, inputs[i])) ? opened.doc : undefined;
}

/**
 * Reads a preview, and returns it until `live` can take its place: once that is open and, for a preview from a relay, has loaded
 * or cannot load because it was refused or closed. It returns `undefined` before the preview is read, if there is none, and as soon as one of `inputs` changes.
 *
 * ```jsx
 * const doc = useDoc(() => open(name, { relay, view: true }), [name]);
 * const early = usePreview(() => preview(name, { relay }), [name], doc);
 * ```
 */
export function usePreview<P extends Pick<Preview, "source">>(
  read: () => Promise<P | undefined>, inputs: readonly unknown[], live: Loading | undefined,
): P | undefined {
  const [found, setFound] = useState<{ preview: P | undefined; inputs: readonly unknown[] }>();
  useEffect(() => {
    let isWanted = true;
    void read().then((preview) => isWanted && setFound({ preview, inputs }));
    return () => {
      isWanted = false;
      setFound(undefined);
    };
  }, inputs);
  const preview = found?.inputs.every((input, i) => Object.is(input, inputs[i])) ? found.preview : undefined;
  const [settled, setSettled] = useState<Loading>();
  const isFromRelay = preview?.source === "relay";
  useEffect(() => {
    let isWanted = true;
    const settle = (): unknown => isWanted && setSettled(live);
    if (isFromRelay) live?.synced().then(settle, settle);
    return () => { isWanted = false; };
  }, [live, isFromRelay]);
  return live !== undefined && (!isFromRelay || live.status.loaded || settled === live) ? undefined : preview;
}

/** A document or a workspace. */
interface Loading {
  readonly status: Pick<Status, "loaded">;
  synced(): Promise<void>;
}

/** What a document or a container holds now. Renders again when something in it changes. */
export function useSnapshot<Snapshot>(shown: Shows<Snapshot>): Snapshot {
  const subscribe = useCallback((fn: () => void) => shown.subscribe(fn), [shown]);
  const get = () => shown.toJSON();
  return useSyncExternalStore(subscribe, get, get);
}

/** How a document stands: connected, saved where. */
export function useStatus(doc: Pick<Doc, "on" | "status">): Status {
  const subscribe = useCallback((fn: () => void) => doc.on("status", fn), [doc]);
  const get = () => doc.status;
  return useSyncExternalStore(subscribe, get, get);
}

/** Whether the document has caught up with a connected relay. See `Status.synced`. */
export function useSynced(doc: Pick<Doc, "on" | "status">): boolean {
  return useFlag(doc, "synced");
}

/** Whether the document's content is there to show: `false` means "still loading", not "empty". See `Status.loaded`. */
export function useLoaded(doc: Pick<Doc, "on" | "status">): boolean {
  return useFlag(doc, "loaded");
}

function useFlag(doc: Pick<Doc, "on" | "status">, flag: "synced" | "loaded"): boolean {
  const subscribe = useCallback((fn: () => void) => doc.on("status", fn), [doc]);
  const get = (): boolean => doc.status[flag];
  return useSyncExternalStore(subscribe, get, get);
}

/** How what was written here stands, for a badge: renders again only when that changes. */
export function useSaving(doc: Pick<Doc, "on" | "saved" | "status">): SavingState {
  const [state, setState] = useState<SavingState>("saved");
  useEffect(() => onSaving(doc, setState), [doc]);
  return state;
}

const NOTHING_REFUSED: readonly Refused[] = [];

/** The refused work of a document or workspace, oldest first. It is empty until it is read, and follows the changes of every tab. */
export function useRefused(source: RefusedSource): readonly Refused[] {
  const [read, setRead] = useState<{ source: RefusedSource; entries: readonly Refused[] }>();
  useEffect(() => onRefused(source, (entries) => setRead({ source, entries })), [source]);
  return read?.source === source ? read.entries : NOTHING_REFUSED;
}

/** What the others say about themselves, by id. */
export function useOthers<P>(doc: Pick<Doc<any, P>, "on" | "presence">): ReadonlyMap<string, P> {
  const subscribe = useCallback((fn: () => void) => doc.on("presence", fn), [doc]);
  const get = () => doc.presence.others;
  return useSyncExternalStore(subscribe, get, get);
}

/** Opens a workspace and closes it again, as {@link useDoc} does for a document. */
export function useWorkspace<S, T>(open: () => Promise<Workspace<S, T>>, inputs: readonly unknown[]): Workspace<S, T> | undefined {
  return useDoc(open, inputs);
}

/** The sorted names of a workspace's documents. Re-renders only when the list changes. */
export function useNames(workspace: Pick<Workspace, "on" | "names">): readonly string[] {
  return useWorkspaceValue(workspace, "change", () => workspace.names());
}

/** The sorted names of a workspace's deleted documents, for a trash view. Re-renders only when that list changes. */
export function useDeletedNames(workspace: Pick<Workspace, "on" | "deletedNames">): readonly string[] {
  return useWorkspaceValue(workspace, "change", () => workspace.deletedNames());
}

/** The summaries of a workspace's documents, by name. Re-renders only when the list or a summary changes. */
export function useSummaries<T>(workspace: Pick<Workspace<unknown, T>, "on" | "summaries">): ReadonlyMap<string, T> {
  return useWorkspaceValue(workspace, "change", () => workspace.summaries());
}

/** Whether this device has a copy of a workspace's document. A download or an eviction changes no summary, so {@link useSummaries} does not report it. */
export function useStored(workspace: Pick<Workspace, "on" | "isStored">, name: string): boolean {
  const get = (): boolean => workspace.isStored(name);
  useWorkspaceValue(workspace, "status", get);
  return useWorkspaceValue(workspace, "change", get);
}

/** A workspace's connection state, counts and download progress. */
export function useWorkspaceStatus(workspace: Pick<Workspace, "on" | "status">): WorkspaceStatus {
  return useWorkspaceValue(workspace, "status", () => workspace.status);
}

function useWorkspaceValue<V>(workspace: Pick<Workspace, "on">, event: "change" | "status", get: () => V): V {
  const subscribe = useCallback((fn: () => void) => workspace.on(event, fn), [workspace, event]);
  return useSyncExternalStore(subscribe, get, get);
}
