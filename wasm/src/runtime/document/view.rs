//! The stored view: a plain value that `driftwood-sync/preview` reads before this module has loaded.
//!
//! The row quotes the document's revision marker, so the next write of any tab invalidates it. `ts/view.ts` computes the value.

use driftwood_client_core::driver::io::Content as _;
use driftwood_sync::deletion;
use js_sys::Array;
use wasm_bindgen::JsValue;

use crate::platform::host;
use crate::runtime::document::Document;
use crate::storage::layout::Key;

impl Document {
    /// The revision marker that a view would quote now, unless the document is not stored.
    pub(crate) fn revision(&self) -> Option<String> {
        self.commit();
        let stored = self.stored.borrow();
        (self.persistent.get() && self.has_metadata()).then(|| stored.revision.clone())
    }

    /// Writes the view, or deletes it if `value` is `undefined` or the document is deleted. The transaction begins at once, after the queued records, so a
    /// closing page completes it and a later erasure deletes its result. A failure only costs the next visit its preview.
    pub(crate) fn store_view(&self, value: &JsValue) {
        let store = self.client.store();
        let Some(store) = store.filter(|it| it.failure().is_none()) else {
            return;
        };
        store.commit_now();
        let stored = self.stored.borrow();
        let key = Key::View(self.name.clone()).to_js(self.owner.borrow().as_deref());
        let row = Array::of2(&stored.revision.as_str().into(), value);
        let is_deleted = deletion::is_deleted(self.doc.borrow().version());
        let row = (!value.is_undefined() && !is_deleted).then(|| row.into());
        let queued = store
            .database()
            .write_fenced(&[(key, row)], &[], Some(&store.fence()));
        if let Ok(queued) = queued {
            host::spawn(async move { _ = queued.complete().await });
        }
    }
}
