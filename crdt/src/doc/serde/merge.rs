//! Completes the [records](Shape::Record) of a shape with the keys that they omit. The result has no records.

use super::ser::Shape;
use crate::doc::read::ItemRef;
use crate::model::{Kind, Value};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// How many neighbouring old elements an edited element is compared with.
const CANDIDATES_MAX: usize = 32;

/// Merges `shape` into existing content. A map container is edited in place, so its omitted keys are not copied.
pub(super) fn merge(shape: Shape, found: Option<ItemRef<'_>>) -> Shape {
    if !has_records(&shape) {
        return shape;
    }
    let is_record = matches!(shape, Shape::Record(_));
    match (shape, found) {
        (Shape::Record(fields) | Shape::Map(fields), Some(ItemRef::Container(node, Kind::Map))) => {
            let map = node.as_map();
            let omitted = if is_record { map.keys() } else { Vec::new() };
            let omitted = omitted.into_iter().map(|key| (key, Shape::Absent));
            with_fields(omitted.collect(), fields, |key, field, _| {
                merge(field, map.item(key))
            })
        }
        (shape, found) => complete(shape, found.map(Shape::found)),
    }
}

/// Copies the omitted keys from `old`. That is needed in a plain value, which is written whole, and in a list element,
/// which may be written elsewhere.
fn complete(shape: Shape, old: Option<Shape>) -> Shape {
    match shape {
        Shape::Record(fields) => {
            with_fields(fields_of(old), fields, |_, field, old| complete(field, old))
        }
        Shape::Map(fields) => {
            let mut old = fields_of(old);
            with_fields(BTreeMap::new(), fields, |key, field, _| {
                complete(field, old.remove(key))
            })
        }
        Shape::List(items) if items.iter().any(has_records) => {
            let mut old = items_of(old);
            let sources = sources_of(&old, &items);
            let items = items.into_iter().zip(sources).map(|(item, source)| {
                let source = source.map(|at| std::mem::replace(&mut old[at], Shape::Absent));
                complete(item, source)
            });
            Shape::List(items.collect())
        }
        shape => shape,
    }
}

/// Writes `fields` over `map`. `resolve` gets each key, its new field and its old one.
fn with_fields(
    mut map: BTreeMap<String, Shape>,
    fields: BTreeMap<String, Shape>,
    mut resolve: impl FnMut(&str, Shape, Option<Shape>) -> Shape,
) -> Shape {
    for (key, field) in fields {
        let old = map.remove(&key);
        if field != Shape::Absent {
            let field = resolve(&key, field, old);
            map.insert(key, field);
        }
    }
    Shape::Map(map)
}

fn has_records(shape: &Shape) -> bool {
    match shape {
        Shape::Record(_) => true,
        Shape::Map(fields) => fields.values().any(has_records),
        Shape::List(items) => items.iter().any(has_records),
        _ => false,
    }
}

fn fields_of(shape: Option<Shape>) -> BTreeMap<String, Shape> {
    match shape {
        Some(Shape::Map(fields)) => fields,
        Some(Shape::Plain(Value::Map(values))) => values
            .into_iter()
            .map(|(key, value)| (key, Shape::Plain(value)))
            .collect(),
        _ => BTreeMap::new(),
    }
}

fn items_of(shape: Option<Shape>) -> Vec<Shape> {
    match shape {
        Some(Shape::List(items)) => items,
        Some(Shape::Plain(Value::List(values))) => values.into_iter().map(Shape::Plain).collect(),
        Some(Shape::Set(values)) => values.into_iter().map(Shape::Plain).collect(),
        _ => Vec::new(),
    }
}

/// Returns the index of each new element's old version. Position alone is no evidence, because a new record would then
/// inherit the fields of the one that it replaces. wasm/ts/patch.ts has the same rules.
fn sources_of(old: &[Shape], new: &[Shape]) -> Vec<Option<usize>> {
    if old.is_empty() {
        return vec![None; new.len()];
    }
    let [old, new] = [old, new].map(|shapes| {
        let values = shapes.iter().cloned().map(Shape::into_value);
        values.collect::<Vec<_>>()
    });
    let given: BTreeSet<&str> = new.iter().flat_map(entries).map(|it| it.0).collect();
    let mut unused: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, value) in old.iter().enumerate().rev() {
        unused.entry(identity(value, &given)).or_default().push(at);
    }
    let same = |value| unused.get_mut(&identity(value, &given))?.pop();
    let mut sources: Vec<_> = new.iter().map(same).collect();
    // An edited record without an ID is among the old elements that follow the source of its predecessor.
    let mut used: BTreeSet<usize> = sources.iter().flatten().copied().collect();
    let mut next = 0;
    for (source, value) in sources.iter_mut().zip(&new) {
        if source.is_none() {
            let candidates = (next..old.len()).take(CANDIDATES_MAX);
            *source = candidates
                .take_while(|at| !used.contains(at))
                .find(|&at| is_edited(&old[at], value));
            used.extend(*source);
        }
        next = source.map_or(next, |at| at + 1);
    }
    sources
}

/// A record's ID, or else those of its fields that the new records have.
fn identity<'v>(value: &'v Value, given: &BTreeSet<&str>) -> Vec<(&'v str, &'v Value)> {
    match (value, id_of(value)) {
        (_, Some(id)) => vec![("id", id)],
        (Value::Map(_), None) => entries(value).filter(|it| given.contains(it.0)).collect(),
        _ => vec![("", value)],
    }
}

fn entries(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let map = match value {
        Value::Map(map) => Some(map),
        _ => None,
    };
    let entries = map.into_iter().flatten();
    entries.map(|(key, value)| (key.as_str(), value))
}

fn field<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
    match value {
        Value::Map(map) => map.get(key),
        _ => None,
    }
}

fn id_of(value: &Value) -> Option<&Value> {
    field(value, "id").filter(|id| **id != Value::Null)
}

/// Whether both are lists, or `new` is a record without an ID, and at least half of its fields are unchanged.
fn is_edited(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::List(_), Value::List(_)) => true,
        (_, Value::Map(fields)) if id_of(new).is_none() => {
            let same = entries(new).filter(|&entry| has_entry(old, entry));
            2 * same.count() >= fields.len().max(1)
        }
        _ => false,
    }
}

fn has_entry(map: &Value, (key, value): (&str, &Value)) -> bool {
    field(map, key).is_some_and(|found| includes(found, value))
}

/// Whether two values are equal, apart from the keys that `part` omits.
fn includes(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Map(_), Value::Map(_)) => entries(part).all(|entry| has_entry(whole, entry)),
        (Value::List(whole), Value::List(part)) => {
            whole.len() == part.len() && whole.iter().zip(part).all(|(a, b)| includes(a, b))
        }
        _ => whole == part,
    }
}
