//! Reading a document.

mod items;
mod list;
mod map;
mod text;
mod tree;
#[cfg(feature = "serde")]
mod typed;

use super::path::{KeyRef, Kind, Path};
use super::tree::{ContainerId, DocState, ROOT};
use crate::container::list::Element;
use crate::container::Body;
use crate::{OrSet, Value};
pub use items::ItemRef;
pub use list::ListRef;
pub use map::MapRef;
pub use text::TextRef;
pub use tree::TreeRef;

/// What is at a key or an index.
#[derive(Clone, PartialEq, Debug)]
pub enum Item {
    /// A plain value.
    Value(Value),
    /// A container of this kind.
    Container(Kind),
}

impl From<ItemRef<'_>> for Item {
    fn from(item: ItemRef<'_>) -> Self {
        match item {
            ItemRef::Int(int) => Self::Value(Value::Int(int)),
            ItemRef::Value(value) => Self::Value(value.clone()),
            ItemRef::Container(_, kind) => Self::Container(kind),
        }
    }
}

impl From<Element<'_>> for Item {
    #[inline]
    fn from(element: Element<'_>) -> Self {
        match element {
            Element::Int(int) => Self::Value(Value::Int(int)),
            Element::Value(value) => Self::Value(value.clone()),
            Element::Child(kind) => Self::Container(kind),
        }
    }
}

/// Any container, for reading; one that is not there reads as empty.
#[derive(Clone, Copy, Debug)]
pub struct NodeRef<'a> {
    state: &'a DocState,
    at: Option<ContainerId>,
}

impl<'a> NodeRef<'a> {
    pub(super) fn new(state: &'a DocState, path: &Path) -> Self {
        Self {
            state,
            at: state.containers.find(path.segments()),
        }
    }

    pub(super) fn at_id(state: &'a DocState, at: Option<ContainerId>) -> Self {
        Self { state, at }
    }

    pub(super) fn root(state: &'a DocState) -> Self {
        Self {
            state,
            at: Some(ROOT),
        }
    }

    fn body(&self) -> Option<&'a Body> {
        Some(&self.state.get(self.at?).body)
    }

    fn child(&self, key: KeyRef<'_>, kind: Kind) -> NodeRef<'a> {
        let at = self
            .at
            .and_then(|at| self.state.containers.child_at(at, key, kind));
        NodeRef {
            state: self.state,
            at,
        }
    }

    /// This container as a map.
    pub fn as_map(self) -> MapRef<'a> {
        MapRef(self)
    }

    /// This container as a list.
    pub fn as_list(self) -> ListRef<'a> {
        ListRef(self)
    }

    /// This container as a text.
    pub fn as_text(self) -> TextRef<'a> {
        TextRef(self)
    }

    /// This container as a set.
    pub fn as_set(self) -> SetRef<'a> {
        SetRef(self)
    }

    /// This container as a tree.
    pub fn as_tree(self) -> TreeRef<'a> {
        TreeRef(self)
    }

    /// This container as a counter.
    pub fn as_counter(self) -> CounterRef<'a> {
        CounterRef(self)
    }

    /// The container and all in it as a plain value: a text is a string, a set a list, a counter a
    /// number.
    pub fn to_value(&self) -> Value {
        // The depth of containers is bounded, and so is that of the values in them.
        match self.body() {
            None => Value::Null,
            Some(Body::Map(_)) => {
                let map = MapRef(*self);
                if let Some(values) = map.plain_values() {
                    let shown = values.shown();
                    let shown = shown.map(|(key, value)| (String::from(key), value.clone()));
                    return Value::Map(shown.collect());
                }
                let items = map.items().into_iter();
                let values = items.map(|(key, item)| (key.to_owned(), item.to_value()));
                Value::Map(values.collect())
            }
            Some(Body::List(_)) => Value::List(ListRef(*self).values()),
            Some(Body::Text(text)) => Value::String(text.to_string()),
            Some(Body::Tree(_)) => TreeRef(*self).to_value(),
            Some(Body::Set(set)) => Value::List(set.iter().cloned().collect()),
            Some(Body::Counter(counter)) => {
                let sum = counter.value();
                i64::try_from(sum).map_or(Value::Float(sum as f64), Value::Int)
            }
        }
    }
}

/// A set, for reading.
#[derive(Clone, Copy, Debug)]
pub struct SetRef<'a>(NodeRef<'a>);

impl<'a> SetRef<'a> {
    fn set(&self) -> Option<&'a OrSet<Value>> {
        match self.0.body()? {
            Body::Set(set) => Some(set),
            _ => None,
        }
    }

    /// Whether the value is in it.
    pub fn has(&self, value: &Value) -> bool {
        self.set().is_some_and(|set| set.has(value))
    }

    /// The values, in order.
    pub fn values(&self) -> Vec<Value> {
        self.set()
            .map(|set| set.iter().cloned().collect())
            .unwrap_or_default()
    }

    /// How many values there are.
    pub fn len(&self) -> usize {
        self.set().map_or(0, OrSet::len)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A counter, for reading.
#[derive(Clone, Copy, Debug)]
pub struct CounterRef<'a>(NodeRef<'a>);

impl CounterRef<'_> {
    /// The sum of all that was added; exact.
    pub fn value(&self) -> i128 {
        match self.0.body() {
            Some(Body::Counter(counter)) => counter.value(),
            _ => 0,
        }
    }
}
