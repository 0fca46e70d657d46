//! Compact local IDs, which replace a dot's replica ID with a 16-bit index.

use super::dot::{Dot, ReplicaId};
use crate::util::plain;

/// The index of a replica within one sequence or log.
pub(crate) type Agent = u16;

/// A dot whose replica is an index.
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

/// Replicas in order of arrival.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct Agents {
    replicas: Vec<ReplicaId>,
    /// The numbers, in order of replica.
    sorted: Vec<Agent>,
}

impl Agents {
    pub(crate) fn replica(&self, agent: Agent) -> ReplicaId {
        self.replicas[usize::from(agent)]
    }

    pub(crate) fn dot(&self, id: LocalId) -> Dot {
        Dot::new(self.replica(id.agent), id.seq)
    }

    fn search(&self, replica: ReplicaId) -> Result<usize, usize> {
        // Those of what is loaded come in order.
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
        // Documents of one or two authors are most.
        match self.replicas[..] {
            [first, ..] if first == replica => Some(0),
            [_, second, ..] if second == replica => Some(1),
            _ => self.find_later(replica),
        }
    }

    #[inline(never)]
    fn find_later(&self, replica: ReplicaId) -> Option<Agent> {
        // A new replica is looked up repeatedly.
        if self.replicas.last() == Some(&replica) {
            return Some((self.replicas.len() - 1) as Agent);
        }
        Some(self.sorted[self.search(replica).ok()?])
    }

    pub(crate) fn id(&self, dot: Dot) -> Option<LocalId> {
        Some(LocalId {
            agent: self.find(dot.replica)?,
            seq: dot.seq,
        })
    }

    /// The number of a replica, a new one if it has none. A document has fewer replicas than there are
    /// numbers.
    #[inline]
    pub(crate) fn add(&mut self, replica: ReplicaId) -> Agent {
        self.find(replica).unwrap_or_else(|| self.add_new(replica))
    }

    #[cold]
    fn add_new(&mut self, replica: ReplicaId) -> Agent {
        let (Ok(at) | Err(at)) = self.search(replica);
        let agent = Agent::try_from(self.replicas.len());
        let agent = agent.expect("a document has at most 32,768 replicas");
        // Most sequences are of one.
        if self.replicas.is_empty() {
            self.replicas.reserve_exact(1);
            self.sorted.reserve_exact(1);
        }
        self.replicas.push(replica);
        self.sorted.insert(at, agent);
        agent
    }

    /// For each number the place of its replica in their order.
    pub(crate) fn ranks(&self) -> Vec<u16> {
        let mut ranks = vec![0; self.sorted.len()];
        for (rank, &agent) in (0..).zip(&self.sorted) {
            ranks[usize::from(agent)] = rank;
        }
        ranks
    }

    /// The numbers, in order of replica.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = Agent> + '_ {
        plain(self.sorted.iter().copied())
    }
}
