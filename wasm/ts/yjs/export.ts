/** Implements `exportYjs`. */
import * as Y from "yjs";

import { checkedFunction, checkOptions } from "../check.js";
import { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { pictureRef } from "../prosemirror/picture-source.js";
import type { Container, DocText, DocTree } from "../types.js";
import { caughtUp, checkedDocument, schemaLookup } from "./options.js";
import { dataUrlOf, mapLeaves } from "./pictures.js";
import { endsBlock, itemAt, rootsOf, type StoredItem } from "./target.js";
import type { ExportYjsOptions, PageSchema, YjsPath, YjsProblem } from "./types.js";

type PageSupport = typeof import("./pages.js");
/** Creates a shared type of a class in its parent. */
type Create = <T extends object>(type: new () => T) => T;

export async function exportDocument(source: unknown, options: ExportYjsOptions | undefined): Promise<Y.Doc> {
  const doc = checkedDocument(source);
  checkOptions("exportYjs", options, ["pages", "inlineAttachments", "onProblem", "signal"]);
  const { pages, inlineAttachments = true, onProblem = refuse, signal } = options ?? {};
  checkedFunction(onProblem, "onProblem");
  const schemaAt = schemaLookup(pages);
  const support =
    typeof pages === "function" || Object.keys(pages ?? {}).length > 0 ? await import("./pages.js") : undefined;
  await caughtUp(doc, () => doc.status.loaded, signal);
  const files = new Map<string, string | DriftwoodError>();
  // A pass is synchronous, so that it sees one state. It is repeated once the files that it lacked are here.
  for (;;) {
    signal?.throwIfAborted();
    const [ydoc, exporter] = [new Y.Doc(), new Exporter(schemaAt, support, inlineAttachments ? files : undefined)];
    ydoc.transact(() => {
      for (const [name, root] of rootsOf(DocumentFace.sessionOf(doc))) {
        if (name !== "driftwood:schema") exporter.copy(root, [name], (type) => ydoc.get(name, type as never));
      }
    });
    if (exporter.missing.size === 0) {
      for (const problem of exporter.problems) onProblem(problem);
      exporter.replaceStandIns(ydoc);
      return ydoc;
    }
    for (const url of exporter.missing)
      files.set(
        url,
        await doc
          .attachment(pictureRef(url)!, { wait: false, ...(signal && { signal }) })
          .then((blob) => dataUrlOf(blob.slice(0, blob.size, pictureRef(url)!.type)), asDriftwoodError),
      );
  }
}

function refuse({ path, message }: YjsProblem): never {
  throw new DriftwoodError(
    "EXPORT_INCOMPLETE",
    `${JSON.stringify(path)}: ${message} (pass onProblem to export the rest)`,
  );
}

/** Unlike `push`, `insert` remembers its position. */
const append = (array: Y.Array<unknown>, value: unknown): void => array.insert(array.length, [value]);

class Exporter {
  readonly problems: YjsProblem[] = [];
  readonly missing = new Set<string>();
  readonly #standIns = new Map<unknown, unknown>();

  constructor(
    private readonly schemaAt: (path: YjsPath) => PageSchema | undefined,
    private readonly support: PageSupport | undefined,
    /** For each `attachment:` URL, the `data:` URL or the reason why there is none. */
    private readonly files: ReadonlyMap<string, string | DriftwoodError> | undefined,
  ) {}

  report(path: YjsPath, code: string, message: string): void {
    this.problems.push({ path, code, message });
  }

  /** Yjs can encode a `bigint`, and an object with the key `constructor`, but some of its setters refuse them. They get a stand-in. */
  value(value: unknown, path: YjsPath): unknown {
    const inlined = this.#inlined(value, path);
    if (typeof inlined !== "bigint" && !Object.hasOwn(Object(inlined) as object, "constructor")) return inlined;
    const standIn = {};
    this.#standIns.set(standIn, inlined);
    return standIn;
  }

  replaceStandIns({ store }: Y.Doc): void {
    if (this.#standIns.size === 0) return;
    for (const item of [...store.clients.values()].flat()) {
      if (item instanceof Y.Item && item.content instanceof Y.ContentAny)
        item.content.arr = item.content.arr.map((value: unknown) => this.#standIns.get(value) ?? value);
    }
  }

  /** A copy of a value with its pictures inlined. */
  #inlined(value: unknown, path: YjsPath): unknown {
    return mapLeaves(value, (text) => {
      if (!this.files || typeof text !== "string" || !pictureRef(text)) return text;
      const file = this.files.get(text);
      if (file === undefined) this.missing.add(text);
      else if (typeof file !== "string") this.report(path, file.code, file.message);
      return typeof file === "string" ? file : text;
    });
  }

  copy(container: Container, path: YjsPath, create: Create): void {
    if (container.kind === "map") {
      const map = create(Y.Map<unknown>);
      for (const key of container.keys())
        this.#copyItem(itemAt(container, key)!, [...path, key], (value) => map.set(key, value));
    } else if (container.kind === "list") {
      const array = create(Y.Array<unknown>);
      for (let index = 0; index < container.length; index += 1)
        this.#copyItem(itemAt(container, index)!, [...path, index], (value) => append(array, value));
    } else if (container.kind === "set") {
      const array = create(Y.Array<unknown>);
      for (const value of container.values()) append(array, this.value(value, path));
    } else if (container.kind === "text") this.#copyText(container, path, create);
    else if (container.kind === "tree") this.#copyNodes(container, null, create(Y.Array<unknown>), path);
    else create(Y.Map<number>).set("value", container.value);
  }

  #copyItem({ container, value }: StoredItem, path: YjsPath, put: (value: unknown) => void): void {
    if (!container) return put(this.value(value, path));
    if (container.kind === "counter") return put(this.value(container.value, path));
    this.copy(container, path, (Type) => {
      const type = new Type();
      put(type);
      return type;
    });
  }

  #copyText(text: DocText, path: YjsPath, create: Create): void {
    const [schema, delta] = [this.schemaAt(path), text.toDelta()];
    if (schema) return this.support!.exportPage(text, schema, create(Y.XmlFragment), path, this);
    if (delta.some(({ attributes }) => endsBlock(attributes)))
      this.report(path, "NO_SCHEMA", "this text is a page; pass its ProseMirror schema in the option pages");
    create(Y.Text).applyDelta(
      delta.map(({ insert, attributes }) => ({
        insert: typeof insert === "string" ? insert : this.json(this.#inlined(insert, path), path),
        attributes: this.json(attributes ?? {}, path),
      })),
    );
  }

  /** Yjs encodes marks and embeds as JSON. */
  json(value: unknown, path: YjsPath): unknown {
    return JSON.parse(
      JSON.stringify(value, (_, part: unknown) => {
        if (
          typeof part !== "bigint" &&
          !(part instanceof Uint8Array) &&
          (typeof part !== "number" || Number.isFinite(part))
        )
          return part;
        this.report(
          path,
          "UNSUPPORTED",
          "Yjs stores marks and embeds as JSON, so a value that JSON lacks has become a string",
        );
        return String(part);
      }),
    );
  }

  #copyNodes(tree: DocTree, parent: string | null, array: Y.Array<unknown>, path: YjsPath): void {
    for (const id of tree.children(parent)) {
      const node = new Y.Map<unknown>([["id", id]]);
      append(array, node);
      this.copy(tree.data(id), [...path, id], (Type) => node.set("data", new Type()));
      this.#copyNodes(tree, id, node.set("children", new Y.Array<unknown>()), path);
    }
  }
}
