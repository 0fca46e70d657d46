//! Compact local IDs, which replace a dot's replica ID with a 16-bit index.

use super::dot::{Dot, ReplicaId};
use crate::util::plain;

/// The index of a replica within one sequence or log.
pub(crate) type Agent = u16;

/// A dot that stores a 16-bit replica index instead of the replica ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LocalId {
    pub(crate) agent: Agent,
    pub(crate) seq: u64,
}

impl LocalId {
    pub(crate) const fn plus(self, by: u64) -> Self {
        Self {
            agent: self.agent,
            seq: self.seq + by,
        }
    }
}

/// Assigns a 16-bit index, an [`Agent`], to each replica ID in order of first use.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct Agents {
    replicas: Vec<ReplicaId>,
    /// The replica indexes, sorted by replica ID.
    sorted: Vec<Agent>,
    /// For each hash of a replica ID, the latest index that was assigned to an ID with that hash. A lookup checks this guess
    /// before it searches. The length is a power of two, or zero for fewer than [`HINTS_MIN`] replicas.
    hints: Box<[Agent]>,
}

/// The number of replicas from which [`Agents`] keeps hints. It must be a power of two. Small in debug builds, so that
/// small tests use hints.
const HINTS_MIN: usize = if cfg!(debug_assertions) { 4 } else { 16 };

impl Agents {
    pub(crate) fn replica(&self, agent: Agent) -> ReplicaId {
        self.replicas[usize::from(agent)]
    }

    pub(crate) fn dot(&self, id: LocalId) -> Dot {
        Dot::new(self.replica(id.agent), id.seq)
    }

    fn search(&self, replica: ReplicaId) -> Result<usize, usize> {
        // Fast path for appending: loading a snapshot adds replica IDs in ascending order.
        if self
            .sorted
            .last()
            .is_some_and(|&last| self.replica(last) < replica)
        {
            return Err(self.sorted.len());
        }
        self.sorted
            .binary_search_by_key(&replica, |&agent| self.replica(agent))
    }

    #[inline]
    pub(crate) fn find(&self, replica: ReplicaId) -> Option<Agent> {
        // Most documents have one or two authors.
        match self.replicas[..] {
            [first, ..] if first == replica => Some(0),
            [_, second, ..] if second == replica => Some(1),
            _ => self.find_later(replica),
        }
    }

    #[inline(never)]
    fn find_later(&self, replica: ReplicaId) -> Option<Agent> {
        // Without hints, guess the most recently added replica, because it is often looked up several times in a row.
        let last = self.replicas.len().checked_sub(1)? as Agent;
        let guess = *self.hints.get(self.hint_slot(replica)).unwrap_or(&last);
        if self.replica(guess) == replica {
            return Some(guess);
        }
        Some(self.sorted[self.search(replica).ok()?])
    }

    /// Returns the index in `hints` for a replica. It is out of bounds only if `hints` is empty.
    fn hint_slot(&self, replica: ReplicaId) -> usize {
        let hash = replica.get().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
        hash as usize & self.hints.len().wrapping_sub(1)
    }

    pub(crate) fn id(&self, dot: Dot) -> Option<LocalId> {
        Some(LocalId {
            agent: self.find(dot.replica)?,
            seq: dot.seq,
        })
    }

    /// Returns the index of a replica, assigning one if needed. The limit on replicas per document ensures that it
    /// fits in 16 bits.
    #[inline]
    pub(crate) fn add(&mut self, replica: ReplicaId) -> Agent {
        self.find(replica).unwrap_or_else(|| self.add_new(replica))
    }

    #[cold]
    fn add_new(&mut self, replica: ReplicaId) -> Agent {
        let (Ok(at) | Err(at)) = self.search(replica);
        let agent = Agent::try_from(self.replicas.len());
        let agent = agent.expect("a document has at most 32,768 replicas");
        // Most sequences have one author.
        if self.replicas.is_empty() {
            self.replicas.reserve_exact(1);
            self.sorted.reserve_exact(1);
        }
        self.replicas.push(replica);
        self.sorted.insert(at, agent);
        let count = self.replicas.len();
        if count >= HINTS_MIN {
            let mut unhinted = count - 1;
            if count.is_power_of_two() {
                // The table stays at most half full until it is rebuilt at the next power of two.
                (self.hints, unhinted) = (vec![0; 4 * count].into(), 0);
            }
            for index in unhinted..count {
                self.hints[self.hint_slot(self.replicas[index])] = index as Agent;
            }
        }
        agent
    }

    /// Returns a table that maps each replica index to the position of its replica ID in sorted order.
    pub(crate) fn ranks(&self) -> Vec<u16> {
        let mut ranks = vec![0; self.sorted.len()];
        for (rank, &agent) in (0..).zip(&self.sorted) {
            ranks[usize::from(agent)] = rank;
        }
        ranks
    }

    /// Iterates over the replica indexes in replica ID order.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = Agent> + '_ {
        plain(self.sorted.iter().copied())
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(64))]

        /// Covers replicas whose hints collide, and several rebuilds of the hints.
        #[test]
        fn replicas_keep_the_index_of_their_first_use(ids in prop::collection::vec(0..200u64, 0..120)) {
            let (mut agents, mut model) = (Agents::default(), Vec::new());
            for id in ids {
                if !model.contains(&id) {
                    model.push(id);
                }
                let expected = |id| model.iter().position(|&other| other == id);
                let added = agents.add(ReplicaId::new(id));
                prop_assert_eq!(Some(usize::from(added)), expected(id));
                for id in 0..200 {
                    prop_assert_eq!(agents.find(ReplicaId::new(id)).map(usize::from), expected(id));
                }
            }
        }
    }
}
