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
import type { Schema, SchemaIssue, SchemaOptions, SchemaStatus } from "../schema-types.js";
import type { Session } from "../session.js";
import type { DocSet, DocSnapshot, TextPatch } from "../types.js";
import { describe, findIssues, highestVersion, isMissing, type Path, Reporter, statusOf, tooNew, VERSIONS } from "./issues.js";
import { predict } from "./prediction.js";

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
    this.#check(map, (entries: object) => ({ ...entries, [key]: value }), ([step]) => step === key);
  }

  checkDelete(map: AnyNode, key: string): void {
    // A transaction may write the key again.
    if (this.session.inTransaction || !Object.hasOwn(map.toJSON(), key)) return;
    this.#check(map, ({ [key]: _deleted, ...entries }: Record<string, unknown>) => entries, ([step]) => step === key);
  }

  checkSplice(list: AnyNode, at: number, deleted: number, values: readonly unknown[]): void {
    const isWritten: IsWritten = ([index]) => Number(index) >= at && Number(index) < at + values.length;
    this.#check(list, (old: unknown[]) => [...old.slice(0, at), ...values, ...old.slice(at + deleted)], values.length > 0 ? isWritten : undefined);
  }

  checkPatches(text: AnyNode, patches: readonly TextPatch[]): void {
    this.#check(text, (old: string) => patches.reduce((now, { at, deleted, inserted }) => now.slice(0, at) + inserted + now.slice(at + deleted), old));
  }

  checkIncrement(counter: AnyNode, amount: number): void {
    this.#check(counter, (old: number) => old + amount);
  }

  checkMembership(set: AnyNode, value: unknown, isMember: boolean): void {
    const others = (old: unknown[]): unknown[] => old.filter((other) => !isSameValue(other, value));
    if (isMember) this.#check(set, (old: unknown[]) => [value, ...others(old)], ([index]) => index === 0);
    else this.#check(set, others);
  }

  /** Checks the combined result of several writes to a container, and then makes them as one transaction. */
  checkAndWrite<T>(node: AnyNode, result: (old: T) => unknown, isWritten: IsWritten, write: () => void): void {
    this.#check(node, result, isWritten);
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
    let refused = issues.filter(({ path }) =>
      path.length > after.path.length && after.path.every((step, depth) => step === path[depth]) && isWritten?.(path.slice(after.path.length)));
    if (refused.length === 0 && !inTransaction) refused = this.#addedIssues(before, after.content, issues);
    if (refused.length > 0) throw new DriftwoodError("INVALID_EDIT", `the schema refuses this edit: ${describe(refused)}`, { cause: refused });
  }

  /** Ignores missing values, because a record is written one field at a time. */
  #addedIssues(before: DocSnapshot, after: DocSnapshot, issues: readonly SchemaIssue[]): SchemaIssue[] {
    const present = issues.filter(({ path }) => !isMissing(after, path));
    if (present.length === 0) return [];
    // Indexes are left out, because an insertion or deletion shifts the issues after it.
    const pattern = ({ path }: SchemaIssue): string => JSON.stringify(path.map((step) => (typeof step === "number" ? 0 : step)));
    const known = findIssues(this.#schema, before).filter(({ path }) => !isMissing(before, path)).map(pattern);
    return present.filter((issue) => {
      const index = known.indexOf(pattern(issue));
      if (index >= 0) known.splice(index, 1);
      return index < 0;
    });
  }
}
