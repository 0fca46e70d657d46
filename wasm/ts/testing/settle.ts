/** Waits until a test's devices and their relay agree. It syncs them in rounds, until a whole round has changed nothing. */
import { setTimeout as sleep } from "node:timers/promises";

import { asDriftwoodError, DriftwoodError } from "../error.js";
import { open, refused, unsent } from "../index.node.js";
import type { Refused } from "../refused.js";
import type { Workspace } from "../workspace/types.js";
import type { Device } from "./device.js";
import type { RelayProcess } from "./relay-process.js";

/** No event reports the upload of a closed document. */
const UPLOAD_POLL_MS = 5;
const RELAY_POLL_MS = 20;

/** A device after a round. */
interface Outcome {
  /** It differs whenever the device's content does. */
  readonly state: string;
  readonly failure: DriftwoodError | undefined;
}

export async function settle(devices: readonly Device[], relay: RelayProcess, timeoutMs: number): Promise<void> {
  const ended = new AbortController();
  const waits = new Set<{ readonly what: string }>();
  const watch = async (): Promise<never> => {
    const deadlineMs = performance.now() + timeoutMs;
    while (relay.isRunning && performance.now() < deadlineMs) await sleep(RELAY_POLL_MS, undefined, ended);
    if (!relay.isRunning)
      throw new DriftwoodError("OFFLINE", `the relay is not running; call restart(). Its log ends:\n${relay.logTail}`);
    const pending = [...waits].map(({ what }) => what).join(", ") || "the next round";
    throw new DriftwoodError(
      "NOT_SETTLED",
      `the devices did not agree within ${timeoutMs} ms, and were waiting for ${pending}; check for a listener that answers each change with another, or raise timeoutMs`,
    );
  };
  const rounds = async (): Promise<void> => {
    for (let previous: string | undefined; !ended.signal.aborted;) {
      const outcomes = await Promise.all(devices.map((device) => sync(device, waits, ended.signal)));
      // A change that is set aside fails one round, and a lasting refusal fails each in the same way.
      const current = JSON.stringify(outcomes.map((outcome) => [outcome?.state, outcome?.failure?.message]));
      if (current === previous) {
        const failure = outcomes.find((outcome) => outcome?.failure)?.failure;
        if (failure !== undefined) throw failure;
        return;
      }
      previous = current;
    }
  };
  await Promise.race([watch(), rounds()]).finally(() => ended.abort());
}

async function sync(device: Device, waits: Set<object>, signal: AbortSignal): Promise<Outcome | undefined> {
  const online = await device.whileOnline();
  if (online === undefined) return undefined;
  const { documents, workspaces } = online;
  const step = async (subject: string, work: () => Promise<unknown>): Promise<DriftwoodError | undefined> => {
    const wait = { what: `${subject} on the device of ${device.user}` };
    waits.add(wait);
    try {
      await work();
      return undefined;
    } catch (cause) {
      const { code, message } = asDriftwoodError(cause);
      return new DriftwoodError(code, `${wait.what} cannot sync: ${message}`, { cause });
    } finally {
      waits.delete(wait);
    }
  };
  const entries = await refused(device.options);
  // These come first, because a workspace reports the same refusals as `UPLOAD_FAILED`.
  const failures = await Promise.all(
    entries.filter(({ applied }) => applied).map((entry) => step(`"${entry.name}"`, () => uploadAgain(device, entry))),
  );
  const syncs = [
    ...documents.map((doc) => step(`"${doc.name}"`, () => doc.saved("relay").then(() => doc.synced()))),
    ...workspaces.map((workspace) => step(`the workspace "${workspace.prefix}"`, () => workspace.synced())),
  ];
  failures.push(...(await Promise.all(syncs)));
  if (!failures.some(Boolean)) await step("the upload of closed documents", () => uploaded(device, signal));
  const stillOpen = (await device.whileOnline()) ?? { documents: [], workspaces: [] };
  const state = [
    stillOpen.documents.map((doc) => [doc.name, doc.version().join()]),
    stillOpen.workspaces.map(stateOf),
    entries.map(({ name, id }) => [name, id]),
  ];
  return { state: JSON.stringify(state), failure: failures.find(Boolean) };
}

/** The refusal of a closed document may be older than the user's rights, so this asks the relay. */
async function uploadAgain({ options }: Device, { name, code, message }: Refused): Promise<void> {
  // An encrypted document does not open without its vault.
  const doc = await open(name, { ...options, waitForDownload: false }).catch(() => undefined);
  if (doc === undefined) throw new DriftwoodError(code, message);
  await doc.saved("relay").finally(() => doc.close());
}

/** Waits until nothing is unsent, or something is refused. */
async function uploaded({ options }: Device, signal: AbortSignal): Promise<void> {
  while ((await unsent(options)).length > 0 && !(await refused(options)).some(({ applied }) => applied))
    await sleep(UPLOAD_POLL_MS, undefined, { signal });
}

function stateOf(workspace: Workspace): unknown {
  const summaries = workspace.summaries();
  // A document that is not on the device has no revision, but may have a summary.
  const rows = workspace.names().map((name) => [name, workspace.revision(name) ?? summaries.get(name)]);
  return [rows, workspace.deletedNames()];
}
