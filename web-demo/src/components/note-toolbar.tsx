import { useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { kindOf } from "../content";
import { HistoryDialog } from "../history/history-dialog";
import type { Notebook, NoteSummary } from "../notebook";
import { hashOf } from "../settings";
import { MoveDialog } from "../tree/move-dialog";
import { Icon } from "./icon";

const KIND_NAMES = { note: "Markdown note", page: "Page", board: "Board" };

interface Props {
  notebook: Notebook | null;
  notes: readonly NoteSummary[];
  id: string;
  doc: Doc | null;
  inspecting: boolean;
  onInspect: () => void;
}

/** The line above a note: its parent page and its tools. */
export function NoteToolbar({ notebook, notes, id, doc, inspecting, onInspect }: Props): ReactNode {
  const [dialog, setDialog] = useState<"move" | "history" | null>(null);
  const parentId = notes.find((note) => note.id === id)?.ancestors.at(-1);
  const parent = notes.find((note) => note.id === parentId);
  return (
    <div className="note-toolbar">
      <p className="location">
        {KIND_NAMES[kindOf(id)]}
        {parent && (
          <>
            {" "}
            in{" "}
            <a href={hashOf(parent.id)} dir="auto">
              {parent.title || "Untitled"}
            </a>
          </>
        )}
      </p>
      <button type="button" className="button bare tool" disabled={notebook === null} onClick={() => setDialog("move")}>
        <Icon name="move" />
        Move
      </button>
      <button
        type="button"
        className="button bare tool"
        disabled={notebook === null}
        onClick={() => setDialog("history")}
      >
        <Icon name="history" />
        History
      </button>
      <button
        type="button"
        className="button bare tool"
        id="inspect"
        aria-pressed={inspecting}
        disabled={notebook === null}
        onClick={onInspect}
      >
        <Icon name="pulse" />
        Inspect
      </button>
      {dialog === "move" && notebook && <MoveDialog notebook={notebook} id={id} onClose={() => setDialog(null)} />}
      {dialog === "history" && doc && <HistoryDialog doc={doc} kind={kindOf(id)} onClose={() => setDialog(null)} />}
    </div>
  );
}
