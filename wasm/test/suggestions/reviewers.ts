/** Users with a review and an editor, who exchange their pages and companions only when a test says so. */
import type { Node } from "prosemirror-model";
import { Transform } from "prosemirror-transform";
import { expect } from "vitest";

import type { Doc } from "driftwood-sync";
import { nodeOf } from "driftwood-sync/prosemirror";
import { type Review, type Suggestion, suggestions } from "driftwood-sync/suggestions";
import { meet } from "../editors.js";
import { schema } from "../intent/commands.js";
import { type Editor, editors, linesOf, positionOf } from "../page-moves/editor.js";

export interface User extends Editor {
  /** With the calls that the editor plugin uses. */
  readonly review: Review & {
    revise(suggestion: Suggestion, transform: Transform): Suggestion | undefined;
    withdraw(suggestion: Suggestion): void;
  };
}

export async function withReview(editor: Editor, author = "ada"): Promise<User> {
  editor.doc.on("error", (error) => editor.errors.push(String(error)));
  return { ...editor, review: (await suggestions(editor.doc, editor.text, schema, { author })) as User["review"] };
}

export async function users(...blocks: Node[]): Promise<[User, User, User]> {
  const [ada, ben, cy] = await editors(blocks, 3);
  return [await withReview(ada, "ada"), await withReview(ben, "ben"), await withReview(cy!, "cy")];
}

export const companions = (...all: User[]): { doc: Doc }[] => all.map(({ review }) => ({ doc: review.companion }));

/** Exchanges pages and companions until no replica has new changes. */
export async function sync(...all: User[]): Promise<void> {
  const groups = [all, companions(...all)];
  for (let round = 0; ; round += 1) {
    await Promise.resolve();
    if (groups.every((group) => new Set(group.map(({ doc }) => doc.version().join())).size === 1)) return;
    if (round > 8) throw new Error("the replicas keep writing");
    for (const group of groups) meet(...group);
  }
}

export const pageOf = ({ text }: Pick<User, "text">): Node => nodeOf(schema, text);

export type Change = (transform: Transform, from: number, to: number) => Transform;

/** A transform of the current page, which finds its place by some words. */
export function changeAt(user: Pick<User, "text">, words: string, change: Change | string): Transform {
  const transform = new Transform(pageOf(user));
  const from = positionOf(transform.doc, words);
  if (typeof change !== "string") return change(transform, from, from + words.length);
  return transform.replaceWith(from, from + words.length, change === "" ? [] : schema.text(change));
}

export const propose = (user: Pick<User, "text" | "review">, words: string, change: Change | string): Suggestion =>
  user.review.propose(changeAt(user, words, change));

export const inserting =
  (typed: string): Change =>
  (transform, _, to) =>
    transform.insert(to, schema.text(typed));

export const accept = ({ review }: Pick<User, "review">, index = 0): void => review.accept(review.all[index]!);

export const statesOf = ({ review }: Pick<User, "review">): string[] => review.all.map(({ state }) => state);

/** Syncs, and checks the editor, a new reader and the plain text of every user. `lines` are separated by "|". */
export async function expectPage(all: User[], lines: string): Promise<void> {
  await sync(...all);
  for (const user of all) {
    expect([linesOf(user.view.state.doc), linesOf(pageOf(user)), user.errors]).toEqual([lines, lines, []]);
    expect(user.text.toString().replaceAll("\n", "").length).toBe(lines.replaceAll("|", "").length);
  }
}
