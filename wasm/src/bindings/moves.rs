//! The identity and ancestry of a text's characters, with which a page follows moved lines.
//!
//! Dots are strings such as `00000000000000ff:7`, and offsets are in UTF-16 code units.

use driftwood_crdt::{Dot, DotRun, Kind, NodeEdit, Side, TextEdit, VersionVector};
use js_sys::{Array, JsString};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert::{self, format_dot, parse_dot};
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

/// Appends a run to a list of runs in the syntax of a link.
fn push_run(runs: &mut String, DotRun { start, len }: DotRun) {
    for part in [&format_dot(start), "+", &len.to_string(), ","] {
        runs.push_str(part);
    }
}

fn push_anchor(flat: &Array, (dot, side): (Dot, Side)) {
    flat.push(&format_dot(dot).into());
    flat.push(&(side == Side::Right).into());
}

#[wasm_bindgen]
impl RawDocument {
    /// The dots of a range.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`.
    #[wasm_bindgen(js_name = textRuns)]
    pub fn text_runs(&self, handle: Handle, start: usize, end: usize) -> Result<String, Failure> {
        let mut runs = String::new();
        let found = self.read(handle, Kind::Text, |node| {
            node.as_text().dot_runs(start..end)
        })?;
        for run in found? {
            push_run(&mut runs, run);
        }
        Ok(runs)
    }

    /// The dots of the tombstones at an offset.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`.
    #[wasm_bindgen(js_name = textGap)]
    pub fn text_gap(&self, handle: Handle, offset: usize) -> Result<String, Failure> {
        let mut runs = String::new();
        for run in self.read(handle, Kind::Text, |node| node.as_text().gap_runs(offset))?? {
            push_run(&mut runs, run);
        }
        Ok(runs)
    }

    /// A [`driftwood_crdt::Lineage`] as `[offset, is alive, first, parent?, is right?]`. It is empty for an unknown dot.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = textLineage)]
    pub fn text_lineage(&self, handle: Handle, dot: &str) -> Result<Array, Failure> {
        let (dot, flat) = (parse_dot(dot)?, Array::new());
        if let Some(it) = self.read(handle, Kind::Text, |node| node.as_text().lineage(dot))? {
            flat.push(&(it.offset as f64).into());
            flat.push(&it.is_alive.into());
            flat.push(&(it.first as f64).into());
            if let Some(parent) = it.parent {
                push_anchor(&flat, parent);
            }
        }
        Ok(flat)
    }

    /// The marks that are anchored to a tombstone in or beside a range, as `[name, value, start, is right, end, is right]*`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`.
    #[wasm_bindgen(js_name = textGapMarks)]
    pub fn text_gap_marks(
        &self,
        handle: Handle,
        start: usize,
        end: usize,
    ) -> Result<Array, Failure> {
        self.read(handle, Kind::Text, |node| {
            let flat = Array::new();
            for mark in node.as_text().gap_marks(start..end)? {
                flat.push(&mark.name.into());
                flat.push(&convert::to_js(mark.value));
                for anchor in mark.anchors {
                    push_anchor(&flat, anchor);
                }
            }
            Ok(flat)
        })?
    }

    /// Sets a mark from an offset up to and including the character or tombstone `last`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = textMarkThrough)]
    pub fn text_mark_through(
        &self,
        handle: Handle,
        start: usize,
        last: &str,
        name: &JsString,
        value: &JsValue,
    ) -> Result<f64, Failure> {
        let (name, value) = (convert::string(name)?, convert::value(value)?);
        let last = parse_dot(last)?;
        let edit =
            |node: NodeEdit<'_>| TextEdit::from(node).mark_through(start, last, &name, value);
        self.write(handle, Kind::Text, edit)
    }

    /// The elements that an undo has restored since a version. Each old run is followed by its new run.
    ///
    /// # Errors
    /// `BAD_BYTES`.
    #[wasm_bindgen(js_name = restoredSince)]
    pub fn restored_since(&self, version: &[u8]) -> Result<String, Failure> {
        let (since, mut runs) = (VersionVector::decode(version)?, String::new());
        for (old, start) in self.document().doc.borrow().restored_since(&since) {
            push_run(&mut runs, old);
            push_run(&mut runs, DotRun { start, ..old });
        }
        Ok(runs)
    }
}
