/** The server as a process of its own, between an MCP client and a real relay. */
import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";
import { nodeOf, updatePage } from "driftwood-sync/prosemirror";
import { suggestions } from "driftwood-sync/suggestions";
import { type Grant, testRelay } from "driftwood-sync/testing";
import { PREFIX, schema, TEXT } from "../src/model.ts";

const page = `${PREFIX}trip`;
const MAY_SUGGEST: Grant[] = [
  { prefix: PREFIX, right: "read" },
  { prefix: `suggestions/${PREFIX}`, right: "write" },
];

await test("an agent's suggestion changes the page only when a user accepts it", async () => {
  await using team = await testRelay();
  const doc = await team.device({ sub: "ada" }).open(page);
  const text = doc.text(TEXT);
  const review = await suggestions(doc, text, schema);
  updatePage(doc, text, schema, schema.node("doc", null, schema.node("paragraph", null, schema.text("Pay 10 euros"))));
  await team.settled();

  await using data = await mkdtempDisposable(join(tmpdir(), "mcp-server-"));
  await using cleanup = new AsyncDisposableStack();
  const agent = cleanup.adopt(new Client({ name: "test", version: "1.0.0" }), (client) => client.close());
  const token = team.token({ sub: "agent", docs: MAY_SUGGEST });
  const env = { RELAY_URL: team.url, RELAY_TOKEN: token, DATA_FOLDER: data.path };
  await agent.connect(new StdioClientTransport({ command: process.execPath, args: ["src/main.ts"], env }));

  const { content } = await agent.callTool({ name: "read_page", arguments: { page } });
  const block = /<!-- (\S+) -->/.exec(JSON.stringify(content))?.[1];
  await agent.callTool({ name: "suggest_edit", arguments: { page, block, quote: "10", replacement: "12" } });
  await team.settled();
  assert.equal(nodeOf(schema, text).textContent, "Pay 10 euros");

  for (const suggestion of review.all) review.accept(suggestion);
  assert.equal(nodeOf(schema, text).textContent, "Pay 12 euros");
});
