/**
 * Finds the pictures in pasted HTML, and decodes those that it embeds as `data:` URLs.
 *
 * Many schemas refuse such URLs while they parse, so each one is exchanged beforehand for a stand-in that looks like an attachment.
 * The HTML is edited as a string: nothing is fetched, the rest stays as it is, and no Trusted Types policy is needed.
 */
import { pictureSource } from "./picture-source.js";

export interface EmbeddedPicture {
  readonly url: string;
  readonly blob: Blob;
}

export interface PastedHtml {
  /** The HTML with stand-ins. */
  readonly html: string;
  /** The source of each `img` element in it. */
  readonly sources: readonly string[];
  /** By stand-in. */
  readonly embedded: ReadonlyMap<string, EmbeddedPicture>;
}

const COMMENT_OR_TAG = /<!--.*?-->|<([a-z][^\s/>]*)(?:"[^"]*"|'[^']*'|[^"'>]+(?=["'>]))*>/gis;
const ATTRIBUTE = /([^\s"'/<=>]+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s>]+))/g;
const ENTITIES: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'", nbsp: "\u00a0" };

/** Unless `mayAttach` is set, the `data:` URLs stay. */
export function readPastedHtml(original: string, mayAttach: boolean): PastedHtml {
  const sources: string[] = [];
  const embedded = new Map<string, EmbeddedPicture>();
  const rewrite = (attribute: string, name: string, double?: string, single?: string, bare?: string): string => {
    const url = decodeEntities(double ?? single ?? bare!).trim();
    if (name.toLowerCase() !== "src" || url === "") return attribute;
    if (!mayAttach || !/^data:/i.test(url)) {
      sources.push(url);
      return attribute;
    }
    const blob = decodeDataUrl(url);
    // An element without a source counts as a picture that was left out.
    const standIn = blob ? pictureSource({ sha256: randomHash(), size: blob.size, type: blob.type }) : "";
    sources.push(standIn);
    if (blob) embedded.set(standIn, { url, blob });
    return blob ? `src="${standIn.replaceAll("&", "&amp;")}"` : "";
  };
  const html = original.replace(COMMENT_OR_TAG, (tag: string, name?: string) =>
    name?.toLowerCase() === "img" ? tag.replace(ATTRIBUTE, rewrite) : tag,
  );
  return { html, sources, embedded };
}

function decodeEntities(text: string): string {
  return text.replace(/&(?:#(\d+|x[\da-f]+)|(\w+));/gi, (entity: string, number?: string, name?: string) => {
    if (number === undefined) return Object.hasOwn(ENTITIES, name!) ? ENTITIES[name!]! : entity;
    const codePoint = Number(`0${number}`);
    return codePoint <= 0x10ffff ? String.fromCodePoint(codePoint) : entity;
  });
}

/** Returns `undefined` for a malformed URL, or one that holds no picture. `fetch` would need `data:` in the page's `connect-src`. */
function decodeDataUrl(url: string): Blob | undefined {
  const [, type, parameters, payload] = /^data:(image\/[\w.+-]+)(;[^,]*)?,(.+)$/is.exec(url) ?? [];
  if (payload === undefined) return undefined;
  const options = { type: type!.toLowerCase() };
  if (!/;\s*base64\s*$/i.test(parameters ?? "")) {
    const parts = payload.split(/%([\da-f]{2})/i);
    return new Blob(
      parts.map((part, index) => (index % 2 === 0 ? part : Uint8Array.of(Number.parseInt(part, 16)))),
      options,
    );
  }
  try {
    const binary = atob(decodeURIComponent(payload));
    return new Blob([new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index))], options);
  } catch {
    return undefined;
  }
}

function randomHash(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
