/** Fills a relay with issues through its HTTP API, or reuses the data of an earlier run. */
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { forEachNote } from "../first-sync/notes.mjs";
import { processOf, startRelay } from "../servers.mjs";
import { digestOf, randomIssue } from "./issues.mjs";

/** @typedef {{ name: string, row: import("./issues.mjs").Row, digest: string }} Expected */

const REQUESTS_AT_ONCE = 64;

/** @param {string} relay @param {string} path @param {RequestInit} [init] */
async function request(relay, path, init) {
  for (;;) {
    const response = await fetch(`${relay.replace("ws", "http")}/api/${path}`, init);
    const text = await response.text();
    if (response.ok) return JSON.parse(text);
    if (![429, 503].includes(response.status)) throw new Error(`${path}: ${response.status} ${text}`);
    await pause(100);
  }
}

/** @param {string} relay @param {number} index @returns {Promise<Expected>} */
async function addIssue(relay, index) {
  const { name, row, body } = randomIssue(index);
  const { title, labels, ...values } = row;
  const changes = [
    { op: "assign", at: ["meta"], kind: "map", value: values },
    { op: "assign", at: ["meta", "title"], kind: "text", value: title },
    { op: "assign", at: ["meta", "labels"], kind: "set", value: labels },
    { op: "assign", at: ["body"], kind: "text", value: body },
  ];
  const headers = { "content-type": "application/json" };
  await request(relay, `documents/${name}`, { method: "POST", headers, body: JSON.stringify({ changes }) });
  return { name, row, digest: digestOf(body) };
}

/** The relay builds its catalog in the background. @param {string} relay @param {number} count */
async function waitForCatalog(relay, count) {
  const names = new Set();
  let after = "";
  while (names.size < count) {
    const { changes, next } = await request(relay, `changes?prefix=issues/&limit=10000&wait=50${after}`);
    if (changes.length === 0) throw new Error(`the relay lists only ${names.size} of ${count} issues`);
    for (const { name, fields } of changes) if (fields) names.add(name);
    after = `&after=${encodeURIComponent(next)}`;
  }
}

/** @param {string} folder @param {number} count @returns {Promise<{ relay: string, issues: Expected[] }>} */
export async function startSeededRelay(folder, count) {
  const [data, manifest] = [join(folder, "relay"), join(folder, "issues.json")];
  const start = () => startRelay(folder, { data, flags: ["--rules", join(import.meta.dirname, "rules.toml")] });
  // The manifest is written last, so a folder without it is from an interrupted run.
  if (!existsSync(manifest)) {
    rmSync(data, { recursive: true, force: true });
    mkdirSync(folder, { recursive: true });
    const [startMs, relay, issues] = [performance.now(), await start(), []];
    await forEachNote(count, REQUESTS_AT_ONCE, async (index) => void issues.push(await addIssue(relay, index)));
    await waitForCatalog(relay, count);
    processOf(relay).kill();
    await once(processOf(relay), "exit");
    writeFileSync(manifest, JSON.stringify(issues));
    console.log(`Seeded ${count} issues in ${((performance.now() - startMs) / 1_000).toFixed(1)} s.\n`);
  }
  const relay = await start();
  await waitForCatalog(relay, count);
  return { relay, issues: JSON.parse(readFileSync(manifest, "utf8")) };
}
