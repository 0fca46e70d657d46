//! Applies differences to plain data, as a user of the API would.

use std::collections::BTreeMap;

use driftwood_crdt::{Doc, Dot, ItemRef, Kind, PathStep, Value, VersionOp};

use super::Change;

type Marks = BTreeMap<String, Value>;

#[derive(Debug)]
enum Node {
    Value(Value),
    Map(BTreeMap<String, Node>),
    /// A list or a set.
    List(Vec<Node>),
    /// The differences do not state the marks of inserted characters.
    Text(Vec<(char, Option<Marks>)>),
    /// The children of each parent, and each node's data.
    Tree(BTreeMap<Option<Dot>, Vec<Dot>>, BTreeMap<Dot, Node>),
}

impl Node {
    fn of(item: ItemRef<'_>) -> Self {
        match item {
            ItemRef::Container(node, Kind::Map) => {
                let items = node.as_map().items().into_iter();
                Self::Map(items.map(|(key, it)| (key.into(), Self::of(it))).collect())
            }
            ItemRef::Container(node, Kind::List) => {
                Self::List(node.as_list().items().map(Self::of).collect())
            }
            ItemRef::Container(node, Kind::Set) => Self::List(
                node.as_set()
                    .values()
                    .into_iter()
                    .map(Self::Value)
                    .collect(),
            ),
            ItemRef::Container(node, Kind::Text) => {
                let mut chars = Vec::new();
                for segment in node.as_text().segments() {
                    let marks: Marks = segment
                        .marks
                        .iter()
                        .map(|(name, value)| (name.clone(), value.clone()))
                        .collect();
                    chars.extend(segment.text.chars().map(|it| (it, Some(marks.clone()))));
                }
                Self::Text(chars)
            }
            ItemRef::Container(node, Kind::Tree) => {
                let tree = node.as_tree();
                let parents = tree.nodes().into_iter().map(Some).chain([None]);
                let data = |id| Self::of(ItemRef::Container(tree.data(id).into(), Kind::Map));
                Self::Tree(
                    parents.map(|it| (it, tree.children(it).to_vec())).collect(),
                    tree.nodes().into_iter().map(|id| (id, data(id))).collect(),
                )
            }
            item => Self::Value(item.to_value()),
        }
    }

    /// Turns the empty value of a new container into a container of this kind.
    fn open(&mut self, kind: Kind) {
        let Self::Value(value) = self else { return };
        *self = match (kind, &*value) {
            (Kind::Map, Value::Map(it)) if it.is_empty() => Self::Map(BTreeMap::new()),
            (Kind::List | Kind::Set, Value::List(it)) if it.is_empty() => Self::List(Vec::new()),
            (Kind::Tree, Value::List(it)) if it.is_empty() => {
                Self::Tree(BTreeMap::new(), BTreeMap::new())
            }
            (Kind::Text, Value::String(it)) if it.is_empty() => Self::Text(Vec::new()),
            (Kind::Counter, Value::Int(_)) => return,
            _ => panic!("{value:?} is no empty {kind:?}"),
        };
    }

    fn to_value(&self) -> Value {
        fn level(
            children: &BTreeMap<Option<Dot>, Vec<Dot>>,
            data: &BTreeMap<Dot, Node>,
            parent: Option<Dot>,
        ) -> Vec<Value> {
            let node = |&id: &Dot| {
                let fields = [
                    ("children", Value::List(level(children, data, Some(id)))),
                    ("data", data[&id].to_value()),
                    ("id", format!("{}:{}", id.replica, id.seq).into()),
                ];
                Value::Map(
                    fields
                        .map(|(key, it)| (key.to_owned(), it))
                        .into_iter()
                        .collect(),
                )
            };
            children
                .get(&parent)
                .into_iter()
                .flatten()
                .map(node)
                .collect()
        }
        match self {
            Self::Value(value) => value.clone(),
            Self::Map(entries) => Value::Map(
                entries
                    .iter()
                    .map(|(key, it)| (key.clone(), it.to_value()))
                    .collect(),
            ),
            Self::List(items) => Value::List(items.iter().map(Self::to_value).collect()),
            Self::Text(chars) => Value::String(chars.iter().map(|it| it.0).collect()),
            Self::Tree(children, data) => Value::List(level(children, data, None)),
        }
    }
}

pub(super) struct Patched {
    root: Node,
    moving: BTreeMap<Dot, Node>,
}

impl Patched {
    pub(super) fn of(doc: &Doc) -> Self {
        let root = Node::of(ItemRef::Container(doc.root().into(), Kind::Map));
        Self {
            root,
            moving: BTreeMap::new(),
        }
    }

    pub(super) fn apply(&mut self, change: &Change) {
        let node = change
            .path
            .iter()
            .fold(&mut self.root, |node, step| match (node, step) {
                (Node::Map(entries), PathStep::Key(key)) => entries.get_mut(key).unwrap(),
                (Node::List(items), PathStep::Index(index)) => &mut items[*index],
                (Node::Tree(_, data), PathStep::Node(id)) => data.get_mut(id).unwrap(),
                (node, _) => panic!("{node:?} has no {step:?}"),
            });
        node.open(change.container);
        match (node, change.op.clone()) {
            (
                Node::Map(entries),
                VersionOp::Set {
                    key,
                    value,
                    removed,
                },
            ) => {
                let before = entries.insert(key, Node::Value(value));
                assert_eq!(before.map(|it| it.to_value()), removed);
            }
            (Node::Map(entries), VersionOp::Delete { key, removed }) => {
                assert_eq!(entries.remove(&key).unwrap().to_value(), removed);
            }
            (
                Node::List(items),
                VersionOp::Insert {
                    start,
                    value: Value::List(values),
                },
            ) => {
                items.splice(start..start, values.into_iter().map(Node::Value));
            }
            (
                Node::List(items),
                VersionOp::Remove {
                    start,
                    removed: Value::List(removed),
                },
            ) => {
                assert!(
                    items
                        .drain(start..start + removed.len())
                        .map(|it| it.to_value())
                        .eq(removed)
                );
            }
            (Node::List(items), VersionOp::MoveFrom { id, start }) => {
                drop(self.moving.insert(id, items.remove(start.unwrap())));
            }
            (Node::List(items), VersionOp::MoveTo { id, start, .. }) => {
                items.insert(start, self.moving.remove(&id).unwrap());
            }
            (
                Node::Text(chars),
                VersionOp::Insert {
                    start,
                    value: Value::String(text),
                },
            ) => {
                chars.splice(start..start, text.chars().map(|it| (it, None)));
            }
            (
                Node::Text(chars),
                VersionOp::Remove {
                    start,
                    removed: Value::String(text),
                },
            ) => {
                assert!(
                    chars
                        .drain(start..start + text.chars().count())
                        .map(|it| it.0)
                        .eq(text.chars())
                );
            }
            // A segment has its embed apart from its marks.
            (Node::Text(_), VersionOp::Format { name, .. }) if !super::NAMES.contains(&&*name) => {}
            (
                Node::Text(chars),
                VersionOp::Format {
                    range,
                    name,
                    value,
                    removed,
                },
            ) => {
                for (_, marks) in &mut chars[range] {
                    let marks = marks.as_mut().unwrap();
                    assert_eq!(marks.remove(&name).unwrap_or(Value::Null), removed);
                    marks.extend((value != Value::Null).then(|| (name.clone(), value.clone())));
                }
            }
            (Node::Value(Value::Int(sum)), VersionOp::Add { value }) => *sum += value,
            (Node::Tree(children, data), op) => Self::apply_to_tree(children, data, op),
            (node, op) => panic!("{op:?} does not apply to {node:?}"),
        }
    }

    fn apply_to_tree(
        children: &mut BTreeMap<Option<Dot>, Vec<Dot>>,
        data: &mut BTreeMap<Dot, Node>,
        op: VersionOp,
    ) {
        let mut detach = |id| {
            for siblings in children.values_mut() {
                siblings.retain(|&it| it != id);
            }
        };
        match op {
            VersionOp::MoveFrom { id, .. } => detach(id),
            VersionOp::RemoveNode { id, removed } => {
                detach(id);
                assert_eq!(data.remove(&id).unwrap().to_value(), removed);
            }
            VersionOp::MoveTo { id, parent, start }
            | VersionOp::InsertNode { id, parent, start } => {
                children.entry(parent).or_default().insert(start, id);
                data.entry(id).or_insert(Node::Map(BTreeMap::new()));
            }
            op => panic!("{op:?} does not apply to a tree"),
        }
    }

    pub(super) fn assert_is(&self, doc: &Doc) {
        assert_eq!(self.root.to_value(), Self::of(doc).root.to_value());
        let (Node::Map(ours), Node::Map(theirs)) = (&self.root, &Self::of(doc).root) else {
            unreachable!("the top is a map")
        };
        for (name, node) in ours {
            if let (Node::Text(ours), Node::Text(theirs)) = (node, &theirs[name]) {
                assert!(
                    ours.iter()
                        .zip(theirs)
                        .all(|(a, b)| a.1.is_none() || a.1 == b.1),
                    "{ours:?}\n{theirs:?}"
                );
            }
        }
    }
}
