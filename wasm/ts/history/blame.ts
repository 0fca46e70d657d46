/** Joins the replica IDs and sequence numbers of a text's characters with the relay's record of authors. */
import type { TextNode } from "../text.js";
import type { AuthorRange } from "./types.js";

/** The author of the sequence numbers from `first` to `last`, inclusive. */
type Credit = readonly [first: number, last: number, user: string | null, verified: boolean];

/** The credits of each replica ID, in ascending order. */
export type Authors = Readonly<Record<string, readonly Credit[]>>;

type Run = [utf16Length: number, replica: string, firstSeq: number, characters: number, time: number];
const RUN_FIELDS = 5;

export function blameText(text: TextNode, authors: Authors): readonly AuthorRange[] {
  const runs = text.session.ask((raw) => raw.textDots(text.handle));
  const content = text.toString();
  const ranges: { -readonly [K in keyof AuthorRange]: AuthorRange[K] }[] = [];
  let offset = 0;
  for (let i = 0; i < runs.length; i += RUN_FIELDS) {
    const [utf16Length, replica, firstSeq, characters, time] = runs.slice(i, i + RUN_FIELDS) as Run;
    const endSeq = firstSeq + characters;
    for (let seq = firstSeq; seq < endSeq;) {
      const next = authors[replica]?.find(([, last]) => last >= seq);
      const credit = next !== undefined && next[0] <= seq ? next : undefined;
      const count = Math.min(endSeq, credit ? credit[1] + 1 : (next?.[0] ?? endSeq)) - seq;
      const end = utf16Length === characters ? offset + count : skipCharacters(content, offset, count);
      const [user, verified] = [credit?.[2] ?? undefined, credit?.[3] ?? false];
      const previous = ranges.at(-1);
      if (previous && previous.user === user && previous.verified === verified && previous.time === time)
        previous.end = end;
      else ranges.push({ start: offset, end, user, verified, time });
      [offset, seq] = [end, seq + count];
    }
  }
  return Object.freeze(ranges.map((range) => Object.freeze(range)));
}

/** The offset `count` Unicode scalar values after `offset`. */
function skipCharacters(content: string, offset: number, count: number): number {
  for (let i = 0; i < count; i++) offset += content.codePointAt(offset)! > 0xffff ? 2 : 1;
  return offset;
}
