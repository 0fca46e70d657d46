/**
 * Runs a Standard Schema validator on a document's content.
 *
 * Validators do not report everything. They skip an object's rules while one of its fields is missing, report a single issue for a
 * whole union, and stop at a rule that throws. This module makes up for that.
 */
import { DriftwoodError } from "../error.js";
import type { Schema, SchemaIssue } from "../schema-types.js";

export type Path = SchemaIssue["path"];
type Content = Readonly<Record<string, unknown>>;

export interface Finding extends SchemaIssue {
  /** `"incomplete"` marks a record that may still become a member of its union, `"type"` a value of the wrong type, and `"thrown"` an exception in the validator. */
  readonly kind?: "incomplete" | "type" | "thrown";
}

interface StandardIssue {
  readonly message: string;
  readonly path?: readonly (string | number | { readonly key: string | number })[];
  /** The failed check, in Zod and ArkType. */
  readonly code?: string;
  /** The failed check, in Valibot. */
  readonly type?: string;
  /** `"schema"` for a value of the wrong type, in Valibot. */
  readonly kind?: string;
  /** The issues of each member of a union, in Zod. */
  readonly errors?: readonly (readonly StandardIssue[])[];
  /** The issues of all members of a union, in Valibot. */
  readonly issues?: readonly StandardIssue[];
}

export const NOT_SYNCHRONOUS = "the schema must validate synchronously, and its refinements must not throw";

/** How the kinds of container read while they are empty. */
const EMPTY_CONTAINERS = ["", 0, Object.freeze({}), Object.freeze([])];
/** The codes for a value of the wrong type, in Zod and ArkType. */
const TYPE_CODES = new Set<string | undefined>(["invalid_type", "invalid_union", "domain", "proto"]);
const emptyRootsOf = new WeakMap<Schema, Content>();

export function isMissing(content: unknown, path: Path): boolean {
  return valueAt(content, path) === undefined;
}

export function valueAt(content: unknown, path: Path): unknown {
  return path.reduce((value, step) => (value as Content | undefined)?.[step], content);
}

function pathOf({ path = [] }: StandardIssue): Path {
  return Array.from(path, (step) => (typeof step === "object" ? step.key : step));
}

/** Returns `undefined` if the validator throws. Zod returns a promise in that case. */
function run(schema: Schema, content: unknown): readonly StandardIssue[] | undefined {
  try {
    const result = schema["~standard"].validate(content);
    if (!(result instanceof Promise)) return (result as { issues?: StandardIssue[] }).issues ?? [];
    result.catch(() => undefined);
  } catch {
    // The caller finds the root container that causes it.
  }
  return undefined;
}

/**
 * The required root containers as they read before their first write, or `undefined` for a record with required fields. A Standard Schema
 * does not tell their kinds, so each is tried.
 */
function emptyRoots(schema: Schema): Content {
  let roots = emptyRootsOf.get(schema);
  if (roots !== undefined) return roots;
  const required = new Set(run(schema, {})?.flatMap((issue) => pathOf(issue).slice(0, 1)));
  roots = Object.fromEntries(
    [...required].map((name) => {
      const issuesOf = (value: unknown): StandardIssue[] | undefined =>
        run(schema, { [name]: value })?.filter((issue) => pathOf(issue)[0] === name);
      const [wrongType] = issuesOf(false) ?? [];
      const fits = (issue: StandardIssue): boolean =>
        pathOf(issue).length === 1 && (issue.code ?? issue.type) !== (wrongType?.code ?? wrongType?.type);
      return [name, EMPTY_CONTAINERS.find((value) => issuesOf(value)?.every(fits))];
    }),
  );
  emptyRootsOf.set(schema, roots);
  return roots;
}

/** Whether the validator may skip the document's rules until this root container is written. */
export function hidesRules(schema: Schema, root: string | number): boolean {
  const roots = emptyRoots(schema);
  return Object.hasOwn(roots, root) && roots[root] === undefined;
}

/** Whether an issue is a union's, and a member of the union lacks only fields. Valibot does not tell the members apart. */
function isIncomplete(issue: StandardIssue, value: unknown): boolean {
  const lacksField = (inner: StandardIssue): boolean =>
    isMissing(value, pathOf(inner)) || isIncomplete(inner, valueAt(value, pathOf(inner)));
  return (
    issue.errors?.some((member) => member.every(lacksField)) ??
    (issue.type === "union" && issue.issues?.some(lacksField) === true)
  );
}

/** Rules see an unwritten root container as empty, and the container itself has no issues. */
export function validate(schema: Schema, content: Content): Finding[] {
  const empty = emptyRoots(schema);
  let issues = run(schema, { ...empty, ...content });
  let thrown: Path[] = [];
  if (issues === undefined) {
    if (run(schema, false) === undefined) throw new DriftwoodError("INVALID_ARGUMENT", NOT_SYNCHRONOUS);
    thrown = Object.keys(content)
      .filter((name) => run(schema, { [name]: content[name] }) === undefined)
      .map((name) => [name]);
    const isOther = (root: unknown): boolean => thrown.every(([name]) => name !== root);
    // This run has no empty containers, because a rule may throw on those too.
    issues = run(schema, Object.fromEntries(Object.entries(content).filter(([name]) => isOther(name))))?.filter(
      (issue) => isOther(pathOf(issue)[0]),
    );
    if (issues === undefined) thrown.push([]);
  }
  const findings = (issues ?? []).map((issue): Finding => {
    const [path, { message }] = [pathOf(issue), issue];
    if (isIncomplete(issue, valueAt(content, path))) return { path, message, kind: "incomplete" };
    return issue.kind === "schema" || TYPE_CODES.has(issue.code) ? { path, message, kind: "type" } : { path, message };
  });
  return [
    ...thrown.map((path): Finding => ({ path, message: NOT_SYNCHRONOUS, kind: "thrown" })),
    ...findings.filter(({ path }) => !isMissing(content, path.slice(0, 1))),
  ];
}
