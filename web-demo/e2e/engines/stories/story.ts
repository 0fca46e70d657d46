/** Generates a story from a seed: user actions and browser faults in two or three tabs that edit one document. */
import { createHash } from "node:crypto";

/** Words that a page types in the background, one for each timer. It types the rest in `pagehide`. */
export interface Typing {
  words: string[];
  gapMs: number;
  /** Whether its `pagehide` listener runs before the package's. */
  capture: boolean;
}

export type Step =
  | {
      kind: "type" | "reload" | "link" | "back" | "kill tab" | "kill storage" | "kill browser";
      tab: number;
      typing: Typing;
    }
  | { kind: "save"; tab: number; word: string }
  | { kind: "open"; tab: number }
  | { kind: "leave all" };

export interface Story {
  tabs: number;
  hasRelay: boolean;
  options: { view: boolean; journal: boolean };
  steps: Step[];
}

const STEPS = 12;

/** Killing the browser is rare because a start takes seconds. */
const WEIGHTS: Record<Step["kind"], number> = {
  type: 30,
  save: 12,
  open: 10,
  reload: 22,
  link: 26,
  back: 30,
  "leave all": 6,
  "kill tab": 10,
  "kill storage": 12,
  "kill browser": 1,
};

export function generate(seed: number, canKillStorage: boolean): Story {
  const below = dice(seed);
  const tabs = 2 + below(2);
  const story: Story = {
    tabs,
    hasRelay: below(5) === 0,
    options: { view: below(4) === 0, journal: below(4) === 0 },
    steps: [],
  };
  const kinds = Object.entries(WEIGHTS).flatMap(([kind, weight]) =>
    Array<Step["kind"]>(weight).fill(kind as Step["kind"]),
  );
  /** How often each tab can go Back. */
  let depths = Array<number>(tabs).fill(0);
  let words = 0;
  const word = (tab: number): string => `<${"abc"[tab]}${++words}>`;
  const typing = (tab: number): Typing => ({
    words: Array.from({ length: [1, 3, 10, 25][below(4)]! }, () => word(tab)),
    gapMs: [0, 5, 30][below(3)]!,
    capture: below(2) === 0,
  });

  while (story.steps.length < STEPS) {
    const [kind, tab] = [kinds[below(kinds.length)]!, below(tabs)];
    if ((kind === "back" && depths[tab] === 0) || (kind === "kill storage" && !canKillStorage)) continue;
    depths = depths.map((depth, each) => {
      if (kind === "leave all" || (each === tab && kind === "link")) return depth + 1;
      if (kind === "kill browser" || (each === tab && kind === "kill tab")) return 0;
      return each === tab && kind === "back" ? depth - 1 : depth;
    });
    if (kind === "leave all") story.steps.push({ kind });
    else if (kind === "open") story.steps.push({ kind, tab });
    else if (kind === "save") story.steps.push({ kind, tab, word: word(tab) });
    else story.steps.push({ kind, tab, typing: typing(tab) });
  }
  return story;
}

export function describe(step: Step): string {
  if (!("tab" in step)) return step.kind;
  const head = `tab ${"abc"[step.tab]}: ${step.kind}`;
  if ("word" in step) return `${head} ${step.word}`;
  if (!("typing" in step)) return head;
  const { words, gapMs, capture } = step.typing;
  return `${head}, while it types ${words[0]} to ${words.at(-1)}, ${gapMs} ms apart and the rest ${capture ? "early" : "late"} in pagehide`;
}

/** Returns a generator of integers below a bound. It hashes a counter, so neighbouring seeds give unrelated stories. */
function dice(seed: number): (bound: number) => number {
  let count = 0;
  return (bound) => createHash("sha256").update(`${seed} ${count++}`).digest().readUInt32BE() % bound;
}
