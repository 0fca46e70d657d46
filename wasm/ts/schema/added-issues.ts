/** Tells the issues that an edit causes from those that the content already had, and from those of a record that is still being written. */
import { isFields } from "../assign.js";
import type { Schema } from "../schema-types.js";
import type { DocSnapshot } from "../types.js";
import { findIssues } from "./issues.js";
import { type Finding, hidesRules, isMissing, type Path, valueAt } from "./validator.js";

export interface Edit {
  readonly before: DocSnapshot;
  readonly after: DocSnapshot;
  /** Where the changed containers are in `after`. */
  readonly paths: readonly Path[];
  /** Whether the edit answers for a field that was there before and is missing now. */
  readonly keepsFields: boolean;
}

export const isWithin = (path: Path, outer: Path): boolean => outer.every((step, depth) => step === path[depth]);

/** The subset of `issues`, which are those of the edited content, that the edit causes. */
export function addedIssues(schema: Schema, edit: Edit, issues: readonly Finding[]): Finding[] {
  const { before, paths } = edit;
  const present = issues.filter((issue) => !isUnfinished(issue, edit));
  if (present.length === 0) return [];
  const known = findIssues(schema, before).filter(({ path }) => !isMissing(before, path));
  const patterns = known.map(patternOf);
  const added = present.filter((issue) => {
    const wanted = patternOf(issue);
    const index = patterns.findIndex(
      (other, at) => other === wanted && (known[at]?.kind !== "incomplete" || issue.kind === "incomplete"),
    );
    if (index >= 0) patterns[index] = "";
    return index < 0;
  });
  // The validator skips the rules around an invalid value and around a missing root. The write that ends this only reveals their issues.
  const reveals = (root: Path[number]): boolean =>
    (isMissing(before, [root]) && hidesRules(schema, root)) ||
    known.some(({ path, kind }, at) => patterns[at] !== "" && kind !== "incomplete" && path[0] === root);
  const roots = new Set(paths.map(([root = ""]) => root));
  return [...roots].some(reveals) ? added.filter(({ path }) => paths.some((outer) => isWithin(path, outer))) : added;
}

/** An issue's path without its indexes and its depth in a tree, because insertions, deletions and moves change those. */
function patternOf({ path }: Finding): string {
  const isDescent = (at: number): boolean =>
    path[at] === "children" && typeof path[at - 1] === "number" && typeof path[at + 1] === "number";
  return JSON.stringify(
    path.filter((_, at) => !isDescent(at) && !isDescent(at - 1)).map((step) => (typeof step === "number" ? 0 : step)),
  );
}

/** A record is written one field at a time, and a list element or a tree node starts as an empty container. */
function isUnfinished({ path, kind }: Finding, edit: Edit): boolean {
  const value = valueAt(edit.after, path);
  if (value === undefined) return !edit.keepsFields || formerValue(edit, path) === undefined;
  const isElement = typeof path.at(-1) === "number" || (path.at(-1) === "data" && typeof path.at(-2) === "number");
  const isEmpty =
    value === "" || value === 0 || (typeof value === "object" && value !== null && Object.keys(value).length === 0);
  return (
    (kind === "incomplete" || (kind === undefined && isElement && isEmpty)) && formerValue(edit, path) === undefined
  );
}

/** What the value at a path of the edited content was before, even if its list element has shifted. */
function formerValue({ before, after }: Edit, path: Path): unknown {
  let [old, now]: unknown[] = [before, after];
  for (const step of path) {
    old = Array.isArray(old) && Array.isArray(now) ? formerElement(old, now, step as number) : valueAt(old, [step]);
    now = valueAt(now, [step]);
  }
  return old;
}

/** Snapshots share their unchanged parts. The changed elements correspond in order, unless their number differs. */
function formerElement(before: readonly unknown[], after: readonly unknown[], index: number): unknown {
  const element = after[index];
  if (isFields(element) && Array.isArray(element["children"]) && "data" in element)
    return before.find((node) => valueAt(node, ["id"]) === element["id"]);
  const [old, now] = [new Set(before), new Set(after)];
  if (old.has(element)) return element;
  const [gone, come] = [before.filter((other) => !now.has(other)), after.filter((other) => !old.has(other))];
  return gone.length === come.length ? gone[come.indexOf(element)] : undefined;
}

/** The paths of the innermost objects and arrays that differ between two snapshots. A root container stands for itself. */
export function changedPaths(before: unknown, after: unknown, path: Path = []): Path[] {
  if (Object.is(before, after)) return [];
  const isList = Array.isArray(before) && Array.isArray(after);
  if (isList ? before.length !== after.length : !isFields(before) || !isFields(after))
    return [path.length > 1 && !isList ? path.slice(0, -1) : path];
  const steps = isList ? [...after.keys()] : Object.keys({ ...(before as object), ...(after as object) });
  return steps.flatMap((step) => changedPaths(valueAt(before, [step]), valueAt(after, [step]), [...path, step]));
}
