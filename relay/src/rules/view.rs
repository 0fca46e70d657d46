//! Views: the parts of a document that its rules read, as a plain value.
//!
//! A view gives every rule the same result as the whole document would, so a verdict costs nothing for the other parts.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_crdt::{Doc, Dot, ItemRef, Key, Kind, TreeRef, Value, ValueMap};

/// The parts of a value that a rule reads.
#[derive(Clone, Debug)]
pub(super) enum Reads {
    All,
    /// The value's type, and some of its children. A string appears as an empty one.
    Parts {
        named: BTreeMap<String, Reads>,
        /// What is read of the other keys of a map, and of the elements of a list.
        others: Option<Box<Reads>>,
    },
}

impl Reads {
    /// Only the existence and the type.
    pub(super) const TYPE: Self = Self::Parts {
        named: BTreeMap::new(),
        others: None,
    };

    pub(super) fn at(key: &str, reads: Self) -> Self {
        let named = BTreeMap::from([(key.to_owned(), reads)]);
        let others = None;
        Self::Parts { named, others }
    }

    pub(super) fn each(reads: Self) -> Self {
        let (named, others) = (BTreeMap::new(), Some(Box::new(reads)));
        Self::Parts { named, others }
    }

    pub(super) fn union(self, other: &Self) -> Self {
        let (Self::Parts { named: ours, .. }, Self::Parts { named: theirs, .. }) = (&self, other)
        else {
            return Self::All;
        };
        let both = |ours: Option<&Self>, theirs: Option<&Self>| match (ours, theirs) {
            (Some(ours), Some(theirs)) => Some(ours.clone().union(theirs)),
            _ => ours.or(theirs).cloned(),
        };
        let keys = ours.keys().chain(theirs.keys());
        let named = keys.filter_map(|it| Some((it.clone(), both(self.key(it), other.key(it))?)));
        Self::Parts {
            named: named.collect(),
            others: both(self.others(), other.others()).map(Box::new),
        }
    }

    pub(super) fn key(&self, key: &str) -> Option<&Self> {
        match self {
            Self::All => Some(self),
            Self::Parts { named, others } => named.get(key).or(others.as_deref()),
        }
    }

    fn others(&self) -> Option<&Self> {
        match self {
            Self::All => Some(self),
            Self::Parts { others, .. } => others.as_deref(),
        }
    }

    /// Whether a write at `path`, in a container of this kind, can change what is read.
    pub(super) fn is_affected(&self, path: &[Key], kind: Kind) -> bool {
        match path {
            [] => matches!(kind, Kind::Map | Kind::Counter) || self.others().is_some(),
            [Key::Name(name), rest @ ..] => {
                self.key(name).is_some_and(|it| it.is_affected(rest, kind))
            }
            [Key::Element(_), rest @ ..] => (self.others())
                .is_some_and(|it| it.is_affected(rest, kind) || it.is_affected_as_node(rest, kind)),
        }
    }

    /// Like [`Self::is_affected`], for a path inside the data of a tree node at any depth.
    fn is_affected_as_node(&self, path: &[Key], kind: Kind) -> bool {
        let children = self.key("children").and_then(Self::others);
        self.key("data")
            .is_some_and(|it| it.is_affected(path, kind))
            || children.is_some_and(|it| it.is_affected_as_node(path, kind))
    }

    /// The keys that are read by name.
    pub(super) fn names(&self) -> Vec<&str> {
        match self {
            Self::All => Vec::new(),
            Self::Parts { named, .. } => named.keys().map(String::as_str).collect(),
        }
    }
}

fn root(doc: &Doc) -> ItemRef<'_> {
    ItemRef::Container(doc.root().into(), Kind::Map)
}

pub(super) fn read(doc: &Doc, reads: &Reads) -> Value {
    of_item(root(doc), reads)
}

fn of_item(item: ItemRef<'_>, reads: &Reads) -> Value {
    let Reads::Parts { named, others } = reads else {
        return item.to_value();
    };
    match (item, others) {
        (ItemRef::Value(value), _) => of_value(value, reads),
        (ItemRef::Container(node, Kind::Map), None) => {
            let entries = named.iter().filter_map(|(key, reads)| {
                Some((key.clone(), of_item(node.as_map().item(key)?, reads)))
            });
            Value::Map(entries.collect())
        }
        (ItemRef::Container(node, Kind::Map), Some(others)) => {
            let items = node.as_map().items().into_iter();
            let entries = items.map(|(key, it)| {
                (
                    key.to_owned(),
                    of_item(it, named.get(key).unwrap_or(others)),
                )
            });
            Value::Map(entries.collect())
        }
        (ItemRef::Container(node, Kind::List), Some(each)) => {
            Value::List(node.as_list().items().map(|it| of_item(it, each)).collect())
        }
        (ItemRef::Container(_, Kind::List | Kind::Set | Kind::Tree), None) => {
            Value::List(Vec::new())
        }
        (ItemRef::Container(_, Kind::Text), _) => Value::String(String::new()),
        _ => item.to_value(),
    }
}

fn of_value(value: &Value, reads: &Reads) -> Value {
    match (value, reads.others()) {
        _ if matches!(reads, Reads::All) => value.clone(),
        (Value::Map(map), _) => {
            let entries = map.iter();
            let entries =
                entries.filter_map(|(key, it)| Some((key.clone(), of_value(it, reads.key(key)?))));
            Value::Map(entries.collect())
        }
        (Value::List(values), Some(each)) => {
            Value::List(values.iter().map(|it| of_value(it, each)).collect())
        }
        (Value::List(_), None) => Value::List(Vec::new()),
        (Value::Bytes(_), None) => Value::Bytes(Vec::new()),
        (Value::String(_), _) => Value::String(String::new()),
        _ => value.clone(),
    }
}

/// Returns the view after a merge that has changed `paths`, or `None` if it equals `before`. Only the changed roots are read.
pub(super) fn after(doc: &Doc, reads: &Reads, before: &Value, paths: &[Vec<Key>]) -> Option<Value> {
    let roots = paths.iter().map(|path| match path.first() {
        Some(Key::Name(name)) => Some(&**name),
        _ => None,
    });
    let Some((roots, map)) = roots
        .collect::<Option<BTreeSet<&str>>>()
        .zip(before.as_map())
    else {
        return Some(read(doc, reads));
    };
    let changed = roots.into_iter().filter_map(|name| {
        let reads = reads.key(name)?;
        let value = doc.root().item(name).map(|it| of_item(it, reads));
        (value.as_ref() != map.get(name)).then_some((name, value))
    });
    let changed: BTreeMap<&str, Option<Value>> = changed.collect();
    if changed.is_empty() {
        return None;
    }
    let same = map.iter().filter(|it| !changed.contains_key(it.0.as_str()));
    let same: Vec<_> = same.map(|(key, it)| (key.clone(), it.clone())).collect();
    let changed = (changed.into_iter()).filter_map(|(key, it)| Some((key.to_owned(), it?)));
    Some(Value::Map(same.into_iter().chain(changed).collect()))
}

/// Makes the view show `value` at `path`, as if it had won its conflict. Returns `false` if the view lacks that place.
pub(super) fn substitute(
    view: &mut Value,
    (doc, reads): (&Doc, &Reads),
    (path, value): (&[Key], &Value),
) -> bool {
    replace(view, (Some(root(doc)), reads), path, value).is_some()
}

fn replace(
    view: &mut Value,
    (item, reads): (Option<ItemRef<'_>>, &Reads),
    path: &[Key],
    value: &Value,
) -> Option<()> {
    let Some((key, rest)) = path.split_first() else {
        *view = of_value(value, reads);
        return Some(());
    };
    match (item?, key, view) {
        (ItemRef::Container(node, Kind::Map), Key::Name(name), Value::Map(map)) => {
            let source = (node.as_map().item(name), reads.key(name)?);
            if !rest.is_empty() {
                map.get(name)?;
            }
            edit_key(map, name, |it| replace(it, source, rest, value))
        }
        (ItemRef::Container(node, Kind::List), &Key::Element(dot), Value::List(values)) => {
            let index = node.as_list().index_of(dot)?;
            let source = (node.as_list().item(index), reads.others()?);
            replace(values.get_mut(index)?, source, rest, value)
        }
        (ItemRef::Container(node, Kind::Tree), &Key::Element(dot), Value::List(nodes)) => {
            let tree = node.as_tree();
            let data = ItemRef::Container(tree.data(dot).into(), Kind::Map);
            let mut edit = |it: &mut Value| replace(it, (Some(data), &Reads::All), rest, value);
            edit_node(nodes, &mut preorder_index(tree, dot)?, &mut edit)?
        }
        _ => None,
    }
}

fn edit_key<T>(map: &mut ValueMap, key: &str, edit: impl FnOnce(&mut Value) -> T) -> T {
    let mut value = map.insert(key.to_owned(), Value::Null).unwrap_or_default();
    let result = edit(&mut value);
    map.insert(key.to_owned(), value);
    result
}

/// A node's position in depth-first order, which the flattening of a deep tree preserves.
fn preorder_index(tree: TreeRef<'_>, wanted: Dot) -> Option<usize> {
    let mut open: Vec<Dot> = tree.children(None).iter().rev().copied().collect();
    let mut order = std::iter::from_fn(|| {
        let node = open.pop()?;
        open.extend(tree.children(Some(node)).iter().rev());
        Some(node)
    });
    order.position(|it| it == wanted)
}

/// Edits the data of the node that follows `skipped` others in depth-first order.
fn edit_node<T>(
    nodes: &mut [Value],
    skipped: &mut usize,
    edit: &mut dyn FnMut(&mut Value) -> T,
) -> Option<T> {
    nodes.iter_mut().find_map(|node| {
        let Value::Map(node) = node else { return None };
        if *skipped == 0 {
            return Some(edit_key(node, "data", &mut *edit));
        }
        *skipped -= 1;
        node.get("children")?;
        edit_key(node, "children", |children| match children {
            Value::List(children) => edit_node(children, skipped, edit),
            _ => None,
        })
    })
}
