// A notes app on the npm package, for Node and browsers. `crates/client/tests/programs/story_device.rs` has the same commands.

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
 * @property {boolean} isLoaded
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
/**
 * @typedef {object} Stores What a device derives from its notes. Making it opens no document. Only the npm package has the optional fields.
 * @property {Record<string, string>} copies The text of each local copy.
 * @property {string[]} recoverable The notes that have a copy from before an expiry.
 * @property {string[]} unsent The notes with unsent edits or files.
 * @property {string[]} [trash]
 * @property {Record<string, string>} [previewed] In a browser, the names and summaries of the workspace's preview.
 * @property {import("../../../wasm/test/stored-rows.ts").Row[]} [rows] In a browser, all rows of the database. A preview hides outdated views and summaries.
 */
/** @typedef {{ code: string, message: string }} Failure */
/** @typedef {{ id?: number, value?: unknown, error?: Failure }} Reply Without `id`, it reports an error event. */
/** @typedef {typeof import("../../../wasm/dist/index.js") & typeof import("../../../wasm/dist/attachments.js") & typeof import("../../../wasm/dist/encryption.js")} Package */

/** Throws the first failure of a bulk edit. @param {Error & Failure} error @returns {never} */
function throwCause(error) {
  throw error.code === "UPDATE_FAILED" ? error.cause : error;
}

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
  /** @type {import("../../../wasm/dist/encryption.js").Vault | undefined} */
  let vault;
  /** @type {import("../../../wasm/dist/index.js").WorkspaceChange[]} */
  let changes = [];
  let hasStorageFailed = false;
  let busy = new AbortController();

  const describe = (/** @type {Failure} */ { code, message }) => ({ code: String(code), message });
  const reportError = (/** @type {Failure} */ error) => send({ error: describe(error) });

  /** @param {string} name @param {object} [options] */
  async function openNote(name, options) {
    const doc = await notes.open(name, options);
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

  /** Reads a local copy. Only a note in the trash is downloaded, or one that may be there. @param {string} name */
  const readCopy = (name) =>
    notes.read(name, { waitForDownload: !notes.status.loaded || notes.deletedNames().includes(name) });

  /** Returns the text of a local copy. `read` rejects offline for a deleted note that the device lacks. @param {string} name */
  const storedText = (name) =>
    readCopy(name).then(
      (note) => note?.body ?? "",
      (error) => {
        if (error.code !== "OFFLINE") throw error;
        return "";
      },
    );

  /** Stands in for the workspace. One open document keeps the client connected. @param {object} options */
  async function singleDocuments(options) {
    const home = await driftwood.open("notes/home", { ...options, waitForDownload: false });
    return {
      open: (name, extra) => driftwood.open(name, { ...options, waitForDownload: extra?.waitForDownload }),
      on() {},
      synced: () => home.synced(),
      close: () => home.close(),
    };
  }

  /** @param {{ scope: string, blob?: string, passphrase?: string }} source */
  const openVault = async ({ scope, blob, passphrase }) =>
    blob ? driftwood.Vault.unwrap(scope, blob, passphrase) : new driftwood.Vault(scope, [driftwood.generateKey()]);

  const commands = {
    /**
     * Signs a user in. With `keepAttachments`, the workspace also downloads the files of its notes. With `summaries`, it keeps their
     * texts as summaries. With `withoutWorkspace`, only `stop`, `synced`, `unsent` and the commands that open one note work.
     * With `withoutNamespace`, the npm package uses the default namespace. With `vault`, the workspace is that vault's scope, and the
     * keys come from its blob or are new. Only with `waitsForList` does the command wait for the relay.
     */
    async start({
      folder,
      user,
      relay,
      token,
      keepAttachments,
      summaries,
      withoutWorkspace,
      withoutNamespace,
      waitsForList = false,
      newRelay,
      vault: source,
    }) {
      vault = source && (await openVault(source));
      const namespace = withoutNamespace ? undefined : user;
      account = { namespace, storage: storageIn(folder) };
      tokens.set(namespace, token);
      const summarize = summaries ? ({ body = "" }) => body : undefined;
      const options = { ...account, relay, newRelay, token: () => tokens.get(namespace) };
      notes = await (withoutWorkspace
        ? singleDocuments(options)
        : driftwood.workspace(vault?.scope ?? "notes/", {
            ...options,
            vault,
            keepAttachments,
            summarize,
            waitForDownload: waitsForList,
          }));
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
    /** With `isRecorded`, the note keeps a journal and a stored view. */
    async open({ name, isRecorded }) {
      if (!open.has(name)) open.set(name, await openNote(name, isRecorded ? { journal: true, view: true } : undefined));
    },
    /** Opens a note, and returns what the app sees at that moment. */
    async glance({ name, waitForDownload }) {
      const doc = await openNote(name, { waitForDownload });
      const seen = { text: doc.text("body").toString(), isLoaded: doc.status.loaded };
      await doc.close();
      return seen;
    },
    /** Names the current version of an open, recorded note. */
    async nameVersion({ name }) {
      open.get(name).journal.name("named");
      await open.get(name).saved("local");
    },
    /** Returns the text of that version, or an empty one if the journal lacks it. */
    async namedVersion({ name }) {
      const doc = await notes.open(name, { journal: true });
      const text = doc.journal.names().length > 0 ? doc.journal.at("named").body : "";
      await doc.close();
      return text ?? "";
    },
    /** Reads a note and passes it through bulk edits that change nothing, until `rest`. Returns the codes of the failures. */
    async keepBusy({ name }) {
      const [workspace, codes] = [notes, new Set()];
      const update = () => workspace.update([name], () => {}).catch(throwCause);
      busy = new AbortController();
      do {
        for (const { reason } of await Promise.allSettled([update(), workspace.read(name)]))
          if (reason) codes.add(reason.code);
        await new Promise((resolve) => setTimeout(resolve, 20));
      } while (!busy.signal.aborted);
      return [...codes];
    },
    rest: () => busy.abort(),
    /** Connects at once, instead of after the backoff. */
    reconnect() {
      for (const isOffline of [true, false]) notes.offline(isOffline);
    },
    async close({ name }) {
      const doc = open.get(name);
      open.delete(name);
      await doc?.close();
    },
    /** Inserts a text, attaches a file if there is one, and waits until both are saved locally. */
    write: ({ name, text, file }) =>
      withNote(name, async (doc) => {
        if (file) doc.map("files").set(text, await doc.attach(new Blob([file])));
        await doc.text("body").insert(0, text).saved("local");
      }),
    /** Inserts each note's name into its text, in one bulk edit. */
    async writeNames({ names }) {
      await notes.update(names, (doc, name) => doc.text("body").insert(0, name)).catch(throwCause);
    },
    /** Inserts a text in a bulk edit, which fails if it sees a shorter note. */
    async insert({ name, index, text }) {
      await notes.update([name], (doc) => doc.text("body").insert(index, text)).catch(throwCause);
    },
    /** Sets the reference under a key, or removes it if `reference` is missing. Waits until that is saved locally. */
    refer: ({ name, key, reference }) =>
      withNote(name, async (doc) => {
        const files = doc.map("files");
        await (reference ? files.set(key, reference) : files.delete(key)).saved("local");
      }),
    delete: ({ name }) => notes.delete(name),
    discard: ({ name }) => notes.delete(name, { discard: true }),
    restore: ({ name }) => notes.restore(name),
    recover: ({ name }) => notes.recover(name),
    /** Erases a note's text and references. */
    erase: ({ name }) =>
      withNote(name, async (doc) => {
        doc.erase(doc.map("files"));
        await doc.erase(doc.text("body")).saved("local");
      }),
    /** Removes the local copy. */
    async destroy({ name, discardUnsent }) {
      await driftwood.destroy(name, { ...account, discardUnsent });
      await commands.close({ name });
    },
    /** Removes the user's data. Only the npm package has this command. */
    wipe: ({ discardUnsent }) => driftwood.wipe({ ...account, discardUnsent }),
    /** Returns whether an offline device has a file. */
    hasFile: ({ name, reference }) =>
      withNote(name, (doc) =>
        doc.attachment(reference, { wait: false }).then(
          () => true,
          (error) => {
            if (error.code !== "OFFLINE") throw error;
            return false;
          },
        ),
      ),
    /** @returns {Promise<Stores>} */
    async stores({ names }) {
      const preview = await driftwood.previewWorkspace?.("notes/", {
        ...account,
        token: tokens.get(account.namespace),
      });
      return {
        copies: Object.fromEntries(
          await Promise.all(names.map(async (name) => [name, (await readCopy(name))?.body ?? ""])),
        ),
        recoverable: await notes.expiredNames(),
        unsent: await driftwood.unsent(account),
        trash: notes.deletedNames(),
        previewed: Object.fromEntries(preview?.names.map((name) => [name, preview.summaries.get(name) ?? ""]) ?? []),
        rows: (await globalThis.readIndexedDb?.(account.namespace && `driftwood:${account.namespace}`)) ?? [],
      };
    },
    wrap: ({ passphrase }) => vault.wrap(passphrase),
    share: ({ name }) => vault.share(name),
    setKeys: ({ keys }) => vault.setKeys(keys),
    /** Adds a new writing key, and returns all keys. */
    rotate() {
      vault.setKeys([driftwood.generateKey(), ...vault.keys]);
      return vault.keys;
    },
    reseal: ({ name }) => withNote(name, driftwood.reseal),
    /** Returns the reference under a key. */
    reference: ({ name, key }) => withNote(name, async (doc) => doc.map("files").get(key)),
    /** Returns a file's content. */
    fetch: ({ name, reference }) => withNote(name, async (doc) => (await doc.attachment(reference)).text()),
    /** Waits until a note has the relay's changes. */
    download: ({ name }) => withNote(name, (doc) => doc.synced()),
    /** Deletes the local copies of a note's files that the relay has. */
    evict: ({ name }) => withNote(name, driftwood.evictAttachments),
    /** Waits until the relay has a note, and returns the text that the wait covers. */
    saved: ({ name }) =>
      withNote(name, async (doc) => {
        const text = doc.text("body").toString();
        await doc.saved("relay");
        return text;
      }),
    replicated: ({ name }) => withNote(name, (doc) => doc.saved("replicated")),
    synced: () => notes.synced(),
    /** Returns the names of the notes whose files await uploading. The npm package also names those with unsent edits. */
    unsent: () => driftwood.unsent(account),
    /** @returns {Status} */
    status() {
      const { state, synced, loaded, documents, stored, unsent, refused } = notes.status;
      return {
        state,
        isSynced: synced,
        isLoaded: loaded,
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
        stored: Object.fromEntries(await Promise.all(names.map(async (name) => [name, await storedText(name)]))),
      };
    },
  };

  return ({ id, op, ...options }) => {
    const run = async () => commands[op](options);
    run().then(
      (value) => send({ id, value }),
      (error) => send({ id, error: describe(error) }),
    );
  };
}
