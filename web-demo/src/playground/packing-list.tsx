import { defaultKeymap } from "@codemirror/commands";
import { Decoration, EditorView, keymap } from "@codemirror/view";
import type { DecorationSet } from "@codemirror/view";
import { useEffect, useRef } from "react";
import type { ReactNode } from "react";
import { driftwood } from "driftwood-sync/codemirror";
import type { Device, Network } from "./network";

/** A device's copy of the shared text. Each character has the colour of the device that typed it. */
export function PackingList({ network, device: { doc } }: { network: Network; device: Device }): ReactNode {
  const parent = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const text = doc.text("packing");
    const authorColours = (): DecorationSet =>
      Decoration.set(
        text
          .blame()
          .map(({ start, end, replica }) =>
            Decoration.mark({ attributes: { "data-device": network.ownerOf(replica) ?? "" } }).range(start, end),
          ),
      );
    const view = new EditorView({
      parent: parent.current!,
      doc: text.toString(),
      extensions: [
        driftwood(doc, text, { cursors: false }),
        keymap.of(defaultKeymap),
        EditorView.lineWrapping,
        EditorView.decorations.of(authorColours),
        EditorView.contentAttributes.of({ "aria-label": "Packing list" }),
      ],
    });
    return () => view.destroy();
  }, [network, doc]);
  return (
    <div className="packing">
      <h3 className="heading">Packing list</h3>
      <div ref={parent} />
    </div>
  );
}
