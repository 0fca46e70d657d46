/** A real relay with write rules, and devices that edit issues on it. */
import { createRequire } from "node:module";
import { onTestFinished } from "vitest";

import { type Doc, type DocSnapshot, open, type OpenOptions } from "driftwood-sync";

import { historyRelay, tokenOf } from "./history-relay.js";
import { closeLosingEdits } from "./teardown.js";

/** `scratch` writes a temporary file, and returns its path. */
export const { scratch } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");

const RULES = `
[[documents]]
names = "issues/*"

[[documents.rule]]
on = ["create"]
allow = "after.meta.author == claims.sub"
message = "Create issues under your own name."

[[documents.rule]]
on = ["update"]
allow = "!touches('meta.author')"
message = "The author cannot change."

[[documents.rule]]
on = ["update"]
allow = "!after.?body.orValue('').contains('SPAM')"
message = "No spam."

[[documents.rule]]
on = ["delete"]
allow = "before.meta.author == claims.sub"
message = "Only the author can delete an issue."
`;

export const AUTHOR_REFUSAL = { code: "RULE_REFUSED", message: "The author cannot change." };

export async function ruledRelay(...args: string[]) {
  const relay = await historyRelay("--rules", scratch(RULES), ...args);
  const admin = tokenOf("admin", "admin");
  let count = 0;
  /** The options of a user's new device. */
  const device = (user: string, options: OpenOptions = {}): OpenOptions => ({
    relay: relay.url,
    token: tokenOf(user),
    namespace: `ruled-${count++}`,
    ...options,
  });
  /** Opens a document, and closes it after the test. */
  const opened = async (name: string, options: OpenOptions): Promise<Doc> => {
    const doc = await open(name, options);
    onTestFinished(() => closeLosingEdits(doc));
    return doc;
  };
  /** Ada's copy of a new issue that the relay has. */
  const issue = async (prefix = "issues/"): Promise<Doc> => {
    const ada = await opened(`${prefix}${count++}`, device("ada"));
    await ada.map("meta").assign({ author: "ada", title: "Ferry" }).saved("relay");
    return ada;
  };
  const content = async (name: string): Promise<DocSnapshot> => JSON.parse((await relay.read(name, admin)).text);
  return { ...relay, admin, device, opened, issue, content };
}

/** Commits a write by itself. */
export async function commit<T>(doc: Doc, write: () => T): Promise<T> {
  const result = doc.transact(write);
  await (doc.status.persistent ? doc.saved("local") : new Promise(setImmediate));
  return result;
}
