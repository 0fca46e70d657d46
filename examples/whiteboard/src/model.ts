/** The document of a board, and how it stores Excalidraw's elements. It imports only types, so it also runs in Node. */
import type { ExcalidrawElement } from "@excalidraw/excalidraw/element/types";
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

/** Writes only the fields that differ from `before`, because the document may have a remote edit that the scene does not show yet. */
export function writeShape(doc: BoardDoc, id: string, shape: Shape, before?: Shape): void {
  const record = doc.map("shapes").map(id);
  for (const key of Object.keys({ ...before, ...shape })) {
    const value = shape[key];
    if (value === undefined) record.delete(key);
    else if (JSON.stringify(value) === JSON.stringify(before?.[key])) continue;
    // A text that is stored as a value stays one. Two devices that converted it at once would double it.
    else if (key === "originalText" && typeof record.get(key) !== "string") record.text(key).update(value as string);
    else record.set(key, value);
  }
}
