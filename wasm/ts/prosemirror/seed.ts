import type { Node, Schema } from "prosemirror-model";

import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { AnyNode } from "../node.js";
import type { Doc, DocText, Seed } from "../types.js";
import { Page } from "./page.js";
import { asValue, digest, keyOf } from "./values.js";
import { writeBlocks } from "./write.js";

/** Implements `seedPage`. */
export function seed(doc: Doc, text: DocText, schema: Schema, content: Node | object): void {
  for (let { outer } = text as unknown as AnyNode; outer; outer = outer.outer) {
    if (outer.kind !== "map")
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `cannot seed a page inside a ${outer.kind}; set its content on the device that creates it`,
      );
  }
  const node = parsePage(schema, content, "seed");
  if (text.length > 0 || (text as unknown as AnyNode).isOrphaned) return;
  checkExpansion(node);
  const path = text.path() as string[];
  doc.seed(`page:${keyOf(path)}`, (roots) => {
    const parent = path.slice(0, -1).reduce<Pick<Seed, "map" | "text">>((outer, key) => outer.map(key), roots);
    const page = new Page(schema, parent.text(path.at(-1)!));
    page.growsLinks = false;
    // A seed must be the same on every device, so its IDs come from its content.
    const prefix = digest(keyOf(node.toJSON())).toString(36);
    let count = 0;
    writeBlocks(
      page,
      node,
      [{ fromA: 0, toA: page.doc.content.size, fromB: 0, toB: node.content.size }],
      () => prefix + (count++).toString(36).padStart(4, "0"),
    );
  });
}

/** Refuses attributes that are too large to serialise for the digest. Writing the page reports their other faults. */
function checkExpansion(node: Node): void {
  try {
    for (const { attrs } of [node, ...node.marks]) asValue(attrs);
  } catch (error) {
    if (asDriftwoodError(error).code === "LIMIT_VALUE") throw error;
  }
  node.forEach(checkExpansion);
}

/** Checks a page given as a node or as JSON. `what` names it in an error. */
export function parsePage(schema: Schema, content: Node | object, what: string): Node {
  try {
    // Through JSON, because Tiptap creates a schema object for each editor.
    const node = schema.nodeFromJSON("toJSON" in content ? content.toJSON() : content);
    node.check();
    if (node.type !== schema.topNodeType) throw new RangeError(`expected a "${schema.topNodeType.name}" node`);
    return node;
  } catch (cause) {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      `the ${what} is not a document of this schema: ${(cause as Error).message}`,
      { cause },
    );
  }
}
