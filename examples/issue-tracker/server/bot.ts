/** A bot is an ordinary client with its own token. It reads descriptions, so it has no `keep` function and downloads every issue. */
import { workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import { PREFIX, workspaceOptions } from "../shared/issue.ts";
import { BOT } from "../shared/users.ts";
import { DATA, RELAY_URL } from "./config.ts";
import { signToken } from "./tokens.ts";
import { type Issues, labelBugs } from "./triage.ts";

export async function startBot(): Promise<Issues> {
  const issues = await workspace(PREFIX, {
    ...workspaceOptions,
    relay: RELAY_URL,
    token: () => signToken(BOT, { member: true, docs: [{ prefix: PREFIX, right: "write" }] }),
    storage: fileStorage(`${DATA}/bot`),
  });
  issues.on("error", console.error);
  labelBugs(issues);
  return issues;
}
