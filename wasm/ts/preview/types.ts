import type { DocSnapshot, OpenOptions } from "../types.js";
import type { WorkspaceOptions } from "../workspace/types.js";

/** The options of both previews. Pass the same `relay`, `token`, `namespace` and `storage` as to `open` or `workspace`. */
export interface CommonPreviewOptions extends Pick<
  OpenOptions,
  "relay" | "token" | "namespace" | "storage" | "vault" | "plain"
> {
  /** After this time the preview resolves to `undefined`, so that a blocked database or a silent relay cannot hold up the page. Defaults to 3,000. */
  readonly timeoutMs?: number;
}

/** The options of `preview`. `V` is the type of the view. */
export interface PreviewOptions<V = DocSnapshot> extends CommonPreviewOptions {
  /** The `view` option of `open`. If it is a function, the relay's JSON has another shape, so no relay is asked without `fromRelay`. */
  readonly view?: boolean | ((doc: never) => unknown);
  /** Converts the relay's JSON to a view. `false` never asks a relay. */
  readonly fromRelay?: false | ((content: DocSnapshot) => V);
  /** With `"delta"`, each text in the relay's JSON is an array of insertions with their marks, like `text.toDelta()`. */
  readonly texts?: "plain" | "delta";
  /** The largest response to download from a relay. Defaults to 1 MiB. */
  readonly maxBytes?: number;
}

/** The recent content of a document. It is plain data and never changes. */
export interface Preview<V = DocSnapshot> {
  readonly value: V;
  /** `"relay"` means that this device has no copy, so the opened document is empty until `status.loaded`. */
  readonly source: "device" | "relay";
}

/** The options of `previewWorkspace`. Summaries that were stored with another `summaryVersion` are not used. */
export interface WorkspacePreviewOptions extends CommonPreviewOptions, Pick<WorkspaceOptions, "summaryVersion"> {}

/** The documents that a workspace has last listed on this device. */
export interface WorkspacePreview<T = unknown> {
  /** The names, sorted. */
  readonly names: readonly string[];
  /** The summaries, by name. A document that is not on this device, or has changed since it was summarized, has none. */
  readonly summaries: ReadonlyMap<string, T>;
  readonly source: "device";
}
