import { useCallback, useEffect, useRef, useState } from "react";
import type { KeyboardEvent } from "react";
import { useDrag } from "../drag";
import { passFocusFrom } from "../focus";
import type { Identity } from "../identity";
import type { NoteSummary } from "../notebook";
import type { Visitor } from "../presence";
import { moveForKey, moveForPointer } from "../tree/moves";
import type { Move } from "../tree/moves";
import type { PageTree } from "../tree/page-tree";
import { NoteItem } from "./note-item";

const NOBODY: readonly Visitor[] = [];

interface Props {
  /** Null while the list is a preview, which cannot be changed. */
  tree: PageTree | null;
  self: Identity;
  notes: readonly NoteSummary[];
  /** Whether the list is cut down by a search. */
  filtered: boolean;
  /** Whether some of what the search is for has not been read yet. */
  unsearched: boolean;
  open: string | null;
  visitors: readonly Visitor[];
  onRemove: (note: NoteSummary) => void;
}

/** The page tree, or a flat list of search results. Arrow keys navigate, and with Shift they move a note. */
export function NoteList({ tree, self, notes, filtered, unsearched, open, visitors, onRemove }: Props) {
  const list = useRef<HTMLUListElement>(null);
  const [collapsed, setCollapsed] = useState<readonly string[]>([]);
  const [announcement, setAnnouncement] = useState("");
  const rows = filtered ? notes : notes.filter(({ ancestors }) => !ancestors.some((id) => collapsed.includes(id)));
  const parents = new Set(filtered ? [] : notes.map(({ ancestors }) => ancestors.at(-1)));

  const expand = useCallback((id: string, expanded: boolean): void => {
    setCollapsed((ids) => (expanded ? ids.filter((other) => other !== id) : [...ids, id]));
  }, []);
  // Opening a note reveals it. The user can collapse its parent again afterwards.
  useEffect(() => notes.find(({ id }) => id === open)?.ancestors.forEach((id) => expand(id, true)), [open]);

  const move = (id: string, to: Move | null): void => {
    if (to === null || filtered || tree === null) return;
    if (to.placement === "inside") expand(to.target.id, true);
    tree.move(id, to.placement, to.target.id);
    setAnnouncement(`Moved ${to.placement} ${to.target.title || "Untitled"}`);
  };
  const drag = useDrag((id, over, y) => moveForPointer(rows, id, over, y), move);

  const focus = (index: number): void => {
    const links = list.current?.querySelectorAll<HTMLAnchorElement>("a") ?? [];
    links[Math.max(0, Math.min(index, links.length - 1))]?.focus();
  };

  const onKeyDown = (event: KeyboardEvent): void => {
    if (!(event.target instanceof HTMLAnchorElement) || event.altKey || event.metaKey) return;
    const id = event.target.dataset["note"];
    const at = rows.findIndex((note) => note.id === id);
    const note = rows[at];
    if (!note) return;
    const moves: Record<string, number> = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: rows.length - 1 };
    const to = moves[event.key];
    if (event.shiftKey && event.key.startsWith("Arrow")) move(note.id, moveForKey(rows, note, event.key));
    else if (to !== undefined) focus(to);
    else if (parents.has(id) && (event.key === "ArrowLeft" || event.key === "ArrowRight")) expand(note.id, event.key === "ArrowRight");
    else if (event.key === "Delete") {
      // Held down, it would go through the whole list.
      if (!event.repeat && tree !== null) {
        passFocusFrom(event.target.parentElement!);
        onRemove(note);
      }
    } else return;
    event.preventDefault();
  };

  return (
    <nav className="notes" aria-label="Notes">
      {notes.length === 0 && !unsearched && <p className="none">{filtered ? "No note has these words." : "No notes yet."}</p>}
      <ul ref={list} tabIndex={-1} onKeyDown={onKeyDown} {...drag.handlers}>
        {rows.map((note) => (
          <NoteItem
            key={note.id}
            note={note}
            open={note.id === open}
            visitors={visitorsIn(note, visitors)}
            flat={filtered}
            disabled={tree === null}
            unread={note.changed && note.id !== open && !visitorsIn(note, visitors).some(({ person }) => person === self.person)}
            expanded={parents.has(note.id) ? !collapsed.includes(note.id) : undefined}
            drop={drag.target?.target.id === note.id ? drag.target.placement : undefined}
            onExpand={expand}
            onRemove={onRemove}
          />
        ))}
      </ul>
      {unsearched && (
        <p className="none">
          {notes.length === 0 && "Nothing found so far. "}
          Not all notes have been searched yet.
        </p>
      )}
      <p className="unseen" aria-live="polite">{announcement}</p>
    </nav>
  );
}

/** Those who have the note open. */
function visitorsIn({ id }: NoteSummary, visitors: readonly Visitor[]): readonly Visitor[] {
  const here = visitors.filter(({ note }) => note === id);
  return here.length > 0 ? here : NOBODY;
}
