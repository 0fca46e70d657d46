/** The MCP tools. The SDK turns a thrown error into a tool error. Stdout carries the protocol, so log with `console.error`. */
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { StdioServerTransport } from "@modelcontextprotocol/sdk/server/stdio.js";
import type { CallToolResult } from "@modelcontextprotocol/sdk/types.js";
import { nodeOf } from "driftwood-sync/prosemirror";
import { z } from "zod";
import { replaceQuote } from "./edit.ts";
import { toMarkdown } from "./markdown.ts";
import { schema, TEXT } from "./model.ts";
import { closePages, listPages, save, withPage, withReview } from "./pages.ts";

const server = new McpServer({ name: "driftwood", version: "1.0.0" });
const page = z.string().describe("A page's name, from list_pages");
const reply = (text: string): CallToolResult => ({ content: [{ type: "text", text }] });

server.registerTool(
  "list_pages",
  { description: "Lists the name and title of each page.", annotations: { readOnlyHint: true } },
  async () => reply(JSON.stringify(await listPages())),
);

server.registerTool(
  "read_page",
  {
    description: "Returns a page as Markdown, without its open suggestions. The comment above each block is its label.",
    inputSchema: { page },
    annotations: { readOnlyHint: true },
  },
  ({ page }) => withPage(page, (doc) => reply(toMarkdown(nodeOf(schema, doc.text(TEXT))))),
);

server.registerTool(
  "suggest_edit",
  {
    description:
      "Suggests replacing a quote in one block. The page is unchanged until a user accepts. To insert, repeat the quote in the replacement.",
    inputSchema: {
      page,
      block: z.string().describe("The block's label, from read_page"),
      quote: z
        .string()
        .describe("Text that occurs once in the block, without list or heading markers. Empty for an empty block."),
      replacement: z
        .string()
        .describe(
          "Inline Markdown: bold, italics, code and links. A line break starts a paragraph. Within code, it is plain text. Empty deletes the quote.",
        ),
      note: z.string().default("").describe("The reason, for the user who decides"),
    },
    annotations: { destructiveHint: false },
  },
  ({ page, block, quote, replacement, note }) =>
    withReview(page, async (review, doc) => {
      const edit = replaceQuote(nodeOf(schema, doc.text(TEXT)), block, quote, replacement);
      if (edit.doc.eq(edit.before))
        throw new Error("The replacement equals the quote, so there is nothing to suggest.");
      const suggestion = review.propose(edit, { note });
      const status = (await save(review, suggestion))
        ? "The relay has it."
        : "The relay has not confirmed it. This server uploads it when the relay is back, so do not repeat it.";
      return reply(`Saved suggestion ${suggestion.id}. ${status}`);
    }),
);

server.registerTool(
  "list_suggestions",
  {
    description:
      "Lists everyone's suggestions for a page, with their new text. Each is open, accepted, rejected, or outdated because its text has changed.",
    inputSchema: { page },
    annotations: { readOnlyHint: true },
  },
  ({ page }) =>
    withReview(page, ({ all }) =>
      reply(JSON.stringify(all.map(({ id, author, state, text, note }) => ({ id, author, state, text, note })))),
    ),
);

// A client stops the server by closing its input. The open workspace would keep the process alive.
process.stdin.on("end", () => void closePages());
await server.connect(new StdioServerTransport());
