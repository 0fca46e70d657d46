/** The guests' rights. A JSON file stands in for your database. */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import type { Right } from "../shared/users.ts";
import { DATA } from "./config.ts";

export type Share = { user: string; name: string; right: Right };

const FILE = `${DATA}/shares.json`;
let shares: Share[] = existsSync(FILE) ? JSON.parse(readFileSync(FILE, "utf8")) : [];

export function sharesOf(user: string): Omit<Share, "user">[] {
  return shares.filter((share) => share.user === user).map(({ name, right }) => ({ name, right }));
}

export function rightOf(user: string, name: string): Right {
  return sharesOf(user).find((share) => share.name === name)?.right ?? "none";
}

export function setShare(share: Share): void {
  const others = shares.filter(({ user, name }) => user !== share.user || name !== share.name);
  const updated = share.right === "none" ? others : [...others, share];
  writeFileSync(`${FILE}.new`, JSON.stringify(updated));
  renameSync(`${FILE}.new`, FILE);
  shares = updated;
}
