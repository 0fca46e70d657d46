// An S3 stand-in for what a real server on loopback cannot show: latency, failures and the rules of other services.
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { listen } from "./support.mjs";

/** @typedef {{ method: string, url: URL, path: string, headers: import("node:http").IncomingHttpHeaders, body: Buffer }} Call */
/** @typedef {{ status?: number, headers?: object, body?: string | Buffer }} Reply */

/** @param {string} name @param {...unknown} content */
export const xml = (name, ...content) => `<${name}>${content.join("")}</${name}>`;

export class Bucket {
  /** By `BUCKET/KEY`. @type {Map<string, Buffer>} */
  objects = new Map();
  /** The parts of unfinished multipart uploads. @type {Map<string, Buffer[]>} */
  multiparts = new Map();
  /** @type {Call[]} */
  calls = [];
  /** Runs before each request. It can delay the request, or return a status that refuses it. @type {(call: Call) => unknown} */
  before = () => undefined;
  url = "";

  /** @param {import("./support.mjs").Test} t */
  static async start(t) {
    const bucket = new Bucket();
    const server = createServer((request, response) => {
      bucket
        .#serve(request)
        .then(({ status = 200, headers, body = "" }) => {
          const common = {
            etag: "tag",
            "last-modified": new Date().toUTCString(),
            "content-length": Buffer.byteLength(body),
          };
          return response.writeHead(status, { ...common, ...headers }).end(body);
        })
        .catch(() => response.destroy());
    });
    bucket.url = `http://127.0.0.1:${await listen(t, server)}`;
    return bucket;
  }

  get env() {
    return { AWS_ENDPOINT_URL: this.url, AWS_ACCESS_KEY_ID: "static", AWS_SECRET_ACCESS_KEY: "secret" };
  }

  /** @param {import("node:http").IncomingMessage} request @returns {Promise<Reply>} */
  async #serve(request) {
    const url = new URL(request.url, this.url);
    const subdomain = /^(.+)\.storage\.test$/.exec(url.hostname)?.[1];
    const path = subdomain ? subdomain + url.pathname : url.pathname.slice(1);
    const call = { method: request.method, url, path, headers: request.headers, body: await buffer(request) };
    this.calls.push(call);
    const status = await this.before(call);
    if (typeof status === "number") return { status };
    const [query, root] = [url.searchParams, `${path.split("/")[0]}/`];
    if (query.has("list-type")) return this.#list(root, query);
    if (query.has("uploads") || query.has("uploadId")) return this.#multipart(call);
    if (!query.has("delete")) return this.#object(call);
    const keys = String(call.body).match(/(?<=<Key>)[^<]+/g);
    for (const key of keys) this.objects.delete(root + key);
    return { body: xml("DeleteResult", ...keys.map((key) => xml("Deleted", xml("Key", key)))) };
  }

  /** @param {string} root @param {URLSearchParams} query @returns {Reply} */
  #list(root, query) {
    const prefix = query.get("prefix") ?? "";
    const entries = [...this.objects]
      .filter(([path]) => path.startsWith(root + prefix))
      .map(([path, { length }]) => {
        const key = path.slice(root.length);
        const [folder, ...deeper] = key.slice(prefix.length).split("/");
        if (query.has("delimiter") && deeper.length > 0)
          return xml("CommonPrefixes", xml("Prefix", prefix, folder, "/"));
        return xml("Contents", xml("Key", key), xml("Size", length), xml("LastModified", new Date().toISOString()));
      });
    return { body: xml("ListBucketResult", ...new Set(entries.toSorted())) };
  }

  /** Like Cloudflare R2, it requires parts of one size, except a shorter last one. @param {Call} call @returns {Reply} */
  #multipart({ method, url: { searchParams: query }, path, body }) {
    const id = query.get("uploadId") ?? randomUUID();
    const parts = this.multiparts.get(id);
    if (query.has("uploads")) {
      this.multiparts.set(id, []);
      return { body: xml("InitiateMultipartUploadResult", xml("UploadId", id)) };
    }
    if (method === "PUT") {
      parts[Number(query.get("partNumber")) - 1] = body;
      return {};
    }
    this.multiparts.delete(id);
    if (method === "DELETE") return { status: 204 };
    const size = Math.max(parts[0].length, 5 << 20);
    if (parts.slice(0, -1).some(({ length }) => length !== size) || parts.at(-1).length > size)
      return { status: 400, body: "unequal parts" };
    this.objects.set(path, Buffer.concat(parts));
    return { body: xml("CompleteMultipartUploadResult", xml("ETag", "tag")) };
  }

  /** @param {Call} call @returns {Reply} */
  #object({ method, path, headers, body }) {
    if (method === "PUT") this.objects.set(path, body);
    if (method === "DELETE") this.objects.delete(path);
    if (method === "PUT" || method === "DELETE") return {};
    const content = this.objects.get(path);
    if (!content) return { status: 404 };
    if (!headers.range) return { body: content };
    const [first, last] = headers.range.match(/\d+/g).map(Number);
    return {
      status: 206,
      headers: { "content-range": `bytes ${first}-${last}/${content.length}` },
      body: content.subarray(first, last + 1),
    };
  }
}
