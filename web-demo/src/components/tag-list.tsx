import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { isRepeatedClick, passFocusFrom } from "../focus";
import { useDraft } from "../hooks";
import { readTags } from "../note";
import { Icon } from "./icon";

/** The tags: a set, in which adding wins over removing at the same time. */
export function TagList({ doc }: { doc: Doc }) {
  const set = doc.set("tags");
  const tags = readTags(useSnapshot(set));
  const [draft, setDraft] = useDraft(doc, "tag");

  const add = (): void => {
    const tag = draft.trim().replace(/^#/, "");
    if (tag !== "") set.add(tag);
    setDraft("");
  };
  return (
    <ul className="tags" aria-label="Tags" tabIndex={-1}>
      {tags.map((tag) => (
        <li key={tag} className="tag">
          <bdi>{tag}</bdi>
          <button
            type="button"
            aria-label={`Remove tag ${tag}`}
            onClick={(event) => {
              if (isRepeatedClick(event)) return;
              passFocusFrom(event.currentTarget.parentElement!);
              set.delete(tag);
            }}
          >
            <Icon name="close" />
          </button>
        </li>
      ))}
      <li>
        <input
          className="tag-new"
          dir="auto"
          aria-label="Add a tag"
          placeholder="Add a tag"
          maxLength={60}
          autoCapitalize="none"
          value={draft}
          onChange={(event) => setDraft(event.target.value)}
          enterKeyHint="enter"
          onKeyDown={(event) => {
            // These keys choose and confirm the words of an input method.
            if (event.nativeEvent.isComposing) return;
            const last = tags.at(-1);
            if (event.key === "Enter" || event.key === ",") add();
            else if (event.key === "Backspace" && !event.repeat && draft === "" && last !== undefined) set.delete(last);
            else return;
            event.preventDefault();
          }}
        />
      </li>
    </ul>
  );
}
