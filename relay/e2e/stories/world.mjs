// Plays a story on real programs, and checks the promises after each step and at the end.
import { setTimeout as sleep } from "node:timers/promises";
import { serveApp } from "../support.mjs";
import { createDevice } from "./device.mjs";
import { AGREE, fileContent, Ledger, LOST, STUCK, violation } from "./ledger.mjs";
import { startRelays, tokenFor } from "./relays.mjs";
import { describeStep, NOTES, notesOf } from "./story.mjs";

/** @typedef {import("./app.mjs").Reply} Reply */
/** @typedef {import("./device.mjs").Device} Device */
/** @typedef {import("./story.mjs").Step} Step */

/** The only time limit that fails a story. It spans several of the clients' longest retry delays, which are 30 seconds. */
const STUCK_MS = Number(process.env.DRIFTWOOD_STUCK_SECONDS ?? 180) * 1000;
/** How long a step waits for a command that a fault may block. The command then continues beside the next steps. */
const PATIENCE_MS = 300;

/** Returns the result of a promise, or `undefined` if it takes longer. @template T @param {number} ms @param {Promise<T>} promise */
const atMost = (ms, promise) => Promise.race([promise, sleep(ms, undefined, { ref: false })]);

export class World {
  /** The steps so far, and the errors that the devices reported. @type {string[]} */
  trace = [];
  #ledger = new Ledger();
  /** @type {Device[]} */
  #devices = [];
  /** @type {Awaited<ReturnType<typeof startRelays>>} */
  #relays;
  #rights = { ann: "write", bob: "write" };
  /** The violations that were found between checks. @type {string[]} */
  #violations = [];

  /**
   * Rejects at the first broken promise.
   * @param {import("../support.mjs").Test} t @param {import("./story.mjs").Story} story @param {import("../postgres/support.mjs").Server} [server]
   */
  async play(t, story, server) {
    const origin = await serveApp(t, "relay/e2e/stories/app.mjs");
    this.#relays = await startRelays(t, story, origin, server);
    const onError = this.#onError.bind(this);
    this.#devices = await Promise.all(
      story.devices.map((setup, index) =>
        createDevice(t, { index, ...setup }, { origin, onError, ...this.#relays.ports[setup.relay] }),
      ),
    );
    await Promise.all(this.#devices.map((device) => this.#signIn(device)));
    this.trace.push(...this.#devices.map(({ account }) => `${account.label} uses relay ${account.relay}`));

    for (const step of story.steps) {
      this.trace.push(`${this.#nextStep()}. ${describeStep(story, step)}`);
      await this.#run(step);
      for (const { account, faults } of this.#devices)
        if (!faults.has("offline")) this.#ledger.markConnected(account.index);
      const device = this.#devices[step.device];
      if (device?.isRunning()) await this.#inspect(device);
      if (device) await this.#checkClaims(device.account.relay, { onlyNew: true });
    }
    this.#nextStep();
    await this.#finish();
  }

  relayLogs() {
    return this.#relays?.logs() ?? [];
  }

  /** Begins a step, and returns its number. */
  #nextStep() {
    this.#ledger.now++;
    for (const device of this.#devices) this.#excuseCurrentFaults(device);
    return this.#ledger.now;
  }

  /** Excuses the errors of the faults that are in force for a device. @param {Device} device */
  #excuseCurrentFaults({ account, faults, excuses }) {
    const own = [...faults].map((fault) => (fault === "offline" ? "disconnected" : fault));
    excuses.grant([...own, ...this.#relays.faultsOf(account.relay)], this.#ledger.now);
  }

  /** Excuses the errors of a fault that begins and ends within this step. @param {import("./excuses.mjs").Fault} fault @param {Device[]} devices */
  #excuse(fault, devices) {
    for (const { excuses } of devices) excuses.grant([fault], this.#ledger.now);
  }

  /** @param {import("./app.mjs").Failure} error @param {Device} device */
  #onError(error, device) {
    const { code, message } = error;
    const line = `      ${device.account.label} reports ${code}: ${message}`;
    if (!this.trace.slice(-5).includes(line)) this.trace.push(line);
    this.#excuseCurrentFaults(device);
    if (!device.excuses.explains(error))
      this.#violations.push(
        violation(code === "DOT_CONFLICT" ? AGREE : STUCK, `no fault explains that ${line.trim()}`),
      );
  }

  /** @param {Iterable<string>} violations */
  #require(violations = []) {
    const all = [...this.#violations, ...violations];
    if (all.length > 0) throw new Error([...new Set(all)].join("\n"));
  }

  /** Waits for a command that no fault may block. @param {Device} device @param {string} what @param {Promise<Reply>} request */
  async #complete({ account }, what, request) {
    let reply;
    for (const end = Date.now() + STUCK_MS; !reply && Date.now() < end; this.#require())
      reply = await atMost(1000, request);
    if (!reply || reply.error)
      this.#require([
        violation(STUCK, `${what} on ${account.label} ${reply ? `failed: ${reply.error.message}` : "does not end"}`),
      ]);
    return reply.value;
  }

  /** Issues a token with the user's current right. @param {Device} device @param {string} user @param {number} [expiry] In Unix seconds. */
  #tokenFor(device, user, expiry) {
    const right = this.#rights[user];
    // A client connects with a new token, and its first handshake can time out on a busy machine.
    this.#excuse("disconnected", [device]);
    device.faults[right === "write" ? "delete" : "add"]("reducedRight");
    return tokenFor(user, right, expiry);
  }

  /** @param {Device} device */
  #signIn(device, user = device.account.user) {
    return this.#complete(device, "start", device.start(user, this.#tokenFor(device, user)));
  }

  /** @param {Device} device @param {string} user */
  async #switchUser(device, user) {
    this.#excuse("closing", [device]);
    await this.#complete(device, "stop", device.request("stop"));
    await this.#signIn(device, user);
  }

  /** @param {Device} device @param {number} [expiry] */
  #giveToken(device, expiry) {
    return this.#complete(
      device,
      "token",
      device.request("token", { token: this.#tokenFor(device, device.account.user, expiry) }),
    );
  }

  /** Runs an action while no device can reach these relays. @param {number[]} relays @param {() => Promise<void>} action */
  async #isolate(relays, action) {
    const devices = this.#devices.filter(
      ({ account, faults }) => relays.includes(account.relay) && !faults.has("offline"),
    );
    this.#excuse("disconnected", devices);
    for (const { link } of devices) link.cut();
    await action();
    for (const { link } of devices) link.reconnect();
  }

  /** @param {Step} step */
  async #run(step) {
    const { op, relay, name } = step;
    const [device, relays, ledger] = [this.#devices[step.device], this.#relays, this.#ledger];
    switch (op) {
      case "write":
      case "attach":
      case "delete":
      case "discard":
      case "restore":
        return this.#change(device, step);
      case "open":
      case "close":
        if (op === "close") this.#excuse("closing", [device]);
        return atMost(device.faults.has("diskFull") ? PATIENCE_MS : STUCK_MS, device.request(op, { name }));
      case "fetch": {
        const files = ledger.filesFor(device.account.user);
        const write = files.findLast((it) => it.name === name) ?? files.at(-1);
        return write && atMost(PATIENCE_MS, this.#fetch(device, write));
      }
      case "saved":
      case "synced":
        return atMost(PATIENCE_MS, this.#waitForRelay(device, step));

      case "offline":
      case "silentlyOffline":
        device.faults.add("offline");
        return device.link.cut({ silently: op === "silentlyOffline" });
      case "online":
        device.faults.delete("offline");
        return device.link.reconnect();
      case "kill":
        return device.kill();
      case "start":
        return this.#signIn(device);
      case "switchUser":
        return this.#switchUser(device, step.user);
      case "diskFull":
      case "diskFree":
        return device.setDiskFull(op === "diskFull");
      case "expireToken": {
        const expiry = Math.floor(Date.now() / 1000) + 1;
        device.faults.add("expiredToken");
        await this.#giveToken(device, expiry);
        return sleep(Math.max(0, expiry * 1000 - Date.now()));
      }
      case "renewToken":
        device.faults.delete("expiredToken");
        return this.#giveToken(device);
      case "right": {
        this.#rights[step.user] = step.right;
        const affected = this.#devices.filter(
          (it) => it.account.user === step.user && it.isRunning() && !it.faults.has("expiredToken"),
        );
        return Promise.all(affected.map((it) => this.#giveToken(it)));
      }

      case "quota":
        this.#excuse("disconnected", this.#devices);
        return relays.setQuota(step.quota);
      case "killRelay":
        return relays.kill(relay);
      // The check comes before the devices can upload anything again.
      case "startRelay":
        return this.#isolate([relay], () => relays.start(relay).then(() => this.#checkClaims(relay)));
      case "relayDiskFull":
        return relays.fillDisk(relay);
      case "relayDiskFree":
        return this.#isolate([relay], () => relays.freeDisk(relay).then(() => this.#checkClaims(relay)));
      case "backup":
        return relays.backup(relay);
      case "restoreRelay":
      case "wipeRelay":
        return this.#isolate(relays.sharing(relay), async () => {
          // A relay learns late of the files that another relay of its database has stored.
          const readAll = () => Promise.all(relays.sharing(relay).map((index) => relays.read(index)));
          const before = await readAll();
          await relays.replaceStore(relay, { fromBackup: op === "restoreRelay" });
          ledger.forget(relays.sharing(relay), before, await readAll());
        });
      default:
        throw new Error(`unknown step ${op}`);
    }
  }

  /** @param {Device} device @param {Step} step */
  async #change(device, step) {
    const isDeletion = step.op === "delete" || step.op === "discard";
    const seen = isDeletion ? (await this.#inspect(device))?.stored[step.name] : "";
    const action = this.#ledger.begin(device.account, step, seen);
    const { name, text, file } = action;
    if (!text && !seen && device.account.profile === "rust") this.#excuse("absentNote", [device]);
    const request = device
      .request(text ? "write" : step.op, { name, text, file: file && fileContent(text, file.size) })
      .then((reply) => {
        Object.assign(action, { ended: this.#ledger.now, isSaved: !reply.error });
        return reply;
      });
    // A write needs only the device's storage. The other changes may need a download.
    if (text && !device.hadFullDisk) await this.#complete(device, step.op, request);
    else await atMost(PATIENCE_MS, request);
  }

  /** @param {Device} device @param {import("./ledger.mjs").Action} write */
  async #fetch(device, { name, text, file }) {
    const reply = await device.request("fetch", { name, reference: file });
    if (!reply.error && reply.value !== fileContent(text, file.size))
      this.#violations.push(violation(LOST, `${device.account.label} got other content for the file of ${text}`));
    return reply;
  }

  /** @param {Device} device @param {Step} step */
  async #waitForRelay(device, { op, name }) {
    const [{ account }, ledger] = [device, this.#ledger];
    const [own, all] = [ledger.savedWrites(account), ledger.savedWrites()];
    const { value, error } = await device.request(op, { name });
    if (error) return;
    if (op === "synced") ledger.claimWorkspace(account, "synced()", own);
    else
      ledger.claim(
        account,
        "saved()",
        all.filter((it) => it.name === name && (own.includes(it) || value.includes(it.text))),
      );
  }

  /** Checks a device's copies and records its claims. @param {Device} device @returns {Promise<import("./app.mjs").Report | undefined>} */
  async #inspect(device) {
    const { account } = device;
    const [writes, wasIdle] = [this.#ledger.savedWrites(account), device.isIdle()];
    const request = device.request("report", { names: NOTES });
    // Even reading takes a lock, which can need a write.
    const report = device.faults.has("diskFull")
      ? (await atMost(PATIENCE_MS, request))?.value
      : await this.#complete(device, "report", request);
    if (!report) return undefined;
    this.#ledger.claimReport(account, report, writes);
    this.#require(this.#ledger.checkCopy(account, report, writes));
    // A status can be stale, but an acknowledgement arrives after the errors of the faults that had ended before its write.
    // A command that is still running can fail on any earlier fault.
    if (report.isSynced && wasIdle && writes.length > 0) this.#withdrawExcuses(device, writes.at(-1).began);
    return report;
  }

  /** @param {Device} device @param {number} step The step of a write that the device's relay has acknowledged. */
  #withdrawExcuses({ account, excuses }, step) {
    const ended = excuses.withdrawBefore(step);
    if (ended.length > 0) this.trace.push(`      ${account.label} has recovered from: ${ended.join(", ")}`);
  }

  /** Compares the claims about a relay with its holdings, and returns those. @param {number} relay */
  async #checkClaims(relay, { onlyNew = false } = {}) {
    if (!this.#relays.isHealthy(relay)) return undefined;
    const claims = this.#ledger.claimsAbout(relay).filter(({ isChecked }) => !(onlyNew && isChecked));
    const holdings = await this.#relays.read(
      relay,
      NOTES.filter((name) => !onlyNew || claims.some(({ write }) => write.name === name)),
    );
    this.#require(this.#ledger.checkClaims(claims, holdings));
    return holdings;
  }

  /** Waits until all copies agree, without opening a note. @param {import("./ledger.mjs").Account[]} absent */
  async #converge(absent) {
    for (const end = Date.now() + STUCK_MS; ; await sleep(200)) {
      const reports = await Promise.all(
        this.#devices.map(async (device) => [device.account, await this.#inspect(device)]),
      );
      const holdings = await Promise.all(this.#relays.ports.map((_, relay) => this.#checkClaims(relay)));
      const violations = [...this.#ledger.checkEnding(reports, holdings, absent)];
      if (violations.length === 0) return;
      if (Date.now() > end) this.#require(violations);
    }
  }

  async #finish() {
    this.trace.push("The faults have ended.");
    const absent = this.#devices.flatMap(({ accounts, account }) =>
      [...accounts.values()].filter(({ user }) => user !== account.user),
    );
    await this.#converge(absent);
    if (absent.length > 0) {
      this.trace.push("The users who signed out return to their devices.");
      await Promise.all(absent.map(({ index, user }) => this.#switchUser(this.#devices[index], user)));
      await this.#converge([]);
    }
    this.trace.push("Every device writes once more, which ends its excuses.");
    for (const device of this.#devices) {
      this.#nextStep();
      await this.#change(device, { op: "write", name: notesOf(device.account.user).at(-1) });
    }
    await this.#converge([]);
    this.trace.push("Every device fetches every file.");
    await Promise.all(
      this.#devices.map(async (device) => {
        for (const write of this.#ledger.filesFor(device.account.user))
          await this.#complete(device, `fetching the file of ${write.text}`, this.#fetch(device, write));
      }),
    );
    this.#require();
  }
}
