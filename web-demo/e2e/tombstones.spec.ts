/** Garbage collection of tombstones across page loads, with real IndexedDB, a real relay and a simulated calendar. */
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { BrowserContext, Page } from "@playwright/test";
import type * as Driftwood from "driftwood-sync";
import { readIndexedDb, storedCopy } from "../../wasm/test/stored-rows";
import { FULL_SCALE } from "./support/scale";
import { expect, test as base } from "./support/test";

/** The globals of the test page. */
declare const dw: typeof Driftwood;
declare const tab: { doc: Driftwood.Doc; day: number; problems: string[] };

/** Deleted records stay in the commit log until it exceeds this size. */
const LOG_BYTES_MAX = 96 << 10;

const dist = new URL("../../wasm/dist/", import.meta.url);
/** The calendar starts in the past, because a relay rejects future timestamps. */
const html = `<!doctype html><script type="module">
  import * as dw from "/index.js";
  Object.assign(window, { dw, tab: { day: 0, problems: [] } });
  const now = Date.now;
  Date.now = () => now() + (tab.day - 1500) * 86400000;
  // As if every other tab were frozen: tabs share nothing but the database.
  BroadcastChannel.prototype.postMessage = () => {};
</script>`;

const test = base.extend<{ newPage: (device: BrowserContext) => Promise<Page> }>({
  newPage: async ({ context: _context }, use) => {
    const server = createServer(({ url = "" }, response) => {
      if (!/^\/[\w.-]+\.(js|wasm)$/.test(url)) response.setHeader("content-type", "text/html").end(html);
      else
        void readFile(new URL(`.${url}`, dist)).then((body) =>
          response.setHeader("content-type", url.endsWith(".js") ? "text/javascript" : "application/wasm").end(body),
        );
    });
    await new Promise<void>((resolve) => {
      server.listen(0, "127.0.0.1", resolve);
    });
    await use(async (device) => {
      const page = await device.newPage();
      await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
      return page;
    });
    server.close();
  },
});

function open(page: Page, day: number, relay?: string): Promise<void> {
  return page.evaluate(
    async ([today, url]) => {
      tab.day = today;
      tab.doc = await dw.open("note", url ? { relay: url } : {});
      tab.doc.on("storage", ({ code }) => tab.problems.push(code));
      tab.doc.on("error", ({ code }) => tab.problems.push(code));
    },
    [day, relay] as const,
  );
}

async function close(page: Page): Promise<void> {
  expect(await page.evaluate(() => tab.doc.close().then(() => tab.problems))).toEqual([]);
}

const text = (page: Page): Promise<string> => page.evaluate(() => tab.doc.text("body").toString());

/** Replaces a range, given as fractions of the text's length, and returns the deleted text. */
function replace(page: Page, day: number, from: number, to: number, inserted: string): Promise<string> {
  return page.evaluate(
    async (edit) => {
      tab.day = edit.day;
      const body = tab.doc.text("body");
      const [start, end] = [Math.floor(edit.from * body.length), Math.floor(edit.to * body.length)];
      const deleted = body.toString().slice(start, end);
      body.delete(start, end - start);
      await body.insert(start, edit.inserted).saved("local");
      return deleted;
    },
    { day, from, to, inserted },
  );
}

/** Types dots at scattered positions, which makes their tombstones large. Optionally deletes all dots afterwards. */
function scatter(page: Page, thenDelete: boolean): Promise<void> {
  return page.evaluate(async (deletes) => {
    const body = tab.doc.text("body");
    for (let count = 0, seed = 1; count < 2_500; count++)
      body.insert((seed = (seed * 48_271) % 2_147_483_647) % (body.length + 1), ".");
    const dots = deletes ? [...body.toString().matchAll(/\.+/g)] : [];
    for (let run = dots.pop(); run; run = dots.pop()) body.delete(run.index, run[0].length);
    await tab.doc.counter("edits").add(1).saved("local");
  }, thenDelete);
}

/** The size of the note's records, the size of all rows, and the number of backup snapshots. */
async function stored(page: Page): Promise<{ bytes: number; rowBytes: number; backups: number }> {
  const rows = await page.evaluate(readIndexedDb, "driftwood");
  const { records } = storedCopy(rows, "note")!;
  return {
    bytes: records.reduce((sum, { payload }) => sum + payload.length, 0),
    rowBytes: rows.reduce((sum, [, value]) => sum + (value instanceof Uint8Array ? value.length : 0), 0),
    backups: records.filter(({ kind }) => kind === "backup").length,
  };
}

async function visit(page: Page, days: number[], action?: () => Promise<unknown>): Promise<void> {
  for (const day of days) {
    await open(page, day);
    await action?.();
    await close(page);
  }
}

test("the store stays bounded over many loads, and shrinks when the deletions stop @full", async ({
  context,
  newPage,
}) => {
  const page = await newPage(context);
  const sizes: number[] = [];
  for (let day = 0; day < 200; day += 10) {
    await page.reload();
    await visit(page, [day], () => scatter(page, true));
    const { bytes, rowBytes } = await stored(page);
    sizes.push(bytes);
    expect(rowBytes).toBeLessThan(bytes + LOG_BYTES_MAX);
  }
  expect(Math.max(...sizes)).toBeLessThan(8 * Math.min(...sizes));
  await visit(page, [200, 210, 220, 230, 240]);
  expect((await stored(page)).bytes).toBeLessThan(1_000);
});

for (const { name, days, wakes, backups } of [
  { name: "while the backup exists", days: [0, 8], wakes: 0, backups: 1 },
  { name: "after the backup has expired", days: [0, 8, 30], wakes: 30, backups: 0 },
]) {
  test(`a frozen tab writes inside collected text ${name}`, async ({ context, newPage }) => {
    const [active, frozen] = [await newPage(context), await newPage(context)];
    await visit(active, [-2], () => scatter(active, false));
    await open(frozen, 0);
    await visit(active, [0], () => replace(active, 0, 0, 1, ""));
    await visit(active, days);
    expect((await stored(active)).backups).toBe(backups);
    await replace(frozen, wakes, 0.5, 0.5, "late");
    await frozen.close();
    await visit(active, [200, 210, 230, 250], async () => expect(await text(active)).toBe("late"));
    expect((await stored(active)).bytes).toBeLessThan(1_000);
  });
}

test("erasing deletes the backup, and keeps the tombstones that other tabs need", async ({ context, newPage }) => {
  const [active, frozen] = [await newPage(context), await newPage(context)];
  await visit(active, [0], async () => {
    await scatter(active, false);
    await open(frozen, 0);
    await active.evaluate(() => tab.doc.map("meta").set("secret", 1).saved("local"));
  });
  await visit(active, [2, 10], () =>
    active.evaluate(() => {
      tab.doc.text("body").update("");
    }),
  );
  expect((await stored(active)).backups).toBe(1);
  await visit(active, [10], () =>
    active.evaluate(() => {
      tab.doc.map("meta").erase("secret");
    }),
  );
  expect((await stored(active)).backups).toBe(0);
  await replace(frozen, 0, 0.5, 0.5, "late");
  await visit(active, [10], async () => expect(await text(active)).toBe("late"));
});

test("a document that syncs only through import keeps its tombstones", async ({ context, newPage }) => {
  const page = await newPage(context);
  await visit(page, [0], async () => {
    await scatter(page, true);
    await page.evaluate(() => {
      tab.doc.import(tab.doc.export());
    });
  });
  await visit(page, [10, 20, 40, 60]);
  const { bytes, backups } = await stored(page);
  expect(bytes).toBeGreaterThan(4_000);
  expect(backups).toBe(0);
});

test("an import during a scan keeps the tombstones, even if the document closes at once", async ({
  context,
  newPage,
}) => {
  const page = await newPage(context);
  await open(page, 0);
  const pending = await page.evaluateHandle(() => ({
    closed: new Promise<void>((resolve) => {
      let writes = 0;
      const put = Reflect.get(IDBObjectStore.prototype, "put");
      IDBObjectStore.prototype.put = function (value, key) {
        // The first write of the collector's state ends the scan.
        if (Array.isArray(key) && key[0] === "gc" && ++writes === 1) {
          queueMicrotask(() => {
            tab.doc.import(tab.doc.export());
            resolve(tab.doc.close());
          });
        }
        return put.call(this, value, key);
      };
    }),
  }));
  await scatter(page, true);
  await pending.evaluate(({ closed }) => closed);
  await visit(page, [10, 20, 40, 60]);
  expect((await stored(page)).bytes).toBeGreaterThan(4_000);
});

test("an imported state brings collected tombstones back into the store", async ({ context, newPage }) => {
  const page = await newPage(context);
  await open(page, 0);
  await scatter(page, false);
  const exported = await page.evaluate(async () => {
    const copy = await dw.open("copy");
    copy.import(tab.doc.export());
    copy.text("body").insert(1_000, "late");
    return Array.from(copy.export());
  });
  await page.reload();
  await visit(page, [2, 10, 30], () =>
    page.evaluate(() => {
      tab.doc.text("body").update("");
    }),
  );
  await visit(page, [30], () =>
    page.evaluate((bytes) => {
      if (tab.doc.export().length > 1_000) throw new Error("nothing was collected");
      tab.doc.counter("edits").add(1);
      tab.doc.import(new Uint8Array(bytes));
    }, exported),
  );
  await visit(page, [30], async () => expect(await text(page)).toBe("late"));
});

for (let seed = 1; seed <= Number(process.env["DRIFTWOOD_SEEDS"] ?? 1); seed++) {
  test(`replicas return from long absences, and nothing is lost or resurrected (seed ${seed})`, async ({
    browser,
    context,
    newPage,
    relay,
  }) => {
    test.setTimeout(600_000);
    let state = seed * 7_919;
    const random = (): number => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
    const pick = <T>(items: T[]): T => items[Math.floor(random() * items.length)] as T;
    const other = await browser.newContext();
    const devices: { active: Page; frozen: Page[] }[] = [];
    for (const device of [context, other])
      devices.push({ active: await newPage(device), frozen: [await newPage(device), await newPage(device)] });
    const isOpen = new Set<Page>();
    // The model: each edit inserts one unique character, which lives until a replica deletes it.
    const alive = new Set<string>();
    let [day, next, backupsSeen] = [0, 0x4e00, 0];
    const edit = async (page: Page): Promise<void> => {
      const [character, from] = [String.fromCodePoint(next++), random()];
      alive.add(character);
      for (const deleted of await replace(page, day, from, Math.min(1, from + pick([0, 0, 0.2])), character))
        alive.delete(deleted);
    };
    const sync = async (page: Page): Promise<void> => {
      await open(page, day, relay.url);
      await page.evaluate(() => tab.doc.counter("edits").add(1).saved("relay"));
      const onRelay = (await (await fetch(`http://127.0.0.1:${relay.port}/api/documents/note`)).json()) as {
        body?: string;
      };
      await expect.poll(() => text(page), { intervals: [20] }).toBe(onRelay.body ?? "");
    };

    for (let step = 0; step < (FULL_SCALE ? 60 : 30); step++) {
      day += pick([0, 1, 2, 8, 16]);
      const { active, frozen } = pick(devices);
      const [sleeper, action] = [pick(frozen), random()];
      if (action < 0.6) {
        await sync(active);
        if (action < 0.3) await scatter(active, action > 0.1);
        await edit(active);
        await active.evaluate(() => tab.doc.counter("edits").add(1).saved("relay"));
        await close(active);
        backupsSeen += (await stored(active)).backups;
      } else if (isOpen.has(sleeper)) {
        await edit(sleeper);
        if (action > 0.85 && isOpen.delete(sleeper)) await sleeper.reload();
      } else {
        await open(sleeper, day);
        isOpen.add(sleeper);
      }
    }
    for (const page of isOpen) await page.close();
    const texts: string[] = [];
    for (const { active } of [...devices, ...devices]) {
      await sync(active);
      texts.push(await text(active));
      await close(active);
    }
    expect(texts[2]).toBe(texts[3]);
    const characters = texts[3]?.match(/[^.]/g) ?? [];
    expect(new Set(characters)).toEqual(alive);
    expect(characters).toHaveLength(alive.size);
    expect(backupsSeen, "collection took place").toBeGreaterThan(0);
    await other.close();
  });
}
