/** The bot's work: it labels the issues that mention a crash or an error. */
import type { Workspace } from "driftwood-sync";
import type { Issue, Summary } from "../shared/issue.ts";

export type Issues = Workspace<Issue, Summary | undefined>;

export function labelBugs(issues: Issues): void {
  let queue = triage(issues, issues.names()).catch(console.error);
  issues.on("change", ({ created, changed }) => {
    queue = queue.then(() => triage(issues, [...created, ...changed])).catch(console.error);
  });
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
