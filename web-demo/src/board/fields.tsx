/** The text fields of a board. */
import type { KeyboardEvent, ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { useDraft } from "../hooks";
import type { Item } from "./board";

/** Edits the text of a card or a column in place. */
export function ItemText({ doc, item, label }: { doc: Doc; item: Item; label: string }): ReactNode {
  const field = useDraft<HTMLTextAreaElement>(doc, item.fields, "text");
  return (
    <textarea
      ref={field}
      className="words"
      dir="auto"
      rows={1}
      aria-label={label}
      onKeyDown={onEnter((area) => area.blur())}
    />
  );
}

/** Submits its text on Enter and when it loses the focus. */
export function AddField({ label, onAdd }: { label: string; onAdd: (text: string) => void }): ReactNode {
  const add = (input: HTMLInputElement): void => {
    if (input.value.trim() !== "") onAdd(input.value.trim());
    input.value = "";
  };
  return (
    <input
      className="field add"
      dir="auto"
      aria-label={label}
      placeholder={`+ ${label}`}
      onBlur={({ target }) => add(target)}
      onKeyDown={onEnter(add)}
    />
  );
}

function onEnter<Field>(action: (field: Field) => void): (event: KeyboardEvent<Field>) => void {
  return (event) => {
    if (event.key !== "Enter" || event.nativeEvent.isComposing) return;
    event.preventDefault();
    action(event.currentTarget);
  };
}
