//! The log with which a failed transaction is taken back.
//!
//! The log holds only removed and replaced content. Added content needs no entry, because its dots identify it.
//! A rollback removes the new dots and puts that content back under its own dots, so no change results and the new dots are free
//! again. Both take time in proportion to the transaction.
//!
//! While the log is open no container is freed, so container IDs stay valid, and no cache evicts anything.

use super::markers::MarkerInsertion;
use super::recent_deletes::RecentDeletes;
use super::{ContainerId, DocState, EventLog, LastTextEdit};
use crate::container::{Body, SavedItem};
use crate::model::{Address, Dot, DotRun, DotSet, ReplicaId};
use crate::util::ordered::BTreeSet;

/// The content that the open transactions have removed or replaced, oldest first.
#[derive(Clone, Default, Debug)]
pub(crate) struct RollbackLog {
    entries: Vec<Entry>,
    markers: Vec<MarkerInsertion>,
    /// The candidates for garbage collection of the edits that have ended.
    unswept: Vec<ContainerId>,
    /// The number of open transactions.
    depth: usize,
}

#[derive(Clone, Debug)]
enum Entry {
    /// A write was about to remove this item. The write may have failed.
    Removed(ContainerId, SavedItem),
    /// A merge brought back these collected tombstones.
    Tombstones(DotRun),
    /// The cache of recent deletions gained this dot.
    Noted(Dot),
    /// An erasure emptied that cache.
    Cleared(Box<RecentDeletes>),
}

/// The state of a [`DocState`] at the start of a transaction.
#[derive(Clone, Debug)]
pub(crate) struct LogPosition {
    entries: usize,
    markers: usize,
    unswept: usize,
    replaced: Option<LastTextEdit>,
    are_copies_unchecked: bool,
    newly_hidden: BTreeSet<Address>,
}

impl RollbackLog {
    pub(crate) fn push(&mut self, id: ContainerId, item: SavedItem) {
        self.entries.push(Entry::Removed(id, item));
    }

    pub(super) fn push_tombstones(&mut self, runs: &[DotRun]) {
        (self.entries).extend(runs.iter().copied().map(Entry::Tombstones));
    }

    pub(super) fn push_marker(&mut self, insertion: MarkerInsertion) {
        self.markers.push(insertion);
    }

    /// Takes over the candidates for garbage collection.
    pub(super) fn postpone(&mut self, gc_candidates: &mut Vec<ContainerId>) {
        self.unswept.append(gc_candidates);
    }
}

impl DocState {
    /// Begins a transaction, which may be nested.
    pub(crate) fn open_log(&mut self) -> LogPosition {
        let log = self.rollback.get_or_insert_default();
        log.depth += 1;
        LogPosition {
            entries: log.entries.len(),
            markers: log.markers.len(),
            unswept: log.unswept.len(),
            replaced: self.replaced,
            are_copies_unchecked: self.copies.is_unchecked,
            newly_hidden: self.containers.deletions.newly_hidden.clone(),
        }
    }

    /// Ends the innermost transaction. After the outermost one, the next sweep frees the containers that have become unneeded.
    pub(crate) fn close_log(&mut self) {
        let last = self.rollback.take_if(|log| {
            log.depth -= 1;
            log.depth == 0
        });
        if let Some(log) = last {
            self.containers.queue_gc(log.unswept);
            self.recent_deletes.trim(&mut self.containers.gc_candidates);
        }
    }

    /// Saves the live ones of `dots`, which the next write to the container may remove, if a transaction is open.
    #[inline]
    pub(crate) fn log_removal(&mut self, id: ContainerId, dots: &DotSet) {
        if let Some(log) = &mut self.rollback {
            let body = &self.containers.get(id).body;
            body.save_items(dots, &mut |item| log.push(id, item));
        }
    }

    /// Saves the tallies that any write of `author` replaces, if the container is a counter and a transaction is open.
    #[inline]
    pub(crate) fn log_tallies(&mut self, id: ContainerId, author: ReplicaId) {
        if let (Some(_), Body::Counter(counter)) = (&self.rollback, &self.get(id).body) {
            self.log_removal(id, &counter.dots_of_owner(author));
        }
    }

    /// Remembers the keys and values that are about to be deleted, so that `Doc::changes_since` can report them and a rollback can
    /// restore them.
    pub(crate) fn record_deletes(&mut self, id: ContainerId, dots: &DotSet) {
        self.log_removal(id, dots);
        for (dot, what) in self.get(id).body.names_of(dots) {
            if self.recent_deletes.overwritten.contains(dot) {
                continue;
            }
            let is_new = self.recent_deletes.note(dot, id, what);
            match &mut self.rollback {
                Some(log) => log.entries.extend(is_new.then_some(Entry::Noted(dot))),
                None => self.recent_deletes.trim(&mut self.containers.gc_candidates),
            }
        }
    }

    /// Empties the cache of recent deletions, so that it retains no erased key.
    pub(super) fn clear_recent_deletes(&mut self) {
        let old = (self.recent_deletes).clear(&mut self.containers.gc_candidates);
        if let Some(log) = &mut self.rollback {
            log.entries.push(Entry::Cleared(Box::new(old)));
        }
    }

    /// Returns to `start`. `new` holds the dots that were allocated or merged since. The transaction stays open.
    pub(crate) fn roll_back(&mut self, start: &LogPosition, new: &DotSet, events: &mut EventLog) {
        let log = self.rollback.as_mut().expect("a transaction is open");
        // The sight of these containers may change back.
        (self.containers).queue_gc(log.unswept.drain(start.unswept..));
        for insertion in log.markers.split_off(start.markers).into_iter().rev() {
            let elements = self.containers.deletions.markers.take_back(insertion);
            self.keep_unmarked(&elements, events);
        }
        self.copies.take_back(new);
        self.remove_new(new, events);
        let log = self.rollback.as_mut().expect("a transaction is open");
        for entry in log.entries.split_off(start.entries).into_iter().rev() {
            match entry {
                Entry::Removed(id, SavedItem::Revival(revival)) => {
                    let mut kept = self.alive(&DotSet::from_iter([revival.dots()]));
                    kept.extend(new);
                    for part in revival.without(&kept) {
                        self.dot_index.insert(id, Some(part.dots()));
                        self.put_back(id, SavedItem::Revival(Box::new(part)), new, events);
                    }
                }
                Entry::Removed(id, item) => self.put_back(id, item, new, events),
                Entry::Tombstones(run) => self.uninsert(run),
                Entry::Noted(dot) => self.recent_deletes.take_back(dot),
                Entry::Cleared(old) => self.recent_deletes = *old,
            }
        }
        (self.containers.ready, self.replaced) = (None, start.replaced);
        self.copies.is_unchecked = start.are_copies_unchecked;
    }

    /// Restores the state that the sweep after a rollback changes. Nothing has been hidden, as far as the app knows.
    pub(crate) fn finish_rollback(&mut self, start: LogPosition) {
        self.containers.deletions.newly_hidden = start.newly_hidden;
        self.copies.is_unchecked = start.are_copies_unchecked;
    }

    /// Tells lists and trees again that these elements have content. A merged marker may have hidden content that it did not remove.
    fn keep_unmarked(&mut self, elements: &DotSet, events: &mut EventLog) {
        for run in elements.runs() {
            for (run, parent) in self.dot_index.of(run) {
                for (element, id) in self.containers.children_in(parent, run) {
                    let (kind, lives) = (self.get(id).body.kind(), self.get(id).live > 0);
                    if let Some(change) = self.body_mut(parent).keep(element, kind, lives) {
                        self.containers.note(parent, change, events);
                    }
                }
            }
        }
    }

    /// Removes items and erasures without leaving tombstones.
    fn remove_new(&mut self, new: &DotSet, events: &mut EventLog) {
        self.delete(new, events);
        for run in new.runs() {
            self.uninsert(run);
        }
    }

    fn uninsert(&mut self, run: DotRun) {
        // An element's descendants in the Fugue tree are younger than it.
        for (tombstones, id) in self.dot_index.of(run).into_iter().rev() {
            self.body_mut(id).uninsert(tombstones);
            self.dot_index.remove(tombstones);
            self.containers.gc_candidates.push(id);
        }
    }

    fn put_back(&mut self, id: ContainerId, item: SavedItem, new: &DotSet, events: &mut EventLog) {
        if let Some(start) = item.lone_dot() {
            let run = DotRun { start, len: 1 };
            if new.contains(start) || self.dot_index.first_of(run).is_some() {
                return;
            }
            self.dot_index.insert(id, Some(run));
        }
        // The cached chunks of a map rely on new content having new dots.
        self.chunk_cache.release(id);
        let before = self.get(id).body.live_len();
        let change = self.body_mut(id).put_back(item);
        self.containers.note(id, change, events);
        self.recount(id, before, events);
        self.note_returns(id);
    }
}
