/** `driftwood-sync/suggestions`: changes to a page that a user or an agent proposes, and a writer accepts or rejects. */
import type { Schema } from "prosemirror-model";

import { openReview } from "./suggestions/review.js";
import type { Review, ReviewOptions } from "./suggestions/types.js";
import type { Doc, DocText } from "./types.js";

export {
  acceptAt,
  describeSuggestion,
  isSuggesting,
  rejectAt,
  selectSuggestion,
  setSuggesting,
  suggestionsAt,
} from "./suggestions/editor/commands.js";
export { suggesting, type SuggestingOptions } from "./suggestions/editor/plugin.js";
export type { SuggestingMode } from "./suggestions/editor/state.js";
export type * from "./suggestions/types.js";

/**
 * Opens the suggestions of a page. They are in the companion document `suggestions/NAME`, which has the relay, token, storage and keys
 * of `doc`, and closes with it.
 *
 * ```js
 * const review = await suggestions(doc, text, schema, { author: "Ada" });
 * review.propose(new Transform(nodeOf(schema, text)).insert(1, schema.text("Draft: ")));
 * review.accept(review.all[0]);
 * ```
 *
 * Rejects with `FORBIDDEN` if the relay refuses the companion, and with `INVALID_ARGUMENT` if the text is inside a list.
 */
export function suggestions<S, P>(
  doc: Doc<S, P>,
  text: DocText,
  schema: Schema,
  options?: ReviewOptions,
): Promise<Review> {
  return openReview(doc as unknown as Doc, text, schema, options);
}
