import { useEffect, useLayoutEffect, useRef } from "react";
import type { Doc } from "driftwood-sync";
import { asString } from "../content";
import type { Content, NoteKind } from "../content";
import { useComputed } from "../hooks";
import type { Identity } from "../identity";
import { titleOf } from "../note";
import { PageEditor } from "../rich-text/page-editor";
import type { Words } from "../typed";
import { BoardText } from "./board-text";
import { EarlyHead, EarlySide } from "./early-fields";
import { EarlyText } from "./early-text";
import { Editor } from "./editor";
import { Likes } from "./likes";
import { TagList } from "./tag-list";
import { TitleField } from "./title-field";
import { TitleHint } from "./title-hint";
import { TodoList } from "./todo-list";

interface Props {
  kind: NoteKind;
  /** Null while the document of a new note is being opened: its title and text can be typed already. */
  doc: Doc | null;
  /** The stored view of an existing note, until its document is open. */
  preview: Content | undefined;
  open: () => Promise<Doc>;
  self: Identity;
  fresh: boolean;
  /** Told what was typed when somebody leaves the note before its document is open. */
  onLeft: (words: Words) => void;
  /** Told what was typed in a new note, and may not be stored yet, when the page goes. */
  onPageGone: (words: Words) => void;
}

/** One note, all of it live. */
export function NoteView({ kind, doc, preview, open, self, fresh, onLeft, onPageGone }: Props) {
  const early = useRef<string | null>(null);
  const title = useRef("");
  const typed = (): Words => ({ title: title.current, text: early.current ?? "" });
  const leave = useRef<(() => void) | null>(null);
  useLayoutEffect(() => {
    leave.current = doc === null ? () => onLeft(typed()) : null;
  });
  useLayoutEffect(() => () => leave.current?.(), []);
  useEffect(() => {
    if (!fresh) return;
    const go = (): void => {
      if (doc === null || doc.status.unsaved > 0) onPageGone(typed());
    };
    addEventListener("pagehide", go);
    return () => removeEventListener("pagehide", go);
  }, [doc, fresh]);
  return (
    <article className="note" data-kind={kind} aria-labelledby="note-name">
      <header className="note-head">
        {doc && <NoteName doc={doc} />}
        {preview ? <EarlyHead content={preview} /> : <TitleField doc={doc} autoFocus={fresh} typed={title} />}
        {doc && <TitleHint doc={doc} />}
        {doc && <TagList doc={doc} />}
      </header>
      <div className="note-text">
        {kind === "note" && (doc || preview ? <Editor doc={doc} preview={asString(preview?.["body"])} open={open} self={self} early={early} /> : <EarlyText early={early} />)}
        {kind === "page" && (doc || preview) && <PageEditor doc={doc} preview={preview?.["page"]} self={self} />}
        {kind === "board" && doc && <BoardText doc={doc} />}
      </div>
      {kind === "note" && (doc || preview) && (
        <aside className="note-side" aria-label="To do and likes">
          {preview && <EarlySide content={preview} />}
          {doc && <TodoList doc={doc} />}
          {doc && <Likes doc={doc} />}
        </aside>
      )}
    </article>
  );
}

/** Names the note for the window and for who does not see it. */
function NoteName({ doc }: { doc: Doc }) {
  const title = useComputed(doc, titleOf) || "Untitled";
  useEffect(() => {
    document.title = `${title} · Driftwood notes`;
    return () => {
      document.title = "Driftwood notes";
    };
  }, [title]);
  return (
    <h1 id="note-name" className="unseen">
      {title}
    </h1>
  );
}
