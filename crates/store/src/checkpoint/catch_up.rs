//! Catch-up deltas, which spare a reader that is slightly behind a checkpoint from downloading its whole state.
//!
//! Each catch-up delta summarizes one *span* of the merged log. Spans are contiguous, and the last one ends at the
//! state. The newest are stored with the state, up to a quarter of its size:
//!
//! ```text
//! checkpoint = state | 0x3f ‖ varint n ‖ n × (new version entries ‖ bytes delta) ‖ state
//! ```

use std::collections::VecDeque;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, Delta, Doc, VersionVector};
use driftwood_sync::deletion::removes_stored_content;

/// Marks a checkpoint with catch-up deltas. No delta begins with this byte.
const CATCH_UP_TAG: u8 = 0x3f;

/// The maximum number of log records that one catch-up delta summarizes.
const SPAN_RECORDS: usize = 128;

/// A catch-up delta summarizes no further log records once their total size reaches this many bytes.
const SPAN_BYTES: usize = 16 << 10;

/// A checkpoint's catch-up deltas may take at most `1 / SHARE` of the size of its full state.
const SHARE: usize = 4;

/// The maximum total size of a checkpoint's catch-up deltas.
const BYTES_MAX: usize = 4 << 20;

/// The maximum number of catch-up deltas in a checkpoint.
const COUNT_MAX: usize = 1024;

/// A log record, split into its catch-up deltas, if any, and its main delta.
pub(crate) struct CatchUp<'a> {
    /// The catch-up deltas, oldest first, each with the version vector entries that it advances.
    spans: Vec<(VersionVector, &'a [u8])>,
    /// The state of a checkpoint, or the whole record if it has no catch-up deltas.
    pub(crate) delta: &'a [u8],
}

impl<'a> CatchUp<'a> {
    /// Parses a log record. Malformed bytes are treated as a plain delta, so that merging them reports the error.
    pub(crate) fn read(bytes: &'a [u8]) -> Self {
        let catch_up = bytes.strip_prefix(&[CATCH_UP_TAG]);
        let catch_up = catch_up.and_then(|rest| Self::read_parts(&mut Reader::new(rest)).ok());
        catch_up.unwrap_or(Self {
            spans: Vec::new(),
            delta: bytes,
        })
    }

    fn read_parts(input: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let spans = input.many(COUNT_MAX, "too many bridges", 2, |input, _| {
            Ok((VersionVector::read(input)?, input.bytes()?))
        })?;
        let delta = input.raw(input.remaining())?;
        Ok(Self { spans, delta })
    }

    /// The catch-up deltas that bring a reader from version `held` to the checkpoint's state; `None` if `held` is
    /// too old for them.
    pub(crate) fn from(&self, held: &VersionVector) -> Option<Vec<&'a [u8]>> {
        let range = self.spans.iter().filter(|(to, _)| !held.includes(to));
        let range: Vec<&[u8]> = range.map(|&(_, delta)| delta).collect();
        let (from, _) = Delta::span(range.first()?).ok()?;
        held.includes(&from).then_some(range)
    }
}

/// Builds catch-up deltas while a log is merged.
#[derive(Default)]
pub(crate) struct Builder {
    spans: VecDeque<(VersionVector, Vec<u8>)>,
    bytes: usize,
    /// The version at which the next catch-up delta starts. The next two fields count the records and bytes merged since then.
    start: VersionVector,
    stretch_records: usize,
    stretch_bytes: usize,
}

impl Builder {
    /// Accounts for a record that has just been merged into `doc`.
    pub(crate) fn note(&mut self, doc: &Doc, record: &CatchUp<'_>) {
        if self.start.is_empty() {
            // The log's first record needs no catch-up delta. It is either a checkpoint or a delta that only a reader
            // with an empty document lacks. If it is a checkpoint, keep its catch-up deltas.
            for (to, delta) in &record.spans {
                self.push(to.clone(), delta.to_vec());
            }
            self.start = doc.version().clone();
            return;
        }
        if removes_stored_content(record.delta) {
            self.clear();
        }
        self.stretch_records += 1;
        self.stretch_bytes += record.delta.len();
        if self.stretch_records >= SPAN_RECORDS || self.stretch_bytes >= SPAN_BYTES {
            self.end_span(doc);
        }
    }

    fn end_span(&mut self, doc: &Doc) {
        let start = std::mem::replace(&mut self.start, doc.version().clone());
        let is_long = self.stretch_bytes > BYTES_MAX;
        (self.stretch_records, self.stretch_bytes) = (0, 0);
        let to: VersionVector = doc.version().difference(&start).collect();
        if to.is_empty() {
            return;
        }
        if is_long || !doc.remembers_removals_since(&start) {
            // No catch-up delta can be built for these records. Drop the earlier ones too, because the sequence
            // must have no gaps.
            return self.clear();
        }
        self.push(to, doc.encode_since(&start));
        self.keep(BYTES_MAX);
    }

    fn push(&mut self, to: VersionVector, delta: Vec<u8>) {
        self.bytes += delta.len();
        self.spans.push_back((to, delta));
    }

    fn clear(&mut self) {
        self.keep(0);
    }

    /// Drops the oldest catch-up deltas until the rest fit in `bytes_max` and `COUNT_MAX`.
    fn keep(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max || self.spans.len() > COUNT_MAX {
            let (_, delta) = self
                .spans
                .pop_front()
                .expect("a limit is exceeded only if a delta is stored");
            self.bytes -= delta.len();
        }
    }

    /// Encodes the checkpoint.
    pub(crate) fn finish(mut self, doc: &Doc) -> Vec<u8> {
        let state = doc.encode_whole();
        self.end_span(doc);
        self.keep(state.len() / SHARE);
        if self.spans.is_empty() {
            return state;
        }
        let mut out = Writer::new();
        out.byte(CATCH_UP_TAG);
        out.varint(self.spans.len() as u64);
        for (to, delta) in &self.spans {
            to.write(&mut out);
            out.bytes(delta);
        }
        out.raw(&state);
        out.into_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If a valid delta could start with the tag, a client could craft one that the store parses as catch-up deltas.
    #[test]
    fn bytes_starting_with_the_catch_up_tag_do_not_decode_as_a_delta() {
        let error = Delta::decode(&[CATCH_UP_TAG, 0, 0, 0, 0, 0, 0]).expect_err("not a delta");
        assert_eq!((error.offset(), error.reason()), (1, "unknown format"));
    }
}
