/**
 * Reads a ProseMirror document out of a text, whatever is in it.
 *
 * Everybody's edits come together there, and perhaps those of another editor or of a later version of the app. So what a schema does not
 * know, or does not want where it stands, is shown as well as can be, each line as a line and each character as one; the text keeps it as it is.
 */
import { Fragment, Mark, Node } from "prosemirror-model";
import type { ContentMatch, NodeType, Schema } from "prosemirror-model";

import type { Attributes, DeltaInsert, Value } from "../types.js";
import { BLOCK, OWN_MARKS, TABLE, VERBATIM, childrenOf, isLeaf, isNamed, isSame, keyOf, plainType } from "./write.js";
import type { Around, Block, Line } from "./write.js";

/** What a text shows. */
export interface Reading {
  readonly doc: Node;
  /** The lines whose end the text has not: those that the schema wants, and what was typed before the end of a line that takes no text. */
  readonly missing: ReadonlySet<Node>;
  /** Whether the last line ends in "\n". */
  readonly isEnded: boolean;
}

/** More nodes are not around a line: what reads a document goes as deep as it is. */
const DEPTH_MAX = 64;
/** A cell is no wider, as in HTML: who lays out a table takes memory for each column. */
const COLUMNS_MAX = 1_000;
/** Stands for what cannot be shown in a line. */
const OBJECT = "\ufffc";

/** Reads a text, given as its pieces. */
export function read(schema: Schema, delta: readonly DeltaInsert[]): Reading {
  return new Reader(schema).read(delta);
}

/** The blocks that some lines are, all of which are in these nodes; none if they are not, or if the schema wants more of them. */
export function readBlocks(schema: Schema, delta: readonly DeltaInsert[], around: readonly Node[]): Node[] | undefined {
  return new Reader(schema).blocks(delta, around);
}

/** A line again, with what the text has in it now, its end included; none if it is another kind of line than it was. */
export function readLine(line: Line, delta: readonly DeltaInsert[]): Node | undefined {
  const { insert, attributes } = delta.at(-1)!;
  if (!isSame(attributes?.[BLOCK], line.end.attributes?.[BLOCK])) return undefined;
  const last = { insert: (insert as string).slice(0, -1), ...(attributes && { attributes }) };
  return new Reader(line.leaf.type.schema).again(line.leaf, [...delta.slice(0, -1), last]);
}

/** The lines in a node, itself if it is one. */
export function leavesOf(node: Node, leaves: Node[] = []): Node[] {
  if (isLeaf(node)) leaves.push(node);
  else node.forEach((child) => void leavesOf(child, leaves));
  return leaves;
}

/** A node in which there are lines. */
interface Container {
  readonly name: string;
  /** Without its content; none if the schema has no such node. */
  readonly node: Node | undefined;
  readonly children: Node[];
  /** Which table or row it is, if a line in it has said so. */
  id: string | undefined;
}

class Reader {
  private readonly missing = new Set<Node>();
  private readonly marks = new Map<string, Mark | undefined>();
  private readonly plain: NodeType;
  private readonly top: Container;
  /** Those around the line before, from the outside in. */
  private readonly open: Container[] = [];

  constructor(private readonly schema: Schema) {
    this.plain = plainType(schema);
    const { topNodeType } = schema;
    this.top = { name: topNodeType.name, node: topNodeType.create(), children: [], id: undefined };
  }

  read(delta: readonly DeltaInsert[]): Reading {
    const isEnded = this.lines(delta);
    this.close(0);
    const { node, children } = this.top;
    return { doc: node!.copy(this.fit(node!.type, children)), missing: this.missing, isEnded };
  }

  blocks(delta: readonly DeltaInsert[], around: readonly Node[]): Node[] | undefined {
    const isEnded = this.lines(delta);
    this.close(around.length);
    const open = [this.top, ...this.open];
    const isInside = around.every((node, depth) => open[depth]!.children.length === 0 && open[depth + 1]?.node?.sameMarkup(node));
    return isEnded && isInside && this.missing.size === 0 ? open.at(-1)!.children : undefined;
  }

  /** Takes in lines; whether the last one ends. */
  private lines(delta: readonly DeltaInsert[]): boolean {
    let line: Node[] = [];
    for (const { insert, attributes = {} } of delta) {
      const marks = this.marksOf(attributes);
      if (typeof insert !== "string") {
        line.push(this.embed(insert).mark(marks));
        continue;
      }
      const parts = attributes[VERBATIM] ? [insert] : insert.split("\n");
      parts.forEach((part, i) => {
        if (i > 0) {
          this.end(line, attributes);
          line = [];
        }
        if (part !== "") line.push(this.schema.text(part, marks));
      });
    }
    const isEnded = line.length === 0;
    if (!isEnded) this.end(line, {});
    return isEnded;
  }

  again(leaf: Node, delta: readonly DeltaInsert[]): Node | undefined {
    const nodes = delta.flatMap(({ insert, attributes = {} }) => {
      if (insert === "") return [];
      return (typeof insert === "string" ? this.schema.text(insert) : this.embed(insert)).mark(this.marksOf(attributes));
    });
    const content = this.inside(leaf.type, nodes);
    return leaf.type.validContent(content) ? leaf.copy(content) : undefined;
  }

  /** A line is over: puts it where it says it belongs. */
  private end(content: readonly Node[], { [BLOCK]: said, [TABLE]: names }: Attributes): void {
    // It comes from outside.
    const { type, attrs, at, ...block } = (isObject(said) ? said : {}) as Block;
    const around = Array.isArray(block.in) ? (block.in as unknown[]).filter(isAround).slice(0, DEPTH_MAX) : [];
    const ids = this.idsOf(around, names);
    let most = Math.min(typeof at === "number" ? at : 0, around.length, this.open.length);
    for (const [depth, id] of ids.entries()) {
      const known = this.open[depth]?.id;
      if (id === undefined || known === undefined) continue;
      most = id === known ? Math.max(most, depth + 1) : Math.min(most, depth);
      if (id !== known) break;
    }
    let shared = 0;
    while (shared < most && this.goesOn(this.open[shared]!, around[shared]!)) shared += 1;
    this.close(shared);
    for (const [name, attrs] of around.slice(shared)) {
      const node = this.bare(name, attrs);
      this.open.push({ name, node: node && !node.isLeaf && !node.inlineContent ? node : undefined, children: [], id: undefined });
    }
    ids.forEach((id, depth) => (this.open[depth]!.id ??= id));
    (this.open.at(-1) ?? this.top).children.push(...this.line(type, attrs, content));
  }

  /** For each node around a line its name, if it is a table or a row; nothing where the names do not fit. */
  private idsOf(around: readonly Around[], names: Value | undefined): (string | undefined)[] {
    if (!Array.isArray(names) || !names.every((name) => typeof name === "string")) return [];
    let count = 0;
    const ids = around.map(([type]) => (isNamed(this.schema.nodes[type]) ? (names[count++] as string) : undefined));
    return count === names.length ? ids : [];
  }

  /** Whether a node goes on; one of another type too, if it takes the same: somebody may have made it another kind of list. */
  private goesOn(open: Container, [name]: Around): boolean {
    const type = this.schema.nodes[name];
    return open.name === name || (type !== undefined && open.node?.type.compatibleContent(type) === true);
  }

  private close(depth: number): void {
    while (this.open.length > depth) {
      const { node, children } = this.open.pop()!;
      const { children: siblings } = this.open.at(-1) ?? this.top;
      if (node) siblings.push(node.copy(this.fit(node.type, children)));
      else siblings.push(...children);
    }
  }

  /** A line by itself; two where somebody typed in what another made a picture or a rule. */
  private line(name: string | undefined, attrs: Attributes | undefined, content: readonly Node[]): Node[] {
    const bare = name === undefined && attrs === undefined ? undefined : this.bare(name ?? this.plain.name, attrs);
    const wanted = bare ?? this.plain.create();
    if (wanted.inlineContent || content.length > 0) {
      const inside = this.inside(wanted.type, content);
      if (wanted.type.validContent(inside)) return [wanted.copy(inside)];
      const plain = this.plain.create(null, this.inside(this.plain, content));
      if (!wanted.isLeaf) return [plain];
      this.missing.add(plain);
      return [plain, wanted];
    }
    const filled = wanted.type.createAndFill(wanted.attrs) ?? this.plain.create();
    // The line is the first of what it needs.
    for (const leaf of leavesOf(filled).slice(1)) this.missing.add(leaf);
    return [filled];
  }

  /** What is in a line, as a type takes it. */
  private inside(type: NodeType, content: readonly Node[]): Fragment {
    let match: ContentMatch = type.contentMatch;
    const nodes = content.map((node) => {
      const next = match.matchType(node.type);
      match = next ?? match;
      return (next ? node : this.schema.text(OBJECT, node.marks)).mark(type.allowedMarks(node.marks));
    });
    return Fragment.fromArray(nodes);
  }

  /** Nodes as the content of one of this type, with what it must have besides. */
  private fit(type: NodeType, children: readonly Node[]): Fragment {
    const fitted: Node[] = [];
    // What cannot come after the last of them is in it.
    let inside: Node[] = [];
    const fill = (): void => {
      if (inside.length === 0) return;
      const last = fitted.pop()!;
      const all = [...childrenOf(last), ...inside];
      inside = [];
      fitted.push(last.copy(this.fit(last.type, all)));
    };
    let match = type.contentMatch;
    const put = (node: Node | null | undefined): boolean => {
      const filler = node && match.fillBefore(Fragment.from(node));
      if (!filler) return false;
      fill();
      this.add(filler, fitted);
      fitted.push(node);
      match = match.matchFragment(filler)!.matchType(node.type)!;
      return true;
    };
    const place = (child: Node): void => {
      const { defaultType } = match;
      const another = defaultType?.isTextblock && child.inlineContent ? defaultType : undefined;
      const changed = another?.create(null, this.inside(another, childrenOf(child)));
      if (changed && this.missing.has(child)) this.missing.add(changed);
      // A plain line is whatever is wanted there: a title, where there must be one.
      if (child.type === this.plain && !match.matchType(child.type) && put(changed)) return;
      if (put(child) || put(this.wrap(child, match))) return;
      const last = fitted.at(-1);
      if (!isLeaf(child)) {
        // There is one such node only, whatever several people made of it at the same time.
        if (last?.type === child.type) inside.push(...childrenOf(child));
        else child.forEach(place);
        return;
      }
      if (put(changed)) return;
      if (last && !isLeaf(last)) inside.push(child);
      else fitted.splice(-1, 1, last ? this.join(last, child) : child);
    };
    children.forEach(place);
    fill();
    this.add(match.fillBefore(Fragment.empty, true) ?? Fragment.empty, fitted);
    return Fragment.fromArray(fitted);
  }

  private add(filler: Fragment, to: Node[]): void {
    filler.forEach((node) => {
      to.push(node);
      for (const leaf of leavesOf(node)) this.missing.add(leaf);
    });
  }

  private wrap(child: Node, match: ContentMatch): Node | undefined {
    const types = match.findWrapping(child.type);
    return types?.reduceRight((inner, type) => type.create(null, this.fit(type, [inner])), child);
  }

  /** One line where there may not be two. */
  private join(node: Node, line: Node): Node {
    if (!isLeaf(node)) {
      const last = node.childCount - 1;
      return node.copy(node.content.replaceChild(last, this.join(node.child(last), line)));
    }
    if (!node.inlineContent) return node;
    const content = this.inside(node.type, childrenOf(line));
    const between = this.missing.delete(node) ? Fragment.empty : Fragment.from(this.schema.text("\n"));
    const joined = node.copy(node.content.append(between).append(content));
    if (this.missing.has(line)) this.missing.add(joined);
    return joined;
  }

  private embed(embed: { readonly [key: string]: Value }): Node {
    try {
      const node = Node.fromJSON(this.schema, embed);
      node.check();
      if (node.isInline && !node.isText) return node;
    } catch {
      // Another schema has it.
    }
    return this.schema.text(OBJECT);
  }

  private marksOf(attributes: Attributes): readonly Mark[] {
    let marks = Mark.none;
    for (const [name, value] of Object.entries(attributes)) marks = this.mark(name, value)?.addToSet(marks) ?? marks;
    return marks;
  }

  private mark(name: string, value: Value): Mark | undefined {
    if (OWN_MARKS.includes(name)) return undefined;
    const key = keyOf([name, value]);
    if (!this.marks.has(key)) this.marks.set(key, this.makeMark(name.split(":", 1)[0]!, value));
    return this.marks.get(key);
  }

  private makeMark(type: string, value: Value): Mark | undefined {
    const [first] = Object.keys(this.schema.marks[type]?.spec.attrs ?? {});
    const attrs = isObject(value) ? value : first === undefined ? undefined : { [first]: value };
    try {
      return Mark.fromJSON(this.schema, { type, attrs });
    } catch {
      return undefined;
    }
  }

  /** A node without content, if there is such a type and it takes these attributes. */
  private bare(type: string, attrs: Attributes | undefined): Node | undefined {
    try {
      const node = Node.fromJSON(this.schema, { type, attrs });
      if (node.type.spec["tableRole"] && node.attrs["colspan"] > COLUMNS_MAX) return node.type.create({ ...node.attrs, colspan: 1 });
      return node.isBlock ? node : undefined;
    } catch {
      return undefined;
    }
  }
}

function isObject(value: unknown): value is { readonly [key: string]: Value } {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

const isAround = (around: unknown): around is Around => Array.isArray(around) && typeof around[0] === "string";
