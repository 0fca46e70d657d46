/**
 * Binds a text to a `<textarea>` or an `<input>`.
 *
 * @module
 */
import { DriftwoodError } from "./error.js";
import { diffText } from "./text-diff.js";
import type { DocText, TextPatch, Unsubscribe } from "./types.js";

/**
 * Shows a text in a `<textarea>` or a text `<input>`, and stores what the user types. Returns a function that ends the binding.
 *
 * Remote changes keep the selection in place, and wait while the user composes with an input method. The text keeps its line ends.
 *
 * ```js
 * const unbind = bindTextarea(document.querySelector("textarea"), doc.text("body"));
 * ```
 */
export function bindTextarea(field: HTMLTextAreaElement | HTMLInputElement, text: DocText): Unsubscribe {
  if (typeof field?.selectionStart !== "number")
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      'expected a <textarea>, or an <input> whose type has a caret, such as "text"',
    );
  const display = (stored: string): string => stored.replace(/\r\n?|\n/g, field.type === "textarea" ? "\n" : " ");
  /** The text that the field displays. It lags behind the shared one during a composition or a drag. */
  let shown = text.toString();
  let [isComposing, isDragging, isWriting, isLagging] = [false, false, false, false];
  /** The selection before the current input. */
  let selected: [number, number] = [0, 0];
  /** A drag deletes the selection as it is at the drop, but inserts it as it was at the start. */
  const isWaiting = (): boolean => isComposing || isDragging;
  field.value = display(shown);

  /** After a change by this app, such as an undo, the caret follows the new text. */
  function show(patches?: readonly TextPatch[], isLocal = false): void {
    const now = text.toString();
    const changes = patches && !isLagging ? patches : patchesBetween(shown, now);
    const [start, end] = [storedOffset(shown, field.selectionStart!), storedOffset(shown, field.selectionEnd!)];
    const { selectionDirection, scrollTop, scrollLeft } = field;
    [shown, isLagging] = [now, false];
    if (field.value === display(now)) return;
    // This ends a composition, not always with an event.
    [field.value, isComposing] = [display(now), false];
    // A range does not grow over what others type beside it.
    const to = mapOffset(end, changes, isLocal && start === end);
    const from = Math.min(to, mapOffset(start, changes, isLocal || start < end));
    field.setSelectionRange(
      display(now.slice(0, from)).length,
      display(now.slice(0, to)).length,
      selectionDirection ?? undefined,
    );
    Object.assign(field, { scrollTop, scrollLeft });
  }

  function write(): void {
    const edit = editBetween(display(shown), field.value, field.selectionEnd!);
    if (edit.deleted === 0 && edit.inserted === "") return;
    const [from, to] = [storedOffset(shown, edit.at), storedOffset(shown, edit.at + edit.deleted)];
    const inserted = edit.inserted.replaceAll("\n", /\r?\n/.exec(shown)?.[0] ?? "\n");
    const [seen, unseen] = [shown, patchesBetween(shown, text.toString())];
    shown = shown.slice(0, from) + inserted + shown.slice(to);
    isWriting = true;
    try {
      const [first, ...others] = remainderOf(from, to, unseen);
      for (const [start, end] of others.reverse()) text.delete(start, end - start);
      text.replace(first![0], first![1] - first![0], inserted);
    } catch (error) {
      if (!isWaiting()) {
        shown = seen;
        field.value = display(seen);
        field.setSelectionRange(...selected);
      }
      throw error;
    } finally {
      // A subscriber may have answered the edit.
      [isWriting, isLagging] = [false, true];
      if (!isWaiting()) show();
    }
  }

  const listening = new AbortController();
  const on = (type: string, listener: () => void): void => field.addEventListener(type, listener, listening);
  const showSoon = (): void => void setTimeout(() => isWaiting() || listening.signal.aborted || show());
  const endComposition = (): void => {
    isComposing = false;
    // Some browsers send the last input only now, and Korean starts its next syllable in the same task.
    if (isLagging) showSoon();
  };
  on("beforeinput", () => {
    // A form's reset, or a script, sets the value without an event. This input would store that value.
    if (field.value !== display(shown)) show();
    selected = [field.selectionStart!, field.selectionEnd!];
  });
  on("dragstart", () => (isDragging = true));
  on("dragend", () => {
    isDragging = false;
    showSoon();
  });
  field.ownerDocument.addEventListener("reset", showSoon, listening);
  on("input", write);
  on("compositionstart", () => (isComposing = true));
  on("compositionend", endComposition);
  on("blur", endComposition);
  const stop = text.subscribe((_, { origin, patches }) => {
    if (isWriting || (origin === "remote" && (isWaiting() || isLagging))) isLagging = true;
    else show(patches, origin === "local");
  });
  return () => {
    listening.abort();
    stop();
  };
}

/** Converts an offset of the field, in which CRLF is one character. */
function storedOffset(stored: string, offset: number): number {
  for (let at = stored.indexOf("\r\n"); at >= 0 && at < offset; at = stored.indexOf("\r\n", at + 2)) offset += 1;
  return offset;
}

/** The one replacement that the user has made. It ends at the caret, which decides among equal letters. */
function editBetween(old: string, now: string, caret: number): TextPatch {
  let [start, tail] = [0, 0];
  const shorter = Math.min(old.length, now.length);
  const isSameAtEnd = (): boolean => old[old.length - 1 - tail] === now[now.length - 1 - tail];
  while (tail < Math.min(shorter, now.length - caret) && isSameAtEnd()) tail += 1;
  while (start + tail < shorter && old[start] === now[start]) start += 1;
  while (start + tail < shorter && isSameAtEnd()) tail += 1;
  // Two emoji can share half of their surrogate pair.
  if (/[\ud800-\udbff]/.test(old.charAt(start - 1))) start -= 1;
  if (/[\udc00-\udfff]/.test(old.charAt(old.length - tail))) tail -= 1;
  return { at: start, deleted: old.length - tail - start, inserted: now.slice(start, now.length - tail) };
}

function patchesBetween(old: string, now: string): TextPatch[] {
  return diffText(old, now, true).map(({ fromA, toA, fromB, toB }) => ({
    at: fromB,
    deleted: toA - fromA,
    inserted: now.slice(fromB, toB),
  }));
}

/** With `isAfter`, the offset moves past text that is inserted at it. */
function mapOffset(offset: number, patches: readonly TextPatch[], isAfter: boolean): number {
  for (const { at, deleted, inserted } of patches) {
    if (offset > at + deleted || (offset === at + deleted && deleted > 0)) offset += inserted.length - deleted;
    else if (offset >= at) offset = isAfter ? at + inserted.length : at;
  }
  return offset;
}

/** What the ordered `patches` leave of a range, as at least one range. It has none of the text that they insert. */
function remainderOf(from: number, to: number, patches: readonly TextPatch[]): [from: number, to: number][] {
  const end = mapOffset(to, patches, false);
  let start = Math.min(end, mapOffset(from, patches, from < to));
  const ranges: [number, number][] = [];
  for (const { at, inserted } of patches) {
    if (at < start || at >= end || inserted === "") continue;
    ranges.push([start, at]);
    start = Math.min(end, at + inserted.length);
  }
  return [...ranges, [start, end]];
}
