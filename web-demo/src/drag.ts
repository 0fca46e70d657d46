/** Native drag and drop within one container. Draggable items carry their ID in `data-item`. */
import { useRef, useState } from "react";
import type { DOMAttributes, DragEvent } from "react";

const DRAG_TYPE = "application/x-driftwood-item";

interface Drag<Target> {
  /** Where the item would land, for drawing a marker. */
  readonly target: Target | null;
  /** The props for the container. */
  readonly handlers: DOMAttributes<HTMLElement>;
}

/** `locate` returns the target under the pointer, or null where the item cannot be dropped. */
export function useDrag<Target>(
  locate: (item: string, over: Element, y: number) => Target | null,
  drop: (item: string, target: Target) => void,
): Drag<Target> {
  const dragged = useRef<string | undefined>(undefined);
  const [target, setTarget] = useState<Target | null>(null);

  const track = (event: DragEvent): Target | null => {
    const isOwn = dragged.current !== undefined && event.dataTransfer.types.includes(DRAG_TYPE);
    const next = isOwn ? locate(dragged.current!, event.target as Element, event.clientY) : null;
    if (next !== null) event.preventDefault();
    setTarget(next);
    return next;
  };
  const handlers: DOMAttributes<HTMLElement> = {
    onDragStart: ({ target: source, dataTransfer }) => {
      dragged.current = (source as HTMLElement).dataset["item"];
      if (dragged.current !== undefined) dataTransfer.setData(DRAG_TYPE, dragged.current);
    },
    onDragEnter: track,
    onDragOver: track,
    onDragLeave: ({ currentTarget, relatedTarget }) => {
      if (!currentTarget.contains(relatedTarget as Node | null)) setTarget(null);
    },
    onDrop: (event) => {
      const landing = track(event);
      if (landing !== null) drop(dragged.current!, landing);
      end();
    },
    onDragEnd: end,
  };
  function end(): void {
    dragged.current = undefined;
    setTarget(null);
  }
  return { target, handlers };
}

/** How far down an element the pointer is: 0 at the top edge and 1 at the bottom edge. */
export function fractionDown(element: Element, y: number): number {
  const { top, height } = element.getBoundingClientRect();
  return (y - top) / height;
}
