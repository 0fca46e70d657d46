/** Tells a user's edits from those of the app and of extensions. */
import { Transaction } from "@codemirror/state";
import type { ViewUpdate } from "@codemirror/view";

/** Whether the user has typed, pasted or run an editing command. */
export function isByUser(transaction: Transaction): boolean {
  return transaction.annotation(Transaction.userEvent) !== undefined && !transaction.isUserEvent("select");
}

/** Whether the user has only entered the editor or moved the caret. Leaving does not count, because an app may format the text then. */
export function isLook({ focusChanged, view, transactions }: ViewUpdate): boolean {
  return (focusChanged && view.hasFocus) || transactions.some((one) => one.isUserEvent("select"));
}

/** Whether the changes come from a filter: they are added to a move of the caret, or would be added to any transaction. */
export function isUnasked(transaction: Transaction): boolean {
  if (transaction.isUserEvent("select")) return true;
  const { changes } = transaction.startState.update({});
  return !changes.empty && JSON.stringify(changes) === JSON.stringify(transaction.changes);
}

/** Whether one change replaces a whole document that is not empty. */
export function replacesAll({ changes, startState: { doc } }: Transaction): boolean {
  let isWhole = false;
  changes.iterChangedRanges((from, to) => (isWhole ||= from === 0 && to === doc.length));
  return isWhole && doc.length > 0;
}
