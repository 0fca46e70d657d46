/** `driftwood-sync/testing`: a real relay and simulated devices, for an app's tests in Node. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { checkedCount, checkOptions } from "./check.js";
import { DriftwoodError } from "./error.js";
import { Device } from "./testing/device.js";
import { RelayProcess } from "./testing/relay-process.js";
import { settle } from "./testing/settle.js";
import { checkedClaims, Signer } from "./testing/signer.js";
import type { TestRelay, TestRelayOptions } from "./testing/types.js";

export type { Claims, Grant, TestDevice, TestRelay, TestRelayOptions } from "./testing/types.js";

const SETTLE_TIMEOUT_MS = 30_000;
/** With these flags the relay grants rights itself, and a default grant would hide their effect. */
const GRANTING_FLAG = /^--(auth-rule|authorize-url|config)(=|$)/;

/**
 * Starts a relay on a free loopback port, with a temporary folder and signing key. The relay and the folder do not outlive this process.
 *
 * ```ts
 * await using team = await testRelay({ rules: "rules.toml" });
 * const issues = await team.device({ sub: "ada" }).workspace("issues/");
 * await team.settled();
 * ```
 *
 * The program is the file that `DRIFTWOOD_RELAY_BIN` names, or else that of the npm package `driftwood-relay`. The call rejects with
 * `RELAY_MISSING` if there is none, and with `RELAY_FAILED` and the relay's message if it does not start.
 */
export async function testRelay(options: TestRelayOptions = {}): Promise<TestRelay> {
  const flags = flagsOf(options);
  const signer = new Signer(flags.some((flag) => GRANTING_FLAG.test(flag)) ? [] : [{ prefix: "", right: "write" }]);
  const relay = new RelayProcess(flags, signer.publicKey);
  await relay.start().catch(async (error: unknown) => {
    await relay.close();
    throw error;
  });

  const devices: Device[] = [];
  let closing: Promise<void> | undefined;
  const checkOpen = (): void => {
    if (closing !== undefined) throw new DriftwoodError("CLOSED", "the test relay was closed");
  };
  const close = (): Promise<void> =>
    (closing ??= Promise.allSettled(devices.map((device) => device.close())).then(() => relay.close()));
  return {
    url: relay.url,
    get log() {
      return relay.log;
    },
    token: (claims) => signer.sign(checkedClaims(claims)),
    device(claims) {
      checkOpen();
      const folder = join(relay.folder, `device-${devices.length}`);
      const device = new Device(relay.url, folder, signer, checkedClaims(claims));
      devices.push(device);
      return device;
    },
    async settled(given) {
      checkOpen();
      checkOptions("settled", given, ["timeoutMs"]);
      await settle(devices, relay, checkedCount(given?.timeoutMs ?? SETTLE_TIMEOUT_MS, "timeoutMs"));
    },
    stop: () => relay.stop(),
    async restart() {
      await relay.stop();
      checkOpen();
      await relay.start();
      for (const device of devices) device.reconnect();
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

function flagsOf(options: TestRelayOptions): string[] {
  if (typeof options !== "object") throw new DriftwoodError("INVALID_ARGUMENT", "testRelay takes { rules, args }");
  checkOptions("testRelay", options, ["rules", "args"]);
  const { rules, args = [] } = options;
  if (!Array.isArray(args) || args.some((arg) => typeof arg !== "string"))
    throw new DriftwoodError("INVALID_ARGUMENT", 'args must be an array of strings, such as ["--history", "notes/"]');
  if (rules === undefined) return [...args];
  // A DOM environment replaces the class `URL`.
  const path = String(rules);
  return ["--rules", path.startsWith("file:") ? fileURLToPath(path) : path, ...args];
}
