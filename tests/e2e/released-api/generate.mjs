// Turns the rustdoc JSON of a release into Rust code that uses its whole public API. See README.md.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { angled, syntax, Unnameable, variantOf } from "./syntax.mjs";

const [folder, ...files] = process.argv.slice(2);
const crates = files.map((file) => JSON.parse(readFileSync(file, "utf8")));
const definition = (crate, id) => crate.paths[id]?.path.join("::");

/** Yields `[path, id]` for every public path under a module. */
function* exported(crate, module = crate.index[crate.root], prefix = module.name) {
  for (const child of module.inner.module.items) {
    const { id, name, is_glob } = crate.index[child].inner.use ?? crate.index[child];
    const path = is_glob ? prefix : `${prefix}::${name}`;
    if (crate.index[id]?.inner.module) yield* exported(crate, crate.index[id], path);
    else yield [path, id];
  }
}

// Only the crate that defines an item describes it, so a re-export by another crate must not become its path.
const publicPaths = new Map();
for (const crate of crates) {
  for (const [path, id] of exported(crate)) {
    if (crate.index[id] && !publicPaths.has(definition(crate, id))) publicPaths.set(definition(crate, id), path);
  }
}

/** The public module that exports the items defined under a foreign path. The first match applies. */
const FOREIGN_MODULES = [
  [/^(?:core|alloc|std)::(\w+).*/, "std::$1"],
  [/^serde_core::(\w+).*/, "serde::$1"],
  [/^clap_builder.*/, "clap"],
  [/^futures_core.*/, "futures_util"],
  [/^(tokio::sync::(?:mpsc|watch)).*/, "$1"],
  [/^((?:tokio|tokio_rustls|toml|tracing_subscriber)::\w+).*/, "$1"],
  [/^rustls::(\w+).*/, "tokio_rustls::rustls::$1"],
  [/^tungstenite::(\w+).*/, "tokio_tungstenite::tungstenite::$1"],
  [/^(\w+).*/, "$1"],
];

/** rustdoc reports where a foreign item is defined, which is often a private module. */
function foreignPath(path) {
  const module = path.slice(0, -1).join("::");
  const [pattern, replacement] = FOREIGN_MODULES.find(([pattern]) => pattern.test(module));
  return `${module.replace(pattern, replacement)}::${path.at(-1)}`;
}

function checksOf(crate) {
  const lines = [];
  const item = (id) => crate.index[id];
  const plain = syntax(resolve);
  const open = ({ attrs }) => attrs.includes("non_exhaustive");
  const isPrivate = (id) => definition(crate, id).startsWith("driftwood") && !publicPaths.has(definition(crate, id));

  function resolve(id) {
    const defined = definition(crate, id);
    if (publicPaths.has(defined)) return publicPaths.get(defined);
    if (!defined || isPrivate(id)) throw new Unnameable(defined);
    return foreignPath(crate.paths[id].path);
  }

  function check(name, write) {
    try {
      lines.push(`const _: () = { ${write()} };`);
    } catch (error) {
      if (!(error instanceof Unnameable)) throw error;
      console.warn(`skipped ${name}: cannot name ${error.message || "a type in its bounds"}`);
    }
  }

  function call(callee, { sig, generics, header }, self, scopes = [], extra = []) {
    const print = syntax(resolve, self);
    const { declared, where } = print.generics(...scopes, generics);
    const { types } = print.generics(generics);
    const params = sig.inputs.map(([, type], index) => `a${index}: ${print.type(type)}`).join(", ");
    const args = sig.inputs.map((_, index) => `a${index}`).join(", ");
    const output = sig.output ? syntax(resolve, self, () => "_").type(sig.output) : "()";
    const value = `${callee}${types.length > 0 ? "::" : ""}${angled(types)}(${args})${header.is_async ? ".await" : ""}`;
    return `${header.is_async ? "async " : ""}fn call${angled([...declared, ...extra])}(${params})${where} { let _: ${output} = ${value}; }`;
  }

  /** A match arm that stops compiling if a field is added, removed or retyped. */
  function arm(path, owner, kind, self) {
    const [, shape = []] = variantOf(kind);
    const ids = shape.fields ?? shape;
    const fields = ids.filter((id) => id !== null).map(item);
    const rest = open(owner) || shape.has_stripped_fields || fields.length < ids.length ? [".."] : [];
    const pattern = [...fields.map(({ name }, index) => `${name}: a${index}`), ...rest].join(", ");
    const print = syntax((id) => (isPrivate(id) ? "_" : resolve(id)), self);
    const typed = fields.map(
      ({ inner }, index) => `let _: Option<&${print.type(inner.struct_field)}> = a${index}.into();`,
    );
    return `${path} { ${pattern} } => { ${typed.join(" ")} }`;
  }

  function fields(path, owner, { generics, variants, kind }) {
    const { declared, lifetimes, types, where } = plain.generics(generics);
    const self = path + angled([...lifetimes, ...types]);
    const arms = variants
      ?.map(item)
      .map((variant) => arm(`${path}::${variant.name}`, variant, variant.inner.variant.kind, self));
    const body = (arms ?? [arm(path, owner, kind, self)]).join(" ") + (open(owner) ? " _ => {}" : "");
    return `fn fields${angled(declared)}(value: &${self})${where} { match value { ${body} } }`;
  }

  function alias(path, { generics, type }) {
    const { declared, lifetimes, types } = plain.generics(generics);
    return `fn alias${angled(declared)}(value: ${path}${angled([...lifetimes, ...types])}) -> ${plain.type(type)} { value }`;
  }

  function methods(path, block) {
    for (const { name, inner } of block.items.map(item)) {
      check(`${path}::${name}`, () => {
        const self = plain.type(block.for);
        if (inner.function) return call(`<${self}>::${name}`, inner.function, self, [block.generics]);
        const type = syntax(resolve, self).type(inner.assoc_const.type);
        return `fn constant${angled(plain.generics(block.generics).declared)}() -> ${type} { <${self}>::${name} }`;
      });
    }
  }

  function traits(path, blocks, own) {
    const groups = new Map();
    for (const block of blocks) {
      const name = definition(crate, block.trait.id);
      if (
        block.blanket_impl ||
        block.is_negative ||
        /^wasm_bindgen|::(Freeze|StructuralPartialEq|UnsafeUnpin|TrivialClone|Drop)$/.test(name)
      )
        continue;
      const key = JSON.stringify([block.for, block.generics]);
      groups.set(key, [...(groups.get(key) ?? []), block]);
    }
    for (const group of groups.values()) {
      check(`traits of ${path}`, () => {
        const self = plain.type(group[0].for).replaceAll("'_", "'static");
        const print = syntax(resolve, self);
        const { declared, types, where } = print.generics(
          // rustdoc omits the type's own bounds from the implementations of auto traits.
          group[0].is_synthetic ? { ...group[0].generics, params: own.params } : group[0].generics,
        );
        const bounds = group.map((block) =>
          print
            .path(block.trait)
            .replaceAll("'_", "'static")
            .replace(/&(?!')/g, "&'static "),
        );
        const needs = `fn needs${angled([...declared, `X: ${bounds.join(" + ")}`])}()${where} {}`;
        return `${needs} fn traits${angled(declared)}(_: ${self})${where} { needs::${angled([...types, self])}(); }`;
      });
    }
  }

  /** Implements only the required items of a trait, so that a new requirement stops compiling. */
  function implementation(path, { items, bounds, generics }) {
    const required = items.map(item).map(({ name, inner: { function: method, assoc_type, assoc_const } }) => {
      if (assoc_const) return `const ${name}: ${plain.type(assoc_const.type)} = X::${name};`;
      if (assoc_type) {
        const { lifetimes } = plain.generics(assoc_type.generics);
        const type = name + angled(lifetimes);
        return `type ${type} = <X as ${path}>::${type} where Self: ${lifetimes.join(" + ")};`;
      }
      if (method.has_body) return "";
      const { declared, where } = plain.generics(method.generics);
      const params = method.sig.inputs.map(([param, type]) => `${param === "self" ? param : "_"}: ${plain.type(type)}`);
      const body = method.sig.output?.impl_trait ? "std::iter::empty()" : "loop {}";
      return `fn ${name}${angled(declared)}(${params.join(", ")})${plain.returning(method.sig.output)}${where} { ${body} }`;
    });
    const supertraits = bounds.map((bound) => bound.outlives ?? plain.path(bound.trait_bound.trait)).join(" + ");
    const params = angled([...plain.generics(generics).declared, `X: ${path}`]);
    return `struct Own<X>(X); impl${params} ${path} for Own<X> where Self: ${supertraits} { ${required.join(" ")} }`;
  }

  for (const [path, id] of exported(crate)) {
    lines.push(`use ${path} as _;`);
    if (!item(id) || publicPaths.get(definition(crate, id)) !== path) continue;
    const [kind, details] = variantOf(item(id).inner);
    if (kind === "function") check(path, () => call(path, details));
    if (kind === "constant") check(path, () => `const _: ${plain.type(details.type)} = ${path};`);
    if (kind === "type_alias") check(path, () => alias(path, details));
    if (kind === "trait") {
      const { lifetimes, types } = plain.generics(details.generics);
      const trait = path + angled([...lifetimes, ...types]);
      check(path, () => implementation(trait, details));
      for (const { name, inner } of details.items.map(item)) {
        if (inner.function)
          check(`${path}::${name}`, () =>
            call(`<X as ${trait}>::${name}`, inner.function, "X", [details.generics], [`X: ${trait}`]),
          );
      }
    }
    if (details.impls) {
      const blocks = details.impls.map((block) => item(block).inner.impl);
      check(path, () => fields(path, item(id), details));
      for (const block of blocks.filter(({ trait }) => !trait)) methods(path, block);
      traits(
        path,
        blocks.filter(({ trait }) => trait),
        details.generics,
      );
    }
  }
  return [...new Set(lines)];
}

const withoutPreludePaths = (line) =>
  line.replace(
    /std::\w+::(Option|Result(?=<.*,)|Vec|String|Box|Send|Sync|Unpin|Clone|Copy|Default|From|Into|(?:Partial)?(?:Eq|Ord))\b/g,
    (path, name) => (/^std::(io|fmt)/.test(path) ? path : name),
  );

/** The checks that the other releases already make in their files of this name. */
function existingChecks(file) {
  const releases = readdirSync(dirname(folder)).filter((name) => name !== basename(folder));
  const paths = releases.map((name) => join(dirname(folder), name, file)).filter(existsSync);
  return new Set(paths.flatMap((path) => readFileSync(path, "utf8").split("\n")));
}

mkdirSync(folder, { recursive: true });
for (const crate of crates) {
  const file = `${crate.index[crate.root].name}.rs`;
  const existing = existingChecks(file);
  const checks = checksOf(crate)
    .map(withoutPreludePaths)
    .filter((line) => !existing.has(line));
  writeFileSync(
    join(folder, file),
    ["// @generated by generate.mjs from a release. Do not edit.", ...checks, ""].join("\n"),
  );
}
