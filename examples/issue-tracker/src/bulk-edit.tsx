/** Edits every issue that the filters show. */
import type { Doc } from "driftwood-sync";
import { type ReactNode, useState } from "react";
import { type Issue, LABELS, PREFIX, STATES } from "../shared/issue.ts";
import { showError } from "./errors.tsx";
import { documents } from "./store.ts";

// A bulk edit is not atomic, so each of these is safe to repeat.
const EDITS = new Map<string, (issue: Doc<Issue>) => void>();
for (const state of STATES) EDITS.set(`Move to ${state}`, (issue) => issue.map("meta").set("state", state));
for (const label of LABELS) EDITS.set(`Add label ${label}`, (issue) => issue.map("meta").setOf("labels").add(label));

export function BulkEdit({ ids }: { ids: string[] }): ReactNode {
  const [progress, setProgress] = useState<{ done: number; total: number }>();

  async function apply(choice: string): Promise<void> {
    await documents.update(
      ids.map((id) => PREFIX + id),
      EDITS.get(choice)!,
      { onProgress: setProgress },
    );
  }

  return (
    ids.length > 0 && (
      <form
        className="toolbar"
        onSubmit={(event) => {
          event.preventDefault();
          setProgress({ done: 0, total: ids.length });
          apply(new FormData(event.currentTarget).get("edit") as string)
            .catch(showError)
            .finally(() => setProgress(undefined));
        }}
      >
        <select name="edit" aria-label="Bulk edit" required>
          <option value="">Bulk edit…</option>
          {[...EDITS.keys()].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <button disabled={progress !== undefined}>Apply to {ids.length} shown</button>
        {progress && <progress value={progress.done} max={progress.total} />}
      </form>
    )
  );
}
