//! Methods that return the content of containers as snapshots.

use driftwood_crdt::{ItemRef, Key, Kind, NodeRef, Segment};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;
use crate::runtime::document::snapshot::{self, Snapshot, Tag};

#[wasm_bindgen]
impl RawDocument {
    /// Writes a container's snapshot to the shared buffer and returns its length in bytes.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn snapshot(&self, handle: Handle) -> Result<usize, Failure> {
        self.write_result(handle, |snapshot, node, kind| {
            snapshot.handles.take_snapshot(handle);
            snapshot.container(node, kind, Some(handle));
        })
    }

    /// As [`Self::snapshot`], for a map entry or the data of a tree node.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = snapshotAt)]
    pub fn snapshot_at(&self, handle: Handle, key: &str) -> Result<usize, Failure> {
        self.write_result(handle, |snapshot, node, kind| {
            let of_tree =
                (kind == Kind::Tree).then(|| crate::platform::convert::parse_dot(key).ok());
            let (item, key) = match of_tree.flatten() {
                Some(dot) => {
                    let data = node.as_tree().data(dot).into();
                    (Some(ItemRef::Container(data, Kind::Map)), Key::from(dot))
                }
                None => (node.as_map().item(key), key.into()),
            };
            match item {
                Some(item) => snapshot.item(item, &|| Some((handle, key.clone()))),
                None => snapshot.word(Tag::Nothing, 0),
            }
        })
    }

    /// As [`Self::snapshot`], for a list element.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = snapshotIn)]
    pub fn snapshot_in(&self, handle: Handle, index: usize) -> Result<usize, Failure> {
        self.write_result(handle, |snapshot, node, _| {
            let list = node.as_list();
            match list.item(index) {
                Some(item) => snapshot.item(item, &|| Some((handle, list.id(index)?.into()))),
                None => snapshot.word(Tag::Nothing, 0),
            }
        })
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// Whether a nested container is visible in its parent.
    #[wasm_bindgen(js_name = isInParent)]
    pub fn is_in_parent(&self, handle: Handle) -> bool {
        let handles = self.0.handles.borrow();
        let (Ok(path), Ok(parent)) = (handles.path(handle), handles.parent(handle)) else {
            return false;
        };
        let (Ok(around), Some(step)) = (handles.path(parent), path.segments().last()) else {
            return false;
        };
        let doc = self.0.doc.borrow();
        let node = doc.at(around);
        let item = match (&step.key, around.kind()) {
            (Key::Name(name), _) => node.as_map().item(name),
            (Key::Element(dot), Kind::Tree) => return node.as_tree().has(*dot),
            (Key::Element(dot), _) => {
                let list = node.as_list();
                list.index_of(*dot).and_then(|index| list.item(index))
            }
        };
        matches!(item, Some(ItemRef::Container(_, kind)) if kind == step.kind)
    }
}

impl RawDocument {
    /// Whether this container is visible in its parent, and the TypeScript wrapper may have cached a snapshot that includes it.
    pub(crate) fn is_in_snapshot(&self, handle: Handle) -> bool {
        let handles = self.0.handles.borrow();
        let around = handles.parent(handle).and_then(|it| handles.path(it));
        around.is_ok_and(|it| handles.is_taken(it)) && self.is_in_parent(handle)
    }

    /// Writes the segments of a text to the shared buffer.
    pub(crate) fn write_segments(
        &self,
        handle: Handle,
        segments: &[Segment],
    ) -> Result<usize, Failure> {
        self.write_result(handle, |snapshot, _, _| {
            snapshot.word(Tag::List, 2 * segments.len());
            for segment in segments {
                snapshot.segment(segment);
            }
        })
    }

    fn write_result(
        &self,
        handle: Handle,
        put: impl FnOnce(&mut Snapshot<'_>, NodeRef<'_>, Kind),
    ) -> Result<usize, Failure> {
        let doc = self.0.doc.borrow();
        let mut handles = self.0.handles.borrow_mut();
        let path = handles.path(handle)?;
        let (node, kind) = (doc.at(path), path.kind());
        Ok(snapshot::write(&mut handles, |snapshot| {
            put(snapshot, node, kind);
        }))
    }
}
