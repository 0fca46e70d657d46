/** Edits that the relay refuses, usually because a share has ended. They are uploaded if the right returns. */
import { destroy } from "driftwood-sync";
import { useWorkspaceStatus } from "driftwood-sync/react";
import type { ReactNode } from "react";
import { showError } from "./errors.tsx";
import { user } from "./session.ts";
import { documents } from "./store.ts";

async function discard(name: string): Promise<void> {
  // discardUnsent() downloads the relay's copy, which needs the right to read.
  if (!documents.has(name)) return destroy(name, { namespace: user.id, discardUnsent: true });
  const doc = await documents.open(name);
  await doc.discardUnsent().finally(() => doc.close());
}

export function Refusals(): ReactNode {
  return useWorkspaceStatus(documents).refused.map(({ name, message }) => (
    <p key={name} className="notice">
      Your edits of an issue are only on this device: {message}
      <button onClick={() => void discard(name).catch(showError)}>Discard them</button>
    </p>
  ));
}
