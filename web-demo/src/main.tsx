import { StrictMode } from "react";
import type { ReactNode } from "react";
import { createRoot } from "react-dom/client";
import { open } from "driftwood-sync";
import "driftwood-sync/attachments";
import { App } from "./app";
import { TroubleBanner } from "./components/trouble-banner";
import { previewNotes } from "./early";
import { IdentityStore, localStorageOrNull } from "./identity";
import { goToLastNote, resumeLastNote } from "./last-note";
import { adoptOldSwitch, Notebook } from "./notebook";
import type { NoteSummary } from "./notebook";
import { keepPage } from "./page-cache";
import { addressOf, connectionOptions, noteInHash, readSettings, showsIntro } from "./settings";
import { openingTrouble } from "./words";
import "./styles/base.css";
import "./styles/layout.css";
import "./styles/list.css";
import "./styles/status.css";
import "./styles/note.css";
import "./styles/editor.css";
import "./styles/rich-text.css";
import "./styles/history.css";

const root = createRoot(document.getElementById("root")!);
const settings = readSettings(location.search);
const isIntro = showsIntro(settings);
// A stored identity marks a browser that has opened the notebook.
const identity = new IdentityStore(isIntro ? null : localStorageOrNull());

/** The previewed list of notes, once the page shows it. */
let earlyNotes: readonly NoteSummary[] | undefined;
let hasAnswered = false;
let opening: Promise<Notebook>;

function showApp(notebook: Notebook | null, trouble?: ReactNode): void {
  root.render(
    <StrictMode>
      <App notebook={notebook} startup={{ notes: earlyNotes ?? [], opening, trouble }} identity={identity} settings={settings} />
    </StrictMode>,
  );
}

/** Resolves when the user asks for another attempt. A reload would lose what was typed into the preview. */
function showFailure(error: unknown): Promise<void> {
  console.warn(error);
  const trouble = openingTrouble(error);
  return new Promise((retry) => {
    if (earlyNotes !== undefined) {
      const tryAgain = (): void => {
        showApp(null);
        retry();
      };
      showApp(null, <TroubleBanner trouble={trouble}><button type="button" className="button" onClick={tryAgain}>Try again</button></TroubleBanner>);
      return;
    }
    root.render(
      <main className="message" role="alert">
        <h1>{trouble.title}</h1>
        <p>{trouble.advice}</p>
        <div className="actions">
          <button type="button" className="button primary" onClick={() => location.reload()}>
            Reload
          </button>
        </div>
      </main>,
    );
  });
}

function openNotebook(): Promise<Notebook> {
  const attempt = Notebook.open(settings, identity).finally(() => { hasAnswered = true; });
  return attempt.catch((error: unknown) => showFailure(error).then(openNotebook));
}

function startShared(): Promise<unknown> {
  opening = openNotebook();

  void previewNotes(settings).then((notes) => {
    if (hasAnswered || !notes?.length) return;
    earlyNotes = notes;
    goToLastNote(settings.notebook, (id) => notes.some((note) => note.id === id));
    showApp(null);
  });

  void opening.then(async (notebook) => {
    resumeLastNote(notebook);
    // The list and a previewed note become live together. The note's pane reports a failure.
    const id = noteInHash(location.hash);
    if (earlyNotes !== undefined && id !== null && notebook.has(id)) await notebook.note(id).catch(() => undefined);
    showApp(notebook);
  });
  return opening;
}

/** A private notebook has no preview, because its notes are shown only after the passphrase. */
async function startPrivate(): Promise<void> {
  const { PrivateApp } = await import("./private/private-app");
  await adoptOldSwitch(settings);
  const keyring = await open(`${settings.notebook}.keys`, { ...connectionOptions(settings), waitForDownload: false });
  keyring.on("error", ({ code }) => code === "ACCOUNT_CHANGED" && location.reload());
  root.render(
    <StrictMode>
      <PrivateApp keyring={keyring} identity={identity} settings={settings} />
    </StrictMode>,
  );
}

async function startIntro(): Promise<void> {
  const { Intro, openDevices } = await import("./intro/intro");
  // The notebook reads the address only when it starts.
  addEventListener("hashchange", () => location.assign(addressOf("shared") + location.hash));
  root.render(<Intro devices={await openDevices(settings)} />);
}

const started = isIntro ? startIntro().catch(showFailure) : settings.isPrivate ? startPrivate().catch(showFailure) : startShared();

// Not before everything is loaded that the page needs to open, the engine included.
if (import.meta.env.PROD) void started.then(keepPage);
