/** Corrects the names that screen readers get for some of Excalidraw's controls. It has no API for them, so this watches its DOM. */
const NAMES: Record<string, string | null> = {
  ".main-menu-trigger": "Menu",
  ".color-picker-container": "Colours",
  // These labels lack a part of the visible text, which makes a better name.
  ".reset-zoom-button, .dropdown-menu-item": null,
};

export function nameControls(root: Element): void {
  new MutationObserver(() => {
    for (const [selector, name] of Object.entries(NAMES)) {
      for (const control of root.querySelectorAll(selector)) control.ariaLabel = name;
    }
  }).observe(root, { childList: true, subtree: true });
}
