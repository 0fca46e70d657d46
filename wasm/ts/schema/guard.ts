/**
 * Enforces the schema of one open document.
 *
 * A simple write is checked in advance, on a prediction of the content. A transaction, and a write whose result only the engine knows, is
 * checked at its end and then rolled back if necessary. A write is never refused for an issue that
 * the document already has: content that a merge made invalid stays editable.
 */
import type { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { AnyNode } from "../node.js";
import { isSameValue } from "../same-value.js";
import { transactingGuards } from "../schema-hooks.js";
import type { Schema, SchemaOptions, SchemaStatus } from "../schema-types.js";
import type { Session } from "../session.js";
import type { DocSet, DocSnapshot, TextPatch } from "../types.js";
import { addedIssues, changedPaths, isWithin } from "./added-issues.js";
import { describe, findIssues, forApp, highestVersion, Reporter, statusOf, tooNew, VERSIONS } from "./issues.js";
import { asStored, predict } from "./prediction.js";
import { type Finding, NOT_SYNCHRONOUS, type Path } from "./validator.js";

/** Whether a path, relative to the changed container, lies in a value that the write supplies. */
type IsWritten = (path: Path) => boolean;

/** The writes of a transaction that the schema has not accepted yet. */
interface Pending {
  readonly before: DocSnapshot;
  hasReversal: boolean;
  hasDeletion: boolean;
}

export class Guard {
  #schema: Schema | undefined;
  #version = 0;
  readonly #versions: DocSet;
  readonly #reporter = new Reporter();
  #isPrechecked = false;
  #pending: Pending | undefined;
  #isReviewQueued = false;
  /** Whether a local write has happened since the last call of {@link recordVersion}. */
  hasWritten = false;

  constructor(
    private readonly document: DocumentFace,
    private readonly session: Session,
  ) {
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
    if (highestVersion(this.#versions.toJSON()) < this.#version)
      this.#writePrechecked(() => this.#versions.add(this.#version), false);
  }

  get #isOutdated(): boolean {
    return highestVersion(this.#versions.toJSON()) > this.#version;
  }

  /** Call it before each local write. */
  beginWrite(): void {
    if (this.#isOutdated) throw tooNew(this.document.name);
    if (this.#schema === undefined || this.#isPrechecked || !this.session.inTransaction) return;
    this.#pending ??= {
      before: this.document.toJSON(),
      hasReversal: false,
      hasDeletion: false,
    };
  }

  /** An outdated client may still apply its seeds, and its validator does not describe the content. */
  beginSeed(): void {
    if (!this.#isOutdated) this.beginWrite();
  }

  /** Call it before an undo, a redo or a revert. Those may return to a record that was still being written. */
  beginReversal(): void {
    this.beginWrite();
    if (this.#pending !== undefined) this.#pending.hasReversal = true;
  }

  /** Throws if the schema refuses the result of `reverse`, which is rolled back in any case. */
  checkReversal(reverse: () => void): void {
    this.session.transact(() => {
      const outer = this.#pending;
      this.#pending = undefined;
      try {
        this.beginReversal();
        const pending = this.#pending as Pending | undefined;
        if (pending === undefined) return;
        reverse();
        this.#checkResult(pending);
        this.session.rollBack(undefined);
      } finally {
        this.#pending = outer;
      }
    });
  }

  /** Runs the callback of an outermost transaction, and checks its result. */
  transact<T>(callback: () => T): T {
    transactingGuards.push(this);
    try {
      const result = callback();
      this.checkpoint();
      return result;
    } finally {
      this.#pending = undefined;
      transactingGuards.pop();
    }
  }

  /** Accepts the transaction's writes so far, or rolls them back and throws. */
  checkpoint(): void {
    const pending = this.#pending;
    if (pending === undefined) return;
    this.#pending = undefined;
    try {
      this.#checkResult(pending);
    } catch (error) {
      // If the writes have been committed, they stay and the review reports them.
      if (this.session.rollBack(error, 0)) throw error;
    }
  }

  #checkResult({ before, hasReversal, hasDeletion }: Pending): void {
    const [after, keepsFields] = [this.document.toJSON(), hasDeletion || !hasReversal];
    if (this.#schema === undefined || after === before) return;
    const issues = findIssues(this.#schema, after);
    if (issues.length > 0)
      refuse(addedIssues(this.#schema, { before, after, paths: changedPaths(before, after), keepsFields }, issues));
  }

  checkSet(map: AnyNode, key: string, value: unknown): void {
    this.#check(
      map,
      (entries: object) => ({ ...entries, [key]: asStored(value) }),
      ([step]) => step === key,
    );
  }

  checkDelete(map: AnyNode, key: string): void {
    if (this.session.inTransaction) {
      // A transaction may write the key again.
      this.beginWrite();
      if (this.#pending !== undefined) this.#pending.hasDeletion = true;
      return;
    }
    if (!Object.hasOwn(map.toJSON(), key)) return;
    this.#check(
      map,
      ({ [key]: _deleted, ...entries }: Record<string, unknown>) => entries,
      ([step]) => step === key,
    );
  }

  checkSplice(list: AnyNode, at: number, deleted: number, values: readonly unknown[]): void {
    const isWritten: IsWritten = ([index]) => Number(index) >= at && Number(index) < at + values.length;
    this.#check(
      list,
      (old: unknown[]) => [...old.slice(0, at), ...values.map((value) => asStored(value)), ...old.slice(at + deleted)],
      values.length > 0 ? isWritten : undefined,
    );
  }

  checkPatches(text: AnyNode, patches: readonly TextPatch[]): void {
    this.#check(text, (old: string) =>
      patches.reduce((now, { at, deleted, inserted }) => now.slice(0, at) + inserted + now.slice(at + deleted), old),
    );
  }

  checkIncrement(counter: AnyNode, amount: number): void {
    this.#check(counter, (old: number) => old + amount);
  }

  checkMembership(set: AnyNode, given: unknown, isMember: boolean): void {
    const value = asStored(given);
    const others = (old: unknown[]): unknown[] => old.filter((other) => !isSameValue(other, value));
    if (isMember)
      this.#check(
        set,
        (old: unknown[]) => [value, ...others(old)],
        ([index]) => index === 0,
      );
    else this.#check(set, others);
  }

  /**
   * Checks the combined result of several writes to a container, and then makes them as one transaction. Unless that prediction
   * is exact, the transaction's true result is checked too.
   */
  checkAndWrite<T>(
    node: AnyNode,
    result: (asStored: (value: unknown) => unknown) => unknown,
    isWritten: IsWritten | undefined,
    write: () => T,
    isExact = true,
  ): T {
    this.#check(node, () => result(asStored), isWritten);
    return this.session.transact(() => {
      if (!isExact) this.beginWrite();
      return this.#writePrechecked(write, true);
    });
  }

  #writePrechecked<T>(write: () => T, isUndone: boolean): T {
    // The flag is reset inside the transaction, so that the writes of subscribers are checked.
    return this.session.transact(() => {
      const wasPrechecked = this.#isPrechecked;
      this.#isPrechecked = true;
      try {
        return write();
      } finally {
        this.#isPrechecked = wasPrechecked;
      }
    }, isUndone);
  }

  /** Inside a transaction, only the supplied values are checked here, because a later write may resolve any other issue. */
  #check<T>(node: AnyNode, result: (old: T) => unknown, isWritten?: IsWritten): void {
    node.checkNotOrphaned();
    this.beginWrite();
    const { inTransaction } = this.session;
    if (this.#schema === undefined || this.#isPrechecked || (inTransaction && isWritten === undefined)) return;
    const before = this.document.toJSON();
    const after = predict(before, node, result(node.toJSON() as T));
    if (after === undefined) return;
    const issues = findIssues(this.#schema, after.content);
    const written = issues.filter(
      ({ path }) =>
        path.length > after.path.length && isWithin(path, after.path) && isWritten?.(path.slice(after.path.length)),
    );
    refuse(written);
    refuse(
      addedIssues(
        this.#schema,
        { before, after: after.content, paths: [after.path], keepsFields: false },
        inTransaction ? issues.filter(isThrown) : issues,
      ),
    );
  }
}

const isThrown = ({ kind }: Finding): boolean => kind === "thrown";

function refuse(issues: readonly Finding[]): void {
  if (issues.some(isThrown)) throw new DriftwoodError("INVALID_ARGUMENT", NOT_SYNCHRONOUS);
  if (issues.length > 0)
    throw new DriftwoodError("INVALID_EDIT", `the schema refuses this edit: ${describe(issues)}`, {
      cause: forApp(issues),
    });
}
