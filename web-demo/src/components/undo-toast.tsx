import { useEffect, useRef } from "react";

const SHOWN_MS = 8_000;

/** Says that a note was deleted, and offers to put it back, for a while. */
export function UndoToast({ title, onUndo, onDone }: { title: string; onUndo: () => void; onDone: () => void }) {
  const toast = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const timer = setInterval(() => {
      // Not from under a finger that is about to press the button.
      if (!toast.current!.matches(":hover, :focus-within")) onDone();
    }, SHOWN_MS);
    return () => clearInterval(timer);
  }, [onDone]);
  return (
    <div ref={toast} className="toast" role="status">
      <span>Moved “{title}” to the trash</span>
      <button type="button" className="button" aria-keyshortcuts="Control+Z Meta+Z" onClick={onUndo}>
        Undo
      </button>
    </div>
  );
}
