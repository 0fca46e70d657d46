import type { ReactNode } from "react";
import { isRepeatedClick } from "../focus";
import type { NoteSummary } from "../notebook";
import { Icon } from "./icon";

interface Props {
  notes: readonly NoteSummary[];
  /** Whether the notes are search results, which show without a click. */
  filtered: boolean;
  onRestore: (id: string) => void;
}

/** The deleted notes. It is hidden while there are none. */
export function Trash({ notes, filtered, onRestore }: Props): ReactNode {
  if (notes.length === 0) return null;
  return (
    <details className="trash" open={filtered}>
      <summary className="button bare side-link">
        <Icon name="bin" />
        Trash ({notes.length})
      </summary>
      <ul aria-label="Trash">
        {notes.map(({ id, title, excerpt }) => (
          <li key={id}>
            <span dir="auto">{title || excerpt || "Untitled"}</span>
            <button
              type="button"
              className="button"
              aria-label={`Restore ${title || "Untitled"}`}
              onClick={(event) => isRepeatedClick(event) || onRestore(id)}
            >
              Restore
            </button>
          </li>
        ))}
      </ul>
    </details>
  );
}
