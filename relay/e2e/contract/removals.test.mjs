// Tests each row of the table in `removals.mjs` on the real clients. One scenario checks all columns, for an open note,
// a closed one and one in a running operation. The gate runs a selection of the scenarios, and the full tier all of them.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { inflated, storedCopies } from "../../../wasm/test/stored-rows.ts";
import { chromiumPath, FULL_SCALE, missing, until } from "../support.mjs";
import {
  ANY,
  CANCELLED,
  cellsOf,
  COLUMNS,
  DROPPED,
  FILE_LOST,
  GONE,
  KEPT,
  MAY_STAY,
  REFUSED,
  REFUSED_CALLS,
  RETURNS,
  SET_ASIDE,
  TABLE,
  UNTOUCHED,
  UPLOADED,
} from "./removals.mjs";
import { becomes, referenceTo, startSite, tokenFor } from "./support.mjs";

/** @typedef {import("./support.mjs").App} App */
/** @typedef {import("./support.mjs").Profile} Profile */
/** @typedef {import("./removals.mjs").Column} Column */
/** @typedef {keyof typeof TABLE} Removal */

/** The columns and rows that a client does not have. @type {Record<Profile, (Column | Removal)[]>} */
const LACKS = {
  chromium: [],
  node: ["view", "eviction"],
  rust: ["trash", "summary", "view", "wipe", "change of account", "eviction"],
};

/**
 * Whether the gate runs a scenario. Node and Rust take opposite halves, and Node's half has the unsent edits. A browser is costly,
 * so it runs only the local removals, which delete its stored views.
 * @type {Record<Profile, (removal: Removal, way: Way, isOffline: boolean) => boolean>}
 */
const IN_GATE = {
  chromium: (_, way, isOffline) => isOffline && !way.isRemote,
  node: (_, way, isOffline) => isOffline !== Boolean(way.yieldsToEdits),
  rust: (removal, way, isOffline) => isOffline === Boolean(way.yieldsToEdits) || removal === "purge",
};

/** Each note has a quota to itself. */
const [OPEN, CLOSED, BUSY, BYSTANDER] = ["open", "closed", "busy", "bystander"].map((folder) => `notes/${folder}/note`);
const FLAGS = ["--history", "notes/", "--quota", "notes/*/:documents=1", "--expire", "notes/:deleted=1s"];
const [SECRET, DRAFT] = ["secret ", "draft "];
const fileOf = (/** @type {string} */ name, /** @type {string} */ text) => `${text}file of ${name}`;

/**
 * @typedef {object} Way One way in which a removal happens.
 * @property {(scenario: Scenario) => Promise<unknown>} run
 * @property {boolean} [isRemote] The device learns of it from the relay.
 * @property {boolean} [yieldsToEdits] An edit that it has not seen survives, so the scenario has none.
 * @property {boolean} [coversDevice] It reaches every note on the device.
 * @property {boolean} [endsWorkspace]
 * @property {string[]} [notes] The notes to use, if not all.
 * @property {string[]} [alsoReports] Further codes that error events may have.
 * @property {string[]} [interrupts] The codes with which a running operation may fail.
 */

/** @param {string} op @returns {Record<string, Way>} */
const onAnyDevice = (op) => ({
  "on the device": { run: ({ app, targets }) => callForEach(app, op, targets) },
  "on another device": {
    isRemote: true,
    yieldsToEdits: true,
    run: (scenario) => scenario.elsewhere(op, scenario.targets),
  },
});

/** @type {Record<Removal, Record<string, Way>>} */
const WAYS = {
  erase: onAnyDevice("erase"),
  delete: onAnyDevice("delete"),
  discard: onAnyDevice("discard"),
  expire: {
    "on the relay": { isRemote: true, yieldsToEdits: true, run: (scenario) => scenario.expire(scenario.targets) },
  },
  purge: {
    "on the relay": {
      isRemote: true,
      interrupts: ["PURGED"],
      run: ({ site, targets }) => Promise.all(targets.map((name) => site.purge(name))),
    },
  },
  revoke: {
    "by a new token": {
      isRemote: true,
      alsoReports: ["FORBIDDEN", "UPLOAD_FAILED"],
      interrupts: ["FORBIDDEN"],
      run: (scenario) => scenario.setToken(tokenFor({ [BYSTANDER]: "write" })),
    },
  },
  // The Rust client reports a removed note that is still open as not found.
  destroy: {
    "on the device": {
      alsoReports: ["OFFLINE"],
      interrupts: ["CLOSED", "DESTROYED", "OFFLINE"],
      run: ({ app, targets }) => Promise.all(targets.map((name) => app.call("destroy", { name, discardUnsent: true }))),
    },
  },
  wipe: {
    "on the device": {
      coversDevice: true,
      endsWorkspace: true,
      interrupts: ["CLOSED", "DESTROYED"],
      run: ({ app }) => app.call("wipe", { discardUnsent: true }),
    },
  },
  "change of account": {
    "by a new token": {
      coversDevice: true,
      endsWorkspace: true,
      interrupts: ["CLOSED", "ACCOUNT_CHANGED"],
      run: (scenario) => scenario.setToken(scenario.nextUsersToken),
    },
  },
  // A note in a running operation is open at some moments and closed at others, so its cells are not defined.
  // The browser also aborts the reads that are running.
  eviction: {
    "by the browser": {
      coversDevice: true,
      notes: [OPEN, CLOSED],
      alsoReports: ["STORAGE_UNAVAILABLE", "UPLOAD_FAILED"],
      run: ({ app }) => app.evictStorage(),
    },
  },
};
assert.deepEqual(Object.keys(WAYS), Object.keys(TABLE), "each row needs a way to happen");

/** @param {App} app @param {string} op @param {string[]} names */
const callForEach = (app, op, names) => Promise.all(names.map((name) => app.call(op, { name })));

/**
 * Waits until `read` returns `expected`. A reading costs several requests, so the pauses grow with its duration.
 * @param {() => Promise<unknown>} read @param {unknown} expected
 */
const settles = (read, expected) =>
  becomes(async () => {
    const start = performance.now();
    const actual = await read();
    if (!isDeepStrictEqual(actual, expected)) await sleep(100 + performance.now() - start);
    return actual;
  }, expected);

/** @typedef {Record<string, Partial<Record<Column, unknown>>>} Readings What some columns hold of each note. */

class Scenario {
  /** @type {App} */
  app;
  /** A second device. @type {App} */
  other;
  /** The columns that have been compared with the table. @type {Set<Column>} */
  checked = new Set();
  isRemoved = false;
  /** Whether the notes' user has been connected since the removal. */
  hasReturned = false;

  /** @param {import("./support.mjs").Site} site @param {Profile} client @param {Removal} removal @param {Way} way @param {boolean} isOffline */
  constructor(site, client, removal, way, isOffline) {
    Object.assign(this, { site, client, removal, way, isOffline });
    this.targets = way.notes ?? [OPEN, CLOSED, BUSY];
    this.names = way.coversDevice ? this.targets : [...this.targets, BYSTANDER];
    /** The notes that have an unsent edit and file at the removal. */
    this.drafts = isOffline && !way.yieldsToEdits ? this.targets : [];
    /** The Rust client counts a whole purged note as unsent once it has opened the note, and is synced without such notes. */
    this.isRustPurge = client === "rust" && removal === "purge";
    this.options = { token: tokenFor(), summaries: true, withoutNamespace: removal === "change of account" };
    this.firstToken = this.options.token;
    this.nextUsersToken = tokenFor({ "notes/bob/": "write" }, { sub: "bob" });
  }

  /** @param {string} name */
  cells(name) {
    return cellsOf(this.isRemoved && name !== BYSTANDER ? TABLE[this.removal] : UNTOUCHED, name === OPEN);
  }

  /** @param {string} op @param {string[]} names */
  async elsewhere(op, names) {
    await this.other.synced();
    await callForEach(this.other, op, names);
    await this.other.synced();
  }

  /** @param {string[]} names */
  async expire(names) {
    await this.elsewhere("delete", names);
    await this.site.expiry("resume");
    await settles(
      () => this.site.texts(...names),
      names.map(() => undefined),
    );
    await this.site.expiry("pause");
  }

  /** @param {string} token */
  async setToken(token) {
    this.options.token = token;
    await this.app.call("token", { token });
  }

  async connect() {
    this.app.goOnline();
    await this.app.call("reconnect");
    await this.app.reaches({ state: "online" });
  }

  async disconnect() {
    this.app.goOffline();
    await this.app.reaches({ state: "offline" });
  }

  /** Edits a note while it has a journal and a stored view. @param {string} name @param {string} text */
  async write(name, text) {
    await this.app.call("open", { name, isRecorded: true });
    await this.app.write(name, text, fileOf(name, text));
    if (text === SECRET) await this.app.call("nameVersion", { name });
    if (name !== OPEN) await this.app.call("close", { name });
  }

  /** Puts each note into every store. */
  async prepare() {
    const { site, names } = this;
    [this.app, this.other] = await Promise.all([site.device(this.options), site.device({ client: "rust" })]);
    if (this.client === "node" && this.removal === "change of account") {
      // Offline, Node only takes a token that the relay has accepted before.
      for (const token of [this.nextUsersToken, this.firstToken]) {
        await this.app.call("stop");
        await this.app.start({ ...this.options, token });
      }
    }
    // The device gets a copy for recovery if it edits a note that expires meanwhile.
    await this.app.call("writeNames", { names });
    await this.app.synced();
    await this.disconnect();
    await this.app.call("writeNames", { names });
    await this.expire(names);
    await this.connect();
    await this.app.synced();
    assert.deepEqual(await site.texts(...names), names);

    await Promise.all(names.map((name) => this.write(name, SECRET)));
    await this.app.synced();
    await this.checkHistory();
    if (this.isOffline) await this.disconnect();
    await Promise.all(this.drafts.map((name) => this.write(name, DRAFT)));
    await this.checkStores();
  }

  /**
   * Waits until the readings agree with the table. A reading is a boolean, or a list of booleans that must all agree.
   * @param {() => Promise<Readings>} read @param {string} what
   */
  async check(read, what) {
    const differences = async () =>
      Object.entries(await read()).flatMap(([name, readings]) =>
        Object.entries(readings).flatMap(([column, reading]) => {
          if (LACKS[this.client].includes(column)) return [];
          if (this.isRemoved) this.checked.add(column);
          const cell = this.cells(name)[column];
          const allowed = {
            [KEPT]: [true],
            [GONE]: [false],
            [RETURNS]: [this.hasReturned],
            [MAY_STAY]: [true, this.hasReturned],
            [ANY]: [true, false],
          }[cell];
          return [reading].flat().every((has) => allowed.includes(has))
            ? []
            : [`${what}: ${name}: ${column} is "${cell}" in the table, but reads ${JSON.stringify(reading)}`];
        }),
      );
    await settles(differences, []);
  }

  /** Checks the stores that can be read without opening a note. */
  checkStores(when = "before the removal") {
    return this.check(async () => {
      const [status, stores] = [await this.app.call("status"), await this.app.call("stores", { names: this.names })];
      const inBrowser = (/** @type {unknown} */ reading) => (this.client === "chromium" ? [reading] : []);
      // An eviction deletes the workspace's preview, and nothing promises its return.
      const inPreview = (/** @type {unknown} */ reading) =>
        this.removal === "eviction" && this.isRemoved ? [] : inBrowser(reading);
      const rows = stores.rows ?? [];
      const hasView = (/** @type {string} */ name) =>
        rows.some((row) => row[0][0].startsWith("view") && row[0][1] === name && inflated(row).includes(SECRET));
      // The previous user's copies stay on the device, with their summaries.
      const isHidden = this.removal === "change of account" && this.isRemoved && !this.hasReturned;
      const copies = storedCopies(rows).filter(({ owner }) => !isHidden || ["", "bob"].includes(owner));
      const isInTable = (/** @type {string} */ name) =>
        copies.some((copy) => copy.name === name && copy.entries.some((entry) => entry.includes(SECRET)));
      return Object.fromEntries(
        this.names.map((name) => [
          name,
          {
            copy: [stores.copies[name].includes(SECRET), ...inBrowser(isInTable(name))],
            listing: [status.listed.includes(name), ...inPreview(name in (stores.previewed ?? {}))],
            trash: stores.trash?.includes(name),
            summary: [status.summaries?.[name], ...inPreview(stores.previewed?.[name])].map((summary = "") =>
              summary.includes(SECRET),
            ),
            view: hasView(name),
            recovery: stores.recoverable.includes(name),
          },
        ]),
      );
    }, when);
  }

  /** Checks what needs an open note. The device must be offline, so that it downloads nothing. @param {string} when */
  async checkOpened(when) {
    const { app } = this;
    await this.check(
      async () =>
        Object.fromEntries(
          await Promise.all(
            this.names.map(async (name) => [
              name,
              {
                journal: (await app.call("namedVersion", { name })).includes(SECRET),
                attachments: await app.call("hasFile", { name, reference: referenceTo(fileOf(name, SECRET)) }),
              },
            ]),
          ),
        ),
      when,
    );
    for (const name of this.targets) {
      const { refusal } = this.cells(name);
      for (const op of REFUSED_CALLS[refusal])
        await assert.rejects(app.call(op, { name, names: [name] }), { code: refusal }, `${when}: ${op} of ${name}`);
    }
    this.checked.add("refusal");
  }

  checkHistory() {
    const read = async (/** @type {string} */ name) => [
      name,
      { history: (await this.site.history(name)).some((text) => text.includes(SECRET)) },
    ];
    return this.check(async () => Object.fromEntries(await Promise.all(this.names.map(read))), "on the relay");
  }

  /** Waits for the event that tells of the removal. */
  async checkEvent() {
    const { event, refusal, outbox } = this.cells(CLOSED);
    if (event === "deleted")
      await settles(async () => [...new Set((await this.app.call("status")).deleted)], this.targets.toSorted());
    else if (event !== "none") await until(`the error ${event}`, () => this.app.errors().includes(event));
    const consequences = outbox === REFUSED ? [refusal, "UPLOAD_FAILED"] : [event, ...(this.way.alsoReports ?? [])];
    assert.deepEqual(
      this.app.errors().filter((code) => !consequences.includes(code)),
      [],
    );
    this.checked.add("event");
  }

  /** Checks which notes count as unsent while the device has been offline since a local removal. @param {string} when */
  async checkQueued(when) {
    const isHidden = this.removal === "change of account";
    const expected = this.drafts.filter((name) => !isHidden && this.cells(name).outbox !== DROPPED);
    await this.checkUnsent(expected, when);
  }

  /** @param {string[]} expected @param {string} when */
  checkUnsent(expected, when) {
    return settles(
      async () => {
        const [{ unsentCount }, { unsent }] = [
          await this.app.call("status"),
          await this.app.call("stores", { names: [] }),
        ];
        const opened = this.isRustPurge
          ? this.targets.filter((name) => !expected.includes(name) && unsent.includes(name))
          : [];
        return {
          when,
          unsentCount: unsentCount - opened.length,
          unsent: this.names.filter((name) => unsent.includes(name) && !opened.includes(name)),
        };
      },
      { when, unsentCount: expected.length, unsent: expected },
    );
  }

  /** Checks what has become of the unsent edits and files, once the device is connected. @param {string} when */
  async checkOutbox(when) {
    const withCell = (/** @type {string[]} */ ...values) =>
      this.drafts.filter((name) => values.includes(this.cells(name).outbox));
    const stuck = withCell(REFUSED, FILE_LOST);
    await this.checkUnsent(stuck, when);
    const refused = Object.fromEntries(
      stuck.map((name) => [
        name,
        this.cells(name).outbox === REFUSED ? this.cells(name).refusal : "ATTACHMENT_MISSING",
      ]),
    );
    if (stuck.length === 0) await this.app.synced();
    else
      await settles(async () => ({ when, ...(await this.app.status("isSynced", "refused")) }), {
        when,
        isSynced: this.isRustPurge,
        refused,
      });
    for (const name of this.drafts) {
      const [[text = ""], files] = [await this.site.texts(name), await this.site.files(name)];
      const uploaded = [text.includes(DRAFT), files.includes(referenceTo(fileOf(name, DRAFT)).sha256)];
      const { outbox } = this.cells(name);
      const expected = {
        [UPLOADED]: [true, true],
        [FILE_LOST]: [true, false],
        [CANCELLED]: [false, false],
        [REFUSED]: [false, false],
        [SET_ASIDE]: [false, false],
        [DROPPED]: [false, false],
      }[outbox];
      assert.deepEqual(
        uploaded,
        expected,
        `${when}: ${name}: the outbox is "${outbox}" in the table, but the relay's [edit, file] are ${JSON.stringify(uploaded)}`,
      );
    }
    this.checked.add("outbox");
  }

  /** Starts the app again, offline and with the same note open. @param {boolean} isNewProcess */
  async reopen(isNewProcess) {
    this.app.goOffline();
    await this.app.call("stop");
    await (isNewProcess ? this.app.restart(this.options) : this.app.start(this.options));
    await this.app.call("open", { name: OPEN });
  }

  async remove() {
    const { app, way } = this;
    const busy = this.targets.includes(BUSY) ? app.call("keepBusy", { name: BUSY }) : [];
    await way.run(this);
    this.isRemoved = true;
    if (way.isRemote && this.isOffline) await this.connect();
    this.hasReturned = way.isRemote === true || (!this.isOffline && !way.endsWorkspace);
    await app.call("rest");
    assert.deepEqual(
      (await busy).filter((code) => !way.interrupts?.includes(code)),
      [],
      "the running operation has failed",
    );
    await this.checkEvent();
    if (way.endsWorkspace) await this.reopen(false);
  }

  async play() {
    const { site } = this;
    await this.prepare();
    await this.remove();
    await this.checkStores("after the removal");
    await (this.hasReturned ? this.checkOutbox("after the removal") : this.checkQueued("after the removal"));

    await this.reopen(true);
    await this.checkStores("after a restart");
    if (!this.hasReturned) await this.checkQueued("after a restart");
    await this.checkOpened("after a restart");

    if (this.removal === "change of account") {
      this.options.token = this.firstToken;
      await this.reopen(false);
    }
    await this.connect();
    const hasJustReturned = !this.hasReturned;
    this.hasReturned = true;
    await this.checkOutbox("after reconnecting");
    await this.checkStores("after reconnecting");
    await this.checkHistory();
    if (hasJustReturned) {
      await this.disconnect();
      await this.checkOpened("after reconnecting");
    }

    await this.other.kill();
    const read = async (/** @type {string} */ name) => [name, { quota: await site.isOverQuota(`${name}2`) }];
    await this.check(async () => Object.fromEntries(await Promise.all(this.names.map(read))), "on the relay");
    if (this.removal === "purge") await this.checkRefill();
    assert.deepEqual(
      Object.keys(COLUMNS).filter((column) => !this.checked.has(column) && !LACKS[this.client].includes(column)),
      [],
      "unchecked columns",
    );
  }

  /** A relay that has lost its purge records gets the other notes back, and nothing of the purged ones. */
  async checkRefill() {
    const { site, app, targets } = this;
    for (const name of targets) assert.deepEqual(await site.files(name), [], `the relay has files of ${name}`);
    await site.empty();
    await this.connect();
    await settles(() => site.files(BYSTANDER), [referenceTo(fileOf(BYSTANDER, SECRET)).sha256]);
    await app.synced().catch((error) => assert.ok(this.drafts.length > 0, error));
    assert.deepEqual(
      await site.texts(...targets),
      targets.map(() => undefined),
      "the emptied relay has purged notes",
    );
    // Only the Rust client promises to hold back the unsent files of a purged note.
    for (const name of targets.filter((target) => this.client === "rust" || !this.drafts.includes(target)))
      assert.deepEqual(await site.files(name), [], `the emptied relay has files of ${name}`);
  }
}

/** @param {import("./support.mjs").Site} site */
async function uploadsAfterLift(site) {
  const app = await site.device();
  await app.write(OPEN, SECRET);
  await app.synced();
  await site.purge(OPEN);
  await app.reaches({ listed: [] });
  await app.call("stop");
  await site.liftPurge(OPEN);
  await app.restart();
  await app.call("open", { name: OPEN });
  await app.reaches({ listed: [OPEN], isSynced: true });
  await becomes(() => site.texts(OPEN), [SECRET]);
}

/** @param {import("./support.mjs").Site} site */
async function readsBeforeListing(site) {
  const author = await site.device({ client: "rust" });
  for (const name of [OPEN, CLOSED]) await author.write(name, SECRET);
  await author.call("delete", { name: CLOSED });
  await author.synced();
  const app = await site.newDevice();
  /** @type {Promise<import("../stories/app.mjs").Report>} */
  let copies;
  // The device is still connecting when the reads begin.
  await app.holdConnections(async () => {
    await app.start();
    copies = app.call("report", { names: [OPEN, CLOSED] });
    await app.shows({ state: "connecting", listed: [] });
  });
  assert.deepEqual((await copies).stored, { [OPEN]: SECRET, [CLOSED]: SECRET });
}

await describe("every removal reaches every derived store", { concurrency: true }, () => {
  for (const client of Object.keys(LACKS)) {
    void describe(
      client,
      {
        concurrency: client === "chromium" ? 2 : 3,
        skip: client === "chromium" && missing({ chromium: chromiumPath }),
      },
      () => {
        for (const [removal, ways] of Object.entries(WAYS).filter(([row]) => !LACKS[client].includes(row))) {
          for (const [where, way] of Object.entries(ways)) {
            for (const isOffline of [false, true].filter(
              (value) => FULL_SCALE || IN_GATE[client](removal, way, value),
            )) {
              void it(
                `${client}: ${removal} ${where}, ${isOffline ? "offline" : "online"}`,
                { timeout: 600_000 },
                async (t) => {
                  await new Scenario(await startSite(t, client, FLAGS), client, removal, way, isOffline).play();
                },
              );
            }
          }
        }
        if (client !== "chromium")
          void it(`${client}: a purged note is uploaded once the purge is lifted`, async (t) =>
            uploadsAfterLift(await startSite(t, client, [])));
        if (client === "node")
          void it(`${client}: read before the first listing gives live and deleted notes`, async (t) =>
            readsBeforeListing(await startSite(t, client, [])));
      },
    );
  }
});
