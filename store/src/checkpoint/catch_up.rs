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

/// Marks a checkpoint with catch-up deltas. No delta begins with this byte.
const CATCH_UP_TAG: u8 = 0x3f;

/// The maximum number of records in a span.
const SPAN_RECORDS: usize = 128;

/// A span also ends at this size.
const SPAN_BYTES: usize = 16 << 10;

/// Catch-up deltas take at most the state's size divided by this.
const SHARE: usize = 4;

/// The limit on their total size.
const BYTES_MAX: usize = 4 << 20;

/// The limit on their number.
const COUNT_MAX: usize = 1024;

/// A log record, split into its catch-up deltas, if any, and its main delta.
pub(crate) struct CatchUp<'a> {
    /// Each span's version entries and delta, oldest first.
    spans: Vec<(VersionVector, &'a [u8])>,
    /// The state of a checkpoint, or the whole record if it has no catch-up deltas.
    pub(crate) delta: &'a [u8],
}

impl<'a> CatchUp<'a> {
    /// Treats malformed bytes as a plain delta, so that the merge reports them.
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

    /// The deltas from `held` to the state, if the spans reach back that far.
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
    /// The version at which the open span starts. The next two fields count the records merged since.
    start: VersionVector,
    stretch_records: usize,
    stretch_bytes: usize,
}

impl Builder {
    /// Accounts for a record that has just been merged into `doc`.
    pub(crate) fn note(&mut self, doc: &Doc, record: &CatchUp<'_>) {
        if self.start.is_empty() {
            // The first record starts no span. It is a checkpoint, or a delta that only an empty reader lacks.
            for (to, delta) in &record.spans {
                self.push(to.clone(), delta.to_vec());
            }
            self.start = doc.version().clone();
            return;
        }
        if Delta::is_erasing(record.delta) {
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
        let to: VersionVector = doc.version().beyond(&start).collect();
        if to.is_empty() {
            return;
        }
        if is_long || !doc.remembers_removals_since(&start) {
            // Spans must be contiguous, so skipping this one makes the earlier ones useless.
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

    /// Drops the oldest spans until the rest fit in `bytes_max`.
    fn keep(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max || self.spans.len() > COUNT_MAX {
            let (_, delta) = self.spans.pop_front().expect("bytes are of bridges");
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

    /// Otherwise a client could craft a delta that the store parses as catch-up deltas.
    #[test]
    fn no_delta_starts_with_the_catch_up_tag() {
        let error = Delta::decode(&[CATCH_UP_TAG, 0, 0, 0, 0, 0, 0]).expect_err("not a delta");
        assert_eq!((error.offset(), error.reason()), (1, "unknown format"));
    }
}
