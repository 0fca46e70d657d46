/** The browser side of the partial-sync benchmark. */
import { workspace } from "driftwood-sync";
import { moduleBytes } from "../module-memory.mjs";

/** @type {import("driftwood-sync").Workspace} */
let issues;
let mostStored = 0;

/** @param {{ relay: string, count: number, keepsAll: boolean, isOnline: boolean }} job */
async function showIssues({ relay, count, keepsAll, isOnline }) {
  const startMs = performance.now();
  const elapsedMs = () => performance.now() - startMs;
  issues = await workspace("issues/", {
    relay,
    waitForDownload: false,
    summarize: ({ meta }) => meta,
    keep: keepsAll ? "all" : ({ state }) => state === "open",
  });
  issues.on("status", ({ stored }) => (mostStored = Math.max(mostStored, stored)));
  let firstRowsMs;
  const allRows = new Promise((resolve, reject) => {
    // A list asks for the summaries after each change, as `useSummaries` does.
    const render = () => {
      const { size } = issues.summaries();
      if (size > 0) firstRowsMs ??= elapsedMs();
      if (size === count) resolve(elapsedMs());
    };
    issues.on("change", render);
    if (isOnline) issues.on("error", reject);
    render();
  });
  const [allRowsMs, syncedMs] = await Promise.all([allRows, isOnline ? issues.synced().then(elapsedMs) : undefined]);
  return { firstRowsMs, allRowsMs, syncedMs };
}

globalThis.app = {
  moduleBytes,

  /** @param {Parameters<typeof showIssues>[0] & { limitMs: number }} job */
  async start({ limitMs, ...job }) {
    const tasks = [];
    const observer = new PerformanceObserver((list) => tasks.push(...list.getEntries()));
    observer.observe({ type: "longtask" });
    const limit = new Promise((_resolve, reject) => {
      const describe = () => `${issues?.summaries().size} rows and the status ${JSON.stringify(issues?.status)}`;
      setTimeout(() => reject(new Error(`not finished after ${limitMs} ms, with ${describe()}`)), limitMs);
    });
    const times = await Promise.race([showIssues(job), limit]);
    // The last task is reported only after it has ended.
    await new Promise((resolve) => {
      setTimeout(resolve);
    });
    const durations = [...tasks, ...observer.takeRecords()].map(({ duration }) => duration);
    return { ...times, longestTaskMs: Math.max(0, ...durations) };
  },

  contents: () => ({
    rows: Object.fromEntries(issues.summaries()),
    stored: issues.names().filter((name) => issues.isStored(name)),
    mostStored: Math.max(mostStored, issues.status.stored),
  }),

  /** @param {string[]} names */
  async bodies(names) {
    const bodies = [];
    for (const name of names) bodies.push((await issues.read(name))?.body);
    return bodies;
  },
};
