//! A sketch from which a node can compute a version vector that is close to its own.
//!
//! It is a [rateless invertible Bloom lookup table](super::riblt) whose items are the entries themselves and not their hashes, so
//! one message is enough.

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::limits::SEQ_MAX;
use driftwood_crdt::{DecodeError, ReplicaId, VersionVector};

use crate::algo::riblt::SymbolIndexes;
use crate::base::hash::mix;

/// The XOR of some entries, and of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    replica: u64,
    seq: u64,
    check: u32,
}

impl Cell {
    pub(crate) fn write(self, out: &mut Writer) {
        out.u64_le(self.replica);
        out.varint(self.seq);
        out.raw(&self.check.to_le_bytes());
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (replica, seq) = (input.u64_le()?, input.varint()?);
        let mut check = [0; 4];
        check.copy_from_slice(input.raw(4)?);
        Ok(Self {
            replica,
            seq,
            check: u32::from_le_bytes(check),
        })
    }
}

fn hash(replica: u64, seq: u64) -> u64 {
    mix(mix(replica) ^ seq)
}

fn check(hash: u64) -> u32 {
    (mix(!hash) >> 32) as u32
}

/// Adds an absent entry or removes a present one.
fn toggle(cells: &mut [Cell], replica: u64, seq: u64, mut changed: impl FnMut(usize)) {
    let (hash, len) = (hash(replica, seq), cells.len());
    for place in SymbolIndexes::of(hash).take_while(|&place| place < len) {
        let cell = &mut cells[place];
        cell.replica ^= replica;
        cell.seq ^= seq;
        cell.check ^= check(hash);
        changed(place);
    }
}

fn add(cells: &mut [Cell], version: &VersionVector) {
    for (replica, seq) in version.iter() {
        toggle(cells, replica.get(), seq, |_| {});
    }
}

pub(crate) fn sketch(version: &VersionVector, len: usize) -> Vec<Cell> {
    let mut cells = vec![Cell::default(); len];
    add(&mut cells, version);
    cells
}

/// Computes the sketched version; `None` if it differs too much from `ours`. The caller must check the result's digest.
pub(crate) fn solve(mut cells: Vec<Cell>, ours: &VersionVector) -> Option<VersionVector> {
    add(&mut cells, ours);
    let (mut only_ours, mut only_theirs) = (VersionVector::new(), VersionVector::new());
    let mut changed: Vec<usize> = (0..cells.len()).collect();
    // Malformed cells could yield entries for ever.
    let mut left = cells.len();
    while let Some(place) = changed.pop() {
        let Cell { replica, seq, .. } = cells[place];
        if !(1..=SEQ_MAX).contains(&seq) || cells[place].check != check(hash(replica, seq)) {
            continue;
        }
        left = left.checked_sub(1)?;
        toggle(&mut cells, replica, seq, |place| changed.push(place));
        let replica = ReplicaId::new(replica);
        if ours.get(replica) == seq {
            only_ours.advance(replica, seq);
        } else {
            only_theirs.advance(replica, seq);
        }
    }
    let common = ours.iter().filter(|&(it, _)| only_ours.get(it) == 0);
    let mut theirs: VersionVector = common.collect();
    theirs.merge(&only_theirs);
    let is_solved = cells.iter().all(|it| *it == Cell::default());
    is_solved.then_some(theirs)
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    fn version(ids: std::ops::Range<u64>, seq: u64) -> VersionVector {
        ids.map(|id| (ReplicaId::new(mix(id)), seq)).collect()
    }

    #[test]
    fn a_sketch_yields_added_missing_and_changed_entries() {
        let (mut ours, mut theirs) = (version(0..1_000, 5), version(10..1_010, 5));
        ours.merge(&version(100..105, 9));
        theirs.merge(&version(200..205, 1 << 50));
        assert_eq!(solve(sketch(&theirs, 96), &ours).as_ref(), Some(&theirs));
        assert_eq!(solve(sketch(&theirs, 16), &ours), None);
    }
}
