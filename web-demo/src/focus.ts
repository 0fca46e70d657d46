/** Where the keyboard's focus goes when what had it goes away. */

/** Call it before an item of a list is removed: the same control of the item after it gets the focus, or of the last. `selector` chooses another control. */
export function passFocusFrom(item: Element, selector?: string): void {
  const { activeElement } = document;
  if (activeElement === null || !item.contains(activeElement)) return;
  const controls = [item.nextElementSibling, item.previousElementSibling].flatMap(
    (other) => other?.querySelector<HTMLElement>(selector ?? activeElement.localName) ?? [],
  );
  (controls[0] ?? item.parentElement)?.focus();
}

/** Call it before a control takes itself away: the pane that it is in gets the focus. */
export function leaveFocusToPane(control: Element): void {
  control.closest("main")?.focus();
}

const DOUBLE_CLICK_MS = 500;
const DOUBLE_CLICK_PX = 12;

type Click = Pick<MouseEvent, "detail" | "timeStamp" | "clientY">;
let lastClick: Click | undefined;

/** The second click of a double click lands on the item that took the removed one's place. Its `detail` may start at 1 again. */
export function isRepeatedClick({ detail, timeStamp, clientY }: Click): boolean {
  const last = lastClick;
  lastClick = { detail, timeStamp, clientY };
  // A key press has the detail 0.
  if (detail !== 1 || last === undefined) return detail > 1;
  return timeStamp - last.timeStamp < DOUBLE_CLICK_MS && Math.abs(clientY - last.clientY) < DOUBLE_CLICK_PX;
}
