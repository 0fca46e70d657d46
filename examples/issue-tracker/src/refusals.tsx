/** Edits that the relay refuses, because they break a rule or because a share has ended. */
import type { Refused } from "driftwood-sync";
import { useRefused, useSummaries } from "driftwood-sync/react";
import type { ReactNode } from "react";
import { describe } from "./changes.ts";
import { showError } from "./errors.tsx";
import { documents } from "./store.ts";
import { explain } from "./words.ts";

/** A rule's message is written for users. */
const reasonOf = (entry: Refused): string => (entry.code === "RULE_REFUSED" ? entry.message : explain(entry));

export function Refusals(): ReactNode {
  const summaries = useSummaries(documents);
  return useRefused(documents).map((entry) => {
    const title = summaries.get(entry.name)?.title;
    // Applied edits are still in the issue, and upload by themselves if the right returns.
    const outcome = entry.applied ? "are only on this device" : "were not saved";
    return (
      <div key={entry.name + entry.id} className="notice" role="group" aria-label="Refused edits">
        <div>
          Your edits of {title ? `“${title}”` : "an issue"} {outcome}. {reasonOf(entry)}
          <ul>
            {[...new Set(entry.changes.flatMap(describe))].map((words) => (
              <li key={words}>{words}</li>
            ))}
          </ul>
        </div>
        {!entry.applied && <button onClick={() => void entry.retry().catch(showError)}>Try again</button>}
        {/* The second click of a double click would hit the next entry. */}
        <button onClick={({ detail }) => void (detail < 2 && entry.drop().catch(showError))}>Discard them</button>
      </div>
    );
  });
}
