//! Reading a document.
//!
//! Reading what is in containers without a copy, and what an item is.
//!
//! Reading a map.
//!
//! Reading a list.
//!
//! Reading a text.
//!
//! Reading a tree.

use std::ops::Range;

use super::cursor::Cursor;
use crate::causal::Sibling;
use crate::container::{Body, Element, LazyList, LazyText, MapBody, Segment, TreeBody};
use crate::limits;
use crate::model::{Anchor, Dot, EditError, KeyRef, Kind, Path, Side, Value, ValueMap};
use crate::sequence::{Blame, Extent, Unit};
use crate::state::{ChildCursor, ContainerId, DocState, Visible, ROOT};
use crate::types::{LwwMap, OrSet};
use crate::util::{plain, KeyString};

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
    pub(super) state: &'a DocState,
    pub(super) at: Option<ContainerId>,
}

impl<'a> NodeRef<'a> {
    pub(crate) fn new(state: &'a DocState, path: &Path) -> Self {
        Self {
            state,
            at: state.containers.find(path.segments()),
        }
    }

    pub(super) fn at_id(state: &'a DocState, at: Option<ContainerId>) -> Self {
        Self { state, at }
    }

    pub(crate) fn root(state: &'a DocState) -> Self {
        Self {
            state,
            at: Some(ROOT),
        }
    }

    pub(super) fn body(&self) -> Option<&'a Body> {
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

    /// As [`Self::values`], without a copy.
    pub fn iter(&self) -> impl Iterator<Item = &'a Value> {
        plain(self.set().into_iter().flat_map(OrSet::iter))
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
    fn visible_entries(&self) -> Vec<(&'a str, Visible<'a>)> {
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

    pub(super) fn list(&self) -> Option<&'a LazyList> {
        match self.0.body()? {
            Body::List(list) => Some(list),
            _ => None,
        }
    }

    /// How many elements there are.
    pub fn len(&self) -> usize {
        self.list().map_or(0, LazyList::len)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What is at an index; O(log n).
    pub fn get(&self, index: usize) -> Option<Item> {
        Some(self.list()?.at(index)?.into())
    }

    /// The container of this kind at an index.
    pub fn child(&self, index: usize, kind: Kind) -> NodeRef<'a> {
        match self.id(index) {
            Some(dot) => self.0.child(dot.into(), kind),
            None => NodeRef {
                state: self.0.state,
                at: None,
            },
        }
    }

    /// The map at an index.
    pub fn map(&self, index: usize) -> MapRef<'a> {
        MapRef(self.child(index, Kind::Map))
    }

    /// The text at an index.
    pub fn text(&self, index: usize) -> TextRef<'a> {
        TextRef(self.child(index, Kind::Text))
    }

    /// The name of the element at an index: it stays while others come and go; O(log n).
    pub fn id(&self, index: usize) -> Option<Dot> {
        self.list()?.get(index).map(|(dot, _)| dot)
    }

    /// The names of the elements, in order.
    pub fn ids(&self) -> Vec<Dot> {
        self.list()
            .map(|list| list.elements().map(|(dot, _)| dot).collect())
            .unwrap_or_default()
    }

    /// Where the element of this name is now.
    pub fn index_of(&self, element: Dot) -> Option<usize> {
        self.list()?.index_of(element)
    }

    /// A cursor before an index, which stays beside the element before it (left) or after it (right)
    /// while others edit, and goes with it when it is moved; O(log n).
    ///
    /// # Errors
    /// Past the end.
    pub fn cursor(&self, index: usize, side: Side) -> Result<Cursor, EditError> {
        let len = self.len();
        if index > len {
            let position = index;
            return Err(EditError::OutOfBounds { position, len });
        }
        let (at, edge) = match side {
            Side::Left => (index.checked_sub(1).and_then(|at| self.id(at)), Side::Right),
            Side::Right => (self.id(index), Side::Left),
        };
        let side = if at.is_some() { edge } else { side };
        let offset = index as u64;
        Ok(Cursor { at, side, offset })
    }

    /// Before which index a cursor is now: in the gap of its element if that was deleted, where it was
    /// made if it is not known here, but at most at the end; O(log n).
    pub fn resolve(&self, cursor: &Cursor) -> usize {
        let place = match (cursor.at, cursor.side) {
            (None, Side::Left) => Some(0),
            (None, Side::Right) => Some(self.len()),
            (Some(dot), side) => self.list().and_then(|list| list.edge_of(dot, side)),
        };
        place.unwrap_or((cursor.offset as usize).min(self.len()))
    }

    /// What is in it, in order, one after the other.
    pub fn iter(&self) -> impl Iterator<Item = Item> + 'a {
        let int = |int| Item::Value(Value::Int(int));
        LazyList::shown(self.list(), int, |_, element| element.into())
    }

    /// The elements as plain values.
    pub fn values(&self) -> Vec<Value> {
        self.items().map(|item| item.to_value()).collect()
    }
}

/// A map, for reading.
#[derive(Clone, Copy, Debug)]
pub struct MapRef<'a>(pub(super) NodeRef<'a>);

/// A list, for reading.
#[derive(Clone, Copy, Debug)]
pub struct ListRef<'a>(pub(super) NodeRef<'a>);

/// A text, for reading.
#[derive(Clone, Copy, Debug)]
pub struct TextRef<'a>(pub(super) NodeRef<'a>);

impl<'a> TextRef<'a> {
    fn text(&self) -> Option<&'a LazyText> {
        match self.0.body()? {
            Body::Text(text) => Some(text),
            _ => None,
        }
    }

    /// How long it is, in both units.
    pub fn extent(&self) -> Extent {
        self.text().map(LazyText::extent).unwrap_or_default()
    }

    /// How many Unicode scalar values it has.
    pub fn len(&self) -> usize {
        self.extent().chars
    }

    /// How many UTF-16 code units it has.
    pub fn len_utf16(&self) -> usize {
        self.extent().utf16
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The text of a range.
    ///
    /// # Errors
    /// Past the end, inside of a character, and where the range ends before it starts.
    pub fn slice(&self, unit: Unit, range: Range<usize>) -> Result<String, EditError> {
        let empty = LazyText::default();
        let chars = &self.text().unwrap_or(&empty).chars;
        let (start, end) = chars.resolve_range(unit, range)?;
        Ok(chars.slice(start, end))
    }

    /// A cursor at an offset, which stays beside the character before it (left) or after it (right)
    /// while others edit; O(log n).
    ///
    /// # Errors
    /// Past the end, and inside of a character.
    pub fn cursor(&self, unit: Unit, offset: usize, side: Side) -> Result<Cursor, EditError> {
        let empty = LazyText::default();
        let text = self.text().unwrap_or(&empty);
        let offset = text.chars.resolve(unit, offset)?.chars;
        let Anchor { at, side } = text.anchor_at(offset, side);
        let offset = offset as u64;
        Ok(Cursor { at, side, offset })
    }

    /// Where a cursor is now: in the gap of its character if that was deleted, at the offset where it
    /// was made if it is not known here, but at most at the end; O(log n).
    pub fn resolve(&self, cursor: &Cursor) -> Extent {
        let Some(text) = self.text() else {
            return Extent::default();
        };
        let Cursor { at, side, offset } = *cursor;
        text.resolve(Anchor { at, side }).unwrap_or_else(|| {
            let end = text.chars.extent();
            let near = text
                .chars
                .resolve(Unit::Chars, (offset as usize).min(end.chars));
            near.unwrap_or(end)
        })
    }

    /// Who wrote a range and when, in pieces of one replica and minute, in order; O(range).
    ///
    /// # Errors
    /// Past the end, inside of a character, and where the range ends before it starts.
    pub fn blame(&self, unit: Unit, range: Range<usize>) -> Result<Vec<Blame>, EditError> {
        let empty = LazyText::default();
        let chars = &self.text().unwrap_or(&empty).chars;
        let (start, end) = chars.resolve_range(unit, range)?;
        Ok(chars.blame(start, end))
    }

    /// The text with its marks and embeds, in parts with the same marks all through;
    /// O(text + marks · log marks).
    pub fn segments(&self) -> Vec<Segment> {
        self.text().map(LazyText::segments).unwrap_or_default()
    }

    /// As [`Self::segments`], of a range alone. It looks up all marks the first time, and after an undo or many merges; else
    /// little more than those that are there.
    ///
    /// # Errors
    /// Past the end, inside of a character, and where the range ends before it starts.
    pub fn segments_in(&self, unit: Unit, range: Range<usize>) -> Result<Vec<Segment>, EditError> {
        let empty = LazyText::default();
        let text = self.text().unwrap_or(&empty);
        let range = text.chars.resolve_range(unit, range)?;
        let (tree, Some(id)) = (self.0.state, self.0.at) else {
            return Ok(Vec::new());
        };
        let places = tree.mark_cache.take_or_compute(id, text);
        let segments = text.segments_in(&places, range);
        tree.mark_cache.put(id, places);
        Ok(segments)
    }
}

impl std::fmt::Display for TextRef<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.text().map_or(Ok(()), |text| text.fmt(f))
    }
}

/// A tree, for reading.
#[derive(Clone, Copy, Debug)]
pub struct TreeRef<'a>(pub(super) NodeRef<'a>);

impl<'a> TreeRef<'a> {
    fn tree(&self) -> Option<&'a TreeBody> {
        match self.0.body()? {
            Body::Tree(tree) => Some(tree),
            _ => None,
        }
    }

    /// The nodes under one, or at the top, in order; O(1), after a merge O(n log n) once.
    pub fn children(&self, under: Option<Dot>) -> &'a [Dot] {
        self.tree().map_or(&[], |tree| tree.shape().children(under))
    }

    /// What a node is under; `None` at the top, and for a node that is not there.
    pub fn parent(&self, node: Dot) -> Option<Dot> {
        self.tree()?.shape().parent(node)
    }

    /// Whether the node is in the tree.
    pub fn has(&self, node: Dot) -> bool {
        self.tree().is_some_and(|tree| tree.shape().has(node))
    }

    /// Whether each node is where it was put last. It is not if somebody else deleted what it was put under, or if concurrent
    /// moves would have closed a cycle. Then a change may also move nodes that [`ChangeKind::Tree`](crate::ChangeKind) does not name.
    pub fn has_no_overridden_moves(&self) -> bool {
        self.tree()
            .is_none_or(|tree| tree.shape().has_no_overridden_moves())
    }

    /// A number that is another one after each change that may have moved nodes which it does not name. It means nothing to
    /// another copy.
    pub fn rebuild_count(&self) -> u32 {
        self.tree().map_or(0, |tree| tree.rebuild_count)
    }

    /// The data of a node.
    pub fn data(&self, node: Dot) -> MapRef<'a> {
        MapRef(self.0.child(node.into(), Kind::Map))
    }

    /// A node and all under it, parents first; of the top, all nodes.
    pub fn nodes(&self) -> Vec<Dot> {
        let tops = self.children(None).iter();
        let shape = self.tree().map(TreeBody::shape);
        tops.flat_map(|&node| shape.map(|shape| shape.subtree(node)).unwrap_or_default())
            .collect()
    }

    /// The nodes as a plain value: a list of maps with `data` and, in the same form, `children`.
    /// Trees may be deeper than values: what is deeper than
    /// [`DEPTH_MAX`](crate::limits::DEPTH_MAX) comes as nodes of that depth.
    pub fn to_value(&self) -> Value {
        let mut order: Vec<(Dot, usize)> = Vec::new();
        let mut open: Vec<(Dot, usize)> = Vec::new();
        open.extend(self.children(None).iter().rev().map(|&node| (node, 0)));
        while let Some((node, depth)) = open.pop() {
            order.push((node, depth));
            let below = (depth + 1).min(limits::DEPTH_MAX / 2);
            open.extend(
                self.children(Some(node))
                    .iter()
                    .rev()
                    .map(|&child| (child, below)),
            );
        }
        // From the last to the first: whoever comes later and is deeper is a child of the next that
        // is less deep.
        let mut waiting: Vec<(usize, Value)> = Vec::new();
        for (node, depth) in order.into_iter().rev() {
            let mut children = Vec::new();
            while waiting.last().is_some_and(|(below, _)| *below > depth) {
                children.extend(waiting.pop().map(|(_, child)| child));
            }
            let mut value = ValueMap::new();
            value.insert("data".to_owned(), self.data(node).to_value());
            if !children.is_empty() {
                value.insert("children".to_owned(), Value::List(children));
            }
            waiting.push((depth, Value::Map(value)));
        }
        Value::List(waiting.into_iter().rev().map(|(_, value)| value).collect())
    }
}
