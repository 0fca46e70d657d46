/** Displays a picture node whose source is an attachment. */
import { DOMSerializer, type Node } from "prosemirror-model";
import type { NodeView } from "prosemirror-view";

import type { Unsubscribe } from "../types.js";
import { pictureRef } from "./picture-source.js";

/** How a picture view gets its content. */
export interface PictureLoader {
  load(source: string, signal: AbortSignal): Promise<Blob>;
  failed(error: unknown): void;
  onReconnect(retry: () => void): Unsubscribe;
}

/** Renders the node as its schema does, and then supplies the `src` of the `img` element. */
export function pictureView(node: Node, attribute: string, document: Document, loader: PictureLoader): NodeView {
  const source = node.attrs[attribute] as string;
  const view = DOMSerializer.renderSpec(document, node.type.spec.toDOM?.(node) ?? ["img"]) as NodeView;
  if (pictureRef(source) === undefined) return view;

  const image = view.dom.querySelector("img") ?? view.dom;
  // A browser starts loading in a microtask, so it never requests the attachment: URL.
  image.removeAttribute("src");
  const abort = new AbortController();
  let url = "";
  const show = async (): Promise<void> => {
    image.dataset["attachment"] = "loading";
    try {
      url = await urlOf(await loader.load(source, abort.signal));
      if (abort.signal.aborted) return URL.revokeObjectURL(url);
      image.setAttribute("src", url);
      image.dataset["attachment"] = "ready";
    } catch (error) {
      image.dataset["attachment"] = "failed";
      if (!abort.signal.aborted) loader.failed(error);
    }
  };
  image.addEventListener("error", () => {
    image.dataset["attachment"] = "failed";
  });
  const unsubscribe = loader.onReconnect(() => {
    if (url === "" && image.dataset["attachment"] === "failed") void show();
  });
  void show();
  return {
    ...view,
    ignoreMutation: ({ type, target }) => type === "attributes" && target === image,
    destroy() {
      abort.abort();
      unsubscribe();
      URL.revokeObjectURL(url);
    },
  };
}

/** Opened in a tab, a `blob:` URL of SVG or HTML would run scripts on the app's origin. A `data:` URL has no origin. */
async function urlOf(blob: Blob): Promise<string> {
  if (blob.type !== "image/svg+xml")
    return URL.createObjectURL(
      /^image\/[\w.-]+$/.test(blob.type) ? blob : blob.slice(0, blob.size, "application/octet-stream"),
    );
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result as string);
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(blob);
  });
}
