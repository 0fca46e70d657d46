/** The calls from the core to schemas. They are missing until an app imports `driftwood-sync/schema`. */
import { DriftwoodError } from "./error.js";
import type { SchemaOptions } from "./schema-types.js";
import type { SchemaSupport } from "./schema/install.js";

export const schemaHooks: { prepare?: (options: SchemaOptions) => SchemaSupport } = {};

/** The guards of the documents that are in a transaction, outermost first. */
export const transactingGuards: { checkpoint(): void }[] = [];

/** Checks the writes of all running transactions. A change of the connection commits every document that shares it. */
export function checkTransactions(): void {
  for (const guard of transactingGuards) guard.checkpoint();
}

/** Checks the schema options. Returns `undefined` if there are none. */
export function prepareSchema(options: SchemaOptions): SchemaSupport | undefined {
  if (options.schema === undefined && options.schemaVersion === undefined) return undefined;
  if (schemaHooks.prepare === undefined)
    throw new DriftwoodError("SCHEMA_NOT_IMPORTED", 'to use a schema, add: import "driftwood-sync/schema"');
  return schemaHooks.prepare(options);
}
