//! JSON Schemas: what they read, and which violations a change adds.

use std::collections::BTreeMap;

use driftwood_crdt::Value;
use driftwood_sync::Reason;
use jsonschema::error::ValidationErrorKind as Kind;
use jsonschema::{PatternOptions, Retrieve, ValidationError, Validator};
use serde_json::Value as Json;

use super::paths::escape;
use super::view::Reads;

/// The base of a schema's relative `$ref`s.
pub(super) const BASE_URI: &str = "rules:///";

/// The keywords that depend on nothing but a value's type.
const TYPE_KEYWORDS: [&str; 14] = [
    "$anchor",
    "$comment",
    "$defs",
    "$id",
    "$schema",
    "default",
    "definitions",
    "deprecated",
    "description",
    "examples",
    "readOnly",
    "title",
    "type",
    "writeOnly",
];

pub(super) struct Schema {
    validator: Validator,
    pub(super) reads: Reads,
}

impl Schema {
    pub(super) fn compile(schema: &Json, files: impl Retrieve + 'static) -> Result<Self, String> {
        let options = jsonschema::options()
            .with_base_uri(BASE_URI)
            .with_retriever(files)
            .should_validate_formats(true)
            // The default engine backtracks, so a writer could make it run for long.
            .with_pattern_options(PatternOptions::regex());
        let validator = options.build(schema).map_err(|error| {
            let hint = match error.kind() {
                Kind::Format { format } if format == "regex" => {
                    "; patterns cannot have lookarounds or backreferences"
                }
                _ => "",
            };
            match error.instance_path().as_str() {
                "" => format!("{error}{hint}"),
                at => format!("at {at}: {error}{hint}"),
            }
        })?;
        let reads = reads(schema);
        Ok(Self { validator, reads })
    }

    /// Returns a violation in `after` that the earlier state does not have. `before` returns `None` for a new document.
    pub(super) fn new_violation<'a>(
        &self,
        after: &Json,
        before: impl FnOnce() -> Option<&'a Json>,
    ) -> Option<Reason> {
        if self.validator.is_valid(after) {
            return None;
        }
        let Some(before) = before().filter(|it| !self.validator.is_valid(it)) else {
            return self.validator.validate(after).err().map(|it| reason(&it));
        };
        let mut known: BTreeMap<Violation, usize> = BTreeMap::new();
        for violation in (self.validator.iter_errors(before)).flat_map(|it| Violation::all(&it)) {
            *known.entry(violation).or_default() += 1;
        }
        let mut is_known = |new: Violation| {
            let old = known.range_mut(&new..).find(|(_, count)| **count > 0);
            let old = old.filter(|(old, _)| old.identity == new.identity);
            old.map(|(_, count)| *count -= 1).is_some()
        };
        let mut errors = self.validator.iter_errors(after);
        let new = errors.find(|it| !Violation::all(it).into_iter().all(&mut is_known));
        new.map(|it| reason(&it))
    }
}

/// A violation, in a form that lasts while other parts of the document change.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Violation {
    /// The place without its indexes, the keyword, and the offending key or value.
    identity: (String, String, String),
    /// The size of a value that is too large. It may shrink, but not grow.
    size: usize,
}

impl Violation {
    fn all(error: &ValidationError<'_>) -> Vec<Self> {
        let instance = &**error.instance();
        let size = match (error.kind(), instance) {
            (Kind::MaxLength { .. }, Json::String(text)) => text.chars().count(),
            (Kind::MaxItems { .. }, Json::Array(items)) => items.len(),
            (Kind::MaxProperties { .. }, Json::Object(map)) => map.len(),
            _ => 0,
        };
        let offenders = match (error.kind(), instance) {
            (Kind::MaxLength { .. } | Kind::MinLength { .. }, _) => vec![String::new()],
            (_, Json::Array(_) | Json::Object(_)) => keys(error).unwrap_or(vec![String::new()]),
            (_, value) => vec![value.to_string()],
        };
        let steps = error.instance_path().as_str().split('/');
        let steps = steps.map(|it| it.parse::<usize>().map_or(it, |_| "0"));
        let (place, keyword) = (steps.collect::<Vec<_>>().join("/"), error.evaluation_path());
        let violation = |offender| Self {
            identity: (place.clone(), keyword.as_str().to_owned(), offender),
            size,
        };
        offenders.into_iter().map(violation).collect()
    }
}

/// The keys that an error is about, if it concerns the keys of a map.
fn keys(error: &ValidationError<'_>) -> Option<Vec<String>> {
    match error.kind() {
        Kind::AdditionalProperties { unexpected } | Kind::UnevaluatedProperties { unexpected } => {
            Some(unexpected.clone())
        }
        Kind::Required { property } => Some(vec![property.as_str()?.to_owned()]),
        Kind::PropertyNames { error } => Some(vec![error.instance().as_str()?.to_owned()]),
        _ => None,
    }
}

fn reason(error: &ValidationError<'_>) -> Reason {
    let steps = error.instance_path().as_str().split('/').skip(1);
    let steps = steps.map(|it| escape(&it.replace("~1", "/").replace("~0", "~")));
    let steps: Vec<String> = steps.collect();
    let place = steps.join(".");
    let below = |key: String| [steps.as_slice(), &[escape(&key)]].concat().join(".");
    let paths = match keys(error) {
        Some(keys) => keys.into_iter().map(below).collect(),
        None => vec![place.clone()],
    };
    // The masked form omits the value, which may be large, and may be incomplete in a view.
    let problem = error.masked_with("the value");
    let message = match place.as_str() {
        "" => format!("The document is invalid: {problem}."),
        _ => format!("{place} is invalid: {problem}."),
    };
    Reason { message, paths }
}

/// The parts of a value on which a schema's result depends. An unknown keyword reads everything.
fn reads(schema: &Json) -> Reads {
    let Json::Object(keywords) = schema else {
        return if schema.is_boolean() {
            Reads::TYPE
        } else {
            Reads::All
        };
    };
    union(keywords.iter().map(|(key, value)| match (&**key, value) {
        (key, _) if TYPE_KEYWORDS.contains(&key) => Reads::TYPE,
        ("properties", Json::Object(map)) => {
            union(map.iter().map(|(key, it)| Reads::at(key, reads(it))))
        }
        ("required", Json::Array(keys)) => {
            let keys = keys.iter().filter_map(Json::as_str);
            union(keys.map(|it| Reads::at(it, Reads::TYPE)))
        }
        ("additionalProperties" | "items", _) => Reads::each(reads(value)),
        ("maxItems" | "minItems" | "maxProperties" | "minProperties" | "propertyNames", _) => {
            Reads::each(Reads::TYPE)
        }
        ("allOf" | "anyOf" | "oneOf", Json::Array(all)) => union(all.iter().map(reads)),
        ("not" | "if" | "then" | "else", _) => reads(value),
        _ => Reads::All,
    }))
}

fn union(all: impl Iterator<Item = Reads>) -> Reads {
    all.fold(Reads::TYPE, |all, it| all.union(&it))
}

/// Counts the numbers that JSON lacks. A schema would see them as `null`, and so check no range.
pub(super) fn non_finite_count(value: &Value) -> usize {
    match value {
        Value::Float(number) => usize::from(!number.is_finite()),
        Value::List(values) => values.iter().map(non_finite_count).sum(),
        Value::Map(map) => map.iter().map(|it| non_finite_count(it.1)).sum(),
        _ => 0,
    }
}

/// Estimates the memory of a value as a JSON tree, in which each byte of a binary value is a node.
pub(super) fn json_bytes(value: &Value) -> u64 {
    const NODE: u64 = size_of::<Json>() as u64;
    // A B-tree allocates room for eleven entries at once.
    const MAP: u64 = 11 * 2 * NODE;
    NODE + match value {
        Value::String(text) => text.len() as u64,
        Value::Bytes(bytes) => NODE * bytes.len() as u64,
        Value::List(values) => values.iter().map(json_bytes).sum(),
        Value::Map(map) => {
            let entries = map.iter();
            let entries = entries.map(|(key, it)| NODE + key.len() as u64 + json_bytes(it));
            MAP + entries.sum::<u64>()
        }
        _ => 0,
    }
}
