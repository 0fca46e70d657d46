/** The MCP server example, between the SDK's client and the demo in a browser. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import type { Locator } from "@playwright/test";
import type { NotesPage } from "../../web-demo/e2e/support/notes-page";
import { expect } from "../../web-demo/e2e/support/test";
import { test } from "./support/mcp-server";

// The tests share one installation, so they run in order in one worker. Each has its own relay.
test.describe.configure({ mode: "default" });
test.skip(process.platform === "win32", "needs a POSIX shell");

const rows = ({ page }: NotesPage): Locator => page.getByRole("region", { name: "Suggestions" }).getByRole("listitem");
const decide = (notes: NotesPage, name: RegExp): Promise<void> => rows(notes).getByRole("button", { name }).click();

/** Creates a page in the demo, and returns its name. */
async function createPage(notes: NotesPage, html: string): Promise<string> {
  await notes.page.getByRole("button", { name: "New page", exact: true }).click();
  await notes.title.fill("Trip");
  await notes.editor.click();
  await notes.editor.evaluate((editor, html) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/html", html);
    editor.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  }, html);
  await expect(notes.badge).toHaveText("Saved on a relay");
  return new URL(notes.page.url()).hash.slice(1);
}

test("the example type-checks and passes its own tests with the packed package", async ({ example }) => {
  await expect(example.run("npm run check")).resolves.not.toContain("error");
  await expect(example.run("npm test")).resolves.toMatch(/ pass [1-9]/);
});

test("an agent with a suggester's token reads and suggests, and a browser decides", async ({
  startRelay,
  openNotes,
  startAgent,
}) => {
  const relay = await startRelay({ guarded: true, args: ["--max-document-bytes", "64KiB"] });
  const docs = [
    { prefix: "page-", right: "read" },
    { prefix: "suggestions/page-", right: "write" },
  ];
  const [ada, agent] = await Promise.all([
    openNotes({ relay }),
    startAgent({ RELAY_URL: relay.url, RELAY_TOKEN: relay.sign({ sub: "agent", docs }) }),
  ]);
  await expect(agent.call("list_pages")).rejects.toThrow('no page under "page-"');
  await ada.page.getByLabel("Token").fill(relay.token("ada", "*:write"));
  await ada.page.getByRole("button", { name: "Log in" }).click();
  const page = await createPage(ada, "<p>Pay <b>10 euros</b> for the ferry and the tent</p><p>Thanks</p>");

  await expect.poll(() => agent.call("list_pages").then(JSON.parse, String)).toEqual([{ page, title: "Trip" }]);
  const markdown = "Pay **10 euros** for the ferry and the tent";
  await expect.poll(() => agent.read(page)).toBe(`${markdown}\n\nThanks`);
  const block = await agent.label(page, "Pay");
  const suggest = (quote: string, replacement: string, note?: string): Promise<string> =>
    agent.call("suggest_edit", { page, block, quote, replacement, note });
  await expect(suggest("11", "12")).rejects.toThrow(
    `not in the block. Copy it exactly.\n\n<!-- ${block} -->\n${markdown}`,
  );
  await expect(suggest("the", "a")).rejects.toThrow(/occurs 2 times.*the ferry and the tent/s);
  await expect(suggest("tent", "tent")).rejects.toThrow("nothing to suggest");
  await expect(agent.call("read_page", { page: "page-0" })).rejects.toThrow('no page "page-0"');
  await expect(agent.call("list_suggestions", { page: "notebook" })).rejects.toThrow('no page "notebook"');
  // A suggestion that the relay refuses must neither arrive later nor hold up the next one.
  await expect(suggest("tent", "hut", randomBytes(100_000).toString("hex"))).rejects.toThrow("LIMIT_DOCUMENT_SIZE");

  // The label survives a new block above it.
  await ada.typeAtStart("Hello\n");
  await expect.poll(() => agent.read(page)).toContain("Hello");
  await expect(suggest("Pay 10 euros", "Pay twenty euros", "See the invoice")).resolves.toContain("The relay has it.");
  await expect(rows(ada)).toContainText(["Agent replace “10” with “twenty”See the invoice"]);
  expect(await agent.read(page)).toContain(markdown);
  await Promise.all([suggest("ferry", "boat"), suggest("tent", "stove")]);
  await expect(rows(ada)).toHaveCount(3);
  await decide(ada, /^Accept.*twenty/);
  await decide(ada, /^Reject.*boat/);
  await expect(ada.editor.locator("strong")).toHaveText("twenty euros");
  await expect.poll(() => agent.read(page)).toContain("Pay **twenty euros** for the ferry and the tent");
  await expect
    .poll(async () => JSON.parse(await agent.call("list_suggestions", { page })))
    .toEqual(
      expect.arrayContaining([
        { id: expect.any(String), author: "Agent", state: "accepted", text: "twenty", note: "See the invoice" },
        expect.objectContaining({ state: "rejected", text: "boat" }),
        expect.objectContaining({ state: "open", text: "stove" }),
      ]),
    );
  await expect(suggest("Pay", "Send")).rejects.toThrow("call read_page again");

  const [reader, expired, stranger] = await Promise.all([
    startAgent({ RELAY_URL: relay.url, RELAY_TOKEN: relay.token("reader", "*:read") }),
    startAgent({ RELAY_URL: relay.url, RELAY_TOKEN: relay.sign({ sub: "agent", docs, exp: 1 }) }),
    startAgent({ RELAY_URL: relay.url, RELAY_TOKEN: relay.sign({ sub: "agent", docs, aud: "another app" }) }),
  ]);
  const edit = { page, block: await reader.label(page, "Thanks"), quote: "Thanks", replacement: "Bye" };
  await expect(reader.call("suggest_edit", edit)).rejects.toThrow(`may not write "suggestions/${page}"`);
  await expect(expired.call("list_pages")).rejects.toThrow(/expired.*RELAY_TOKEN/);
  // This server has a stored copy of the page.
  for (const tool of ["list_pages", "read_page", "suggest_edit", "list_suggestions"])
    await expect(stranger.call(tool, edit)).rejects.toThrow(/UNAUTHENTICATED.*RELAY_TOKEN/);
});

/** The block in the demo, the quote, the replacement, and the block's Markdown after the accept. */
const EDITS = [
  [
    "<p>a: take the <b>Friday ferry</b> and walk</p>",
    "take the Friday ferry and walk",
    "catch the Sunday ferry and run",
    "a: catch the **Sunday ferry** and run",
  ],
  ["<p>b: no <i>signal</i> here</p>", "no *signal* here", "**no** signal here", "b: **no** signal here"],
  ["<p>c: 👍🏽 or 👍 😀</p>", "👍", "👨‍👩‍👧 yes", "c: 👍🏽 or 👨‍👩‍👧 yes 😀"],
  ['<p>d: see <a href="https://a.example/">this</a></p>', "this", "that", "d: see [that](https://a.example/)"],
  [
    "<p>e: x</p>",
    "x",
    "<b>y</b> [z](javascript:go) [ok](https://b.example/)",
    "e: <b>y</b> \\[z\\](javascript:go) [ok](https://b.example/)",
  ],
  ["<p>f: very very good</p>", "very good", "good ", "f: very good "],
  ["<p>g: call <code>a*b</code> twice</p>", "a*b", "a*b*c", "g: call `a*b*c` twice"],
  ["<h2>h: Plans</h2>", "Plans", "Plans\n\n2027. A *good* year", "## h: Plans\n\n2027\\. A *good* year"],
  ["<ul><li>i: same</li><li>i: same</li></ul>", " same", "", "* i: same\n* i:"],
  ["<pre>j: a\nb</pre>", "a\nb", "*a*\n\nb", "```\nj: *a*\n\nb\n```"],
] as const;

test(
  "quotes and replacements keep formatting, emoji and code intact",
  { tag: "@full" },
  async ({ relay, openNotes, startAgent }) => {
    const [ada, agent] = await Promise.all([openNotes({ relay }), startAgent({ RELAY_URL: relay.url })]);
    const page = await createPage(ada, EDITS.map(([html]) => html).join(""));
    await expect.poll(() => agent.read(page).catch(String)).toContain("j: a");
    for (const [html, quote, replacement] of EDITS) {
      const block = await agent.label(page, /\w:/.exec(html)![0]);
      await agent.call("suggest_edit", { page, block, quote, replacement });
      await decide(ada, /^Accept/);
    }
    await expect.poll(() => agent.read(page)).toBe(EDITS.map(([, , , markdown]) => markdown).join("\n\n"));
  },
);

test("a lost upload is reported and survives a restart, and a relay that is down is an error", async ({
  relay,
  openNotes,
  startAgent,
}) => {
  // This proxy loses the connection at the first large upload.
  let isLossy = true;
  const proxy = createServer((client) => {
    const uplink = connect(relay.port, "127.0.0.1");
    for (const socket of [client, uplink])
      socket.on("error", () => undefined).on("close", () => [client, uplink].map((end) => end.destroy()));
    client.on("data", (bytes) => (isLossy && bytes.length > 2000 ? client.destroy() : uplink.write(bytes)));
    uplink.pipe(client);
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  const env = { RELAY_URL: `ws://127.0.0.1:${(proxy.address() as AddressInfo).port}`, RELAY_TIMEOUT_MS: "500" };
  const [ada, first] = await Promise.all([openNotes({ relay }), startAgent(env)]);
  const page = await createPage(ada, "");

  // A busy machine can exceed the short timeout before anything is proposed.
  let answer = "";
  await expect(async () => {
    const [block, note] = [await first.label(page, ""), randomBytes(4000).toString("hex")];
    answer = await first.call("suggest_edit", { page, block, quote: "", replacement: "First words", note });
  }).toPass();
  expect(answer).toContain("The relay has not confirmed it.");
  await first.client.close();
  await expect(rows(ada)).toHaveCount(0);
  isLossy = false;
  const second = await startAgent(env);
  await expect(rows(ada)).toContainText(["First words"]);

  await relay.kill();
  const edit = { page, block: "0", quote: "", replacement: "More" };
  await Promise.all(
    ["list_pages", "read_page", "suggest_edit", "list_suggestions"].map((tool) =>
      expect(second.call(tool, edit)).rejects.toThrow(`The relay at ${env.RELAY_URL} does not answer`),
    ),
  );
  await relay.restart();
  await decide(ada, /^Accept/);
  await expect.poll(() => second.read(page).catch(String)).toBe("First words");
  proxy.close();
});
