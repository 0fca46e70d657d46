/** The data model, which the app and the bot share. Each issue is one document, so that it can be shared by itself. */
import { z } from "zod";

export const PREFIX = "issues/";
export const UNTITLED = "Untitled";
export const STATES = ["Open", "In progress", "Done"] as const;
export const LABELS = ["bug", "design", "docs", "urgent"] as const;

/** Raise this when older code would misread what this code writes. */
const SCHEMA_VERSION = 2;

export const Issue = z.object({
  /** The fields that the board shows. `summary` in rules.toml names this root. */
  meta: z.object({
    /** Stored as a text. It has no length limits, because typing passes through an empty title and a merge can exceed any maximum. */
    title: z.string().optional(),
    state: z.enum(STATES),
    created: z.number(),
    assignee: z.string().optional(),
    /** Stored as a set, so that concurrent additions all stay. */
    labels: z.array(z.string()).optional(),
  }),
  /** A Tiptap page. */
  description: z.string().optional(),
  bot: z.object({ triaged: z.boolean().optional() }).optional(),
});

export type Issue = z.input<typeof Issue>;
export type Summary = { title: string; state: State; created: number; assignee: string; labels: string[] };
/** The presence of a user who has an issue open. */
export type Person = { name?: string; colour?: string; sharedAt?: number };
export type State = (typeof STATES)[number];

/** Derives an issue's row on the board. Defaults and migrations belong here, because reading writes nothing. */
function summarize({ meta }: Partial<Issue>): Summary | undefined {
  if (!meta) return undefined;
  return {
    title: meta.title?.trim() || UNTITLED,
    state: meta.state,
    created: meta.created,
    assignee: meta.assignee ?? "",
    labels: meta.labels ?? [],
  };
}

/** The issues that a user's device downloads in advance. Any other issue has a row, and downloads when it is used. */
export const keep = ({ state }: Summary): boolean => state !== "Done";

/** `summaryVersion` keeps the preview from showing the summaries of an older schema. */
export const workspaceOptions = {
  schema: Issue,
  schemaVersion: SCHEMA_VERSION,
  summarize,
  summaryVersion: SCHEMA_VERSION,
};
