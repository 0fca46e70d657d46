/** Keeps Excalidraw's scene and the document's shapes equal. Only the shapes that changed are converted, read or written. */
import { bumpVersion, isInvisiblySmallElement, restoreElements } from "@excalidraw/excalidraw";
import type { ExcalidrawElement, OrderedExcalidrawElement } from "@excalidraw/excalidraw/element/types";
import type { ExcalidrawImperativeAPI } from "@excalidraw/excalidraw/types";
import type { ObservedChange, Unsubscribe } from "driftwood-sync";
import { type BoardDoc, type Shape, toShape, writeShape } from "./model.ts";
import { deriveLabelId, fitText, labelId, placeLabel, refreshEditor } from "./text.ts";

/** Marks this binding's transactions, which the scene already shows. */
const TAG = Symbol("scene");

export function bindShapes(doc: BoardDoc, api: ExcalidrawImperativeAPI): Unsubscribe {
  const shapes = doc.map("shapes");
  /** Each element as it was last saved or shown. Excalidraw gives an element a new `versionNonce` with every edit. */
  const synced = new Map<string, { nonce: number; shape: Shape }>();

  /** Others see a new shape once it is finished. Otherwise each frame of a pen stroke would send all of its points again. */
  function isDraft(element: ExcalidrawElement): boolean {
    if (synced.has(element.id)) return false;
    if (element.type === "text") return element.text === "";
    return element.id === api.getAppState().newElement?.id || isInvisiblySmallElement(element);
  }

  function saveElement(element: ExcalidrawElement): void {
    const before = synced.get(element.id)?.shape;
    const shape = toShape(element);
    synced.set(element.id, { nonce: element.versionNonce, shape });
    writeShape(doc, element.id, shape, before);
  }

  /** Writes the scene's edits to the document. Excalidraw does not say what changed, so this compares one number for each element. */
  function save({ undo }: { undo: boolean }): void {
    const elements = api
      .getSceneElementsIncludingDeleted()
      .filter((element) => !element.isDeleted && !isDraft(element));
    const changed = elements.filter(({ id, versionNonce }) => synced.get(id)?.nonce !== versionNonce);
    if (changed.length === 0 && elements.length === synced.size) return;
    doc.transact(
      () => {
        changed.forEach(saveElement);
        if (elements.length === synced.size) return;
        const present = new Set(elements.map(({ id }) => id));
        for (const id of synced.keys()) {
          if (present.has(id)) continue;
          shapes.delete(id);
          synced.delete(id);
        }
      },
      { tag: TAG, undo },
    );
  }

  const read = (id: string) => toElements(id, shapes.map(id).toJSON()).at(0);

  /** Reads these shapes and their labels into the scene. The other elements keep their identity, and so their cached drawings. */
  function show(ids: Set<string>, changes: readonly ObservedChange[] = []): void {
    // Excalidraw reports an edit only after it has rendered, so the last frame of a drag may be unsaved.
    save({ undo: true });
    const scene = new Map(
      api
        .getSceneElementsIncludingDeleted()
        .filter(({ isDeleted }) => !isDeleted)
        .map((element) => [element.id, element]),
    );
    for (const id of ids) {
      // An empty text is not shown, but its editor must stay open.
      if (id === api.getAppState().editingTextElement?.id && shapes.map(id).toJSON()["originalText"] === "") continue;
      const stored = read(id);
      // The loop also visits the added IDs. A label that is still a draft stays in the scene, unless its shape is gone.
      for (const label of [labelId(scene.get(id)), labelId(stored)]) {
        if (label && (!stored || shapes.has(label))) ids.add(label);
      }
      if (stored) {
        const container = stored.type === "text" && stored.containerId ? read(stored.containerId) : undefined;
        const element = stored.type === "text" ? placeLabel(fitText(stored, container), container) : stored;
        scene.set(id, bumpVersion(element, scene.get(id)?.version));
        synced.set(id, { nonce: element.versionNonce, shape: toShape(element) });
      } else {
        scene.delete(id);
        synced.delete(id);
      }
    }
    api.updateScene({ elements: [...scene.values()].sort(byStackingOrder) });
    refreshEditor(api, changes);
    // Shapes that were created concurrently can have the same index. Excalidraw has now renumbered them, which is not the user's edit.
    save({ undo: false });
  }

  show(new Set(shapes.keys()));
  const stopSaving = api.onChange(() => {
    save({ undo: true });
    // React is still rendering, and the editor cannot be closed until it has finished.
    queueMicrotask(() => deriveLabelId(api, (id) => synced.has(id)));
  });
  const stopShowing = shapes.observe(({ tag, changes }) => {
    if (tag !== TAG) show(new Set(changes.map(({ path }) => String(path[0]))), changes);
  });
  return () => {
    stopSaving();
    stopShowing();
  };
}

/** Returns one element, or none for a deleted shape. The undo of a shape's creation leaves only the fields that others have added. */
export function toElements(id: string, shape: Shape): OrderedExcalidrawElement[] {
  // Snapshots are frozen, and Excalidraw mutates its elements.
  const { position, size, ...fields } = structuredClone(shape);
  if (!fields["type"] || !Array.isArray(position) || !Array.isArray(size)) return [];
  const element = { ...fields, id, x: position[0], y: position[1], width: size[0], height: size[1] };
  return restoreElements([element as ExcalidrawElement], null).filter(({ isDeleted }) => !isDeleted);
}

/** Fractional indexes compare by code unit, not by locale. The ID breaks ties in the same way on every device. */
function byStackingOrder(a: OrderedExcalidrawElement, b: OrderedExcalidrawElement): number {
  return (a.index === b.index ? a.id < b.id : a.index < b.index) ? -1 : 1;
}
