/**
 * Reads the plain content of a note of any kind: a result of `toJSON()` or `workspace.read()`.
 * Any writer can store any value, so every field is checked.
 */
import type { DocSnapshot } from "driftwood-sync";
import { readTags } from "./note";

export type Content = Partial<DocSnapshot>;
type Fields = Readonly<Record<string, unknown>>;

/** A Markdown note, a rich-text page, or a read-only board from an earlier release. */
export type NoteKind = "note" | "page" | "board";

/** The sidebar fields of a note. The workspace stores it, so that listing notes opens none of them. */
export type Preview = {
  readonly title: string;
  readonly excerpt: string;
  readonly tags: readonly string[];
  readonly todosLeft: number;
  readonly fingerprint: number;
};

/** Increase this when `previewOf` changes, so that the workspace recomputes its stored previews. */
export const PREVIEW_VERSION = 1;
/** Stands for a picture or another inline node in a text. */
export const EMBED = "\ufffc";
const EXCERPT_LENGTH = 120;

/** The kind is part of the document name: it never changes, and it is known before the document arrives. */
export function kindOf(id: string): NoteKind {
  return (/(?:^|\.e2ee\/)(page|board)-[0-9a-f]{16}$/.exec(id)?.[1] as NoteKind | undefined) ?? "note";
}

export const asString = (value: unknown): string => (typeof value === "string" ? value : "");
export const asFields = (value: unknown): Fields =>
  typeof value === "object" && value !== null ? (value as Fields) : {};
export const asRows = (value: unknown): Fields[] => (Array.isArray(value) ? value.map(asFields) : []);

export function previewOf(content: Content): Preview {
  const cards = withText(content["cards"]).map(({ text }) => asString(text));
  const start = (textOf(content) || cards.join(" · ")).slice(0, EXCERPT_LENGTH * 2);
  const words = start
    .replace(/^[#>\-*\s]+|\ufffc/gm, " ")
    .replace(/[*_`~]/g, "")
    .replace(/\s+/g, " ")
    .trim();
  return {
    title: titleOf(content),
    excerpt: truncate(words, EXCERPT_LENGTH),
    tags: tagsOf(content),
    todosLeft: withText(content["todos"]).filter(({ done }) => done !== true).length,
    fingerprint: fingerprintOf(content),
  };
}

/** The whole note as lines of text, for searching and for comparing versions. */
export function plainText(content: Content): string {
  const parts = [
    titleOf(content),
    tagsOf(content)
      .map((tag) => `#${tag}`)
      .join(" "),
    textOf(content).replaceAll(EMBED, "▣").trimEnd(),
    withText(content["todos"])
      .map(({ text, done }) => `${done === true ? "☑" : "☐"} ${asString(text)}`)
      .join("\n"),
    columnsOf(content)
      .flatMap(({ name, cards }) => cards.map((text) => `${name}: ${text}`))
      .join("\n"),
  ];
  return parts.filter((part) => part !== "").join("\n\n");
}

/** The columns of a board. Cards whose column was deleted belong to the first one. */
export function columnsOf(content: Content): { name: string; cards: string[] }[] {
  const stored = withText(content["columns"]);
  const columns = (stored.length > 0 ? stored : [{ text: "Cards" }]).map(({ text }) => ({
    name: asString(text),
    cards: [] as string[],
  }));
  for (const { text, column } of withText(content["cards"]))
    (columns[stored.findIndex(({ id }) => id === column)] ?? columns[0]!).cards.push(asString(text));
  return columns;
}

/** A hash of the plain text, to notice that a closed note has changed. */
export function fingerprintOf(content: Content): number {
  return hash(plainText(content));
}

export function hash(text: string): number {
  let sum = 0;
  for (let at = 0; at < text.length; at += 1) sum = (Math.imul(sum, 31) + text.charCodeAt(at)) | 0;
  return sum;
}

/** Shortens a text without splitting a surrogate pair. */
export function truncate(text: string, length: number): string {
  return text.slice(0, length).replace(/\p{Surrogate}$/u, "") + (text.length > length ? "…" : "");
}

const titleOf = ({ meta }: Content): string => asString(asFields(meta)["title"]);
const textOf = ({ page, body }: Content): string => asString(page) || asString(body);
const tagsOf = ({ tags }: Content): readonly string[] => readTags(Array.isArray(tags) ? tags : []);
const withText = (rows: unknown): Fields[] => asRows(rows).filter(({ text }) => typeof text === "string");
