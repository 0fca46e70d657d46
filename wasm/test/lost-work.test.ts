/** No call reports success after it has dropped work. The contract suite covers what the Rust client shares. */
import { expect, onTestFinished, test, vi } from "vitest";

import {
  destroy,
  type Doc,
  list,
  open,
  type StorageAdapter,
  unsent,
  UnsentError,
  UpdateError,
  wipe,
  workspace,
} from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";

const relay = await historyRelay();
const UNSENT = { code: "UNSENT_CHANGES" };
const write = (doc: Doc) => doc.text("body").insert(0, "Work");
const online = (namespace: string, right = "write") => ({ relay: relay.url, token: tokenOf("ada", right), namespace });

async function onRelay(name: string): Promise<string> {
  const doc = await relay.join(name, "ada");
  await doc.synced();
  return doc.text("body").toString();
}

test("rejectOnRefusal: false waits until a refusal has ended", async () => {
  const doc = await relay.join("patient", "ada", "read");
  const patient = write(doc).saved("relay", { rejectOnRefusal: false });
  await expect(doc.saved("relay")).rejects.toMatchObject({ code: "FORBIDDEN" });
  doc.setToken(tokenOf("ada"));
  await patient;
  expect(await onRelay("patient")).toBe("Work");
});

test("saved outlasts a refused token that the token function replaces", async () => {
  const tokens = [tokenOf("ada", "write", { exp: 1 })];
  const options = { ...online("renewed"), token: () => tokens.pop() ?? tokenOf("ada") };
  const doc = await open("renewed", { ...options, storage: fileStorage(temporaryFolder()) });
  onTestFinished(() => doc.close());
  await write(doc).saved("relay");
  expect(await onRelay("renewed")).toBe("Work");
});

test("without storage, close uploads after a short outage", async () => {
  const proxy = await proxyTo(relay);
  proxy.isDown = true;
  const doc = await open("outage", { ...online("outage"), relay: proxy.url });
  await vi.waitUntil(() => doc.status.state === "offline");
  write(doc);
  const closing = doc.close();
  proxy.isDown = false;
  await closing;
  expect(await onRelay("outage")).toBe("Work");
});

test("without storage, close rejects while the relay stays away, and the client keeps trying", async () => {
  const proxy = await proxyTo(relay);
  const options = { ...online("away"), relay: proxy.url };
  proxy.isDown = true;
  const doc = await open("away", options);
  write(doc);
  await expect(doc.close()).rejects.toMatchObject({ ...UNSENT, message: expect.stringContaining('"away"') });
  proxy.isDown = false;
  await vi.waitUntil(async () => (await unsent(options)).length === 0);
  expect(await onRelay("away")).toBe("Work");
});

test("without storage, close names the relay's refusal", async () => {
  const doc = await open("refused", online("refused", "read"));
  write(doc);
  await expect(doc.close()).rejects.toMatchObject({ ...UNSENT, message: expect.stringContaining("FORBIDDEN") });
});

test.each(["edit", "file"])(
  "without storage, close rejects for an unsent %s, in a workspace only at its end",
  async (kind) => {
    const change = async (doc: Doc) => (kind === "edit" ? write(doc) : doc.attach(new Blob(["pixels"])));
    const doc = await open(`alone/${kind}`, online(`alone ${kind}`));
    doc.offline(true);
    await change(doc);
    await expect(doc.close()).rejects.toMatchObject(UNSENT);

    const notes = await workspace("covered/", online(`covered ${kind}`));
    notes.offline(true);
    const note = await notes.open(`covered/${kind}`);
    await change(note);
    await note.close();
    await expect(notes.close()).rejects.toMatchObject(UNSENT);
  },
);

test.each(["wipe", "destroy"])("%s uploads first, and otherwise closes and deletes nothing", async (kind) => {
  const [name, options] = [`removed/${kind}`, { ...online(kind), storage: fileStorage(temporaryFolder()) }];
  const remove = () => (kind === "wipe" ? wipe(options) : destroy(name, options));
  const doc = await open(name, options);
  doc.offline(true);
  write(doc);
  const error: unknown = await remove().catch((it: unknown) => it);
  expect(error).toBeInstanceOf(UnsentError);
  expect(error).toMatchObject({ ...UNSENT, names: [name] });

  write(doc);
  doc.offline(false);
  await remove();
  expect([await list(options), await onRelay(name)]).toEqual([[], "WorkWork"]);
});

test("wipe lets earlier workspace calls finish, and counts an unfinished one as unsent", async () => {
  const options = { ...online("calls"), storage: fileStorage(temporaryFolder()) };
  const notes = await workspace("calls/", options);
  notes.on("error", () => undefined);
  await notes.update(["calls/edited", "calls/deleted"], write);
  let resume = (): void => undefined;
  const paused = new Promise<void>((resolve) => (resume = resolve));
  const slow = notes.update(["calls/slow"], (doc) => paused.then(() => void write(doc)));
  await notes.synced();
  await expect(wipe(options)).rejects.toMatchObject({ ...UNSENT, names: ["calls/slow"] });
  resume();
  await slow;
  await notes.synced();

  await Promise.all([notes.update(["calls/edited"], write), notes.delete("calls/deleted"), wipe(options)]);
  const other = await workspace("calls/", online("other calls"));
  onTestFinished(() => other.close());
  expect([other.names(), await onRelay("calls/edited")]).toEqual([["calls/edited", "calls/slow"], "WorkWork"]);
});

test("a closed document's status does not follow the connection", async () => {
  const options = online("closed");
  const [closed, other] = [await open("closed/a", options), await relay.join("closed/b", "ada", "write", options)];
  let shown = closed.status;
  closed.on("status", (status) => (shown = status));
  await closed.synced();
  await closed.close();
  expect(shown).toMatchObject({ state: "offline", synced: false, loaded: true });
  for (const isOffline of [true, false]) other.offline(isOffline);
  await other.synced();
  expect(closed.status).toBe(shown);
});

test("update rejects with its result, or emits that error if nothing awaits it", async () => {
  const [notes, errors] = [await workspace("failing/"), [] as unknown[]];
  onTestFinished(() => notes.close());
  notes.on("error", (error) => errors.push(error));
  const failure = { code: "UPDATE_FAILED", updated: ["failing/a"], cause: { code: "INVALID_ARGUMENT" } };
  const error: unknown = await notes.update(["failing/a", "awaited"], write).catch((it: unknown) => it);
  expect(error).toBeInstanceOf(UpdateError);
  expect(error).toMatchObject({ ...failure, failed: [{ name: "awaited" }] });

  void notes.update(["failing/a", "ignored"], write);
  await vi.waitUntil(() => errors.length > 0);
  expect(errors).toMatchObject([{ ...failure, failed: [{ name: "ignored" }] }]);
});

test.each(["wipe", "destroy"])("%s covers the copies that its namespace has yet to take over", async (kind) => {
  const [proxy, storage, name] = [await proxyTo(relay), fileStorage(temporaryFolder()), `earlier/${kind}`];
  const as = (user: string) => ({ relay: proxy.url, storage, token: tokenOf(user) });
  for (const user of ["ada", "bob"]) {
    const doc = await open(name, as(user));
    await doc.synced();
    doc.offline(true);
    write(doc);
    await doc.close();
  }
  const ada = { namespace: "ada", storage };
  const remove = (discardUnsent: boolean) =>
    kind === "wipe" ? wipe({ ...ada, discardUnsent }) : destroy(name, { ...ada, discardUnsent });
  expect([await list(ada), await unsent(ada)]).toEqual([[name], [name]]);
  await expect(remove(false)).rejects.toMatchObject({ ...UNSENT, names: [name] });
  await remove(true);
  expect([await list(ada), await list(as("ada")), await list(as("bob"))]).toEqual([[], [], [name]]);
});

test.each(["wipe", "destroy"])("%s keeps an edit that another tab stores after the check", async (kind) => {
  const [files, name] = [fileStorage(temporaryFolder()), `late/${kind}`];
  let beforeTransaction: (() => Promise<void>) | undefined;
  const storage: StorageAdapter = {
    name: `interrupted ${kind}`,
    async open(database) {
      const connection = await files.open(database);
      return {
        tryLock: (lock) => connection.tryLock(lock),
        close: () => connection.close(),
        async transact(run) {
          await beforeTransaction?.();
          return connection.transact(run);
        },
      };
    },
  };
  // A client on another adapter object shares only the stored data with this one, as a tab does.
  const other = await open(name, { ...online("late"), storage: files });
  onTestFinished(() => other.close());
  other.offline(true);
  const options = { ...online("late"), storage };
  const doc = await open(name, options);
  doc.offline(true);
  // The removal closes the document once its check has passed, which ends this wait.
  doc.synced().catch(() => {
    const saved = write(other).saved("local");
    beforeTransaction = () => saved;
  });
  doc.on("error", () => undefined);
  const removal = kind === "wipe" ? wipe(options) : destroy(name, options);
  await expect(removal).rejects.toMatchObject({ ...UNSENT, names: [name] });
  expect(await unsent(options)).toEqual([name]);
});
