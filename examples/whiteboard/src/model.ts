/** The document of a board, and the conversion between its records and Excalidraw's elements. */
import { restoreElements } from "@excalidraw/excalidraw";
import type { ExcalidrawElement, OrderedExcalidrawElement } from "@excalidraw/excalidraw/element/types";
import type { AttachmentRef, Doc, Value } from "driftwood-sync";

/** A shape is a map, so concurrent edits of different fields merge. Each field is replaced whole, except for the text `originalText`. */
export type Shape = Record<string, Value>;

export type Board = {
  /** Keyed by element ID. */
  shapes: Record<string, Shape>;
  /** Keyed by the `fileId` of image elements. */
  pictures: Record<string, AttachmentRef>;
};

export type Person = {
  name: string;
  pointer?: { x: number; y: number; tool: "pointer" | "laser" };
  button?: "up" | "down";
  selected?: string[];
};

export type BoardDoc = Doc<Board, Person>;

/** Excalidraw's bookkeeping. The first three fields change with every edit, so storing them would enlarge every delta. */
const UNSTORED = new Set(["version", "versionNonce", "updated", "id", "isDeleted", "lastCommittedPoint"]);

export function toShape({ x, y, width, height, ...others }: ExcalidrawElement): Shape {
  const fields = Object.entries(others).filter(([key, value]) => !UNSTORED.has(key) && value !== undefined);
  // With separate keys, two concurrent moves could merge into one user's x and the other's y.
  return structuredClone({ ...(Object.fromEntries(fields) as Shape), position: [x, y], size: [width, height] });
}

/** Returns one element, or none for a deleted shape. The undo of a shape's creation leaves only the fields that others have added. */
export function toElements(id: string, shape: Shape): OrderedExcalidrawElement[] {
  // Snapshots are frozen, and Excalidraw mutates its elements.
  const { position, size, ...fields } = structuredClone(shape);
  if (!fields["type"] || !Array.isArray(position) || !Array.isArray(size)) return [];
  const element = { ...fields, id, x: position[0], y: position[1], width: size[0], height: size[1] };
  return restoreElements([element as ExcalidrawElement], null).filter(({ isDeleted }) => !isDeleted);
}
