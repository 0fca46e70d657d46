/** A real relay with history, and signed-in users who edit one document on it. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { createRequire } from "node:module";
import { type AddressInfo, connect } from "node:net";
import { afterAll, onTestFinished } from "vitest";

import { type Doc, open } from "driftwood-sync";
import { history } from "driftwood-sync/history";

import { closeLosingEdits } from "./teardown.js";

// In a DOM environment, Vite would rewrite the module's own URL.
const { signingKey, startRelay } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");

const key = signingKey();
const stops: (() => Promise<void>)[] = [];
afterAll(() => Promise.all(stops.map((stop) => stop())));

let count = 0;

export async function historyRelay(...args: string[]) {
  const relay = await startRelay({ after: (stop: () => Promise<void>) => stops.push(stop) }, [
    "--auth-key",
    key.file,
    "--history",
    "notes/",
    ...args,
  ]);
  /** Opens a document on a new device, and closes it after the test. */
  const join = async (name: string, user: string, right = "write", options = {}): Promise<Doc> => {
    const doc = await open(name, {
      relay: relay.url,
      token: tokenOf(user, right),
      namespace: `device-${count++}`,
      ...options,
    });
    onTestFinished(() => closeLosingEdits(doc));
    return doc;
  };
  /** A new document that Ada and Bob have open. */
  const team = async () => {
    const name = `notes/${count++}`;
    const [ada, bob] = [await join(name, "ada"), await join(name, "bob")];
    /** Makes an edit, waits until both users have it, and returns the ID of the version that it ends. */
    const commit = async (doc: Doc, edit: (doc: Doc) => unknown): Promise<string> => {
      edit(doc);
      await settle(ada, bob);
      return (await history(doc).list({ limit: 1 }))[0]!.id;
    };
    return { name, ada, bob, commit, past: history(ada) };
  };
  return { ...relay, join, team };
}

export const tokenOf = (user: string, right = "write", claims = {}): string =>
  key.token({ sub: user, docs: [{ prefix: "", right }], ...claims });

/** Waits until the relay and all these copies have the same changes. */
export async function settle(...docs: Doc[]): Promise<void> {
  await Promise.all(docs.map((doc) => doc.saved("relay")));
  while (new Set(docs.map((doc) => doc.version().join())).size > 1)
    await new Promise((resolve) => setTimeout(resolve, 5));
}

/** The address of a proxy that forwards WebSockets to a relay, and answers all other requests itself. */
export async function behindProxy(port: number, answer: RequestListener): Promise<string> {
  const server = createServer(answer).on("upgrade", ({ method, url, headers }, socket) => {
    const upstream = connect(port, "127.0.0.1").on("error", () => socket.destroy());
    upstream.write(
      `${method} ${url} HTTP/1.1\r\n${Object.entries(headers)
        .map((header) => `${header.join(": ")}\r\n`)
        .join("")}\r\n`,
    );
    socket
      .on("error", () => upstream.destroy())
      .pipe(upstream)
      .pipe(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
