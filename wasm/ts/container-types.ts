/** The public types of what a document is made of: maps, lists, texts, sets, counters and trees. */
import type { AssignOptions, InsertMapsOptions, Observer } from "./observe-types.js";
import type { AsElement, AsMap, AsNode, Key, KeyOf, Patch } from "./shape.js";
import type { Blame, DeltaInsert, DeltaOp, Expand, Range, Side } from "./text-types.js";
import type {
  Change, Conflict, ListChange, ListSnapshot, MapChange, MapSnapshot, TextChange, TreeChange, TreeSnapshot, Unsubscribe, Value, Write,
} from "./types.js";

/** Any container. */
export type Container = DocMap<any> | DocList<any> | DocText | DocSet<any> | DocCounter | DocTree<any>;

/** What a place in a map or a list shows: a plain value, or a handle of the container there. */
export type Item = Value | Container;

/** The result of `get` for a key of type `V`. It is any item if the map's type does not say more. */
type ItemAt<V> = Value extends V ? Item : Extract<ItemOf<Exclude<V, undefined>>, Item>;

/** An `interface` is not assignable to {@link Value}, but the result of `get` must be. */
type Stored<V> = V extends Value ? V : V & { readonly [key: string]: Value | undefined };

/** A value of type `V`, or a container whose snapshot can have that type. */
type ItemOf<V> =
  V extends string ? (string extends V ? V | DocText : V)
  : V extends number ? (number extends V ? V | DocCounter : V)
  : V extends null | boolean | bigint | Uint8Array ? V
  : V extends TreeSnapshot<infer Data> ? Stored<V> | DocTree<Data> | DocList<V[number]>
  : V extends readonly (infer Element)[] ? Stored<V> | DocList<Element> | DocSet<Element>
  : Stored<V> | DocMap<V>;

/**
 * Every subscriber is called once per transaction (a write outside `transact` is a transaction of its own) before the
 * write returns, and once per task for what arrives from elsewhere; what is imported in the midst of a transaction is told
 * apart from what was written before and after. It is not called at once, and told only of what comes after it subscribed: read
 * the present state with `toJSON()`. `toJSON()` returns the same object until something in it changes, as React's
 * `useSyncExternalStore` wants.
 */
interface Observable<Snapshot, C extends Change> {
  /** The plain, frozen present state. */
  toJSON(): Snapshot;
  /**
   * Calls `fn` after every change here or inside, until the returned function is called. Its snapshot is what the change led to.
   * Should another subscriber have written since, `toJSON()` is ahead of it, and `fn` is called again.
   */
  subscribe(fn: (snapshot: Snapshot, change: C) => void): Unsubscribe;
  /**
   * Calls `observer` with the changes here or inside, down to the field, until the returned function is called. It builds no
   * snapshot, so its cost depends on what changed and not on the container's size.
   */
  observe(observer: Observer): Unsubscribe;
  /** Where it is now, as changes say it: names, keys, ids of nodes and list positions. */
  path(): (string | number)[];
}

/**
 * Makes child containers: named by key (map) or by element (list), so that creating one twice is creating one. Where a plain
 * value is, a container reads as empty, and writing to it throws `WRONG_KIND`: `delete` or `get` the value first.
 */
export interface DocMap<T = MapSnapshot> extends Observable<T, MapChange> {
  readonly kind: "map";
  /** How many keys there are. */
  readonly size: number;
  /** Writes `key`. A write removes the concurrent writes it has seen. */
  set<K extends Key<T>>(key: K, value: Exclude<T[K], undefined>): Write;
  /**
   * Merges `fields` into the map in one transaction, and writes only the keys that differ. Omitted keys stay, at every depth, and
   * `undefined` deletes a key. A child container that can hold its new value is edited in place. If a key or value is invalid,
   * nothing is written.
   */
  assign(fields: Patch<T>, options?: AssignOptions): Write;
  /** Like {@link assign}, but makes the map equal to `fields`. It deletes omitted keys, including those that a newer release of your app wrote. */
  replace(fields: T, options?: AssignOptions): Write;
  /** Like `map(key)` and its siblings, but creates the container at once. Other replicas then see it while it is empty. */
  create<K extends KeyOf<T, object, readonly unknown[]>>(key: K, kind: "map"): DocMap<AsMap<T[K]>>;
  create<K extends KeyOf<T, readonly unknown[]>>(key: K, kind: "list"): DocList<AsElement<T[K]>>;
  create(key: KeyOf<T, string>, kind: "text"): DocText;
  create<K extends KeyOf<T, readonly unknown[]>>(key: K, kind: "set"): DocSet<AsElement<T[K]>>;
  create(key: KeyOf<T, number>, kind: "counter"): DocCounter;
  create<K extends KeyOf<T, TreeSnapshot<any>>>(key: K, kind: "tree"): DocTree<AsNode<T[K]>>;
  /** Removes `key` with everything in it; what others write inside concurrently is hidden until an undo. */
  delete(key: Key<T>): Write;
  /** Deletes `key` for good; see {@link Doc.erase}. */
  erase(key: Key<T>): Write;
  /**
   * What `key` shows: a value, a handle where a container is, `undefined` where nothing is. In a typed document the result is the key's
   * type or a container that shows it, such as `string | DocText`. A type argument overrides that: `get<string>("title")`.
   */
  // This signature requires two type arguments, so a call with one selects the next.
  get<K extends Key<T>, V extends T[K], I extends Item = ItemAt<V>>(key: K): I | undefined;
  get<I extends Item = Item>(key: Key<T>): I | undefined;
  has(key: Key<T>): boolean;
  /** The keys, in the order of their code points. */
  keys(): string[];
  entries(): [string, Item][];
  /**
   * The values and containers written concurrently to `key`, the shown one first; fewer than two means no conflict.
   *
   * ```js
   * for (const { value, time } of doc.map("meta").conflicts("title")) offer(value, new Date(time));
   * doc.map("meta").set("title", chosen); // settles it
   * ```
   */
  conflicts<K extends Key<T>>(key: K): Conflict<Exclude<T[K], undefined>>[];
  map<K extends KeyOf<T, object, readonly unknown[]>>(key: K): DocMap<AsMap<T[K]>>;
  list<K extends KeyOf<T, readonly unknown[]>>(key: K): DocList<AsElement<T[K]>>;
  text(key: KeyOf<T, string>): DocText;
  /** The set at `key` (`set` is the write). */
  setOf<K extends KeyOf<T, readonly unknown[]>>(key: K): DocSet<AsElement<T[K]>>;
  counter(key: KeyOf<T, number>): DocCounter;
  tree<K extends KeyOf<T, TreeSnapshot<any>>>(key: K): DocTree<AsNode<T[K]>>;
}

/** A list: concurrent insertions all stay, and runs typed at one place do not mix. */
export interface DocList<T = Value> extends Observable<ListSnapshot<T>, ListChange> {
  readonly kind: "list";
  readonly length: number;
  /** Inserts `values` before index `index`. */
  insert(index: number, ...values: T[]): Write;
  push(...values: T[]): Write;
  /** Removes `count` elements (1 if not given) from `index` on. */
  delete(index: number, count?: number): Write;
  /** Deletes for good; see {@link Doc.erase}. */
  erase(index: number, count?: number): Write;
  /**
   * Moves the element at `from` so that it is at index `to` afterwards. Two who move one element at the same time
   * have moved it once; what others edit inside of it stays.
   *
   * ```js
   * list.push("a", "b", "c");
   * list.move(0, 2); // ["b", "c", "a"]
   * ```
   */
  move(from: number, to: number): Write;
  /**
   * A cursor before index `at`: a short string that stays beside the element left (or `"right"`) of it while others
   * edit, and goes with it when it is moved.
   */
  cursor(at: number, side?: Side): string;
  /** Before which index a cursor is now: in the gap that its element left, if that was deleted. */
  resolve(cursor: string): number;
  /** The element at `index`: a value, a handle where a container is, `undefined` beyond the end. */
  get<I extends Item = Item>(index: number): I | undefined;
  /** Inserts an empty container before `index` and returns its handle. */
  insertMap(index: number): DocMap<AsMap<T>>;
  /** Inserts a map with the fields of each record before `index`. If one record is invalid, it inserts none. */
  insertMaps(index: number, records: readonly AsMap<T>[], options?: InsertMapsOptions): Write;
  insertList(index: number): DocList<AsElement<T>>;
  insertText(index: number): DocText;
  insertSet(index: number): DocSet<AsElement<T>>;
  insertCounter(index: number): DocCounter;
  insertTree(index: number): DocTree<AsNode<T>>;
  /**
   * The container at `index`. The handle stays with the element when others insert or remove around it. Throws
   * `OUT_OF_RANGE` beyond the end.
   */
  map(index: number): DocMap<AsMap<T>>;
  list(index: number): DocList<AsElement<T>>;
  text(index: number): DocText;
  setOf(index: number): DocSet<AsElement<T>>;
  counter(index: number): DocCounter;
  tree(index: number): DocTree<AsNode<T>>;
}

/**
 * A text for many hands, with marks on its parts. Offsets and lengths count UTF-16 code units; half a surrogate pair
 * is refused. The string has U+FFFC where an embed is.
 */
export interface DocText extends Observable<string, TextChange> {
  readonly kind: "text";
  readonly length: number;
  insert(at: number, text: string): Write;
  delete(at: number, count: number): Write;
  /** Deletes for good; see {@link Doc.erase}. */
  erase(at: number, count: number): Write;
  /** Deletes `count` code units at `at` and inserts `text` there. */
  replace(at: number, count: number, text: string): Write;
  /**
   * Sets the whole text, changing only what differs. Marks, cursors and concurrent edits between two changes survive.
   * The comparison has a fixed budget; a region too scrambled to compare within it is replaced whole.
   *
   * ```js
   * text.update(text.toString().replaceAll("colour", "color"));
   * ```
   */
  update(text: string): Write;
  /**
   * Marks a range: bold, a link, a comment. What is typed in it later takes part, and what is typed at its end too,
   * unless `expand` says otherwise; if nothing is said, links and comments (`link`, `comment`, `comment:7`) do not grow, nor does what
   * editors say of a line at its end (`header`, `list`, `block`).
   *
   * ```js
   * text.insert(0, "Hello world");
   * text.mark({ start: 0, end: 5 }, "bold", true);
   * text.mark(6, 11, "link", "https://example.org", { expand: "none" });
   * ```
   */
  mark(range: Range, name: string, value: Value, options?: { expand?: Expand }): Write;
  mark(start: number, end: number, name: string, value: Value, options?: { expand?: Expand }): Write;
  /** Takes a mark away from a range. */
  unmark(range: Range, name: string): Write;
  unmark(start: number, end: number, name: string): Write;
  /** Inserts an embed, an image say, as one character: `text.embed(0, { image: "a.png" })`. */
  embed(at: number, value: { readonly [key: string]: Value }): Write;
  /**
   * The text with its marks and embeds as the inserts of a Quill delta; frozen, and the same until it changes. Or the part from offset
   * `start` up to `end`, which costs little more than what is in it.
   */
  toDelta(start?: number, end?: number): DeltaInsert[];
  /**
   * Carries out a Quill delta, whole or not at all: an error says which operation is wrong. Inserted text has exactly
   * the attributes given, whatever marks around it would take in; `null` takes an attribute away.
   *
   * ```js
   * text.applyDelta([{ retain: 6 }, { delete: 5 }, { insert: "Ada", attributes: { bold: true } }]);
   * ```
   *
   * What Quill shows always ends in a line break, which has the format of the last line. The text needs it too, from the
   * start; as a seed it comes once, however many copies write it:
   *
   * ```js
   * doc.seed("body", (seed) => seed.text("body").insert(0, "\n"));
   * quill.setContents(text.toDelta());
   * quill.on("text-change", (delta, _, source) => { if (source === "user") text.applyDelta(delta.ops); });
   * text.subscribe(() => quill.updateContents(quill.getContents().diff(new Delta(text.toDelta()))));
   * ```
   */
  applyDelta(ops: readonly DeltaOp[]): Write;
  /**
   * A cursor at offset `at`: a short string that stays beside the character left (or `"right"`) of it while others
   * edit. It can be stored and sent:
   *
   * ```js
   * doc.presence.set({ name: "Ada", caret: text.cursor(offset) });
   * for (const { caret } of doc.presence.others.values()) draw(text.resolve(caret));
   * ```
   */
  cursor(at: number, side?: Side): string;
  /** Where a cursor is now: in the gap that its character left, if that was deleted. */
  resolve(cursor: string): number;
  /**
   * Who wrote a range (all, if not given) and when, in order.
   *
   * ```js
   * for (const { start, end, replica, time } of text.blame()) colour(start, end, replica);
   * ```
   */
  blame(start?: number, end?: number): Blame[];
  toString(): string;
}

/** A set of values: adding wins over removing at the same time. */
export interface DocSet<T = Value> extends Observable<readonly T[], Change> {
  readonly kind: "set";
  readonly size: number;
  add(value: T): Write;
  delete(value: T): Write;
  /** Deletes for good; see {@link Doc.erase}. */
  erase(value: T): Write;
  has(value: T): boolean;
  values(): readonly T[];
}

/** A counter that many can add to at once. */
export interface DocCounter extends Observable<number, Change> {
  readonly kind: "counter";
  readonly value: number;
  /** Adds `n` (a whole number, 1 if not given; negative to subtract). */
  add(n?: number): Write;
}

/**
 * Nodes under nodes, in an order, each with data: outlines, files, layers. Nodes are named by ids, which are opaque
 * strings and stay the same wherever a node is moved.
 *
 * ```js
 * const outline = doc.tree("outline");
 * const trip = outline.create();
 * outline.data(trip).set("title", "Trip");
 * const tent = outline.create(trip);
 * outline.move(tent, null, 0); // to the top, before `trip`
 * ```
 */
export interface DocTree<T = MapSnapshot> extends Observable<TreeSnapshot<T>, TreeChange> {
  readonly kind: "tree";
  /** Makes a node: the child at `index` (the last, if not given) of `parent` (the top, if not given). Returns its id. */
  create(parent?: string | null, index?: number): string;
  /**
   * Moves a node with all under it, so that it is at `index` (the last, if not given) of the children of `parent`
   * (`null`: at the top). Of concurrent moves the last one counts. Throws `CYCLE` where it would be under itself.
   */
  move(id: string, parent: string | null, index?: number): Write;
  /**
   * Deletes a node with its data and all under it. What others write in its data at the same time is hidden until an undo. A child
   * that they add moves to the top.
   */
  delete(id: string): Write;
  /** Deletes for good; see {@link Doc.erase}. */
  erase(id: string): Write;
  /** The ids of the nodes under one, or at the top, in order. */
  children(parent?: string | null): string[];
  /** What a node is under: `null` at the top, `undefined` for a node that is not there. */
  parent(id: string): string | null | undefined;
  has(id: string): boolean;
  /** The data of a node. */
  data(id: string): DocMap<T>;
}
