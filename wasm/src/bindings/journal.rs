//! Journal methods: named versions, past states and revert.

use driftwood_client_core::journal;
use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::document::snapshot::write_document;

#[wasm_bindgen]
impl RawDocument {
    /// Enables the journal. The promise rejects with `FORMAT_TOO_NEW`, `STORAGE_UNAVAILABLE` or `STORAGE_FAILED`.
    #[wasm_bindgen(js_name = journalOpen)]
    pub fn journal_open(&self) -> Promise {
        let document = self.shared();
        host::promise(async move {
            document.open_journal().await?;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Names the current version and returns it, encoded.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `LIMIT_KEY`.
    #[wasm_bindgen(js_name = journalName)]
    pub fn journal_name(&self, label: &str) -> Result<Vec<u8>, Failure> {
        let document = self.document();
        let version = document.with_journal(|journal| journal.version().encode())?;
        document.change_journal(Some(label), &version)?;
        Ok(version)
    }

    /// The named versions, in the order in which they were named.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = journalNames)]
    pub fn named_versions(&self) -> Result<Array, Failure> {
        #[derive(serde::Serialize)]
        struct NamedVersion<'a> {
            label: &'a str,
            #[serde(with = "serde_wasm_bindgen::preserve")]
            version: JsValue,
            time: f64,
        }
        self.document().with_journal(|journal| {
            let names = Array::new();
            for named in journal.names() {
                names.push(&convert::serialize(&NamedVersion {
                    label: &named.label,
                    version: js_sys::Uint8Array::from(&*named.version.encode()).into(),
                    time: named.minute.millis() as f64,
                }));
            }
            names
        })
    }

    /// Writes the document's content at a recorded version to the shared buffer, and returns its length in bytes.
    ///
    /// # Errors
    /// `BAD_BYTES`, `NOT_RECORDED`, `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = journalAt)]
    pub fn journal_snapshot(&self, version: &[u8]) -> Result<usize, Failure> {
        Ok(write_document(&self.document().past(version)?))
    }

    /// Drops the history before a version.
    ///
    /// # Errors
    /// `BAD_BYTES`, `INVALID_ARGUMENT`, `STORE_CORRUPT`.
    #[wasm_bindgen(js_name = journalForget)]
    pub fn journal_forget(&self, before: &[u8]) -> Result<(), Failure> {
        self.document().change_journal(None, before)
    }

    /// Restores the content of a recorded version with a new edit. Returns the changes.
    ///
    /// # Errors
    /// `BAD_BYTES`, `NOT_RECORDED`, `INVALID_ARGUMENT`, `LIMIT_COUNTER`. The document is then unchanged.
    pub fn revert(&self, version: &[u8]) -> Result<Array, Failure> {
        let document = self.document();
        let past = document.past(version)?;
        document.before_edit();
        let (delta, changes) =
            journal::revert(&mut document.doc.borrow_mut(), &past, host::now_ms())?;
        document.submit(&delta);
        Ok(document.changes_to_js(&changes))
    }
}
