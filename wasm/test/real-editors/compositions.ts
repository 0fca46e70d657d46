/** The page of compositions.test.ts. The first editor of each kind has the focus, and gets the input method's events. */
import { EditorView as CodeView } from "@codemirror/view";
import { Editor, Extension } from "@tiptap/core";
import { TaskItem, TaskList } from "@tiptap/extension-list";
import { TableKit } from "@tiptap/extension-table";
import { StarterKit } from "@tiptap/starter-kit";

import { open, type Doc } from "driftwood-sync";
import { driftwood as codeMirror } from "driftwood-sync/codemirror";
import { driftwood, nodeOf } from "driftwood-sync/prosemirror";
import { bindTextarea } from "driftwood-sync/textarea";
import { dice } from "../dice.js";
import { HISTORY, TIPTAP, act, gaps, tiptapPage, words } from "./actions.js";
import { Ledger } from "./ledger.js";
import { skipWaits } from "./timers.js";
import { displays, select, type TiptapUser } from "./user.js";

let count = 0;
const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve));

async function replica(): Promise<Doc> {
  const doc = await open(`page-${count++}`, { storage: "memory", wasm: "/core.wasm" });
  doc.on("error", (error) => reportError(error));
  return doc;
}

async function sync(...docs: Doc[]): Promise<void> {
  for (let round = 0; new Set(docs.map((doc) => doc.version().join())).size > 1; round += 1) {
    if (round > 6) throw new Error("the editors keep writing");
    for (const from of docs) for (const to of docs) if (from !== to) to.import(from.export({ since: to.version() }));
    await pause();
  }
}

async function tiptap(): Promise<TiptapUser> {
  const doc = await replica();
  const text = doc.text("page");
  const plugins = Extension.create({ name: "driftwood", addProseMirrorPlugins: () => driftwood(doc, text) });
  const editor = new Editor({
    element: document.body.appendChild(document.createElement("div")),
    extensions: [
      StarterKit.configure({ undoRedo: false }),
      TaskList,
      TaskItem.configure({ nested: true }),
      TableKit,
      plugins,
    ],
  });
  await new Promise((created) => editor.on("create", created));
  return { doc, text, editor, view: editor.view, errors: [], close: () => editor.destroy(), reopen: pause };
}

const syllablesOf = ({ view }: TiptapUser): number => view.state.doc.textContent.replaceAll(/[^にほん]/g, "").length;

/** A history of two Tiptap editors. Ada composes words, and Ben runs random commands meanwhile. */
async function pageHistory(seed: number) {
  // Replica IDs and block IDs break ties in a merge.
  const random = dice(-seed);
  Math.random = (): number => random(2 ** 30) / 2 ** 30;
  crypto.getRandomValues = (array) => {
    new Uint8Array(array.buffer, array.byteOffset, array.byteLength).forEach((_, i, bytes) => (bytes[i] = random(256)));
    return array;
  };
  const source = { random: dice(seed), word: words() };
  const [ada, ben] = [await tiptap(), await tiptap()];
  ada.editor.chain().setMeta("addToHistory", false).setContent(tiptapPage(source.word)).run();
  await sync(ada.doc, ben.doc);
  const [ledger, log] = [new Ledger(ada), [] as string[]];
  let hasRestoredSyllables = false;
  const exchange = async (): Promise<void> => {
    await sync(ada.doc, ben.doc);
    ledger.recordSync(ada, ben);
    log.push("sync");
  };
  const { "drag a block": drag, "change a table": table } = TIPTAP;
  const actions = {
    ...TIPTAP,
    ...HISTORY,
    "drag again": drag!,
    "drag once more": drag!,
    "change a table again": table!,
  };
  return {
    /** Places Ada's caret, and returns the word to compose. */
    begin(): string {
      const places = gaps(ada);
      select(ada, places[source.random(places.length)]!);
      ada.view.focus();
      const { parent, parentOffset } = ada.view.state.selection.$from;
      log.push(`Ada composes at "${parent.textContent}":${parentOffset}`);
      return source.word();
    },
    async meanwhile(): Promise<void> {
      if (source.random(4) > 0) await exchange();
      // Half of Ben's commands are in the block that Ada composes in.
      const isComposed = (place: number): boolean =>
        /[にほん]/.test(ben.view.state.doc.resolve(place).parent.textContent);
      const places = source.random(2) === 0 ? gaps(ben).filter(isComposed) : [];
      const seen = syllablesOf(ben);
      log.push(`Ben: ${ledger.record(ben, () => act(ben, actions, source, places.length > 0 ? places : undefined))}`);
      hasRestoredSyllables ||= syllablesOf(ben) > seen && /^Ben: (undo|redo)/.test(log.at(-1)!);
      await pause();
      if (source.random(4) > 0) await exchange();
    },
    isComposing: (): boolean => ada.view.composing,
    end: (): void => void log.push(ledger.record(ada, () => `Ada commits: ${ada.view.state.doc.textContent}`)),
    exchange,
    isShown: (): boolean =>
      [ada, ben].every(({ view: { state }, text }) => displays(state.doc, nodeOf(state.schema, text))),
    async finish() {
      const { doc } = ada.view.state;
      const deviations = ledger.deviations(doc);
      const anomaly = hasRestoredSyllables ? "back through another user's undo" : undefined;
      if (syllablesOf(ada) > 0) deviations.push({ problem: "a syllable is left", anomaly });
      for (const user of [ada, ben]) {
        user.close();
        await user.doc.close();
      }
      document.body.replaceChildren();
      return { deviations, log: [...log, doc.toString()] };
    },
  };
}

export type Kind = "textarea" | "input" | "CodeMirror";

/** A focused editor of plain text, and another replica. */
async function plainText(kind: Kind, content: string) {
  const [own, other] = [await replica(), await replica()];
  other.text("body").insert(0, content);
  await sync(own, other);
  const common = {
    own: own.text("body"),
    other: other.text("body"),
    sync: async (): Promise<string> => (await sync(own, other), other.text("body").toString()),
  };
  if (kind === "CodeMirror") {
    const text = own.text("body");
    const view = new CodeView({ doc: text.toString(), extensions: codeMirror(own, text), parent: document.body });
    view.focus();
    return {
      ...common,
      select: (anchor: number, head = anchor): void => view.dispatch({ selection: { anchor, head } }),
      shown: (): string => view.state.doc.toString(),
      selected: (): string => view.state.sliceDoc(view.state.selection.main.from, view.state.selection.main.to),
    };
  }
  const field = document.body.appendChild(document.createElement("form")).appendChild(document.createElement(kind));
  bindTextarea(field, own.text("body"));
  field.focus();
  return {
    ...common,
    select: (from: number, to = from): void => field.setSelectionRange(from, to),
    shown: (): string => field.value,
    selected: (): string => field.value.slice(field.selectionStart!, field.selectionEnd!),
  };
}

const harness = {
  skipWaits,
  history: undefined as unknown as Awaited<ReturnType<typeof pageHistory>>,
  plain: undefined as unknown as Awaited<ReturnType<typeof plainText>>,
  startHistory: async (seed: number): Promise<void> => void (harness.history = await pageHistory(seed)),
  startPlain: async (kind: Kind, content: string): Promise<void> =>
    void (harness.plain = await plainText(kind, content)),
};

export type Harness = typeof harness;
Object.assign(globalThis, { app: harness });
