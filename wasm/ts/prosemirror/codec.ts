/** Converts single ProseMirror nodes and marks to and from stored values. */
import { Fragment, Mark, Node } from "prosemirror-model";
import type { NodeType, Schema } from "prosemirror-model";

import type { Attributes, DeltaInsert, Value } from "../types.js";
import { isStructural, underPrefix, withPrefix } from "./format.js";
import { asValue, changedKeys, digest, isObject, keyOf } from "./values.js";

/** Prefix of the marks that override one attribute of an inline node. Each holds `[value]`, because `null` removes a mark. */
const NODE_ATTRIBUTE = "block:attr:";
/** Overrides the content of an inline node. */
const NODE_CONTENT = "block:content";
/** Prefix of the marks that override one attribute of a mark. */
const MARK_ATTRIBUTE = "block:mark:";
/** The key that enables overrides in a mark's value. A writer that does not know overrides drops it, so its value counts. */
const MERGES = "$merge";
/** Longer attributes are hashed in a mark's name. */
const NAME_MAX = 300;
/** Stands in for an inline node that cannot be displayed. */
export const OBJECT = "\ufffc";

/** The type of a line without a descriptor. */
export function plainType(schema: Schema): NodeType {
  const type = schema.nodes["paragraph"] ?? Object.values(schema.nodes).find(({ isTextblock }) => isTextblock);
  if (type === undefined) throw new RangeError("the schema has no textblock node");
  return type;
}

export function typeOf(schema: Schema, { type }: Attributes): NodeType | undefined {
  return typeof type === "string" ? schema.nodes[type] : plainType(schema);
}

/** Whether a block is stored as one line. */
export const isLine = (node: Node): boolean => node.inlineContent || node.childCount === 0;

/** The attributes, without those that are `null` by default. */
function attrsOf({ type, attrs }: Node | Mark): Attributes {
  const entries = Object.entries(attrs).filter(
    ([name, value]) => value !== undefined && (value !== null || type.spec.attrs?.[name]?.default !== null),
  );
  return asValue(Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)))) as Attributes;
}

export function encodeBlock(node: Node): Record<string, Value> {
  const { type } = node;
  return {
    ...(type !== plainType(type.schema) && { type: type.name }),
    ...withPrefix("@", attrsOf(node)),
    ...withPrefix("#", encodeMarks(node.marks)),
  };
}

/** An empty block, unless the schema lacks its type or rejects its attributes. */
export function decodeBlock(schema: Schema, props: Attributes): Node | undefined {
  try {
    const node = Node.fromJSON(schema, { type: typeOf(schema, props)?.name, attrs: underPrefix("@", props) });
    return node.isBlock ? node.mark(decodeMarks(schema, underPrefix("#", props))) : undefined;
  } catch {
    return undefined;
  }
}

export const encodeMarks = (marks: readonly Mark[]): Record<string, Value> => Object.fromEntries(marks.map(encodeMark));

/** A lone first attribute is stored bare, as in `{ link: "https://…" }`. Marks of one type that may overlap get separate names. */
function encodeMark(mark: Mark): [name: string, value: Value] {
  const { type } = mark;
  const attrs = attrsOf(mark);
  const [first] = Object.keys(type.spec.attrs ?? {});
  const only = Object.keys(attrs).length === 1 ? attrs[first!] : undefined;
  const value = first === undefined || (typeof only === "object" || only === undefined ? attrs : only);
  if (type.excludes(type)) return [isStructural(type.name) ? `${type.name}:` : type.name, value];
  const key = keyOf(attrs);
  return [`${type.name}:${key.length > NAME_MAX ? digest(key) : key}`, value];
}

export function decodeMarks(schema: Schema, attributes: Attributes = {}): readonly Mark[] {
  let marks = Mark.none;
  for (const [name, value] of Object.entries(attributes)) {
    const type = schema.marks[name.split(":", 1)[0]!];
    if (!type || isStructural(name)) continue;
    const [first] = Object.keys(type.spec.attrs ?? {});
    let attrs = isObject(value) ? value : first === undefined ? undefined : { [first]: value };
    if (attrs?.[MERGES]) attrs = { ...attrs, ...overrides(`${MARK_ATTRIBUTE}${name}:`, attributes) };
    try {
      marks = Mark.fromJSON(schema, { type: type.name, attrs }).addToSet(marks);
    } catch {
      // The schema rejects the attributes. The text keeps the mark.
    }
  }
  return marks;
}

function overrides(prefix: string, attributes: Attributes): Attributes {
  const entries = Object.entries(underPrefix(prefix, attributes) ?? {});
  return Object.fromEntries(
    entries.flatMap(([name, value]) => (Array.isArray(value) ? [[name, value[0] as Value]] : [])),
  );
}

export const encodeEmbed = (node: Node): Attributes => asValue(node.mark(Mark.none).toJSON()) as Attributes;

export function decodeInline(schema: Schema, { insert, attributes = {} }: DeltaInsert): Node {
  const marks = decodeMarks(schema, attributes);
  if (typeof insert === "string") return schema.text(insert, marks);
  try {
    const attrs = { ...(insert["attrs"] as Attributes), ...overrides(NODE_ATTRIBUTE, attributes) };
    const node = Node.fromJSON(schema, { ...insert, attrs, content: attributes[NODE_CONTENT] ?? insert["content"] });
    node.check();
    if (node.isInline && !node.isText) return node.mark(marks);
  } catch {
    // The node belongs to another schema.
  }
  return schema.text(OBJECT, marks);
}

const isLineBreak = ({ spec, name }: NodeType): boolean => spec.linebreakReplacement ?? /^hard_?break$/i.test(name);

/** Whether a line has an inline node, such as a picture, that a plain paragraph can display and its own type cannot. */
export function needsPlainType(type: NodeType, content: readonly Node[]): boolean {
  const holds = ({ contentMatch }: NodeType, node: Node): boolean => contentMatch.matchType(node.type) !== null;
  return content.some(
    (node) => !node.isText && !isLineBreak(node.type) && !holds(type, node) && holds(plainType(type.schema), node),
  );
}

/** The stored marks that a displayed node does not account for, because the schema lacks them, or the node itself. A copy keeps them. */
export function undisplayedMarks(node: Node, stored: Attributes, isStandIn: boolean): Attributes {
  const isUndisplayed = (name: string): boolean =>
    isStructural(name)
      ? isStandIn && (name.startsWith(NODE_ATTRIBUTE) || name === NODE_CONTENT)
      : !node.type.schema.marks[name.split(":", 1)[0]!];
  return Object.fromEntries(Object.entries(stored).filter(([name]) => isUndisplayed(name)));
}

/** Inline nodes as the content of `type`. Each stored character stays one character or node. */
export function fitInline(type: NodeType, content: readonly Node[]): Fragment {
  let match = type.contentMatch;
  const nodes = content.map((node) => {
    const next = match.matchType(node.type);
    match = next ?? match;
    return (next || node.isText ? node : type.schema.text(isLineBreak(node.type) ? "\n" : OBJECT, node.marks)).mark(
      type.allowedMarks(node.marks),
    );
  });
  return Fragment.fromArray(nodes);
}

/** The marks to write when a character with the `stored` marks changes from `old` to `now`. */
export function inlineChanges(old: Node, now: Node, stored: Attributes): Record<string, Value> {
  const changes: Record<string, Value> = {};
  for (const mark of old.marks) if (!mark.isInSet(now.marks)) changes[encodeMark(mark)[0]] = null;
  for (const mark of now.marks)
    if (!mark.isInSet(old.marks)) Object.assign(changes, markChanges(mark.type.isInSet(old.marks), mark, stored));
  if (now.isText || old === now) return changes;
  for (const name of changedKeys(old.attrs, now.attrs)) changes[NODE_ATTRIBUTE + name] = [asValue(now.attrs[name])];
  if (!old.content.eq(now.content)) changes[NODE_CONTENT] = asValue(now.content.toJSON() ?? []);
  return changes;
}

function markChanges(old: Mark | undefined, mark: Mark, stored: Attributes): Attributes {
  const { type, attrs } = mark;
  const [name, value] = encodeMark(mark);
  const specs = Object.values(type.spec.attrs ?? {});
  if (specs.length < 2 || !type.excludes(type) || !(old || specs.every((spec) => "default" in spec)))
    return { [name]: value };
  const prefix = `${MARK_ATTRIBUTE}${name}:`;
  const outdated = changedKeys({ ...attrs, ...overrides(prefix, stored) }, attrs);
  const changed = [...changedKeys((old ?? type.create()).attrs, attrs), ...outdated];
  return {
    [name]: { ...attrsOf(mark), [MERGES]: true },
    ...Object.fromEntries(changed.map((key) => [prefix + key, [asValue(attrs[key])]])),
  };
}
