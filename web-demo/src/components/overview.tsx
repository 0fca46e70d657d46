import type { ReactNode } from "react";
import { kindOf } from "../content";
import type { NoteSummary } from "../notebook";
import { hashOf } from "../settings";
import { Icon } from "./icon";

const TILES_MAX = 6;

/** The start page of a notebook: the notes that have changed, or else the first ones. */
export function Overview({ notes }: { notes: readonly NoteSummary[] }): ReactNode {
  const changed = notes.filter((note) => note.changed);
  return (
    <div className="message">
      <h1>{changed.length > 0 ? "Changed while you were away" : "Choose a note"}</h1>
      <p>
        Pick one, or press <kbd>Alt</kbd> <kbd>N</kbd> for a new one.
      </p>
      <div className="tiles">
        {(changed.length > 0 ? changed : notes).slice(0, TILES_MAX).map(({ id, title, excerpt }) => (
          <a key={id} href={hashOf(id)}>
            <Icon name={kindOf(id)} />
            <strong dir="auto">{title || "Untitled"}</strong>
            <span dir="auto">{excerpt}</span>
          </a>
        ))}
      </div>
    </div>
  );
}
