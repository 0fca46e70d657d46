/** Turns the issues of a document's content into its status and into errors. */
import { DriftwoodError } from "../error.js";
import type { Schema, SchemaIssue, SchemaStatus } from "../schema-types.js";
import type { DocSnapshot } from "../types.js";
import { type Finding, validate } from "./validator.js";

/** The root set that holds the schema version of each client that has edited the document. A set keeps concurrent additions. */
export const VERSIONS = "driftwood:schema";

export function highestVersion(versions: unknown): number {
  return Array.isArray(versions) ? Math.max(0, ...versions.filter(Number.isSafeInteger)) : 0;
}

export function findIssues(schema: Schema | undefined, { [VERSIONS]: _versions, ...content }: DocSnapshot): Finding[] {
  return schema === undefined ? [] : validate(schema, content);
}

export function forApp(findings: readonly Finding[]): SchemaIssue[] {
  return findings.map(({ path, message }) => ({ path, message }));
}

/** A document without content has no issues. Nor has one of a higher version, which the validator does not describe. */
export function statusOf(content: DocSnapshot, schema: Schema | undefined, version: number): SchemaStatus {
  const outdated = highestVersion(content[VERSIONS]) > version;
  const isEmpty = Object.keys(content).every((name) => name === VERSIONS);
  return { issues: outdated || isEmpty ? [] : forApp(findIssues(schema, content)), outdated };
}

export function describe(issues: readonly SchemaIssue[]): string {
  const { path, message } = issues[0] as SchemaIssue;
  return `${path.join(".") || "the document"}: ${message}${issues.length > 1 ? ` (and ${issues.length - 1} more)` : ""}`;
}

export function tooNew(name: string): DriftwoodError {
  return new DriftwoodError(
    "SCHEMA_TOO_NEW",
    `"${name}" is read-only, because a client with a higher schemaVersion has edited it; update the app`,
  );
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
    return new DriftwoodError(
      "INVALID_CONTENT",
      `"${name}" does not match its schema; skip or repair ${describe(issues)}`,
      { cause: issues },
    );
  }
}
