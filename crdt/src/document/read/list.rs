//! Reading a list.

use super::{Item, MapRef, NodeRef, TextRef};
use crate::container::{Body, LazyList};
use crate::document::path::Kind;
use crate::{Cursor, Dot, EditError, Side, Value};

/// A list, for reading.
#[derive(Clone, Copy, Debug)]
pub struct ListRef<'a>(pub(super) NodeRef<'a>);

impl<'a> ListRef<'a> {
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
