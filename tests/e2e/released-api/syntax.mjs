// Prints the types of rustdoc's JSON output as Rust source.

/** Thrown for a type that has no public path, so that no user can name it. */
export class Unnameable extends Error {}

export const variantOf = (value) => (typeof value === "string" ? [value] : Object.entries(value)[0]);
export const angled = (list) => (list.length > 0 ? `<${list.join(", ")}>` : "");

/** `resolve` maps an item ID to a public path, and `self` replaces `Self`. */
export function syntax(resolve, self = "Self", opaque = (bounds) => `impl ${bounds}`) {
  const binder = (params) => (params.length > 0 ? `for${angled(params.map(({ name }) => name))} ` : "");
  const returning = (output) => (output ? ` -> ${type(output)}` : "");
  const trait = (bound) => binder(bound.generic_params) + (bound.modifier === "maybe" ? "?" : "") + path(bound.trait);
  const bounds = (list) =>
    list
      .filter((bound) => !bound.use)
      .map((bound) => bound.outlives ?? trait(bound.trait_bound))
      .join(" + ");

  function args(list) {
    if (!list) return "";
    if (list.parenthesized)
      return `(${list.parenthesized.inputs.map(type).join(", ")})${returning(list.parenthesized.output)}`;
    return angled([
      ...list.angle_bracketed.args.map((arg) => arg.lifetime ?? arg.const?.expr ?? type(arg.type)),
      ...list.angle_bracketed.constraints.map(({ name, binding }) =>
        binding.equality ? `${name} = ${type(binding.equality.type)}` : `${name}: ${bounds(binding.constraint)}`,
      ),
    ]);
  }

  const path = (named) => resolve(named.id) + args(named.args);
  const printers = {
    array: (array) => `[${type(array.type)}; ${array.len}]`,
    borrowed_ref: (ref) => `&${ref.lifetime ? `${ref.lifetime} ` : ""}${ref.is_mutable ? "mut " : ""}${type(ref.type)}`,
    dyn_trait: (object) => `(dyn ${[...object.traits.map(trait), object.lifetime].filter(Boolean).join(" + ")})`,
    function_pointer: ({ sig }) =>
      `fn(${sig.inputs.map(([, input]) => type(input)).join(", ")})${returning(sig.output)}`,
    generic: (name) => (name === "Self" ? self : name),
    impl_trait: (list) => (list.length > 1 ? `(${opaque(bounds(list))})` : opaque(bounds(list))),
    primitive: (name) => name,
    qualified_path: (item) => `<${type(item.self_type)} as ${path(item.trait)}>::${item.name}${args(item.args)}`,
    raw_pointer: (pointer) => `*${pointer.is_mutable ? "mut" : "const"} ${type(pointer.type)}`,
    resolved_path: path,
    slice: (element) => `[${type(element)}]`,
    tuple: (fields) => `(${fields.map(type).join(", ")}${fields.length === 1 ? "," : ""})`,
  };

  function type(value) {
    const [kind, details] = variantOf(value);
    return printers[kind](details);
  }

  /** Joins the generic parameters of nested scopes. */
  function generics(...scopes) {
    const params = scopes.flatMap((scope) => scope.params).filter(({ kind }) => !kind.type?.is_synthetic);
    const lifetimes = params.filter(({ kind }) => kind.lifetime).map(({ name }) => name);
    const types = params.filter(({ kind }) => !kind.lifetime);
    const declare = ({ name, kind }) =>
      kind.const
        ? `const ${name}: ${type(kind.const.type)}`
        : [name, bounds(kind.type.bounds)].filter(Boolean).join(": ");
    const clauses = scopes
      .flatMap((scope) => scope.where_predicates.flatMap((clause) => clause.bound_predicate ?? []))
      .map((clause) => `${binder(clause.generic_params)}${type(clause.type)}: ${bounds(clause.bounds)}`);
    return {
      lifetimes,
      types: types.map(({ name }) => name),
      declared: [...lifetimes, ...types.map(declare)],
      where: clauses.length > 0 ? ` where ${clauses.join(", ")}` : "",
    };
  }

  return { generics, path, returning, type };
}
