//! An index from element IDs to span tree leaves, built on demand.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use super::Chunks;
use super::btree::SpanTree;
use super::content::Content;
use crate::model::{Agent, LocalId};
use crate::util::ordered;

/// An index entry: the leaf that holds one replica's elements from sequence number `seq` up to the next entry's `seq`.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
struct LeafRange {
    seq: u64,
    leaf: u32,
}

/// The leaves of one replica's elements.
#[derive(Clone, Default, Debug)]
struct ReplicaLeaves {
    dot_index: Chunks<LeafRange>,
    /// One more than the greatest sequence number of the replica's indexed elements.
    end: u64,
}

/// The number of linear scans before the [`IdIndex`] is built. Building it takes about twice as
/// long as all those scans. Small in debug builds, so that small tests use both methods.
const SCANS_MAX: u8 = if cfg!(debug_assertions) { 2 } else { 16 };

/// An [`IdIndex`] that is built only after several lookups.
#[derive(Default, Debug)]
pub(crate) struct LazyIdIndex {
    pub(super) dot_index: OnceLock<IdIndex>,
    /// The number of lookups done by linear scan.
    searches: AtomicU8,
}

impl LazyIdIndex {
    /// Like [`IdIndex::leaf_of`]. The first [`SCANS_MAX`] lookups are O(n), and later ones
    /// O(log n).
    pub(super) fn leaf_of<C: Content>(&self, index: &SpanTree<C>, id: LocalId) -> Option<u32> {
        let searches = self.searches.load(Ordering::Relaxed);
        if searches == SCANS_MAX {
            let leaf = self
                .dot_index
                .get_or_init(|| IdIndex::of(index))
                .leaf_of(id);
            // An unknown element can map to a leaf that a rollback has removed.
            return leaf.filter(|&leaf| (leaf as usize) < index.leaf_count());
        }
        self.searches.store(searches + 1, Ordering::Relaxed);
        let has_it = |&leaf: &u32| index.leaf(leaf).iter().any(|span| span.find(id).is_some());
        (0..index.leaf_count() as u32).find(has_it)
    }
}

impl Clone for LazyIdIndex {
    fn clone(&self) -> Self {
        Self {
            dot_index: self.dot_index.clone(),
            searches: self.searches.load(Ordering::Relaxed).into(),
        }
    }
}

/// The leaf of each element, by replica and sequence number. Consecutive elements in one leaf share
/// an entry.
#[derive(Clone, Default, Debug)]
pub(crate) struct IdIndex {
    replicas: Vec<ReplicaLeaves>,
}

impl IdIndex {
    /// Indexes all spans in O(n). Temporarily uses 32 bytes per span that does not continue the
    /// previous one.
    pub(super) fn of<C: Content>(index: &SpanTree<C>) -> Self {
        let mut dot_index = Self::default();
        let mut firsts = Vec::new();
        for leaf in 0..index.leaf_count() as u32 {
            let mut end = None;
            for span in index.leaf(leaf) {
                let LocalId { agent, seq } = span.start();
                if end.replace(span.end()) != Some(span.start()) {
                    firsts.push((seq, leaf, agent));
                }
                let replica_leaves = dot_index.replica_leaves(agent);
                replica_leaves.end = replica_leaves.end.max(span.end().seq);
            }
        }
        firsts.shrink_to_fit();
        ordered::sort_bits(&mut firsts, |&(seq, ..)| seq);
        for (seq, leaf, agent) in firsts {
            let replica_leaves = dot_index.replica_leaves(agent);
            if !replica_leaves.ends_in(leaf) {
                replica_leaves.dot_index.push(LeafRange { seq, leaf });
            }
        }
        dot_index
    }

    /// Returns the leaf of an element. The result is unspecified if the element is unknown.
    /// O(log n).
    pub(super) fn leaf_of(&self, id: LocalId) -> Option<u32> {
        let replica_leaves = self.replicas.get(usize::from(id.agent))?;
        let (_, home) = replica_leaves
            .dot_index
            .last_before(|home| home.seq <= id.seq)?;
        (id.seq < replica_leaves.end).then_some(home.leaf)
    }

    /// Assigns elements to a leaf. O(log n) per replaced entry.
    #[inline]
    pub(super) fn assign(&mut self, start: LocalId, len: u64, leaf: u32) {
        let replica_leaves = self.replicas.get_mut(usize::from(start.agent));
        match replica_leaves.filter(|replica_leaves| {
            replica_leaves.ends_in(leaf) && start.seq >= replica_leaves.end
        }) {
            Some(replica_leaves) => replica_leaves.end = start.seq + len,
            None => self.assign_any(start, len, leaf),
        }
    }

    fn assign_any(&mut self, start: LocalId, len: u64, leaf: u32) {
        self.replica_leaves(start.agent)
            .assign(start.seq, start.seq + len, leaf);
    }

    #[inline]
    fn replica_leaves(&mut self, agent: Agent) -> &mut ReplicaLeaves {
        let agent = usize::from(agent);
        if self.replicas.len() <= agent {
            // Most sequences have one author.
            if self.replicas.is_empty() {
                self.replicas.reserve_exact(agent + 1);
            }
            self.replicas.resize(agent + 1, ReplicaLeaves::default());
        }
        &mut self.replicas[agent]
    }
}

impl ReplicaLeaves {
    /// Whether the last entry points to this leaf.
    #[inline]
    fn ends_in(&self, leaf: u32) -> bool {
        self.dot_index.last().is_some_and(|last| last.leaf == leaf)
    }

    fn assign(&mut self, start: u64, end: u64, leaf: u32) {
        if start >= self.end {
            self.end = end;
            if !self.ends_in(leaf) {
                self.dot_index.push(LeafRange { seq: start, leaf });
            }
            return;
        }
        let dot_index = &mut self.dot_index;
        let mut at = dot_index.seek(|home| home.seq < start);
        let before = at.before().and_then(|at| dot_index.get(at));
        let before = before.map(|home| home.leaf);
        // Remember the leaf of the elements from `end` on. Their index entry may be overwritten or removed, but their
        // leaf must not change.
        let mut rest = before;
        if before != Some(leaf) {
            let new = LeafRange { seq: start, leaf };
            // Overwriting an entry of the range saves shifting the later entries twice.
            at = match dot_index.get_mut(at).filter(|home| home.seq < end) {
                Some(home) => {
                    rest = Some(std::mem::replace(home, new).leaf);
                    dot_index.at(at).after()
                }
                None => dot_index.insert(at, new).after(),
            };
        }
        while let Some(home) = dot_index.get(at).filter(|home| home.seq < end) {
            rest = Some(home.leaf);
            let seq = home.seq;
            dot_index.remove(at);
            at = dot_index.seek(|home| home.seq < seq);
        }
        let is_continuation = end < self.end && dot_index.get(at).is_none_or(|home| home.seq > end);
        self.end = self.end.max(end);
        if let Some(rest) = rest.filter(|&rest| is_continuation && rest != leaf) {
            let leaf = rest;
            dot_index.insert(at, LeafRange { seq: end, leaf });
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::primitives::{Replicated, Text};
    use crate::testing::test;
    use crate::{ReplicaId, Unit};

    #[test]
    fn linear_scan_and_id_index_find_the_same_leaf() {
        let mut copy = Replicated::<Text>::new(ReplicaId::new(1));
        for number in 0..200 {
            let at = number * 7 % (number + 1);
            let (typed, _) = copy.edit(0, |text, change| {
                text.insert(Unit::Chars, at / 2, "x", change)
            });
            typed.unwrap();
        }
        let index = &copy.store().index;
        assert!(index.leaf_count() > 1);
        let dot_index = IdIndex::of(index);
        for seq in 1..=201 {
            let (id, id_index) = (LocalId { agent: 0, seq }, LazyIdIndex::default());
            for turn in 0..SCANS_MAX + 2 {
                assert_eq!(id_index.leaf_of(index, id), dot_index.leaf_of(id));
                assert_eq!(id_index.dot_index.get().is_some(), turn >= SCANS_MAX);
            }
        }
    }
}
