/** Replaces Excalidraw's history with an undo manager, which reverts only this user's edits. */
import type { AppState, ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import type { UndoManager, Unsubscribe } from "driftwood-sync";
import { type ReactNode, useSyncExternalStore } from "react";
import type { BoardDoc } from "./model.ts";

export function bindUndo(doc: BoardDoc, api: ExcalidrawImperativeAPI): Unsubscribe {
  const manager = doc.undoManager({ scope: doc.map("shapes") });
  replaceAction(api, manager, "undo");
  replaceAction(api, manager, "redo");

  // A step lasts until the next gesture begins, because Excalidraw finishes shapes and sizes pictures after the pointer is up.
  function startStep(): void {
    manager.stopGrouping();
    manager.startGrouping();
    // Excalidraw's own history is unused, and has no size limit.
    api.history.clear();
  }
  const listening = new AbortController();
  const options = { capture: true, signal: listening.signal };
  addEventListener("pointerdown", startStep, options);
  addEventListener("drop", startStep, options);
  addEventListener("keydown", (event) => event.repeat || isInGesture(api.getAppState()) || startStep(), options);

  return () => {
    listening.abort();
    manager.close();
  };
}

function isInGesture(state: AppState): boolean {
  return Boolean(state.selectedElementsAreBeingDragged || state.isResizing || state.isRotating || state.newElement || state.editingTextElement);
}

/** An action with the name of a built-in one takes over its keys and the place of its button. */
function replaceAction(api: ExcalidrawImperativeAPI, manager: UndoManager, name: "undo" | "redo"): void {
  const isUndo = name === "undo";
  const subscribe = (listener: () => void): Unsubscribe => manager.on("change", listener);

  function Button({ updateData }: { updateData: () => void }): ReactNode {
    const isEnabled = useSyncExternalStore(subscribe, () => (isUndo ? manager.canUndo : manager.canRedo));
    return (
      <button className="ToolIcon ToolIcon_type_button" aria-label={isUndo ? "Undo" : "Redo"} disabled={!isEnabled} onClick={() => updateData()}>
        <span className="ToolIcon__icon" aria-disabled={!isEnabled}>
          <svg viewBox="0 0 20 20" fill="none" stroke="currentColor" strokeWidth="1.25" strokeLinecap="round" strokeLinejoin="round">
            <path d={isUndo ? "M7 11 4 8l3-3M4 8h9a3.5 3.5 0 0 1 0 7h-1" : "m13 11 3-3-3-3m3 3H7a3.5 3.5 0 0 0 0 7h1"} />
          </svg>
        </span>
      </button>
    );
  }

  api.registerAction({
    name,
    label: `buttons.${name}`,
    trackEvent: false,
    PanelComponent: Button,
    keyTest: (event) => {
      // On a keyboard without Latin letters, shortcuts go by the position of the key.
      const key = /^[a-z]$/i.test(event.key) ? `Key${event.key.toUpperCase()}` : event.code;
      if (!(event.ctrlKey || event.metaKey) || event.altKey) return false;
      return key === "KeyZ" ? event.shiftKey !== isUndo : key === "KeyY" && !isUndo;
    },
    perform: (_elements, state) => {
      if (!isInGesture(state)) manager[name]();
      // The observer in shapes.ts updates the scene.
      return false;
    },
  });
}
