//! Applies rich-text operations in the style of Quill deltas.

use std::ops::Range;

use super::edit::text::TextEdit;
use crate::container::{EMBED, EMBED_CHAR, Expand, TextBody};
use crate::model::{EditError, Marks, Value};
use crate::sequence::Unit;
use crate::sequence::content::extent;
use crate::state::check_key;
use crate::util::ordered::BTreeMap;

/// One operation of a Quill-style rich-text delta.
#[derive(Clone, PartialEq, Debug)]
pub enum DeltaOp {
    /// Skips this length of text and sets the given marks on it. Other marks are unchanged.
    Retain(usize, Marks),
    /// Inserts text with exactly these marks.
    Insert(String, Marks),
    /// Inserts an embed with exactly these marks.
    Embed(Value, Marks),
    /// Deletes this length of text.
    Delete(usize),
}

impl DeltaOp {
    fn marks(&self) -> Option<&Marks> {
        match self {
            Self::Retain(_, marks) | Self::Insert(_, marks) | Self::Embed(_, marks) => Some(marks),
            Self::Delete(_) => None,
        }
    }

    /// Returns the inserted text, if the operation is an insertion.
    fn inserted(&self) -> Option<&str> {
        match self {
            Self::Insert(text, _) => Some(text),
            Self::Embed(..) => Some(EMBED_CHAR),
            Self::Retain(..) | Self::Delete(_) => None,
        }
    }

    /// Returns the length of original text that the operation retains or deletes.
    fn consumed(&self) -> usize {
        match self {
            Self::Retain(len, _) | Self::Delete(len) => *len,
            Self::Insert(..) | Self::Embed(..) => 0,
        }
    }
}

/// An error from [`TextEdit::apply_delta`]. The text is unchanged.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[error("operation {op}: {error}")]
pub struct DeltaError {
    /// The index of the invalid operation.
    pub op: usize,
    /// The cause.
    #[source]
    pub error: EditError,
}

impl TextEdit<'_> {
    /// Applies operations atomically, starting at offset 0. Lengths are in `unit` and refer to the
    /// original text. New marks grow according to [`Expand::usual`].
    ///
    /// Each operation takes O(log n), plus a scan of the marks if it inserts or formats.
    ///
    /// ```
    /// # use driftwood_crdt::{DeltaOp, Doc, Marks, ReplicaId, Unit, Value};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let mut edit = doc.edit(0);
    /// let bold = Marks::from([("bold".to_owned(), Value::Bool(true))]);
    /// let mut body = edit.text("body");
    /// body.insert(0, "Hello world")?;
    /// body.apply_delta(
    ///     Unit::Chars,
    ///     &[
    ///         DeltaOp::Retain(6, Marks::new()),
    ///         DeltaOp::Insert("new ".to_owned(), bold),
    ///         DeltaOp::Delete(5),
    ///     ],
    /// )?;
    /// drop(edit);
    /// let segments = doc.text("body").segments();
    /// assert_eq!(segments[1].text, "new ");
    /// assert_eq!(segments[1].marks["bold"], Value::Bool(true));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If an operation is out of bounds, splits a character, or has an invalid mark or embed. The
    /// text is then unchanged.
    pub fn apply_delta(&mut self, unit: Unit, ops: &[DeltaOp]) -> Result<(), DeltaError> {
        let mut at = 0;
        for (op, step) in ops.iter().enumerate() {
            let checked = check(self.body(), unit, at, step);
            at = checked.map_err(|error| DeltaError { op, error })?;
        }
        let (mut at, mut op) = (0, 0);
        while let Some(step) = ops.get(op) {
            let inserts = ops[op..]
                .iter()
                .take_while(|step| step.inserted().is_some());
            let inserts = &ops[op..op + inserts.count()];
            let done = match step {
                DeltaOp::Retain(len, marks) => self.retain(unit, at..at + len, marks),
                DeltaOp::Delete(len) => self.replace_in(unit, at..at + len, "").map(|()| at),
                DeltaOp::Insert(..) | DeltaOp::Embed(..) => self.insert_all(unit, at, inserts),
            };
            at = done.map_err(|error| DeltaError { op, error })?;
            op += inserts.len().max(1);
        }
        Ok(())
    }

    /// Sets these marks on a range and returns the range's end.
    fn retain(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        marks: &Marks,
    ) -> Result<usize, EditError> {
        for (name, value) in marks {
            self.set_mark(unit, range.clone(), name, value)?;
        }
        Ok(range.end)
    }

    /// Applies consecutive insertions and returns their end offset. All text is inserted before any is
    /// formatted, so that each mark's end is anchored to the character that follows it.
    fn insert_all(&mut self, unit: Unit, at: usize, ops: &[DeltaOp]) -> Result<usize, EditError> {
        let text: String = ops.iter().filter_map(DeltaOp::inserted).collect();
        self.replace_in(unit, at..at, &text)?;
        if text.is_empty() {
            return Ok(at);
        }
        // All newly inserted characters inherit the same marks, so checking the first one is enough.
        let inherited = self.marks_at(unit, at)?;
        let (mut end, nothing) = (at, Marks::new());
        // For each mark name: the start offset and value of the current range in which the requested value differs
        // from the inherited one.
        let mut open: BTreeMap<&str, (usize, &Value)> = BTreeMap::new();
        let mut changes = Vec::new();
        for op in ops {
            let start = end;
            end += extent(op.inserted().unwrap_or_default()).get(unit);
            if start == end {
                continue;
            }
            if let DeltaOp::Embed(value, _) = op {
                self.hold(unit, start, value.clone())?;
            }
            let marks = op.marks().unwrap_or(&nothing);
            open.retain(|&name, &mut (from, value)| {
                let is_continuation = says(marks, name) == value;
                if !is_continuation {
                    changes.push((from..start, name, value));
                }
                is_continuation
            });
            for name in inherited.keys().chain(marks.keys()) {
                let value = says(marks, name);
                if value != says(&inherited, name) {
                    open.entry(name).or_insert((start, value));
                }
            }
        }
        changes.extend(
            open.into_iter()
                .map(|(name, (from, value))| (from..end, name, value)),
        );
        for (range, name, value) in changes {
            self.set_mark(unit, range, name, value)?;
        }
        Ok(end)
    }

    fn set_mark(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        name: &str,
        value: &Value,
    ) -> Result<(), EditError> {
        self.mark(unit, range, name, value.clone(), Expand::usual(name))
    }
}

/// Returns the value of the mark `name`, or [`Value::Null`] if it is absent.
fn says<'a>(marks: &'a Marks, name: &str) -> &'a Value {
    marks.get(name).unwrap_or(&Value::Null)
}

/// Validates an operation that starts at offset `at` of the original text. Returns the next operation's offset.
fn check(text: &TextBody, unit: Unit, at: usize, op: &DeltaOp) -> Result<usize, EditError> {
    let end = at.saturating_add(op.consumed());
    text.chars.resolve(unit, end)?;
    for (name, value) in op.marks().into_iter().flatten() {
        if name == EMBED {
            return Err(EditError::BadMark);
        }
        check_key(name)?;
        value.check()?;
    }
    if let DeltaOp::Embed(value, _) = op {
        value.check()?;
    }
    Ok(end)
}
