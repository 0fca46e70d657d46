import { useLayoutEffect } from "react";
import type { RefObject } from "react";
import type { Doc } from "driftwood-sync";
import { useSharedField } from "../shared-field";

interface Props {
  doc: Doc | null;
  autoFocus: boolean;
  /** What was typed in it. */
  typed: RefObject<string>;
}

/** The title. It can be typed before the document of a new note is open. */
export function TitleField({ doc, autoFocus, typed }: Props) {
  const { ref: field, onInput } = useSharedField(doc, doc && doc.map("meta"), "title", "title");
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
        onInput();
      }}
      onKeyDown={(event) => {
        if (event.key !== "Enter" || event.nativeEvent.isComposing) return;
        event.preventDefault();
        document.querySelector<HTMLElement>("[aria-label='Text']")?.focus();
      }}
    />
  );
}
