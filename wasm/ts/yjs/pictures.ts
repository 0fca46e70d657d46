/** Converts between `data:` URLs and attachments. */
import { attachmentHooks } from "../attachment-hooks.js";
import { referenceKey, secretOf } from "../attachment-keys.js";
import { hashOf, readerOf } from "../attachments/hash.js";
import { encode } from "../encryption/base64.js";
import { pictureSource } from "../prosemirror/picture-source.js";
import type { Session } from "../session.js";
import { keyedHash } from "../keyed-hash.js";
import { partsOf, type Shared, type Source } from "./source.js";

/** A `data:` URL that is no picture stays in place for as long as it fits into a value. */
const OTHER_FILES_ABOVE = 500_000;
/** A deeper value cannot be stored. */
const DEPTH_MAX = 64;

export interface Picture {
  readonly blob: Blob;
  readonly sha256: string;
  /** The `attachment:` URL. */
  readonly url: string;
  /** Set for an encrypted document. */
  readonly key?: string;
}

/** Replaces the primitives in plain data. Unchanged parts keep their identity. */
export function mapLeaves(
  value: unknown,
  replace: (part: unknown) => unknown,
  depth = 0,
  done = new Map<object, unknown>(),
): unknown {
  if (typeof value !== "object" || value === null) return replace(value);
  if (ArrayBuffer.isView(value) || depth > DEPTH_MAX) return value;
  if (done.has(value)) return done.get(value);
  // This ends a cycle.
  done.set(value, value);
  const entries = Object.entries(value);
  const parts = entries.map(([, part]) => mapLeaves(part, replace, depth + 1, done));
  if (parts.some((part, i) => !Object.is(part, entries[i]![1])))
    done.set(value, Array.isArray(value) ? parts : Object.fromEntries(entries.map(([key], i) => [key, parts[i]])));
  return done.get(value);
}

/** The large files in a document's values, embeds and attributes, by their `data:` URL. */
export async function findPictures({ roots }: Source, attachAbove: number): Promise<Map<string, Picture>> {
  const urls = new Set<string>();
  const note = (text: unknown): unknown => {
    if (
      typeof text === "string" &&
      text.length > attachAbove &&
      (text.length > OTHER_FILES_ABOVE ? /^data:/i : /^data:image\//i).test(text)
    )
      urls.add(text);
    return text;
  };
  const visit = (shared: Shared): void => {
    for (const [, piece] of partsOf(shared)) {
      if (piece.type === "shared") visit(piece.shared);
      else if (piece.type === "value" || piece.type === "embed") mapLeaves(piece.value, note);
    }
  };
  for (const root of roots.values()) visit(root);
  const pictures = new Map<string, Picture>();
  for (const url of urls) {
    const blob = parseDataUrl(url);
    if (!blob) continue;
    const sha256 = await hashOf(blob.size, readerOf(blob));
    pictures.set(url, { blob, sha256, url: pictureSource({ sha256, size: blob.size, type: blob.type }) });
  }
  return pictures;
}

/**
 * Gives each picture a key, for an encrypted document. A picture that the document already refers to keeps its key, so that a
 * repeated import sees the same URL, and can upload a file that an interrupted import has not.
 */
export async function sealPictures(
  session: Session,
  pictures: ReadonlyMap<string, Picture>,
): Promise<Map<string, Picture>> {
  // The document's vault has installed it.
  const cipher = attachmentHooks.cipher!;
  const references = pictures.size > 0 ? session.demand((raw) => raw.references()) : [];
  const seal = async ({ blob, sha256: plainHash }: Picture): Promise<Picture> => {
    // Devices that run the same import must choose the same key. The hash ties it to one content.
    const [plain, newKey] = [
      { size: blob.size, read: readerOf(blob) },
      encode(keyedHash(session, "picture", plainHash)),
    ];
    const { size } = cipher.seal(plain, newKey);
    const withKey = async (key: string): Promise<Picture> => {
      const sha256 = await hashOf(size, cipher.seal(plain, key).read);
      return {
        blob,
        sha256,
        key,
        url: pictureSource({ sha256, size, type: blob.type, key: referenceKey(key, sha256) }),
      };
    };
    for (const [sha256, otherSize, key] of references) {
      // The ciphertext under another file's key is only hashed and compared. It is never stored or sent.
      const picture = key !== undefined && otherSize === size ? await withKey(secretOf({ key, sha256 })!) : undefined;
      if (picture?.sha256 === sha256) return picture;
    }
    return withKey(newKey);
  };
  const sealed = new Map<string, Picture>();
  for (const [url, picture] of pictures) sealed.set(url, await seal(picture));
  return sealed;
}

/** `fetch` can do this too, but a Content-Security-Policy usually forbids it. */
function parseDataUrl(url: string): Blob | undefined {
  const [header, type = "", parameters = ""] = /^data:([^;,]{0,255})([^,]{0,1024}),/i.exec(url) ?? [];
  if (header === undefined) return undefined;
  try {
    const body = url.slice(header.length).replace(/(%[\da-f]{2})+/gi, decodeURIComponent);
    if (!/;base64$/i.test(parameters)) return new Blob([body], { type });
    const binary = atob(body);
    return new Blob([new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i))], { type });
  } catch {
    // A malformed URL is imported as the string that it is.
    return undefined;
  }
}

export async function dataUrlOf(blob: Blob): Promise<string> {
  const bytes = new Uint8Array(await blob.arrayBuffer());
  let binary = "";
  for (let i = 0; i < bytes.length; i += 8192) binary += String.fromCharCode(...bytes.subarray(i, i + 8192));
  return `data:${blob.type};base64,${btoa(binary)}`;
}
