import { appendFile, mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Cli } from "./support/cli";
import { expect, test } from "./support/test";

const FRONT_MATTER = "---\ntitle: Trip # from a file\n---\n";

async function read(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}

/** Saves as many editors do: through a temporary file and a rename. */
async function save(path: string, text: string): Promise<void> {
  await writeFile(`${path}.tmp`, text);
  await rename(`${path}.tmp`, path);
}

async function replaceText(path: string, from: string, to: string): Promise<void> {
  await save(path, (await read(path)).replace(from, to));
}

test("two mirrored folders and a browser converge, online and offline", async ({ openNotes, relay, cli }, info) => {
  async function startMirror(name: string): Promise<{ terminal: Cli; file: string; body: () => Promise<string> }> {
    const terminal = await cli();
    const folder = info.outputPath(name);
    await mkdir(folder, { recursive: true });
    terminal.start("mirror", folder, "--relay", relay.url);
    return { terminal, file: join(folder, "trip.md"), body: () => terminal.run("show", "trip", "--body") };
  }

  const first = await startMirror("first");
  const second = await startMirror("second");
  const notes = await openNotes({ relay });

  async function expectEverywhere(body: string): Promise<void> {
    await expect.poll(() => read(first.file)).toBe(FRONT_MATTER + body);
    await expect.poll(() => read(second.file)).toBe(FRONT_MATTER + body);
    await notes.expectText(body);
  }

  await save(first.file, `${FRONT_MATTER}Boots\nMap\nTent`);
  await notes.openNote("Trip");
  await expectEverywhere("Boots\nMap\nTent");

  // A mirror that replaced a file during its save would turn that save into a conflict copy or a deletion.
  for (const { terminal } of [first, second]) terminal.signal("SIGSTOP");
  await Promise.all([replaceText(first.file, "Map", "Map of Skye"), appendFile(second.file, "\nStove")]);
  for (const { terminal } of [first, second]) terminal.signal("SIGCONT");
  await notes.typeAtStart("Red ");
  await expectEverywhere("Red Boots\nMap of Skye\nTent\nStove");

  await relay.kill();
  await replaceText(first.file, "Tent\n", "");
  await replaceText(second.file, "Skye", "Skye 🧭");
  await notes.type(" and gas");
  // Offline edits stay in the files until the mirrors have synced.
  for (const { body } of [first, second]) expect(await body()).toBe("Red Boots\nMap of Skye\nTent\nStove");

  await relay.restart();
  await expectEverywhere("Red Boots\nMap of Skye 🧭\nStove and gas");

  await notes.addTag("scotland");
  await expect.poll(() => read(second.file)).toContain("title: Trip # from a file\ntags:\n  - scotland\n---\n");
});
