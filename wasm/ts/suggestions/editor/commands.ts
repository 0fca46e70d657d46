/** Editor commands for suggestions, and what a toolbar needs to know about them. */
import { TextSelection } from "prosemirror-state";
import type { Command, EditorState } from "prosemirror-state";

import type { Suggestion } from "../types.js";
import { draftOf, dropTiptapTransaction } from "./author.js";
import type { Spec } from "./decorations.js";
import { differencesIn, summarize } from "./differences.js";
import { checkedMode, sessionOf } from "./plugin.js";
import { MODE, stateOf } from "./state.js";
import type { SuggestingMode } from "./state.js";

/** A command that switches the editor's mode. */
export function setSuggesting(mode: SuggestingMode): Command {
  checkedMode(mode);
  return (state, dispatch) => {
    if (!stateOf(state)) return false;
    dispatch?.(state.tr.setMeta(MODE, mode));
    return true;
  };
}

/** Whether the user's edits become suggestions. */
export function isSuggesting(state: EditorState): boolean {
  return stateOf(state)?.mode === "suggest";
}

/** The open suggestions that the selection touches. */
export function suggestionsAt(state: EditorState): Suggestion[] {
  const [own, review] = [stateOf(state), sessionOf(state)?.review];
  if (!own || !review) return [];
  const { from, to } = state.selection;
  const keys = new Set(own.decorations.find(from, to).map(({ spec }) => (spec as Spec).suggestion));
  for (const { key, suggestion } of own.draft?.changes ?? []) if (suggestion && keys.has(key)) keys.add(suggestion.id);
  return keys.size === 0 ? [] : review.all.filter(({ id, state }) => state === "open" && keys.has(id));
}

/** Accepts the suggestions that the selection touches. A refusal is reported as for an edit. */
export const acceptAt: Command = deciding("accept");

/** Rejects the suggestions that the selection touches. */
export const rejectAt: Command = deciding("reject");

function deciding(decision: "accept" | "reject"): Command {
  return (state, dispatch, view) => {
    const [session, touched] = [sessionOf(state), suggestionsAt(state)];
    if (!session || touched.length === 0 || view?.editable === false) return false;
    if (!dispatch) return true;
    dropTiptapTransaction(state);
    try {
      // One accept may outdate a suggestion that overlaps it.
      for (const suggestion of touched)
        if (session.review.get(suggestion.id)?.state === "open") session.review[decision](suggestion);
    } catch (error) {
      session.refuse(error);
    }
    return true;
  };
}

/** A command that puts the caret at an open suggestion, and scrolls to it. */
export function selectSuggestion({ id }: Suggestion): Command {
  return (state, dispatch) => {
    const own = stateOf(state);
    const key = [...(own?.draft?.changes ?? [])].find(({ suggestion }) => suggestion?.id === id)?.key ?? id;
    const found = own?.decorations.find(undefined, undefined, ({ suggestion }: Spec) => suggestion === key) ?? [];
    if (found.length === 0) return false;
    const start = found.reduce((first, { from }) => Math.min(first, from), Infinity);
    dispatch?.(state.tr.setSelection(TextSelection.near(state.doc.resolve(start))).scrollIntoView());
    return true;
  };
}

/** Describes an open suggestion in English, as in `replace “10” with “twenty”`. Returns `""` for any other, and before the editor is mounted. */
export function describeSuggestion(state: EditorState, suggestion: Suggestion): string {
  const session = sessionOf(state);
  const page = session?.page?.doc;
  if (!page || session.review.get(suggestion.id)?.state !== "open") return "";
  const { doc, regions } = draftOf(session.review, page, suggestion);
  return summarize(
    page,
    doc,
    regions.flatMap((region) => differencesIn(page, doc, region)),
  );
}
