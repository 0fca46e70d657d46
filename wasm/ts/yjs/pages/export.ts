/** Writes a page as the XML that y-prosemirror reads. */
import { sha256 } from "@noble/hashes/sha2.js";
import type { Mark, Node, Schema } from "prosemirror-model";
import * as Y from "yjs";

import { BLOCK, decodeDescriptor, isStructural, underPrefix } from "../../prosemirror/format.js";
import { plainType } from "../../prosemirror/codec.js";
import { Page } from "../../prosemirror/page.js";
import { keyOf } from "../../prosemirror/values.js";
import type { DocText } from "../../types.js";
import type { PageSchema, YjsPath } from "../types.js";

interface Output {
  /** Converts an attribute of a node. */
  value(value: unknown, path: YjsPath): unknown;
  /** Converts the attributes of a mark. */
  json(value: unknown, path: YjsPath): unknown;
  report(path: YjsPath, code: string, message: string): void;
}

export function exportPage(
  text: DocText,
  schema: PageSchema,
  fragment: Y.XmlFragment,
  path: YjsPath,
  output: Output,
): void {
  if (text.length === 0) return;
  const { doc } = new Page(schema as Schema, text);
  for (const name of unknownNames(text, schema as Schema))
    output.report(path, "NOT_IN_SCHEMA", `the page has the ${name}, which the schema lacks`);
  if (!doc.hasMarkup(doc.type))
    output.report(path, "UNSUPPORTED", "y-prosemirror does not store the attributes of a page");
  fragment.insert(0, childrenOf(doc, path, output));
}

function childrenOf(parent: Node, path: YjsPath, output: Output): (Y.XmlElement | Y.XmlText)[] {
  const groups: Node[][] = [];
  for (const node of parent.children) {
    if (node.isText && groups.at(-1)?.[0]!.isText) groups.at(-1)!.push(node);
    else groups.push([node]);
  }
  return groups.map((group, index) =>
    group[0]!.isText ? textOf(group, path, output) : elementOf(group[0]!, [...path, index], output),
  );
}

function textOf(nodes: readonly Node[], path: YjsPath, output: Output): Y.XmlText {
  const text = new Y.XmlText();
  text.applyDelta(
    nodes.map((node) => ({
      insert: node.text,
      attributes: Object.fromEntries(node.marks.map((mark) => [formatKey(mark), output.json(mark.attrs, path)])),
    })),
  );
  return text;
}

/** Marks that may overlap need distinct keys. y-prosemirror ignores a suffix of two hyphens and eight base64 digits. */
function formatKey({ type, attrs }: Mark): string {
  if (type.excludes(type)) return type.name;
  return `${type.name}--${btoa(String.fromCharCode(...sha256(new TextEncoder().encode(keyOf(attrs))).subarray(0, 6)))}`;
}

function elementOf(node: Node, path: YjsPath, output: Output): Y.XmlElement {
  const element = new Y.XmlElement(node.type.name);
  for (const [name, value] of Object.entries(node.attrs)) {
    const isUnset = value === undefined || (value === null && node.type.spec.attrs?.[name]?.default === null);
    if (!isUnset) element.setAttribute(name, output.value(value, [...path, name]) as string);
  }
  // The editors of Yjs drop the marks of an inline node too. Those of a block would be a loss.
  for (const { type } of node.isInline ? [] : node.marks)
    output.report(
      path,
      "UNSUPPORTED",
      `y-prosemirror stores marks only on text, so this "${node.type.name}" loses its "${type.name}"`,
    );
  element.insert(0, childrenOf(node, path, output));
  return element;
}

/** A page hides what its schema lacks, so this looks at the stored text. */
function unknownNames(text: DocText, schema: Schema): Set<string> {
  const unknown = new Set<string>();
  const checkNode = (name: unknown, attrs: unknown): void => {
    const type = typeof name === "string" ? schema.nodes[name] : plainType(schema);
    if (!type) unknown.add(`node "${String(name)}"`);
    else
      for (const [key, value] of Object.entries(attrs ?? {}))
        if (value !== null && !type.spec.attrs?.[key]) unknown.add(`attribute "${key}" of "${type.name}"`);
  };
  for (const { insert, attributes = {} } of text.toDelta()) {
    if (typeof insert !== "string") checkNode(insert["type"] ?? "", insert["attrs"]);
    for (const { props } of decodeDescriptor(attributes[BLOCK]).path) checkNode(props["type"], underPrefix("@", props));
    for (const name in attributes)
      if (!isStructural(name) && !schema.marks[name.split(":")[0]!]) unknown.add(`mark "${name.split(":")[0]}"`);
  }
  return unknown;
}
