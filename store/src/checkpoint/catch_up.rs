//! What lets somebody catch up who is behind a checkpoint, without its whole state.
//!
//! A *bridge* is one delta that stands for a stretch of the log which was merged: what these records left, and what they
//! removed. Each begins where the one before ends, and the last ends at the state. The newest are kept, as many as make
//! up a quarter of the state, in one piece with it:
//!
//! ```text
//! checkpoint = state | 0x3f ‖ varint n ‖ n × (version: what it raises ‖ bytes delta) ‖ state
//! ```

use std::collections::VecDeque;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, Delta, Doc, VersionVector};

/// No delta begins with this.
const CATCH_UP_TAG: u8 = 0x3f;

/// A stretch ends with so many records, ...
const SPAN_RECORDS: usize = 128;

/// ... or once they have so many bytes.
const SPAN_BYTES: usize = 16 << 10;

/// Bridges are the state's bytes through this at most, ...
const SHARE: usize = 4;

/// ... never more bytes than this, ...
const BYTES_MAX: usize = 4 << 20;

/// ... and never more than so many.
const COUNT_MAX: usize = 1024;

/// A record of a log, which may be a checkpoint with bridges.
pub(crate) struct CatchUp<'a> {
    /// What each raises, and its delta; the oldest first.
    spans: Vec<(VersionVector, &'a [u8])>,
    /// The state of a checkpoint; any other record as it is.
    pub(crate) delta: &'a [u8],
}

impl<'a> CatchUp<'a> {
    /// What cannot be read is taken for a delta, and found to be none by who merges it.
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

    /// The deltas that bring somebody from `held` to the state, if the bridges reach back so far.
    pub(crate) fn from(&self, held: &VersionVector) -> Option<Vec<&'a [u8]>> {
        let range = self.spans.iter().filter(|(to, _)| !held.includes(to));
        let range: Vec<&[u8]> = range.map(|&(_, delta)| delta).collect();
        let (from, _) = Delta::span(range.first()?).ok()?;
        held.includes(&from).then_some(range)
    }
}

/// Makes the bridges of a log while it is merged.
#[derive(Default)]
pub(crate) struct Builder {
    spans: VecDeque<(VersionVector, Vec<u8>)>,
    bytes: usize,
    /// Where the last one ends, and what was merged since.
    start: VersionVector,
    stretch_records: usize,
    stretch_bytes: usize,
}

impl Builder {
    /// Takes note of a record that was merged into `doc` just now.
    pub(crate) fn note(&mut self, doc: &Doc, record: &CatchUp<'_>) {
        if self.start.is_empty() {
            // The first: a checkpoint, or what only somebody lacks who has nothing.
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
            // Those before it lead nowhere.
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

    /// Drops the oldest that are more than so many bytes.
    fn keep(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max || self.spans.len() > COUNT_MAX {
            let (_, delta) = self.spans.pop_front().expect("bytes are of bridges");
            self.bytes -= delta.len();
        }
    }

    /// The checkpoint of a document into which all was merged that was noted.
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

    /// Else a client could have bytes of its choice taken for bridges.
    #[test]
    fn no_delta_begins_as_a_checkpoint_with_bridges_does() {
        let error = Delta::decode(&[CATCH_UP_TAG, 0, 0, 0, 0, 0, 0]).expect_err("no delta");
        assert_eq!((error.offset(), error.reason()), (1, "unknown format"));
    }
}
