import type { Doc, Unsubscribe } from "../types.js";
import { override } from "./override.js";
import type { GuardedOptions, MonacoEditor } from "./types.js";

/**
 * Keeps Monaco from removing U+2028 and U+2029 from a text that it merely shows. This is never turned on again, because Monaco would
 * remove them at once, from a model that may still be bound.
 */
export const KEEP_LINE_SEPARATORS: GuardedOptions = { unusualLineTerminators: "off" };

/** Makes the editor read-only while the user may only read. The app's own value, even one that it sets meanwhile, applies afterwards. */
export function guardOptions(doc: Doc, editor: MonacoEditor): Unsubscribe {
  let readOnly = editor.getRawOptions().readOnly ?? false;
  const update = editor.updateOptions.bind(editor);
  const guarded = (): GuardedOptions => ({
    ...KEEP_LINE_SEPARATORS,
    readOnly: readOnly || doc.status.access === "read",
  });
  const restore = override(editor, {
    updateOptions: (options?: GuardedOptions): void => {
      readOnly = options?.readOnly ?? readOnly;
      update({ ...options, ...guarded() });
    },
  });
  const stop = doc.on("status", () => {
    if (guarded().readOnly !== editor.getRawOptions().readOnly) update(guarded());
  });
  update(guarded());
  return () => {
    stop();
    restore();
    update({ readOnly });
  };
}
