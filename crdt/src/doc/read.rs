//! Read-only views of a document's containers.

use std::ops::Range;

use super::cursor::Cursor;
use crate::container::{Body, Element, LazyList, LazyText, MapBody, MapValues, Segment, TreeBody};
use crate::limits;
use crate::model::DotRun;
use crate::model::{
    Anchor, Dot, EditError, KeyRef, Kind, Minute, Path, Side, Timestamp, Value, ValueMap,
};
use crate::sequence::content::part;
use crate::sequence::{Blame, Extent, Unit};
use crate::state::{ChildCursor, ContainerId, DocState, ROOT, Visible};
use crate::types::{MvRegister, OrSet};
use crate::util::plain;

/// The content of a map key or list index.
#[derive(Clone, PartialEq, Debug)]
pub enum Item {
    /// A plain value.
    Value(Value),
    /// A container of this kind.
    Container(Kind),
}

/// One of the concurrent items at a map key; see [`MapRef::conflicts`].
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Conflict {
    /// The ID of the write.
    pub dot: Dot,
    /// The time of the write.
    pub stamp: Timestamp,
    /// The plain value, or the content of the container.
    pub value: Value,
    /// The kind of the container, or `None` for a plain value.
    pub kind: Option<Kind>,
    /// Whether this is the item that the key shows.
    pub is_shown: bool,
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

/// A view of a container of any kind. A missing container reads as empty.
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

    pub(crate) fn at_id(state: &'a DocState, at: Option<ContainerId>) -> Self {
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

    /// Views the container as a map.
    pub fn as_map(self) -> MapRef<'a> {
        MapRef(self)
    }

    /// Views the container as a list.
    pub fn as_list(self) -> ListRef<'a> {
        ListRef(self)
    }

    /// Views the container as a text.
    pub fn as_text(self) -> TextRef<'a> {
        TextRef(self)
    }

    /// Views the container as a set.
    pub fn as_set(self) -> SetRef<'a> {
        SetRef(self)
    }

    /// Views the container as a tree.
    pub fn as_tree(self) -> TreeRef<'a> {
        TreeRef(self)
    }

    /// Views the container as a counter.
    pub fn as_counter(self) -> CounterRef<'a> {
        CounterRef(self)
    }

    /// Converts the container recursively to a plain value. Texts become strings, sets become lists
    /// and counters become numbers.
    pub fn to_value(&self) -> Value {
        // The depth limits for containers and values bound the recursion.
        match self.body() {
            None => Value::Null,
            Some(Body::Map(_)) => {
                let map = MapRef(*self);
                if let Some(values) = map.plain_values() {
                    let shown = values
                        .winners()
                        .map(|it| (String::from(it.key), it.value.clone()));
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

/// A read-only view of a set.
#[derive(Clone, Copy, Debug)]
pub struct SetRef<'a>(NodeRef<'a>);

impl<'a> SetRef<'a> {
    fn set(&self) -> Option<&'a OrSet<Value>> {
        match self.0.body()? {
            Body::Set(set) => Some(set),
            _ => None,
        }
    }

    /// Returns `true` if the set contains the value. O(log n).
    pub fn has(&self, value: &Value) -> bool {
        self.set().is_some_and(|set| set.has(value))
    }

    /// Returns the values in sorted order.
    pub fn values(&self) -> Vec<Value> {
        self.set()
            .map_or_default(|set| set.iter().cloned().collect())
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.set().map_or(0, OrSet::len)
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Like [`Self::values`], but borrows the values.
    pub fn iter(&self) -> impl Iterator<Item = &'a Value> + use<'a> {
        plain(self.set().into_iter().flat_map(OrSet::iter))
    }
}

/// A read-only view of a counter.
#[derive(Clone, Copy, Debug)]
pub struct CounterRef<'a>(NodeRef<'a>);

impl CounterRef<'_> {
    /// Returns the exact sum of all additions.
    pub fn value(&self) -> i128 {
        match self.0.body() {
            Some(Body::Counter(counter)) => counter.value(),
            _ => 0,
        }
    }
}

/// The borrowed content of a map key or list index.
#[derive(Clone, Copy, Debug)]
pub enum ItemRef<'a> {
    /// An integer that a list stores unboxed.
    Int(i64),
    /// A plain value.
    Value(&'a Value),
    /// A container and its kind.
    Container(NodeRef<'a>, Kind),
}

impl ItemRef<'_> {
    /// Converts the content recursively, like [`NodeRef::to_value`].
    pub fn to_value(&self) -> Value {
        match self {
            Self::Int(int) => Value::Int(*int),
            Self::Value(value) => (*value).clone(),
            // A container that was never written is not allocated and reads as `Null`, so substitute the empty
            // value of its kind.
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
    /// Returns the plain value, or `None` for a container.
    pub fn as_value(&self) -> Option<&Value> {
        match self {
            Self::Value(value) => Some(value),
            Self::Container(_) => None,
        }
    }

    /// Returns the value if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        self.as_value()?.as_bool()
    }

    /// Returns the value if it is an integer.
    pub fn as_int(&self) -> Option<i64> {
        self.as_value()?.as_int()
    }

    /// Returns the value if it is a string.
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
    /// Like [`Self::entries`], but borrows the keys and values.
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
        let plain = (self.0.at).and_then(|at| self.0.state.containers.plain_values(at));
        if let Some(values) = plain {
            let mut items = Vec::with_capacity(values.len());
            for entry in values.winners() {
                items.push((entry.key.as_str(), ItemRef::Value(entry.value)));
            }
            return items;
        }
        let seen = self.visible_entries().into_iter();
        seen.map(|(key, seen)| (key, self.item_of(seen))).collect()
    }

    /// Like [`Self::get`], but borrows the value.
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

    /// Returns the item at `key`. Among concurrent writes, the latest wins.
    pub fn get(&self, key: &str) -> Option<Item> {
        self.item(key).map(Item::from)
    }

    /// Returns the map's values if it has no child containers, as a fast path for reads. Always returns `None` in WebAssembly.
    #[inline]
    pub(super) fn plain_values(&self) -> Option<&'a MapValues> {
        if cfg!(target_arch = "wasm32") {
            return None;
        }
        self.0.state.containers.plain_values(self.0.at?)
    }

    /// Returns `true` if the key exists.
    pub fn has(&self, key: &str) -> bool {
        self.seen(key).is_some()
    }

    /// Returns the visible entries in key order.
    fn visible_entries(&self) -> Vec<(&'a str, Visible<'a>)> {
        let seen = self.0.at.map(|at| self.0.state.containers.seen(at));
        seen.unwrap_or_default()
    }

    /// Returns the keys in sorted order.
    pub fn keys(&self) -> Vec<String> {
        let seen = self.visible_entries().into_iter();
        seen.map(|(key, _)| key.to_owned()).collect()
    }

    /// Returns the entries in key order.
    pub fn entries(&self) -> Vec<(String, Item)> {
        if let Some(values) = self.plain_values() {
            let shown = values
                .winners()
                .map(|it| (it.key.into(), Item::Value(it.value.clone())));
            return shown.collect();
        }
        let items = self.items().into_iter();
        items
            .map(|(key, item)| (key.to_owned(), item.into()))
            .collect()
    }

    /// Returns the number of keys. O(1) if the map has only held plain values.
    pub fn len(&self) -> usize {
        let plain = self
            .0
            .at
            .and_then(|at| self.0.state.containers.plain_values(at));
        plain.map_or_else(|| self.visible_entries().len(), MapValues::len)
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        let (containers, Some(map), Some(at)) = (&self.0.state.containers, self.map(), self.0.at)
        else {
            return true;
        };
        // Only the content of unlinked containers can be hidden.
        !containers.has_live_dots(at)
            || map.values.is_empty() && map.children.is_empty() && self.len() == 0
    }

    /// Returns the concurrent values and containers at `key`, in dot order. More than one is a conflict, which the next write resolves.
    /// A container without a rival is left out.
    pub fn conflicts(&self, key: &str) -> Vec<Conflict> {
        let (containers, Some(map), Some(at)) = (&self.0.state.containers, self.map(), self.0.at)
        else {
            return Vec::new();
        };
        let shown = self.seen(key);
        let values = map
            .values
            .register(key)
            .into_iter()
            .flat_map(MvRegister::siblings);
        let values = values.map(|it| Conflict {
            dot: it.dot,
            stamp: it.stamp,
            value: it.value.clone(),
            kind: None,
            is_shown: matches!(shown, Some(Visible::Value(value)) if std::ptr::eq(value, &raw const it.value)),
        });
        let mut all: Vec<Conflict> = values.collect();
        let standing = containers.standing_at(at, key);
        let has_rival = all.len() + standing.len() > 1;
        for id in standing.into_iter().filter(|_| has_rival) {
            let slot = containers.get(id).slot();
            let link = map.mark(key, slot).and_then(|it| Some(it.winner()?.rank()));
            let first_dot = || {
                Some((
                    Timestamp::default(),
                    containers.live_below(id).runs().next()?.start,
                ))
            };
            if let Some((stamp, dot)) = link.or_else(first_dot) {
                let value = self.item_of(Visible::Container(id)).to_value();
                all.push(Conflict {
                    dot,
                    stamp,
                    value,
                    kind: Some(slot.kind),
                    is_shown: matches!(shown, Some(Visible::Container(it)) if it == id),
                });
            }
        }
        crate::util::ordered::sort_by_key(&mut all, |it| it.dot);
        all
    }

    /// Returns the container of this kind at `key`.
    pub fn child(&self, key: &str, kind: Kind) -> NodeRef<'a> {
        self.0.child(key.into(), kind)
    }

    /// Returns the map at `key`.
    #[must_use]
    pub fn map_at(&self, key: &str) -> MapRef<'a> {
        MapRef(self.child(key, Kind::Map))
    }

    /// Returns the list at `key`.
    pub fn list_at(&self, key: &str) -> ListRef<'a> {
        ListRef(self.child(key, Kind::List))
    }

    /// Returns the text at `key`.
    pub fn text_at(&self, key: &str) -> TextRef<'a> {
        TextRef(self.child(key, Kind::Text))
    }

    /// Returns the set at `key`.
    pub fn set_at(&self, key: &str) -> SetRef<'a> {
        SetRef(self.child(key, Kind::Set))
    }

    /// Returns the tree at `key`.
    pub fn tree_at(&self, key: &str) -> TreeRef<'a> {
        TreeRef(self.child(key, Kind::Tree))
    }

    /// Returns the counter at `key`.
    pub fn counter_at(&self, key: &str) -> CounterRef<'a> {
        CounterRef(self.child(key, Kind::Counter))
    }

    /// Converts the content recursively, like [`NodeRef::to_value`].
    pub fn to_value(&self) -> Value {
        match self.0.to_value() {
            Value::Null => Value::Map(ValueMap::new()),
            value => value,
        }
    }
}

impl<'a> ListRef<'a> {
    /// Like [`Self::iter`], but borrows the values.
    pub fn items(&self) -> impl Iterator<Item = ItemRef<'a>> + use<'a> {
        let (list, mut next) = (*self, ChildCursor::default());
        let item = move |dot, element| list.item_of(dot, element, &mut next);
        LazyList::shown(self.list(), ItemRef::Int, item)
    }

    /// Like [`Self::get`], but borrows the value.
    pub fn item(&self, index: usize) -> Option<ItemRef<'a>> {
        let (dot, element) = self.list()?.get(index)?;
        Some(self.item_of(Some(dot), element, &mut ChildCursor::default()))
    }

    /// Converts a list element to an `ItemRef`. `next` is a position hint that speeds up the lookup of a nested container.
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
                let dot = dot.expect("an element that holds a container has an ID");
                let state = self.0.state;
                let find = |list| {
                    state
                        .containers
                        .child_along(next, list, dot.into(), kind.into())
                };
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

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.list().map_or(0, LazyList::len)
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the element at `index`. O(log n).
    pub fn get(&self, index: usize) -> Option<Item> {
        Some(self.list()?.at(index)?.into())
    }

    /// Returns the container of this kind at `index`.
    pub fn child(&self, index: usize, kind: Kind) -> NodeRef<'a> {
        match self.id(index) {
            Some(dot) => self.0.child(dot.into(), kind),
            None => NodeRef {
                state: self.0.state,
                at: None,
            },
        }
    }

    /// Returns the map at `index`.
    pub fn map(&self, index: usize) -> MapRef<'a> {
        MapRef(self.child(index, Kind::Map))
    }

    /// Returns the text at `index`.
    pub fn text(&self, index: usize) -> TextRef<'a> {
        TextRef(self.child(index, Kind::Text))
    }

    /// Returns the stable ID of the element at `index`. O(log n).
    pub fn id(&self, index: usize) -> Option<Dot> {
        self.list()?.get(index).map(|(dot, _)| dot)
    }

    /// Returns the element IDs in list order.
    pub fn ids(&self) -> Vec<Dot> {
        self.list()
            .map_or_default(|list| list.elements().map(|(dot, _)| dot).collect())
    }

    /// Returns the current index of the element with this ID.
    pub fn index_of(&self, element: Dot) -> Option<usize> {
        self.list()?.index_of(element)
    }

    /// Creates a cursor before `index`, anchored to the element on its left or right. The cursor
    /// follows that element when it moves. O(log n).
    ///
    /// # Errors
    /// If `index` is out of bounds.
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
        let ancestry = self.list().map(|it| it.cells.ancestry_of(at));
        let (offset, ancestry) = (index as u64, ancestry.unwrap_or_default());
        Ok(Cursor {
            at,
            side,
            offset,
            ancestry,
        })
    }

    /// Returns the current position of a cursor. O(log n).
    ///
    /// A deleted anchor resolves to the gap that it left. If its tombstone is gone, the elements that it was
    /// inserted beside place it. If those are unknown too, it resolves to its original position, clamped to the length.
    pub fn resolve(&self, cursor: &Cursor) -> usize {
        let place = match (cursor.at, cursor.side) {
            (None, Side::Left) => Some(0),
            (None, Side::Right) => Some(self.len()),
            (Some(dot), side) => self.list().and_then(|list| {
                list.edge_of(dot, side).or_else(|| {
                    let Anchor { at, side } = list.cells.nearest_ancestor(dot, cursor.ancestry)?;
                    let (start, end) =
                        at.map_or(Some(Default::default()), |it| list.cells.span_of(it))?;
                    Some(if side == Side::Left { start } else { end }.chars)
                })
            }),
        };
        place.unwrap_or((cursor.offset as usize).min(self.len()))
    }

    /// Iterates over the elements in order.
    pub fn iter(&self) -> impl Iterator<Item = Item> + use<'a> {
        let int = |int| Item::Value(Value::Int(int));
        LazyList::shown(self.list(), int, |_, element| element.into())
    }

    /// Converts the elements to plain values.
    pub fn values(&self) -> Vec<Value> {
        self.items().map(|item| item.to_value()).collect()
    }
}

/// A read-only view of a map.
#[derive(Clone, Copy, Debug)]
pub struct MapRef<'a>(pub(super) NodeRef<'a>);

/// A read-only view of a list.
#[derive(Clone, Copy, Debug)]
pub struct ListRef<'a>(pub(super) NodeRef<'a>);

/// A read-only view of a text. `to_string()` returns its characters.
#[derive(Clone, Copy, Debug)]
pub struct TextRef<'a>(pub(super) NodeRef<'a>);

impl<'a> TextRef<'a> {
    pub(super) fn text(&self) -> Option<&'a LazyText> {
        match self.0.body()? {
            Body::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the length of the text in Unicode scalar values and in UTF-16 code units.
    pub fn extent(&self) -> Extent {
        self.text().map_or_default(LazyText::extent)
    }

    /// Returns the length in Unicode scalar values.
    pub fn len(&self) -> usize {
        self.extent().chars
    }

    /// Returns the length in UTF-16 code units.
    pub fn len_utf16(&self) -> usize {
        self.extent().utf16
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the text in a range.
    ///
    /// # Errors
    /// If the range is reversed, is out of bounds or splits a character.
    pub fn slice(&self, unit: Unit, range: Range<usize>) -> Result<String, EditError> {
        let empty = LazyText::default();
        let chars = &self.text().unwrap_or(&empty).chars;
        let (start, end) = chars.resolve_range(unit, range)?;
        Ok(chars.slice(start, end))
    }

    /// Creates a cursor at `offset`, anchored to the character on its left or right. O(log n).
    ///
    /// # Errors
    /// If the offset is out of bounds or splits a character.
    pub fn cursor(&self, unit: Unit, offset: usize, side: Side) -> Result<Cursor, EditError> {
        let empty = LazyText::default();
        let text = self.text().unwrap_or(&empty);
        let offset = text.chars.resolve(unit, offset)?.chars;
        let Anchor { at, side } = text.anchor_at(offset, side);
        let (offset, ancestry) = (offset as u64, text.chars.ancestry_of(at));
        Ok(Cursor {
            at,
            side,
            offset,
            ancestry,
        })
    }

    /// Returns the current position of a cursor. O(log n).
    ///
    /// A deleted anchor resolves to the gap that it left. If its tombstone is gone, the elements that it was
    /// inserted beside place it. If those are unknown too, it resolves to its original position, clamped to the length.
    pub fn resolve(&self, cursor: &Cursor) -> Extent {
        let Some(text) = self.text() else {
            return Extent::default();
        };
        let Cursor {
            at,
            side,
            offset,
            ancestry,
        } = *cursor;
        let by_ancestry = || text.resolve(text.chars.nearest_ancestor(at?, ancestry)?);
        text.resolve(Anchor { at, side })
            .or_else(by_ancestry)
            .unwrap_or_else(|| {
                let end = text.chars.extent();
                let near = text
                    .chars
                    .resolve(Unit::Chars, (offset as usize).min(end.chars));
                near.unwrap_or(end)
            })
    }

    /// Splits a range by author and minute of insertion. O(range).
    ///
    /// # Errors
    /// See [`Self::slice`].
    pub fn blame(&self, unit: Unit, range: Range<usize>) -> Result<Vec<Blame>, EditError> {
        let empty = LazyText::default();
        let text = self.text().unwrap_or(&empty);
        let (start, end) = text.chars.resolve_range(unit, range)?;
        Ok(text.blame(start, end))
    }

    /// Visits the visible characters in order, in runs with consecutive IDs. Passes the ID of a run's first character, its text
    /// and the minute of its insertion. For characters that an undo has brought back, the ID and the minute are those of the undo.
    pub fn for_each_run(&self, visit: &mut dyn FnMut(Dot, &str, Minute)) {
        let Some(text) = self.text() else { return };
        for (dot, chars) in text.chars.shown() {
            let (start, len) = (dot, chars.chars().count() as u64);
            let mut rest = chars;
            for (dots, minute) in text.holders(DotRun { start, len }) {
                let end = rest
                    .char_indices()
                    .nth(dots.len as usize)
                    .map_or(rest.len(), |it| it.0);
                let minute = minute.or_else(|| text.chars.minute_of(dots.start));
                visit(dots.start, part(rest, ..end), minute.unwrap_or_default());
                rest = part(rest, end..);
            }
        }
    }

    /// Splits the text into segments with uniform marks. O(text + marks · log marks).
    pub fn segments(&self) -> Vec<Segment> {
        self.text().map_or_default(LazyText::segments)
    }

    /// Calls `visit` with the text, the embed and the marks of each of [`Self::segments`], without copying the marks.
    /// Use it for untrusted documents: a large mark that spans many segments makes that list far larger than the text.
    ///
    /// # Errors
    /// The first error that `visit` returns.
    pub fn try_for_each_segment<E>(
        &self,
        visit: impl FnMut(&str, Option<&Value>, &[(&str, &Value)]) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.text() {
            Some(text) => text.try_for_each_segment(visit),
            None => Ok(()),
        }
    }

    /// Like [`Self::segments`], for a range. Mark positions are cached, so only the first call, or
    /// one after an undo or many merges, resolves all marks.
    ///
    /// # Errors
    /// See [`Self::slice`].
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

/// A read-only view of a tree.
#[derive(Clone, Copy, Debug)]
pub struct TreeRef<'a>(pub(super) NodeRef<'a>);

impl<'a> TreeRef<'a> {
    fn tree(&self) -> Option<&'a TreeBody> {
        match self.0.body()? {
            Body::Tree(tree) => Some(tree),
            _ => None,
        }
    }

    /// Returns the children of a node, or the top-level nodes for `None`. O(1), but the first read
    /// after a merge may take O(n log n).
    pub fn children(&self, under: Option<Dot>) -> &'a [Dot] {
        self.tree().map_or(&[], |tree| tree.shape().children(under))
    }

    /// Returns the parent, or `None` for a top-level or missing node.
    pub fn parent(&self, node: Dot) -> Option<Dot> {
        self.tree()?.shape().parent(node)
    }

    /// Returns `true` if the node exists.
    pub fn has(&self, node: Dot) -> bool {
        self.tree().is_some_and(|tree| tree.shape().has(node))
    }

    /// Returns `true` if every node is where its latest move put it.
    ///
    /// A move is overridden if its target was deleted or it would close a cycle. A change may then
    /// move nodes that [`ChangeKind::Tree`](crate::ChangeKind::Tree) does not list.
    pub fn has_no_overridden_moves(&self) -> bool {
        self.tree()
            .is_none_or(|tree| tree.shape().has_no_overridden_moves())
    }

    /// Returns a local counter that changes whenever tree nodes may have moved without a change event listing them.
    pub fn rebuild_count(&self) -> u32 {
        self.tree().map_or(0, |tree| tree.rebuild_count)
    }

    /// Returns the nodes that may have moved without a change event when [`Self::rebuild_count`] changed.
    #[doc(hidden)]
    pub fn displaceable(&self) -> Vec<Dot> {
        self.tree().map_or_else(Vec::new, TreeBody::displaceable)
    }

    /// Returns the data map of a node.
    pub fn data(&self, node: Dot) -> MapRef<'a> {
        MapRef(self.0.child(node.into(), Kind::Map))
    }

    /// Returns all nodes, parents first.
    pub fn nodes(&self) -> Vec<Dot> {
        let tops = self.children(None).iter();
        let shape = self.tree().map(TreeBody::shape);
        tops.flat_map(|&node| shape.map_or_default(|shape| shape.subtree(node)))
            .collect()
    }

    /// Converts the tree to a list of maps with the keys `data` and `children`. Nodes deeper than half of
    /// [`DEPTH_MAX`](crate::limits::DEPTH_MAX) are flattened to that depth.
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
        // Walk backwards. A node is a child of the nearest earlier node with a smaller depth.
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
