/** The issue's title: a shared text in a plain input, so every keystroke is saved and concurrent edits merge. */
import type { Doc } from "driftwood-sync";
import { useSnapshot } from "driftwood-sync/react";
import { bindTextarea } from "driftwood-sync/textarea";
import { type ReactNode, useEffect, useRef, useState } from "react";
import { type Issue, UNTITLED } from "../shared/issue.ts";

/** Schema version 1 stored the title as a value. A seed turns it into a text once, even if several offline devices do that. */
function convertToText(doc: Doc<Issue>, title: string): void {
  const meta = doc.map("meta");
  doc.transact(() => {
    meta.delete("title");
    doc.seed(`title:${title}`, (seed) => seed.map("meta").text("title").insert(0, title));
    // The seed is used up if a restored version has brought the value back.
    if (!meta.has("title")) meta.text("title").insert(0, title);
  });
}

export function Title({ doc, isEditable }: { doc: Doc<Issue>; isEditable: boolean }): ReactNode {
  const input = useRef<HTMLInputElement>(null);
  const [isFocused, setFocused] = useState(false);
  useSnapshot(doc.map("meta"));
  const stored: unknown = doc.map("meta").get("title");
  const value = typeof stored === "string" ? stored : undefined;

  useEffect(() => {
    if (value === undefined) return bindTextarea(input.current!, doc.map("meta").text("title"));
    input.current!.value = value;
    return undefined;
  }, [doc, value]);
  useEffect(() => {
    if (value !== undefined && isFocused && isEditable) convertToText(doc, value);
  }, [doc, value, isFocused, isEditable]);

  return (
    <input
      ref={input}
      className="title"
      aria-label="Title"
      placeholder={UNTITLED}
      readOnly={!isEditable}
      onFocus={() => setFocused(true)}
      onBlur={() => setFocused(false)}
    />
  );
}
