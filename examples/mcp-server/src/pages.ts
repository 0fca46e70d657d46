/** The agent's replica of the pages. Each call first catches up with the relay, so the agent never takes a stale copy for the page. */
import { type Doc, DriftwoodError, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import { type Review, type Suggestion, suggestions } from "driftwood-sync/suggestions";
import { PREFIX, schema, TEXT, titleOf } from "./model.ts";

const RELAY_URL = process.env.RELAY_URL || "ws://127.0.0.1:4455";
const RELAY_TIMEOUT_MS = Number(process.env.RELAY_TIMEOUT_MS) || 10_000;
const AGENT_NAME = process.env.AGENT_NAME || "Agent";

const opening = workspace(PREFIX, {
  relay: RELAY_URL,
  token: process.env.RELAY_TOKEN || undefined,
  // The folder keeps the replica ID and unsent suggestions across restarts. An MCP client may choose any working directory.
  storage: fileStorage(process.env.DATA_FOLDER || new URL("../data", import.meta.url)),
  summarize: titleOf,
  waitForDownload: false,
}).catch(explain);

// If opening fails, as with an expired token, the server keeps running so that each tool can tell the agent why.
const log = ({ message }: Error): void => console.error(message);
opening.then((pages) => pages.on("error", log), log);

export const closePages = (): Promise<void> => opening.then((pages) => pages.close()).catch(log);

function explain(error: unknown): never {
  if (!(error instanceof DriftwoodError)) throw error;
  const remedy = ["UNAUTHENTICATED", "FORBIDDEN"].includes(error.code) ? " Ask the user to check RELAY_TOKEN." : "";
  throw new Error(`Syncing with ${RELAY_URL} failed (${error.code}): ${error.message}.${remedy}`, { cause: error });
}

/** Driftwood waits for as long as it is offline, but an agent needs an answer. */
function answersInTime(request: Promise<void>): Promise<boolean> {
  const timeout = new Promise<boolean>((resolve) => setTimeout(resolve, RELAY_TIMEOUT_MS, false).unref());
  return Promise.race([request.then(() => true, explain), timeout]);
}

async function catchUp(replica: { synced(): Promise<void> }): Promise<void> {
  if (!(await answersInTime(replica.synced())))
    throw new Error(`The relay at ${RELAY_URL} does not answer. Try again, or ask the user to start it.`);
}

export async function listPages(): Promise<{ page: string; title: string }[]> {
  const pages = await opening;
  await catchUp(pages);
  // The relay leaves out the documents that a token may not read.
  if (pages.names().length === 0)
    throw new Error(
      `${RELAY_URL} has no page under "${PREFIX}" that you may read. Ask the user to create one, or to check RELAY_TOKEN.`,
    );
  return pages.names().map((page) => ({ page, title: pages.summaries().get(page) ?? "" }));
}

export async function withPage<T>(name: string, use: (doc: Doc) => T | Promise<T>): Promise<T> {
  const pages = await opening;
  if (!pages.has(name)) await catchUp(pages);
  // Opening an unknown name would give an empty document.
  if (!pages.has(name)) throw new Error(`There is no page "${name}" that you may read. Call list_pages for the names.`);
  const doc = await pages.open(name, { waitForDownload: false });
  try {
    await catchUp(doc);
    return await use(doc);
  } finally {
    await doc.close();
  }
}

export function withReview<T>(name: string, use: (review: Review, doc: Doc) => T | Promise<T>): Promise<T> {
  return withPage(name, async (doc) => {
    const review = await suggestions(doc, doc.text(TEXT), schema, { author: AGENT_NAME }).catch(explain);
    await catchUp(review.companion);
    return use(review, doc);
  });
}

/** Resolves when a new suggestion is on disk, with whether the relay has it too. */
export async function save(review: Review, suggestion: Suggestion): Promise<boolean> {
  try {
    await review.companion.saved("local");
    return await answersInTime(review.companion.saved("relay"));
  } catch (error) {
    // The client would keep retrying, and deliver a suggestion that the agent believes has failed.
    review.remove(suggestion);
    throw error;
  }
}
