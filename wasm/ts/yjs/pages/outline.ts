/** Importing a page, step 1: reads the current page as a mutable tree, in which blocks and characters carry their Yjs IDs. */
import type { Node } from "prosemirror-model";

import { tokenOf, type Block } from "../../prosemirror/blocks.js";
import { encodeMarks } from "../../prosemirror/codec.js";
import { Links } from "../../prosemirror/links.js";
import type { Page } from "../../prosemirror/page.js";
import { storedRuns } from "../../prosemirror/runs.js";
import type { Attributes } from "../../types.js";
import { isImport } from "../draft.js";
import { clockOf, type Id } from "../ids.js";
import type { Glyph, Unit } from "../inline.js";
import type { Run } from "../run.js";
import { Chain, indexSlots, type Slot } from "../sequence.js";
import { type Character, charactersOf, type Dot, widthOf } from "../target.js";
import type { YjsPath } from "../types.js";

/** A code point or an inline node. One that is already in the page has a position, a stored character, and its marks before the import. */
export type PageGlyph = Glyph<Node> & { readonly pos?: number; readonly storedMarks?: Attributes };
export type StoredGlyph = PageGlyph & { readonly stored: Character };

export interface Branch {
  /** Gives the type, attributes and marks. Its content does not count. */
  markup: Node;
  readonly blocks: Chain<Branch>;
  readonly glyphs: Chain<PageGlyph>;
  /** The block in the current page, unless the branch is new. */
  readonly block?: Block;
  /** Whether a user has moved the block in Driftwood. An import also stores moves. */
  readonly wasMoved?: boolean;
  /** Where its element is in the Yjs document, if it has one there. */
  path?: YjsPath;
  /** For a cell that Yjs has replaced, the new cell, which is its next sibling. */
  successor?: Branch;
  /** For a textblock that Yjs has, its content there. */
  units?: readonly Unit[];
}

export interface Outline {
  readonly root: Branch;
  readonly blocks: ReadonlyMap<Id, Slot<Branch>>;
  readonly glyphs: Map<Id, Slot<PageGlyph>>;
  /** For each chain, the block whose content it is. */
  readonly owners: ReadonlyMap<object, Slot<Branch>>;
}

export const newBranch = (markup: Node, path?: YjsPath): Branch => ({
  markup,
  blocks: new Chain(),
  glyphs: new Chain(),
  ...(path && { path }),
});

export const descendants = ({ blocks }: Branch): Slot<Branch>[] =>
  blocks.slots().flatMap((slot) => [slot, ...descendants(slot.value)]);

/** An imported block's ID spells the ID of its Yjs element, so the ledger need not list it. */
export const blockIdOf = ({ source }: Run, id: Id): string =>
  `${source.clients.clientOf(id).toString(36)}-${clockOf(id).toString(36)}`;

export function elementOf({ source, ledger }: Run, block: string): Id | undefined {
  const [, client, clock] = /^([\da-z]{1,11})-([\da-z]{1,6})$/.exec(block) ?? [];
  return (
    ledger.aliases.get(block) ??
    (client === undefined ? undefined : source.clients.id(parseInt(client, 36), parseInt(clock!, 36)))
  );
}

/** The characters of a page by their offset. */
export function charactersByOffset({ text }: Page): Character[] {
  const byOffset: Character[] = [];
  for (const character of charactersOf(text)) byOffset[character.offset] = character;
  return byOffset;
}

/** The line break that ends a block's first line. */
export function lineEndOf({ extent, children }: Block, characters: readonly Character[]): Character | undefined {
  return extent?.end
    ? characters[extent.end.at + extent.end.length - 1]
    : children[0] && lineEndOf(children[0], characters);
}

export function glyphsOf(line: Block, characters: readonly Character[]): StoredGlyph[] {
  const glyphs: StoredGlyph[] = [];
  for (const { node, text, pos, at } of line.node.inlineContent ? storedRuns(line) : []) {
    const marks = encodeMarks(node.marks);
    let offset = 0;
    for (const insert of text || [node]) {
      glyphs.push({ insert, marks, storedMarks: marks, pos: pos + offset, stored: characters[at + offset]! });
      offset += widthOf(insert);
    }
  }
  return glyphs;
}

export const emptyOutline = ({ doc }: Page) => ({
  root: newBranch(doc),
  blocks: new Map<Id, Slot<Branch>>(),
  glyphs: new Map<Id, Slot<PageGlyph>>(),
  owners: new Map<object, Slot<Branch>>(),
});

/** The item that a moved character holds. Its first dot is gone, but it does not count as erased. */
function originalOf({ ledger, erased }: Run, links: Links, dot: Dot): Id | undefined {
  const id = ledger.currentOf(ledger.idAt(links.originalOf(dot)));
  if (id !== undefined) erased.delete(id);
  return id;
}

export function readOutline(run: Run, page: Page): Outline {
  const { root, blocks, glyphs, owners } = emptyOutline(page);
  const characters = charactersByOffset(page);
  const read = (block: Block): Branch => {
    const wasMoved = tokenOf(block) !== undefined && !isImport(lineEndOf(block, characters)?.replica ?? "");
    const links = wasMoved
      ? new Links(block.extent?.segments.flatMap(({ line }) => line.links ?? []) ?? [])
      : undefined;
    const branch: Branch = {
      markup: block.node,
      block,
      wasMoved,
      blocks: Chain.of(block.children.map(read), (child) => elementOf(run, child.block!.id)),
      glyphs: Chain.of<PageGlyph>(
        glyphsOf(block, characters),
        ({ stored }) => run.ledger.idAt(stored!) ?? (links && originalOf(run, links, stored!)),
      ),
    };
    indexSlots(branch.blocks, blocks);
    indexSlots(branch.glyphs, glyphs);
    for (const slot of branch.blocks.slots()) owners.set(slot.value.blocks, slot).set(slot.value.glyphs, slot);
    return branch;
  };
  // An empty text displays a paragraph that is not stored.
  return { root: characters.length > 0 ? read(page.blocks.root) : root, blocks, glyphs, owners };
}
