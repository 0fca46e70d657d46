//! The methods that `driftwood-sync/history` needs.

use driftwood_client_core::code;
use driftwood_client_core::restore::Restore;
use driftwood_crdt::{Delta, Doc, Kind};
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

    /// Whether the document has all changes of an encoded state.
    #[wasm_bindgen(js_name = includesState)]
    pub fn includes_state(&self, state: &[u8]) -> bool {
        let includes = |(_, to)| self.document().doc.borrow().version().includes(&to);
        // `prepareRestore` reports malformed bytes.
        Delta::span(state).map_or(true, includes)
    }

    /// Prepares the edit that restores an encoded earlier state, in the containers `only` or else in all. Returns its delta for the
    /// relay, or `None` if nothing differs. The document is unchanged.
    ///
    /// # Errors
    /// `BAD_BYTES`, `DELETED`, `LIMIT_COUNTER`, `LIMIT_REPLICAS`.
    #[wasm_bindgen(js_name = prepareRestore)]
    pub fn prepare_restore(
        &self,
        state: &[u8],
        only: Vec<Handle>,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let document = self.document();
        memory::reserve_for(state.len());
        let mut past = Doc::new(document.replica());
        past.merge_encoded(state)
            .map_err(|error| Failure::new(code::BAD_BYTES, error.to_string()))?;
        let mut paths = Vec::new();
        for handle in only {
            paths.push(document.handles.borrow().path(handle)?.clone());
        }
        document.commit_or_hold();
        let (doc, random) = (document.doc.borrow(), host::random_u64());
        let restore = Restore::prepare((&doc, &past), &paths, random, host::now_ms())?;
        let delta = restore.as_ref().map(|it| it.delta().encode());
        document.restore.replace(restore);
        Ok(delta)
    }

    /// Whether the document has merged a restore that the prepared one has not seen.
    #[wasm_bindgen(js_name = isRestoreOvertaken)]
    pub fn is_restore_overtaken(&self) -> bool {
        let document = self.document();
        let (restore, doc) = (document.restore.borrow(), document.doc.borrow());
        restore
            .as_ref()
            .is_none_or(|it| it.is_overtaken(doc.version()))
    }

    /// Applies the prepared restore, or else drops it.
    ///
    /// # Errors
    /// If the document cannot merge it.
    #[wasm_bindgen(js_name = endRestore)]
    pub fn end_restore(&self, applies: bool) -> Result<(), Failure> {
        let document = self.document();
        if !applies {
            document.restore.take();
        }
        Ok(document.apply_restore()?)
    }
}
