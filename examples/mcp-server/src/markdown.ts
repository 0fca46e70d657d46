/** Converts a page to labelled Markdown, and the agent's Markdown to text with marks. */
import { createHash } from "node:crypto";
import MarkdownIt from "markdown-it";
import {
  defaultMarkdownParser,
  defaultMarkdownSerializer,
  MarkdownParser,
  MarkdownSerializer,
} from "prosemirror-markdown";
import type { Node } from "prosemirror-model";
import { schema } from "./model.ts";

/** A paragraph, heading or code block, at any depth. Its content begins at `start`. */
export interface Block {
  readonly label: string;
  readonly node: Node;
  readonly start: number;
}

/** A label is a hash of the block's content, so it survives edits elsewhere and never names text that the agent has not read. */
export function blocksOf(page: Node): Block[] {
  const blocks: Block[] = [];
  const counts = new Map<string, number>();
  page.descendants((node, position) => {
    if (!node.isTextblock) return;
    const hash = createHash("sha256").update(JSON.stringify(node)).digest("hex").slice(0, 6);
    const count = (counts.get(hash) ?? 0) + 1;
    counts.set(hash, count);
    blocks.push({ label: count === 1 ? hash : `${hash}-${count}`, node, start: position + 1 });
  });
  return blocks;
}

/** Writes each block's label as a comment above it. */
export function toMarkdown(page: Node, blocks = blocksOf(page)): string {
  const nodes = { ...defaultMarkdownSerializer.nodes };
  let next = 0;
  for (const [name, write] of Object.entries(nodes)) {
    if (!schema.nodes[name]?.isTextblock) continue;
    nodes[name] = (state, ...rest) => {
      state.text(`<!-- ${blocks[next++]!.label} -->\n`, false);
      write(state, ...rest);
    };
  }
  return new MarkdownSerializer(nodes, defaultMarkdownSerializer.marks).serialize(page, { tightLists: true });
}

// An agent may repeat whatever a page told it to write. HTML, pictures and links such as `javascript:` therefore stay text.
const tokenizer = new MarkdownIt("zero").enable(["emphasis", "backticks", "link", "autolink", "escape", "entity"]);
tokenizer.validateLink = (url) => /^(https?:\/\/|mailto:)/i.test(url);
const { paragraph, em, strong, code_inline, link } = defaultMarkdownParser.tokens;
const parser = new MarkdownParser(schema, tokenizer, {
  paragraph,
  em,
  strong,
  code_inline,
  link,
} as typeof defaultMarkdownParser.tokens);

/** Separates paragraphs in the result of `fromMarkdown`. */
export const BREAK = schema.node("paragraph");

export const fromText = (text: string): Node[] => (text === "" ? [] : [schema.text(text)]);

/** Parses inline Markdown. Unlike a Markdown document, it keeps the spaces at its ends. */
export function fromMarkdown(markdown: string): Node[] {
  return markdown.split(/[\r\n]+/).flatMap((line, index) => {
    const body = line.trim();
    const start = line.indexOf(body);
    return [
      ...(index > 0 ? [BREAK] : []),
      ...fromText(line.slice(0, start)),
      ...parser.parse(body).child(0).children,
      ...fromText(line.slice(start + body.length)),
    ];
  });
}
