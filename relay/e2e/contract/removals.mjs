// What each kind of removal does to each store that derives from a document. The values are the manual's promises.
// `removals.test.mjs` generates its tests from this table. A missing, extra or invalid cell fails when the module loads.
import assert from "node:assert/strict";

/** The store still has the note. */
export const KEPT = "kept";
/** The store does not have the note, and never gets it back. */
export const GONE = "gone";
/** The store lacks the note until its user is signed in and connected again. */
export const RETURNS = "returns";
/** Like `RETURNS`, but the store may have the note meanwhile. */
export const MAY_STAY = "may stay";
/** The manual promises nothing, because the store is a cache of content that the device keeps. */
export const ANY = "any";

/** An unsent edit and its file reach the relay. */
export const UPLOADED = "uploaded";
/** Only the removal reaches the relay. */
export const CANCELLED = "cancelled";
/** They stay on the device and count as unsent. */
export const REFUSED = "refused";
/** They leave the outbox, and become refused work. */
export const SET_ASIDE = "set aside";
/** They are lost, and nothing counts as unsent. */
export const DROPPED = "dropped";
/** The edit reaches the relay. The file is lost, so the note stays unsent. */
export const FILE_LOST = "file lost";

const PRESENCE = [KEPT, GONE, RETURNS, MAY_STAY, ANY];

/** The values that each column allows. */
export const COLUMNS = {
  /** The content of the local copy. */
  copy: PRESENCE,
  outbox: [UPLOADED, CANCELLED, REFUSED, SET_ASIDE, DROPPED, FILE_LOST],
  /** The workspace's names and its count of documents. */
  listing: PRESENCE,
  /** `deletedNames()`. */
  trash: PRESENCE,
  summary: PRESENCE,
  /** The stored view for previews. */
  view: PRESENCE,
  /** A named version in the journal. */
  journal: PRESENCE,
  /** The copy from before an earlier expiry, as the workspace offers it. */
  recovery: PRESENCE,
  /** The local copy of an uploaded file. */
  attachments: PRESENCE,
  /** How the workspace tells the app: not at all, in the `deleted` field of a change, or with an error that has this code. */
  event: ["none", "deleted", "DESTROYED", "ACCOUNT_CHANGED", "STORAGE_CLEARED"],
  /** The code with which the workspace rejects the calls in `REFUSED_CALLS`, also offline. */
  refusal: ["none", "PURGED"],
  /** The versions on the relay. */
  history: [KEPT, GONE],
  /** The note's share of a quota. */
  quota: [KEPT, GONE],
};

/** The device's commands that fail with each refusal. `writeNames` is a bulk edit. */
export const REFUSED_CALLS = {
  none: [],
  PURGED: ["writeNames", "restore", "recover", "delete", "discard"],
};

/** @typedef {keyof typeof COLUMNS} Column */
/** @typedef {Record<Column, string | { open: string, closed: string }>} Row A cell can depend on whether the note is open. */

/** @satisfies {Record<string, Row>} */
export const TABLE = {
  erase: {
    copy: GONE,
    outbox: CANCELLED,
    listing: KEPT,
    trash: GONE,
    summary: GONE,
    view: GONE,
    journal: GONE,
    recovery: KEPT,
    attachments: KEPT,
    event: "none",
    refusal: "none",
    history: GONE,
    quota: KEPT,
  },
  delete: {
    copy: KEPT,
    outbox: UPLOADED,
    listing: GONE,
    trash: KEPT,
    summary: GONE,
    view: GONE,
    journal: KEPT,
    recovery: KEPT,
    attachments: KEPT,
    event: "deleted",
    refusal: "none",
    history: KEPT,
    quota: KEPT,
  },
  discard: {
    copy: GONE,
    outbox: CANCELLED,
    listing: GONE,
    trash: GONE,
    summary: GONE,
    view: GONE,
    journal: KEPT,
    recovery: GONE,
    attachments: KEPT,
    event: "deleted",
    refusal: "none",
    history: GONE,
    quota: GONE,
  },
  // An edit that the expiry has not seen lists the note again. Every scenario does that first, to get its copy for recovery.
  expire: {
    copy: GONE,
    outbox: UPLOADED,
    listing: GONE,
    trash: GONE,
    summary: GONE,
    view: GONE,
    journal: KEPT,
    recovery: GONE,
    attachments: KEPT,
    event: "deleted",
    refusal: "none",
    history: GONE,
    quota: GONE,
  },
  purge: {
    copy: KEPT,
    outbox: REFUSED,
    listing: GONE,
    trash: GONE,
    summary: GONE,
    view: KEPT,
    journal: KEPT,
    recovery: GONE,
    attachments: KEPT,
    event: "deleted",
    refusal: "PURGED",
    history: GONE,
    quota: GONE,
  },
  revoke: {
    copy: GONE,
    outbox: SET_ASIDE,
    listing: GONE,
    trash: GONE,
    summary: GONE,
    view: GONE,
    journal: GONE,
    recovery: GONE,
    attachments: GONE,
    event: "deleted",
    refusal: "none",
    history: KEPT,
    quota: KEPT,
  },
  destroy: {
    copy: RETURNS,
    outbox: DROPPED,
    listing: MAY_STAY,
    trash: GONE,
    summary: RETURNS,
    view: GONE,
    journal: GONE,
    recovery: GONE,
    attachments: GONE,
    event: "none",
    refusal: "none",
    history: KEPT,
    quota: KEPT,
  },
  wipe: {
    copy: RETURNS,
    outbox: DROPPED,
    listing: RETURNS,
    trash: GONE,
    summary: RETURNS,
    view: GONE,
    journal: GONE,
    recovery: GONE,
    attachments: GONE,
    event: "DESTROYED",
    refusal: "none",
    history: KEPT,
    quota: KEPT,
  },
  "change of account": {
    copy: RETURNS,
    outbox: UPLOADED,
    listing: RETURNS,
    trash: GONE,
    summary: RETURNS,
    view: GONE,
    journal: RETURNS,
    recovery: RETURNS,
    attachments: RETURNS,
    event: "ACCOUNT_CHANGED",
    refusal: "none",
    history: KEPT,
    quota: KEPT,
  },
  eviction: {
    copy: { open: KEPT, closed: RETURNS },
    outbox: { open: FILE_LOST, closed: DROPPED },
    listing: { open: KEPT, closed: MAY_STAY },
    trash: GONE,
    summary: { open: KEPT, closed: RETURNS },
    view: { open: ANY, closed: GONE },
    journal: { open: KEPT, closed: GONE },
    recovery: GONE,
    attachments: GONE,
    event: "STORAGE_CLEARED",
    refusal: "none",
    history: KEPT,
    quota: KEPT,
  },
};

/** A note that no removal has reached. @type {Row} */
export const UNTOUCHED = {
  copy: KEPT,
  outbox: UPLOADED,
  listing: KEPT,
  trash: GONE,
  summary: KEPT,
  view: KEPT,
  journal: KEPT,
  recovery: KEPT,
  attachments: KEPT,
  event: "none",
  refusal: "none",
  history: KEPT,
  quota: KEPT,
};

/** Returns a row's values for an open or a closed note. @param {Row} row @param {boolean} isOpen @returns {Record<Column, string>} */
export const cellsOf = (row, isOpen) =>
  Object.fromEntries(
    Object.entries(row).map(([column, cell]) => [
      column,
      typeof cell === "string" ? cell : cell[isOpen ? "open" : "closed"],
    ]),
  );

for (const [name, row] of Object.entries({ ...TABLE, UNTOUCHED })) {
  assert.deepEqual(Object.keys(row), Object.keys(COLUMNS), `the row "${name}" must have one cell for each column`);
  for (const [column, value] of [true, false].flatMap((isOpen) => Object.entries(cellsOf(row, isOpen)))) {
    assert.ok(COLUMNS[column].includes(value), `"${value}" is no value for the cell "${name}", "${column}"`);
  }
}
