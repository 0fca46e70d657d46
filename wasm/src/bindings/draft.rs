//! Drafts: deterministic edits that are made on a copy of the document, and then merged whole or dropped.
//!
//! A draft is like a seed, but starts from the document's content. `driftwood-sync/yjs` derives the replica ID from the edit, so
//! replicas that make the same edit write the same dots.

use driftwood_client_core::code;
use driftwood_crdt::{Delta, ReplicaId, VersionVector};
use js_sys::{Array, Function};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;

#[wasm_bindgen]
impl RawDocument {
    /// Runs `fill` on a copy, and returns the canonical bytes of its edit without the dependencies. The document is unchanged.
    ///
    /// # Errors
    /// `INTERNAL` if `fill` throws.
    #[wasm_bindgen(js_name = previewDraft)]
    pub fn preview_draft(&self, high: u32, low: u32, fill: &Function) -> Result<Vec<u8>, Failure> {
        let mut delta = self.draft(high, low, fill)?;
        delta.set_dependencies(&VersionVector::new());
        Ok(delta.canonical())
    }

    /// Runs `fill` on a copy, merges its edit, and returns the changes.
    ///
    /// # Errors
    /// `INTERNAL` if `fill` throws, or the error of the merge. The document is then unchanged.
    #[wasm_bindgen(js_name = applyDraft)]
    pub fn apply_draft(&self, high: u32, low: u32, fill: &Function) -> Result<Array, Failure> {
        let delta = self.draft(high, low, fill)?;
        let document = self.document();
        let changes = document.doc.borrow_mut().merge(&delta)?;
        document.submit(&delta);
        Ok(document.changes_to_js(&changes))
    }
}

impl RawDocument {
    /// Returns the edit that `fill` makes at time 0, under the replica ID with these halves.
    fn draft(&self, high: u32, low: u32, fill: &Function) -> Result<Delta, Failure> {
        let document = self.document();
        document.commit_or_hold();
        let mut copy = document.doc.borrow().clone();
        let replica = ReplicaId::new(u64::from(high) << 32 | u64::from(low));
        let _nothing_uncommitted = copy.set_replica(replica);
        let original = document.doc.replace(copy);
        let was_seeding = document.seeding.replace(true);
        let filled = fill.call0(&JsValue::UNDEFINED);
        document.seeding.set(was_seeding);
        let mut copy = document.doc.replace(original);
        filled.map_err(|error| Failure::thrown(code::INTERNAL, &error))?;
        let mut delta = copy.edit(0).commit();
        delta.set_dependencies(document.doc.borrow().version());
        Ok(delta)
    }
}
