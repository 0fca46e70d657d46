/**
 * The marks that store a page's structure in a text. docs/internals/page-format.md specifies them.
 *
 * Each leaf block is one line. Its "\n", the terminator, carries a descriptor: the ID and properties of the block and its ancestors.
 * Later changes to a property are also written as registers, which are keyed by ID and override every descriptor.
 * Marks named `block` or `block:…` do not expand. Everything decoded here is untrusted.
 */
import type { Attributes, Value } from "../types.js";
import { isObject, isStrings } from "./values.js";

/** On a terminator: the line's {@link Descriptor}. */
export const BLOCK = "block";
/** On the first character of a line: the block's ID or, after a split or join, its descriptor. */
export const START = "block:start";
/** Prefix of the marks that cover deleted lines, each with a {@link Deletion}. */
export const DELETED = "block:deleted:";
/** How many IDs one deletion mark lists. */
export const DELETED_IDS_MAX = 256;
/** On copied characters: their link. See links.ts. */
export const COPY = "block:copy";
/** On text in which "\n" does not end the line, such as code. */
export const VERBATIM = "verbatim";
const REGISTER = "block:~";

/** The property that holds a node's latest {@link Move}. */
export const MOVE = "move";

/** The ID of the page's top node. */
export const ROOT = "";
/** The ID of the line that typing creates in an empty page. Its ancestors have this ID followed by their depth. */
export const FIRST_LINE = "first";
/** Deeper ancestors are ignored, because rendering recurses. */
export const DEPTH_MAX = 64;

/** A node's properties are `type` (absent for a plain paragraph), `slot` (in tables), `move`, `@attribute` and `#mark`. */
export interface NodeRecord {
  readonly id: string;
  readonly props: Attributes;
}

export interface Descriptor {
  /** From the outermost ancestor to the block itself. */
  readonly path: readonly NodeRecord[];
  /** How many ancestors the block shared with the previous line when it was written. */
  readonly shared: number;
  /** The ID of that previous line. */
  readonly after?: string | undefined;
  /** The ID of the block that was joined to this one. */
  readonly joined?: string | undefined;
  /** Whether the line was stored without IDs. */
  readonly isLegacy?: boolean;
}

/** A last-writer-wins value with a logical clock. Without a value, the property is unset. */
export type Register = readonly [clock: number, value?: Value];

export type Deletion = {
  /** The deleted blocks, rows and columns. */
  readonly ids: readonly string[];
  /** The innermost ancestor that was not deleted. */
  readonly parent: string;
  /** The ID of the line before the deleted ones. */
  readonly after?: string;
  /** Whether the blocks were written anew elsewhere. */
  readonly isMove?: boolean;
  /** Whether this was leftover text that a client of format 3 carried into a moved block. */
  readonly isCarried?: boolean;
  /** Set if links may name the deleted characters. It lists the live characters that the mark covers only in order to exist. */
  readonly keeps?: string;
  /** The links that the deleted characters had. */
  readonly links?: readonly Value[];
};

/** How often a node has been moved, a random name for the last move, and the digest of the text that it copied. */
export type Move = readonly [clock: number, token: string, digest: number];

export function moveOf({ [MOVE]: move }: Attributes): Move | undefined {
  return isRegister(move) && typeof move[1] === "string" ? (move as unknown as Move) : undefined;
}

export const idOf = ({ path }: Descriptor): string => path.at(-1)!.id;

export const registerName = (id: string, prop: string): string => `${REGISTER}${id}:${prop}`;

/** The node ID and property of a register's mark. */
export function parseRegisterName(name: string): [id: string, prop: string] | undefined {
  const colon = name.startsWith(REGISTER) ? name.indexOf(":", REGISTER.length) : -1;
  return colon < 0 ? undefined : [name.slice(REGISTER.length, colon), name.slice(colon + 1)];
}

export const isRegister = (value: unknown): value is Register => Array.isArray(value) && Number.isSafeInteger(value[0]);
export const isDeletion = (value: unknown): value is Deletion =>
  isObject(value) && isStrings(value["ids"]) && typeof value["parent"] === "string";
/** An ID becomes part of a mark's name. */
export const isId = (value: unknown): value is string => typeof value === "string" && /^[^:]{1,200}$/.test(value);

export const deletionsIn = (attributes: Attributes = {}): Deletion[] =>
  Object.entries(attributes).flatMap(([name, value]) => (name.startsWith(DELETED) && isDeletion(value) ? value : []));

/** The ID in a character's start marker, if it has one. */
export function markerIdOf({ [START]: marker }: Attributes): string | undefined {
  return isObject(marker) ? idOf(decodeDescriptor(marker)) || undefined : isId(marker) ? marker : undefined;
}

/** Whether a mark belongs to the page format rather than to the schema. */
export const isStructural = (name: string): boolean =>
  name === BLOCK || name === VERBATIM || /^block:[a-z~]/.test(name);

export function withPrefix(prefix: string, values: unknown): Record<string, Value> {
  return isObject(values)
    ? Object.fromEntries(Object.entries(values).map(([name, value]) => [prefix + name, value]))
    : {};
}

/** The entries whose names start with `prefix`, without that prefix. */
export function underPrefix(prefix: string, values: Attributes): Attributes | undefined {
  const names = Object.keys(values).filter((name) => name.startsWith(prefix));
  return names.length > 0
    ? Object.fromEntries(names.map((name) => [name.slice(prefix.length), values[name]!]))
    : undefined;
}

/** The fields `type`, `attrs`, `in` and `at` are those of page format 1, so its clients can read the line. */
export function encodeDescriptor({ path, shared, after, joined }: Descriptor): Value {
  const nodes = path.map(({ props }) => [props["type"], underPrefix("@", props)] as const);
  const [type, attrs] = nodes.pop()!;
  const more = path.map(({ props }) => Object.entries(props).filter(([name]) => name !== "type" && name[0] !== "@"));
  return {
    ids: path.map(({ id }) => id),
    ...(type !== undefined && { type }),
    ...(attrs && { attrs }),
    ...(nodes.length > 0 && { in: nodes.map(([name = "", own]) => (own ? [name, own] : [name])) }),
    ...(shared > 0 && { at: shared }),
    ...(more.some(({ length }) => length > 0) && { more: more.map((entries) => Object.fromEntries(entries)) }),
    ...(after && { after }),
    ...(joined && { joined }),
  };
}

/** Decodes any value. The IDs of a legacy descriptor are empty until legacy.ts assigns them. */
export function decodeDescriptor(value: Value | undefined): Descriptor {
  const { type, attrs, in: ancestors, at, ids, more, after, joined } = isObject(value) ? value : ({} as Attributes);
  const isNode = (node: unknown): node is Value[] => Array.isArray(node) && typeof node[0] === "string";
  const nodes = [...(Array.isArray(ancestors) ? ancestors.filter(isNode).slice(0, DEPTH_MAX) : []), [type, attrs]];
  const hasIds = Array.isArray(ids) && ids.length === nodes.length && ids.every(isId);
  const path = nodes.map(([name, own], depth) => {
    const extra: unknown = Array.isArray(more) && more[depth];
    return {
      id: hasIds ? ids[depth]! : "",
      props: {
        ...(isObject(extra) && extra),
        ...(typeof name === "string" && { type: name }),
        ...withPrefix("@", own),
      },
    };
  });
  const shared = typeof at === "number" && at > 0 ? Math.min(at, path.length - 1) : 0;
  return {
    path,
    shared,
    after: isId(after) ? after : undefined,
    joined: isId(joined) ? joined : undefined,
    isLegacy: !hasIds,
  };
}
