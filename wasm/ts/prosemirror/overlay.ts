/**
 * The content that an editor displays on top of the stored page, because its plugins added it without an edit by the user.
 *
 * The overlay has two parts, and neither shifts a position of the page: *labels*, which are attributes of blocks such as IDs, and a *tail* of
 * empty blocks at the end. A label is stored when the user edits its block, and the tail when the user edits the tail.
 */
import { Fragment } from "prosemirror-model";
import type { Attrs, Node } from "prosemirror-model";
import { ReplaceStep, StepMap } from "prosemirror-transform";
import type { Step, Transform } from "prosemirror-transform";

import { keyByLine } from "./blocks.js";
import type { Block } from "./blocks.js";
import type { Page } from "./page.js";
import { changedKeys, isSame } from "./values.js";

/** For each attribute, the stored value and the one that is displayed in its place. */
type Label = ReadonlyMap<string, readonly [stored: unknown, shown: unknown]>;

/** The last children of the last node at a depth. */
interface Tail {
  readonly depth: number;
  readonly content: Fragment;
}

/** A transform of the editor's document, and whether a plugin appended it to the user's. */
export type Edit = readonly [transform: Transform, isAppended: boolean];

export class Overlay {
  private labels: ReadonlyMap<string, Label>;
  /** The IDs that replace missing and repeated ones. */
  private renewals: ReadonlyMap<string, Label>;
  private tail: Tail | undefined;
  /** The type of the block before the tail. Plugins ask for a tail because of it. */
  private tailAfter: string | undefined;
  private cached: { readonly bare: Node; readonly shown: Node } | undefined;
  private labelled = new WeakMap<Block, readonly [bare: Node, shown: Node]>();
  /** The page's node for each displayed one. A node that an edit has changed is a new object, and so is missing here. */
  private bare = new WeakMap<Node, Node>();

  /** `previous` belongs to the binding that this one replaces in its editor. */
  constructor(
    private readonly page: Page,
    previous?: Overlay,
  ) {
    const kept = previous?.page.schema === page.schema ? previous : undefined;
    [this.labels, this.renewals] = [kept?.labels ?? new Map(), kept?.renewals ?? new Map()];
    [this.tail, this.tailAfter] = [kept?.tail, kept?.tailAfter];
  }

  /** The document that the editor should display. */
  get doc(): Node {
    const { page, tail } = this;
    if (!tail && !this.hasLabels) return page.doc;
    if (this.cached?.bare === page.doc) return this.cached.shown;
    const labelled = this.hasLabels ? this.label(page.blocks.root) : page.doc;
    const shown = tail && withTail(labelled, tail);
    if (!shown) this.tail = undefined;
    this.cached = { bare: page.doc, shown: shown ?? labelled };
    return this.cached.shown;
  }

  get tailSize(): number {
    return this.tail?.content.size ?? 0;
  }

  get hasRenewals(): boolean {
    return this.renewals.size > 0;
  }

  private get hasLabels(): boolean {
    return this.labels.size + this.renewals.size > 0;
  }

  /** Takes over the node objects of a document that equals {@link doc}, so that later comparisons succeed by identity. */
  adopt(doc: Node): void {
    const labelled = this.tail ? withoutTail(doc, this.tail.depth, this.tailSize)! : doc;
    if (this.hasLabels) this.pair(this.page.blocks.root, labelled);
    else this.page.adopt(labelled);
    this.cached = { bare: this.page.doc, shown: doc };
  }

  /** Whether a document differs from the page in nothing but an overlay. */
  canHold(doc: Node, mayHaveTail: boolean): boolean {
    const found = this.compare(doc);
    return found !== undefined && found.isExact && (mayHaveTail || !found.tail);
  }

  /** Takes its labels and its tail from a document, if that has the page's blocks and text. */
  hold(doc: Node, mayHaveTail: boolean): void {
    const found = this.compare(doc);
    if (!found) return;
    this.labels = found.labels;
    this.setTail(mayHaveTail ? found.tail : undefined);
    this.forgetLabelled();
  }

  /** Displays other values for the `id` attributes of some blocks. */
  renew(ids: ReadonlyMap<Block, string>): void {
    if (ids.size + this.renewals.size === 0) return;
    this.renewals = new Map(
      [...ids].map(([block, id]) => [keyOf(block), new Map([["id", [block.node.attrs["id"], id] as const]])]),
    );
    this.forgetLabelled();
  }

  /** Whether a position of a displayed document is in the tail. */
  isInTail(doc: Node, position: number): boolean {
    return this.tail !== undefined && position > doc.content.size - this.tail.depth - this.tailSize;
  }

  /** Drops the tail if the page has got another end, for which the plugins have not asked for it. */
  dropOutdatedTail(): void {
    if (this.tail && lastType(this.page.doc, this.tail.depth) !== this.tailAfter) this.setTail(undefined);
  }

  /** Converts edits of {@link doc} to an edit of the page. The parts of the overlay that they have changed become a part of that edit. */
  strip(edits: readonly Edit[]): { doc: Node; maps: StepMap[] } {
    let [depth, size] = [this.tail?.depth ?? 0, this.tailSize];
    // `all` leads from the page to the editor's document, and `maps` to that document without its tail.
    const all = size > 0 ? [new StepMap([this.page.doc.content.size - depth, 0, size])] : [];
    let maps: StepMap[] = [];
    for (const [{ steps, docs, doc, mapping }, isAppended] of edits) {
      mapping.maps.forEach((map, i) => {
        const [before, after] = [docs[i]!, docs[i + 1] ?? doc];
        const start = before.content.size - depth - size;
        let [first, last] = [Infinity, 0];
        map.forEach((from, to) => ([first, last] = [Math.min(first, from), Math.max(last, to)]));
        const added = size === 0 && isAppended ? this.tailAddedBy(steps[i]!, before) : undefined;
        all.push(map);
        if (added) [depth, size] = [added.depth, added.content.size];
        else if (size === 0 || (last <= start && (isAppended || hasSameEnd(before, after, depth, size))))
          maps.push(map);
        else if (isAppended && first >= start) size += after.content.size - before.content.size;
        else [size, maps] = [0, [...all]];
      });
    }
    const { doc } = edits.at(-1)![0];
    const content = size > 0 ? endOf(doc, depth, size) : undefined;
    const rest = content?.content.every(isBlank) ? withoutTail(doc, depth, size) : undefined;
    if (rest || this.tail) this.setTail(rest && { depth, content: content! }, rest);
    return { doc: this.hasLabels ? this.unlabel(rest ?? doc) : (rest ?? doc), maps: rest ? maps : all };
  }

  /** Call it with the editor's document after its edit is stored. Drops the labels of attributes that the user has set to the stored value. */
  afterWrite(doc: Node): void {
    if (this.labels.size === 0) return;
    const visit = (block: Block, node: Node | null): void => {
      if (node?.type !== block.node.type || this.bare.has(node)) return;
      if (node.sameMarkup(block.node) && this.attrsOf(block) !== block.node.attrs) {
        this.labels = new Map([...this.labels].filter(([key]) => key !== block.id && key !== keyByLine(block)));
        this.forgetLabelled();
      }
      for (const child of block.children) visit(child, node.maybeChild(child.index));
    };
    visit(this.page.blocks.root, doc);
  }

  private setTail(tail: Tail | undefined, doc = this.page.doc): void {
    [this.tail, this.tailAfter, this.cached] = [tail, tail && lastType(doc, tail.depth), undefined];
  }

  private forgetLabelled(): void {
    [this.cached, this.labelled] = [undefined, new WeakMap()];
    if (!this.hasLabels) this.bare = new WeakMap();
  }

  /** The tail that a plugin's step adds. If the user's edit has given the page another end, the step is a part of that edit instead. */
  private tailAddedBy(step: Step, before: Node): Tail | undefined {
    if (!(step instanceof ReplaceStep) || step.from < step.to || step.slice.openStart + step.slice.openEnd > 0)
      return undefined;
    const [{ depth }, { content }] = [before.resolve(step.from), step.slice];
    const isTail = step.from + depth === before.content.size && content.size > 0 && content.content.every(isBlank);
    return isTail && lastType(before, depth) === lastType(this.page.doc, depth) ? { depth, content } : undefined;
  }

  /** The overlay that turns the page into a document. It is not exact if marks or inline nodes differ too. */
  private compare(doc: Node): { labels: Map<string, Label>; tail?: Tail; isExact: boolean } | undefined {
    const found: ReturnType<Overlay["compare"]> = { labels: new Map(), isExact: true };
    const visit = (block: Block, node: Node, depth: number, isLast: boolean): boolean => {
      const { node: bare, children } = block;
      if (bare === node) return true;
      if (bare.type !== node.type) return false;
      const renewed = this.renewals.get(keyOf(block))?.get("id")?.[1];
      const names = changedKeys(bare.attrs, node.attrs).filter((name) => name !== "id" || node.attrs[name] !== renewed);
      if (names.length > 0)
        found.labels.set(keyOf(block), new Map(names.map((name) => [name, [bare.attrs[name], node.attrs[name]]])));
      found.isExact &&= node.hasMarkup(node.type, node.attrs, bare.marks);
      if (children.length === 0) {
        found.isExact &&= bare.content.eq(node.content);
        return (
          bare.content === node.content ||
          (bare.content.size === node.content.size && bare.textContent === node.textContent)
        );
      }
      const extra = node.children.slice(children.length);
      if (node.childCount < children.length || (extra.length > 0 && !(isLast && extra.every(isBlank)))) return false;
      if (extra.length > 0) found.tail = { depth, content: Fragment.from(extra) };
      return children.every((child, i) => visit(child, node.child(i), depth + 1, isLast && i === node.childCount - 1));
    };
    return visit(this.page.blocks.root, doc, 0, true) ? found : undefined;
  }

  /** A label lapses when the page gets another value for its attribute. */
  private attrsOf(block: Block): Attrs {
    let { attrs } = block.node;
    for (const labels of [this.labels, this.renewals])
      for (const [name, [stored, shown]] of labels.get(block.id) ?? labels.get(keyByLine(block)) ?? [])
        if (name in attrs && isSame(block.node.attrs[name], stored)) attrs = { ...attrs, [name]: shown };
    return attrs;
  }

  private label(block: Block): Node {
    const { node, children } = block;
    const known = this.labelled.get(block);
    if (known?.[0] === node) return known[1];
    const [attrs, inner] = [this.attrsOf(block), children.map((child) => this.label(child))];
    const content = inner.every((child, i) => child === node.child(i)) ? node.content : Fragment.fromArray(inner);
    const shown = attrs === node.attrs ? node.copy(content) : node.type.create(attrs, content, node.marks);
    this.labelled.set(block, [node, shown]);
    this.bare.set(shown, node);
    return shown;
  }

  private pair(block: Block, shown: Node): void {
    const known = this.labelled.get(block);
    if (known?.[0] === block.node && known[1] === shown) return;
    this.labelled.set(block, [block.node, shown]);
    this.bare.set(shown, block.node);
    for (const child of block.children) this.pair(child, shown.child(child.index));
  }

  private unlabel(node: Node): Node {
    const bare = this.bare.get(node);
    if (bare || node.inlineContent || node.childCount === 0) return bare ?? node;
    return node.copy(Fragment.fromArray(node.children.map((child) => this.unlabel(child))));
  }
}

const keyOf = (block: Block): string => block.id || keyByLine(block);

const isBlank = (node: Node): boolean => node.isBlock && !node.isLeaf && node.children.every(isBlank);

function lastType(node: Node | null, depth: number): string | undefined {
  return depth < 0 || !node ? node?.type.name : lastType(node.lastChild, depth - 1);
}

/** The last node at a depth, with other content. Returns `undefined` if the schema does not allow that. */
function withEnd(node: Node, depth: number, change: (content: Fragment) => Fragment): Node | undefined {
  if (depth === 0) {
    const content = change(node.content);
    return node.type.validContent(content) ? node.copy(content) : undefined;
  }
  const last = node.lastChild && withEnd(node.lastChild, depth - 1, change);
  return last ? node.copy(node.content.replaceChild(node.childCount - 1, last)) : undefined;
}

const withTail = (doc: Node, tail: Tail): Node | undefined =>
  withEnd(doc, tail.depth, (content) => content.append(tail.content));

const withoutTail = (doc: Node, depth: number, size: number): Node | undefined =>
  withEnd(doc, depth, (content) => content.cut(0, content.size - size));

/** The last children of the last node at a depth, if together they have that size. */
function endOf(node: Node | null, depth: number, size: number): Fragment | undefined {
  if (!node || depth > 0) return node ? endOf(node.lastChild, depth - 1, size) : undefined;
  let first = node.childCount;
  while (size > 0 && first > 0) size -= node.child(--first).nodeSize;
  return size === 0 ? Fragment.from(node.children.slice(first)) : undefined;
}

function hasSameEnd(a: Node, b: Node, depth: number, size: number): boolean {
  const [inA, inB] = [endOf(a, depth, size), endOf(b, depth, size)];
  return inA !== undefined && inB !== undefined && inA.eq(inB);
}
