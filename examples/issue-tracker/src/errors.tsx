/** Shows the latest error until the user dismisses it. */
import { type ReactNode, useSyncExternalStore } from "react";
import { explain } from "./words.ts";

/** Other components show these conditions for as long as they last. */
const SHOWN_AS_STATUS = new Set([
  "TOKEN_FAILED",
  "UNAUTHENTICATED",
  "FORBIDDEN",
  "RULE_REFUSED",
  "UPLOAD_FAILED",
  "SCHEMA_TOO_NEW",
  "DESTROYED",
]);

let message: string | undefined;
const listeners = new Set<() => void>();

function setMessage(next?: string): void {
  message = next;
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function showError(error: unknown): void {
  console.error(error);
  setMessage(explain(error));
}

/** For the `error` events of a workspace or a document. */
export function showSyncError(error: Error & { code: string }): void {
  if (!SHOWN_AS_STATUS.has(error.code)) showError(error);
}

export function ErrorToast(): ReactNode {
  const shown = useSyncExternalStore(subscribe, () => message);
  return (
    shown && (
      <p className="notice toast" role="alert">
        {shown} <button onClick={() => setMessage()}>Dismiss</button>
      </p>
    )
  );
}
