/**
 * The fast path for reading a structural edit: it replaces the blocks of the changed lines, and leaves the rest of the page as it is.
 *
 * Most lines are *regular*: they are displayed just as their descriptor says. Lines that a merge has entangled are not, and how they are
 * displayed can depend on distant lines. The fast path gives up if the change touches such a line, or an ID that such a line mentions.
 * The page is then read in full, which must give the same result wherever both apply.
 */
import { Fragment } from "prosemirror-model";

import { bisect, indexBlocks, isSimple, pathOf, reindex } from "./blocks.js";
import type { Block } from "./blocks.js";
import { ROOT, idOf, parseRegisterName } from "./format.js";
import type { Register } from "./format.js";
import type { Leaf, Leaves } from "./leaves.js";
import { newer } from "./lines.js";
import type { StoredLine } from "./lines.js";
import type { Page } from "./page.js";
import { Renderer } from "./render.js";
import { firstKey, roleOf, slotOf } from "./tables.js";
import { buildTree, mergeRegisters } from "./tree.js";
import type { Interruption, TreeNode } from "./tree.js";
import { changedKeys, isSame } from "./values.js";

/** Some lines that replace others, between two lines that are unchanged. */
export interface Replacement {
  readonly previous: StoredLine | undefined;
  readonly old: readonly StoredLine[];
  readonly fresh: readonly StoredLine[];
  readonly next: StoredLine | undefined;
}

/** Splices changes into a page, from one full read to the next. */
export class Splicer {
  private readonly irregular = new Set<StoredLine>();
  /** The IDs that irregular lines mention, and the keys of all rows and columns. */
  private readonly entangled = new Set<string | undefined>();

  constructor(
    private readonly page: Page,
    lines: readonly StoredLine[],
    interruptions: readonly Interruption[],
    private readonly deleted: Leaves["deleted"],
  ) {
    const indexOf = ({ segments }: Leaf): number => bisect(lines, ({ at }) => at >= segments[0]!.line.at);
    let end = 0;
    for (const [from, to] of interruptions
      .map((pair) => pair.map(indexOf).sort((a, b) => a - b))
      .sort(([a], [b]) => a! - b!)) {
      for (let i = Math.max(end, from!); i <= to!; i += 1) this.irregular.add(lines[i]!);
      end = Math.max(end, to! + 1);
    }
    for (const line of lines) {
      for (const node of line.descriptor.path) for (const key of slotOf(node) ?? []) this.entangled.add(firstKey(key));
      if (!this.irregular.has(line) && isRegular(line, page.simple.get(line))) continue;
      this.irregular.add(line);
      const ids = [line.descriptor, ...line.segments.flatMap(({ descriptor }) => descriptor ?? [])].flatMap(
        ({ path, after, joined }) => [...path.map(({ id }) => id), after, joined],
      );
      for (const id of [
        ...ids,
        line.derivedId,
        ...line.segments.map(({ id }) => id),
        ...line.deletions.map(({ after }) => after),
      ])
        this.entangled.add(id);
    }
    for (const block of page.blocks.lines) {
      if (block.extent?.end && !this.irregular.has(block.extent.end)) continue;
      for (const { id } of pathOf(block)) this.entangled.add(id);
    }
  }

  /** `lines` are all lines after the change. If it returns `false`, the page's blocks are unusable and it must be read in full. */
  splice({ previous, old, fresh, next }: Replacement, lines: readonly StoredLine[]): boolean {
    const { page, entangled } = this;
    const around = (middle: readonly StoredLine[]): StoredLine[] => [
      ...(previous ? [previous] : []),
      ...middle,
      ...(next ? [next] : []),
    ];
    const displayed = this.blocksOf(around(old), !previous, !next);
    if (!displayed || !fresh.every((line) => this.isPlainlyStored(line)) || !this.keepsDeletions(old, fresh))
      return false;
    const [left, right] = [previous ? pathOf(displayed[0]!) : [], next ? pathOf(displayed.at(-1)!) : []];
    const touched = new Set(displayed.flatMap(pathOf));
    const kept = new Set([...left, ...right]);
    const removed = [...touched].filter((block) => !kept.has(block));
    const isLocal = (id: string): boolean =>
      id !== ROOT && !entangled.has(id) && (!page.byId.has(id) || touched.has(page.byId.get(id)!));
    const overridden = changedRegisters(old, fresh).map((name) => parseRegisterName(name)![0]);
    if (!removed.every(({ id }) => isLocal(id)) || !overridden.every(isLocal)) return false;

    const registers = overridden.length > 0 ? mergeRegisters(lines) : page.registers;
    const leaves = around(fresh).map((line): Leaf => ({
      segments: line.segments,
      end: line,
      descriptor: line.descriptor,
    }));
    let isInterrupted = false;
    const tree = buildTree(
      page.schema,
      { leaves, hidden: [], deleted: new Map() },
      registers,
      () => (isInterrupted = true),
    );
    if (isInterrupted || !keepsTables(touched, tree)) return false;

    const renderer = new Renderer(page.schema, { hidden: [], deleted: new Map() }, () => undefined);
    const added: Block[] = [];
    /** Replaces the children of `parent` between the two unchanged lines with `branches`. */
    const graft = (parent: Block, branches: readonly TreeNode[], depth: number): boolean => {
      const [first, last] = [left, right].map((path) =>
        depth === 0 || path[depth - 1] === parent ? path[depth] : undefined,
      );
      const children: Block[] = [];
      for (const branch of branches) {
        const block = [first, last].find((one) => one?.id === branch.id);
        if (block) {
          if (
            !isSame(block.source!.stored!.props, branch.props) ||
            (!branch.leaf && !graft(block, branch.children, depth + 1))
          )
            return false;
          children.push(block);
          continue;
        }
        const nodes = renderer.nodes([branch]);
        const { root, all } = indexBlocks(parent.node.copy(Fragment.from(nodes)), renderer.origins);
        if (nodes.length !== 1 || !all.every(({ id }) => isLocal(id) && !kept.has(page.byId.get(id)!))) return false;
        for (const one of all) added.push(one);
        children.push(Object.assign(root.children[0]!, { parent }));
      }
      if ((first && children[0] !== first) || (last && children.at(-1) !== last)) return false;
      parent.children = parent.children
        .slice(0, first?.index ?? 0)
        .concat(children, last ? parent.children.slice(last.index + 1) : []);
      // A sibling that was converted, wrapped or added to suit the schema may need other treatment now.
      if (
        !roleOf(parent.node.type) &&
        !parent.children.every(
          ({ source, node }) => source?.stored?.type === node.type && source.stored.parent === parent.id,
        )
      )
        return false;
      parent.node = parent.node.copy(Fragment.fromArray(parent.children.map(({ node }) => node)));
      return parent.node.type.validContent(parent.node.content);
    };
    if (!graft(page.blocks.root, tree, 0)) return false;
    const addedLines = added.filter(({ children }) => children.length === 0);
    if (
      addedLines.length !== fresh.length ||
      !addedLines.every((block, i) => block.extent?.end === fresh[i] && isSimple(block) && isRegular(fresh[i]!, block))
    )
      return false;

    for (const { id } of removed) page.byId.delete(id);
    for (const block of added) page.byId.set(block.id, block);
    for (const line of old) page.simple.delete(line);
    for (const block of addedLines) page.simple.set(block.extent!.end, block);
    page.registers = registers;
    page.blocks = reindex(page.blocks.root);
    return true;
  }

  /** The blocks of some lines, if all are regular and nothing else is displayed among them. */
  private blocksOf(stored: readonly StoredLine[], isAtStart: boolean, isAtEnd: boolean): Block[] | undefined {
    const {
      simple,
      blocks: { lines },
    } = this.page;
    const start = bisect(lines, ({ pos }) => pos >= (simple.get(stored[0])?.pos ?? 0));
    if ((isAtStart && start > 0) || (isAtEnd && start + stored.length < lines.length)) return undefined;
    return stored.every((line, i) => !this.irregular.has(line) && simple.get(line) === lines[start + i])
      ? lines.slice(start, start + stored.length)
      : undefined;
  }

  /** Whether a line is one leaf with its own descriptor. */
  private isPlainlyStored(line: StoredLine): boolean {
    return isSelfContained(line) && !this.deleted.get(idOf(line.descriptor))?.isCarried;
  }

  /** Whether the deletion marks that come or go with the lines affect no other line. */
  private keepsDeletions(old: readonly StoredLine[], fresh: readonly StoredLine[]): boolean {
    const idsOf = (lines: readonly StoredLine[]): Record<string, boolean> =>
      Object.fromEntries(
        lines.flatMap(({ deletions }) =>
          deletions.flatMap(({ ids, isCarried }) => ids.map((id) => [id, Boolean(isCarried)])),
        ),
      );
    const [before, after] = [idsOf(old), idsOf(fresh)];
    return changedKeys(before, after).every((id) => !this.entangled.has(firstKey(id)) && !before[id] && !after[id]);
  }
}

function isSelfContained({ terminator, segments, descriptor }: StoredLine): boolean {
  return (
    terminator !== undefined &&
    !descriptor.isLegacy &&
    segments.length === 1 &&
    (segments[0]!.id ?? idOf(descriptor)) === idOf(descriptor)
  );
}

function isRegular(line: StoredLine, block: Block | undefined): boolean {
  if (!isSelfContained(line)) return false;
  const { path } = line.descriptor;
  for (let depth = path.length - 1; depth >= 0; depth -= 1, block = block.parent) {
    if (block?.id !== path[depth]!.id || block.source?.stored?.type !== block.node.type) return false;
  }
  return block !== undefined && !block.parent;
}

/** The names of the registers whose winner differs between two sets of lines. */
function changedRegisters(old: readonly StoredLine[], fresh: readonly StoredLine[]): string[] {
  const winners = (lines: readonly StoredLine[]): Record<string, Register> => {
    const all: Record<string, Register> = {};
    for (const { registers } of lines) for (const name in registers) all[name] = newer(all[name], registers[name]!);
    return all;
  };
  const [before, after] = [winners(old), winners(fresh)];
  return Object.keys({ ...before, ...after }).filter((name) => !isSame(before[name], after[name]));
}

/** Whether the tables, rows and cells are the same as before, and need no adjustment. A table's layout depends on all its cells. */
function keepsTables(touched: ReadonlySet<Block>, tree: readonly TreeNode[]): boolean {
  const partsOf = (nodes: readonly TreeNode[]): TreeNode[] =>
    nodes.flatMap((node) => [...(roleOf(node.stored?.type) ? [node] : []), ...partsOf(node.children)]);
  const [old, parts] = [[...touched].filter(({ node }) => roleOf(node.type)), partsOf(tree)];
  return (
    old.length === parts.length &&
    old.every(({ id, source }, i) => {
      const { id: other, props, stored } = parts[i]!;
      return (
        id === other &&
        source!.stored!.parent === stored!.parent &&
        isSame(source!.props, props) &&
        isSame(source!.stored!.props, props)
      );
    })
  );
}
