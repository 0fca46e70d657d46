import { Excalidraw } from "@excalidraw/excalidraw";
import "@excalidraw/excalidraw/index.css";
import type { ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import { onSaving, open, type SavingState } from "driftwood-sync";
import { type ReactNode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import type { Board, BoardDoc, Person } from "./model.ts";
import { bindPictures } from "./pictures.ts";
import { bindPresence } from "./presence.ts";
import { bindShapes } from "./shapes.ts";
import { bindUndo } from "./undo.tsx";

const STATUS: Record<SavingState, string> = {
  saved: "Saved",
  saving: "Saving…",
  offline: "Offline",
  refused: "Refused",
};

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

  useEffect(() => {
    if (!api || !hasStarted) return;
    const showError = ({ message }: Error): void => api.setToast({ message, closable: true, duration: Infinity });
    const cleanups = [
      bindShapes(doc, api),
      bindUndo(doc, api),
      bindPresence(doc, api, name),
      bindPictures(doc, api, showError),
      doc.on("error", showError),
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
      isCollaborating
      handleKeyboardGlobally
      // An embedded page would load from the internet.
      validateEmbeddable={false}
      aiEnabled={false}
    />
  );
}

const query = new URLSearchParams(location.search);
// This resolves with the board as it is stored on this device, and connects in the background.
const doc = await open<Board, Person>(`boards/${query.get("board") ?? "main"}`, { relay: import.meta.env.RELAY_URL });
createRoot(document.getElementById("app")!).render(<Whiteboard doc={doc} name={query.get("name") ?? "Guest"} />);

// The service worker lets the app start without its server. A page on plain HTTP has none, unless it is on localhost.
if ("serviceWorker" in navigator) navigator.serviceWorker.register("/sw.js").catch(console.warn);
