/** What the tests of ProseMirror share. */
import type { Node, Schema } from "prosemirror-model";
import { EditorState, TextSelection } from "prosemirror-state";
import type { Command, Plugin } from "prosemirror-state";
import { schema } from "prosemirror-test-builder";
import { EditorView } from "prosemirror-view";

import { open, type Doc, type DocText } from "driftwood-sync";
import { driftwood, nodeOf, type EditorOptions } from "driftwood-sync/prosemirror";
import { closeAfter, type Editor as TextEditor } from "./editors.js";

export type Editor = TextEditor<EditorView>;

let count = 0;

export const openPage = () => open(`page-${count++}`);

export async function editor(options: EditorOptions & { schema?: Schema; plugins?: Plugin[] } = {}): Promise<Editor> {
  const doc = await openPage();
  const text = doc.text("body");
  return closeAfter({ doc, text, view: show(doc, text, options) });
}

export function show(doc: Doc, text: DocText, options: EditorOptions & { schema?: Schema; plugins?: Plugin[] } = {}): EditorView {
  const { plugins = [], schema: own = schema, ...rest } = options;
  const state = EditorState.create({ doc: nodeOf(own, text), plugins: [...driftwood(doc, text, rest), ...plugins] });
  return new EditorView(document.body.appendChild(document.createElement("div")), { state });
}

export function run({ view }: Editor, ...commands: Command[]): void {
  for (const command of commands) command(view.state, view.dispatch, view);
}

/** Puts the caret right before some text, or selects it. */
export function go({ view }: Editor, text: string, selects = false): void {
  let at: number | undefined;
  view.state.doc.descendants((node, position) => {
    const index = node.isText ? node.text!.indexOf(text) : -1;
    if (index >= 0) at ??= position + index;
  });
  if (at === undefined) throw new Error(`there is no ${text}`);
  view.dispatch(view.state.tr.setSelection(TextSelection.create(view.state.doc, at, selects ? at + text.length : at)));
}

export const type = ({ view }: Editor, text: string) => view.dispatch(view.state.tr.insertText(text));
export const write = ({ view }: Editor, doc: Node) => view.dispatch(view.state.tr.replaceWith(0, view.state.doc.content.size, doc.content));
export const shown = ({ view }: Editor) => view.state.doc.toString();
