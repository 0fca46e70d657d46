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
/** @typedef {{ code: string, message: string }} Failure */
/** @typedef {{ id?: number, value?: unknown, error?: Failure }} Reply Without `id`, it reports an error event. */
/** @typedef {typeof import("../../../wasm/dist/index.js")} Package */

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

  const describe = (/** @type {Failure} */ { code, message }) => ({ code: String(code), message });
  const reportError = (/** @type {Failure} */ error) => send({ error: describe(error) });

  /** @param {string} name */
  async function openNote(name) {
    const doc = await notes.open(name);
    doc.on("error", reportError);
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

  const commands = {
    /** Signs a user in. */
    async start({ folder, user, relay, token }) {
      account = { namespace: user, storage: storageIn(folder) };
      tokens.set(user, token);
      notes = await driftwood.workspace("notes/", { ...account, relay, token: () => tokens.get(user) });
      notes.on("error", reportError);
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
    delete: ({ name }) => notes.delete(name),
    discard: ({ name }) => notes.delete(name, { discard: true }),
    restore: ({ name }) => notes.restore(name),
    /** Returns a file's content. */
    fetch: ({ name, reference }) => withNote(name, async (doc) => (await doc.attachment(reference)).text()),
    /** Waits until the relay has a note, and returns the text that the wait covers. */
    saved: ({ name }) => withNote(name, async (doc) => {
      const text = doc.text("body").toString();
      await doc.saved("relay");
      return text;
    }),
    synced: () => notes.synced(),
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
