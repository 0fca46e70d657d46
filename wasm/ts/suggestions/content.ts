/** Reads the content that a proposal would add to a page. */
import { DriftwoodError } from "../error.js";
import type { Page } from "../prosemirror/page.js";
import { keyOf } from "../prosemirror/values.js";
import type { Value } from "../types.js";
import type { Proposal } from "./proposal.js";
import { endsLine } from "./tokens.js";

/** The relay serves a file only to the readers of a document that refers to it, and a suggester cannot make the page do that. */
export function checkPictures(page: Page, proposal: Value): void {
  const sources = keyOf(proposal).match(/"attachment:[\da-f]{64}\?/g) ?? [];
  const known = sources.length > 0 ? keyOf(page.doc.toJSON()) : "";
  if (sources.some((source) => !known.includes(source)))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "a new attachment cannot be suggested; insert it as an edit, or use its URL",
    );
}

export function textOf({ parts }: Proposal): string {
  const spell = ({ tokens }: Proposal["parts"][number]): string =>
    tokens
      .map(
        (token, i) =>
          token.text ??
          (endsLine(token) && i < tokens.length - 1 ? "\n" : token.node.isInline ? token.node.textContent : ""),
      )
      .join("");
  return parts.map(spell).filter(Boolean).join(" … ");
}
