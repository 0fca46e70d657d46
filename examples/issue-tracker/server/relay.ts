/** Runs the relay with its rules, and tells it when rights change. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { PREFIX } from "../shared/issue.ts";
import { APP_URL, DATA, RELAY_ADDRESS } from "./config.ts";
import { prepareRules } from "./rules.ts";
import { PUBLIC_KEY_FILE, signToken } from "./tokens.ts";

/** Resolves when the relay listens. This process and the relay then exit together. */
export async function startRelay(): Promise<void> {
  const relay = spawn(
    process.execPath,
    [
      createRequire(import.meta.url).resolve("driftwood-relay/launcher.js"),
      "--listen",
      RELAY_ADDRESS,
      "--data",
      `${DATA}/relay`,
      "--auth-key",
      PUBLIC_KEY_FILE,
      "--authorize-url",
      `${APP_URL}/api/authorize`,
      "--rules",
      prepareRules(),
      "--history",
      PREFIX,
      "--log",
      "warn",
    ],
    { stdio: ["ignore", "pipe", "inherit"] },
  );
  relay.on("exit", (code) => process.exit(code ?? 1));
  process.on("exit", () => relay.kill());
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => relay.kill(signal));
  await once(relay.stdout, "data");
}

/** Makes the relay ask `/api/authorize` again now. Otherwise it would use its cached answer for up to a minute. */
export async function recheck(user: string, document: string): Promise<void> {
  const token = await signToken("server", { docs: [{ prefix: "", right: "admin" }] });
  const response = await fetch(`http://${RELAY_ADDRESS}/api/revocations`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}` },
    body: JSON.stringify({ action: "recheck", user, document }),
  });
  if (!response.ok) throw new Error(`The relay refused the recheck: ${await response.text()}`);
}
