/** Keys that add and select shapes, for which Excalidraw needs a pointer. Its own keys then move, label, connect and delete them. */
import { convertToExcalidrawElements } from "@excalidraw/excalidraw";
import type { ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import { TEXT_DELETED } from "./words.ts";

export const KEYS_HINT = "R, D or O and then Enter adds a shape. N selects the next one.";
const SIZE = 100;

export function bindKeyboard(api: ExcalidrawImperativeAPI): () => void {
  function addShape(type: "rectangle" | "diamond" | "ellipse"): void {
    const { width, height, zoom, scrollX, scrollY } = api.getAppState();
    const [x, y] = [width / 2 / zoom.value - scrollX - SIZE / 2, height / 2 / zoom.value - scrollY - SIZE / 2];
    const [shape] = convertToExcalidrawElements([{ type, x, y, width: SIZE, height: SIZE }]);
    api.setActiveTool({ type: "selection" });
    api.updateScene({
      elements: [...api.getSceneElementsIncludingDeleted(), shape!],
      appState: { selectedElementIds: { [shape!.id]: true } },
    });
  }

  function selectNext(step: 1 | -1): void {
    const shapes = api
      .getSceneElements()
      .filter((shape) => !shape.locked && !(shape.type === "text" && shape.containerId));
    const index = shapes.findIndex(({ id }) => api.getAppState().selectedElementIds[id]);
    const next = shapes.at(index < 0 && step < 0 ? -1 : (index + step) % shapes.length);
    if (!next) return;
    api.updateScene({
      appState: { selectedElementIds: { [next.id]: true }, selectedGroupIds: {}, selectedLinearElement: null },
    });
    api.scrollToContent(next);
  }

  /** The user may still be typing into a text that is gone. Those keys must not act as shortcuts. */
  const isInterrupted = (): boolean => api.getAppState().toast?.message === TEXT_DELETED;
  const stopWatching = api.onPointerDown(() => isInterrupted() && api.setToast(null));

  function onKeyDown(event: KeyboardEvent): void {
    const isInControl = (event.target as Element).closest(
      "textarea, input:not([type=radio]), button, a, [role=dialog]",
    );
    if (isInControl || event.ctrlKey || event.metaKey || event.altKey) return;
    const { type } = api.getAppState().activeTool;
    if (isInterrupted() && event.key !== "Tab") {
      if (event.key === "Escape") api.setToast(null);
    } else if (event.key === "Enter" && (type === "rectangle" || type === "diamond" || type === "ellipse"))
      addShape(type);
    else if (event.key.toLowerCase() === "n") selectNext(event.shiftKey ? -1 : 1);
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  addEventListener("keydown", onKeyDown, { capture: true });
  return () => {
    stopWatching();
    removeEventListener("keydown", onKeyDown, { capture: true });
  };
}
