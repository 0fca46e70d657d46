// Checked by `tsc`, not run: what a user writes must have the types a user expects.
import { destroy, list, onSaving, open, workspace, DriftwoodError } from "driftwood-sync";
import type {
  Conflict, Doc, DocCounter, DocList, DocMap, DocSet, DocText, Item, ListPatch, MapSnapshot, OpenOptions, Schema, Status, TextPatch, TreeSnapshot, Value,
} from "driftwood-sync";

/** Holds only when both types are the same. */
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
const same = <A, B>(_: Same<A, B>) => undefined;

export async function examples(): Promise<void> {
  const doc = await open("notes", { relay: "ws://localhost:4455", presence: { name: "Ada" } });
  same<typeof doc, Doc>(true);

  await doc.map("todos").set("a", { title: "Milk", tags: ["x"], at: 5n, raw: new Uint8Array() }).saved("relay");
  const due = doc.counter("due").value || undefined;
  doc.map("todos").set("b", { title: "Tea", due });
  // @ts-expect-error functions cannot be stored
  doc.map("todos").set("a", () => 1);
  // @ts-expect-error there are three levels
  await doc.saved("everywhere");

  const item = doc.map("todos").get("a");
  same<typeof item, Item | undefined>(true);
  const title = doc.map("meta").get<string>("title");
  same<typeof title, string | undefined>(true);
  const child = doc.list("todos").insertMap(0);
  same<typeof child, DocMap>(true);

  const stop = doc.map("todos").subscribe((snapshot, change) => {
    same<typeof snapshot, MapSnapshot>(true);
    same<typeof change.keys, ReadonlySet<string>>(true);
    // @ts-expect-error snapshots are read-only
    snapshot["a"] = 1;
  });
  stop();
  doc.text("body").subscribe((text, { patches, origin }) => {
    same<typeof text, string>(true);
    same<typeof patches, readonly TextPatch[]>(true);
    same<typeof origin, "local" | "remote">(true);
  });
  doc.list("todos").subscribe((_, { patches }) => same<typeof patches, readonly ListPatch[]>(true));
  doc.set("tags").subscribe((values) => same<typeof values, readonly Value[]>(true));
  doc.counter("likes").subscribe((n) => same<typeof n, number>(true));

  const id = doc.tree("outline").create(null, 0);
  same<typeof id, string>(true);
  doc.tree("outline").subscribe((nodes, { nodes: changed }) => {
    same<typeof nodes, TreeSnapshot>(true);
    same<typeof changed, ReadonlySet<string>>(true);
  });
  await doc.tree("outline").move(id, null).saved("local");
  // @ts-expect-error where it goes must be said
  doc.tree("outline").move(id);
  await doc.list("todos").move(0, 1).saved();
  doc.text("body").mark({ start: 0, end: 1 }, "bold", true, { expand: "both" });
  doc.text("body").mark(0, 1, "bold", true);
  // @ts-expect-error an embed is an object
  doc.text("body").embed(0, "image");
  // What Quill gives and takes.
  type Op = { insert?: string | Record<string, unknown>; delete?: number; retain?: number | Record<string, unknown>; attributes?: { [name: string]: unknown } };
  const ops: Op[] = doc.text("body").toDelta();
  doc.text("body").applyDelta(ops);
  doc.text("body").applyDelta([{ retain: 1, attributes: { bold: null } }, { insert: { image: "x" } }, { delete: 1 }]);
  doc.text("body").applyDelta(doc.text("body").toDelta());
  const conflicts = doc.map("meta").conflicts("title");
  same<typeof conflicts, Conflict[]>(true);
  doc.seed("welcome", (seed) => { seed.text("body").insert(0, "x"); });
  // @ts-expect-error a seed has no storage of its own
  doc.seed("welcome", (seed) => { void seed.saved(); });
  const undo = doc.undoManager({ scope: doc.text("body"), groupMs: 300, onPop: (data) => data });
  undo.on("change", ({ canUndo }) => same<typeof canUndo, boolean>(true));
  for (const { differences } of doc.changesSince(doc.version()).containers) {
    for (const difference of differences) if (difference.type === "count") same<typeof difference.time, number>(true);
  }

  doc.on("status", (status) => same<typeof status, Status>(true));
  doc.on("storage", ({ code }) => code === "STORAGE_FULL");
  doc.on("error", (error) => error.code.startsWith("LIMIT"));
  // @ts-expect-error there is no such event
  doc.on("nothing", () => undefined);

  const result = doc.transact(() => 5);
  same<typeof result, number>(true);
  const names = await list();
  await Promise.resolve("signed in").then(list);
  same<typeof names, string[]>(true);
  await destroy("notes").catch((error: unknown) => error instanceof DriftwoodError && error.code);
}

/** Who says what is in a document is told of slips. */
export async function declared(): Promise<void> {
  interface Todo { title: string; done?: boolean; tags: string[] }
  type Layer = { name: string };
  type Notes = {
    todos: Record<string, Todo>;
    blocks: { kind: "p" | "h1"; text: string }[];
    body: string;
    seen: number;
    layers: TreeSnapshot<Layer>;
  };
  const doc = await open<Notes, { name: string; caret?: string }>("notes", { presence: { name: "Ada" } });
  // @ts-expect-error people say another thing about themselves
  await open<Notes, { name: string }>("notes", { presence: { nmae: "Ada" } });
  const todo = doc.map("todos").map("a");
  same<typeof todo, DocMap<Todo>>(true);
  todo.set("title", "Milk");
  todo.list("tags").push("x");
  todo.delete("done");
  // @ts-expect-error a title is a string
  todo.set("title", 1);
  // @ts-expect-error there is no such key
  todo.set("titel", "Milk");
  // @ts-expect-error there is no such root
  doc.map("todo");
  // @ts-expect-error a list is no map
  doc.map("blocks");
  // @ts-expect-error todos are no text
  doc.text("todos");
  // @ts-expect-error a title is no counter
  todo.counter("title");
  doc.map("todos").set("b", { title: "Tea", tags: [] });
  const titles: string[] = Object.values(doc.map("todos").toJSON()).map(({ title }) => title);
  const block = doc.list("blocks").insertMap(0);
  block.set("kind", "h1");
  block.text("text").insert(0, titles.join());
  same<ReturnType<typeof block.toJSON>["kind"], "p" | "h1">(true);
  doc.tree("layers").data(doc.tree("layers").create()).set("name", "Sky");
  doc.list("blocks").subscribe((blocks) => blocks.map(({ text }) => text.length));
  doc.subscribe(({ blocks }) => same<typeof blocks, Notes["blocks"] | undefined>(true));
  for (const { name, caret } of doc.presence.others.values()) doc.text("body").resolve(caret ?? name);
  doc.on("presence", (others) => same<typeof others, ReadonlyMap<string, { name: string; caret?: string }>>(true));
  doc.seed("first", (seed) => seed.list("blocks").push({ kind: "p", text: "Hi" }));
  doc.undoManager({ scope: [doc.map("todos"), doc.text("body")] });
  doc.erase(todo);
  onSaving(doc, (state) => same<typeof state, "saved" | "saving" | "offline" | "refused">(true));
  // Whoever takes any document takes this one.
  const name = ({ name }: Doc<any>) => name;
  name(doc);
}

/** A schema gives the document's type, and `get` follows it. */
export async function inferred(options: OpenOptions): Promise<void> {
  interface Author { name: string }
  type Meta = { title: string; state: "open" | "done"; votes: number; pinned?: boolean; labels: string[]; author: Author };
  const schema = undefined as unknown as Schema<{ meta: Meta }>;
  const doc = await open("issue", { schema, schemaVersion: 2 });
  same<typeof doc, Doc<{ meta: Meta }>>(true);
  const issues = await workspace("issues/", { schema, summarize: ({ meta }) => meta?.state });
  same<ReturnType<typeof issues.summaries>, ReadonlyMap<string, Meta["state"] | undefined>>(true);

  const meta = doc.map("meta");
  const [title, state, votes] = [meta.get("title"), meta.get("state"), meta.get("votes")];
  const pinned = meta.get("pinned");
  const labels = meta.get("labels");
  same<typeof title, string | DocText | undefined>(true);
  same<typeof state, "open" | "done" | undefined>(true);
  same<typeof votes, number | DocCounter | undefined>(true);
  same<typeof pinned, boolean | undefined>(true);
  same<typeof labels, string[] | DocList<string> | DocSet<string> | undefined>(true);

  // Each of these compiled when `get` returned any item.
  const explicit = meta.get<string>("title");
  same<typeof explicit, string | undefined>(true);
  const annotated: string | undefined = meta.get("title");
  const withDefault: number = meta.get("votes") ?? 0;
  const author = meta.get("author");
  const items: (Item | undefined)[] = [title, labels, author, annotated, withDefault, meta.get("author")];
  (meta.get("title") as DocText).insert(items.length, "!");
  const anyMap: DocMap<any> = meta;
  meta.assign({ author: {}, pinned: undefined });
  // @ts-expect-error A field keeps its type.
  meta.assign({ author: { name: 1 } });
  // @ts-expect-error `replace` needs every required field.
  meta.replace({ title: "Trip" });
  const unknownItem = anyMap.get("title");
  same<typeof unknownItem, Item | undefined>(true);
  const untyped: DocMap = undefined as unknown as DocMap<{ [key: string]: Value }>;
  const generic = <T>(map: DocMap<T>, key: keyof T & string): Item | undefined => map.get(key);
  generic(untyped, "title");
  const wrapper = <I extends Item>(key: string): I | undefined => untyped.get<I>(key) ?? untyped.get(key);
  wrapper("title");
  await open<{ meta: Meta }>("issue", options as Parameters<typeof open>[1]);
  same<Awaited<ReturnType<typeof plain>>, Doc>(true);
  const plain = () => open("issue", options);
  await open<{ meta: Meta }>("issue", options);
}
