import { EditorState, Plugin } from "prosemirror-state";
import { Decoration, DecorationSet, EditorView } from "prosemirror-view";
import { useLayoutEffect, useRef } from "react";
import type { ReactNode } from "react";
import type { DocText } from "driftwood-sync";
import { driftwood, nodeOf, positionAt } from "driftwood-sync/prosemirror";
import { useStatus } from "driftwood-sync/react";
import coastUrl from "../coast.svg";
import { personStyle } from "../components/avatar";
import { Icon } from "../components/icon";
import { editingPlugins } from "../rich-text/commands";
import { schema } from "../rich-text/schema";
import { connectionWords } from "../words";
import type { Device, Devices } from "./devices";

/** One device with its editor. */
export function DeviceView({ device, devices }: { device: Device; devices: Devices }): ReactNode {
  const { name, colour, doc } = device;
  const { state, switchedOff, unsaved } = useStatus(doc);
  const parent = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const text = doc.text("page");
    const plugins = [...driftwood(doc, text), ...editingPlugins(), authorColours(text, devices)];
    const view = new EditorView(parent.current, {
      state: EditorState.create({ doc: nodeOf(schema, text), plugins }),
      attributes: {
        role: "textbox",
        "aria-label": `Page on the ${name}`,
        "aria-multiline": "true",
        spellcheck: "false",
      },
    });
    return () => view.destroy();
  }, [doc, name, devices]);
  return (
    <section className="device" aria-label={name} style={personStyle(colour)}>
      <header>
        <Icon name={name === "Laptop" ? "laptop" : "device"} />
        <strong>{name}</strong>
        <span className="connection" data-state={switchedOff ? "off" : state}>
          <i />
          {connectionWords(state, switchedOff)}
          {switchedOff && unsaved > 0 && `, ${unsaved} unsent`}
        </span>
      </header>
      <img src={coastUrl} alt="" />
      <div ref={parent} />
    </section>
  );
}

/** Tints each character in the colour of the device that typed it. */
function authorColours(text: DocText, devices: Devices): Plugin {
  const position = (at: number): number => positionAt(schema, text, text.cursor(at));
  const tints = (): Decoration[] =>
    text.blame().flatMap(({ start, end, replica }) => {
      const author = devices.find(({ doc }) => doc.replica === replica);
      const attributes = { class: "typed", style: `--person: ${author?.colour}` };
      return author ? [Decoration.inline(position(start), position(end), attributes)] : [];
    });
  return new Plugin({ props: { decorations: ({ doc }) => DecorationSet.create(doc, tints()) } });
}
