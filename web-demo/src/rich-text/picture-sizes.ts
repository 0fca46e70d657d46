/** Remembers the size of each picture that this browser has shown, so that the text below it stays in place while it loads. */
import type { EditorView, NodeView } from "prosemirror-view";
import { pictureRef } from "driftwood-sync/prosemirror";
import { recall, remember } from "../device-state";

const keyOf = (source: unknown): string => `picture ${pictureRef(source)?.sha256}`;

/** The inline style that reserves a picture's space. It is empty if the size is unknown. */
export function reservedSpace(source: unknown): string {
  const size = recall(keyOf(source));
  return Array.isArray(size)
    ? `width: ${Number(size[0])}px; height: auto; aspect-ratio: ${Number(size[0])} / ${Number(size[1])}`
    : "";
}

export function recordPictureSizes(view: EditorView): void {
  view.dom.addEventListener(
    "load",
    ({ target }) => {
      if (!(target instanceof HTMLImageElement) || target.naturalWidth === 0) return;
      const source: unknown = view.state.doc.nodeAt(view.posAtDOM(target, 0))?.attrs["src"];
      remember(keyOf(source), [target.naturalWidth, target.naturalHeight]);
    },
    true,
  );
}

/** Stands for a picture in a preview. Its content is an attachment, which only the open document can read. */
export function picturePlaceholder(source: unknown): NodeView {
  const dom = document.createElement("img");
  dom.dataset["attachment"] = "loading";
  dom.style.cssText = reservedSpace(source);
  return { dom };
}
