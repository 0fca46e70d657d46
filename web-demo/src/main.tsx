import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import "driftwood-sync/attachments";
import { App } from "./app";
import { IdentityStore, localStorageOrNull } from "./identity";
import { resumeLastNote } from "./last-note";
import { Notebook } from "./notebook";
import { keepPage } from "./page-cache";
import { readSettings } from "./settings";
import { openingTrouble } from "./words";
import "./styles/base.css";
import "./styles/layout.css";
import "./styles/list.css";
import "./styles/status.css";
import "./styles/note.css";
import "./styles/editor.css";
import "./styles/rich-text.css";
import "./styles/board.css";
import "./styles/history.css";

const root = createRoot(document.getElementById("root")!);
const settings = readSettings(location.search);
const identity = new IdentityStore(localStorageOrNull());

const opening = Notebook.open(settings, identity);
opening.then(
  (notebook) => {
    resumeLastNote(notebook);
    root.render(
      <StrictMode>
        <App notebook={notebook} identity={identity} settings={settings} />
      </StrictMode>,
    );
  },
  (error: unknown) => {
    const { title, advice } = openingTrouble(error);
    root.render(
      <main className="message" role="alert">
        <h1>{title}</h1>
        <p>{advice}</p>
        <div className="actions">
          <button type="button" className="button primary" onClick={() => location.reload()}>
            Reload
          </button>
        </div>
      </main>,
    );
  },
);

// Fields write what was typed when they are left: a page that goes leaves the last one, too.
addEventListener("beforeunload", () => (document.activeElement as HTMLElement | null)?.blur());

// Not before everything is loaded that the page needs to open, the engine included.
if (import.meta.env.PROD) opening.then(keepPage, () => {});
