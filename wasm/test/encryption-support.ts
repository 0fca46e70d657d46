/** A real relay behind a proxy that records and rewrites its traffic, and devices that connect through it. */
import { once } from "node:events";
import { createServer, request as forward } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { afterAll, onTestFinished, vi } from "vitest";
import { WebSocket, WebSocketServer } from "ws";

import { type Doc, open, type OpenOptions, type Workspace, workspace, type WorkspaceOptions } from "driftwood-sync";
import { generateKey, Vault } from "driftwood-sync/encryption";

import { closeLosingEdits } from "./teardown.js";

export interface Relay {
  readonly url: string;
  readonly port: number;
  read(name: string): Promise<{ status: number; text: string }>;
}

export interface RecordingProxy {
  readonly url: string;
  /** The clients' protocol messages. */
  readonly sent: Buffer[];
  /** The URL, headers and body of each HTTP request. */
  readonly requests: string[];
  /** Returns the messages that a client gets in place of one from the relay. */
  rewrite: (message: Buffer) => Buffer[];
  /** If set, every HTTP request gets this JSON. */
  json?: object;
}

export const TAG = {
  hello: 0x01,
  delta: 0x04,
  part: 0x0d,
  presence: 0x0a,
  next: 0x15,
  status: 0x16,
  documents: 0x1d,
  packedDelta: 0x22,
  lend: 0x25,
};
export const SEALED = 0x21;
export const SECRET = "Zq7xSecretMarker";

const support = createRequire(import.meta.filename)("../../relay/e2e/support.mjs") as {
  startRelay(test: { after(stop: () => Promise<void>): void }, args: string[]): Promise<Relay>;
};

const stops: (() => Promise<void>)[] = [];
afterAll(() => Promise.all(stops.map((stop) => stop())));

let count = 0;

export const startRelay = (...args: string[]): Promise<Relay> =>
  support.startRelay({ after: (stop) => stops.push(stop) }, args);

export async function startProxy(relay: Relay): Promise<RecordingProxy> {
  const server = createServer(
    (request, response) =>
      void buffer(request).then(
        (body) => {
          const { url: path, method, headers } = request;
          proxy.requests.push(`${path} ${JSON.stringify(headers)} ${body.toString("latin1")}`);
          if (proxy.json !== undefined)
            return response.setHeader("content-type", "application/json").end(JSON.stringify(proxy.json));
          const upstream = forward({ host: "127.0.0.1", port: relay.port, path, method, headers }, (answer) =>
            answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
          );
          return upstream.on("error", () => response.destroy()).end(body);
        },
        () => response.destroy(),
      ),
  );
  const sockets = new WebSocketServer({ server }).on("connection", (client) => {
    const upstream = new WebSocket(`ws://127.0.0.1:${relay.port}/sync`);
    const opened = new Promise((resolve) => upstream.on("open", resolve));
    client.on("message", (message: Buffer) => {
      proxy.sent.push(message);
      void opened.then(() => upstream.send(message));
    });
    upstream.on("message", (message: Buffer) => {
      // Without batches, each frame is one message.
      if (message[0] === TAG.hello) message.write("x", message.indexOf("batch/1"));
      for (const rewritten of proxy.rewrite(message)) client.send(rewritten);
    });
    for (const event of ["close", "error"]) {
      client.on(event, () => upstream.close());
      upstream.on(event, () => client.close());
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    for (const client of sockets.clients) client.terminate();
    server.close().closeAllConnections();
  });
  const proxy: RecordingProxy = {
    url: `ws://127.0.0.1:${(server.address() as AddressInfo).port}`,
    sent: [],
    requests: [],
    rewrite: (message) => [message],
  };
  return proxy;
}

/** The messages with which clients have sent changes. */
export const uploads = ({ sent }: RecordingProxy): Buffer[] =>
  sent.filter(([tag]) => [TAG.delta, TAG.part, TAG.next, TAG.packedDelta].includes(tag!));

export const hasSeenSecret = ({ sent, requests }: RecordingProxy): boolean =>
  [...sent, ...requests].some((item) => item.includes(SECRET));

/** A vault with a new scope, and a name in it. */
export function newVault(): { vault: Vault; name: string } {
  const vault = new Vault(`teams/${count++}.e2ee/`, [generateKey()]);
  return { vault, name: `${vault.scope}note` };
}

/** The options of a new device, which has its own connection. */
export const device = ({ url }: { url: string }): { relay: string; namespace: string; storage: "memory" } => ({
  relay: url,
  namespace: `device-${count++}`,
  storage: "memory",
});

/** Opens a document until the test ends. */
export async function openDoc(name: string, options: OpenOptions): Promise<Doc> {
  const doc = await open(name, options);
  onTestFinished(() => closeLosingEdits(doc));
  return doc;
}

export async function syncedDoc(name: string, options: OpenOptions): Promise<Doc> {
  const doc = await openDoc(name, options);
  await doc.synced();
  return doc;
}

export async function openWorkspace(prefix: string, options: WorkspaceOptions): Promise<Workspace> {
  const notes = await workspace(prefix, options);
  onTestFinished(() => closeLosingEdits(notes));
  return notes;
}

/** Opens a workspace, and ends the offline state that {@link writeOffline} has left. */
export async function reconnect(prefix: string, options: WorkspaceOptions): Promise<Workspace> {
  const notes = await openWorkspace(prefix, options);
  notes.offline(false);
  return notes;
}

/** Stores an edit without uploading it. The namespace stays offline. */
export async function writeOffline(name: string, options: OpenOptions, text: string): Promise<void> {
  const doc = await open(name, { ...options, waitForDownload: false });
  doc.offline(true);
  doc.text("body").insert(0, text);
  await closeLosingEdits(doc);
}

export const body = (doc: Doc): string => doc.text("body").toString();

export const append = (doc: Doc, text: string): Promise<void> =>
  doc.text("body").insert(doc.text("body").length, text).saved("relay");

export const eventually = (assertion: () => unknown): Promise<unknown> => vi.waitFor(assertion, { interval: 10 });

/** Collects the codes of `error` events. */
export function errorCodes(source: {
  on(event: "error", listener: (error: { code: string }) => void): unknown;
}): string[] {
  const codes: string[] = [];
  source.on("error", ({ code }) => codes.push(code));
  return codes;
}
