import { Dialog } from "./dialog";

const SHORTCUTS: readonly (readonly [keys: readonly string[], what: string])[] = [
  [["Alt", "N"], "New note"],
  [["Ctrl or ⌘", "K"], "Search"],
  [["↓", "↑"], "Go through the notes"],
  [["←", "→"], "Collapse or expand"],
  [["Shift", "Arrows"], "Move the note in the tree"],
  [["Enter"], "Open the note"],
  [["Delete"], "Delete the note (in the list)"],
  [["Ctrl or ⌘", "Z"], "Restore the deleted note"],
  [["Esc"], "Back to the list"],
  [["Ctrl or ⌘", "]"], "Indent a list item"],
  [["Ctrl or ⌘", "["], "Outdent a list item"],
  [["Alt", "Enter"], "Accept the suggestion at the caret"],
  [["Shift", "Alt", "Enter"], "Reject the suggestion at the caret"],
];

/** The keys that the page knows. */
export function ShortcutsDialog({ onClose }: { onClose: () => void }) {
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose}>
      <dl>
        {SHORTCUTS.map(([keys, what]) => (
          <div key={what} style={{ display: "contents" }}>
            <dt>
              {keys.map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{what}</dd>
          </div>
        ))}
      </dl>
    </Dialog>
  );
}
