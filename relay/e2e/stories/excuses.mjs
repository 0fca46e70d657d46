// Decides whether a fault explains an error that a device reports.

/** @typedef {keyof typeof ERRORS} Fault */

const STORAGE_ERRORS = ["STORAGE_FULL", "STORAGE_FAILED", "STORAGE_UNAVAILABLE"];

/** The error codes that each fault explains. */
const ERRORS = {
  closing: ["CLOSED"],
  disconnected: ["OFFLINE", "TRANSFER_FAILED"],
  // The Rust client refuses to delete or restore a note that it does not have. Its app reports that with this code.
  absentNote: ["OFFLINE"],
  reducedRight: ["FORBIDDEN"],
  quota: ["QUOTA_BYTES", "QUOTA_DOCUMENTS"],
  expiredToken: ["UNAUTHENTICATED", "TOKEN_FAILED", "OFFLINE"],
  // A note whose copy cannot be read opens in memory.
  diskFull: [...STORAGE_ERRORS, "NOT_PERSISTENT"],
  // On PostgreSQL, the database is stopped instead.
  relayDiskFull: [...STORAGE_ERRORS, "UNAVAILABLE"],
};

/** The faults that make a relay or the device's storage refuse a document. @type {Fault[]} */
const REFUSALS = ["reducedRight", "quota", "expiredToken", "diskFull", "relayDiskFull"];

/** The faults whose errors one device may report. An excuse outlasts its fault, until the device shows that it has recovered. */
export class Excuses {
  /** The last step during which each fault was in force. @type {Map<Fault, number>} */
  #lastSteps = new Map();

  /** Records that these faults are in force during a step. @param {Fault[]} faults @param {number} step */
  grant(faults, step) {
    for (const fault of faults) this.#lastSteps.set(fault, step);
  }

  /** Withdraws the excuses of the faults that had ended before a step, and returns those faults. @param {number} step */
  withdrawBefore(step) {
    const ended = this.faults().filter((fault) => this.#lastSteps.get(fault) < step);
    for (const fault of ended) this.#lastSteps.delete(fault);
    return ended;
  }

  faults() {
    return [...this.#lastSteps.keys()];
  }

  /** @param {import("./app.mjs").Failure} error */
  explains({ code, message }) {
    const isWrapper = code === "UPLOAD_FAILED" || code === "DOWNLOAD_FAILED";
    // If the client knows the cause of a failed background transfer, the message ends with the cause's code.
    const cause = isWrapper ? /\(([A-Z_]+)\)$/.exec(message)?.[1] : code;
    return this.faults().some((fault) => (cause ? ERRORS[fault].includes(cause) : REFUSALS.includes(fault)));
  }
}
