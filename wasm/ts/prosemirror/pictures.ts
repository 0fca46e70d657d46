/** Turns pasted and dropped pictures into attachments. */
import { Fragment, type Node, Slice } from "prosemirror-model";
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
import { pictureRef, pictureSource } from "./picture-source.js";
import { type PictureLoader, pictureView } from "./picture-view.js";

/** The options of {@link pictures}. */
export interface PictureOptions {
  /** The node type for pictures. The default is `"image"`. */
  readonly node?: string;
  /** Its attribute for the URL. The default is `"src"`. */
  readonly attribute?: string;
  /** Called when a picture cannot be attached. The document's `error` event fires too. */
  readonly onRefused?: (error: unknown) => void;
}

type PictureDoc = Pick<Doc, "attach" | "attachment" | "status"> & {
  on(event: "status", listener: () => void): Unsubscribe;
};

/** Where each running insertion will put its pictures. */
type Pending = ReadonlyMap<object, number>;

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
      transformPasted: (slice) => handler.attachCopied(slice),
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

class Pictures implements PictureLoader {
  /** Copied pictures that are being attached to this document, by source. */
  readonly #arriving = new Map<string, Promise<unknown>>();

  constructor(
    private readonly doc: PictureDoc,
    private readonly node: string,
    private readonly attribute: string,
    private readonly onRefused: PictureOptions["onRefused"],
  ) {}

  async load(source: string, signal: AbortSignal): Promise<Blob> {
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
    const sources = [...new Set(this.#sourcesIn(slice))].filter((source) => this.#needsConversion(source));
    if (sources.length === 0) return false;
    const attaching = sources.map(async (source) => {
      const ref = await copied
        .get(source)!
        .then((blob) => blob && this.doc.attach(blob))
        .catch((error: unknown) => this.#refuse(error));
      return [source, ref ? pictureSource(ref) : source] as const;
    });
    const converted = Promise.all(attaching).then(
      (pairs) => new Slice(this.#withSources(slice.content, new Map(pairs)), slice.openStart, slice.openEnd),
    );
    this.#insertWhenReady(view, converted, position).catch((error: unknown) => this.#refuse(error));
    return true;
  }

  #withSources(content: Fragment, sources: ReadonlyMap<unknown, string>): Fragment {
    const nodes: Node[] = [];
    content.forEach((node) => {
      const source = node.type.name === this.node ? sources.get(node.attrs[this.attribute]) : undefined;
      const attrs = source === undefined ? node.attrs : { ...node.attrs, [this.attribute]: source };
      nodes.push(node.isText ? node : node.type.create(attrs, this.#withSources(node.content, sources), node.marks));
    });
    return Fragment.from(nodes);
  }

  /** Inserts the files of a paste or drop, if there is a picture among them. */
  take(view: EditorView, transfer: DataTransfer | null, position?: number): boolean {
    const files = Array.from(transfer?.files ?? []);
    if (!files.some(isPicture)) return false;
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
      if (isStillSelected) tr.replaceSelection(slice);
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
