/**
 * Binds a text to a `<textarea>` or an `<input>`.
 *
 * @module
 */
import { mapSelection, patchesOf, replaceSeen } from "./editors/patches.js";
import { WaitLimit } from "./editors/wait.js";
import { DriftwoodError } from "./error.js";
import { diffText } from "./text-diff.js";
import type { DocText, TextPatch, Unsubscribe } from "./types.js";

const bindings = new WeakMap<object, Unsubscribe>();

/**
 * Shows a text in a `<textarea>` or a text `<input>`, and stores what the user types. Returns a function that ends the binding.
 *
 * Remote changes keep the selection in place, and wait for a limited time while the user composes with an input method. The text keeps
 * its line ends. Binding a field again ends its earlier binding.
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
  bindings.get(field)?.();
  const display = (stored: string): string => stored.replace(/\r\n?|\n/g, field.type === "textarea" ? "\n" : " ");
  /** The text that the field displays. It lags behind the shared one during a composition or a drag. */
  let shown = text.toString();
  let [isComposing, isWriting, isLagging] = [false, false, false];
  /** The `dragstart` event of the current drag. */
  let drag: Event | undefined;
  /** The selection before the current input. */
  let selected: [number, number] = [0, 0];
  /** A drag deletes the selection as it is at the drop, but inserts it as it was at the start. */
  const isWaiting = (): boolean => isComposing || drag?.defaultPrevented === false;
  const limit = new WaitLimit(() => {
    drag = undefined;
    show();
  });
  field.value = display(shown);

  /** After a change by this app, such as an undo, the caret follows the new text. */
  function show(patches?: readonly TextPatch[], isLocal = false): void {
    const now = text.toString();
    const changes = patches && !isLagging ? patches : patchesBetween(shown, now);
    const [start, end] = [storedOffset(shown, field.selectionStart!), storedOffset(shown, field.selectionEnd!)];
    const { selectionDirection, scrollTop, scrollLeft } = field;
    [shown, isLagging] = [now, false];
    limit.stop();
    if (field.value === display(now)) return;
    // This ends a composition, not always with an event.
    [field.value, isComposing] = [display(now), false];
    const [from, to] = mapSelection(start, end, changes, isLocal);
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
      replaceSeen(text, { at: from, deleted: to - from, inserted }, unseen);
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
      else if (shown !== text.toString()) limit.start();
    }
  }

  let isBound = true;
  const stops: Unsubscribe[] = [];
  const on = <Type extends keyof HTMLElementEventMap>(
    type: Type,
    listener: (event: HTMLElementEventMap[Type]) => void,
    target: EventTarget = field,
  ): void => {
    const isCapturing = target !== field;
    target.addEventListener(type, listener as EventListener, isCapturing);
    stops.push(() => target.removeEventListener(type, listener as EventListener, isCapturing));
  };
  const showSoon = (): void => void setTimeout(() => isWaiting() || !isBound || show());
  const endComposition = (): void => {
    isComposing = false;
    // Some browsers send the last input only now, and Korean starts its next syllable in the same task.
    if (isLagging) showSoon();
  };
  const endDrag = (): void => {
    if (drag) showSoon();
    drag = undefined;
  };
  /** Whether a `beforeinput` event has announced the next input, and whether the user has touched the field at all. */
  let [isAnnounced, isTouched] = [false, false];
  let composition = { word: "", isTyped: false };
  const compose = (change: Partial<typeof composition>): void => {
    composition = { ...composition, ...change };
    if (isComposing) limit.composed(composition.word, composition.isTyped);
  };
  /**
   * A browser that restores a tab puts an old value back, and sends an input without a type. So do autofill, and an input's list of
   * suggestions and its clear button, but those are the user's choice.
   */
  const isRestored = ({ isTrusted, inputType }: InputEvent): boolean =>
    isTrusted &&
    !(inputType || isAnnounced || isComposing || (isTouched && field.type !== "textarea")) &&
    !field.matches(":autofill");

  on("beforeinput", () => {
    // A form's reset, or a script, sets the value without an event. This input would store that value.
    if (field.value !== display(shown)) show();
    [selected, isAnnounced] = [[field.selectionStart!, field.selectionEnd!], true];
  });
  on("input", (event) => {
    const store = isRestored(event as InputEvent) ? show : write;
    isAnnounced = false;
    compose({ isTyped: true });
    store();
  });
  for (const type of ["pointerdown", "keydown", "keyup"] as const)
    on(type, () => {
      isTouched = true;
      compose({});
    });
  on("reset", showSoon, field.ownerDocument);
  on("dragstart", (event) => {
    drag = event;
    limit.dragged();
  });
  on("drag", () => limit.dragged());
  // A field that is moved during its drag gets no `dragend`. No pointer event fires while a drag lasts.
  for (const type of ["dragend", "pointerdown", "pointerup"] as const) on(type, endDrag, field.ownerDocument);
  on("compositionstart", ({ data }) => {
    isComposing = true;
    compose({ word: data ?? "", isTyped: false });
  });
  on("compositionupdate", ({ data }) => compose({ word: data ?? "" }));
  on("compositionend", endComposition);
  on("blur", endComposition);
  const stop = text.subscribe((_, { origin, patches }) => {
    if (isWriting) return;
    if (origin !== "remote" || !(isWaiting() || isLagging)) return show(patches, origin === "local");
    isLagging = true;
    limit.start();
  });
  const unbind = (): void => {
    isBound = false;
    for (const stopListening of stops) stopListening();
    limit.stop();
    stop();
  };
  bindings.set(field, unbind);
  return unbind;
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
  return patchesOf(diffText(old, now, true), now);
}
