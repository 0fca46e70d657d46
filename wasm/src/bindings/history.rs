//! The methods that `driftwood-sync/history` needs.

use driftwood_crdt::{Doc, Kind};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::platform::{host, memory};
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// The visible runs of a text, as a flat array of `UTF-16 length, replica, first sequence number, characters, ms` groups.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = textDots)]
    pub fn text_dots(&self, handle: Handle) -> Result<Array, Failure> {
        let runs = Array::new();
        self.read(handle, Kind::Text, |node| {
            node.as_text().for_each_run(&mut |dot, text, minute| {
                runs.push(&text.encode_utf16().count().into());
                runs.push(&dot.replica.to_string().into());
                for number in [dot.seq, text.chars().count() as u64, minute.millis()] {
                    runs.push(&(number as f64).into());
                }
            });
        })?;
        Ok(runs)
    }

    /// Restores the content of an encoded earlier state, with an edit that undo managers record. Returns the changes.
    ///
    /// # Errors
    /// `BAD_BYTES`, `LIMIT_COUNTER`, `LIMIT_REPLICAS`. The document is then unchanged.
    #[wasm_bindgen(js_name = revertTo)]
    pub fn revert_to(&self, state: &[u8]) -> Result<Array, Failure> {
        let document = self.document();
        memory::reserve_for(state.len());
        let mut past = Doc::new(document.replica());
        past.merge_encoded(state)
            .map_err(|error| Failure::new("BAD_BYTES", error.to_string()))?;
        document.commit();
        document.before_edit();
        let (now_ms, mut edits) = (host::now_ms(), Vec::new());
        {
            let mut doc = document.doc.borrow_mut();
            // A trial on a copy finds every error before the document changes.
            let copy = Doc::load(doc.replica(), &doc.save());
            let mut copy = copy.map_err(|error| Failure::new("BAD_BYTES", error.to_string()))?;
            copy.revert_to(&past, now_ms)?;
            let mut undo = document.undo.borrow_mut();
            undo.restore((&mut doc, &past), now_ms, &mut |delta, changes| {
                edits.push((delta, changes));
            })?;
        }
        let mut all = Array::new();
        for (delta, changes) in edits.iter().filter(|(delta, _)| !delta.is_empty()) {
            document.submit(delta);
            all = all.concat(&document.changes_to_js(changes));
        }
        Ok(all)
    }
}
