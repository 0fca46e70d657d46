//! Reading a map.

use super::{CounterRef, Item, ListRef, NodeRef, SetRef, TextRef, TreeRef};
use crate::container::MapBody;
use crate::document::path::Kind;
use crate::document::tree::Visible;
use crate::name::KeyString;
use crate::{LwwMap, Sibling, Value, ValueMap};

/// A map, for reading.
#[derive(Clone, Copy, Debug)]
pub struct MapRef<'a>(pub(super) NodeRef<'a>);

impl<'a> MapRef<'a> {
    fn map(&self) -> Option<&'a MapBody> {
        self.0.state.containers.map_body(self.0.at?)
    }

    pub(super) fn seen(&self, key: &str) -> Option<Visible<'a>> {
        self.0.state.containers.visible_at(self.0.at?, key)
    }

    /// What is at a key: of several, what was written last.
    pub fn get(&self, key: &str) -> Option<Item> {
        self.item(key).map(Item::from)
    }

    /// The values, where there is nothing else; in a browser, where what is loaded counts more than what is computed, they
    /// are looked up one by one.
    #[inline]
    pub(super) fn plain_values(&self) -> Option<&'a LwwMap<KeyString, Value>> {
        if cfg!(target_arch = "wasm32") {
            return None;
        }
        self.0.state.containers.plain_values(self.0.at?)
    }

    /// Whether something is at a key.
    pub fn has(&self, key: &str) -> bool {
        self.seen(key).is_some()
    }

    /// All that is seen, in order of keys.
    pub(super) fn visible_entries(&self) -> Vec<(&'a str, Visible<'a>)> {
        let seen = self.0.at.map(|at| self.0.state.containers.seen(at));
        seen.unwrap_or_default()
    }

    /// The keys, in order.
    pub fn keys(&self) -> Vec<String> {
        let seen = self.visible_entries().into_iter();
        seen.map(|(key, _)| key.to_owned()).collect()
    }

    /// The keys and what is there, in order.
    pub fn entries(&self) -> Vec<(String, Item)> {
        if let Some(values) = self.plain_values() {
            let shown =
                |(key, value): (&KeyString, &Value)| (key.into(), Item::Value(value.clone()));
            return values.shown().map(shown).collect();
        }
        let items = self.items().into_iter();
        items
            .map(|(key, item)| (key.to_owned(), item.into()))
            .collect()
    }

    /// How many keys there are; O(1) where all that was ever written is plain values.
    pub fn len(&self) -> usize {
        let plain = self
            .0
            .at
            .and_then(|at| self.0.state.containers.plain_values(at));
        plain.map_or_else(|| self.visible_entries().len(), LwwMap::len)
    }

    /// Whether there are none; O(1).
    pub fn is_empty(&self) -> bool {
        // What lives in a map is seen there.
        !(self.map().is_some()
            && self
                .0
                .at
                .is_some_and(|at| self.0.state.containers.has_live_dots(at)))
    }

    /// The plain values that were written to a key concurrently, in order of dot: more than one is
    /// a conflict that the next write settles.
    pub fn conflicts(&self, key: &str) -> Vec<Sibling<Value>> {
        let register = self.map().and_then(|map| map.values.register(key));
        register
            .map(|register| register.siblings().to_vec())
            .unwrap_or_default()
    }

    /// The container of this kind at a key.
    pub fn child(&self, key: &str, kind: Kind) -> NodeRef<'a> {
        self.0.child(key.into(), kind)
    }

    /// The map at a key.
    #[must_use]
    pub fn map_at(&self, key: &str) -> MapRef<'a> {
        MapRef(self.child(key, Kind::Map))
    }

    /// The list at a key.
    pub fn list_at(&self, key: &str) -> ListRef<'a> {
        ListRef(self.child(key, Kind::List))
    }

    /// The text at a key.
    pub fn text_at(&self, key: &str) -> TextRef<'a> {
        TextRef(self.child(key, Kind::Text))
    }

    /// The set at a key.
    pub fn set_at(&self, key: &str) -> SetRef<'a> {
        SetRef(self.child(key, Kind::Set))
    }

    /// The tree at a key.
    pub fn tree_at(&self, key: &str) -> TreeRef<'a> {
        TreeRef(self.child(key, Kind::Tree))
    }

    /// The counter at a key.
    pub fn counter_at(&self, key: &str) -> CounterRef<'a> {
        CounterRef(self.child(key, Kind::Counter))
    }

    /// The map and all in it as a plain value.
    pub fn to_value(&self) -> Value {
        match self.0.to_value() {
            Value::Null => Value::Map(ValueMap::new()),
            value => value,
        }
    }
}
