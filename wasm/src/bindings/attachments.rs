//! The attachment references in documents, and the meaning of the relay's HTTP statuses.

#![allow(clippy::cast_sign_loss, reason = "times are not negative")]

use driftwood_client_core::attachments::{Retry, keyed_references, references};
use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::Doc;
use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::document::{RawDocument, document_name};
use crate::bindings::workspace::RawWorkspace;
use crate::platform::host;

/// Returns the retry rule for an HTTP error status: -1 for none, 0 for backoff, or the milliseconds that the relay has asked for.
#[wasm_bindgen(js_name = retryRuleOf)]
pub fn retry_rule_of(status: u16, retry_after_s: f64) -> f64 {
    match Retry::of_response(status, retry_after_s as u32) {
        Retry::Never => -1.0,
        Retry::WithBackoff => 0.0,
        Retry::After(pause) => pause.as_millis() as u64 as f64,
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// Returns whether local changes have written hashes since the last [`RawTransfers::review`](super::transfers::RawTransfers::review). The first call starts that watch.
    /// `commits` includes the edits of the current task.
    #[wasm_bindgen(js_name = hasWrittenHashes)]
    pub fn has_written_hashes(&self, commits: bool) -> bool {
        self.0.written.borrow_mut().get_or_insert_default();
        if commits {
            self.0.commit();
        }
        self.0
            .written
            .borrow()
            .as_ref()
            .is_some_and(|it| !it.is_empty())
    }

    /// Returns whether merged changes have had hashes since the last call.
    #[wasm_bindgen(js_name = takeMergedHashes)]
    pub fn take_merged_hashes(&self) -> bool {
        self.0.has_merged_hashes.take()
    }

    /// Returns the attachment references in the content: a hash, a size and, if it has one, a key for each.
    pub fn references(&self) -> Array {
        reference_list(&self.0.doc.borrow())
    }
}

#[wasm_bindgen]
impl RawWorkspace {
    /// Resolves to the attachment references in a local copy, like [`RawDocument::references`].
    pub fn references(&self, name: String) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            let name = document_name(&name)?;
            Ok(workspace.read_with(&name, reference_list).await?.into())
        })
    }
}

fn reference_list(doc: &Doc) -> Array {
    let (all, keyed) = (Array::new(), keyed_references(doc));
    for (sha256, size) in &references(doc) {
        let fields = pair(sha256, *size);
        if let Some((_, key)) = keyed.get(sha256) {
            fields.push(&(&**key).into());
        }
        all.push(&fields);
    }
    all
}

pub(super) fn pair(sha256: &str, size: u64) -> Array {
    Array::of2(&sha256.into(), &(size as f64).into())
}
