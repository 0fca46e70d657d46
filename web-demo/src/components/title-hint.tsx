import type { Doc } from "driftwood-sync";
import { leaveFocusToPane } from "../focus";
import { useComputed } from "../hooks";
import type { TodoEntry } from "../note";
import { fieldChoices } from "../shared-field";

/** Offers a choice if another program replaced a title concurrently with an edit. With `todo`, it does so for that to-do's text. */
export function TitleHint({ doc, todo }: { doc: Doc; todo?: TodoEntry }) {
  const [map, key, label] = todo ? [todo.handle, "text", "Wordings"] : [doc.map("meta"), "title", "Titles"];
  const conflicts = useComputed(doc, () => fieldChoices(doc, map, key, todo?.key ?? key));
  if (conflicts.length === 0) return null;
  return (
    <div className="hint" role="group" aria-label={`${label} given at the same time`}>
      <span>{label} given at the same time. Keep</span>
      {conflicts.map((title) => (
        <button
          key={title}
          type="button"
          className="button"
          onClick={({ currentTarget }) => {
            leaveFocusToPane(currentTarget);
            map.set(key, title);
          }}
        >
          {title || `no ${key}`}
        </button>
      ))}
    </div>
  );
}
