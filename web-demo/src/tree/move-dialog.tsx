import { useState } from "react";
import type { ReactNode } from "react";
import { Dialog } from "../components/dialog";
import type { Notebook } from "../notebook";
import { canMove } from "./page-tree";

/** Moves a note without dragging. */
export function MoveDialog({
  notebook,
  id,
  onClose,
}: {
  notebook: Notebook;
  id: string;
  onClose: () => void;
}): ReactNode {
  const targets = notebook.notes().filter((note) => canMove(id, note));
  const [target, setTarget] = useState(targets[0]?.id);
  return (
    <Dialog title="Move this page" onClose={onClose}>
      {target === undefined ? (
        <p>There is no other page to move it to.</p>
      ) : (
        <form method="dialog" className="dialog-form">
          <select
            className="field"
            aria-label="Target page"
            value={target}
            onChange={(event) => setTarget(event.target.value)}
          >
            {targets.map((note) => (
              <option key={note.id} value={note.id}>
                {"\u2003".repeat(note.ancestors.length) + (note.title || "Untitled")}
              </option>
            ))}
          </select>
          {(["before", "inside", "after"] as const).map((placement) => (
            <button key={placement} className="button" onClick={() => notebook.tree.move(id, placement, target)}>
              Put {placement}
            </button>
          ))}
        </form>
      )}
    </Dialog>
  );
}
