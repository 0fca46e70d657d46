/** Where the keyboard's focus goes when what had it goes away. */

/** Call it before an item of a list is removed: the same control of the item after it gets the focus, or of the last. */
export function passFocusFrom(item: Element): void {
  const { activeElement } = document;
  if (activeElement === null || !item.contains(activeElement)) return;
  const controls = [item.nextElementSibling, item.previousElementSibling].flatMap(
    (other) => other?.querySelector<HTMLElement>(activeElement.localName) ?? [],
  );
  (controls[0] ?? item.parentElement)?.focus();
}

/** Call it before a control takes itself away: the pane that it is in gets the focus. */
export function leaveFocusToPane(control: Element): void {
  control.closest("main")?.focus();
}

/** The second click of a double click lands on the item that took the removed one's place. */
export function isRepeatedClick({ detail }: { detail: number }): boolean {
  return detail > 1;
}
