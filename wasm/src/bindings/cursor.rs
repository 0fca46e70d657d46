//! Cursors in texts and lists, and text authorship.

use driftwood_crdt::{Cursor, Kind, Side, Unit};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

fn side(right: bool) -> Side {
    if right { Side::Right } else { Side::Left }
}

#[wasm_bindgen]
impl RawDocument {
    /// An encoded cursor that is anchored to the character left or right of an offset.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`.
    #[wasm_bindgen(js_name = textCursor)]
    pub fn text_cursor(&self, handle: Handle, at: usize, right: bool) -> Result<Vec<u8>, Failure> {
        let cursor = self.read(handle, Kind::Text, |node| {
            node.as_text().cursor(Unit::Utf16, at, side(right))
        })?;
        Ok(cursor?.encode())
    }

    /// The current offset of a text cursor.
    ///
    /// # Errors
    /// `BAD_BYTES`.
    #[wasm_bindgen(js_name = textResolve)]
    pub fn text_resolve(&self, handle: Handle, cursor: &[u8]) -> Result<usize, Failure> {
        let cursor = self.0.doc.borrow().follow_cursor(Cursor::decode(cursor)?);
        self.read(handle, Kind::Text, |node| {
            node.as_text().resolve(&cursor).utf16
        })
    }

    /// An encoded cursor that is anchored to the element left or right of an index.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`.
    #[wasm_bindgen(js_name = listCursor)]
    pub fn list_cursor(&self, handle: Handle, at: usize, right: bool) -> Result<Vec<u8>, Failure> {
        let cursor = self.read(handle, Kind::List, |node| {
            node.as_list().cursor(at, side(right))
        })?;
        Ok(cursor?.encode())
    }

    /// The current index of a list cursor.
    ///
    /// # Errors
    /// `BAD_BYTES`.
    #[wasm_bindgen(js_name = listResolve)]
    pub fn list_resolve(&self, handle: Handle, cursor: &[u8]) -> Result<usize, Failure> {
        let cursor = Cursor::decode(cursor)?;
        self.read(handle, Kind::List, |node| node.as_list().resolve(&cursor))
    }

    /// The authors of a range; see `Blame` in `ts/text-types.ts`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`.
    #[wasm_bindgen(js_name = textBlame)]
    pub fn blame(&self, handle: Handle, start: usize, end: usize) -> Result<Array, Failure> {
        #[derive(serde::Serialize)]
        struct Blame {
            start: f64,
            end: f64,
            replica: String,
            time: f64,
        }
        let parts = self.read(handle, Kind::Text, |node| {
            node.as_text().blame(Unit::Utf16, start..end)
        })?;
        let parts = parts?.into_iter().map(|part| Blame {
            start: part.start.utf16 as f64,
            end: part.end.utf16 as f64,
            replica: part.replica.to_string(),
            time: part.minute.millis() as f64,
        });
        Ok(parts
            .map(|part| crate::platform::convert::serialize(&part))
            .collect())
    }
}
