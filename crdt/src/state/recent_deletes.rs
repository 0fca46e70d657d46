//! A cache of recently deleted keys and elements, for
//! [`Doc::changes_since`](crate::Doc::changes_since).

use std::collections::VecDeque;

use super::ContainerId;
use crate::container::DeletedItem;
use crate::model::{Dot, DotRun, DotSet, ReplicaId};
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
    /// The map values that the current merge replaces with others. They are no deletions, and must not evict any.
    pub(crate) overwritten: DotSet,
}

/// The maximum number of cached items. It matches the size of the removal log.
const ITEMS_MAX: usize = 4_096;

impl RecentDeletes {
    /// Caches a deleted item, and returns whether it is new.
    pub(super) fn note(&mut self, dot: Dot, from: ContainerId, what: DeletedItem) -> bool {
        let is_new = self.dots.insert(dot, (from, what)).is_none();
        if is_new {
            self.order.push_back(dot);
        }
        self.by_container.insert((from, dot));
        is_new
    }

    /// Drops the newest item, which must be `dot`.
    pub(super) fn take_back(&mut self, dot: Dot) {
        self.order.pop_back();
        self.remove(dot);
    }

    /// Evicts the oldest items beyond the limit. Their containers become candidates for garbage collection.
    pub(super) fn trim(&mut self, gc_candidates: &mut Vec<ContainerId>) {
        while self.order.len() > ITEMS_MAX {
            self.forgotten = self.order.pop_front();
            gc_candidates.extend(self.forgotten.and_then(|oldest| self.remove(oldest)));
        }
    }

    fn remove(&mut self, dot: Dot) -> Option<ContainerId> {
        let (container, _) = self.dots.remove(&dot)?;
        self.by_container.remove(&(container, dot));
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

    /// Clears the cache and returns its former state. The containers that had cached items become candidates for
    /// garbage collection.
    pub(super) fn clear(&mut self, gc_candidates: &mut Vec<ContainerId>) -> Self {
        gc_candidates.extend(self.by_container.iter().map(|&(container, _)| container));
        let empty = Self {
            forgotten: self.order.back().copied().or(self.forgotten),
            ..Self::default()
        };
        std::mem::replace(self, empty)
    }

    /// Returns the deleted items of a run, with their containers.
    pub(crate) fn of(&self, run: DotRun) -> impl Iterator<Item = (Dot, ContainerId, &DeletedItem)> {
        let range = run.start..=run.start.plus(run.len - 1);
        let found = self.dots.range(range);
        plain(found.map(|(&dot, (from, what))| (dot, *from, what)))
    }
}
