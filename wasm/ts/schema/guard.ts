/**
 * Enforces the schema of one open document.
 *
 * The engine cannot roll back, so each write is checked in advance, on a prediction of the content. A write is never refused for an
 * issue that the document already has: content that a merge made invalid stays editable.
 */
import type { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { AnyNode } from "../node.js";
import { isSameValue } from "../same-value.js";
import type { Schema, SchemaOptions, SchemaStatus } from "../schema-types.js";
import type { Session } from "../session.js";
import type { DocSet, DocSnapshot, TextPatch } from "../types.js";
import { describe, findIssues, forApp, highestVersion, Reporter, statusOf, tooNew, VERSIONS } from "./issues.js";
import { asStored, predict, type Prediction } from "./prediction.js";
import { type Finding, hidesRules, isMissing, NOT_SYNCHRONOUS, type Path } from "./validator.js";

/** Whether a path, relative to the changed container, lies in a value that the write supplies. */
type IsWritten = (path: Path) => boolean;

export class Guard {
  #schema: Schema | undefined;
  #version = 0;
  readonly #versions: DocSet;
  readonly #reporter = new Reporter();
  #isPrechecked = false;
  #isReviewQueued = false;
  /** Whether a local write has happened since the last call of {@link recordVersion}. */
  hasWritten = false;

  constructor(private readonly document: DocumentFace, private readonly session: Session) {
    this.#versions = document.set(VERSIONS);
  }

  /** Everyone who opens a document shares it, so each option keeps the value that it was last given. */
  configure({ schema, schemaVersion }: SchemaOptions): void {
    this.#schema = schema ?? this.#schema;
    this.#version = schemaVersion ?? this.#version;
    // The caller of `open` must be able to add a listener first.
    setTimeout(() => this.changed());
  }

  get hasSchema(): boolean {
    return this.#schema !== undefined;
  }

  status(): SchemaStatus {
    return statusOf(this.document.toJSON(), this.#schema, this.#version);
  }

  /** Schedules a review of the content. It may be called from inside the module. */
  changed(): void {
    if (this.#isReviewQueued) return;
    this.#isReviewQueued = true;
    queueMicrotask(() => {
      this.#isReviewQueued = false;
      try {
        const error = this.#reporter.errorFor(this.document.name, this.status());
        if (error !== undefined) this.document.report(error);
      } catch (error) {
        this.document.report(asDriftwoodError(error));
      }
    });
  }

  /**
   * Adds this client's version to the delta of its first edit. Doing so on opening would itself be an edit, which a reader may not
   * make, and which would restore a deleted document.
   */
  recordVersion(): void {
    if (!this.hasWritten) return;
    this.hasWritten = false;
    if (highestVersion(this.#versions.toJSON()) < this.#version) this.#writePrechecked(() => this.#versions.add(this.#version), false);
  }

  checkWritable(): void {
    if (highestVersion(this.#versions.toJSON()) > this.#version) throw tooNew(this.document.name);
  }

  checkSet(map: AnyNode, key: string, value: unknown): void {
    this.#check(map, (entries: object) => ({ ...entries, [key]: asStored(value) }), ([step]) => step === key);
  }

  checkDelete(map: AnyNode, key: string): void {
    // A transaction may write the key again.
    if (this.session.inTransaction || !Object.hasOwn(map.toJSON(), key)) return;
    this.#check(map, ({ [key]: _deleted, ...entries }: Record<string, unknown>) => entries, ([step]) => step === key);
  }

  checkSplice(list: AnyNode, at: number, deleted: number, values: readonly unknown[]): void {
    const isWritten: IsWritten = ([index]) => Number(index) >= at && Number(index) < at + values.length;
    this.#check(list, (old: unknown[]) => [...old.slice(0, at), ...values.map((value) => asStored(value)), ...old.slice(at + deleted)], values.length > 0 ? isWritten : undefined);
  }

  checkPatches(text: AnyNode, patches: readonly TextPatch[]): void {
    this.#check(text, (old: string) => patches.reduce((now, { at, deleted, inserted }) => now.slice(0, at) + inserted + now.slice(at + deleted), old));
  }

  checkIncrement(counter: AnyNode, amount: number): void {
    this.#check(counter, (old: number) => old + amount);
  }

  checkMembership(set: AnyNode, given: unknown, isMember: boolean): void {
    const value = asStored(given);
    const others = (old: unknown[]): unknown[] => old.filter((other) => !isSameValue(other, value));
    if (isMember) this.#check(set, (old: unknown[]) => [value, ...others(old)], ([index]) => index === 0);
    else this.#check(set, others);
  }

  /** Checks the combined result of several writes to a container, and then makes them as one transaction. */
  checkAndWrite(node: AnyNode, result: (asStored: (value: unknown) => unknown) => unknown, isWritten: IsWritten, write: () => void): void {
    this.#check(node, () => result(asStored), isWritten);
    this.#writePrechecked(write, true);
  }

  #writePrechecked(write: () => void, isUndone: boolean): void {
    // The flag is reset inside the transaction, so that the writes of subscribers are checked.
    this.session.transact(() => {
      this.#isPrechecked = true;
      try {
        write();
      } finally {
        this.#isPrechecked = false;
      }
    }, isUndone);
  }

  /** Inside a transaction, only the supplied values are checked, because a later write may resolve any other issue. */
  #check<T>(node: AnyNode, result: (old: T) => unknown, isWritten?: IsWritten): void {
    this.checkWritable();
    const { inTransaction } = this.session;
    if (this.#schema === undefined || this.#isPrechecked || (inTransaction && isWritten === undefined)) return;
    const before = this.document.toJSON();
    const after = predict(before, node, result(node.toJSON() as T));
    if (after === undefined) return;
    const issues = findIssues(this.#schema, after.content);
    let refused = issues.filter(({ path }) => path.length > after.path.length && isWithin(path, after.path) && isWritten?.(path.slice(after.path.length)));
    if (refused.length === 0) refused = addedIssues(this.#schema, before, after, inTransaction ? issues.filter(isThrown) : issues);
    if (refused.some(isThrown)) throw new DriftwoodError("INVALID_ARGUMENT", NOT_SYNCHRONOUS);
    if (refused.length > 0) throw new DriftwoodError("INVALID_EDIT", `the schema refuses this edit: ${describe(refused)}`, { cause: forApp(refused) });
  }
}

const isThrown = ({ kind }: Finding): boolean => kind === "thrown";
const isWithin = (path: Path, outer: Path): boolean => outer.every((step, depth) => step === path[depth]);

/** The issues that a write causes. A record is written one field at a time, so a missing field is none of them. */
function addedIssues(schema: Schema, before: DocSnapshot, after: Prediction, issues: readonly Finding[]): Finding[] {
  const present = issues.filter(({ path, kind }) => !isMissing(after.content, path) && !(kind === "incomplete" && isMissing(before, path)));
  if (present.length === 0) return [];
  // Indexes are left out, because an insertion or deletion shifts the issues after it.
  const pattern = ({ path }: Finding): string => JSON.stringify(path.map((step) => (typeof step === "number" ? 0 : step)));
  const known = findIssues(schema, before).filter(({ path }) => !isMissing(before, path));
  const patterns = known.map(pattern);
  const added = present.filter((issue) => {
    const wanted = pattern(issue);
    const index = patterns.findIndex((other, at) => other === wanted && (known[at]?.kind !== "incomplete" || issue.kind === "incomplete"));
    if (index >= 0) patterns[index] = "";
    return index < 0;
  });
  // The validator skips the rules around an invalid value and around a missing root. The write that ends this only reveals their issues.
  const [root = ""] = after.path;
  const isRepair = known.some(({ path, kind }, at) => patterns[at] !== "" && kind !== "incomplete" && isWithin(path, [root]));
  const reveals = isRepair || (isMissing(before, [root]) && hidesRules(schema, root));
  return reveals ? added.filter(({ path }) => isWithin(path, after.path)) : added;
}
