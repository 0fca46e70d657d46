/** `driftwood-sync/schema`: importing this module enables the `schema` and `schemaVersion` options. */
import { DocumentFace } from "./document.js";
import { DriftwoodError } from "./error.js";
import type { SchemaStatus } from "./schema-types.js";
import { installSchemas } from "./schema/install.js";
import type { Doc } from "./types.js";

installSchemas();

/** Validates a document's present content, and tells whether this client may still edit it. A document without a schema is valid. */
export function schemaStatus(doc: Pick<Doc, "version">): SchemaStatus {
  if (!(doc instanceof DocumentFace))
    throw new DriftwoodError("INVALID_ARGUMENT", "the first argument must be an open document");
  return DocumentFace.sessionOf(doc).guard?.status() ?? { issues: [], outdated: false };
}
