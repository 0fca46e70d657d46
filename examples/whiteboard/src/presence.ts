/** Shares this user's cursor and selection, and shows those of the others. */
import { viewportCoordsToSceneCoords } from "@excalidraw/excalidraw";
import type { Collaborator, ExcalidrawImperativeAPI, SocketId } from "@excalidraw/excalidraw/types";
import type { Unsubscribe } from "driftwood-sync";
import type { BoardDoc, Person } from "./model.ts";

/** Presence is at most 4 KiB. This leaves room for the name and the cursor, and fits about 120 IDs. */
const SELECTION_BYTES = 3000;
const NAME_LENGTH = 40;

export function bindPresence(doc: BoardDoc, api: ExcalidrawImperativeAPI, name: string): Unsubscribe {
  const share = (fields: Partial<Person>): void =>
    doc.presence.set({ ...doc.presence.self, ...fields, name: name.slice(0, NAME_LENGTH) });

  let selection: object | undefined;
  function shareSelection(): void {
    if (selection === api.getAppState().selectedElementIds) return;
    selection = api.getAppState().selectedElementIds;
    share({ selected: idsThatFit(Object.keys(selection)) });
  }

  function sharePointer(event: PointerEvent): void {
    const state = api.getAppState();
    const tool = state.activeTool.type === "laser" ? "laser" : "pointer";
    share({ pointer: { ...viewportCoordsToSceneCoords(event, state), tool }, button: event.buttons ? "down" : "up" });
  }

  function showOthers(): void {
    api.updateScene({
      collaborators: new Map(
        [...doc.presence.others].map(([peer, person]) => [peer as SocketId, toCollaborator(person)]),
      ),
    });
  }

  shareSelection();
  showOthers();
  const listening = new AbortController();
  for (const type of ["pointerdown", "pointermove", "pointerup"] as const)
    addEventListener(type, sharePointer, { signal: listening.signal });
  const stopSharing = api.onChange(shareSelection);
  const stopShowing = doc.on("presence", showOthers);
  return () => {
    listening.abort();
    stopSharing();
    stopShowing();
    doc.presence.set(null);
  };
}

function idsThatFit(ids: string[]): string[] {
  const encoder = new TextEncoder();
  let bytes = 0;
  return ids.filter(
    (id) => bytes <= SELECTION_BYTES && (bytes += encoder.encode(`${JSON.stringify(id)},`).length) <= SELECTION_BYTES,
  );
}

/** The relay does not check presence, so a field can have any type. */
function toCollaborator(person: Person | null): Collaborator {
  const { name, pointer, button, selected } = person ?? {};
  return {
    username: typeof name === "string" ? name : "",
    pointer: Number.isFinite(pointer?.x) && Number.isFinite(pointer?.y) ? pointer : undefined,
    button,
    selectedElementIds: Object.fromEntries(
      (Array.isArray(selected) ? selected : []).filter((id) => typeof id === "string").map((id) => [id, true]),
    ),
  };
}
