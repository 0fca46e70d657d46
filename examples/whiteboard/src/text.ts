/** Derives each text's lines and each label's place, and keeps Excalidraw's text editor equal to the scene. */
import { newElementWith, restoreElements } from "@excalidraw/excalidraw";
import type { ExcalidrawElement, ExcalidrawTextElement, Ordered } from "@excalidraw/excalidraw/element/types";
import type { ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import type { ObservedChange } from "driftwood-sync";
import { flushSync } from "react-dom";
import { TEXT_DELETED } from "./words.ts";

const PADDING = 5;
/** The share of the free space that lies before a label. */
const ALIGNMENT: Record<string, number> = { left: 0, top: 0, center: 0.5, middle: 0.5, right: 1, bottom: 1 };

export function labelId(element?: ExcalidrawElement): string | undefined {
  return element?.boundElements?.find(({ type }) => type === "text")?.id;
}

/** The wrapped `text` and the size are values, so after concurrent typing they fit only one user's part of the merged `originalText`. */
export function fitText(
  element: Ordered<ExcalidrawTextElement>,
  shape?: ExcalidrawElement,
): Ordered<ExcalidrawTextElement> {
  const { text, originalText } = element;
  // Wrapping adds line breaks, and drops the spaces at them.
  const letters = (words: string): string => words.replaceAll(/\s/g, "");
  const isWrapped = element.containerId || !element.autoResize;
  if (isWrapped ? letters(text) === letters(originalText) : text === originalText) return element;
  const elements = [{ ...element, text: originalText }, ...(shape ? [shape] : [])];
  const [fitted] = restoreElements(elements, null, { repairBindings: true, refreshDimensions: true });
  if (fitted?.type !== "text") return element;
  return { ...element, text: fitted.text, width: fitted.width, height: fitted.height };
}

/** A label and its shape are separate records, so a merge can move or delete one without the other. */
export function placeLabel(
  label: Ordered<ExcalidrawTextElement>,
  shape?: ExcalidrawElement,
): Ordered<ExcalidrawTextElement> {
  // Excalidraw selects a label only through its shape. A label without a shape is therefore shown as ordinary text.
  if (!shape || labelId(shape) !== label.id) return { ...label, containerId: null };
  // Excalidraw places an arrow's label when it draws the arrow.
  if (shape.type === "arrow") return label;
  const x = place(shape.type, shape.x, shape.width, label.width, label.textAlign);
  const y = place(shape.type, shape.y, shape.height, label.height, label.verticalAlign);
  return { ...label, x, y, angle: shape.angle };
}

/** One axis of Excalidraw's `computeBoundTextPosition`, which is not exported. An open text editor would save any difference as an edit. */
function place(type: string, start: number, shapeSize: number, labelSize: number, alignment: string): number {
  let [inset, room] = [0, shapeSize];
  if (type === "ellipse")
    [inset, room] = [(shapeSize / 2) * (1 - Math.SQRT2 / 2), Math.round((shapeSize / 2) * Math.SQRT2)];
  if (type === "diamond") [inset, room] = [shapeSize / 4, Math.round(shapeSize / 2)];
  return start + (PADDING + inset) + (room - 2 * PADDING - labelSize) * (ALIGNMENT[alignment] ?? 0.5);
}

/** Excalidraw has no API for its text editor, so this file uses the editor's `textarea` and keys. */
const EDITOR = "textarea.excalidraw-wysiwyg";

function press(selector: string, key: string): void {
  document.querySelector(selector)?.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: key === "Enter" }));
}

/** Reopens a new label under an ID derived from its shape's. Users who label one shape concurrently then share one record. */
export function deriveLabelId(api: ExcalidrawImperativeAPI, isStored: (id: string) => boolean): void {
  const draft = api.getAppState().editingTextElement;
  if (draft?.type !== "text" || !draft.containerId || draft.id.startsWith(draft.containerId) || isStored(draft.id))
    return;
  let id = `${draft.containerId}-label`;
  // A label that was unbound from the shape keeps its ID.
  while (isStored(id)) id += "+";
  press(EDITOR, "Escape");
  const elements = api.getSceneElements().flatMap((element) => {
    if (element.id !== draft.containerId) return [element];
    const boundElements = [...(element.boundElements ?? []), { type: "text" as const, id }];
    return [newElementWith<ExcalidrawElement>(element, { boundElements }), { ...draft, id }];
  });
  const selectedElementIds = { [draft.containerId]: true } as const;
  flushSync(() => api.updateScene({ elements, appState: { selectedElementIds } }));
  press(".excalidraw", "Enter");
}

/** The text editor reads its text once, and writes it back when it closes. */
export function refreshEditor(api: ExcalidrawImperativeAPI, changes: readonly ObservedChange[]): void {
  const id = api.getAppState().editingTextElement?.id;
  const editor = document.querySelector<HTMLTextAreaElement>(EDITOR);
  if (!id || !editor) return;
  const element = api.getSceneElements().find((element) => element.id === id);
  if (element?.type !== "text") {
    // Escape removes the editor. Excalidraw does not reset its own state if the text is gone.
    press(EDITOR, "Escape");
    api.updateScene({ appState: { editingTextElement: null, newElement: null } });
    api.setToast({ message: TEXT_DELETED, closable: true, duration: Infinity });
  } else if (editor.value !== element.originalText) {
    const edits = changes.filter((change) => change.type === "text").filter(({ path }) => path[0] === id);
    const follow = (offset: number, { at, deleted, inserted }: (typeof edits)[number]): number =>
      offset <= at ? offset : Math.max(at, offset - deleted) + inserted.length;
    const { selectionStart, selectionEnd } = editor;
    editor.value = element.originalText;
    editor.setSelectionRange(edits.reduce(follow, selectionStart), edits.reduce(follow, selectionEnd));
  }
}
