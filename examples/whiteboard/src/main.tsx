import { Excalidraw } from "@excalidraw/excalidraw";
import "@excalidraw/excalidraw/index.css";
import type { ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import { onSaving, open, type SavingState } from "driftwood-sync";
import { type ReactNode, useEffect, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";
import { nameControls } from "./control-names.ts";
import { bindKeyboard, KEYS_HINT } from "./keyboard.ts";
import type { Board, BoardDoc, Person } from "./model.ts";
import { bindPictures } from "./pictures.ts";
import { bindPresence } from "./presence.ts";
import { bindShapes } from "./shapes.ts";
import { bindUndo } from "./undo.tsx";
import { explain } from "./words.ts";

const STATUS: Record<SavingState, string> = {
  saved: "Saved",
  saving: "Saving…",
  offline: "Offline",
  refused: "Not saved",
};
const TOAST_MS = 15_000;

const darkMode = matchMedia("(prefers-color-scheme: dark)");
function onThemeChange(listener: () => void): () => void {
  darkMode.addEventListener("change", listener);
  return () => darkMode.removeEventListener("change", listener);
}

function Status({ doc }: { doc: BoardDoc }): ReactNode {
  const [state, setState] = useState<SavingState>();
  useEffect(() => onSaving(doc, setState), [doc]);
  return (
    <output className="status" aria-label="Sync status">
      {state && STATUS[state]}
    </output>
  );
}

function Whiteboard({ doc, name }: { doc: BoardDoc; name: string }): ReactNode {
  const [api, setApi] = useState<ExcalidrawImperativeAPI>();
  // Excalidraw empties its scene while it starts, and first calls `onChange` after that.
  const [hasStarted, setHasStarted] = useState(false);
  const theme = useSyncExternalStore(onThemeChange, () => (darkMode.matches ? "dark" : "light"));

  useEffect(() => {
    if (!api || !hasStarted) return;
    const showError = (error: unknown): void => {
      console.error(error);
      api.setToast({ message: explain(error), closable: true, duration: TOAST_MS });
    };
    const cleanups = [
      bindShapes(doc, api),
      bindUndo(doc, api),
      bindKeyboard(api),
      bindPresence(doc, api, name),
      bindPictures(doc, api, showError),
      doc.on("error", showError),
      doc.on("storage", (report) => report.code !== "STORAGE_RECOVERED" && showError(report)),
    ];
    // For the browser's console and for tests.
    Object.assign(window, { doc, excalidraw: api });
    return () => cleanups.forEach((cleanup) => cleanup());
  }, [doc, name, api, hasStarted]);

  return (
    <Excalidraw
      excalidrawAPI={setApi}
      onChange={() => setHasStarted(true)}
      renderTopRightUI={() => <Status doc={doc} />}
      theme={theme}
      isCollaborating
      handleKeyboardGlobally
      // An embedded page would load from the internet.
      validateEmbeddable={false}
      aiEnabled={false}
    >
      <p className="keys">{KEYS_HINT}</p>
    </Excalidraw>
  );
}

const query = new URLSearchParams(location.search);
nameControls(document.body);
const root = createRoot(document.getElementById("app")!);
// This resolves with the board as it is stored on this device, or waits for its first download while a relay answers.
open<Board, Person>(`boards/${query.get("board") ?? "main"}`, { relay: import.meta.env.RELAY_URL }).then(
  (doc) => root.render(<Whiteboard doc={doc} name={query.get("name") ?? "Guest"} />),
  (error: unknown) => {
    console.error(error);
    root.render(<p role="alert">{explain(error)}</p>);
  },
);

// The service worker lets the app start without its server. A page on plain HTTP has none, unless it is on localhost.
if ("serviceWorker" in navigator) navigator.serviceWorker.register("/sw.js").catch(console.warn);
