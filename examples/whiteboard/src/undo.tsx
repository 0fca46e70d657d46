/** Replaces Excalidraw's history with an undo manager, which reverts only this user's edits. */
import type { ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import type { UndoManager, Unsubscribe } from "driftwood-sync";
import { type ReactNode, useSyncExternalStore } from "react";
import type { BoardDoc } from "./model.ts";

export function bindUndo(doc: BoardDoc, api: ExcalidrawImperativeAPI): Unsubscribe {
  const manager = doc.undoManager({ scope: doc.map("shapes") });
  let isPointerDown = false;
  /** Typing a text and drawing a line click by click are gestures too, although the pointer is up. */
  function isInGesture(): boolean {
    const { newElement, editingTextElement } = api.getAppState();
    return Boolean(isPointerDown || newElement || editingTextElement);
  }
  replaceAction(api, manager, "undo", isInGesture);
  replaceAction(api, manager, "redo", isInGesture);

  // A step lasts until the next gesture begins, because Excalidraw finishes shapes and sizes pictures after the pointer is up.
  function startStep(): void {
    manager.stopGrouping();
    manager.startGrouping();
    // Excalidraw's own history is unused, and has no size limit.
    api.history.clear();
  }
  const listening = new AbortController();
  const options = { capture: true, signal: listening.signal };
  // A native menu can swallow `pointerup`. The next move then corrects the flag.
  for (const type of ["pointerdown", "pointermove", "pointerup", "pointercancel"] as const) {
    addEventListener(type, ({ buttons }) => (isPointerDown = buttons !== 0), options);
  }
  addEventListener("pointerdown", startStep, options);
  addEventListener("drop", startStep, options);
  // The untrusted keys are those with which text.ts reopens a label.
  addEventListener("keydown", (event) => event.repeat || !event.isTrusted || isInGesture() || startStep(), options);

  return () => {
    listening.abort();
    manager.close();
  };
}

/** An action with the name of a built-in one takes over its keys and the place of its button. */
function replaceAction(
  api: ExcalidrawImperativeAPI,
  manager: UndoManager,
  name: "undo" | "redo",
  isInGesture: () => boolean,
): void {
  const isUndo = name === "undo";
  const subscribe = (listener: () => void): Unsubscribe => manager.on("change", listener);

  function Button({ updateData }: { updateData: () => void }): ReactNode {
    const isEnabled = useSyncExternalStore(subscribe, () => (isUndo ? manager.canUndo : manager.canRedo));
    return (
      <button
        className="ToolIcon ToolIcon_type_button"
        aria-label={isUndo ? "Undo" : "Redo"}
        disabled={!isEnabled}
        onClick={() => updateData()}
      >
        <span className="ToolIcon__icon" aria-disabled={!isEnabled}>
          <svg
            viewBox="0 0 20 20"
            fill="none"
            stroke="currentColor"
            strokeWidth="1.25"
            strokeLinecap="round"
            strokeLinejoin="round"
          >
            <path
              d={isUndo ? "M7 11 4 8l3-3M4 8h9a3.5 3.5 0 0 1 0 7h-1" : "m13 11 3-3-3-3m3 3H7a3.5 3.5 0 0 0 0 7h1"}
            />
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
    perform: () => {
      if (!isInGesture()) manager[name]();
      // The observer in shapes.ts updates the scene.
      return false;
    },
  });
}
