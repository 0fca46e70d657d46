//! The differences between two versions of a document, with the change that made each.

mod ordered;
mod text;

use std::ops::{ControlFlow, Range};

use super::removers::{Author, Removers};
use crate::causal::Sibling;
use crate::container::Body;
use crate::doc::{Doc, ItemRef, NodeRef, TreeRef};
use crate::limits::DEPTH_MAX;
use crate::model::{Dot, DotSet, Kind, PathSegment, Slot, Value};
use crate::sequence::Unit;
use crate::state::{ContainerId, DocState, ROOT, Visible};
use crate::types::{PnCounter, Tally};
use crate::util::ordered::BTreeMap;

/// Two versions of a document, from [`Timeline::compare`](crate::Timeline::compare).
#[derive(Debug)]
pub struct Comparison {
    pub(super) old: Doc,
    pub(super) new: Doc,
    pub(super) removers: Removers,
}

/// A step of the path to a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathStep {
    /// The key of a map, or the name of a root container.
    Key(String),
    /// The index in a list.
    Index(usize),
    /// The tree node whose data is meant.
    Node(Dot),
}

/// One difference between two versions.
#[derive(Debug)]
#[non_exhaustive]
pub struct VersionChange<'a> {
    /// The path of the container. It is empty for the map of root containers.
    pub path: &'a [PathStep],
    /// The kind of the container.
    pub container: Kind,
    /// The difference.
    pub op: VersionOp,
    /// The change that made the difference, if it is known.
    pub author: Option<Author>,
}

/// A difference in one container.
///
/// Applied in order, the differences turn the older version into the newer one. Paths and offsets refer to the document with all
/// earlier differences applied. A new container is empty at first, and later differences fill it. A tree inside a
/// removed value is a list of maps with the keys `id`, `data` and `children`.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum VersionOp {
    /// A map key has a new value.
    Set {
        /// The key.
        key: String,
        /// The new value.
        value: Value,
        /// The old value, if there was one.
        removed: Option<Value>,
    },
    /// A map key was deleted.
    Delete {
        /// The key.
        key: String,
        /// The old value.
        removed: Value,
    },
    /// Characters, list elements or set elements were inserted.
    Insert {
        /// The offset. In a set, it is the index in sorted order.
        start: usize,
        /// A string, or a list of the elements.
        value: Value,
    },
    /// Characters, list elements or set elements were removed.
    Remove {
        /// The offset.
        start: usize,
        /// A string, or a list of the elements.
        removed: Value,
    },
    /// A mark has changed on text that both versions have.
    Format {
        /// The offsets.
        range: Range<usize>,
        /// The name of the mark.
        name: String,
        /// The new value, or [`Value::Null`] for no mark.
        value: Value,
        /// The old value, or [`Value::Null`].
        removed: Value,
    },
    /// A list element or tree node leaves its position. A [`Self::MoveTo`] follows later.
    MoveFrom {
        /// The ID of the element or node.
        id: Dot,
        /// The index in a list.
        start: Option<usize>,
    },
    /// A list element or tree node takes its new position.
    MoveTo {
        /// The ID of the element or node.
        id: Dot,
        /// The new parent of a tree node.
        parent: Option<Dot>,
        /// The index among its siblings.
        start: usize,
    },
    /// A tree node was created.
    InsertNode {
        /// The ID of the node.
        id: Dot,
        /// The parent, or `None` at the top level.
        parent: Option<Dot>,
        /// The index among its siblings.
        start: usize,
    },
    /// A tree node was deleted.
    RemoveNode {
        /// The ID of the node.
        id: Dot,
        /// The node's data.
        removed: Value,
    },
    /// A counter has changed.
    Add {
        /// The amount, which may be negative.
        value: i64,
    },
}

impl Comparison {
    /// Passes each difference to `visit`, until that returns `Break`. Text offsets are in `unit`. O(both versions).
    pub fn for_each(
        &self,
        unit: Unit,
        visit: &mut dyn FnMut(VersionChange<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let [old, new] = [&self.old, &self.new].map(|doc| Side {
            state: doc.inner.store(),
            at: Some(ROOT),
        });
        Walk::new(self, unit, visit).container(Kind::Map, old, new)
    }
}

/// A container in one of the two versions. A missing one reads as empty.
#[derive(Clone, Copy)]
struct Side<'a> {
    state: &'a DocState,
    at: Option<ContainerId>,
}

impl<'a> Side<'a> {
    fn body(self) -> Option<&'a Body> {
        Some(&self.state.get(self.at?).body)
    }

    fn with(self, at: Option<ContainerId>) -> Self {
        Self { at, ..self }
    }

    /// The container inside a list element or tree node.
    fn inside(self, element: Dot, kind: Kind) -> Self {
        let (key, containers) = (element.into(), &self.state.containers);
        self.with(
            self.at
                .and_then(|at| containers.child(at, &PathSegment { key, kind })),
        )
    }

    /// Like [`NodeRef::to_value`], but each tree node has its `id` and always has `children`, as in the npm package.
    fn to_value(self, kind: Kind) -> Value {
        value_of(ItemRef::Container(
            NodeRef::at_id(self.state, self.at),
            kind,
        ))
    }

    /// The dots in this container and its descendants.
    fn dots(self) -> DotSet {
        let containers = &self.state.containers;
        let all = self
            .at
            .map(|at| containers.known_in(&containers.subtree(at)));
        all.unwrap_or_default()
    }

    fn entries(self) -> Vec<(&'a str, Entry<'a>)> {
        let seen = self.at.map(|at| self.state.containers.seen(at));
        let entry = |visible| match visible {
            Visible::Value(value) => Entry::Value(value),
            Visible::Container(id) => {
                Entry::Container(self.with(Some(id)), self.state.get(id).body.kind())
            }
        };
        let seen = seen.unwrap_or_default().into_iter();
        seen.map(|(key, visible)| (key, entry(visible))).collect()
    }

    /// The write that put an entry at its key. A container that a concurrent write has kept alive has none.
    fn writer(self, key: &str, entry: Entry<'_>) -> Option<Author> {
        let map = self.state.containers.map_body(self.at?)?;
        match entry {
            Entry::Value(_) => map.values.register(key)?.winner().map(author_of),
            Entry::Container(_, kind) => {
                let generation = self.state.containers.generation(self.at?, key.into(), kind);
                // Two replicas may have created the container at once. The earlier one counts.
                let links = map
                    .children
                    .register(&(key.into(), Slot { kind, generation }))?
                    .siblings();
                links.iter().min_by_key(|it| it.stamp).map(author_of)
            }
        }
    }
}

fn value_of(item: ItemRef<'_>) -> Value {
    match item {
        ItemRef::Container(node, Kind::Map) => {
            let items = node.as_map().items().into_iter();
            Value::Map(
                items
                    .map(|(key, it)| (key.to_owned(), value_of(it)))
                    .collect(),
            )
        }
        ItemRef::Container(node, Kind::List) => {
            Value::List(node.as_list().items().map(value_of).collect())
        }
        ItemRef::Container(node, Kind::Tree) => nodes_of(node.as_tree(), None, 0),
        item => item.to_value(),
    }
}

/// The nodes under `parent`. The deepest level lists all descendants, as [`TreeRef::to_value`] does.
fn nodes_of(tree: TreeRef<'_>, parent: Option<Dot>, depth: usize) -> Value {
    let (mut nodes, mut open) = (Vec::new(), tree.children(parent).to_vec());
    open.reverse();
    while let Some(node) = open.pop() {
        let children = if depth < DEPTH_MAX / 2 {
            nodes_of(tree, Some(node), depth + 1)
        } else {
            open.extend(tree.children(Some(node)).iter().rev());
            Value::List(Vec::new())
        };
        let data = value_of(ItemRef::Container(tree.data(node).into(), Kind::Map));
        let id = Value::String(format!("{}:{}", node.replica, node.seq));
        let fields = [("children", children), ("data", data), ("id", id)];
        nodes.push(Value::Map(
            fields
                .map(|(key, it)| (key.to_owned(), it))
                .into_iter()
                .collect(),
        ));
    }
    Value::List(nodes)
}

fn author_of<V>(sibling: &Sibling<V>) -> Author {
    Author {
        dot: sibling.dot,
        minute: sibling.stamp.into(),
    }
}

/// The content of a map key or list element.
#[derive(Clone, Copy)]
enum Entry<'a> {
    Value(&'a Value),
    Container(Side<'a>, Kind),
}

impl Entry<'_> {
    fn to_value(self) -> Value {
        match self {
            Self::Value(value) => value.clone(),
            Self::Container(side, kind) => side.to_value(kind),
        }
    }

    /// The value with which the entry appears: a container is empty at first.
    fn initial_value(self) -> Value {
        match self {
            Self::Value(value) => value.clone(),
            Self::Container(side, kind) => side.with(None).to_value(kind),
        }
    }
}

/// One traversal of two versions. The container depth limit bounds its recursion.
struct Walk<'a, 'v> {
    versions: &'a Comparison,
    unit: Unit,
    path: Vec<PathStep>,
    chain_ends: BTreeMap<Dot, Author>,
    visit: &'v mut dyn FnMut(VersionChange<'_>) -> ControlFlow<()>,
}

impl<'a, 'v> Walk<'a, 'v> {
    fn new(
        versions: &'a Comparison,
        unit: Unit,
        visit: &'v mut dyn FnMut(VersionChange<'_>) -> ControlFlow<()>,
    ) -> Self {
        Self {
            versions,
            unit,
            path: Vec::new(),
            chain_ends: BTreeMap::new(),
            visit,
        }
    }

    fn emit(&mut self, container: Kind, op: VersionOp, author: Option<Author>) -> ControlFlow<()> {
        (self.visit)(VersionChange {
            path: &self.path,
            container,
            op,
            author,
        })
    }

    fn is_new(&self, dot: Dot) -> bool {
        !self.versions.old.version().contains(dot)
    }

    fn last_remover(&mut self, dot: Dot) -> Option<Author> {
        self.versions.removers.last_of(dot, &mut self.chain_ends)
    }

    /// The change that removed an entry whose own dots are `own`. Concurrent writes inside a container keep it alive, so a later
    /// removal of its content takes precedence.
    fn remover(&mut self, own: &DotSet, entry: Option<Entry<'_>>) -> Option<Author> {
        let inside = match entry {
            Some(Entry::Container(side, _)) => side.dots(),
            _ => DotSet::new(),
        };
        let removers = &self.versions.removers;
        let parts = inside.runs().flat_map(|run| removers.parts(run));
        let mut authors: Vec<Author> = parts.filter_map(|it| it.by).collect();
        authors.extend(own.dots().filter_map(|dot| self.last_remover(dot)));
        authors.into_iter().max_by_key(|it| it.minute)
    }

    /// The first write inside a container that has reappeared, because that write was concurrent with its deletion.
    fn reviver(&self, entry: Entry<'a>) -> Option<Author> {
        let Entry::Container(side, kind) = entry else {
            return None;
        };
        let mut found = None;
        let mut first = |change: VersionChange<'_>| {
            found = change.author;
            ControlFlow::Break(())
        };
        let _ =
            Walk::new(self.versions, self.unit, &mut first).container(kind, side.with(None), side);
        found
    }

    fn descend(
        &mut self,
        step: PathStep,
        kind: Kind,
        old: Side<'a>,
        new: Side<'a>,
    ) -> ControlFlow<()> {
        self.path.push(step);
        self.container(kind, old, new)?;
        self.path.pop();
        ControlFlow::Continue(())
    }

    fn container(&mut self, kind: Kind, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        match kind {
            Kind::Map => self.map(old, new),
            Kind::List => self.list(old, new),
            Kind::Text => self.text(old, new),
            Kind::Set => self.set(old, new),
            Kind::Counter => self.counter(old, new),
            Kind::Tree => self.tree(old, new),
        }
    }

    fn map(&mut self, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        let mut entries: BTreeMap<&str, [Option<Entry<'a>>; 2]> = BTreeMap::new();
        for (index, side) in [old, new].into_iter().enumerate() {
            for (key, entry) in side.entries() {
                entries.entry(key).or_default()[index] = Some(entry);
            }
        }
        for (&key, &[was, is]) in &entries {
            match (was, is) {
                (Some(Entry::Value(a)), Some(Entry::Value(b))) if a == b => continue,
                (Some(Entry::Container(a, was)), Some(Entry::Container(b, kind)))
                    if was == kind =>
                {
                    self.descend(PathStep::Key(key.to_owned()), kind, a, b)?;
                    continue;
                }
                _ => {}
            }
            let writer = is.and_then(|it| new.writer(key, it));
            let author = writer.filter(|it| self.is_new(it.dot)).or_else(|| {
                let own = was.and_then(|it| old.writer(key, it)).map(|it| it.dot);
                let remover = self.remover(&own.into_iter().collect(), was);
                remover.or_else(|| self.reviver(is?)).or(writer)
            });
            let (name, removed) = (key.to_owned(), was.map(Entry::to_value));
            let op = match is {
                Some(entry) => VersionOp::Set {
                    key: name,
                    value: entry.initial_value(),
                    removed,
                },
                None => VersionOp::Delete {
                    key: name,
                    removed: removed.unwrap_or(Value::Null),
                },
            };
            self.emit(Kind::Map, op, author)?;
            if let Some(Entry::Container(side, kind)) = is {
                self.descend(PathStep::Key(key.to_owned()), kind, old.with(None), side)?;
            }
        }
        ControlFlow::Continue(())
    }

    fn set(&mut self, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        let mut elements: BTreeMap<&Value, [Option<Author>; 2]> = BTreeMap::new();
        for (index, side) in [old, new].into_iter().enumerate() {
            if let Some(Body::Set(set)) = side.body() {
                for (value, register) in set.elements().iter() {
                    elements.entry(value).or_default()[index] = register.winner().map(author_of);
                }
            }
        }
        let mut start = 0;
        for (&value, &[was, is]) in &elements {
            let list = || Value::List(vec![value.clone()]);
            match (was, is) {
                (None, Some(_)) => self.emit(
                    Kind::Set,
                    VersionOp::Insert {
                        start,
                        value: list(),
                    },
                    is,
                )?,
                (Some(was), None) => {
                    let author = self.last_remover(was.dot);
                    self.emit(
                        Kind::Set,
                        VersionOp::Remove {
                            start,
                            removed: list(),
                        },
                        author,
                    )?;
                }
                _ => {}
            }
            start += usize::from(is.is_some());
        }
        ControlFlow::Continue(())
    }

    fn counter(&mut self, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        let empty = PnCounter::default();
        let [old, new] = [old, new].map(|side| match side.body() {
            Some(Body::Counter(counter)) => counter,
            _ => &empty,
        });
        for replica in old.owners_with(new) {
            let value = new.share(replica) - old.share(replica);
            if value != 0 {
                let rows = |it: &PnCounter| [it.tally_of(replica), it.correction_of(replica)];
                let (was, is) = (rows(old), rows(new));
                let changed = usize::from(was[0] == is[0] || was[1] != is[1] && is[1].is_some());
                let (was, is) = (was[changed], is[changed]);
                let writer = is.map(|Tally { dot, minute, .. }| Author { dot, minute });
                let author = writer.or_else(|| self.last_remover(was?.dot));
                self.emit(Kind::Counter, VersionOp::Add { value }, author)?;
            }
        }
        ControlFlow::Continue(())
    }
}
