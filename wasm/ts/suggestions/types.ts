import type { Mark, Slice } from "prosemirror-model";
import type { Transform } from "prosemirror-transform";

import type { Doc, Unsubscribe } from "../types.js";

/** An `"outdated"` suggestion does not fit the page: its text has changed, or has not arrived on this device. It can become open again. */
export type SuggestionState = "open" | "outdated" | "accepted" | "rejected";

/** One change of a suggestion, at positions of the current page. */
export interface SuggestionPart {
  readonly from: number;
  readonly to: number;
  /** Replaces `from..to`. It can be only the start or the end of a node, as when a block is wrapped or gets another type. */
  readonly slice: Slice;
  /** Set if the part only formats `from..to`. Its slice is then empty. */
  readonly marks?: { readonly add: readonly Mark[]; readonly remove: readonly Mark[] };
}

/** A proposed change of a page. It is the same frozen object until its revision or its state changes. */
export interface Suggestion {
  readonly id: string;
  /** Identifies the content, which the author may still change. */
  readonly revision: string;
  /** The name that the proposing client claims. */
  readonly author: string;
  /** When it was first proposed, in milliseconds since 1970. */
  readonly time: number;
  /** Empty if there is none. */
  readonly note: string;
  readonly state: SuggestionState;
  /** Whether this replica proposed it. */
  readonly isOwn: boolean;
  /** Who accepted or rejected it, and when. */
  readonly decision: { readonly by: string; readonly time: number } | undefined;
  /** The new content as plain text, with a line break between blocks and " … " between parts. */
  readonly text: string;
  /** The changes in the order of the page. Each read gives their current positions. It is empty unless the suggestion is open. */
  readonly parts: readonly SuggestionPart[];
}

/** Options of {@link suggestions}. */
export interface ReviewOptions {
  /** The name for this user's suggestions and decisions. The default is the token's `sub`. */
  readonly author?: string;
}

/** Options of {@link Review.propose}. */
export interface ProposeOptions {
  /** An explanation for the reviewer. */
  readonly note?: string;
}

/** The suggestions for one page. */
export interface Review {
  /** The name for this user's next suggestions and decisions. */
  author: string;
  /** All suggestions, the oldest first. It is the same array until one of them changes. */
  readonly all: readonly Suggestion[];
  /** The suggestion with an ID. */
  get(id: string): Suggestion | undefined;
  /**
   * Calls `fn` at once, and whenever a suggestion is added, revised or removed, or changes its state. `changed` has the IDs of those.
   * An edit that only shifts positions causes no call.
   */
  subscribe(fn: (all: readonly Suggestion[], changed: ReadonlySet<string>) => void): Unsubscribe;
  /**
   * Stores a transform as a suggestion, and leaves the page unchanged. If the page has changed since the transform began, its steps are rebased.
   *
   * Throws `EDIT_CONFLICT` if that fails, `FORBIDDEN` without the right to write the companion, `LIMIT_VALUE` above 1,000 parts or 500 KiB, and
   * `INVALID_ARGUMENT` if the transform changes nothing, or changes the page's attributes or the rows or columns of a table.
   */
  propose(transform: Transform, options?: ProposeOptions): Suggestion;
  /**
   * Applies the given revision to the page, as one step of the page's undo history. Concurrent accepts apply it once.
   *
   * Throws `FORBIDDEN` without the right to write the page, and `EDIT_CONFLICT` if the suggestion is outdated, rejected or removed.
   */
  accept(suggestion: Suggestion): void;
  /**
   * Rejects a suggestion. A concurrent accept wins.
   *
   * Throws `FORBIDDEN` without the right to write the companion, and `EDIT_CONFLICT` if the suggestion is accepted.
   */
  reject(suggestion: Suggestion): void;
  /** Erases a suggestion from the companion, in any state. The page stays as it is. */
  remove(suggestion: Suggestion): void;
  /** The document that holds the suggestions. Use its `status`, `saved` and `discardUnsent`, and do not close it. */
  readonly companion: Doc;
  /** Ends the review before its document closes. */
  close(): Promise<void>;
}
