//! The stored view: a plain value that `driftwood-sync/preview` reads before this module has loaded.
//!
//! The row quotes the document's version, so the next stored change of any tab invalidates it. `ts/view.ts` computes the value.

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::storage::changes::Rewrite;
use driftwood_client_core::storage::layout::VIEWS;
use driftwood_sync::deletion;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::JsValue;

use crate::platform::host;
use crate::runtime::document::Document;
use crate::storage::rows::value_from_js;

impl Document {
    /// A text that changes when the view must be stored again, unless the document is not stored.
    pub(crate) fn revision(&self) -> Option<String> {
        self.commit();
        // Storing the whole document again deletes the view.
        let revision = || self.version().digest() ^ self.stored.borrow().whole_at;
        (self.is_persistent() && self.has_metadata()).then(|| revision().to_string())
    }

    /// Writes the view, or deletes it if `value` is `undefined` or the document is deleted. The transaction begins at once, after the queued records, so a
    /// closing page completes it and a later erasure deletes its result. A failure only costs the next visit its preview.
    pub(crate) fn store_view(&self, value: &JsValue) {
        let store = self.client.store();
        let Some(store) = store.filter(|it| it.failure().is_none()) else {
            return;
        };
        let version = self.version().clone();
        let row = Array::of2(&Uint8Array::from(&*version.encode()), value);
        let has_view = !value.is_undefined() && !deletion::is_deleted(&version);
        let written = store.write_best_effort(&self.name, Rewrite::Later, |changes| {
            changes.set_row(VIEWS, has_view.then(|| value_from_js(row.into())));
        });
        host::spawn(async move { _ = written.await });
    }
}
