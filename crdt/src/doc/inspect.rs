//! Operations for relays and the sync protocol, which route deltas without merging them. They are not part of the public API.

use super::Doc;
use crate::causal::DotStore as _;
use crate::codec;
use crate::container::{Body, BodyPayload};
use crate::model::{Dot, DotRun, DotSet, MergeError, VersionVector};
use crate::replica::Delta;
use crate::sequence::RunLink;
use crate::state::{EventLog, ROOT};

/// Visits each run of a text, list or tree.
fn for_each_link(body: &BodyPayload, each: impl FnMut(RunLink)) {
    match body {
        BodyPayload::List(runs) | BodyPayload::Tree(runs) => runs.links().for_each(each),
        BodyPayload::Text(text) => text.runs.links().for_each(each),
        BodyPayload::Map { .. } | BodyPayload::Set(_) | BodyPayload::Counter(_) => {}
    }
}

#[doc(hidden)]
impl Delta {
    /// Returns the delta that raises the entries in `to` and changes no content. Each must be higher than in `from`.
    pub fn without_content(from: VersionVector, to: VersionVector) -> Self {
        Self {
            from,
            to,
            ..Self::empty()
        }
    }

    /// Replaces the delta's dependencies on the replicas that it does not advance with those in `version`.
    pub fn set_dependencies(&mut self, version: &VersionVector) {
        self.heads.clear();
        self.swap_dependencies(version);
    }

    /// Whether the delta lists its causal frontier.
    pub fn has_heads(&self) -> bool {
        !self.heads.is_empty()
    }

    /// Like [`Self::set_dependencies`], for a transport that takes the dependencies out and later puts the same ones back.
    pub fn swap_dependencies(&mut self, version: &VersionVector) {
        let mut from = VersionVector::new();
        for (source, is_advanced) in [(version, false), (&self.from, true)] {
            for (replica, seq) in source.iter() {
                if (self.to.get(replica) > 0) == is_advanced {
                    from.advance(replica, seq);
                }
            }
        }
        self.from = from;
    }

    /// Returns the elements of texts, lists and trees, including tombstones.
    pub fn elements(&self) -> DotSet {
        self.items.element_dots()
    }

    /// Returns the elements that a receiver may need, at least as tombstones, in order to merge the delta.
    pub fn anchors(&self) -> Vec<Dot> {
        let mut anchors: Vec<Dot> = self.items.wanted().into_values().flatten().collect();
        for body in self.items.bodies() {
            for_each_link(body, |run| anchors.extend(run.parent));
            if let BodyPayload::Text(text) = body {
                anchors.extend(text.anchors());
            }
        }
        anchors
    }

    /// Returns the dots that the delta's changes removed at or after a time, in Unix milliseconds.
    pub fn removed_since(&self, time_ms: u64) -> DotSet {
        let removals = self.removals.values();
        let recent = removals.filter(|it| it.minute.millis() >= time_ms);
        recent.flat_map(|it| it.runs.iter().copied()).collect()
    }

    /// Returns whether the sender may have dropped tombstones within the delta's range. The answer assumes that no replica drops
    /// an element that was inserted after `old_ms`, unless it was erased.
    pub fn may_lack_tombstones(&self, old_ms: u64) -> bool {
        let earliest = codec::earliest_minute(self);
        let is_recent = earliest.is_none_or(|it| it.millis() > old_ms) && !self.erases();
        if is_recent && self.complete {
            return false;
        }
        let mut listed = DotSet::new();
        for body in self.items.bodies() {
            body.for_each_run(&mut |run| listed.insert_run(run));
        }
        let erasures = self.items.erasures.iter().map(|(by, _)| by);
        for &dot in self.removals.keys().chain(erasures) {
            listed.insert(dot);
        }
        // A replica's changes are in order of time, so they are all recent if the first one is listed.
        self.interval().spans().any(|(replica, first, last)| {
            let range = DotRun {
                start: Dot::new(replica, first),
                len: if is_recent { 1 } else { last - first + 1 },
            };
            listed.parts_in(range).map(|it| it.len).sum::<u64>() < range.len
        })
    }
}

#[doc(hidden)]
impl Doc {
    /// Drops the unreferenced tombstones that were inserted before a time, in Unix milliseconds, and are not in `kept`. Returns
    /// whether there were any. O(document).
    pub fn drop_tombstones_before(&mut self, time_ms: u64, mut kept: DotSet) -> bool {
        for body in self.whole().items.bodies() {
            for_each_link(body, |run| {
                if run.minute.millis() >= time_ms {
                    kept.insert_run(run.dots);
                }
            });
        }
        let dropped = self.unneeded(&kept);
        self.inner.store_mut().drop_elements(&dropped);
        !dropped.is_empty()
    }

    /// Adds the content that a later state of this document has gained, and keeps the content that it has lost, unless that was erased. The result is
    /// no state of any replica, and serves only as the target of [`Self::revert_to`].
    ///
    /// # Errors
    /// If `later` is another document.
    pub fn add_later_content(&mut self, later: &Self) -> Result<(), MergeError> {
        let state = self.inner.store();
        let counter = |id| match &state.get(id).body {
            Body::Counter(counter) => Some((id, counter.clone())),
            _ => None,
        };
        let containers = state.containers.subtree(ROOT).into_iter();
        let counters: Vec<_> = containers.filter_map(counter).collect();
        self.merge_additions(later)?;
        let state = self.inner.store_mut();
        for (id, earlier) in counters {
            if let Body::Counter(counter) = state.body_mut(id) {
                counter.add_deleted_totals(&earlier);
            }
        }
        let erased = state.holders(&later.erased_since(&VersionVector::new()));
        state.remove(&erased, &mut EventLog::silent());
        Ok(())
    }

    /// Gives the next edits the lowest timestamps that they can have, so that concurrent writes win against them.
    pub fn rewind_clock(&mut self) {
        self.inner.rewind_clock();
    }

    fn merge_additions(&mut self, later: &Self) -> Result<(), MergeError> {
        let to = later.version().difference(self.version()).collect();
        let mut delta = Delta::without_content(self.version().clone(), to);
        delta.complete = false;
        let mut asked = Vec::new();
        loop {
            delta.items = later.inner.store().collect_with(delta.interval(), &asked);
            match self.merge(&delta) {
                Err(MergeError::MissingAnchors { anchors })
                    if anchors.iter().any(|it| !asked.contains(it)) =>
                {
                    asked.extend(anchors);
                }
                result => return result.map(drop),
            }
        }
    }
}
