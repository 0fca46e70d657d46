//! Editing lists.

use std::ops::Range;

use super::NodeEdit;
use super::text::TextEdit;
use super::unordered::MapEdit;
use crate::container::{Body, Cell, ChangeKind, Element, ListBody, ListPatch};
use crate::model::{Dot, DotRun, DotSet, EditError, Kind, Value};

/// An editor for a list.
#[derive(Debug)]
pub struct ListEdit<'e>(pub(in crate::doc) NodeEdit<'e>);

impl ListEdit<'_> {
    /// Inserts a value at `index`.
    ///
    /// # Errors
    /// If `index` is out of bounds. See also [`MapEdit::set`].
    pub fn insert(&mut self, index: usize, value: impl Into<Value>) -> Result<(), EditError> {
        let value = value.into();
        value.check()?;
        self.insert_cell(index, Cell::Value(value)).map(drop)
    }

    /// Appends a value.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn push(&mut self, value: impl Into<Value>) -> Result<(), EditError> {
        self.insert(self.len(), value)
    }

    /// Inserts an empty container at `index` and returns the element's ID.
    ///
    /// # Errors
    /// See [`Self::insert`].
    pub fn insert_child(&mut self, index: usize, kind: Kind) -> Result<Dot, EditError> {
        self.insert_cell(index, Cell::Child(kind))
    }

    /// Inserts an empty map at `index` and returns its editor.
    ///
    /// # Errors
    /// See [`Self::insert`].
    pub fn insert_map(&mut self, index: usize) -> Result<MapEdit<'_>, EditError> {
        let dot = self.insert_child(index, Kind::Map)?;
        Ok(MapEdit(self.0.child(dot.into(), Kind::Map)))
    }

    /// Inserts an empty text at `index` and returns its editor.
    ///
    /// # Errors
    /// See [`Self::insert`].
    pub fn insert_text(&mut self, index: usize) -> Result<TextEdit<'_>, EditError> {
        let dot = self.insert_child(index, Kind::Text)?;
        Ok(TextEdit(self.0.child(dot.into(), Kind::Text)))
    }

    /// Inserts an empty list at `index` and returns its editor.
    ///
    /// # Errors
    /// See [`Self::insert`].
    pub fn insert_list(&mut self, index: usize) -> Result<ListEdit<'_>, EditError> {
        let dot = self.insert_child(index, Kind::List)?;
        Ok(ListEdit(self.0.child(dot.into(), Kind::List)))
    }

    /// Deletes a range of elements with their contents. Concurrent edits inside them are hidden.
    ///
    /// # Errors
    /// If the range is reversed or out of bounds. See also [`MapEdit::set`].
    pub fn delete(&mut self, range: Range<usize>) -> Result<(), EditError> {
        if range.start > range.end {
            return Err(EditError::BadRange {
                start: range.start,
                end: range.end,
            });
        }
        if range.end > self.len() {
            return Err(EditError::OutOfBounds {
                position: range.end,
                len: self.len(),
            });
        }
        if range.is_empty() {
            return Ok(());
        }
        self.0.check_writable()?;
        let list = list(&self.0);
        let first = list.cells.dot_at(range.start);
        let first = first.expect("the range is in bounds and not empty");
        let (mut elements, mut holders) = (Vec::new(), Vec::new());
        for (dot, element) in range.filter_map(|i| list.get(i)) {
            elements.push(dot);
            holders.extend(matches!(element, Element::Child(_)).then_some(dot));
        }
        self.0.restore_remains(&holders);
        let dots = self::list(&self.0).dots_of_elements(elements.into_iter());
        self.0.delete_cells(&dots, &holders)?;
        self.0.change.note_deletion(first);
        Ok(())
    }

    /// Moves the element at `from` so that its index becomes `to`. Among concurrent moves the
    /// latest wins. Concurrent edits inside the element are preserved.
    ///
    /// # Errors
    /// If an index is out of bounds. See also [`MapEdit::set`].
    pub fn move_to(&mut self, from: usize, to: usize) -> Result<(), EditError> {
        let len = self.len();
        if from.max(to) >= len {
            let position = from.max(to);
            return Err(EditError::OutOfBounds { position, len });
        }
        if from == to {
            return self.0.check_writable();
        }
        self.0.record_removal(|body| match body {
            Body::List(list) => list.places_of(list.get(from).map(|(element, _)| element)),
            _ => DotSet::new(),
        });
        self.0.write(|body, change| {
            Ok((
                (),
                ChangeKind::List(list_mut(body).move_to(from, to, change)),
            ))
        })
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        list(&self.0).len()
    }

    /// Returns the ID of the element at `index`.
    pub(super) fn id(&self, index: usize) -> Option<Dot> {
        list(&self.0).get(index).map(|(dot, _)| dot)
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the container at `index`.
    ///
    /// # Errors
    /// If `index` is out of bounds, or [`EditError::WrongKind`] if the element is not of this kind.
    pub fn child(&mut self, index: usize, kind: Kind) -> Result<NodeEdit<'_>, EditError> {
        match list(&self.0).get(index) {
            Some((dot, Element::Child(found))) if found == kind => {
                Ok(self.0.child(dot.into(), kind))
            }
            None => Err(EditError::OutOfBounds {
                position: index,
                len: self.len(),
            }),
            Some(_) => Err(EditError::WrongKind {
                index,
                expected: kind,
            }),
        }
    }

    /// Returns the map at `index`.
    ///
    /// # Errors
    /// See [`Self::child`].
    pub fn map(&mut self, index: usize) -> Result<MapEdit<'_>, EditError> {
        Ok(MapEdit(self.child(index, Kind::Map)?))
    }

    /// Returns the text at `index`.
    ///
    /// # Errors
    /// See [`Self::child`].
    pub fn text(&mut self, index: usize) -> Result<TextEdit<'_>, EditError> {
        Ok(TextEdit(self.child(index, Kind::Text)?))
    }

    fn insert_cell(&mut self, index: usize, cell: Cell) -> Result<Dot, EditError> {
        let len = self.len();
        if index > len {
            let position = index;
            return Err(EditError::OutOfBounds { position, len });
        }
        self.0.write_made(
            |body, change| {
                let dot = list_mut(body).insert(index, vec![cell], change);
                change.made = Some(DotRun { start: dot, len: 1 });
                Ok(dot)
            },
            |_| {
                ChangeKind::List(vec![ListPatch {
                    at: index,
                    deleted: 0,
                    inserted: 1,
                }])
            },
        )
    }
}

pub(in crate::doc) fn list<'a>(node: &'a NodeEdit<'_>) -> &'a ListBody {
    match &node.state.get(node.at).body {
        Body::List(list) => list,
        _ => unreachable!("the container is a list"),
    }
}

fn list_mut(body: &mut Body) -> &mut ListBody {
    match body {
        Body::List(list) => list,
        _ => unreachable!("the container is a list"),
    }
}
