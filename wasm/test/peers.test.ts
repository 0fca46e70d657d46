/** The peer dependencies are optional, so an entry point must load only those of its own integration. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const read = (path: string): string => readFileSync(join(import.meta.dirname, "..", path), "utf8");
const { exports } = JSON.parse(read("package.json")) as { exports: Record<string, { default?: string }> };
const USERS = {
  "prosemirror-": ["./history/prosemirror", "./prosemirror", "./suggestions"],
  "@codemirror/": ["./codemirror", "./history/codemirror", "./preview/codemirror"],
  react: ["./history/react", "./react"],
  yjs: ["./yjs"],
};

/** The specifiers that a built file imports statically, also through other files. */
function importsOf(entry: string): string[] {
  const found = new Set([entry]);
  for (const file of found) {
    if (!file.startsWith("./")) continue;
    for (const [, name] of read(join("dist", file)).matchAll(/(?:from|import)"([^"\s]+)"/g)) found.add(name!);
  }
  return [...found];
}

test.each(Object.entries(USERS))("only its own entry points load %s", (peer, expected) => {
  const users = Object.entries(exports).filter(
    ([, { default: file }]) =>
      file?.endsWith(".js") && importsOf(file.replace("dist/", "")).some((name) => name.startsWith(peer)),
  );
  expect(users.map(([name]) => name).sort()).toEqual(expected);
});
