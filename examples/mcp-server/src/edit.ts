/** Turns an agent's quote and replacement into a ProseMirror transform. */
import { diffArrays } from "diff";
import { Fragment, type Mark, type Node, Slice } from "prosemirror-model";
import { Transform } from "prosemirror-transform";
import { type Block, blocksOf, BREAK, fromMarkdown, fromText, toMarkdown } from "./markdown.ts";
import { schema } from "./model.ts";

const characters = new Intl.Segmenter("en", { granularity: "grapheme" });
const words = new Intl.Segmenter("en", { granularity: "word" });

export function replaceQuote(page: Node, label: string, quote: string, replacement: string): Transform {
  const block = blocksOf(page).find((block) => block.label === label);
  if (!block)
    throw new Error(`The page has no block "${label}". A label changes with its block, so call read_page again.`);

  // The agent may quote the visible text, or the Markdown that it has read.
  const isLiteral = find(block, fromText(quote)).length > 0;
  const quoted = isLiteral ? fromText(quote) : fromMarkdown(quote);
  const [from, ...others] = find(block, quoted);
  if (from === undefined || others.length > 0) {
    const problem =
      from === undefined
        ? "The quote is not in the block. Copy it exactly."
        : `The quote occurs ${others.length + 1} times in the block. Include more of the words around it.`;
    throw new Error(`${problem}\n\n${toMarkdown(schema.node("doc", null, block.node), [block])}`);
  }

  const inside = page.slice(from, from + Fragment.from(quoted).size).content.content;
  const isCode =
    block.node.type.spec.code ||
    (isLiteral && inside.length > 0 && inside.every(({ marks }) => marks.some(({ type }) => type.spec.code)));
  return replaceWords(page, from, quoted, isCode ? fromText(replacement) : fromMarkdown(replacement));
}

/** The positions at which a block has the text of `quoted`. Part of an emoji or of an accented letter is no match. */
function find({ node, start }: Block, quoted: Node[]): number[] {
  // One placeholder for each picture keeps offsets equal to positions.
  const text = node.textBetween(0, node.content.size, "", "\ufffc");
  const quote = quoted.map(({ text = "\n" }) => text).join("");
  const edges = new Set([...Array.from(characters.segment(text), ({ index }) => index), text.length]);
  return [...edges].filter((at) => text.startsWith(quote, at) && edges.has(at + quote.length)).map((at) => start + at);
}

/** Replaces the range from the first changed word to the last. Formatting that the quote does not spell out is kept. */
function replaceWords(page: Node, from: number, quoted: Node[], replacement: Node[]): Transform {
  const changes = diffArrays(wordsOf(quoted), wordsOf(replacement), { comparator: (a, b) => a.eq(b) });
  const isKept = (index: number): boolean => changes.at(index)?.added === false && !changes.at(index)!.removed;
  if (isKept(0)) from += Fragment.from(changes.shift()!.value).size;
  if (isKept(-1)) changes.pop();

  const spelledOut = quoted.flatMap(({ marks }) => marks);
  const paragraphs: Node[][] = [[]];
  let [to, marks] = [from, page.resolve(from).marks()];
  for (const { added, removed, value } of changes) {
    if (added) {
      const inherited: readonly Mark[] = marks.filter((mark) => !mark.isInSet(spelledOut));
      for (const word of value) {
        if (word === BREAK) paragraphs.push([]);
        else paragraphs.at(-1)!.push(word.mark(word.marks.reduce((set, mark) => mark.addToSet(set), inherited)));
      }
    } else {
      const old = page.slice(to, (to += Fragment.from(value).size)).content.content;
      if (!removed) paragraphs.at(-1)!.push(...old);
      marks = removed ? old[0]!.marks : page.resolve(to).marks();
    }
  }
  const content = Fragment.from(paragraphs.map((inline) => schema.node("paragraph", null, inline)));
  return new Transform(page).replace(from, to, new Slice(content, 1, 1));
}

function wordsOf(nodes: Node[]): Node[] {
  return nodes.flatMap((node) =>
    node.isText ? Array.from(words.segment(node.text!), ({ segment }) => schema.text(segment, node.marks)) : node,
  );
}
