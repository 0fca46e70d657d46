/** Stores a ProseMirror edit in a page. Editors and servers share this path. */
import type { Node } from "prosemirror-model";
import type { StepMap } from "prosemirror-transform";

import type { DriftwoodError } from "../error.js";
import type { Page } from "./page.js";
import { sanitize } from "./sanitize.js";
import { changesOf } from "./steps.js";
import { write } from "./write.js";

/** Stores `doc`, which steps with the `maps` made from the page. `onLoss` is called, before anything is written, for each part that cannot be stored. */
export function store(page: Page, doc: Node, maps: readonly StepMap[], onLoss: (error: DriftwoodError) => void): void {
  const hunks = changesOf(page.doc, doc, maps);
  const fixes = sanitize(page.doc, doc, hunks, onLoss);
  write(page, fixes.doc, fixes.docChanged ? changesOf(page.doc, fixes.doc, [...maps, ...fixes.mapping.maps]) : hunks);
}
