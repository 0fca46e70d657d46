/** Seeded histories of maps, lists, texts and a Tiptap page, imported at several points. `DRIFTWOOD_SEED=N` replays one. */
import { readFileSync } from "node:fs";
import { Schema } from "prosemirror-model";
import { expect, test } from "vitest";
import * as Y from "yjs";

import type { Doc } from "driftwood-sync";
import { nodeOf } from "driftwood-sync/prosemirror";
import { importYjs, type YjsProblem } from "driftwood-sync/yjs";

import { Author, contentOf, tokensOf } from "./yjs/nested.js";
import { lettersOf, PageAuthor, schema } from "./yjs/pages.js";
import { client, closeDocs, expectFewProblems, replica, seeds } from "./yjs/support.js";

const SEEDS = seeds(3, 1000);

const smaller = new Schema({
  nodes: schema.spec.nodes.remove("listItem").remove("bulletList").remove("orderedList"),
  marks: schema.spec.marks.remove("bold"),
});
const repeated = (tokens: readonly string[]): string[] =>
  tokens.filter((token, index) => tokens.indexOf(token) !== index);
const sync = (to: Y.Doc, from: Y.Doc): void => Y.applyUpdate(to, Y.encodeStateAsUpdate(from));
const bring = (doc: Doc, ydoc: Y.Doc, page = schema) => importYjs(doc, client(1, ydoc), { pages: { page } });

class History {
  readonly author: Author;
  readonly pages: PageAuthor;
  readonly server: Y.Doc;
  readonly devices: Y.Doc[];

  constructor(seed: number) {
    this.author = new Author(seed);
    const { random } = this.author;
    // The middle range is also that of the IDs which the import gives to Driftwood's characters.
    const clientId = (): number => [2 ** 32, 2 ** 49, 2 ** 53][random(3)]! - 1 - random(2 ** 30);
    this.pages = new PageAuthor(random);
    this.server = this.author.editYjs(client(clientId()), 15);
    this.pages.fill(this.server);
    this.devices = [0, 1, 2].map(() => client(clientId(), this.server));
  }

  edit(device: Y.Doc): void {
    this.author.editYjs(device, this.author.random(8));
    this.pages.editYjs(device, this.author.random(6));
  }

  connect(device: Y.Doc): void {
    sync(this.server, device);
    this.pages.editYjs(this.server, 0);
    sync(device, this.server);
  }

  /** The values and characters of a document. */
  tokens(doc: Doc | Y.Doc): string[] {
    const page = doc instanceof Y.Doc ? this.pages.read(client(1, doc)) : nodeOf(schema, doc.text("page"));
    return [...tokensOf(contentOf(doc)), ...lettersOf(page)];
  }
}

async function importWithoutEdits(history: History, doc: Doc): Promise<void> {
  const { author, pages, server, devices } = history;
  for (let round = 0; round < 3; round += 1) {
    for (const device of devices) history.edit(device);
    const connected = devices.filter(() => author.random(3) > 0);
    // An earlier import can have had the wrong schema, or the state of a device that missed the others' edits.
    if (author.random(4) === 0) await bring(doc, server, smaller);
    if (author.random(3) === 0) for (const device of connected) await bring(doc, device);
    for (const device of connected) history.connect(device);

    expect((await bring(doc, server)).problems).toEqual([]);
    expect(contentOf(doc)).toEqual(contentOf(server));
    expect(nodeOf(schema, doc.text("page")).toJSON()).toEqual(pages.read(client(1, server)).toJSON());
  }
  expect(await bring(doc, server)).toMatchObject({ changed: false, problems: [] });
}

async function importBesideEdits(history: History, doc: Doc): Promise<YjsProblem[]> {
  const { author, pages, server } = history;
  const [text, problems, erased] = [doc.text("page"), [] as YjsProblem[], [] as string[]];
  // Where two Yjs clients have copied one block, its characters are not unique.
  const ambiguous = new Set(repeated(history.tokens(server)));
  const tokens = (side: Doc | Y.Doc): string[] => history.tokens(side).filter((token) => !ambiguous.has(token));
  let deleted: string[] = [];
  for (let round = 0; round < 2; round += 1) {
    const [before, yjsBefore] = [tokens(doc), tokens(server)];
    author.editDriftwood(doc, 4, false);
    pages.editDriftwood(doc, 3);
    const secret = author.random(4) === 0 && /\p{Script=Hangul}{4,9}/u.exec(text.toString().slice(author.random(60)));
    if (secret) text.erase(text.toString().indexOf(secret[0]), secret[0].length);
    if (secret) erased.push(...secret[0].split(""));
    history.edit(server);
    const [mine, theirs] = [tokens(doc), tokens(server)];

    const found = (await bring(doc, server)).problems;
    const merged = tokens(doc);
    const returned = JSON.stringify(found.map(({ value }) => value));
    const isReturned = (token: string): boolean => returned.includes(token.replace(/^.*?="?|"$/g, ""));
    const kept = mine.filter((token) => !yjsBefore.includes(token) || (theirs.includes(token) && !isReturned(token)));
    const late = theirs.filter((token) => !yjsBefore.includes(token) && !isReturned(token));
    deleted = [...deleted, ...before.filter((token) => !mine.includes(token))].filter((token) => !isReturned(token));
    expect({
      lost: [...kept, ...late].filter((token) => !merged.includes(token)),
      doubled: repeated(merged),
      revived: [...deleted, ...erased].filter((token) => merged.includes(token)),
    }).toEqual({ lost: [], doubled: [], revived: [] });
    problems.push(...found);
  }
  const merged = doc.toJSON();
  await bring(doc, server);
  expect(doc.toJSON()).toEqual(merged);
  return problems;
}

test(
  `an import equals Yjs, and loses nothing beside Driftwood's edits (${SEEDS.length} seeds)`,
  { timeout: 120_000 + 10_000 * SEEDS.length },
  async () => {
    const reports: YjsProblem[][] = [];
    for (const seed of SEEDS) {
      const [history, doc] = [new History(seed), await replica()];
      try {
        await importWithoutEdits(history, doc);
        reports.push(await importBesideEdits(history, doc));
      } catch (error) {
        expect.soft(error, `DRIFTWOOD_SEED=${seed}`).toBeUndefined();
      }
      await closeDocs();
    }
    expectFewProblems(reports, { CONFLICT: [20, 0.8], POSSIBLE_COPY: [14, 1.6] });
  },
);

async function importedByRelease(name: "edited" | "unedited") {
  const stored = JSON.parse(readFileSync(new URL("yjs/imported-by-0.1.3.json", import.meta.url), "utf8"))[name];
  const [doc, ydoc] = [await replica(), client(7)];
  doc.import(Buffer.from(stored.driftwood, "base64"));
  Y.applyUpdate(ydoc, Buffer.from(stored.yjs, "base64"));
  return { doc, ydoc };
}

test.each([
  ["edited", " (spring)"],
  ["unedited", ""],
] as const)("an %s document that 0.1.3 imported takes late edits", async (name, typed) => {
  const { doc, ydoc } = await importedByRelease(name);
  const [heading, paragraph] = ydoc
    .getXmlFragment("page")
    .toArray()
    .map((element) => element.get(0) as Y.XmlText);
  heading!.applyDelta([{ delete: 4 }, { insert: "Low" }]);
  paragraph!.format(0, 5, { bold: null });
  ydoc.getMap<Y.Map<string>>("cards").get("keep")!.set("title", "late");
  expect((await bring(doc, ydoc)).problems).toEqual([]);
  expect(nodeOf(schema, doc.text("page")).toString()).toBe(
    `doc(heading("Low water${typed} is at noon"), paragraph("Bring boots"))`,
  );
  // In the unedited one, 0.1.3 had missed the deletion of a card, and had made the icon an attachment.
  expect([doc.map("cards").toJSON(), doc.map("meta").toJSON()]).toEqual([
    { keep: { title: "late" } },
    { created: 1_700_000_000, icon: "data:image/png;base64,AAAA" },
  ]);
});
