//! A cache of recently deleted keys and elements, for
//! [`Doc::changes_since`](crate::Doc::changes_since).

use std::collections::VecDeque;

use super::ContainerId;
use crate::container::DeletedItem;
use crate::model::{Dot, DotRun, ReplicaId};
use crate::util::ordered::{BTreeMap, BTreeSet};
use crate::util::plain;

/// A cache of recently deleted items, which otherwise leave no trace.
#[derive(Clone, Default, Debug)]
pub(crate) struct RecentDeletes {
    dots: BTreeMap<Dot, (ContainerId, DeletedItem)>,
    by_container: BTreeSet<(ContainerId, Dot)>,
    /// The eviction queue, oldest first.
    order: VecDeque<Dot>,
    /// The most recently deleted dot that has left the cache by eviction or clearing.
    pub(crate) forgotten: Option<Dot>,
}

/// The maximum number of cached items. It matches the size of the removal log.
const ITEMS_MAX: usize = 4_096;

impl RecentDeletes {
    /// Caches a deleted item. If that evicts another item, returns the evicted item's container.
    pub(crate) fn note(
        &mut self,
        dot: Dot,
        from: ContainerId,
        what: DeletedItem,
    ) -> Option<ContainerId> {
        if self.dots.insert(dot, (from, what)).is_none() {
            self.order.push_back(dot);
        }
        self.by_container.insert((from, dot));
        if self.order.len() <= ITEMS_MAX {
            return None;
        }
        let oldest = self.order.pop_front()?;
        self.forgotten = Some(oldest);
        let (container, _) = self.dots.remove(&oldest)?;
        self.by_container.remove(&(container, oldest));
        Some(container)
    }

    /// Returns any cached dot of a container.
    pub(super) fn any_in(&self, container: ContainerId) -> Option<Dot> {
        let first = Dot::new(ReplicaId::new(0), 0);
        let inside = (container, first)..(container + 1, first);
        self.by_container.range(inside).next().map(|&(_, dot)| dot)
    }

    /// Drops the cached deletions of a container, because its ID may be reused for another container.
    pub(crate) fn forget(&mut self, container: ContainerId) {
        while let Some(dot) = self.any_in(container) {
            self.by_container.remove(&(container, dot));
            self.dots.remove(&dot);
        }
        // The container's dots stay in the eviction queue `order` until their turn, which is harmless.
    }

    /// Clears the cache, so that it retains no erased key. The containers that had cached items become candidates for
    /// garbage collection.
    pub(crate) fn clear(&mut self, gc_candidates: &mut Vec<ContainerId>) {
        gc_candidates.extend(self.by_container.iter().map(|&(container, _)| container));
        *self = Self {
            forgotten: self.order.back().copied().or(self.forgotten),
            ..Self::default()
        };
    }

    /// Returns the deleted items of a run, with their containers.
    pub(crate) fn of(&self, run: DotRun) -> impl Iterator<Item = (Dot, ContainerId, &DeletedItem)> {
        let range = run.start..=run.start.plus(run.len - 1);
        let found = self.dots.range(range);
        plain(found.map(|(&dot, (from, what))| (dot, *from, what)))
    }
}
