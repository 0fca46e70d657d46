//! Header compression for consecutive compact deltas by one replica.

use super::{COVERED, FIRST, OTHERS, flags_of, is_compact};
use crate::bytes::RawReader;
use crate::model::ReplicaId;

/// The size in bytes of a replica ID (`ID`), and of the prefix that remains when the header is stripped (`INITIAL`).
const ID: usize = 8;

const INITIAL: usize = 1;

/// The size in bytes of the header's time field, which counts minutes.
const MINUTE: usize = 3;

/// The replica ID and minute of a compact (single-operation) delta: 11 of a keystroke's 17 bytes.
///
/// A connection can omit a header that repeats the previous one. The receiver finds it again from
/// the lowest byte of the ID and the sequence number, which stay in the delta.
///
/// ```
/// use driftwood_crdt::{codec::OpHeader, Doc, ReplicaId};
/// let mut doc = Doc::new(ReplicaId::new(7));
/// let mut typed = |at, letter| {
///     let mut edit = doc.edit(1_700_000_000_000);
///     edit.text("note").insert(at, letter).expect("at the end");
///     edit.commit_encoded()
/// };
/// let (first, next) = (typed(0, "h"), typed(1, "i"));
/// let (signature, _) = OpHeader::of(&first).expect("a step");
/// let (same, seen) = OpHeader::of(&next).expect("a step");
/// assert_eq!(same, signature);
/// let unsigned = OpHeader::strip(&next).expect("a step");
/// assert_eq!(unsigned.len(), next.len() - 10);
/// assert_eq!(signature.restore(&unsigned, seen), Some(next));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpHeader {
    id: [u8; ID],
    minute: [u8; MINUTE],
}

impl OpHeader {
    /// Returns the header of `delta` and the author's previous sequence number, which may be 0.
    /// Returns `None` if the delta is not compact. The rest of the delta is not validated.
    pub fn of(delta: &[u8]) -> Option<(Self, u64)> {
        let (seen, at) = read_head(delta, ID)?;
        let id = *delta[1..].first_chunk()?;
        let minute = *delta[at..].first_chunk()?;
        Some((Self { id, minute }, seen))
    }

    /// Returns the author's replica ID.
    pub fn replica(self) -> ReplicaId {
        ReplicaId::new(u64::from_le_bytes(self.id))
    }

    /// Returns `true` if both replica IDs have the same lowest byte, which is the only ID byte that a stripped delta keeps.
    pub fn has_same_prefix(self, other: Self) -> bool {
        self.id[..INITIAL] == other.id[..INITIAL]
    }

    /// Removes the header from a compact delta. Returns `None` for any other input.
    pub fn strip(step: &[u8]) -> Option<Vec<u8>> {
        let (_, at) = read_head(step, ID)?;
        let rest = step.get(at + MINUTE..)?;
        Some(joined(&[&step[..=INITIAL], &step[1 + ID..at], rest]))
    }

    /// Reverses [`Self::strip`]. Returns `None` if the ID byte differs or the delta does not follow
    /// sequence number `seen`.
    pub fn restore(self, unsigned: &[u8], seen: u64) -> Option<Vec<u8>> {
        let (_, at) = read_head(unsigned, INITIAL).filter(|&(its, _)| its == seen)?;
        let (head, rest) = unsigned.split_at(at);
        let (start, between) = head.split_at(1 + INITIAL);
        let all = [start, &self.id[INITIAL..], between, &self.minute, rest];
        (start[1..] == self.id[..INITIAL]).then(|| joined(&all))
    }
}

/// Returns the author's previous sequence number and the byte offset of the time field. `id` is the number of replica
/// ID bytes in the input.
fn read_head(step: &[u8], id: usize) -> Option<(u64, usize)> {
    let (flags, _) = flags_of(*step.first().filter(|&&first| is_compact(first))?);
    let mut input = RawReader(step.get(1 + id..)?);
    let mut number_if = |is_present| if is_present { input.varint() } else { Some(0) };
    let seen = number_if(flags & FIRST == 0)?;
    let mut others = number_if(flags & OTHERS != 0)?;
    if flags & OTHERS != 0 && others == u64::from(COVERED) {
        others = number_if(true)?;
    }
    for _ in 0..others {
        input.raw::<ID>()?;
        input.varint()?;
    }
    Some((seen, step.len() - input.0.len()))
}

fn joined(parts: &[&[u8]]) -> Vec<u8> {
    let mut all = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
    for part in parts {
        all.extend_from_slice(part);
    }
    all
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use crate::{Delta, Doc, Edit, EditError};

    type Write = fn(&mut Edit<'_>) -> Result<(), EditError>;

    /// Compact deltas of every kind, from two replicas that write in turn.
    fn compact_deltas() -> Vec<Vec<u8>> {
        let writes: [Write; 9] = [
            |edit| edit.text("t").insert(0, "a bright cold day"),
            |edit| edit.text("t").insert(3, "é"),
            |edit| edit.text("t").delete(1..7),
            |edit| edit.text("t").replace(0..1, "the"),
            |edit| edit.map("m").set("key", 1),
            |edit| edit.map("m").set("key", 2),
            |edit| edit.list("l").push(3),
            |edit| edit.set("s").add("milk"),
            |edit| edit.counter("c").add(4),
        ];
        let mut docs = [0x1111_2222_3333_4455, 9].map(|id| Doc::new(ReplicaId::new(id)));
        let written = (0..).zip(writes).map(|(turn, write)| {
            let mut edit = docs[0].edit(1_700_000_000_000 + turn * 40_000);
            write(&mut edit).expect("it fits");
            let step = edit.commit_encoded();
            docs[1].merge_without_events(&step).expect("the next one");
            docs.swap(0, 1);
            step
        });
        written.collect()
    }

    #[test]
    fn stripping_and_restoring_header_returns_original_delta() {
        for step in compact_deltas() {
            let (signature, seen) = OpHeader::of(&step).expect("the delta is compact");
            let (from, to) = Delta::span(&step).expect("a delta");
            assert_eq!(from.get(signature.replica()), seen);
            assert!(to.get(signature.replica()) > seen);
            let unsigned = OpHeader::strip(&step).expect("the delta is compact");
            assert_eq!(unsigned.len() + 10, step.len());
            assert_eq!(signature.restore(&unsigned, seen + 1), None);
            let mut other = signature;
            other.id[0] ^= 1;
            assert_eq!(other.restore(&unsigned, seen), None);
            assert_eq!(signature.restore(&unsigned, seen), Some(step));
        }
    }

    #[test]
    fn corrupt_delta_is_unchanged_by_stripping_and_restoring_its_header() {
        for step in compact_deltas() {
            for (at, bit) in (0..step.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
                let mut bytes = step.clone();
                bytes[at] ^= 1 << bit;
                for bytes in [&bytes[..], &bytes[..at]] {
                    let both = OpHeader::of(bytes).zip(OpHeader::strip(bytes));
                    assert_eq!(both.is_some(), OpHeader::of(bytes).is_some());
                    if let Some(((signature, seen), unsigned)) = both {
                        assert_eq!(signature.restore(&unsigned, seen).as_deref(), Some(bytes));
                    }
                }
            }
        }
    }

    #[test]
    fn multi_operation_delta_has_no_compact_header() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(1_700_000_000_000);
        edit.map("m").set("a", 1).expect("a value");
        edit.map("m").set("b", 2).expect("a value");
        assert_eq!(OpHeader::of(&edit.commit_encoded()), None);
    }
}
