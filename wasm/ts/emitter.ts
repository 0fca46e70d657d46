import { checkedFunction } from "./check.js";
import { reportUncaught } from "./error.js";

/** Counts the functions in some {@link Listeners}. */
export interface Audience {
  size: number;
  /** How many ever came. */
  came: number;
}

/** Something that happened, and how many had ever come by then. */
export interface Dated {
  readonly at: number;
}

/** What a listener is told: one thing, or two. */
type Told = [first: unknown, second?: unknown];

interface Entry {
  readonly call: (...args: Told) => void;
  /** Which of the audience it was. */
  readonly came: number;
  ended: boolean;
}

/** Functions to call, each on its own: one that throws does not keep the others from being called. */
export class Listeners<Args extends Told> {
  /** Another one for each change: whoever goes through it goes on with the one that was. */
  #entries: readonly Entry[] = [];

  constructor(private readonly audience: Audience = { size: 0, came: 0 }) {}

  get size(): number {
    return this.#entries.length;
  }

  /** Adds one. The same function added twice is called twice. */
  add(call: (...args: Args) => void): () => void {
    const entry: Entry = { call: checkedFunction(call) as Entry["call"], came: (this.audience.came += 1), ended: false };
    this.#entries = [...this.#entries, entry];
    this.audience.size += 1;
    return () => {
      if (entry.ended) return;
      entry.ended = true;
      this.#entries = this.#entries.filter((other) => other !== entry);
      this.audience.size -= 1;
    };
  }

  /** Calls those who are told one thing. That may be the delta of a keystroke, so there is no list of arguments, and no iterator. */
  call<Event>(this: Listeners<[Event]>, event: Event): void {
    const entries = this.#entries;
    for (let i = 0; i < entries.length; i++) tell(entries[i] as Entry, event);
  }

  /** Returns a function that passes the event to the current listeners, except those that are removed by then. */
  later<Event>(this: Listeners<[Event]>, event: Event): () => void {
    const entries = this.#entries;
    return () => { for (const entry of entries) tell(entry, event); };
  }

  /** What calls those who are here now, and tells them what happened: who came in the midst of it only what came after. */
  ready<T extends Dated>(news: T[], args: (news: T[]) => Args): (() => void)[] {
    const all = args(news);
    const first = news.reduce((least, { at }) => Math.min(least, at), Infinity);
    return this.#entries.map((entry) => {
      const later = entry.came <= first ? news : news.filter(({ at }) => at >= entry.came);
      const told = later.length === news.length ? all : later.length > 0 && args(later);
      return () => { if (told) tell(entry, told[0], told[1]); };
    });
  }
}

function tell(entry: Entry, first: unknown, second?: unknown): void {
  // One of those before may have ended this subscription.
  if (entry.ended) return;
  try {
    if (second === undefined) entry.call(first);
    else entry.call(first, second);
  } catch (error) {
    reportUncaught(error);
  }
}
