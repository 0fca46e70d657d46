import { useEffect, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { usePreview } from "driftwood-sync/react";
import { kindOf } from "../content";
import { previewNote } from "../early";
import { leaveFocusToPane } from "../focus";
import { WhileAway } from "../history/while-away";
import type { Identity } from "../identity";
import type { Notebook, NoteSummary } from "../notebook";
import { hashOf } from "../settings";
import type { Settings } from "../settings";
import type { Words } from "../typed";
import { DELETED, openingTrouble } from "../words";
import { Icon } from "./icon";
import { NoteToolbar } from "./note-toolbar";
import { NoteView } from "./note-view";
import { TroubleBanner } from "./trouble-banner";

interface Props {
  /** Null until `opening` has resolved. */
  notebook: Notebook | null;
  opening: Promise<Notebook>;
  settings: Settings;
  notes: readonly NoteSummary[];
  id: string;
  /** Whether the notebook lists it. */
  listed: boolean;
  /** Whether it was made just now, here. */
  fresh: boolean;
  self: Identity;
  inspecting: boolean;
  onInspect: () => void;
}

type Shown = { doc: Doc } | { error: unknown } | null;

/** The open note, or words that say why there is none to show. */
export function NotePane({ notebook, opening, settings, notes, id, listed, fresh, self, inspecting, onInspect }: Props) {
  const [opened, setShown] = useState<Shown>(null);
  const shown = opened ?? asShown(notebook?.noteIfOpen(id) ?? null);
  const doc = shown !== null && "doc" in shown ? shown.doc : undefined;
  // An open notebook opens a note faster than a preview could be read.
  const early = usePreview(async () => (notebook === null ? previewNote(settings, id) : undefined), [id], doc);
  useEffect(() => {
    if (!listed || notebook === null) return;
    let current = true;
    notebook.note(id).then(
      (note) => current && setShown({ doc: note }),
      (error: unknown) => current && setShown({ error }),
    );
    return () => {
      current = false;
    };
  }, [notebook, id, listed]);

  if (shown !== null && "error" in shown) return <Failed error={shown.error} />;
  const putBack = <PutBack onPutBack={() => notebook?.putBack(id)} />;
  if (shown === null && !listed && notebook !== null) return notebook.canPutBack(id) ? <Unlisted putBack={putBack} /> : <NoSuchNote />;
  if (shown === null && !fresh && !(early && listed)) return <p className="message">Opening…</p>;
  const keep = (words: Words): void => notebook?.keepTyped(id, words);
  const writeLater = (words: Words): void => {
    keep(words);
    void notebook?.write(id);
  };
  const keepOverReload = (words: Words): void => {
    // One that somebody deleted meanwhile is not to come back by it.
    if (notebook?.has(id)) keep(words);
  };
  return (
    <>
      {/* Whoever is writing in it goes on, and loses nothing. */}
      {!listed && <TroubleBanner trouble={DELETED}>{putBack}</TroubleBanner>}
      <NoteToolbar notebook={notebook} notes={notes} id={id} doc={shown && shown.doc} inspecting={inspecting} onInspect={onInspect} />
      {shown && notebook && <WhileAway doc={shown.doc} marks={notebook.readMarks} self={self} />}
      <NoteView
        kind={kindOf(id)}
        doc={doc ?? null}
        preview={early?.value}
        open={async () => (await opening).note(id)}
        self={self}
        fresh={fresh}
        onLeft={writeLater}
        onPageGone={keepOverReload}
      />
    </>
  );
}

function asShown(doc: Doc | null): Shown {
  return doc && { doc };
}

function Failed({ error }: { error: unknown }) {
  const { title, advice } = openingTrouble(error);
  return (
    <div className="message" role="alert">
      <h1>{title}</h1>
      <p>{advice}</p>
    </div>
  );
}

function PutBack({ onPutBack }: { onPutBack: () => void }) {
  return (
    <button
      type="button"
      className="button"
      onClick={({ currentTarget }) => {
        leaveFocusToPane(currentTarget);
        onPutBack();
      }}
    >
      Put it back
    </button>
  );
}

function Unlisted({ putBack }: { putBack: ReactNode }) {
  return (
    <div className="message">
      <h1>This note is not in the notebook</h1>
      <p>Somebody deleted it, or it has not arrived here yet. If it was deleted, you can put it back as it was.</p>
      <div className="actions">
        {putBack}
        <AllNotes />
      </div>
    </div>
  );
}

function NoSuchNote() {
  return (
    <div className="message">
      <h1>There is no such note</h1>
      <p>The address of this page ends with something that is no note’s name. Perhaps a part of it got lost.</p>
      <div className="actions">
        <AllNotes />
      </div>
    </div>
  );
}

function AllNotes() {
  return (
    <a className="button bare" href={hashOf(null)}>
      <Icon name="back" />
      All notes
    </a>
  );
}
