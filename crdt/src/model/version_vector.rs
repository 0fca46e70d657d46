//! Version vectors.

use std::fmt;

use super::dot::{Dot, ReplicaId};
use crate::bytes::{DecodeError, Reader, Writer};
use crate::limits::{self, Limit};
use crate::util::mix;
use crate::util::plain;

/// The highest contiguous sequence number seen from each replica.
///
/// Every change has a dot, including a deletion, so equal version vectors imply equal state. This
/// is the vector clock of Fidge (1988) and Mattern (1989), used as the causal context of Almeida,
/// Shoker and Baquero, "Delta State Replicated Data Types", 2018, section 7.
///
/// ```
/// use driftwood_crdt::{ReplicaId, VersionVector};
/// let (a, b) = (ReplicaId::new(1), ReplicaId::new(2));
/// let mut mine = VersionVector::new();
/// mine.advance(a, 3);
/// let mut theirs = mine.clone();
/// theirs.advance(b, 1);
/// assert!(theirs.includes(&mine) && !mine.includes(&theirs));
/// mine.merge(&theirs);
/// assert_eq!(mine, theirs);
/// ```
#[doc(alias = "vector clock")]
#[derive(Clone, PartialEq, Eq, Default)]
pub struct VersionVector {
    /// The entry with the lowest replica ID. Most deltas have only one entry, so storing it inline
    /// avoids an allocation.
    first: Option<(ReplicaId, u64)>,
    /// All entries except the first, sorted by replica ID and non-zero. The limit on replicas bounds the cost of an insertion.
    rest: Vec<(ReplicaId, u64)>,
}

impl VersionVector {
    /// Creates the version of an empty document.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty version with room for `len` entries.
    pub(crate) fn with_capacity(len: usize) -> Self {
        let rest = Vec::with_capacity(len.saturating_sub(1));
        Self { first: None, rest }
    }

    /// Appends an entry. The replica must follow all others, and `seq` must be a valid sequence number.
    #[inline]
    pub(crate) fn push(&mut self, replica: ReplicaId, seq: u64) {
        debug_assert!((1..=limits::SEQ_MAX).contains(&seq));
        match &self.first {
            Some(first) => {
                debug_assert!(self.rest.last().unwrap_or(first).0 < replica);
                self.rest.push((replica, seq));
            }
            None => self.first = Some((replica, seq)),
        }
    }

    /// Returns the highest sequence number seen from `replica`, or 0.
    #[inline]
    pub fn get(&self, replica: ReplicaId) -> u64 {
        match self.first {
            Some((first, seq)) if first == replica => seq,
            Some(_) => self.of_other(replica),
            None => 0,
        }
    }

    #[inline(never)]
    fn of_other(&self, replica: ReplicaId) -> u64 {
        self.place(replica).map_or(0, |place| self.rest[place].1)
    }

    fn place(&self, replica: ReplicaId) -> Result<usize, usize> {
        self.rest.binary_search_by_key(&replica, |&(id, _)| id)
    }

    /// Returns `true` if the version covers `dot`.
    pub fn contains(&self, dot: Dot) -> bool {
        dot.seq <= self.get(dot.replica)
    }

    /// Returns `true` if the version covers every change in `other`. O(entries of `other`).
    pub fn includes(&self, other: &VersionVector) -> bool {
        other.beside(self).all(|(_, seq, seen)| seq <= seen)
    }

    /// Counts the changes that `other` lacks. O(entries).
    pub fn ahead_of(&self, other: &VersionVector) -> u64 {
        let entries = self.beside(other);
        entries.fold(0, |ahead: u64, (_, seq, seen)| {
            ahead.saturating_add(seq.saturating_sub(seen))
        })
    }

    /// Iterates over the entries that are greater than those of `other`, in replica order.
    pub fn difference<'a>(
        &'a self,
        other: &'a VersionVector,
    ) -> impl Iterator<Item = (ReplicaId, u64)> + 'a {
        let entries = self.beside(other);
        entries.filter_map(|(replica, seq, seen)| (seq > seen).then_some((replica, seq)))
    }

    /// Iterates over the entries, each with `other`'s sequence number for the same replica.
    fn beside<'a>(
        &'a self,
        other: &'a VersionVector,
    ) -> impl Iterator<Item = (ReplicaId, u64, u64)> + 'a {
        let mut rest = &other.rest[..];
        plain(self.iter().map(move |(replica, seq)| {
            let seen = match other.first {
                Some((first, seen)) if first == replica => seen,
                _ => {
                    if rest.first().is_some_and(|&(id, _)| id < replica) {
                        rest = from(rest, replica);
                    }
                    match rest {
                        [(id, seen), after @ ..] if *id == replica => {
                            rest = after;
                            *seen
                        }
                        _ => 0,
                    }
                }
            };
            (replica, seq, seen)
        }))
    }

    /// Raises the entry of `replica` to `seq`, clamped to [`limits::SEQ_MAX`]. Never lowers it.
    #[inline]
    pub fn advance(&mut self, replica: ReplicaId, seq: u64) {
        let seq = seq.min(limits::SEQ_MAX);
        match &mut self.first {
            Some((first, own)) if *first == replica => *own = seq.max(*own),
            _ => self.advance_other(replica, seq),
        }
    }

    /// The slow path of [`Self::advance`], for any replica but the first.
    fn advance_other(&mut self, replica: ReplicaId, seq: u64) {
        if seq == 0 {
            return;
        }
        match &mut self.first {
            // Replicas usually arrive in ascending order.
            Some(first) if self.rest.last().unwrap_or(first).0 < replica => {
                self.rest.push((replica, seq));
            }
            Some(first) if *first < (replica, 0) => match self.place(replica) {
                Ok(place) => self.rest[place].1 = seq.max(self.rest[place].1),
                Err(place) => self.rest.insert(place, (replica, seq)),
            },
            None => self.first = Some((replica, seq)),
            Some(first) => {
                let second = std::mem::replace(first, (replica, seq));
                self.rest.insert(0, second);
            }
        }
    }

    /// Removes the entry of `replica`, unless it is above `seq`.
    pub(crate) fn drop_up_to(&mut self, replica: ReplicaId, seq: u64) {
        if !(1..=seq).contains(&self.get(replica)) {
            return;
        }
        match self.place(replica) {
            Ok(place) => _ = self.rest.remove(place),
            Err(_) => self.first = (!self.rest.is_empty()).then(|| self.rest.remove(0)),
        }
    }

    /// Takes the entry-wise maximum with `other`.
    pub fn merge(&mut self, other: &VersionVector) {
        for (replica, seq) in other.iter() {
            self.advance(replica, seq);
        }
    }

    /// Like [`Self::merge`], but consumes `other`.
    pub(crate) fn absorb(&mut self, other: VersionVector) {
        if self.is_empty() {
            *self = other;
        } else {
            self.merge(&other);
        }
    }

    /// Iterates over the non-zero entries in replica order.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        self.first.iter().chain(&self.rest).copied()
    }

    /// Returns the number of replicas.
    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// Returns a platform-independent hash: the sum of the hashes of all entries. It does not
    /// resist deliberate collisions.
    pub fn digest(&self) -> u64 {
        self.iter().fold(0, |sum, (replica, seq)| {
            sum.wrapping_add(mix(mix(replica.get()) ^ seq))
        })
    }

    /// Writes the entry count, then each entry's 8-byte replica ID and sequence number.
    pub fn write(&self, out: &mut Writer) {
        out.varint(self.len() as u64);
        for (replica, seq) in self.iter() {
            out.u64_le(replica.get());
            out.varint(seq);
        }
    }

    /// Reads the output of [`Self::write`].
    ///
    /// # Errors
    /// If the input is truncated or unsorted, has too many replicas, or has an invalid sequence
    /// number.
    pub fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = input.count_within(limits::VERSION_ENTRIES_MAX, Limit::Replicas, 9)?;
        let mut version = Self::new();
        let mut last = None;
        for _ in 0..count {
            let replica = ReplicaId::new(input.u64_le()?);
            if last >= Some(replica) {
                return Err(input.error("replicas out of order"));
            }
            last = Some(replica);
            let seq = input.seq()?;
            version.advance(replica, seq);
        }
        Ok(version)
    }

    /// Encodes the version in the format of [`Self::write`].
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        self.write(&mut out);
        out.into_vec()
    }

    /// Decodes the output of [`Self::encode`].
    ///
    /// # Errors
    /// If [`Self::read`] fails or there are trailing bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let version = Self::read(&mut input)?;
        input.finish()?;
        Ok(version)
    }
}

/// Returns the entries from `replica` on. It uses galloping search, because the entry is usually
/// near the start when two vectors are scanned together.
fn from(entries: &[(ReplicaId, u64)], replica: ReplicaId) -> &[(ReplicaId, u64)] {
    let mut end = 1;
    while entries.get(end - 1).is_some_and(|&(id, _)| id < replica) {
        end *= 2;
    }
    let near = &entries[end / 2..end.min(entries.len())];
    &entries[end / 2 + near.partition_point(|&(id, _)| id < replica)..]
}

impl FromIterator<(ReplicaId, u64)> for VersionVector {
    /// Adds each entry with [`VersionVector::advance`].
    fn from_iter<I: IntoIterator<Item = (ReplicaId, u64)>>(entries: I) -> Self {
        let mut version = Self::new();
        for (replica, seq) in entries {
            version.advance(replica, seq);
        }
        version
    }
}

impl fmt::Debug for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use crate::{VersionVector, limits};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Without clamping, computing the next sequence number would overflow.
    #[test]
    fn oversized_sequence_numbers_are_clamped_to_seq_max() {
        let all = (0..3_000).map(|id| (ReplicaId::new(id), u64::MAX));
        let version: VersionVector = all.collect();
        assert_eq!(version.get(ReplicaId::new(1)), limits::SEQ_MAX);
        assert_eq!(version.ahead_of(&VersionVector::new()), u64::MAX);
        assert_eq!(
            VersionVector::decode(&version.encode()),
            Ok(version.clone())
        );
        let mut doc = crate::Doc::new(ReplicaId::new(1));
        doc.edit(1).tree("t").create(None, 0).expect("fits");
        assert!(doc.delta_since(&version).is_empty());
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn advancing_entries_gives_same_result_as_reference_map(raised in prop::collection::vec((0u64..12, 0u64..9), 0..60)) {
            let mut version = VersionVector::new();
            let mut model = BTreeMap::new();
            for (replica, seq) in raised {
                let replica = ReplicaId::new(replica);
                version.advance(replica, seq);
                if seq > 0 {
                    let entry = model.entry(replica).or_insert(seq);
                    *entry = seq.max(*entry);
                }
                prop_assert!(version.iter().eq(model.iter().map(|(&replica, &seq)| (replica, seq))));
                prop_assert_eq!((version.len(), version.is_empty()), (model.len(), model.is_empty()));
            }
            for replica in (0..13).map(ReplicaId::new) {
                prop_assert_eq!(version.get(replica), model.get(&replica).copied().unwrap_or(0));
            }
            prop_assert_eq!(VersionVector::decode(&version.encode()), Ok(version));
        }

        #[test]
        fn version_comparisons_agree_with_reference_model(
            mine in prop::collection::btree_map(0u64..90, 1u64..4, 0..70),
            theirs in prop::collection::btree_map(0u64..90, 1u64..4, 0..70),
        ) {
            let vector = |entries: &BTreeMap<u64, u64>| -> VersionVector {
                entries.iter().map(|(&id, &seq)| (ReplicaId::new(id), seq)).collect()
            };
            let ahead = mine.iter().map(|(id, seq)| seq.saturating_sub(theirs.get(id).copied().unwrap_or(0)));
            let ahead: u64 = ahead.sum();
            prop_assert_eq!(vector(&mine).ahead_of(&vector(&theirs)), ahead);
            prop_assert_eq!(vector(&theirs).includes(&vector(&mine)), ahead == 0);
            let mut beyond = mine.clone();
            beyond.retain(|id, seq| *seq > theirs.get(id).copied().unwrap_or(0));
            prop_assert_eq!(vector(&mine).difference(&vector(&theirs)).collect::<VersionVector>(), vector(&beyond));
        }
    }
}
