//! Editing trees.

use super::NodeEdit;
use super::unordered::MapEdit;
use crate::container::{Body, ChangeKind, Touched, TreeBody};
use crate::model::{Dot, DotSet, EditError, Kind};

/// An editor for a tree.
#[derive(Debug)]
pub struct TreeEdit<'e>(pub(in crate::doc) NodeEdit<'e>);

impl TreeEdit<'_> {
    /// Creates a node as child `index` of `under`, or at the top level for `None`. Returns its ID.
    ///
    /// # Errors
    /// [`EditError::Deleted`] if `under` does not exist, or [`EditError::OutOfBounds`] if `index`
    /// is too large. See also [`MapEdit::set`].
    pub fn create(&mut self, under: Option<Dot>, index: usize) -> Result<Dot, EditError> {
        self.create_as(None, under, index)
    }

    /// Creates a node like [`Self::create`]. If `again` is the ID of a deleted node, restores that node under its original ID.
    pub(in crate::doc) fn create_as(
        &mut self,
        again: Option<Dot>,
        under: Option<Dot>,
        index: usize,
    ) -> Result<Dot, EditError> {
        self.0.write(|body, change| {
            let node = tree_mut(body).create(again, under, index, change)?;
            Ok((node, ChangeKind::Tree(Touched::one(node))))
        })
    }

    /// Moves a subtree so that it becomes child `index` of `under`. Among concurrent moves the
    /// latest wins, and a move that would close a cycle is ignored.
    ///
    /// # Errors
    /// [`EditError::Cycle`] if `under` is inside the subtree. See also [`Self::create`].
    pub fn move_to(
        &mut self,
        node: Dot,
        under: Option<Dot>,
        index: usize,
    ) -> Result<(), EditError> {
        self.0.record_removal(|body| match body {
            Body::Tree(tree) => tree.places_of(node),
            _ => DotSet::new(),
        });
        self.0.write(|body, change| {
            tree_mut(body).move_to(node, under, index, change)?;
            Ok(((), ChangeKind::Tree(Touched::one(node))))
        })
    }

    /// Deletes a node with its data and descendants, and returns whether it existed.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn delete(&mut self, node: Dot) -> Result<bool, EditError> {
        self.0.check_writable()?;
        let shape = tree(&self.0).shape();
        if !shape.has(node) {
            return Ok(false);
        }
        let nodes = shape.subtree(node);
        self.delete_all(&nodes)?;
        Ok(true)
    }

    /// Deletes nodes with their data, as one change.
    pub(in crate::doc) fn delete_all(&mut self, nodes: &[Dot]) -> Result<(), EditError> {
        self.0.check_writable()?;
        self.0.restore_remains(nodes);
        let dots = tree(&self.0).dots_of_nodes(nodes);
        self.0.delete_cells(&dots, nodes)
    }

    /// Returns the data map of a node.
    pub fn data(&mut self, node: Dot) -> MapEdit<'_> {
        MapEdit(self.0.child(node.into(), Kind::Map))
    }
}

pub(in crate::doc) fn tree<'a>(node: &'a NodeEdit<'_>) -> &'a TreeBody {
    match &node.state.get(node.at).body {
        Body::Tree(tree) => tree,
        _ => unreachable!("the container is a tree"),
    }
}

fn tree_mut(body: &mut Body) -> &mut TreeBody {
    match body {
        Body::Tree(tree) => tree,
        _ => unreachable!("the container is a tree"),
    }
}
