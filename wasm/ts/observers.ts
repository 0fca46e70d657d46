/**
 * The observers of one document. The module collects the changes, and reads their values when they are taken. They are therefore
 * taken before any edit with another origin or label, and queued until the outermost transaction ends.
 */
import { checkedFunction } from "./check.js";
import type { Handle, RawDocument } from "./core.js";
import { Listeners } from "./emitter.js";
import { isHiddenRoot } from "./hidden-roots.js";
import type { Session } from "./session.js";
import { readValues } from "./snapshot.js";
import type { ObservedChange, Observer, ObserverEvent, Origin, Unsubscribe } from "./types.js";

/** Stands for the document where a container has its handle. */
const DOCUMENT = -1;

/** The numbers of `Type` in `observation/writer.rs`. */
const enum Type {
  End,
  Set,
  Delete,
  Splice,
  Text,
  Marks,
  Move,
}

/** The values that the module has written. Their position tells their type. */
interface Values {
  value(): never;
}

type Label = Pick<ObserverEvent, "tag" | "undo">;

const UNLABELLED: Label = { tag: undefined, undo: undefined };

export class Observers {
  readonly #listeners = new Map<Handle, Listeners<[ObserverEvent]>>();
  #calls: (() => void)[] = [];
  #label = UNLABELLED;
  /** The origin of the changes that the module holds, if it holds any. */
  #origin: Origin | undefined;

  constructor(private readonly session: Session) {}

  get isDue(): boolean {
    return this.#origin !== undefined || this.#calls.length > 0;
  }

  has(target: Handle): boolean {
    return this.#listeners.has(target);
  }

  add(target: Handle | undefined, observer: Observer): Unsubscribe {
    checkedFunction(observer);
    // A new observer must not get the changes that came before it.
    this.#collect();
    const key = target ?? DOCUMENT;
    const listeners = this.#listeners.get(key) ?? new Listeners();
    if (listeners.size === 0) this.session.ask((raw) => raw.observe(target, true));
    this.#listeners.set(key, listeners);
    const remove = listeners.add(observer);
    return () => {
      remove();
      if (listeners.size > 0 || this.#listeners.get(key) !== listeners) return;
      this.#listeners.delete(key);
      this.session.askState((raw) => raw.observe(target, false));
    };
  }

  /** Call this before a change is made. */
  prepare(origin: Origin): void {
    if (this.#origin !== origin) this.#collect();
  }

  /** Call this after a change was made. It may run inside the module. */
  touch(origin: Origin): void {
    // The module can apply this tab's restore right after remote changes. A binding that skips local changes must see those.
    if (this.#listeners.size > 0 && this.#origin !== "remote") this.#origin = origin;
  }

  /** Runs `edit`, and reports its changes apart from all others, with this label. */
  labelled<T>(label: Partial<Label>, edit: () => T): T {
    const outer = this.#label;
    this.#collect();
    this.#label = { ...outer, ...label };
    try {
      return edit();
    } finally {
      try {
        this.#collect();
      } finally {
        this.#label = outer;
      }
    }
  }

  /** Returns the function that drops the calls for all later changes, once the module has rolled those back. */
  savepoint(): () => void {
    const [count, origin] = [this.#calls.length, this.#origin];
    return () => {
      this.#calls.length = count;
      this.#origin = origin;
    };
  }

  /** Returns the calls that report all changes so far. */
  take(): (() => void)[] {
    this.#collect();
    const calls = this.#calls;
    this.#calls = [];
    return calls;
  }

  #collect(): void {
    const origin = this.#origin;
    if (origin === undefined) return;
    const reader = readValues(this.session.ask(takeObserved)) as Values;
    this.#origin = undefined;
    const { tag, undo } = origin === "local" ? this.#label : UNLABELLED;
    for (let targets: number = reader.value(); targets > 0; targets--) {
      const target: Handle = reader.value();
      const changes: ObservedChange[] = [];
      for (let type: Type = reader.value(); type !== Type.End; type = reader.value()) {
        const change = readChange(type, reader);
        if (target !== DOCUMENT || !isHiddenRoot(change.path[0])) changes.push(Object.freeze(change));
      }
      const listeners = this.#listeners.get(target);
      if (listeners && changes.length > 0)
        this.#calls.push(listeners.later(Object.freeze({ origin, tag, undo, changes: Object.freeze(changes) })));
    }
  }
}

const takeObserved = (raw: RawDocument): number => raw.takeObserved();

function readChange(type: Exclude<Type, Type.End>, reader: Values): ObservedChange {
  const path: ObservedChange["path"] = reader.value();
  switch (type) {
    case Type.Set:
      return { type: "set", path, value: reader.value() };
    case Type.Delete:
      return { type: "delete", path };
    case Type.Splice:
      return { type: "splice", path, at: reader.value(), deleted: reader.value(), inserted: reader.value() };
    case Type.Text:
      return { type: "text", path, at: reader.value(), deleted: reader.value(), inserted: reader.value() };
    case Type.Marks:
      return { type: "marks", path, start: reader.value(), end: reader.value() };
    case Type.Move:
      return { type: "move", path, parent: reader.value(), after: reader.value() };
  }
}
