// Attachment transfers and other HTTP requests that stay open until the relay ends them.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:net";
import { until } from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */

/** Far more than the buffers of a loopback connection hold. */
export const FILE = randomBytes(16 << 20);
const hash = createHash("sha256").update(FILE).digest("hex");

/** The URL path of `FILE` in a document. @param {string} document */
export const filePath = (document, suffix = "") =>
  `/api/attachments/${hash}${suffix}?document=${document}&size=${FILE.length}`;

/** Uploads `FILE`, and refers to it in the document. @param {Relay} relay @param {string} document @param {string} token */
export async function storeFile(relay, document, token) {
  const headers = { authorization: `Bearer ${token}`, connection: "close" };
  const response = await fetch(`http://${relay.host}${filePath(document)}`, { method: "PUT", headers, body: FILE });
  assert.equal(response.status, 200, await response.text());
  const changes = [{ op: "set", at: ["files"], key: "large", value: hash }];
  assert.equal((await relay.request(`/api/documents/${document}`, token, { changes })).status, 200);
}

/**
 * Sends the head of a request, and reads nothing until `rest` is called.
 * @param {Test} t @param {Relay} relay @param {string} line @param {string} token @param {string[]} headers
 */
export function begin(t, relay, line, token, ...headers) {
  const socket = connect(relay.port, "127.0.0.1").on("error", () => {});
  t.after(() => socket.destroy());
  socket.write(
    [
      `${line} HTTP/1.1`,
      `host: ${relay.host}`,
      `authorization: Bearer ${token}`,
      "connection: close",
      ...headers,
      "",
      "",
    ].join("\r\n"),
  );
  return {
    socket,
    /** Everything that arrives until the connection ends. */
    rest: async () => {
      /** @type {Buffer[]} */
      const chunks = [];
      socket.on("data", (chunk) => chunks.push(chunk)).resume();
      await until(`the end of ${line}`, () => socket.destroyed);
      return Buffer.concat(chunks);
    },
  };
}

/** A GET whose response has begun and whose reader has stalled. @param {Test} t @param {Relay} relay @param {string} path @param {string} token */
export async function stalledDownload(t, relay, path, token) {
  const { socket, rest } = begin(t, relay, `GET ${path}`, token);
  await once(socket, "readable");
  assert.match(`${socket.read(12)}`, /200$/);
  return {
    /** Waits without reading. A stalled reader notices the reset when it writes. */
    isCut: () => until("the download is cut", () => socket.destroyed || void socket.write("\r\n")),
    completes: async () => assert.ok((await rest()).subarray(-FILE.length).equals(FILE)),
  };
}

/** A request whose body the relay is waiting for. @param {Test} t @param {Relay} relay @param {string} line @param {string} token */
export async function stalledUpload(t, relay, line, token, length = FILE.length) {
  const { socket, rest } = begin(
    t,
    relay,
    line,
    token,
    `content-length: ${length}`,
    "content-type: application/json",
    "expect: 100-continue",
  );
  assert.match(`${(await once(socket, "data"))[0]}`, /100 Continue/);
  socket.pause();
  return { socket, response: async () => String(await rest()) };
}
