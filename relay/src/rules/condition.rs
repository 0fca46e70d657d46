//! CEL conditions: their compilation, what they read, and their evaluation.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cel::common::ast::{CallExpr, EntryExpr, Expr, LiteralValue, operators};
use cel::common::types::{CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelNull};
use cel::common::types::{CelMapKey, CelString};
use cel::common::value::Val;
use cel::{Context, Env, ExecutionError, Program, RuntimeOptions, extensions};
use driftwood_crdt::{Key, Value};
use driftwood_net::clock::monotonic;

use super::paths::{self, PathPattern};
use super::pattern::Pattern;
use super::view::Reads;

/// The most steps that the macros of one condition take together.
const ITERATIONS_MAX: u64 = 1_000_000;

const VARIABLES: [&str; 5] = ["before", "after", "changed", "claims", "name"];
const TYPES: [&str; 10] = [
    "bool",
    "bytes",
    "double",
    "int",
    "list",
    "map",
    "null_type",
    "string",
    "type",
    "uint",
];
const TOUCHES: &str = "touches";

static ENV: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    env.set_options(RuntimeOptions::default().with_max_iterations(ITERATIONS_MAX));
    let added = env.add_extension(extensions::strings);
    added.expect("the extension declares only new functions");
    Arc::new(env)
});

pub(super) struct Condition {
    program: Program,
    uses: Uses,
}

/// The values of a condition's variables.
#[derive(Clone, Copy)]
pub(super) struct Facts<'a> {
    pub(super) before: &'a Value,
    pub(super) after: &'a Value,
    pub(super) changed: &'a Arc<[Vec<Key>]>,
    pub(super) claims: &'a Value,
    pub(super) name: &'a Value,
}

/// Why a condition has no result.
pub(super) enum Failure {
    /// The deadline has passed.
    Late,
    /// The description quotes no value, so it can be logged.
    Error(String),
}

impl Condition {
    /// Compiles a condition, and checks that all of its names exist.
    pub(super) fn compile(source: &str, names: &Pattern) -> Result<Self, String> {
        let program = ENV.compile(source).map_err(|errors| {
            let first = errors.errors.first();
            first.map_or_default(|it| format!("at {}:{}: {}", it.pos.0, it.pos.1, it.msg))
        })?;
        let mut uses = Uses::default();
        uses.visit(&program.expression().expr, &[])?;
        let placeholders = uses.variables.get("name").map_or_default(Reads::names);
        if let Some(name) = placeholders.iter().find(|it| !names.has_placeholder(it)) {
            return Err(format!("`names` has no placeholder {{{name}}}"));
        }
        Ok(Self { program, uses })
    }

    /// The parts of the document that the condition reads.
    pub(super) fn reads(&self) -> impl Iterator<Item = &Reads> {
        let states = ["before", "after"].into_iter();
        states.filter_map(|it| self.uses.variables.get(it))
    }

    pub(super) fn reads_claims(&self) -> bool {
        self.uses.variables.contains_key("claims")
    }

    /// Whether the condition names a path at, above or below this one.
    pub(super) fn mentions(&self, path: &[Key]) -> bool {
        self.uses.paths.iter().any(|it| it.meets(path))
    }

    /// Evaluates the condition. `deadline` is a [`monotonic`] time.
    pub(super) fn holds(&self, facts: Facts<'_>, deadline: Duration) -> Result<bool, Failure> {
        let is_late = || monotonic() > deadline;
        let mut context = Context::with_env(Arc::clone(&ENV));
        context.set_interrupt(&is_late);
        for (&variable, reads) in &self.uses.variables {
            let value = match variable {
                "before" => to_cel(facts.before, reads),
                "after" => to_cel(facts.after, reads),
                "claims" => to_cel(facts.claims, reads),
                "name" => to_cel(facts.name, reads),
                _ => changed(facts.changed),
            };
            context.add_variable_as_val(variable, value);
        }
        if self.uses.touches {
            let changed = Arc::clone(facts.changed);
            let added = context.add_function(TOUCHES, move |path: Arc<String>| {
                let path = PathPattern::parse(&path);
                changed.iter().any(|it| path.meets(it))
            });
            added.expect("the environment has no function of this name");
        }
        // Writers choose the values, so a fault in the interpreter must not end the relay.
        let result = catch_unwind(AssertUnwindSafe(|| self.program.execute(&context)));
        Err(Failure::Error(match result {
            Ok(Ok(cel::Value::Bool(holds))) => return Ok(holds),
            Ok(Err(ExecutionError::Interrupted)) => return Err(Failure::Late),
            Ok(Ok(_)) => "the result is not a boolean".into(),
            Ok(Err(ExecutionError::NoSuchKey(key))) if self.uses.keys.contains(&**key) => {
                format!("no such key: {key}")
            }
            Ok(Err(ExecutionError::NoSuchKey(_))) => "no such key".into(),
            Ok(Err(
                error @ (ExecutionError::NoSuchOverload(_)
                | ExecutionError::UnexpectedType { .. }
                | ExecutionError::IterationBudgetExceeded { .. }),
            )) => error.to_string(),
            Ok(Err(_)) | Err(_) => "an operation is invalid for its values".into(),
        }))
    }
}

fn changed<'v>(paths: &[Vec<Key>]) -> Box<dyn Val + 'v> {
    let paths: BTreeSet<String> = paths.iter().map(|it| paths::format(it)).collect();
    let paths = paths.into_iter();
    let paths = paths.map(|it| Box::new(CelString::from(it)) as Box<dyn Val>);
    Box::new(CelList::from(paths.collect::<Vec<_>>()))
}

fn to_cel<'v>(value: &'v Value, reads: &Reads) -> Box<dyn Val + 'v> {
    match value {
        Value::Null => Box::new(CelNull),
        Value::Bool(value) => Box::new(CelBool::from(*value)),
        Value::Int(value) => Box::new(CelInt::from(*value)),
        Value::Float(value) => Box::new(CelDouble::from(*value)),
        Value::String(text) => Box::new(CelString::from(text.as_str())),
        Value::Bytes(bytes) => Box::new(CelBytes::from(bytes.as_slice())),
        Value::List(values) => {
            let values = values.iter().take_while(|_| matches!(reads, Reads::All));
            let values: Vec<_> = values.map(|it| to_cel(it, reads)).collect();
            Box::new(CelList::from(values))
        }
        Value::Map(map) => {
            let entries = map.iter().filter_map(|(key, it)| {
                Some((CelMapKey::from(key.as_str()), to_cel(it, reads.key(key)?)))
            });
            Box::new(CelMap::from(entries.collect::<HashMap<_, _>>()))
        }
    }
}

/// What an expression refers to.
#[derive(Default)]
struct Uses {
    variables: BTreeMap<&'static str, Reads>,
    /// The paths of the document that are written out.
    paths: Vec<PathPattern>,
    /// The keys that are written out.
    keys: BTreeSet<String>,
    touches: bool,
}

impl Uses {
    /// `bound` has the variables of the enclosing macros.
    fn visit<'e>(&mut self, expr: &'e Expr, bound: &[&'e str]) -> Result<(), String> {
        let (mut base, mut keys) = (expr, Vec::new());
        while let Some((operand, key)) = selection(base) {
            keys.insert(0, key);
            base = operand;
        }
        self.keys.extend(keys.iter().map(|&it| it.to_owned()));
        let mut visit = |it: &'e cel::IdedExpr| self.visit(&it.expr, bound);
        match base {
            Expr::Ident(name) if bound.contains(&&**name) || TYPES.contains(&&**name) => Ok(()),
            Expr::Ident(name) => {
                let is_test = matches!(expr, Expr::Select(it) if it.test);
                let reads = if is_test { Reads::TYPE } else { Reads::All };
                self.read(name.trim_start_matches('.'), &keys, reads)
            }
            Expr::Call(call) => self.call(call, bound),
            Expr::List(list) => list.elements.iter().try_for_each(visit),
            Expr::Map(map) => map.entries.iter().try_for_each(|entry| match &entry.expr {
                EntryExpr::MapEntry(it) => visit(&it.key).and_then(|()| visit(&it.value)),
                EntryExpr::StructField(it) => visit(&it.value),
            }),
            Expr::Comprehension(it) => {
                visit(&it.iter_range)?;
                visit(&it.accu_init)?;
                let mut bound = [bound, &[&it.accu_var]].concat();
                self.visit(&it.result.expr, &bound)?;
                bound.push(&it.iter_var);
                bound.extend(it.iter_var2.as_deref());
                self.visit(&it.loop_cond.expr, &bound)?;
                self.visit(&it.loop_step.expr, &bound)
            }
            Expr::Struct(it) => Err(format!("unknown type `{}`", it.type_name)),
            Expr::Literal(_) | Expr::Select(_) | Expr::Unspecified => Ok(()),
        }
    }

    fn read(&mut self, name: &str, keys: &[&str], reads: Reads) -> Result<(), String> {
        let Some(&variable) = VARIABLES.iter().find(|&&it| it == name) else {
            let known = VARIABLES.join(", ");
            return Err(format!("unknown variable `{name}`; use {known}"));
        };
        if matches!(variable, "before" | "after") {
            let steps = keys.iter().map(|&it| Some(it.to_owned()));
            self.paths.push(PathPattern(steps.collect()));
        }
        let reads = keys.iter().rfold(reads, |it, key| Reads::at(key, it));
        let known = self.variables.entry(variable).or_insert(Reads::TYPE);
        *known = reads.union(known);
        Ok(())
    }

    fn call<'e>(&mut self, call: &'e CallExpr, bound: &[&'e str]) -> Result<(), String> {
        let (name, mut target) = (&*call.func_name, call.target.as_ref().map(|it| &it.expr));
        let is_operator = !name.starts_with(|it: char| it.is_ascii_alphabetic());
        match (target, &call.args[..]) {
            (None, [path]) if name == TOUCHES => {
                self.touches = true;
                self.paths.extend(text(&path.expr).map(PathPattern::parse));
            }
            _ if name == TOUCHES => return Err("write `touches('PATH')`".into()),
            (Some(Expr::Ident(space)), _) if ENV.function(&format!("{space}.{name}")).is_some() => {
                target = None;
            }
            _ if is_operator || matches!(name, "or" | "orValue") => {}
            _ if ENV.function(name).is_some() => {}
            _ => return Err(format!("unknown function `{name}`")),
        }
        let mut operands = target
            .into_iter()
            .chain(call.args.iter().map(|it| &it.expr));
        operands.try_for_each(|it| self.visit(it, bound))
    }
}

/// The operand and the key, if the expression selects a key that is written out.
fn selection(expr: &Expr) -> Option<(&Expr, &str)> {
    match expr {
        Expr::Select(it) => Some((&it.operand.expr, &it.field)),
        Expr::Call(call) => match (&*call.func_name, &call.args[..]) {
            (operators::INDEX | operators::OPT_INDEX | operators::OPT_SELECT, [operand, key]) => {
                Some((&operand.expr, text(&key.expr)?))
            }
            _ => None,
        },
        _ => None,
    }
}

fn text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.inner()),
        _ => None,
    }
}
