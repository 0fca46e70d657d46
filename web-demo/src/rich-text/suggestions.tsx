import type { Command, EditorState } from "prosemirror-state";
import type { EditorView } from "prosemirror-view";
import { memo, useCallback, useSyncExternalStore } from "react";
import type { MouseEvent, ReactNode } from "react";
import {
  acceptAt,
  describeSuggestion,
  isSuggesting,
  rejectAt,
  selectSuggestion,
  suggestionsAt,
} from "driftwood-sync/suggestions";
import type { Review, SuggestingMode, Suggestion } from "driftwood-sync/suggestions";
import { truncate } from "../content";

interface Props {
  view: EditorView;
  mayWrite: boolean;
}

/** The switch for the suggesting mode, and the buttons that decide the suggestion at the caret. */
export function SuggestionTools({
  view,
  state,
  mayWrite,
  onMode,
}: Props & { state: EditorState; onMode: (mode: SuggestingMode) => void }): ReactNode {
  const isOn = isSuggesting(state);
  const isAtOne = suggestionsAt(state).length > 0;
  return (
    <span className="suggestion-tools" onMouseDown={(event) => event.preventDefault()}>
      {isAtOne && mayWrite && (
        <button type="button" className="button bare" aria-keyshortcuts="Alt+Enter" onClick={() => run(view, acceptAt)}>
          Accept
        </button>
      )}
      {isAtOne && (
        <button
          type="button"
          className="button bare"
          aria-keyshortcuts="Shift+Alt+Enter"
          onClick={() => run(view, rejectAt)}
        >
          Reject
        </button>
      )}
      <button
        type="button"
        className="switch"
        role="switch"
        aria-checked={isOn}
        disabled={!mayWrite}
        title={
          mayWrite
            ? "Propose your edits instead of making them"
            : "You may suggest changes to this page, but not make them"
        }
        onClick={() => onMode(isOn ? "edit" : "suggest")}
      >
        <span>Suggest</span>
        <span className="track" />
      </button>
    </span>
  );
}

/** The suggestions that await a decision. */
export function SuggestionList({ view, review, mayWrite }: Props & { review: Review }): ReactNode {
  const subscribe = useCallback((fn: () => void) => review.subscribe(fn), [review]);
  const waiting = useSyncExternalStore(subscribe, () => review.all).filter(
    ({ state }) => state === "open" || state === "outdated",
  );
  if (waiting.length === 0) return null;
  return (
    <section className="suggestions" aria-label="Suggestions">
      <h2>Suggestions</h2>
      <ul>
        {waiting.map((suggestion) => (
          <Row key={suggestion.id} view={view} review={review} mayWrite={mayWrite} suggestion={suggestion} />
        ))}
      </ul>
    </section>
  );
}

/** A suggestion keeps its identity until it changes, so typing redraws no other row. */
const Row = memo(function Row({
  view,
  review,
  mayWrite,
  suggestion,
}: Props & { review: Review; suggestion: Suggestion }): ReactNode {
  const { author, note, state, text } = suggestion;
  const isOpen = state === "open";
  const summary = isOpen
    ? describeSuggestion(view.state, suggestion)
    : `outdated, because its text has changed${text && `: “${truncate(text, 200)}”`}`;
  const decide = (decision: "accept" | "reject", { currentTarget }: MouseEvent): void => {
    // The row is about to go, and must not take the focus with it.
    const row = currentTarget.closest("li")!;
    ((row.nextElementSibling ?? row.previousElementSibling)?.querySelector("button") ?? view).focus();
    review[decision](suggestion);
  };
  return (
    <li>
      <button
        type="button"
        className="summary"
        aria-disabled={!isOpen}
        onClick={() => isOpen && run(view, selectSuggestion(suggestion))}
      >
        <b>{truncate(author, 40) || "Another device"}</b> {summary}
        {note && <small>{truncate(note, 500)}</small>}
      </button>
      {isOpen && mayWrite && (
        <button
          type="button"
          className="button"
          aria-label={`Accept: ${summary}`}
          onClick={(event) => decide("accept", event)}
        >
          Accept
        </button>
      )}
      <button
        type="button"
        className="button"
        aria-label={`Reject: ${summary}`}
        onClick={(event) => decide("reject", event)}
      >
        Reject
      </button>
    </li>
  );
});

function run(view: EditorView, command: Command): void {
  command(view.state, view.dispatch, view);
  view.focus();
}
