//! Trees. A node's ID is the dot of its creation, as a string.

use driftwood_crdt::{Dot, Kind, NodeEdit, TreeEdit, TreeRef};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert::{format_dot, parse_dot};
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

fn maybe_dot(id: Option<String>) -> Result<Option<Dot>, Failure> {
    id.map(|id| parse_dot(&id)).transpose()
}

#[wasm_bindgen]
impl RawDocument {
    /// Creates a node and returns its ID. Without an index it becomes the last child.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = treeCreate)]
    pub fn tree_create(
        &self,
        handle: Handle,
        under: Option<String>,
        index: Option<usize>,
    ) -> Result<String, Failure> {
        let under = maybe_dot(under)?;
        let last = self.in_tree(handle, |tree| tree.children(under).len())?;
        let edit = |node: NodeEdit<'_>| TreeEdit::from(node).create(under, index.unwrap_or(last));
        self.document()
            .edit(handle, Kind::Tree, edit)
            .map(|(node, _)| format_dot(node))
    }

    /// Moves a node and its descendants. Without an index it becomes the last child.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `CYCLE`, `DELETED`.
    #[wasm_bindgen(js_name = treeMove)]
    pub fn tree_move(
        &self,
        handle: Handle,
        node: &str,
        under: Option<String>,
        index: Option<usize>,
    ) -> Result<f64, Failure> {
        let (node, under) = (parse_dot(node)?, maybe_dot(under)?);
        let last = self.in_tree(handle, |tree| {
            let is_there = tree.has(node) && tree.parent(node) == under;
            tree.children(under).len() - usize::from(is_there)
        })?;
        let edit =
            |tree: NodeEdit<'_>| TreeEdit::from(tree).move_to(node, under, index.unwrap_or(last));
        self.write(handle, Kind::Tree, edit)
    }

    /// Deletes a node and its descendants.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = treeDelete)]
    pub fn tree_delete(&self, handle: Handle, node: &str) -> Result<f64, Failure> {
        let node = parse_dot(node)?;
        let edit = |tree: NodeEdit<'_>| TreeEdit::from(tree).delete(node);
        self.write(handle, Kind::Tree, edit)
    }

    /// The IDs of a node's children, or of the root nodes.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = treeChildren)]
    pub fn tree_children(
        &self,
        handle: Handle,
        under: Option<String>,
    ) -> Result<Vec<String>, Failure> {
        let under = maybe_dot(under)?;
        self.in_tree(handle, |tree| {
            tree.children(under)
                .iter()
                .map(|&child| format_dot(child))
                .collect()
        })
    }

    /// A node's index among its siblings, or -1 if the node does not exist.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = treeIndex)]
    pub fn tree_index(&self, handle: Handle, node: &str) -> Result<i32, Failure> {
        let node = parse_dot(node)?;
        self.in_tree(handle, |tree| {
            let mut siblings = tree.children(tree.parent(node)).iter();
            let index = siblings.position(|&sibling| sibling == node);
            index
                .and_then(|index| i32::try_from(index).ok())
                .unwrap_or(-1)
        })
    }

    /// A counter that changes whenever nodes may have moved without being listed in a change event.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = treeReshuffles)]
    pub fn tree_reshuffles(&self, handle: Handle) -> Result<u32, Failure> {
        self.in_tree(handle, |tree| tree.rebuild_count())
    }

    /// The ID of a node's parent: `null` for a root node, and `undefined` for an unknown or malformed ID.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = treeParent)]
    pub fn tree_parent(&self, handle: Handle, node: &str) -> Result<JsValue, Failure> {
        let Ok(node) = parse_dot(node) else {
            return Ok(JsValue::UNDEFINED);
        };
        self.in_tree(handle, |tree| match tree.parent(node) {
            Some(parent) => format_dot(parent).into(),
            None if tree.has(node) => JsValue::NULL,
            None => JsValue::UNDEFINED,
        })
    }

    /// The handle of a node's data.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = treeData)]
    pub fn tree_data(&self, handle: Handle, node: &str) -> Result<Handle, Failure> {
        let mut handles = self.document().handles.borrow_mut();
        let path = handles
            .path_of(handle, Kind::Tree)?
            .element(parse_dot(node)?, Kind::Map);
        Ok(handles.of(&path))
    }
}

impl RawDocument {
    fn in_tree<T>(
        &self,
        handle: Handle,
        read: impl FnOnce(TreeRef<'_>) -> T,
    ) -> Result<T, Failure> {
        self.read(handle, Kind::Tree, |node| read(node.as_tree()))
    }
}
