/**
 * A one-line field, such as a title, whose concurrent edits merge.
 *
 * The CLI reads and writes these fields as plain values, so the CRDT text lives beside the value, in the map "texts".
 * Each edit copies the text to the value, and records that copy. A value that differs from the recorded copy comes from
 * another program. It is shown as it is, and the next edit starts a new text from it.
 * An app without such clients needs only `bindTextarea(field, map.text(key))`.
 */
import { useLayoutEffect, useRef } from "react";
import type { RefObject } from "react";
import type { Doc, DocMap, DocText } from "driftwood-sync";
import { bindTextarea } from "driftwood-sync/textarea";
import { asFields, asString, hash } from "./content";

interface FieldProps {
  readonly ref: RefObject<HTMLTextAreaElement | null>;
  readonly onInput: () => void;
}

/** Returns the props of a textarea that edits `map[key]`. `id` names the field within its document, on every device. */
export function useSharedField(doc: Doc | null, map: DocMap | null, key: string, id: string): FieldProps {
  const ref = useRef<HTMLTextAreaElement>(null);
  const binding = useRef<Binding>(null);
  useLayoutEffect(() => {
    if (doc === null || map === null) return;
    binding.current = bind(ref.current!, doc, map, key, id);
    return binding.current.stop;
  }, [doc, map, key, id]);
  return { ref, onInput: () => binding.current?.write() };
}

/** The concurrent values of a field that cannot merge, the shown one first, or none. Copies of one text count as that text. */
export function fieldChoices(doc: Doc, map: DocMap, key: string, id: string): readonly string[] {
  const conflicts = map.conflicts(key);
  if (conflicts.length < 2) return [];
  const texts = doc.map("texts");
  const records = texts.conflicts(id).map(({ value }) => asFields(value));
  const choices = new Set<string>();
  for (const { kind, value } of conflicts) {
    const text = texts.get<DocText>(asString(records.find(({ copy }) => copy === value)?.["name"]));
    if (!kind && typeof value === "string") choices.add(text?.kind === "text" ? text.toString() : value);
  }
  return choices.size > 1 ? [...choices] : [];
}

interface Binding {
  /** Runs after each input. */
  readonly write: () => void;
  readonly stop: () => void;
}

function bind(field: HTMLTextAreaElement, doc: Doc, map: DocMap, key: string, id: string): Binding {
  const texts = doc.map("texts");
  const value = (): string => asString(map.toJSON()[key]);
  let bound: { name: string; text: DocText; unbind: () => void } | undefined;
  let isWriting = false;

  const copy = (name: string): void => {
    const text = texts.text(name).toString();
    doc.transact(() => {
      map.set(key, text);
      texts.set(id, { name, copy: text });
    });
  };

  const show = (): void => {
    if (isWriting) return;
    const record = asFields(texts.toJSON()[id]);
    const name = record["copy"] === value() ? asString(record["name"]) : "";
    if (name === "" || name !== bound?.name) {
      bound?.unbind();
      bound = undefined;
      const text = texts.get<DocText>(name)?.kind === "text" ? texts.text(name) : undefined;
      replaceValue(field, text?.toString() ?? value());
      bound = text && { name, text, unbind: bindTextarea(field, text) };
    }
    // Each of several concurrent copies lacks the others' edits. A new copy would also overwrite the values that the user must choose from.
    const isStale = map.conflicts(key).length > 1 && bound?.text.toString() !== value();
    if (bound && isStale && doc.status.access !== "read" && fieldChoices(doc, map, key, id).length === 0) copy(name);
  };

  const write = (): void => {
    const [start, typed] = [value(), field.value];
    const name = bound?.name ?? `${id} ${hash(start)}`;
    isWriting = true;
    try {
      // Devices that start from the same value get the same characters from the seed.
      if (!bound && start !== "") doc.seed(name, (seed) => seed.map("texts").text(name).insert(0, start));
      doc.transact(() => {
        const text = texts.text(name);
        text.update((bound ? text.toString() : typed).replaceAll("\n", " "));
        copy(name);
      });
    } finally {
      isWriting = false;
      show();
    }
  };

  // The user can type the title of a new note before its document is open.
  if (field.value !== "" && value() === "") write();
  show();
  const stops = [map.subscribe(show), texts.subscribe(show)];
  return { write, stop: () => [...stops, bound?.unbind].forEach((stop) => stop?.()) };
}

/** Keeps the selection beside its characters, if the values differ in one place. */
function replaceValue(field: HTMLTextAreaElement, next: string): void {
  const { value, selectionStart, selectionEnd } = field;
  if (value === next) return;
  const moved = (at: number): number =>
    next.startsWith(value.slice(0, at)) ? at : Math.max(0, at + next.length - value.length);
  field.value = next;
  if (field.matches(":focus")) field.setSelectionRange(moved(selectionStart), moved(selectionEnd));
}
