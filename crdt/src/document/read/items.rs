//! Reading what is in containers without a copy, and what an item is.

use super::{Item, ListRef, MapRef, NodeRef, SetRef};
use crate::container::list::Element;
use crate::container::LazyList;
use crate::document::tree::{ChildCursor, Visible};
use crate::plain::plain;
use crate::{Dot, Kind, OrSet, Value, ValueMap};

/// What is at a key or an index, without a copy of it.
#[derive(Clone, Copy, Debug)]
pub enum ItemRef<'a> {
    /// A whole number of a list, which may keep it as such.
    Int(i64),
    /// A plain value.
    Value(&'a Value),
    /// A container, and what it is.
    Container(NodeRef<'a>, Kind),
}

impl ItemRef<'_> {
    /// The item and all in it as a plain value, as [`NodeRef::to_value`] has it.
    pub fn to_value(&self) -> Value {
        match self {
            Self::Int(int) => Value::Int(*int),
            Self::Value(value) => (*value).clone(),
            // It may be one that nobody has written to yet.
            Self::Container(node, kind) => match (node.to_value(), kind) {
                (Value::Null, Kind::Map) => Value::Map(ValueMap::new()),
                (Value::Null, Kind::List | Kind::Set | Kind::Tree) => Value::List(Vec::new()),
                (Value::Null, Kind::Text) => Value::String(String::new()),
                (Value::Null, Kind::Counter) => Value::Int(0),
                (value, _) => value,
            },
        }
    }
}

impl Item {
    /// The plain value; none if this is a container.
    pub fn as_value(&self) -> Option<&Value> {
        match self {
            Self::Value(value) => Some(value),
            Self::Container(_) => None,
        }
    }

    /// As [`Value::as_bool`].
    pub fn as_bool(&self) -> Option<bool> {
        self.as_value()?.as_bool()
    }

    /// As [`Value::as_int`].
    pub fn as_int(&self) -> Option<i64> {
        self.as_value()?.as_int()
    }

    /// As [`Value::as_str`].
    pub fn as_str(&self) -> Option<&str> {
        self.as_value()?.as_str()
    }
}

impl<'a> From<MapRef<'a>> for NodeRef<'a> {
    fn from(map: MapRef<'a>) -> Self {
        map.0
    }
}

impl<'a> MapRef<'a> {
    /// As [`Self::entries`], without a copy.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ItemRef, ReplicaId, Value};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// doc.edit(0).map("trip").set("to", "Rome")?;
    /// let items = doc.map("trip").items();
    /// assert!(matches!(items[..], [("to", ItemRef::Value(Value::String(to)))] if to == "Rome"));
    /// # Ok::<(), driftwood_crdt::EditError>(())
    /// ```
    pub fn items(&self) -> Vec<(&'a str, ItemRef<'a>)> {
        let seen = self.visible_entries().into_iter();
        seen.map(|(key, seen)| (key, self.item_of(seen))).collect()
    }

    /// As [`Self::get`], without a copy.
    pub fn item(&self, key: &str) -> Option<ItemRef<'a>> {
        self.seen(key).map(|seen| self.item_of(seen))
    }

    fn item_of(&self, seen: Visible<'a>) -> ItemRef<'a> {
        match seen {
            Visible::Value(value) => ItemRef::Value(value),
            Visible::Container(id) => {
                let kind = self.0.state.get(id).body.kind();
                ItemRef::Container(NodeRef::at_id(self.0.state, Some(id)), kind)
            }
        }
    }
}

impl<'a> ListRef<'a> {
    /// As [`Self::iter`], without a copy.
    pub fn items(&self) -> impl Iterator<Item = ItemRef<'a>> {
        let (list, mut next) = (*self, ChildCursor::default());
        let item = move |dot, element| list.item_of(dot, element, &mut next);
        LazyList::shown(self.list(), ItemRef::Int, item)
    }

    /// As [`Self::get`], without a copy; O(log n).
    pub fn item(&self, index: usize) -> Option<ItemRef<'a>> {
        let (dot, element) = self.list()?.get(index)?;
        Some(self.item_of(Some(dot), element, &mut ChildCursor::default()))
    }

    /// What an element is; `next` is where its container may be listed.
    fn item_of(
        &self,
        dot: Option<Dot>,
        element: Element<'a>,
        next: &mut ChildCursor,
    ) -> ItemRef<'a> {
        match element {
            Element::Int(int) => ItemRef::Int(int),
            Element::Value(value) => ItemRef::Value(value),
            Element::Child(kind) => {
                let dot = dot.expect("what has a container in it has a name");
                let state = self.0.state;
                let find = |list| state.containers.child_along(next, list, dot.into(), kind);
                ItemRef::Container(NodeRef::at_id(state, self.0.at.and_then(find)), kind)
            }
        }
    }
}

impl<'a> SetRef<'a> {
    /// As [`Self::values`], without a copy.
    pub fn iter(&self) -> impl Iterator<Item = &'a Value> {
        plain(self.set().into_iter().flat_map(OrSet::iter))
    }
}
