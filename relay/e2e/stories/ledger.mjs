// Records what the users did, and checks the four promises against that record.
import { createHash } from "node:crypto";
import { NOTES, notesOf } from "./story.mjs";

/** @typedef {import("./app.mjs").Report} Report */
/** @typedef {import("./relays.mjs").Holdings} Holdings */
/** @typedef {{ index: number, profile: string, user: string, relay: number, label: string }} Account A user on a device. */
/**
 * @typedef {object} Action A write, deletion, discard or restoration.
 * @property {string} op
 * @property {string} name
 * @property {Account} author
 * @property {number} began The number of its step.
 * @property {number} ended The step during which it succeeded, failed or was killed.
 * @property {boolean} isSaved Whether the client confirmed that it is saved locally.
 * @property {string} [text] The unique text that a write inserts.
 * @property {{ sha256: string, size: number, type: string }} [file]
 * @property {number} leftAt The first step in which its author could have reached a relay with it.
 * @property {string} seen The text of the author's copy just before a deletion or discard.
 */

export const [LOST, STUCK, STATUS, AGREE] = ["Nothing is lost", "Nothing is stuck", "Status is true", "Copies agree"];

/** Returns the description of a broken promise. @param {string} promise @param {string} detail */
export const violation = (promise, detail) => `"${promise}" is broken: ${detail}`;

/** The content of the file that a write attaches. @param {string} text @param {number} size */
export const fileContent = (text, size) => "".padEnd(size, text);

/** @param {Account} a @param {Account} b */
const isSame = (a, b) => a.index === b.index && a.user === b.user;
/** @param {string} text */
const insertions = (text) => text.match(/\[\d+\]/g) ?? [];

export class Ledger {
  /** The number of the current step. */
  now = 0;
  /** @type {Action[]} */
  actions = [];
  /** What each device has said that its relay holds. @type {Map<string, { relay: number, item: string, write: Action, source: string, isChecked?: boolean }>} */
  #claims = new Map();
  /** The texts and file hashes that a relay lost with its store. @type {Set<string>} */
  #forgotten = new Set();
  /** The step in which each relay last lost its store, and the accounts that have since shown that they know. @type {Map<number, { at: number, aware: Account[] }>} */
  #losses = new Map();

  /** @param {Account} author @param {import("./story.mjs").Step} step @param {string} seen */
  begin(author, { op, name, bytes }, seen = "") {
    const text = ["write", "attach"].includes(op) ? `[${this.now}]` : undefined;
    const file = bytes && {
      sha256: createHash("sha256").update(fileContent(text, bytes)).digest("hex"),
      size: bytes,
      type: "",
    };
    /** @type {Action} */
    const action = {
      op,
      name,
      author,
      text,
      file,
      seen,
      began: this.now,
      ended: Infinity,
      leftAt: Infinity,
      isSaved: false,
    };
    this.actions.push(action);
    return action;
  }

  /** Records that a device can reach its relay. @param {number} index */
  markConnected(index) {
    for (const action of this.actions)
      if (action.author.index === index) action.leftAt = Math.min(action.leftAt, this.now);
  }

  /** The writes that were saved locally, by one account or by all. @param {Account} [author] */
  savedWrites(author) {
    return this.actions.filter((it) => it.text && it.isSaved && (!author || isSame(it.author, author)));
  }

  /** Whether a discard can have covered a write. @param {Action} write */
  #mayBeDiscarded({ name, author, began, leftAt }) {
    return this.actions.some(
      (it) => it.op === "discard" && it.name === name && it.ended >= (isSame(it.author, author) ? began : leftAt),
    );
  }

  /** The saved writes whose file must reach the relays. A discard cancels the upload. */
  #uploadableFiles() {
    return this.savedWrites().filter((it) => it.file && !this.#mayBeDiscarded(it));
  }

  /** The saved writes with a file that a user must be able to fetch. @param {string} user */
  filesFor(user) {
    return this.#uploadableFiles().filter(({ name }) => notesOf(user).includes(name));
  }

  /**
   * Records an account's statement that its relay holds some writes. The statement covers only the account's own files.
   * After a loss, a device relies on earlier acknowledgements until it has heard from the relay.
   * @param {Account} account @param {string} source @param {Action[]} writes
   */
  claim(account, source, writes) {
    const { relay, label } = account;
    const isUnaware = this.#losses.get(relay)?.aware.every((it) => !isSame(it, account));
    for (const write of writes) {
      const hasFile = write.file && isSame(write.author, account);
      for (const item of hasFile ? [write.text, write.file.sha256] : [write.text]) {
        if (isUnaware && this.#forgotten.has(item)) continue;
        const key = `${relay} ${item}`;
        if (!this.#claims.has(key))
          this.#claims.set(key, { relay, item, write, source: `${source} on ${label} in step ${this.now}` });
      }
    }
  }

  /** Records a statement about the whole workspace. @param {Account} account @param {string} source @param {Action[]} writes */
  claimWorkspace(account, source, writes) {
    // The acknowledgement of a write from after the loss proves that the device has heard from the relay.
    const loss = this.#losses.get(account.relay);
    if (loss && source.includes("synced") && writes.some(({ began }) => began > loss.at))
      loss.aware.push({ ...account });
    this.claim(account, source, writes);
  }

  /** Records the statements in a report. @param {Account} account @param {Report} report @param {Action[]} writes Those saved before it. */
  claimReport(account, { saved, unsent, unsentCount, isSynced }, writes) {
    this.claim(
      account,
      "the note's status",
      writes.filter(({ name }) => saved.includes(name)),
    );
    if (unsent)
      this.claim(
        account,
        "unsent()",
        writes.filter(({ name }) => !unsent.includes(name)),
      );
    if (isSynced || unsentCount === 0)
      this.claimWorkspace(account, `the workspace's status.${isSynced ? "synced" : "unsent"}`, writes);
  }

  /** Returns the claims about a relay so far, so that they can be checked against a later reading. @param {number} relay */
  claimsAbout(relay) {
    return [...this.#claims.values()].filter((it) => it.relay === relay);
  }

  /** @param {ReturnType<Ledger["claimsAbout"]>} claims @param {Holdings} holdings */
  *checkClaims(claims, holdings) {
    for (const claim of claims) {
      claim.isChecked = true;
      const { relay, item, write, source } = claim;
      const [isText, { text, files }] = [item === write.text, holdings[write.name]];
      if ((isText ? text : files).includes(item) || this.#mayBeDiscarded(write)) continue;
      yield violation(
        STATUS,
        `${source} covered the ${isText ? "text" : "file of"} ${write.text} in ${write.name}, which relay ${relay} lacks`,
      );
    }
  }

  /** Records that a store with these holdings is replaced. @param {number[]} relays @param {Holdings[]} before @param {Holdings[]} after */
  forget(relays, before, after) {
    const items = (/** @type {Holdings[]} */ holdings) =>
      holdings.flatMap(Object.values).flatMap(({ text, files }) => [...insertions(text), ...files]);
    for (const item of items(before)) if (!items(after).includes(item)) this.#forgotten.add(item);
    for (const relay of relays) this.#losses.set(relay, { at: this.now, aware: [] });
    for (const [key, { relay }] of this.#claims) if (relays.includes(relay)) this.#claims.delete(key);
  }

  /** Checks what must hold for a device at any time. @param {Account} account @param {Report} report @param {Action[]} writes Those saved before it. */
  *checkCopy({ label, user }, { stored, open, listed }, writes) {
    for (const write of writes) {
      const { name, text } = write;
      if (!stored[name].includes(text) && !this.#mayBeDiscarded(write))
        yield violation(LOST, `${label} saved ${text} in ${name}, and now has "${stored[name]}"`);
    }
    for (const name of NOTES.filter((it) => !notesOf(user).includes(it))) {
      if (stored[name] || listed.includes(name)) yield violation(AGREE, `${label} has ${name} of another account`);
    }
    for (const [name, text] of [...Object.entries(stored), ...Object.entries(open)]) {
      const written = [...new Set(insertions(text))].filter((part) =>
        this.actions.some((it) => it.name === name && it.text === part),
      );
      if (written.join("") !== text)
        yield violation(AGREE, `${label} has "${text}" in ${name}, which is not what was written there`);
    }
  }

  /** Whether a note must be listed in the end, or `undefined` if that depends on a race. @param {string} name */
  #mustBeListed(name) {
    const actions = this.actions.filter((it) => it.name === name);
    const deletions = actions.filter(({ op }) => op === "delete" || op === "discard");
    /** @param {Action} deletion @param {Action} other */
    const covers = (deletion, other) =>
      other === deletion ||
      other.op === "delete" ||
      deletion.seen.includes(other.text) ||
      (other.isSaved && isSame(other.author, deletion.author) && other.ended < deletion.began);
    if (deletions.some((deletion) => deletion.isSaved && actions.every((other) => covers(deletion, other))))
      return false;
    /** @param {Action} write @param {Action} deletion */
    const isUnseen = (write, deletion) =>
      deletion.ended < (isSame(write.author, deletion.author) ? write.began : write.leftAt);
    if (
      actions.some((write) => write.text && write.isSaved && deletions.every((deletion) => isUnseen(write, deletion)))
    )
      return true;
  }

  /**
   * Checks what must hold once the faults have ended.
   * @param {[Account, Report][]} reports @param {Holdings[]} relays @param {Account[]} absent The signed-out accounts, which cannot upload.
   */
  *checkEnding(reports, relays, absent) {
    const isPresent = (/** @type {Action} */ { author }) => !absent.some((it) => isSame(it, author));
    for (const name of NOTES) {
      const readers = reports.filter(([{ user }]) => notesOf(user).includes(name));
      // A workspace downloads a deleted note only when the app asks for it. The npm package's report asks, and the Rust client's does not.
      const isDeleted = readers.every(([, { listed }]) => !listed.includes(name));
      const holders = readers.filter(
        ([{ profile }, { stored }]) => !(isDeleted && profile === "rust" && stored[name] === ""),
      );
      const copies = [
        ...relays.map((holdings, index) => [`relay ${index}`, holdings[name].text]),
        ...holders.map(([{ label }, { stored }]) => [label, stored[name]]),
        ...readers
          .filter(([, { open }]) => name in open)
          .map(([{ label }, { open }]) => [`the open note on ${label}`, open[name]]),
      ];
      const where = (/** @type {(text: string) => boolean} */ test) =>
        copies.filter(([, text]) => test(text)).map(([label]) => label);
      for (const write of this.savedWrites().filter(
        (it) => it.name === name && isPresent(it) && !this.#mayBeDiscarded(it),
      )) {
        const lacking = where((text) => !text.includes(write.text));
        if (lacking.length > 0)
          yield violation(
            lacking.length === copies.length ? LOST : STUCK,
            `${write.text} in ${name} has not reached ${lacking.join(", ")}`,
          );
      }
      if (new Set(copies.map(([, text]) => text)).size > 1)
        yield violation(
          AGREE,
          `${name} differs: ${copies.map(([label, text]) => `${label} has "${text}"`).join(", ")}`,
        );
      if (absent.length > 0) continue;

      for (const { seen, began } of this.actions.filter(
        (it) => it.op === "discard" && it.name === name && it.isSaved,
      )) {
        const keeping = where((text) => insertions(seen).some((part) => text.includes(part)));
        if (keeping.length > 0)
          yield violation(AGREE, `text that step ${began} discarded from ${name} is on ${keeping.join(", ")}`);
      }
      const expected = this.#mustBeListed(name) ?? readers[0]?.[1].listed.includes(name);
      for (const [{ label }, { listed }] of readers) {
        if (listed.includes(name) !== expected)
          yield violation(AGREE, `${label} ${expected ? "does not list" : "lists the deleted note"} ${name}`);
      }
    }
    for (const { name, text, file, author } of this.#uploadableFiles().filter(isPresent)) {
      if (!relays[author.relay][name].files.includes(file.sha256))
        yield violation(STUCK, `the file of ${text} in ${name} has not reached relay ${author.relay}`);
    }
    for (const [{ label }, { isSynced, unsent = [], detail }] of reports) {
      if (!isSynced || unsent.length > 0)
        yield violation(STUCK, `${label} is not in sync: ${detail}, unsent [${unsent.join()}]`);
    }
  }
}
