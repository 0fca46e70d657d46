/** Tests of the storage preload and the early socket, with a delayed WebAssembly module. */
import { expect, onRelay, test } from "./fixtures";

/** Calls `open` in a new page, whose module is held back. Resolves when the page has read its database, with a function that lets the module load. */
async function openSlowly(tab, name, options) {
  await tab.reload();
  await tab.run(
    async ([name, options]) => {
      const { promise: hasRead, resolve: onRead } = Promise.withResolvers();
      const transaction = Reflect.get(IDBDatabase.prototype, "transaction");
      const getAll = Reflect.get(IDBObjectStore.prototype, "getAll");
      IDBObjectStore.prototype.getAll = function (...args) {
        this.transaction.addEventListener("complete", onRead);
        return getAll.apply(this, args);
      };
      // The longest chain of transactions, each begun after the last had ended.
      window.waits = 0;
      IDBDatabase.prototype.transaction = function (...args) {
        const [begun, depth] = [transaction.apply(this, args), window.isReleased ? waits + 1 : 0];
        begun.addEventListener("complete", () => (waits = Math.max(waits, depth)));
        return begun;
      };
      const wasm = new Promise((resolve) => {
        window.release = () => {
          window.isReleased = true;
          resolve(WebAssembly.compileStreaming(fetch("/core.wasm")));
        };
      });
      window.opening = openDoc(name, { ...options, wasm }).then(
        () => ({ text: doc.text("body").toString(), waits }),
        ({ code }) => ({ code }),
      );
      await hasRead;
    },
    [name, options],
  );
  return () => tab.run(() => (release(), opening));
}

const heldLocks = (tab) => tab.run(async () => (await navigator.locks.query()).held.map(({ name }) => name));
const author = () => doc.text("body").blame().at(-1).replica;
const noise = () => Array.from({ length: 4000 }, () => Math.random().toString(36).slice(2)).join("");

for (const [size, text] of [
  ["a short", "Milk"],
  ["a long", noise()],
]) {
  test(
    `${size} note opens one transaction after the module, and takes no new replica ID`,
    { tag: "@full" },
    async ({ tab, team }) => {
      const options = { ...team.first, namespace: "user-1" };
      await tab.open("note", options);
      await tab.write(text, "relay");
      await tab.close();
      // A removal folds the log into buckets.
      await tab.edit("other", options, "Bread");
      await tab.call("destroy", "other", { ...options, discardUnsent: true });
      await expect.poll(() => heldLocks(tab)).toEqual([]);
      const pool = async () => (await tab.rows("driftwood:user-1")).filter(([key]) => key[0] === "ids");
      const before = await pool();
      expect(before).not.toEqual([]);
      expect(await (await openSlowly(tab, "note", options))()).toEqual({ text, waits: 1 });
      await tab.write("!", "relay");
      expect([await pool(), await tab.codes()]).toEqual([before, []]);
    },
  );
}

test("the edit of another tab is shown, and that tab writes under another ID", async ({ tab, newTab }) => {
  await tab.edit("note", {}, "Milk");
  const [finish, other] = [await openSlowly(tab, "note", {}), await newTab(tab)];
  await other.open("note", {});
  await other.write(", bread");
  const theirs = await other.run(author);
  await other.close();
  expect((await finish()).text).toBe("Milk, bread");
  await tab.write(", tea");
  expect(await tab.run(author)).not.toBe(theirs);
  await other.open("note", {});
  expect([await other.text(), await tab.codes()]).toEqual(["Milk, bread, tea", []]);
});

const removals = {
  erased: async (other) => {
    await other.open("note", {});
    await other.run(() => doc.text("body").erase(0, 6).saved("local"));
    await expect.poll(other.dump).not.toContain("secret");
    await other.close();
  },
  destroyed: (other) => other.call("destroy", "note", { discardUnsent: true }),
  "deleted with the database": (other) =>
    other.run(
      () =>
        new Promise((resolve) => {
          indexedDB.deleteDatabase("driftwood").onsuccess = () => resolve(undefined);
        }),
    ),
};
for (const [what, remove] of Object.entries(removals)) {
  test(`text that another tab has ${what} is neither shown nor stored again`, async ({ tab, newTab }) => {
    await tab.edit("note", {}, "secret");
    const finish = await openSlowly(tab, "note", {});
    await remove(await newTab(tab));
    expect((await finish()).text).toBe("");
    await tab.write("public");
    await tab.close();
    expect(await tab.dump()).not.toContain("secret");
    await tab.reload();
    await tab.open("note", {});
    expect([await tab.text(), await tab.codes()]).toEqual(["public", []]);
  });
}

test("a guest does not get the copy that a user has adopted meanwhile", async ({ tab, newTab, team }) => {
  await team.relay.kill();
  await tab.edit("note", team.guest, "draft");
  const [finish, other] = [await openSlowly(tab, "note", team.guest), await newTab(tab)];
  await other.edit("note", team.second, " of user 2");
  expect((await finish()).text).toBe("");
  await tab.close();
  await other.open("note", team.second);
  expect(await other.text()).toBe("draft of user 2");
});

/** Resolves when a tab has had the messages that were sent so far. */
const receiveMessages = async (tab, sender) => {
  await tab.run(() => {
    const channel = (window.barrier = new BroadcastChannel("barrier"));
    window.received = new Promise((resolve) => (channel.onmessage = () => resolve(undefined)));
  });
  await sender.run(() => new BroadcastChannel("barrier").postMessage(0));
  await tab.run(() => received);
};

test("a sign-out in another tab ends the call, and the next user's call works", async ({ tab, newTab, team }) => {
  await tab.open("note", team.first);
  await tab.write("secret", "relay");
  const [finish, other] = [await openSlowly(tab, "note", team.first), await newTab(tab)];
  await other.call("wipe", { discardUnsent: true });
  await other.edit("own", team.second, "second");
  await receiveMessages(tab, other);
  expect(await finish()).toEqual({ code: "DESTROYED" });
  expect(await tab.dump()).not.toContain("secret");
  await tab.open("own", team.second);
  expect(await tab.text()).toBe("second");
});

test("a wipe ends the calls of its own tab that wait, and no later one", async ({ tab, team }) => {
  const codes = await tab.run(async ({ relay, token }) => {
    const { promise, resolve } = Promise.withResolvers();
    const earlier = [dw.workspace("notes/", { relay, token }), dw.open("note", { relay, token: () => promise })];
    const wiping = dw.wipe();
    const results = Promise.allSettled([...earlier, dw.open("later"), dw.workspace("later/")]);
    await wiping;
    resolve(token);
    return (await results).map(({ reason }) => reason?.code);
  }, team.first);
  expect(codes).toEqual(["DESTROYED", "DESTROYED", undefined, undefined]);
});

test("a token that expires during the download is renewed before it is sent", async ({ tab, team }) => {
  const exp = Math.ceil(Date.now() / 1000) + 2;
  const tokens = [team.relay.sign({ sub: "user-1", exp }), team.first.token];
  await tab.run(
    ([relay, tokens, exp]) => {
      // On a slow machine the first token may have expired already.
      if (Date.now() > exp * 1000 - 500) tokens.shift();
      const wasm = new Promise((resolve) => {
        setTimeout(() => resolve(undefined), exp * 1000 + 50 - Date.now());
      });
      return openDoc("note", { relay, wasm, token: () => (tokens.length > 1 ? tokens.shift() : tokens[0]) });
    },
    [team.relay.url, tokens, exp],
  );
  expect([await tab.synced(), await tab.codes()]).toEqual(["synced", []]);
});

test("a hidden page gives up the lock, and starts all the same", async ({ tab }) => {
  await tab.edit("note", {}, "Milk");
  const finish = await openSlowly(tab, "note", {});
  await tab.run(() => ["pagehide", "pageshow"].forEach((type) => dispatchEvent(new PageTransitionEvent(type))));
  await expect.poll(() => heldLocks(tab)).toEqual([]);
  expect((await finish()).text).toBe("Milk");
});

/** Records a tab's sockets as the global `sockets`, from its next page on. */
const recordSockets = (tab) =>
  tab.page.addInitScript(() => {
    window.sockets = [];
    window.WebSocket = class extends WebSocket {
      constructor(...args) {
        super(...args);
        sockets.push(this);
      }
    };
  });
const socketStates = (tab) => tab.run(() => sockets.map(({ readyState }) => readyState));
const [OPEN, CLOSED] = [1, 3];

test("the client syncs over the socket that opened before the module", { tag: "@full" }, async ({ tab, team }) => {
  await tab.edit("note", team.first, "Milk");
  await recordSockets(tab);
  // The socket must not expire, however slow the machine is.
  await tab.page.addInitScript(() => {
    const [setTimeout, now] = [window.setTimeout.bind(window), Date.now()];
    window.setTimeout = (run, ms, ...args) => setTimeout(run, ms === 3000 ? 1e6 : ms, ...args);
    Date.now = () => now;
  });
  await tab.page.route("**/core.wasm", async (route) => {
    await expect.poll(() => socketStates(tab), { intervals: [10] }).toEqual([OPEN]);
    await route.continue();
  });
  await tab.reload();
  await tab.open("note", team.first);
  await tab.write(", bread", "relay");
  expect([await socketStates(tab), await tab.codes()]).toEqual([[OPEN], []]);
});

test("a slow tab holds up no other tab, and dials again without an error", async ({ tab, newTab, team }) => {
  await tab.edit("note", team.first, "Milk");
  await recordSockets(tab);
  const [finish, other] = [await openSlowly(tab, "note", team.first), await newTab(tab)];
  await other.open("note", team.first);
  await other.write(", bread", "relay");
  await other.page.close();
  await expect.poll(() => socketStates(tab)).toEqual([CLOSED]);
  await finish();
  await tab.write(", tea", "relay");
  expect([await onRelay(team.relay, "note", team.first.token), await tab.codes()]).toEqual(["Milk, bread, tea", []]);
});
