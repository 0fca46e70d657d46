/** Addresses work as typed, also behind a proxy, and one that cannot work says why. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { type AddressInfo, connect, createServer } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";

import { type Doc, open, workspace } from "driftwood-sync";
import "driftwood-sync/attachments";
import { history } from "driftwood-sync/history";

import { apiUrl, relayKey } from "../ts/relay-url.js";
import { historyRelay } from "./history-relay.js";

const { certificate, installed } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs") as {
  certificate: () => Promise<{ cert: string; key: string }>;
  installed: (argument: string, program: string) => string | undefined;
};

const relay = await historyRelay();

/** The native clients' tests read the same file. */
const vectors = JSON.parse(readFileSync(new URL("../../tests/vectors/addresses.json", import.meta.url), "utf8")) as {
  valid: { text: string; key: string; sockets: string[]; http: string }[];
  invalid: string[];
};

/** A reverse proxy that rewrites each request, or answers it with a status. */
async function reverseProxy(route: (request: string) => string | number) {
  const proxy = { url: "", route };
  const server = createServer((client) => {
    const upstream = connect(relay.port as number, "127.0.0.1").on("error", () => client.destroy());
    client.on("error", () => undefined).on("close", () => upstream.destroy());
    client.on("data", (bytes) => {
      const text = bytes.toString("latin1");
      if (!/^[A-Z]+ \//.test(text)) return void upstream.write(bytes);
      const routed = proxy.route(text);
      if (typeof routed === "string") upstream.write(routed, "latin1");
      else client.end(`HTTP/1.1 ${routed} Proxy\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
    });
    upstream.pipe(client);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  proxy.url = `HTTP://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return proxy;
}

async function join(name: string, address: string): Promise<[Doc, string[]]> {
  const [doc, codes] = [await relay.join(name, "ada", "write", { relay: address }), [] as string[]];
  doc.on("error", ({ code }) => codes.push(code));
  return [doc, codes];
}

test.each(vectors.valid)("$text is stored, dialled and requested as in the native clients", async (vector) => {
  expect([relayKey(vector.text), apiUrl(vector.key, "history")]).toEqual([vector.key, `${vector.http}/api/history`]);
  const dialled: string[] = [];
  class Failing extends EventTarget {
    constructor(url: string) {
      super();
      dialled.push(url);
      queueMicrotask(() => this.dispatchEvent(new Event("close")));
    }
    close(): void {}
  }
  vi.stubGlobal("WebSocket", Failing).stubGlobal("fetch", () => Promise.reject(new TypeError("offline")));
  onTestFinished(() => void vi.unstubAllGlobals());
  const doc = await open("vector", { relay: vector.text, namespace: `vector-${vectors.valid.indexOf(vector)}` });
  await doc.close();
  expect([...new Set(dialled)]).toEqual(vector.sockets);
});

test.each(vectors.invalid)("%j is no address", async (address) => {
  const error = { code: "INVALID_ARGUMENT", message: expect.stringContaining("is not an address such as") as string };
  await expect(open("invalid", { relay: address })).rejects.toMatchObject(error);
  await expect(workspace("invalid/", { relay: address })).rejects.toMatchObject(error);
});

test.each(["/team", "/team/", "/team/sync", "/team/sync/"])("documents, files and history work at %s", async (path) => {
  const proxy = await reverseProxy((request) => (/^\S+ \/team\//.test(request) ? request.replace("/team", "") : 404));
  const name = `notes/${path.length}`;
  const [writer, codes] = await join(name, proxy.url + path);
  const file = await writer.attach(new Blob([path]));
  await writer.map("files").set("a", file).saved("relay");
  const [reader] = await join(name, proxy.url + path);
  expect(await (await reader.attachment(file)).text()).toBe(path);
  expect(await history(reader).list()).toHaveLength(1);
  expect(codes).toEqual([]);
});

test("a proxy may map one path to the WebSocket", async () => {
  const proxy = await reverseProxy((request) =>
    request.startsWith("GET /ws ") ? request.replace("/ws", "/sync") : 404,
  );
  await (await relay.join("mapped", "ada")).text("body").insert(0, "found").saved("relay");
  const [doc, codes] = await join("mapped", `${proxy.url}/ws`);
  expect([doc.toJSON(), codes]).toEqual([{ body: "found" }, []]);
});

test.each([
  ["a path that the relay lacks", "WRONG_ADDRESS", (request: string) => request.replace("/sync", "/other")],
  ["a web page", "WRONG_ADDRESS", () => 200],
  ["a proxy that drops the upgrade", "UPGRADE_BLOCKED", (request: string) => request.replace(/^upgrade:.*\r\n/im, "")],
  ["a proxy that rejects it", "UPGRADE_BLOCKED", (request: string) => (/^upgrade:/im.test(request) ? 400 : request)],
])("%s gives %s, until the proxy is repaired", async (name, code, route) => {
  const proxy = await reverseProxy(route);
  const [doc] = await join(name, proxy.url);
  await expect(doc.text("body").insert(0, "kept").saved("relay")).rejects.toMatchObject({ code });
  expect(doc.status.state).toBe("refused");
  proxy.route = (request) => request;
  await vi.waitUntil(() => doc.status.state === "online");
  await doc.saved("relay");
});

test.skipIf(!installed("version", "openssl"))("a wrong scheme and an untrusted certificate are named", async () => {
  const { cert, key } = await certificate();
  const secure = await historyRelay("--tls-cert", cert, "--tls-key", key);
  for (const [address, cause] of [
    [`wss://${relay.host}`, "use ws://"],
    [`ws://${secure.host}`, "use wss://"],
    [`wss://${secure.host}`, "untrusted issuer"],
  ] as const) {
    const [doc] = await join("scheme", address);
    const error = { code: "TLS_FAILED", message: expect.stringContaining(cause) as string };
    await expect(doc.text("body").insert(0, "kept").saved("relay")).rejects.toMatchObject(error);
    expect(doc.status.state).toBe("refused");
  }
});

test("a relay that is down causes no error, even if it returns between an attempt and its probe", async () => {
  let attempts = 0;
  const proxy = await reverseProxy((request) => {
    const isUp = attempts >= 2;
    if (/^upgrade:/im.test(request)) attempts += 1;
    return isUp ? request : 502;
  });
  const [doc, codes] = await join("outage", proxy.url);
  await doc.text("body").insert(0, "kept").saved("relay");
  expect([codes, attempts]).toEqual([[], 3]);
});
