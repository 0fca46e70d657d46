/** Opens the document that holds a page's suggestions, on the page's connection. */
import { DocumentFace } from "../document.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { openAt } from "../open.js";
import { companionOf } from "../reserved-names.js";
import type { Doc, OpenOptions } from "../types.js";

const NAME_BYTES_MAX = 256;

export const missingGrant = (companion: Pick<Doc, "name">, right: "read" | "write"): DriftwoodError =>
  new DriftwoodError(
    "FORBIDDEN",
    `the user may not ${right} "${companion.name}", which holds the page's suggestions; add that grant to the token`,
  );

export async function openCompanion(doc: DocumentFace): Promise<Doc> {
  const [session, name] = [DocumentFace.sessionOf(doc), companionOf(doc.name)];
  const checkOpen = (): void => {
    if (session.closed || !session.opening)
      throw new DriftwoodError("CLOSED", `"${doc.name}" is not open; pass a document from open() or workspace.open()`);
  };
  checkOpen();
  if (new TextEncoder().encode(name).length > NAME_BYTES_MAX)
    throw new DriftwoodError(
      "LIMIT_NAME",
      `"${name}" is longer than ${NAME_BYTES_MAX} bytes; give a page with suggestions a shorter name`,
    );
  const [locate, { relay, namespace, storage, vault, waitForDownload }, connection] = session.opening!;
  // The current token, or else the token function, selects the page's own connection.
  const token = session.raw.client().info()?.token;
  const options = { relay, namespace, storage, token, waitForDownload, vault, plain: !session.isEncrypted };
  const companion = await openAt(locate, name, options as OpenOptions, {
    ...connection,
    checkAccount: checkOpen,
  }).catch((error: unknown) => {
    throw asDriftwoodError(error).code === "FORBIDDEN" ? missingGrant({ name }, "read") : error;
  });
  try {
    checkOpen();
    if (companion.status.access === "none") throw missingGrant(companion, "read");
    return companion;
  } catch (error) {
    await companion.close().catch(() => undefined);
    throw error;
  }
}
