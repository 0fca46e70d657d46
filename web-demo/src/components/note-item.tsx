import { memo } from "react";
import type { CSSProperties } from "react";
import { kindOf } from "../content";
import { isRepeatedClick, passFocusFrom } from "../focus";
import type { NoteSummary } from "../notebook";
import type { Visitor } from "../presence";
import { hashOf } from "../settings";
import type { Placement } from "../tree/page-tree";
import { personStyle } from "./avatar";
import { Icon } from "./icon";

interface Props {
  note: NoteSummary;
  open: boolean;
  visitors: readonly Visitor[];
  /** Whether it is a search result, which has no place in the tree. */
  flat: boolean;
  /** Whether it cannot be moved or deleted yet. */
  disabled: boolean;
  unread: boolean;
  /** Undefined for a note without children. */
  expanded: boolean | undefined;
  /** Where a dragged note would land, relative to this one. */
  drop: Placement | undefined;
  onExpand: (id: string, expanded: boolean) => void;
  onRemove: (note: NoteSummary) => void;
}

/** One line of the list: a link to the note, with what is in it and who is there. */
export const NoteItem = memo(function NoteItem({ note, open, visitors, flat, disabled, unread, expanded, drop, onExpand, onRemove }: Props) {
  const name = note.title || "Untitled";
  const depth = flat ? 0 : note.ancestors.length;
  const facts = [
    note.todosLeft > 0 ? `${note.todosLeft} to do` : "",
    note.tags.map((tag) => `#${tag}`).join(" "),
  ].filter((fact) => fact !== "");
  return (
    <li className="note-item" style={{ "--depth": depth } as CSSProperties} aria-level={depth + 1} draggable={!flat && !disabled} data-item={note.id} data-drop={drop}>
      <a href={hashOf(note.id)} draggable={false} data-note={note.id} aria-current={open ? "page" : undefined}>
        <Icon name={kindOf(note.id)} />
        <span className={note.title ? "name" : "name untitled"} dir="auto">{name}</span>
        {unread && <span className="unread">Changed</span>}
        <span className="excerpt" dir="auto">{excerptOf(note)}</span>
        {facts.length > 0 && (
          <span className="facts">
            {facts.map((fact) => (
              <span key={fact} dir="auto">
                {fact}
              </span>
            ))}
          </span>
        )}
      </a>
      <button
        type="button"
        className="button bare square remove"
        aria-label={`Delete ${name}`}
        disabled={disabled}
        onClick={(event) => {
          if (isRepeatedClick(event)) return;
          passFocusFrom(event.currentTarget.parentElement!, "a");
          onRemove(note);
        }}
      >
        <Icon name="bin" />
      </button>
      {expanded !== undefined && (
        <button type="button" className="button bare expand" aria-label={`Pages inside ${name}`} aria-expanded={expanded} onClick={() => onExpand(note.id, !expanded)}>
          <Icon name={expanded ? "down" : "right"} />
        </button>
      )}
      {visitors.length > 0 && (
        <span className="here" title={visitors.map((visitor) => visitor.name).join(", ")}>
          {visitors.slice(0, 4).map((visitor) => (
            <i key={visitor.peer} style={personStyle(visitor.colour)} />
          ))}
        </span>
      )}
    </li>
  );
});

function excerptOf({ read, excerpt }: NoteSummary): string {
  if (!read) return "Not downloaded yet";
  return excerpt || "No text yet";
}
