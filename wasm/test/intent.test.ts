// @vitest-environment happy-dom
/** Runs seeded concurrent editor commands on Driftwood and on y-prosemirror, and counts the merges that keep every author's intent. */
import { EditorState, type Plugin } from "prosemirror-state";
import type { Node } from "prosemirror-model";
import { tableEditing } from "prosemirror-tables";
import type { EditorView } from "prosemirror-view";
import { expect, test } from "vitest";
import { initProseMirrorDoc, prosemirrorToYDoc, ySyncPlugin } from "y-prosemirror";
import * as Y from "yjs";

import { driftwood, nodeOf, seedPage } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { headlessView } from "./headless.js";
import { PAGE, act, schema } from "./intent/commands.js";
import { violation } from "./intent/oracle.js";
import { openPage } from "./pages.js";
import { seedRandomness } from "./seeded.js";

/** Multiplies the number of seeds. */
const SCALE = Number(process.env["INTENT_SCALE"] ?? 1);

const IS_FULL = process.env["DRIFTWOOD_FULL_SCALE"] === "1";

/** docs/internals/page-format.md lists these. */
const KNOWN_ANOMALIES = [
  // Splitting an item while it is lifted, or indented, which "wrap in list" also does.
  /wrong nesting: (?=.*Enter( and type)? at "mno")(?=.*(indent|lift|wrap in list) at "mno")/,
  // Two splits at one offset, of which one inserts a picture.
  /wrong block: (?=.*picture at ("\w+":\d))(?=.*Enter and type at \1)/,
];

interface Replica {
  readonly view: EditorView;
  export(): Uint8Array;
  import(update: Uint8Array): unknown;
  close(): unknown;
}

const viewOf = (doc: Node, plugins: Plugin[]): EditorView =>
  headlessView(EditorState.create({ doc, plugins: [...plugins, tableEditing()] }));

async function driftwoodReplica(): Promise<Replica> {
  const doc = await openPage();
  const text = doc.text("page");
  seedPage(doc, text, schema, PAGE);
  const view = viewOf(
    nodeOf(schema, text),
    driftwood(doc, text, { cursors: false, onRefused: (error) => expect.unreachable(String(error)) }),
  );
  return { view, export: () => doc.export(), import: (update) => doc.import(update), close: () => doc.close() };
}

const yPage = Y.encodeStateAsUpdate(prosemirrorToYDoc(PAGE, "page"));

function yjsReplica(): Replica {
  const doc = new Y.Doc();
  doc.clientID = Math.floor(Math.random() * 2 ** 30);
  Y.applyUpdate(doc, yPage);
  const fragment = doc.getXmlFragment("page");
  const { doc: page, mapping } = initProseMirrorDoc(fragment, schema);
  const view = viewOf(page, [ySyncPlugin(fragment, { mapping }) as Plugin]);
  return {
    view,
    export: () => Y.encodeStateAsUpdate(doc),
    import: (update) => Y.applyUpdate(doc, update),
    close: () => doc.destroy(),
  };
}

/** Returns the broken rule and the commands, unless the merge is right. */
async function trial(
  create: () => Replica | Promise<Replica>,
  authors: number,
  seed: number,
): Promise<[rule: string, details: string] | undefined> {
  const random = dice(seed);
  seedRandomness(seed);
  const replicas: Replica[] = [];
  while (replicas.length < authors) replicas.push(await create());
  let next = 0x3b1;
  const near = random(1_000);
  const commands = replicas.map(({ view }) => act(view, near, random, () => String.fromCharCode(next++)));
  const results = replicas.map(({ view }) => view.state.doc);
  // The second round delivers what plugins wrote in response to the first.
  for (let round = 0; round < 2; round += 1) {
    for (const from of replicas) for (const to of replicas) if (from !== to) to.import(from.export());
    await Promise.resolve();
  }
  const merged = replicas[0]!.view.state.doc;
  const rule = replicas.every(({ view }) => view.state.doc.eq(merged)) ? violation(PAGE, results, merged) : "diverged";
  for (const replica of replicas) {
    replica.view.destroy();
    await replica.close();
  }
  const changed = merged.children.filter((block) => !block.textContent || !PAGE.children.some((old) => old.eq(block)));
  return rule === undefined
    ? undefined
    : [rule, `seed ${seed}: ${rule}: ${commands.join(" + ")} -> ${changed.join(" ")}`];
}

async function failures(
  name: string,
  create: () => Replica | Promise<Replica>,
  authors: number,
  seeds: number,
): Promise<string[]> {
  const counts: Record<string, number> = {};
  const details: string[] = [];
  for (let seed = 1; seed <= seeds; seed += 1) {
    const [rule, detail] = (await trial(create, authors, authors * 1_000_000 + seed)) ?? [];
    if (rule === undefined) continue;
    counts[rule] = (counts[rule] ?? 0) + 1;
    details.push(detail!);
  }
  console.log(`${name}, ${authors} authors: ${seeds - details.length} of ${seeds} pass`, counts);
  return details;
}

test.each([
  [2, IS_FULL ? 1_000 : 250, 1],
  [3, IS_FULL ? 300 : 75, 3],
])(
  "concurrent commands of %i authors keep their intent",
  async (authors, seeds, anomaliesMax) => {
    const ours = await failures("Driftwood", driftwoodReplica, authors, seeds * SCALE);
    expect(ours.filter((failure) => !KNOWN_ANOMALIES.some((known) => known.test(failure)))).toEqual([]);
    if (SCALE <= 1) expect(ours.length).toBeLessThanOrEqual(anomaliesMax);
    // The results of y-prosemirror do not change with Driftwood's code, so only the full tier measures them.
    if (!IS_FULL) return;
    const theirs = await failures("y-prosemirror", yjsReplica, authors, seeds * SCALE);
    expect(ours.length).toBeLessThan(theirs.length);
  },
  1_200_000 * Math.max(SCALE, 1),
);
