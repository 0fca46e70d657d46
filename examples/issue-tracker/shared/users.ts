/** The accounts. Members can edit every issue. A guest sees only the issues that a member has shared. */
export const USERS = [
  { id: "ada", name: "Ada", colour: "#2f62c4", isMember: true },
  { id: "ben", name: "Ben", colour: "#b04a12", isMember: true },
  { id: "gil", name: "Gil", colour: "#7b45b8", isMember: false },
] as const;

export type User = (typeof USERS)[number];

export const MEMBERS = USERS.filter(({ isMember }) => isMember);
export const GUESTS = USERS.filter(({ isMember }) => !isMember);
export const BOT = "triage-bot";

export const RIGHTS = ["none", "read", "write"] as const;
export type Right = (typeof RIGHTS)[number];

export function nameOf(id: string): string {
  return id === BOT ? "Triage bot" : (USERS.find((user) => user.id === id)?.name ?? id);
}
