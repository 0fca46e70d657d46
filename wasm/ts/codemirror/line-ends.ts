/**
 * Makes CRLF behave as one line end.
 *
 * The "\r" stays in the editor's document, so that editor positions equal text offsets. It is hidden, the selection never rests between
 * "\r" and "\n", and an edit never separates them.
 */
import { EditorSelection, EditorState, Transaction } from "@codemirror/state";
import type { ChangeSpec, Extension, Text } from "@codemirror/state";
import { Decoration, EditorView, MatchDecorator, ViewPlugin } from "@codemirror/view";
import type { DecorationSet, ViewUpdate } from "@codemirror/view";

/** One value, so that an editor which gets it from both the preview and the binding has it once. */
export const lineEnds: Extension = createExtension();

function createExtension(): Extension {
  const matcher = new MatchDecorator({ regexp: /\r$/g, decoration: Decoration.replace({}) });
  const hide = (view: EditorView) => ({
    hidden: matcher.createDeco(view),
    update(update: ViewUpdate): void {
      this.hidden = matcher.updateDeco(update, this.hidden);
    },
  });
  return [
    EditorState.lineSeparator.of("\n"),
    EditorView.clipboardInputFilter.of((pasted) => pasted.replace(/\r\n?/g, "\n")),
    ViewPlugin.define(hide, { decorations: ({ hidden }) => hidden }),
    EditorView.atomicRanges.of(({ state }) => pairsAtSelection(state)),
    // Filters run in reverse order, so the selection is checked after the repairs.
    EditorState.transactionFilter.of((transaction) => {
      const selection = selectionOutside(transaction);
      return selection ? [transaction, { selection, sequential: true }] : transaction;
    }),
    EditorState.transactionFilter.of((transaction) => {
      const changes = repairs(transaction);
      return changes.length > 0 ? [transaction, { changes, sequential: true }] : transaction;
    }),
  ];
}

const splitsCrlf = (doc: Text, position: number): boolean =>
  position > 0 && doc.sliceString(position - 1, position + 1) === "\r\n";

/** The CRLF pairs directly after a caret, which the arrow keys step over as a unit. */
function pairsAtSelection({ doc, selection }: EditorState): DecorationSet {
  const carets = selection.ranges.filter(({ head }) => splitsCrlf(doc, head + 1));
  return Decoration.set(carets.map(({ head }) => Decoration.mark({}).range(head, head + 2)));
}

function selectionOutside({ newDoc, newSelection: { ranges, mainIndex } }: Transaction): EditorSelection | undefined {
  if (!ranges.some(({ anchor, head }) => splitsCrlf(newDoc, anchor) || splitsCrlf(newDoc, head))) return undefined;
  const outside = (position: number): number => (splitsCrlf(newDoc, position) ? position - 1 : position);
  return EditorSelection.create(
    ranges.map(({ anchor, head, goalColumn }) => EditorSelection.range(outside(anchor), outside(head), goalColumn)),
    mainIndex,
  );
}

/** The changes that restore the CRLF pairs which a transaction separates, and give typed lines the document's line end. */
function repairs(transaction: Transaction): ChangeSpec[] {
  const {
    newDoc,
    startState: { doc },
  } = transaction;
  const byUser = transaction.annotation(Transaction.userEvent) !== undefined;
  const changes: ChangeSpec[] = [];
  const pair = (newline: number): void => {
    if (!splitsCrlf(newDoc, newline)) changes.push({ from: newline, insert: "\r" });
  };
  transaction.changes.iterChanges((fromA, toA, fromB, toB, inserted) => {
    if (splitsCrlf(doc, fromA) && !splitsCrlf(newDoc, fromB)) changes.push({ from: fromB - 1, to: fromB });
    if (byUser && splitsCrlf(doc, doc.line(1).to)) {
      for (let line = 1; line < inserted.lines; line += 1) pair(fromB + inserted.line(line).to);
    }
    if (!splitsCrlf(doc, toA)) return;
    // An app that deletes only the "\r" is converting line ends.
    if (toA - fromA !== 1 || inserted.length > 0) pair(toB);
    else if (transaction.isUserEvent("delete")) changes.push({ from: toB, to: toB + 1 });
  });
  return changes;
}
