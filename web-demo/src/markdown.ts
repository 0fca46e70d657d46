/** Light Markdown for the editor: headings, emphasis, lists and links look like what they are; the text stays text. */
import { HighlightStyle, Language, LanguageSupport, defineLanguageFacet, languageDataProp, syntaxHighlighting } from "@codemirror/language";
import type { Extension } from "@codemirror/state";
import { type Input, Parser, TreeFragment } from "@lezer/common";
import { Strikethrough, TaskList, parser } from "@lezer/markdown";
import type { MarkdownConfig } from "@lezer/markdown";
import { tags } from "@lezer/highlight";

/** How many characters are read as one paragraph. */
const PARAGRAPH_MAX = 5_000;

/**
 * Each key has the paragraph read anew that it is in, and text without blank lines is one paragraph. A long one goes on as
 * another at the next line; a line that is too long by itself is plain text.
 */
const shortParagraphs: MarkdownConfig = {
  parseBlock: [
    {
      name: "LongLine",
      before: "ATXHeading",
      parse(context, line) {
        if (line.text.length <= PARAGRAPH_MAX) return false;
        const start = context.lineStart;
        context.addElement(context.elt("Paragraph", start + line.pos, start + line.text.length));
        context.nextLine();
        return true;
      },
      endLeaf: (_, line, leaf) => leaf.content.length + line.text.length > PARAGRAPH_MAX,
    },
  ],
};

const data = defineLanguageFacet();

const markdownParser = parser.configure([
  Strikethrough,
  TaskList,
  shortParagraphs,
  { props: [languageDataProp.add((type) => (type.isTop ? data : undefined))] },
]);

/**
 * Before an edit, Lezer reuses only the blocks that a blank line separates from it. No edit affects a block that ends
 * `PARAGRAPH_MAX` characters earlier, so this parser reuses those too.
 */
class ReusingParser extends Parser {
  createParse(input: Input, fragments: readonly TreeFragment[], ranges: readonly { from: number; to: number }[]) {
    const closed = fragments.map((fragment) => {
      const { from, to, tree, offset, openStart, openEnd } = fragment;
      const end = to - PARAGRAPH_MAX;
      const isLong = openEnd && end > from && !input.read(end, to).includes("\n\n");
      return isLong ? new TreeFragment(from, end, tree, offset, openStart, false) : fragment;
    });
    return markdownParser.createParse(input, closed, ranges);
  }
}

const style = HighlightStyle.define([
  { tag: tags.heading1, class: "cm-heading cm-heading-1" },
  { tag: tags.heading2, class: "cm-heading cm-heading-2" },
  { tag: [tags.heading3, tags.heading4, tags.heading5, tags.heading6], class: "cm-heading" },
  { tag: tags.strong, class: "cm-strong" },
  { tag: tags.emphasis, class: "cm-emphasis" },
  { tag: tags.strikethrough, class: "cm-strike" },
  { tag: tags.monospace, class: "cm-code" },
  { tag: tags.quote, class: "cm-quote" },
  // Only addresses: anything in square brackets counts as a link otherwise.
  { tag: tags.url, class: "cm-link" },
  { tag: [tags.processingInstruction, tags.contentSeparator], class: "cm-mark" },
]);

export function markdown(): Extension {
  return [new LanguageSupport(new Language(data, new ReusingParser(), [], "markdown")), syntaxHighlighting(style)];
}
