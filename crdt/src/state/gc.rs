//! Frees unneeded containers, including the tombstones of erased ones.

use super::{Container, ContainerId, DocState, EventLog};
use crate::model::{Dot, DotRun, DotSet, Key};
use crate::util::ordered::BTreeSet;

/// The capacity of the `gc_candidates` buffer that is retained for the next edit.
const CANDIDATES_KEPT: usize = 16;

impl DocState {
    /// Records that the change `by` erased these dots, which must already be removed.
    pub(crate) fn erase(&mut self, by: Dot, runs: Vec<DotRun>) {
        self.drop_revivals_of(&runs, &mut EventLog::silent());
        self.clear_recent_deletes();
        self.queue_gc_of(&runs);
        self.erasures.insert(by, runs);
    }

    /// Whether anything was ever erased.
    pub(crate) fn has_erasures(&self) -> bool {
        !self.erasures.is_empty()
    }

    /// Returns all erased dots.
    pub(crate) fn erased_dots(&self) -> &DotSet {
        self.erasures.dots()
    }

    /// Returns the erased dots whose copies must be erased too.
    pub(crate) fn covering_erasures(&self) -> &DotSet {
        self.erasures.covering()
    }

    /// Returns the erase operations of `first`'s replica whose dots are `first` or later, each with the dots that it erased.
    pub(crate) fn erased_after(&self, first: Dot) -> Vec<(Dot, Vec<DotRun>)> {
        self.erasures.after(first)
    }

    pub(crate) fn keeps_tombstones(&self) -> bool {
        self.keeps_tombstones
    }

    /// Sets whether erased containers keep their tombstones.
    pub(crate) fn keep_tombstones(&mut self, keep: bool) {
        self.keeps_tombstones = keep;
        let erased: Vec<DotRun> = self.erasures.dots().runs().collect();
        self.queue_gc_of(&erased);
        self.sweep();
    }

    /// Queues the containers of these dots as candidates for garbage collection.
    pub(super) fn queue_gc_of(&mut self, runs: &[DotRun]) {
        for &run in runs {
            self.dot_index.each_of(run, |_, id| {
                if self.containers.gc_candidates.last() != Some(&id) {
                    self.containers.gc_candidates.push(id);
                }
            });
        }
    }

    /// Returns a superset of the live or revived dots in `dots`: all those of the containers that hold them, and the dots
    /// of all erase operations.
    pub(crate) fn living_of(&self, dots: &DotSet) -> DotSet {
        let dot_index = dots.runs().flat_map(|run| self.dot_index.of(run));
        let dot_index: BTreeSet<ContainerId> = dot_index.map(|(_, id)| id).collect();
        let mut living = self.erasures.dots_of_records();
        for id in dot_index {
            living.extend(&self.get(id).body.live());
        }
        self.with_revived(&living)
    }

    /// Frees the containers that have become unneeded. This invalidates their IDs.
    #[inline]
    pub(crate) fn sweep(&mut self) {
        if !self.containers.gc_candidates.is_empty() {
            self.sweep_candidates();
        }
    }

    fn sweep_candidates(&mut self) {
        if self.containers.has_deletions() {
            self.containers.take_changed();
            self.containers.deletions.looked = 0;
            self.copies.is_unchecked |=
                self.has_erasures() && !self.containers.deletions.remains.is_empty();
        }
        if let Some(log) = &mut self.rollback {
            return log.postpone(&mut self.containers.gc_candidates);
        }
        while let Some(id) = self.containers.gc_candidates.pop() {
            if !self.is_needed(id) {
                self.release(id);
            }
        }
        self.containers.gc_candidates.shrink_to(CANDIDATES_KEPT);
        self.containers.arena.trim();
    }

    /// Whether a container must stay allocated: it has live content, a live entry in its parent, or tombstones that
    /// peers may reference.
    fn is_needed(&self, id: ContainerId) -> bool {
        let Some(Container {
            segment: Some(segment),
            ..
        }) = self.containers.arena.get(id)
        else {
            return true;
        };
        let container = self.get(id);
        if container.live > 0 || !container.children.is_empty() {
            return true;
        }
        let held = self.containers.is_linked(id);
        // An empty container inside a live list element or tree node is needed only while `recent_deletes` refers to it.
        if held && (matches!(segment.key, Key::Name(_)) || self.recent_deletes.any_in(id).is_some())
        {
            return true;
        }
        if container.body.is_bare() {
            return false;
        }
        let erased = self.erasures.dots();
        held || self.keeps_tombstones || erased.is_empty() || !container.body.known().meets(erased)
    }

    fn release(&mut self, id: ContainerId) {
        for run in self.get(id).body.known().runs() {
            for (part, home) in self.dot_index.of(run) {
                if home == id {
                    self.dot_index.remove(part);
                }
            }
        }
        self.containers.remove(id);
        self.chunk_cache.release(id);
        self.mark_cache.take(id);
        self.recent_deletes.forget(id);
    }
}
