/** The issues that a new installation starts with. */
import { getSchema } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";
import { randomId } from "driftwood-sync";
import { updatePage } from "driftwood-sync/prosemirror";
import { PREFIX, type State } from "../shared/issue.ts";
import type { Issues } from "./triage.ts";

const SAMPLES: [title: string, state: State, assignee: string, labels: string[], description: string][] = [
  ["Publish the winter timetable", "Done", "ben", ["docs"], "The first ferry leaves at 7:10 from November."],
  [
    "Redraw the harbour map",
    "In progress",
    "ada",
    ["design"],
    "Pier 3 is missing, and the labels are too small on a phone.",
  ],
  [
    "Checkout crashes without a seat",
    "In progress",
    "ben",
    ["urgent"],
    "Book a crossing, skip the seat plan and press Pay.",
  ],
  ["Explain the refund rules", "Open", "", ["docs"], "Passengers ask what happens when a storm cancels a crossing."],
  ["Add tickets for bicycles", "Open", "ada", [], "Each ferry has room for twelve."],
];

export async function addSamples(issues: Issues): Promise<void> {
  const schema = getSchema([StarterKit]);
  for (const [index, [title, state, assignee, labels, text]] of SAMPLES.entries()) {
    const issue = await issues.open(PREFIX + randomId());
    const meta = issue.map("meta");
    meta.text("title").insert(0, title);
    meta.set("state", state);
    meta.set("created", index);
    meta.set("assignee", assignee);
    for (const label of labels) meta.setOf("labels").add(label);
    updatePage(issue, issue.text("description"), schema, {
      type: "doc",
      content: [{ type: "paragraph", content: [{ type: "text", text }] }],
    });
    await issue.close();
  }
}
