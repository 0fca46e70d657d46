/** Runs a validator on a document's content, and turns the result into errors. */
import { DriftwoodError } from "../error.js";
import type { Schema, SchemaIssue, SchemaStatus } from "../schema-types.js";
import type { DocSnapshot } from "../types.js";

/** The root set that holds the schema version of each client that has edited the document. A set keeps concurrent additions. */
export const VERSIONS = "driftwood:schema";

export type Path = SchemaIssue["path"];

interface StandardResult {
  readonly issues?: readonly { readonly message: string; readonly path?: readonly (string | number | { readonly key: string | number })[] }[];
}

export function highestVersion(versions: unknown): number {
  return Array.isArray(versions) ? Math.max(0, ...versions.filter(Number.isSafeInteger)) : 0;
}

/** The issues of some content. A root container in which nobody has written is absent, which is no issue. */
export function findIssues(schema: Schema | undefined, { [VERSIONS]: _versions, ...content }: DocSnapshot): SchemaIssue[] {
  if (schema === undefined || Object.keys(content).length === 0) return [];
  const result = schema["~standard"].validate(content);
  if (result instanceof Promise) {
    result.catch(() => undefined);
    throw new DriftwoodError("INVALID_ARGUMENT", "the schema must validate synchronously, and its refinements must not throw");
  }
  return ((result as StandardResult).issues ?? [])
    .map(({ message, path = [] }) => ({ path: Array.from(path, (step) => (typeof step === "object" ? step.key : step)), message }))
    .filter(({ path }) => !isMissing(content, path.slice(0, 1)));
}

export function isMissing(content: unknown, path: Path): boolean {
  return path.reduce((value, step) => (value as Record<string, unknown> | undefined)?.[step], content) === undefined;
}

/** The validator does not describe content of a higher version, so that content has no issues. */
export function statusOf(content: DocSnapshot, schema: Schema | undefined, version: number): SchemaStatus {
  const outdated = highestVersion(content[VERSIONS]) > version;
  return { issues: outdated ? [] : findIssues(schema, content), outdated };
}

export function describe(issues: readonly SchemaIssue[]): string {
  const { path, message } = issues[0] as SchemaIssue;
  return `${path.join(".") || "the document"}: ${message}${issues.length > 1 ? ` (and ${issues.length - 1} more)` : ""}`;
}

export function tooNew(name: string): DriftwoodError {
  return new DriftwoodError("SCHEMA_TOO_NEW", `"${name}" is read-only, because a client with a higher schemaVersion has edited it; update the app`);
}

/** Makes one error for each new issue of a document, and one for the first document of a higher version. */
export class Reporter {
  /** The paths of the reported issues, for each invalid document. */
  readonly #paths = new Map<string, Set<string>>();
  #hasReportedVersion = false;

  errorFor(name: string, { issues, outdated }: SchemaStatus): DriftwoodError | undefined {
    const [known, paths] = [this.#paths.get(name), issues.map(({ path }) => JSON.stringify(path))];
    if (issues.length > 0) this.#paths.set(name, new Set(paths));
    else this.#paths.delete(name);
    if (outdated && !this.#hasReportedVersion) {
      this.#hasReportedVersion = true;
      return tooNew(name);
    }
    if (paths.every((path) => known?.has(path))) return undefined;
    return new DriftwoodError("INVALID_CONTENT", `"${name}" does not match its schema; skip or repair ${describe(issues)}`, { cause: issues });
  }
}
