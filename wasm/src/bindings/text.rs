//! Texts. Offsets are in UTF-16 code units.

use driftwood_crdt::{DeltaOp, Expand, Kind, Marks, NodeEdit, TextEdit, Unit, Value};
use js_sys::{Array, JsString};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::shared_buffer;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// Replaces `count` code units at `at` with `text`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = textReplace)]
    pub fn text_replace(
        &self,
        handle: Handle,
        at: usize,
        count: usize,
        text: &str,
    ) -> Result<f64, Failure> {
        let range = at..at.saturating_add(count);
        self.0.edit_inline(handle, Some(Kind::Text), |edits, path| {
            Ok(TextEdit::from(edits.at(path)).replace_utf16(range, text)?)
        })
    }

    /// As [`Self::text_replace`], for `len` code units in the shared buffer. Returns -1 on failure; the caller repeats
    /// the edit with `text_replace` to get the error.
    #[wasm_bindgen(js_name = textReplaceShort)]
    pub fn text_replace_short(&self, handle: Handle, at: usize, count: usize, len: usize) -> f64 {
        let replaced =
            shared_buffer::with_str(len, |text| self.text_replace(handle, at, count, text));
        match replaced {
            Some(Ok(mark)) => mark,
            _ => -1.0,
        }
    }

    /// Sets a mark on a range, or removes it if `value` is `null`. `expand` is 0 none, 1 before, 2 after or 3 both. Its
    /// default depends on the mark's name.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = textMark)]
    pub fn text_mark(
        &self,
        handle: Handle,
        start: usize,
        end: usize,
        name: &JsString,
        value: &JsValue,
        expand: Option<u8>,
    ) -> Result<f64, Failure> {
        let (name, value) = (convert::string(name)?, convert::value(value)?);
        let expand = match expand {
            None => Expand::usual(&name),
            Some(0) => Expand::None,
            Some(1) => Expand::Before,
            Some(2) => Expand::After,
            Some(_) => Expand::Both,
        };
        let edit = |node: NodeEdit<'_>| {
            TextEdit::from(node).mark(Unit::Utf16, start..end, &name, value, expand)
        };
        self.write(handle, Kind::Text, edit)
    }

    /// Inserts an embed.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = textEmbed)]
    pub fn text_embed(&self, handle: Handle, at: usize, value: &JsValue) -> Result<f64, Failure> {
        let value = convert::value(value)?;
        let edit = |node: NodeEdit<'_>| TextEdit::from(node).embed(Unit::Utf16, at, value);
        self.write(handle, Kind::Text, edit)
    }

    /// Applies a rich-text delta, given as a flat array `[kind, operand, attributes or undefined]*`. The kinds are 0
    /// retain, 1 insert a string, 2 insert an embed and 3 delete.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = textApplyDelta)]
    pub fn text_apply_delta(&self, handle: Handle, flat: &Array) -> Result<f64, Failure> {
        let mut converter = convert::Converter::new();
        let ops: Result<Vec<_>, _> = (0..flat.length() / 3)
            .map(|op| {
                let part = |offset| flat.get(3 * op + offset);
                let read = delta_op(&mut converter, &part(0), &part(1), &part(2));
                read.map_err(|failure| failure.of_operation(op as usize))
            })
            .collect();
        let ops = ops?;
        let edit = |node: NodeEdit<'_>| TextEdit::from(node).apply_delta(Unit::Utf16, &ops);
        self.write(handle, Kind::Text, edit)
    }

    /// Writes the text, or the range `start..end`, to the shared buffer as a snapshot of `[insert, attributes]*`.
    /// Returns its length in bytes.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `OUT_OF_RANGE`, `SPLIT_SURROGATE`.
    #[wasm_bindgen(js_name = textDelta)]
    pub fn text_delta(
        &self,
        handle: Handle,
        start: usize,
        end: Option<usize>,
    ) -> Result<usize, Failure> {
        self.0.handles.borrow_mut().take_snapshot(handle);
        let segments = self.read(handle, Kind::Text, |node| {
            let text = node.as_text();
            end.map_or_else(
                || Ok(text.segments()),
                |end| text.segments_in(Unit::Utf16, start..end),
            )
        })??;
        self.write_segments(handle, &segments)
    }

    /// The whole text.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = textString)]
    pub fn text_string(&self, handle: Handle) -> Result<String, Failure> {
        self.0.handles.borrow_mut().take_snapshot(handle);
        self.read(handle, Kind::Text, |node| node.as_text().to_string())
    }

    /// The length in UTF-16 code units.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = textLength)]
    pub fn text_length(&self, handle: Handle) -> Result<usize, Failure> {
        self.read(handle, Kind::Text, |node| node.as_text().len_utf16())
    }
}

#[allow(
    clippy::cast_sign_loss,
    reason = "the TypeScript wrapper rejects negative values"
)]
fn delta_op(
    converter: &mut convert::Converter,
    kind: &JsValue,
    what: &JsValue,
    attributes: &JsValue,
) -> Result<DeltaOp, Failure> {
    let marks = |converter: &mut convert::Converter| -> Result<Marks, Failure> {
        if attributes.is_undefined() {
            return Ok(Marks::new());
        }
        match converter.properties(attributes)? {
            Value::Map(marks) => Ok(marks.into_iter().collect()),
            _ => Err(Failure::argument("attributes must be an object")),
        }
    };
    let count = || what.as_f64().unwrap_or_default() as usize;
    Ok(match kind.as_f64().unwrap_or_default() as u8 {
        0 => DeltaOp::Retain(count(), marks(converter)?),
        1 => DeltaOp::Insert(convert::string(what.unchecked_ref())?, marks(converter)?),
        2 => DeltaOp::Embed(converter.value(what)?, marks(converter)?),
        _ => DeltaOp::Delete(count()),
    })
}
