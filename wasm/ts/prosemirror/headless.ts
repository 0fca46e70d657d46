/** Edits a page without an editor view, as servers and agents do. An edit is stored whole or not at all. */
import type { Node, Schema } from "prosemirror-model";
import { StepMap } from "prosemirror-transform";
import type { Transform } from "prosemirror-transform";

import { DriftwoodError } from "../error.js";
import type { TextNode } from "../text.js";
import type { Doc, DocText, Unsubscribe } from "../types.js";
import { Page } from "./page.js";
import { pairWithPage, remember } from "./readings.js";
import { relocate } from "./relocate.js";
import { parsePage } from "./seed.js";
import { store } from "./store.js";

/** The page of each text that was edited this way. It follows its text, so that the next edit need not read all of it. */
const pages = new WeakMap<DocText, { readonly page: Page; readonly stop: Unsubscribe }>();

function pageOf(schema: Schema, text: DocText): Page {
  const known = pages.get(text);
  if (known?.page.schema === schema) {
    known.page.refresh();
    return known.page;
  }
  known?.stop();
  const page = new Page(schema, text);
  pages.set(text, { page, stop: (text as TextNode).watchPatches((patches) => page.invalidate(patches)) });
  return page;
}

function commit(doc: Doc, page: Page, edited: Node, maps: readonly StepMap[]): Node {
  if (!page.doc.eq(edited)) doc.transact(() => store(page, edited, maps, refuse));
  page.refresh();
  return remember(page, page.doc.eq(edited) ? edited : page.doc);
}

/** An editor repairs an edit and reports what it left out. Here the same loss refuses the whole edit, and the message must say so. */
function refuse({ code, message }: DriftwoodError): never {
  const problem = message.endsWith("U+FFFD") ? "its text contains half a surrogate pair; repair the text with toWellFormed()" : message.replace(" was not stored", " cannot be stored");
  throw new DriftwoodError(code, `the edit was refused and nothing was written, because ${problem}`);
}

/** Implements `applyToPage`. */
export function applyTransform(doc: Doc, text: DocText, transform: Transform): Node {
  if (!Array.isArray(transform?.steps)) throw new DriftwoodError("INVALID_ARGUMENT", "expected a ProseMirror Transform or Transaction; pass JSON or a node to updatePage");
  try {
    transform.doc.check();
  } catch (cause) {
    throw new DriftwoodError("INVALID_ARGUMENT", `the edited page does not fit its schema: ${(cause as Error).message}`, { cause });
  }
  const page = pageOf(transform.doc.type.schema, text);
  if (page.doc.eq(transform.before)) page.adopt(transform.before);
  const edit = page.doc === transform.before ? transform : relocate(transform, page.doc, pairWithPage(transform.before, page));
  return commit(doc, page, edit.doc, edit.mapping.maps);
}

/** Implements `updatePage`. */
export function update(doc: Doc, text: DocText, schema: Schema, content: Node | object): Node {
  const [edited, page] = [parsePage(schema, content, "content"), pageOf(schema, text)];
  return commit(doc, page, edited, [new StepMap([0, page.doc.content.size, edited.content.size])]);
}
