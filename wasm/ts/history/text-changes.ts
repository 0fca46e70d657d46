/** What both editors need to display a diff: the changes of one text, and the attributes that colour each by its author. */
import { DriftwoodError } from "../error.js";
import type { DocText } from "../types.js";
import type { VersionChange } from "./types.js";

/** An insertion, a deletion or a change of formatting in a text. */
export type TextVersionChange = Extract<VersionChange, { container: "text" }>;

/** The difference to display, and its appearance. */
export interface DiffOptions {
  /** The result of `diff(from, to)`. Changes to other containers are ignored. */
  readonly changes: readonly VersionChange[];
  /** The text in the version `to`, which the editor displays. */
  readonly after: DocText;
  /** A CSS colour for a user. The default is {@link authorColour}. Changes without an author are green, red or grey. */
  readonly colour?: ((user: string) => string) | undefined;
  /** The tooltip of a change. The default is like "Deleted by ada". */
  readonly title?: ((change: TextVersionChange) => string) | undefined;
}

const COLOURS = ["#3b7de0", "#d9730d", "#c94fa3", "#1a9e8f", "#8b66e0", "#7f9a1c", "#d9483b", "#9c7a54"];

const STYLES = {
  insert: { nodeName: "ins", verb: "Inserted", line: "underline", fallback: "#1f7f4c" },
  remove: { nodeName: "del", verb: "Deleted", line: "line-through", fallback: "#c0492b" },
  format: { nodeName: "span", verb: "Formatted", line: "underline dotted", fallback: "#6b7274" },
} as const;

/** A hash of the user's ID would often give two authors of one diff the same colour. */
const assigned = new Map<string, string>();

/**
 * The default colour of a user, for a legend. Users get colours in the order of their first appearance, and keep them until the
 * page is reloaded. There are eight, each visible on light and dark backgrounds.
 */
export function authorColour(user: string): string {
  if (!assigned.has(user)) assigned.set(user, COLOURS[assigned.size % COLOURS.length]!);
  return assigned.get(user)!;
}

/** The changes of the displayed text. Their offsets are those of that text. */
export function textChanges(options: DiffOptions): TextVersionChange[] {
  if (!Array.isArray(options?.changes) || options.after?.kind !== "text") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "showDiff needs { changes, after }: the result of diff(from, to), and a text of the version `to`",
    );
  }
  const { changes, after } = options as DiffOptions;
  const path = after.path();
  const isText = (other: VersionChange["path"]): boolean =>
    other.length === path.length && other.every((step, depth) => step === path[depth]);
  const found = changes.flatMap((change): TextVersionChange[] => {
    if (change.container === "text") return isText(change.path) ? [change] : [];
    // A text that was deleted or replaced as a whole is a change of its map.
    if (
      change.container !== "map" ||
      !isText([...change.path, change.key]) ||
      typeof change.removed !== "string" ||
      change.removed === ""
    )
      return [];
    const { user, verified, time, removed } = change;
    return [
      {
        path,
        container: "text",
        kind: "remove",
        start: 0,
        removed,
        verified,
        ...(user !== undefined && { user }),
        ...(time !== undefined && { time }),
      },
    ];
  });
  const content = after.toString();
  const fits = (change: TextVersionChange): boolean =>
    change.kind === "insert"
      ? content.startsWith(change.value, change.start)
      : (change.kind === "format" ? change.end : change.start) <= content.length;
  if (!found.every(fits))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "the changes do not lead to this text; take `after` from the version that diff() got as `to`",
    );
  return found;
}

export interface Appearance {
  readonly nodeName: string;
  readonly attributes: {
    readonly class: string;
    readonly style: string;
    readonly title: string;
    readonly "data-user"?: string;
  };
}

export function appearanceOf(change: TextVersionChange, options: DiffOptions): Appearance {
  const { kind, user, verified } = change;
  const { verb } = STYLES[kind];
  const title =
    options.title?.(change) ?? (user === undefined ? verb : `${verb} by ${user}${verified ? "" : " (not verified)"}`);
  return styleOf(kind, title, user, options.colour);
}

/** The appearance of a kind of change, in the colour of its user. */
export function styleOf(
  kind: keyof typeof STYLES,
  title: string,
  user: string | undefined,
  colourOf: (user: string) => string = authorColour,
): Appearance {
  const { nodeName, verb, line, fallback } = STYLES[kind];
  const chosen = user === undefined ? fallback : colourOf(user);
  // An app may take the colour from a user's profile, so it must not be able to end the declaration.
  const colour = /^[\w#(),.%/ -]+$/.test(chosen) ? chosen : fallback;
  const background =
    kind === "format"
      ? ""
      : `background-color: color-mix(in srgb, ${colour} ${kind === "insert" ? 26 : 14}%, transparent); `;
  const attributes = {
    class: `driftwood-${verb.toLowerCase()}`,
    style: `${background}text-decoration: ${line}; text-decoration-color: ${colour}; text-decoration-thickness: ${kind === "remove" ? 1 : 2}px`,
    title,
    ...(user !== undefined && { "data-user": user }),
  };
  return { nodeName, attributes };
}

/** An element with this appearance. Strings among its children become text nodes. */
export function elementOf(
  document: Document,
  { nodeName, attributes }: Appearance,
  ...children: (Node | string)[]
): HTMLElement {
  const element = document.createElement(nodeName);
  const { style, ...others } = attributes;
  for (const [name, value] of Object.entries(others)) element.setAttribute(name, value);
  // A Content-Security-Policy may forbid the attribute, but allows this.
  element.style.cssText = style;
  element.append(...children);
  return element;
}

/** Stands for a change that consists only of line breaks, which would be invisible. */
export const PILCROW = "¶";
