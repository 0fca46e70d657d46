import type { Doc } from "driftwood-sync";
import { leaveFocusToPane } from "../focus";
import { useComputed } from "../hooks";
import { titleConflicts } from "../note";

/** Offers a choice if the CLI replaced the title concurrently with another edit. */
export function TitleHint({ doc }: { doc: Doc }) {
  const conflicts = useComputed(doc, titleConflicts);
  if (conflicts.length === 0) return null;
  return (
    <div className="hint" role="group" aria-label="Titles given at the same time">
      <span>Titles given at the same time. Keep</span>
      {conflicts.map((title) => (
        <button
          key={title}
          type="button"
          className="button"
          onClick={({ currentTarget }) => {
            leaveFocusToPane(currentTarget);
            doc.map("meta").set("title", title);
          }}
        >
          {title || "no title"}
        </button>
      ))}
    </div>
  );
}
