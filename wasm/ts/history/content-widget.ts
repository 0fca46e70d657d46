/** Displays content that the editor's document lacks, such as deleted or suggested text, through the editor's schema. */
import { DOMSerializer, Fragment, type Node } from "prosemirror-model";
import { Decoration, DecorationSet, type EditorView, type NodeView } from "prosemirror-view";

import { pictureRef } from "../prosemirror/picture-source.js";
import { type Appearance, elementOf, PILCROW } from "./text-changes.js";

/** `spec` has the widget's side, and whatever else its user needs. */
export function contentWidget(
  position: number,
  content: Node | Fragment,
  appearance: Appearance,
  spec: { readonly side: number },
): Decoration {
  const pictures: NodeView[] = [];
  const render = (view: EditorView): HTMLElement => {
    const document = view.dom.ownerDocument;
    const serializer = serializerOf(view, pictures);
    const marked = (fragment: Fragment): HTMLElement =>
      elementOf(document, appearance, serializer.serializeFragment(fragment, { document }));
    // The block keeps its own element, so that a list item or table row is valid where it stands.
    const block = (node: Node): HTMLElement => {
      const toDOM = serializer.nodes[node.type.name];
      if (node.isLeaf) return marked(Fragment.from(node));
      const { dom, contentDOM } = DOMSerializer.renderSpec(document, toDOM?.(node) ?? ["div", 0]);
      if (node.inlineContent)
        contentDOM?.append(node.childCount > 0 ? marked(node.content) : elementOf(document, appearance, PILCROW));
      else contentDOM?.append(...node.children.map(block));
      return dom as HTMLElement;
    };
    let element: HTMLElement;
    try {
      element = content instanceof Fragment ? marked(content) : block(content);
    } catch {
      // The schema cannot display a type or an attribute that another user chose. That must not break the editor.
      const fragment = Fragment.from(content);
      element = elementOf(document, appearance, fragment.textBetween(0, fragment.size, " ", "\ufffc"));
    }
    // A widget is not editable, so the browser would follow its links, unlike those of an editable page.
    element.addEventListener("click", (event) => view.editable && event.preventDefault());
    // A line through a picture is invisible.
    if (appearance.nodeName === "del") for (const image of element.querySelectorAll("img")) image.style.opacity = "0.4";
    return element;
  };
  return Decoration.widget(position, render, {
    ...spec,
    marks: [],
    destroy: () => {
      for (const picture of pictures.splice(0)) picture.destroy?.();
    },
  });
}

/** The schema's serializer, except that the editor's node views display attached pictures. Those views are added to `pictures`. */
function serializerOf(view: EditorView, pictures: NodeView[]): DOMSerializer {
  const { nodes, marks } = DOMSerializer.fromSchema(view.state.schema);
  const withPictures = Object.values(view.state.schema.nodes)
    .filter(({ isLeaf, isText }) => isLeaf && !isText)
    .map(({ name }) => [
      name,
      (node: Node) => {
        const isAttached = Object.values(node.attrs).some((value) => pictureRef(value) !== undefined);
        const create = isAttached ? view.someProp("nodeViews", (views) => views[name]) : undefined;
        if (create === undefined) return nodes[name]?.(node) ?? ["span"];
        const picture = create(node, view, () => undefined, [], DecorationSet.empty);
        pictures.push(picture);
        return picture.dom;
      },
    ]);
  return new DOMSerializer({ ...nodes, ...Object.fromEntries(withPictures) }, marks);
}
