/** Stores a ProseMirror edit in a page. Editors and servers share this path. */
import type { Node } from "prosemirror-model";
import type { StepMap } from "prosemirror-transform";

import type { DriftwoodError } from "../error.js";
import type { Hunk } from "../text-diff.js";
import { movingStage } from "./block-matches.js";
import type { Page } from "./page.js";
import { sanitize } from "./sanitize.js";
import { changesOf, replacedBy } from "./steps.js";
import { reorderingStages } from "./table-stages.js";
import { write } from "./write.js";

/** Each stage moves the blocks of one more level of nesting. */
const STAGES_MAX = 8;

/** Stores `doc`, which steps with the `maps` made from the page. `onLoss` is called, before anything is written, for each part that cannot be stored. */
export function store(page: Page, doc: Node, maps: readonly StepMap[], onLoss: (error: DriftwoodError) => void): void {
  const replaced = replacedBy(maps);
  const hunks = changesOf(page.doc, doc, replaced);
  const fixes = sanitize(page.doc, doc, hunks, onLoss);
  const whole = (before: Node, after: Node): Hunk => ({
    fromA: 0,
    toA: before.content.size,
    fromB: 0,
    toB: after.content.size,
  });
  const stages = reorderingStages(page.doc, doc, replaced);
  if (replaced.some((range) => movingStage(page.doc, doc, range))) {
    for (
      let stage: Node | undefined = stages.at(-1) ?? page.doc;
      stages.length < STAGES_MAX && (stage = movingStage(stage, fixes.doc, whole(stage, fixes.doc)));
    )
      stages.push(stage);
  }
  if (stages.length === 0)
    return write(
      page,
      fixes.doc,
      fixes.docChanged ? changesOf(page.doc, fixes.doc, replacedBy([...maps, ...fixes.mapping.maps])) : hunks,
    );
  for (const stage of [...stages, fixes.doc])
    if (!page.doc.eq(stage)) write(page, stage, changesOf(page.doc, stage, [whole(page.doc, stage)]));
}
