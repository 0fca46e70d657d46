/** Sample content: a rich-text page with a Markdown note inside it. */
import { DOMParser as PageParser } from "prosemirror-model";
import type { Doc } from "driftwood-sync";
import { pictureSource, seedPage } from "driftwood-sync/prosemirror";
import coastUrl from "./coast.svg";
import { addTodo } from "./note";
import type { Notebook } from "./notebook";
import { schema } from "./rich-text/schema";

const PAGE = `
  <p>We take the <strong>Friday ferry</strong> and walk north to the lighthouse. There is <em>no signal</em> past the harbour.</p>
  <h2>Things to try</h2>
  <ul>
    <li>Open this page in a second tab, and type in both.</li>
    <li>Turn on <strong>Work offline</strong>, edit here and in another browser, then reconnect.</li>
    <li>Drag the pages in the sidebar to reorder or nest them.</li>
  </ul>
  <blockquote>Every edit is saved on this device.</blockquote>`;

const BODY = `# Getting there

The ferry leaves **Friday at 7:40**; be at the pier by seven. Bring something warm, even in June.

## What to see

- the tide pools north of the lighthouse, at low water
- the boat shed, where they still bend planks by steam
- ~~the museum~~ closed until spring

Write anything you like here. It is saved on this device as you type, and everyone who opens this note sees it too.
`;

/** Creates the samples and returns the page's ID. */
export async function createExample(notebook: Notebook): Promise<string> {
  const [note, page] = [notebook.create("note"), notebook.create("page")];
  notebook.tree.move(note, "inside", page);
  await Promise.all([notebook.note(page).then(fillPage), notebook.note(note).then(fillNote)]);
  return page;
}

async function fillPage(doc: Doc): Promise<void> {
  doc.map("meta").set("title", "Three days on the coast");
  const source = pictureSource(await doc.attach(await coastPicture()));
  const picture = `<p><img src="${source}" alt="A lighthouse at sunset"></p>`;
  const { body } = new DOMParser().parseFromString(picture + PAGE, "text/html");
  seedPage(doc, doc.text("page"), schema, PageParser.fromSchema(schema).parse(body));
}

async function coastPicture(): Promise<Blob> {
  const image = Object.assign(new Image(), { src: coastUrl });
  await image.decode();
  const canvas = new OffscreenCanvas(image.width, image.height);
  canvas.getContext("2d")!.drawImage(image, 0, 0);
  return canvas.convertToBlob();
}

function fillNote(doc: Doc): void {
  doc.transact(() => {
    doc.map("meta").set("title", "Ferry and sights");
    doc.text("body").insert(0, BODY);
    doc.set("tags").add("summer");
    doc.set("tags").add("travel");
    addTodo(doc, "Book the ferry");
    addTodo(doc, "Borrow a second tent");
    addTodo(doc, "Look up the tide tables");
  });
}
