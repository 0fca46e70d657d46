/** Converts the names, attributes and formats of y-prosemirror to ProseMirror nodes and marks. */
import type { Node, Schema } from "prosemirror-model";

import { DriftwoodError } from "../../error.js";
import { encodeMarks, plainType } from "../../prosemirror/codec.js";
import { isObject, isSame } from "../../prosemirror/values.js";
import type { Value } from "../../types.js";
import type { StoredMark } from "../inline.js";
import { checksum, type Run, storable, unsupported } from "../run.js";
import { type Piece, plainValue, type Shared } from "../source.js";
import type { YjsPath } from "../types.js";

/** y-prosemirror appends a hash to the name of a mark that may overlap others of its type. */
const HASH_SUFFIX = /--[\w+/=]{8}$/;

/** Where the `pictures` plugin and BlockNote look for a file's URL. */
const PICTURE_ATTRIBUTES = ["src", "url"];

export function notInSchema(reason: string): never {
  throw new DriftwoodError("NOT_IN_SCHEMA", `${reason}; pass the schema of the editor that wrote the page`);
}

/** Runs a ProseMirror call that checks `what` against the schema. */
export function checked<T>(what: string, create: () => T): T {
  try {
    return create();
  } catch (error) {
    return notInSchema(`the schema rejects ${what} (${(error as Error).message})`);
  }
}

export function markOf(run: Run, schema: Schema, path: YjsPath, key: string, value: unknown): StoredMark {
  const [type, attrs] = [key.replace(HASH_SUFFIX, ""), isObject(value) ? (storable(value) as object) : {}];
  const mark = checked(`the mark "${type}"`, () => schema.markFromJSON({ type, attrs }));
  for (const [name, part] of Object.entries(attrs)) {
    if (part !== null && !(name in mark.attrs))
      run.report(path, "NOT_IN_SCHEMA", `the schema's mark "${type}" has no attribute "${name}"`);
  }
  return Object.entries(encodeMarks([mark]))[0]!;
}

/** An attribute's value, or `undefined` if it is unset or cannot be stored. */
function attributeOf(run: Run, type: Node["type"], name: string, piece: Piece, path: YjsPath): Value | undefined {
  return run.attempt([...path, name], piece.id, () => {
    if (piece.type !== "value") unsupported("an attribute must be a plain value");
    if (piece.value === undefined) return undefined;
    const isDisplayed = PICTURE_ATTRIBUTES.includes(name) && typeof piece.value === "string";
    if (type.spec.attrs?.[name]) return storable(run.withAttachments([...path, name], piece.value, isDisplayed));
    return piece.value === null
      ? undefined
      : notInSchema(`the schema's node "${type.name}" has no attribute "${name}"`);
  });
}

/** A node without content for an element. */
export function markupOf(run: Run, schema: Schema, { nodeName, entries }: Shared, path: YjsPath): Node {
  const type =
    schema.nodes[nodeName ?? ""] ??
    notInSchema(
      nodeName === undefined
        ? "this is not an element, but the schema expects one"
        : `the schema has no node "${nodeName}"`,
    );
  const values = [...entries].flatMap(([name, { live }]) =>
    live ? [{ name, id: live.id, value: attributeOf(run, type, name, live, path) }] : [],
  );
  const attrs = storable(Object.fromEntries(values.map(({ name, value }) => [name, value])));
  const node = checked(`the node "${type.name}"`, () => schema.nodeFromJSON({ type: type.name, attrs }));
  for (const { name, id, value } of values)
    if (value !== undefined && run.added.has(id)) rememberAttribute(run, node, name, id, value);
  return node;
}

/** The baseline of a block: the checksum of its type and attributes, or none for a plain paragraph. */
export const markupSums = (node: Node): number[] =>
  node.hasMarkup(plainType(node.type.schema)) ? [] : [checksum([node.type.name, { ...node.attrs }])];

export const isBaseline = ({ ledger }: Run, id: number | undefined, node: Node): boolean =>
  ledger.baselineOf(id)[0] === markupSums(node)[0];

/** Most attributes have their default value, which needs no checksum. */
function rememberAttribute(run: Run, { type }: Node, name: string, id: number, value: unknown): void {
  if (isSame(value, type.spec.attrs?.[name]?.default)) run.wrote(id);
  else run.remember(id, [checksum(value)]);
}

/** Applies the late changes of an element's attributes, except to those that the document has changed too. */
export function mergeAttributes(run: Run, { nodeName, entries }: Shared, node: Node, path: YjsPath): Node {
  const [{ type }, { ledger }] = [node, run];
  for (const [name, { live, earlier }] of entries) {
    const replaced = earlier.flatMap((range) => run.removed.idsIn(range));
    if (live ? !run.added.has(live.id) : replaced.length === 0) continue;
    const spec = type.spec.attrs?.[name];
    if (!spec && type.name !== nodeName) {
      if (live && plainValue(live) != null) run.decline([...path, name], live.id, plainValue(live), null);
      continue;
    }
    const isUnset = !live || (live.type === "value" && live.value === undefined);
    const value: unknown = isUnset ? spec?.default : attributeOf(run, type, name, live, path);
    if (!spec || (isUnset ? replaced.length === 0 : value === undefined)) continue;
    const bases = (replaced.length > 0 ? replaced : [-1]).map(
      (id) => ledger.checksums.get(id)?.[0] ?? checksum(spec.default),
    );
    const isSettled = ledger.declined.has(live?.id) && replaced.length === 0;
    if (!isSettled && bases.includes(checksum(node.attrs[name]))) {
      const attrs = { ...node.attrs, [name]: value };
      if (
        !run.attempt([...path, name], live?.id, () =>
          checked("this value", () => type.schema.nodeFromJSON({ type: type.name, attrs })),
        )
      )
        continue;
      node = type.create(attrs, node.content, node.marks);
    } else if (!isSame(node.attrs[name], value) && (isSettled || !bases.includes(checksum(value)))) {
      run.decline([...path, name], live?.id, live ? plainValue(live) : null, node.attrs[name]);
      continue;
    }
    if (live) rememberAttribute(run, node, name, live.id, value);
  }
  return node;
}
