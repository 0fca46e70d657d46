/**
 * Where people are in a text: each says it in the `cursor` of their presence, beside what the app has there, as cursors of the text,
 * which stay beside their words whatever comes before them, and says of which text. It is the same for every editor, so they see each
 * other in all of them.
 */
import type { Doc, DocText, Unsubscribe, Value } from "../types.js";

/** Where another person is. Offsets are UTF-16 code units. */
export interface RemoteCursor {
  /** Which browser tab or terminal it belongs to. */
  readonly peer: string;
  readonly name: string;
  /** A CSS colour that white text can be read on. */
  readonly colour: string;
  readonly anchor: number;
  readonly head: number;
}

/** Cursors are sent at most this often. */
const PAUSE_MS = 50;
/** For those who have not said a name or a colour. */
const NOBODY = { name: "?", colour: "#5f676a" };
const NAME_LENGTH_MAX = 40;

/** Who said last where one is in a text: a page may have several editors of it. */
const last = new WeakMap<DocText, Whereabouts>();

/** Tells the others where one is, once one has been in the editor, and the editor when they may be elsewhere. */
export class Whereabouts {
  private readonly stops: readonly Unsubscribe[];
  private timer: ReturnType<typeof setTimeout> | undefined;
  private entered = false;
  /** Where the text was when it was last told of: in a list it moves. */
  private told: unknown;

  /** `where` gives the ends of the selection, as offsets in the text; `show` is to look at {@link cursorsIn}, soon. */
  constructor(
    private readonly doc: Doc<any, any>,
    private readonly text: DocText,
    private readonly where: () => { anchor: number; head: number },
    show: () => void,
  ) {
    // What they say may come before the letters that they typed, so it is looked at again whenever the text has changed.
    this.stops = [
      doc.on("presence", show),
      text.subscribe((_, { origin }) => {
        if (origin === "remote") show();
      }),
    ];
    show();
  }

  /** Something happened in the editor: whether it has the focus, and whether its cursor may be elsewhere. */
  look(hasFocus: boolean, moved: boolean): void {
    this.entered ||= hasFocus;
    if (this.entered && moved) this.timer ??= setTimeout(() => this.tell(), PAUSE_MS);
  }

  /** The editor is gone. */
  leave(): void {
    for (const stop of this.stops) stop();
    clearTimeout(this.timer);
    const { cursor } = (this.doc.presence.self ?? {}) as { cursor?: { in?: unknown } };
    if (last.get(this.text) === this && isSame(cursor?.in, this.told)) this.say(null);
  }

  private tell(): void {
    this.timer = undefined;
    last.set(this.text, this);
    const { anchor, head } = this.where();
    // The start of a selection holds on to its first character, so that the selection does not grow over what is typed before it.
    const cursor = (at: number): string => this.text.cursor(at, at < Math.max(anchor, head) ? "right" : "left");
    this.say({ in: (this.told = this.text.path()) as Value, anchor: cursor(anchor), head: cursor(head) });
  }

  private say(cursor: Value): void {
    try {
      this.doc.presence.set({ ...(this.doc.presence.self as object | undefined), cursor });
    } catch {
      // The document was closed before the editor, and nobody is told of this one any more.
    }
  }
}

/** Where the others are now. What they say comes from outside, so nothing in it is trusted. */
export function cursorsIn(doc: Doc<any, any>, text: DocText): RemoteCursor[] {
  const cursors: RemoteCursor[] = [];
  for (const [peer, state] of doc.presence.others) {
    const { name, colour, color, cursor } = (state ?? {}) as Record<string, unknown>;
    try {
      const { in: path, anchor, head } = cursor as { in?: unknown; anchor: string; head: string };
      // The terminal editor does not say it: it knows of one text.
      if (path !== undefined && !isSame(path, text.path())) continue;
      cursors.push({
        peer,
        name: typeof name === "string" ? [...name].slice(0, NAME_LENGTH_MAX).join("") : NOBODY.name,
        colour: [colour, color].find(isColour) ?? NOBODY.colour,
        anchor: text.resolve(anchor),
        head: text.resolve(head),
      });
    } catch {
      // They are in no text, or say what they like.
    }
  }
  return cursors;
}

const isSame = (path: unknown, other: unknown): boolean => JSON.stringify(path) === JSON.stringify(other);

/** With `var()` in it anything passes, a `url()` too: so it is put only where nothing but a colour is taken. */
const isColour = (colour: unknown): colour is string => typeof colour === "string" && CSS.supports("color", colour);
