/** A bot is an ordinary client with its own token. This one labels the issues that mention a crash or an error. */
import { workspace, type Workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import { type Issue, PREFIX, type Summary, workspaceOptions } from "../shared/issue.ts";
import { BOT } from "../shared/users.ts";
import { DATA, RELAY_URL } from "./config.ts";
import { signToken } from "./tokens.ts";

export type Issues = Workspace<Issue, Summary | undefined>;

export async function startBot(): Promise<Issues> {
  const issues = await workspace(PREFIX, {
    ...workspaceOptions,
    relay: RELAY_URL,
    token: () => signToken(BOT, { member: true, docs: [{ prefix: PREFIX, right: "write" }] }),
    storage: fileStorage(`${DATA}/bot`),
  });
  issues.on("error", console.error);

  let queue = triage(issues, issues.names()).catch(console.error);
  issues.on("change", ({ created, changed }) => {
    queue = queue.then(() => triage(issues, [...created, ...changed])).catch(console.error);
  });
  return issues;
}

/** Labels each issue at most once, so that a user can remove the label again. */
async function triage(issues: Issues, names: readonly string[]): Promise<void> {
  const bugs: string[] = [];
  for (const name of names) {
    const { meta, description = "", bot } = (await issues.read(name)) ?? {};
    if (meta && !bot?.triaged && /\b(crash|error)/i.test(`${meta.title ?? ""} ${description}`)) bugs.push(name);
  }
  const labelling = issues.update(bugs, (issue) =>
    issue.transact(() => {
      issue.map("meta").setOf("labels").add("bug");
      issue.map("bot").set("triaged", true);
    }),
  );
  await labelling.catch((error: Error) => console.error(`The bot could not label every bug: ${error.message}`));
}
