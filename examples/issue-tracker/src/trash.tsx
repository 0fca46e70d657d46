/** The deleted issues. A deleted document keeps its content and history, so any member can restore it. */
import { useDeletedNames } from "driftwood-sync/react";
import { type ReactNode, useEffect, useState } from "react";
import { UNTITLED } from "../shared/issue.ts";
import { showError } from "./errors.tsx";
import { documents } from "./store.ts";

export function Trash(): ReactNode {
  const [isOpen, setOpen] = useState(false);
  const names = useDeletedNames(documents);
  return (
    <details className="trash" onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary id="trash">Trash</summary>
      {names.length === 0 && <p className="hint">The trash is empty.</p>}
      <ol aria-label="Deleted issues">{isOpen && names.map((name) => <Deleted key={name} name={name} />)}</ol>
    </details>
  );
}

function Deleted({ name }: { name: string }): ReactNode {
  const [title, setTitle] = useState("Loading…");
  useEffect(() => {
    documents.read(name).then(
      (issue) => setTitle(issue?.meta?.title || UNTITLED),
      () => setTitle("An issue that is not on this device"),
    );
  }, [name]);
  return (
    <li>
      <button onClick={() => void documents.restore(name).catch(showError)}>Restore</button>
      {title}
    </li>
  );
}
