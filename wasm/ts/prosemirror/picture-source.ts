/** Encodes an attachment reference as the source URL of a picture node. */
import type { AttachmentRef } from "../types.js";

/** The URL `attachment:HASH?size=N&type=T`, for the source attribute of a picture node. An encrypted file adds `&key=K`. */
export function pictureSource({ sha256, size, type, key }: AttachmentRef): string {
  return `attachment:${sha256}?${new URLSearchParams({ size: String(size), type, ...(key !== undefined && { key }) })}`;
}

/** The reference in the source attribute of a picture node, or `undefined` for an ordinary URL. */
export function pictureRef(source: unknown): AttachmentRef | undefined {
  const [, sha256, query] = (typeof source === "string" && /^attachment:([\da-f]{64})\?(.*)$/.exec(source)) || [];
  if (sha256 === undefined) return undefined;
  const fields = new URLSearchParams(query);
  const key = fields.get("key");
  return { sha256, size: Number(fields.get("size")), type: fields.get("type") ?? "", ...(key !== null && { key }) };
}
