import { useEffect, useRef } from "react";
import type { ReactNode } from "react";
import { inspect } from "driftwood-sync/inspector";
import { authorOf } from "../history/authors";
import type { Notebook } from "../notebook";
import { Icon } from "./icon";

/** Shows the package's inspector for a note. */
export function InspectorPanel({
  notebook,
  id,
  onClose,
}: {
  notebook: Notebook;
  id: string;
  onClose: () => void;
}): ReactNode {
  const container = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const parent = container.current!;
    const mounting = notebook.note(id).then(
      (doc) => inspect(doc, { parent, replicaName: (replica) => authorOf(doc, replica)?.name }),
      // The note pane shows why the note did not open.
      () => undefined,
    );
    return () => void mounting.then((remove) => remove?.());
  }, [notebook, id]);

  const close = (): void => {
    document.getElementById("inspect")?.focus();
    onClose();
  };
  return (
    <aside className="inspector" aria-label="Inspector">
      <header>
        <h2>Inspector</h2>
        <button type="button" className="button bare square" aria-label="Close the inspector" onClick={close}>
          <Icon name="close" />
        </button>
      </header>
      <div ref={container} />
    </aside>
  );
}
