import { useLayoutEffect } from "react";
import type { RefObject } from "react";
import type { Doc } from "driftwood-sync";
import { useDraft } from "../hooks";

interface Props {
  doc: Doc | null;
  autoFocus: boolean;
  /** What was typed in it. */
  typed: RefObject<string>;
}

/** The title. It can be typed before the document of a new note is open. */
export function TitleField({ doc, autoFocus, typed }: Props) {
  const field = useDraft<HTMLTextAreaElement>(doc, doc && doc.map("meta"), "title");
  // Before the next key can come.
  useLayoutEffect(() => {
    if (autoFocus) field.current?.focus();
  }, [field, autoFocus]);
  return (
    <textarea
      ref={field}
      className="title"
      dir="auto"
      rows={1}
      aria-label="Title"
      placeholder="Untitled"
      onInput={(event) => {
        typed.current = event.currentTarget.value;
      }}
      onKeyDown={(event) => {
        if (event.key !== "Enter" || event.nativeEvent.isComposing) return;
        event.preventDefault();
        document.querySelector<HTMLElement>("[aria-label='Text'], [aria-label='Add a card']")?.focus();
      }}
    />
  );
}
