// A notes app on the npm package, for Node and browsers. `client/tests/programs/story_device.rs` has the same commands.

/**
 * @typedef {object} Report What a device holds and claims. Making it opens no document.
 * @property {string[]} listed The names in the workspace.
 * @property {Record<string, string>} stored The text of each local copy.
 * @property {Record<string, string>} open The text of each open note.
 * @property {string[]} saved The notes whose status says that the relay has their edits and files.
 * @property {string[]} [unsent] The result of `unsent()`, which only the npm package has.
 * @property {number} unsentCount The workspace's count of unsent notes.
 * @property {boolean} isSynced The workspace's status.
 * @property {string} detail The whole status, for failure messages.
 */
/**
 * @typedef {object} Status The workspace as an app shows it. Making it reads no document.
 * @property {string} state `connecting`, `online`, `offline` or `refused`.
 * @property {boolean} isSynced
 * @property {string[]} listed
 * @property {number} documentCount
 * @property {number} storedCount
 * @property {number} unsentCount
 * @property {Record<string, string>} refused The error code of each refused note.
 * @property {Record<string, string>} [summaries] The text of each summary. Only the npm package has summaries.
 * @property {string[]} deleted The sorted names that the workspace has announced as deleted since `start`.
 * @property {string[]} restored The same for restored names.
 * @property {boolean} hasStorageFailed Whether an event has reported a failed write since `start`.
 */
/** @typedef {{ code: string, message: string }} Failure */
/** @typedef {{ id?: number, value?: unknown, error?: Failure }} Reply Without `id`, it reports an error event. */
/** @typedef {typeof import("../../../wasm/dist/index.js") & typeof import("../../../wasm/dist/attachments.js")} Package */

/**
 * Returns a function that runs one request and replies to it.
 * @param {Package} driftwood @param {(folder: string) => object | undefined} storageIn @param {(reply: Reply) => void} send
 * @returns {(request: { id: number, op: string }) => void}
 */
export function createApp(driftwood, storageIn, send) {
  /** @type {Awaited<ReturnType<Package["workspace"]>>} */
  let notes;
  /** @type {Map<string, Awaited<ReturnType<Package["open"]>>>} */
  const open = new Map();
  /** The latest token of each user. A client can outlive its user's sign-out, while a call still holds a note. */
  const tokens = new Map();
  let account = {};
  /** @type {import("../../../wasm/dist/index.js").WorkspaceChange[]} */
  let changes = [];
  let hasStorageFailed = false;

  const describe = (/** @type {Failure} */ { code, message }) => ({ code: String(code), message });
  const reportError = (/** @type {Failure} */ error) => send({ error: describe(error) });

  /** @param {string} name */
  async function openNote(name) {
    const doc = await notes.open(name);
    doc.on("error", reportError);
    doc.on("storage", ({ code }) => (hasStorageFailed ||= code === "STORAGE_FAILED" || code === "STORAGE_FULL"));
    return doc;
  }

  /** Uses the open note, or opens it for this call. @template T @param {string} name @param {(doc: Awaited<ReturnType<typeof openNote>>) => Promise<T>} use */
  async function withNote(name, use) {
    if (open.has(name)) return use(open.get(name));
    const doc = await openNote(name);
    try {
      return await use(doc);
    } finally {
      await doc.close();
    }
  }

  /** Stands in for the workspace. One open document keeps the client connected. @param {object} options */
  async function singleDocuments(options) {
    const home = await driftwood.open("notes/home", options);
    return { open: (name) => driftwood.open(name, options), on() {}, synced: () => home.synced(), close: () => home.close() };
  }

  const commands = {
    /**
     * Signs a user in. With `keepAttachments`, the workspace also downloads the files of its notes. With `summaries`, it keeps their
     * texts as summaries. With `withoutWorkspace`, only `stop`, `synced`, `unsent` and the commands that open one note work.
     */
    async start({ folder, user, relay, token, keepAttachments, summaries, withoutWorkspace }) {
      account = { namespace: user, storage: storageIn(folder) };
      tokens.set(user, token);
      const summarize = summaries ? ({ body = "" }) => body : undefined;
      const options = { ...account, relay, token: () => tokens.get(user) };
      notes = await (withoutWorkspace ? singleDocuments(options) : driftwood.workspace("notes/", { ...options, keepAttachments, summarize }));
      notes.on("error", reportError);
      [changes, hasStorageFailed] = [[], false];
      notes.on("change", (change) => changes.push(change));
    },
    /** Signs the user out, and keeps the stored notes. */
    async stop() {
      for (const name of open.keys()) await commands.close({ name });
      await notes.close();
    },
    token({ token }) {
      tokens.set(account.namespace, token);
      notes.setToken(token);
    },
    /** Changes the result of the token callback, without telling the client. */
    offerToken({ token }) {
      tokens.set(account.namespace, token);
    },
    async open({ name }) {
      if (!open.has(name)) open.set(name, await openNote(name));
    },
    async close({ name }) {
      const doc = open.get(name);
      open.delete(name);
      await doc?.close();
    },
    /** Inserts a text, attaches a file if there is one, and waits until both are saved locally. */
    write: ({ name, text, file }) => withNote(name, async (doc) => {
      if (file) doc.map("files").set(text, await doc.attach(new Blob([file])));
      await doc.text("body").insert(0, text).saved("local");
    }),
    /** Inserts each note's name into its text, in one bulk edit. */
    async writeNames({ names }) {
      const { failed } = await notes.update(names, (doc, name) => doc.text("body").insert(0, name));
      if (failed.length > 0) throw failed[0].error;
    },
    /** Sets the reference under a key, or removes it if `reference` is missing. Waits until that is saved locally. */
    refer: ({ name, key, reference }) => withNote(name, async (doc) => {
      const files = doc.map("files");
      await (reference ? files.set(key, reference) : files.delete(key)).saved("local");
    }),
    delete: ({ name }) => notes.delete(name),
    discard: ({ name }) => notes.delete(name, { discard: true }),
    restore: ({ name }) => notes.restore(name),
    /** Returns a file's content. */
    fetch: ({ name, reference }) => withNote(name, async (doc) => (await doc.attachment(reference)).text()),
    /** Waits until a note has the relay's changes. */
    download: ({ name }) => withNote(name, (doc) => doc.synced()),
    /** Deletes the local copies of a note's files that the relay has. */
    evict: ({ name }) => withNote(name, driftwood.evictAttachments),
    /** Waits until the relay has a note, and returns the text that the wait covers. */
    saved: ({ name }) => withNote(name, async (doc) => {
      const text = doc.text("body").toString();
      await doc.saved("relay");
      return text;
    }),
    synced: () => notes.synced(),
    /** Returns the names of the notes whose files await uploading. The npm package also names those with unsent edits. */
    unsent: () => driftwood.unsent(account),
    /** @returns {Status} */
    status() {
      const { state, synced, documents, stored, unsent, refused } = notes.status;
      return {
        state,
        isSynced: synced,
        listed: notes.names(),
        documentCount: documents,
        storedCount: stored,
        unsentCount: unsent,
        refused: Object.fromEntries(refused.map(({ name, code }) => [name, code])),
        summaries: Object.fromEntries(notes.summaries()),
        deleted: changes.flatMap((change) => change.deleted).toSorted(),
        restored: changes.flatMap((change) => change.restored).toSorted(),
        hasStorageFailed,
      };
    },
    /** @returns {Promise<Report>} */
    async report({ names }) {
      const { status } = notes;
      return {
        isSynced: status.synced,
        unsentCount: status.unsent,
        detail: JSON.stringify(status),
        listed: notes.names(),
        open: Object.fromEntries([...open].map(([name, doc]) => [name, doc.text("body").toString()])),
        saved: [...open.keys()].filter((name) => open.get(name).status.saved.relay),
        unsent: await driftwood.unsent(account),
        stored: Object.fromEntries(await Promise.all(names.map(async (name) => [name, (await notes.read(name))?.body ?? ""]))),
      };
    },
  };

  return ({ id, op, ...options }) => {
    const run = async () => commands[op](options);
    run().then((value) => send({ id, value }), (error) => send({ id, error: describe(error) }));
  };
}
