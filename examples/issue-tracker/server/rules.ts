/** The app checks its own edits, but only the relay can hold every client to the schema. */
import { mkdirSync, writeFileSync } from "node:fs";
import { z } from "zod";
import { Issue } from "../shared/issue.ts";
import { DATA } from "./config.ts";

/** Writes the JSON Schema that the rules file names, and returns the path of the rules file. */
export function prepareRules(): string {
  mkdirSync(DATA, { recursive: true });
  writeFileSync(`${DATA}/issue.schema.json`, JSON.stringify(z.toJSONSchema(Issue, { io: "input" })));
  return "rules.toml";
}
