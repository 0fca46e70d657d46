/** Turns pasted and dropped pictures into attachments. */
import { type Attrs, Fragment, type Node, Slice } from "prosemirror-model";
import { Plugin, PluginKey } from "prosemirror-state";
import { Decoration, DecorationSet, type EditorView } from "prosemirror-view";

import { attachmentHooks } from "../attachment-hooks.js";
import type { DocumentAttachments } from "../attachments/document.js";
import { secretOf } from "../attachment-keys.js";
import type { DocumentFace } from "../document.js";
import { report } from "../editors/report.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { Doc, Unsubscribe } from "../types.js";
import { layerOf } from "./layer.js";
import { type PastedHtml, readPastedHtml } from "./pasted-html.js";
import { pictureRef, pictureSource } from "./picture-source.js";
import { type PictureLoader, pictureView } from "./picture-view.js";

/** The options of {@link pictures}. */
export interface PictureOptions {
  /** The node type for pictures. The default is `"image"`. */
  readonly node?: string;
  /** Its attribute for the URL. The default is `"src"`. */
  readonly attribute?: string;
  /** Called when a picture cannot be attached, or is left out of a paste. The document's `error` event fires too. */
  readonly onRefused?: (error: unknown) => void;
}

type PictureDoc = Pick<Doc, "attach" | "attachment" | "status"> & {
  on(event: "status", listener: () => void): Unsubscribe;
};

/** Where each running insertion will put its pictures. */
type Pending = ReadonlyMap<object, number>;

/** Pasted or dropped HTML, until the editor has handled its event. */
interface Paste extends PastedHtml {
  /** The number of pictures that the schema did not accept. */
  omitted: number;
}

const key = /* @__PURE__ */ new PluginKey<Pending>("driftwood-pictures");

/** The pictures that were last copied in this tab, by source. Pasting one into another document attaches it there. */
let copied = new Map<string, Promise<Blob | undefined>>();

/**
 * A plugin that stores pasted and dropped pictures as attachments, and displays them. It needs `import "driftwood-sync/attachments"`.
 *
 * ```js
 * const plugins = [...driftwood(doc, text), pictures(doc)];
 * ```
 */
export function pictures(doc: PictureDoc, options: PictureOptions = {}): Plugin {
  const { node = "image", attribute = "src", onRefused } = options;
  const handler = new Pictures(doc, node, attribute, onRefused);
  return new Plugin<Pending>({
    key,
    handler,
    state: {
      init(_, { schema }) {
        if (schema.nodes[node]?.spec.attrs?.[attribute] !== undefined) return new Map();
        throw new DriftwoodError(
          "INVALID_ARGUMENT",
          `the schema has no node "${node}" with an attribute "${attribute}"; pass { node, attribute } to pictures()`,
        );
      },
      apply: (tr, pending) =>
        new Map(
          [...((tr.getMeta(key) as Pending | undefined) ?? pending)].map(([id, pos]) => [id, tr.mapping.map(pos, -1)]),
        ),
    },
    props: {
      nodeViews: { [node]: (picture, view) => pictureView(picture, attribute, view.dom.ownerDocument, handler) },
      decorations: (state) =>
        DecorationSet.create(
          state.doc,
          [...key.getState(state)!.values()].map((pos) => Decoration.widget(pos, placeholder, { side: -1 })),
        ),
      transformCopied: (slice) => handler.remember(slice),
      transformPastedHTML: (html, view) => handler.beginPaste(view, html),
      transformPasted: (slice) => handler.attachCopied(handler.checkPaste(slice)),
      handlePaste(view, event, slice) {
        if (handler.convert(view, slice)) return true;
        // Office programs add a screenshot to copied text.
        const isRichText =
          event.clipboardData?.types.includes("text/html") &&
          slice.content.textBetween(0, slice.content.size).trim() !== "";
        return !isRichText && handler.take(view, event.clipboardData);
      },
      handleDrop(view, event, slice) {
        if (view.dragging) return false;
        const position = view.posAtCoords({ left: event.clientX, top: event.clientY })?.pos;
        return handler.convert(view, slice, position) || handler.take(view, event.dataTransfer, position);
      },
    },
  });
}

/** Attaches files and inserts them in place of the selection, as for a file picker. Failures are reported as for pasted pictures. */
export async function insertPictures(view: EditorView, files: ArrayLike<Blob> | null): Promise<void> {
  const handler = key.get(view.state)?.spec["handler"] as Pictures | undefined;
  if (handler === undefined)
    throw new DriftwoodError("INVALID_ARGUMENT", "insertPictures needs an editor with the pictures() plugin");
  await handler.insert(view, Array.from(files ?? []));
}

function placeholder(view: EditorView): HTMLElement {
  return Object.assign(view.dom.ownerDocument.createElement("span"), { className: "driftwood-picture-pending" });
}

const isPicture = (file: Blob): boolean => file.type.startsWith("image/");

/** Gives each node the attributes that `attrsOf` returns, or drops it for `null`. */
function mapNodes(slice: Slice, attrsOf: (node: Node) => Attrs | null): Slice {
  const map = (node: Node): Node[] => {
    if (node.isText) return [node];
    const attrs = attrsOf(node);
    if (attrs === null) return [];
    const children = node.children.flatMap(map);
    const filled = children.length === 0 && node.childCount > 0 && node.type.createAndFill(attrs, null, node.marks);
    return [filled || node.type.create(attrs, children, node.marks)];
  };
  return new Slice(Fragment.from(slice.content.content.flatMap(map)), slice.openStart, slice.openEnd);
}

class Pictures implements PictureLoader {
  /** Copied pictures that are being attached to this document, by source. */
  readonly #arriving = new Map<string, Promise<unknown>>();
  /** The embedded pictures that are still to be attached, by stand-in. */
  readonly #embedded = new Map<string, Blob>();
  #paste: Paste | undefined;

  constructor(
    private readonly doc: PictureDoc,
    private readonly node: string,
    private readonly attribute: string,
    private readonly onRefused: PictureOptions["onRefused"],
  ) {}

  async load(source: string, signal: AbortSignal): Promise<Blob> {
    if (this.#embedded.has(source)) return this.#embedded.get(source)!;
    await this.#arriving.get(source);
    const ref = pictureRef(source)!;
    const blob = await this.doc.attachment(ref, { signal });
    // The view needs the type of an SVG, which it shows through a `data:` URL.
    return blob.slice(0, blob.size, ref.type);
  }

  failed(error: unknown): void {
    report(this.doc as Doc, asDriftwoodError(error), undefined);
  }

  onReconnect(retry: () => void): Unsubscribe {
    let previous = this.doc.status.state;
    return this.doc.on("status", () => {
      const { state } = this.doc.status;
      if (state === "online" && previous !== "online") retry();
      previous = state;
    });
  }

  remember(slice: Slice): Slice {
    // A picture that has not arrived is copied as a reference only.
    copied = new Map(
      this.#sourcesIn(slice).map((source) => [
        source,
        this.doc.attachment(pictureRef(source)!, { wait: false }).catch(() => undefined),
      ]),
    );
    return slice;
  }

  beginPaste(view: EditorView, html: string): string {
    const paste = (this.#paste = { ...readPastedHtml(html, layerOf(view.state) === undefined), omitted: 0 });
    for (const [standIn, { blob }] of paste.embedded) this.#embedded.set(standIn, blob);
    queueMicrotask(() => void this.#endPaste(view, paste).catch((error: unknown) => this.#refuse(error)));
    return paste.html;
  }

  /** Counts the pictures that parsing has lost. Nodes of other types cannot display attachments, and get their `data:` URLs back. */
  checkPaste(slice: Slice): Slice {
    const paste = this.#paste;
    if (paste === undefined || paste.sources.length === 0) return slice;
    const sources = new Set<unknown>(paste.sources.filter(Boolean));
    paste.omitted = paste.sources.length;
    return mapNodes(slice, ({ type, attrs }) => {
      const name = Object.keys(attrs).find((attribute) => sources.has(attrs[attribute]));
      if (name !== undefined || (type.name === this.node && attrs[this.attribute])) paste.omitted -= 1;
      const url = name !== undefined && type.name !== this.node && paste.embedded.get(attrs[name] as string)?.url;
      return url ? { ...attrs, [name]: url } : attrs;
    });
  }

  async #endPaste(view: EditorView, paste: Paste): Promise<void> {
    if (this.#paste === paste) this.#paste = undefined;
    if (paste.omitted > 0)
      this.#refuse(
        new DriftwoodError(
          "PICTURE_OMITTED",
          `${paste.omitted} of the pasted pictures could not be inserted; save them as files, and insert those`,
        ),
      );
    // Stand-ins are still here if an earlier plugin has handled the paste, as prosemirror-tables does for cells.
    const standIns = [...paste.embedded.keys()].filter((standIn) => this.#embedded.has(standIn));
    if (standIns.length === 0) return;
    const inserted = new Set(this.#sourcesIn(view.state.doc.slice(0)));
    const sources = await this.#attachAll(standIns.filter((standIn) => inserted.has(standIn)));
    for (const standIn of standIns) this.#embedded.delete(standIn);
    if (view.isDestroyed) return;
    const { tr } = view.state;
    view.state.doc.descendants(({ type, attrs, nodeSize }, pos) => {
      const source = type.name === this.node ? sources.get(attrs[this.attribute]) : undefined;
      if (source === null) tr.delete(tr.mapping.map(pos), tr.mapping.map(pos + nodeSize));
      else if (source !== undefined) tr.setNodeAttribute(tr.mapping.map(pos), this.attribute, source);
    });
    if (tr.docChanged) view.dispatch(tr);
  }

  attachCopied(slice: Slice): Slice {
    for (const source of this.#sourcesIn(slice)) {
      if (this.#needsConversion(source)) continue;
      const attached = copied.get(source)?.then((blob) => blob && this.#attachAs(source, blob));
      if (attached)
        this.#arriving.set(
          source,
          attached.catch((error: unknown) => this.#refuse(error)).finally(() => this.#arriving.delete(source)),
        );
    }
    return slice;
  }

  /** The key has decrypted this content, so sealing it again gives the file that the source names. */
  async #attachAs(source: string, blob: Blob): Promise<unknown> {
    const fileKey = secretOf(pictureRef(source)!);
    return fileKey === undefined ? this.doc.attach(blob) : this.#attachments?.attach(blob, fileKey);
  }

  /** `undefined` if the app has not imported attachments, or has passed its own wrapper of a document. */
  get #attachments(): DocumentAttachments | undefined {
    return attachmentHooks.forDocument && (this.doc as Partial<DocumentFace>).attachments?.();
  }

  /** Whether a picture was copied from a plain document to an encrypted one, or the reverse. It then needs a new source. */
  #needsConversion(source: string): boolean {
    return copied.has(source) && this.#attachments?.isEncrypted === (pictureRef(source)!.key === undefined);
  }

  /** Takes over a paste or drop whose pictures need new sources, and inserts it once they are attached. */
  convert(view: EditorView, slice: Slice, position?: number): boolean {
    const sources = [...new Set(this.#sourcesIn(slice))].filter(
      (source) => this.#embedded.has(source) || this.#needsConversion(source),
    );
    if (sources.length === 0) return false;
    const converted = this.#attachAll(sources).then((attached) =>
      mapNodes(slice, ({ type, attrs }) => {
        const source = type.name === this.node ? attached.get(attrs[this.attribute]) : undefined;
        return source === null ? null : source === undefined ? attrs : { ...attrs, [this.attribute]: source };
      }),
    );
    for (const source of sources) this.#embedded.delete(source);
    this.#insertWhenReady(view, converted, position).catch((error: unknown) => this.#refuse(error));
    return true;
  }

  /** The new source of each embedded or copied picture. It is `null` for an embedded one that could not be attached. */
  async #attachAll(sources: readonly string[]): Promise<ReadonlyMap<unknown, string | null>> {
    const attaching = sources.map(async (source) => {
      const embedded = this.#embedded.get(source);
      const ref = await Promise.resolve(embedded ?? copied.get(source))
        .then((blob) => blob && this.doc.attach(blob))
        .catch((error: unknown) => this.#refuse(error));
      return [source, ref ? pictureSource(ref) : embedded ? null : source] as const;
    });
    return new Map(await Promise.all(attaching));
  }

  /** Inserts the files of a paste or drop, if there is a picture among them. */
  take(view: EditorView, transfer: DataTransfer | null, position?: number): boolean {
    const files = Array.from(transfer?.files ?? []);
    if (!files.some(isPicture)) return false;
    // A browser's "Copy image" gives both the file and an element with its URL.
    if (this.#paste) this.#paste.omitted -= files.length;
    this.insert(view, files, position).catch((error: unknown) => this.#refuse(error));
    return true;
  }

  async insert(view: EditorView, files: readonly Blob[], position?: number): Promise<void> {
    const attaching = Promise.all(files.map((file) => this.#nodeFor(view, file)));
    await this.#insertWhenReady(
      view,
      attaching.then((nodes) => new Slice(Fragment.from(nodes.flat()), 0, 0)),
      position,
    );
  }

  async #insertWhenReady(view: EditorView, content: Promise<Slice>, position: number | undefined): Promise<void> {
    const id = {};
    const { selection } = view.state;
    view.dispatch(view.state.tr.setMeta(key, new Map(key.getState(view.state)).set(id, position ?? selection.to)));
    const slice = await content;
    const pending = new Map(key.getState(view.state));
    const at = pending.get(id);
    if (view.isDestroyed || at === undefined) return;
    pending.delete(id);
    const tr = view.state.tr.setMeta(key, pending);
    if (slice.size > 0) {
      // The selection is replaced only now, so that a refused picture deletes nothing.
      const isStillSelected =
        position === undefined && tr.selection.to === at && tr.selection.content().eq(selection.content());
      if (isStillSelected) tr.replaceSelection(slice).scrollIntoView();
      else tr.replaceRange(at, at, slice);
    }
    view.dispatch(tr);
  }

  async #nodeFor(view: EditorView, file: Blob): Promise<Node[]> {
    try {
      if (!isPicture(file))
        throw new DriftwoodError("INVALID_ARGUMENT", `a file of type "${file.type}" is not a picture`);
      if (layerOf(view.state))
        throw new DriftwoodError(
          "INVALID_ARGUMENT",
          "a new attached picture cannot be suggested; insert it as an edit",
        );
      const ref = await this.doc.attach(file);
      const type = view.state.schema.nodes[this.node]!;
      return [
        type.createAndFill({ ...(ref.name !== undefined && { alt: ref.name }), [this.attribute]: pictureSource(ref) })!,
      ];
    } catch (error) {
      this.#refuse(error);
      return [];
    }
  }

  #sourcesIn(slice: Slice): string[] {
    const sources: string[] = [];
    slice.content.descendants(({ type, attrs }) => {
      if (type.name === this.node && pictureRef(attrs[this.attribute]) !== undefined)
        sources.push(attrs[this.attribute] as string);
    });
    return sources;
  }

  #refuse(error: unknown): void {
    report(this.doc as Doc, asDriftwoodError(error), this.onRefused);
  }
}
