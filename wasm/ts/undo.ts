import { checkedJson, checkedName } from "./check.js";
import type { Changes, RawDocument } from "./core.js";
import { Listeners } from "./emitter.js";
import { DriftwoodError } from "./error.js";
import { ContainerNode } from "./node.js";
import { opaque } from "./opaque.js";
import { isSameValue } from "./same-value.js";
import type { Session } from "./session.js";
import type { UndoManager, UndoOptions, UndoState, Unsubscribe, Value } from "./types.js";

/** Undo and redo of what was written through one handle of a document. */
export class UndoFace implements UndoManager {
  static {
    opaque(this);
  }

  readonly #number: number;
  readonly #listeners = new Listeners<[UndoState]>();
  readonly #onPop: UndoOptions["onPop"];
  readonly #forget: Unsubscribe;
  #told: UndoState | undefined;
  #open = true;
  #isTelling = false;
  /** @internal Whether `startGrouping` holds a step open. */
  isGrouping = false;
  /** The app's data as JSON, and an editor's selection. A step holds both, with a line break between them. */
  #attached = ["", ""];
  /** @internal The selection that was attached to the step last undone or redone. */
  poppedSelection = "";

  constructor(
    private readonly session: Session,
    { scope, groupMs = 500, depth = 100, onPop }: UndoOptions,
  ) {
    const handles = [scope ?? []].flat().map((container: unknown) => {
      if (container instanceof ContainerNode && container.session === session) return container.handle;
      throw new DriftwoodError("INVALID_ARGUMENT", "scope must be a container of this document");
    });
    if (scope !== undefined && handles.length === 0) throw new DriftwoodError("INVALID_ARGUMENT", "the scope is empty");
    if (!(groupMs >= 0)) throw new DriftwoodError("INVALID_ARGUMENT", "groupMs must be a non-negative number");
    if (!Number.isInteger(depth) || depth < 1) throw new DriftwoodError("INVALID_ARGUMENT", "depth must be a positive integer");
    this.#onPop = onPop;
    this.#number = session.demand((raw) => raw.undoOpen(Uint32Array.from(handles), groupMs, depth));
    session.recorders += 1;
    this.#forget = session.settled.add(() => this.#look());
  }

  get canUndo(): boolean {
    return this.#state().canUndo;
  }

  get canRedo(): boolean {
    return this.#state().canRedo;
  }

  /** Buttons may be painted once more after it was closed. */
  #state(): UndoState {
    const [canUndo, canRedo] = this.#open && !this.session.closed ? this.session.ask((raw) => raw.undoState(this.#number)) : [false, false];
    return Object.freeze({ canUndo, canRedo });
  }

  /** Tells whether there is something to undo and redo, where that changed. */
  #look(): void {
    // A listener may undo. The loop then reports the new state, after all listeners have had the one before.
    if (this.#listeners.size === 0 || this.#isTelling) return;
    this.#isTelling = true;
    try {
      for (let state = this.#state(); !isSameValue(state, this.#told); state = this.#state()) this.#listeners.call((this.#told = state));
    } finally {
      this.#isTelling = false;
    }
  }

  undo(): boolean {
    return this.#step("undo", (raw) => raw.undoUndo(this.#number));
  }

  redo(): boolean {
    return this.#step("redo", (raw) => raw.undoRedo(this.#number));
  }

  #step(type: "undo" | "redo", call: (raw: RawDocument) => [string, Changes] | undefined): boolean {
    let data: string | undefined;
    const take = (): boolean => this.session.checked(() => this.session.observers.labelled({ undo: type }, () => {
      this.session.guard?.beginReversal();
      const done = this.session.demand(call);
      if (done !== undefined) this.session.take("local", done[1]);
      return (data = done?.[0]) !== undefined;
    }));
    [...this.session.aroundUndo.values()].reduce((inner: () => boolean, around) => () => around(inner), take)();
    if (data !== undefined) {
      this.session.settle();
      const [json = "", selection = ""] = data.split("\n");
      // The engine keeps the data of this step for the next one.
      [this.#attached, this.poppedSelection] = [[json, selection], selection];
      this.#onPop?.(json === "" ? undefined : (JSON.parse(json) as Value), type);
    }
    this.#look();
    return data !== undefined;
  }

  attach(data: Value): void {
    this.#attach([checkedJson(data), this.#attached[1]!]);
  }

  /** @internal Like `attach`, without replacing the app's data. */
  attachSelection(json: string): void {
    if (json !== this.#attached[1] && this.#open && !this.session.closed) this.#attach([this.#attached[0]!, json]);
  }

  #attach(parts: string[]): void {
    this.session.demand((raw) => raw.undoAttach(this.#number, parts.join("\n")));
    this.#attached = parts;
  }

  startGrouping(): void {
    if (!this.session.closed) this.session.demand((raw) => raw.undoStart(this.#number));
    this.isGrouping = true;
  }

  stopGrouping(): void {
    // An editor says so with every click, and may be there still when the document was closed.
    if (!this.session.closed) this.session.demand((raw) => raw.undoStop(this.#number));
    this.isGrouping = false;
  }

  /** @internal Makes the next write join the open step, however late it comes. */
  extendGroup(): void {
    if (!this.session.closed) this.session.demand((raw) => raw.undoExtend(this.#number));
  }

  clear(): void {
    this.session.demand((raw) => raw.undoClear(this.#number));
    this.#look();
  }

  on(event: "change", fn: (state: UndoState) => void): Unsubscribe {
    checkedName(event, ["change"], "an event");
    if (this.#listeners.size === 0) this.#told = this.#state();
    return this.#listeners.add(fn);
  }

  close(): void {
    if (!this.#open) return;
    this.#open = false;
    this.session.recorders -= 1;
    this.#forget();
    this.session.ask((raw) => raw.undoClose(this.#number));
  }
}
