/** Connects schemas to documents and workspaces. */
import { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { schemaHooks } from "../schema-hooks.js";
import type { SchemaOptions } from "../schema-types.js";
import type { DocSnapshot } from "../types.js";
import { Guard } from "./guard.js";
import { Reporter, statusOf } from "./issues.js";

/** The handling of the schema options of `open()` and `workspace()`. */
export interface SchemaSupport {
  attach(document: DocumentFace): void;
  /** The error to emit for the content of a workspace's document, unless it has been emitted already. */
  review(name: string, content: unknown): DriftwoodError | undefined;
}

export function installSchemas(): void {
  schemaHooks.prepare = prepare;
}

function prepare(options: SchemaOptions): SchemaSupport {
  const { schema, schemaVersion } = options;
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function") {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "schema must be a Standard Schema validator, such as one of Zod or Valibot",
    );
  }
  if (schemaVersion !== undefined && !(Number.isSafeInteger(schemaVersion) && schemaVersion >= 0)) {
    throw new DriftwoodError("INVALID_ARGUMENT", "schemaVersion must be a non-negative integer");
  }
  const reporter = new Reporter();
  return {
    attach(document) {
      const session = DocumentFace.sessionOf(document);
      (session.guard ??= new Guard(document, session)).configure(options);
    },
    review(name, content) {
      try {
        return reporter.errorFor(name, statusOf(content as DocSnapshot, schema, schemaVersion ?? 0));
      } catch (error) {
        return asDriftwoodError(error);
      }
    },
  };
}
