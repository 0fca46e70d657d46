/** The page of monaco.test.ts. Ada and Ben each have a replica and an editor. */
import * as monaco from "monaco-editor-core";

import { open, type Doc, type DocText, type OpenOptions } from "driftwood-sync";
import { driftwood, redo, undo, type EditorOptions } from "driftwood-sync/monaco";
import { dice } from "../dice.js";
import { skipWaits } from "./timers.js";

type Editor = monaco.editor.IStandaloneCodeEditor;
type MonacoOptions = monaco.editor.IStandaloneEditorConstructionOptions;

export interface User {
  doc: Doc;
  text: DocText;
  editor: Editor;
  model: monaco.editor.ITextModel;
  unbind: () => void;
  refused: string[];
}

// No test needs what Monaco computes in its worker.
Object.assign(globalThis, { MonacoEnvironment: { getWorker: () => new Worker("data:text/javascript,") } });
// Monaco rejects its own pending work when an editor is disposed of.
addEventListener("unhandledrejection", (event) => event.reason?.name === "Canceled" && event.preventDefault());

let count = 0;
let docs: Doc[] = [];
const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve));

function create(options: MonacoOptions = {}): Editor {
  const element = document.body.appendChild(document.createElement("div"));
  element.style.cssText = "width: 500px; height: 150px";
  return monaco.editor.create(element, {
    minimap: { enabled: false },
    quickSuggestions: false,
    occurrencesHighlight: "off",
    ...options,
  });
}

async function replica(options: OpenOptions = {}, name = `code-${count}`): Promise<Doc> {
  const doc = await open(name, { storage: "memory", wasm: "/core.wasm", namespace: `device-${count++}`, ...options });
  doc.on("error", () => {});
  docs.push(doc);
  return doc;
}

function user(doc: Doc, monacoOptions: MonacoOptions = {}, options: EditorOptions = {}): User {
  const [text, refused] = [doc.text("code"), [] as string[]];
  const editor = create({ model: monaco.editor.createModel(""), ...monacoOptions });
  const onRefused = (error: unknown): void => void refused.push((error as { code: string }).code);
  const unbind = driftwood(doc, text, editor, { onRefused, ...options });
  return { doc, text, editor, model: editor.getModel()!, unbind, refused };
}

function exchange(): void {
  const [ada, ben] = [harness.ada.doc, harness.ben.doc];
  ada.import(ben.export({ since: ada.version() }));
  ben.import(ada.export({ since: ben.version() }));
}

function select({ editor, model }: User, ...ranges: [anchor: number, head?: number][]): void {
  editor.setSelections(
    ranges.map(([anchor, head = anchor]) =>
      monaco.Selection.fromPositions(model.getPositionAt(anchor), model.getPositionAt(head)),
    ),
  );
}

const valueOf = ({ model }: User): string => model.getValue(monaco.editor.EndOfLinePreference.LF);
const isShown = (it: User): boolean =>
  [valueOf(it), `\ufeff${valueOf(it)}`].includes(it.text.toString().replace(/\r\n?/g, "\n"));

const PIECES = ["a", "bc", " ", "\n", "\r", "\r\n", "😀", "😁", "\ufeff", "(", "\u2028"];

/** Two users edit at random, through their editors and past them. Returns the first broken promise. */
async function history(seed: number, steps: number): Promise<string | undefined> {
  const random = dice(seed);
  const pick = <T>(items: readonly T[]): T => items[random(items.length)]!;
  const piece = (): string => pick(PIECES) + (random(3) === 0 ? pick(PIECES) : "");
  const gap = (text: string): number =>
    Array.from(text)
      .slice(0, random(text.length + 1))
      .join("").length;
  await harness.start(pick(["", "one\r\ntwo\r\n", "\ufeffone\rtwo\nthree"]));
  const actions: Record<string, (it: User) => unknown> = {
    type: ({ editor }) => editor.trigger("keyboard", "type", { text: pick(["x", "\n", "(", "😀"]) }),
    paste: ({ editor }) => editor.trigger("keyboard", "paste", { text: piece() }),
    backspace: ({ editor }) => editor.trigger("keyboard", "deleteLeft", null),
    select(it) {
      const value = it.model.getValue();
      const range = (): [number, number] => ((at) => [at, random(2) ? at : gap(value)])(gap(value));
      select(it, ...Array.from({ length: 1 + random(3) }, range));
    },
    undo: ({ model }) => model.undo(),
    redo: ({ model }) => model.redo(),
    setValue: (it) => it.model.setValue(`x${valueOf(it)}${pick(["y", "\n"])}`),
    setEOL: ({ model }) => model.setEOL(random(2)),
    "write to the text"({ text }) {
      const [from, to] = [gap(text.toString()), gap(text.toString())].sort((a, b) => a - b) as [number, number];
      text.replace(from, random(3) === 0 ? to - from : 0, random(4) === 0 ? "" : piece());
    },
    compose({ editor }) {
      editor.trigger("keyboard", "compositionStart", null);
      for (const [text, replacePrevCharCnt] of [
        ["に", 0],
        ["にほ", 1],
        ["日本", 2],
      ] as const) {
        editor.trigger("keyboard", "compositionType", { text, replacePrevCharCnt });
        exchange();
      }
      editor.trigger("keyboard", "compositionEnd", null);
      return pause();
    },
    exchange,
  };
  const log: string[] = [];
  for (let step = 0; step < steps; step += 1) {
    const [it, name] = [pick([harness.ada, harness.ben]), pick(Object.keys(actions))];
    const version = it.doc.version().join();
    const done = actions[name]!(it);
    const typed = valueOf(it);
    await done;
    log.push(`${it === harness.ada ? "Ada" : "Ben"}: ${name} ${JSON.stringify(it.text.toString())}`);
    const problem = [
      ![harness.ada, harness.ben].every(isShown) && "a model differs from its text",
      name !== "compose" && typed !== valueOf(it) && "an edit was changed",
      /^(select|setEOL)$/.test(name) && version !== it.doc.version().join() && "something was stored",
      it.refused.length > 0 && "an edit was refused",
    ].find(Boolean);
    if (problem) return `seed ${seed}: ${problem}, and the model has ${JSON.stringify(valueOf(it))}\n${log.join("\n")}`;
  }
  const [ada, ben] = await harness.sync();
  return ada === ben ? undefined : `seed ${seed}: the texts differ`;
}

const harness = {
  ada: undefined as unknown as User,
  ben: undefined as unknown as User,
  ...{ monaco, driftwood, undo, redo, create, replica, user, select, history, pause, skipWaits },
  async clear(): Promise<void> {
    for (const it of [...monaco.editor.getEditors(), ...monaco.editor.getModels()]) it.dispose();
    for (const doc of docs) await doc.close().catch(() => {});
    docs = [];
    document.body.replaceChildren();
  },
  /** Ada's editor has the focus. */
  async start(content: string, monacoOptions: MonacoOptions = {}, options: EditorOptions = {}): Promise<void> {
    await harness.clear();
    const [ada, ben] = [await replica(), await replica()];
    for (const doc of [ada, ben]) doc.seed("content", (seed) => seed.text("code").insert(0, content));
    [harness.ada, harness.ben] = [user(ada, monacoOptions, options), user(ben)];
    harness.ada.editor.focus();
  },
  /** Returns both texts, and then what both models show. */
  async sync(): Promise<string[]> {
    exchange();
    await pause();
    const users = [harness.ada, harness.ben];
    return [...users.map(({ text }) => text.toString()), ...users.map(valueOf)];
  },
};

export type Harness = typeof harness;
Object.assign(globalThis, { app: harness });
