//! The [`DotStore`] implementation of a sequence: export, validation and merge.

use super::bulk_load::{Prebuilt, build};
use super::causal_order::Incoming;
use super::content::{Content, Extent};
use super::integrate::PatchBuilder;
use super::payload::{RunCollector, RunItems, RunSink, TableBuilder};
use super::run::{RunItem, RunLink};
use super::{Patch, Sequence};
use crate::causal::DotStore;
use crate::model::VersionVector;
use crate::model::{Dot, DotSet, Interval, MergeError, Minute, ReplicaId, Timestamp};

/// If a delta exports at least this many runs per B-tree leaf, sorting all spans is faster than looking up each run.
const SORT_RUNS_PER_LEAF: usize = 4;

impl<C: Content> DotStore for Sequence<C> {
    type Items = RunItems<C>;
    type Effects = Vec<Patch<C>>;
    /// The whole sequence, if validation built it.
    type Plan = Option<Prebuilt<C>>;

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        let mut table = TableBuilder::with_capacity(self.count_in(interval));
        self.give(interval, &mut table);
        RunItems::from(table.finish())
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        let mut live = DotSet::new();
        for (replica, first, last) in interval.spans() {
            for (part, piece, _) in self.spans_between(replica, first, last) {
                if piece.span.visibility().is_alive() {
                    live.insert_run(part);
                }
            }
        }
        live
    }

    fn dots_of(items: &Self::Items) -> DotSet {
        let mut live = DotSet::new();
        items.live().for_each(|run| live.insert_run(run));
        live
    }

    fn max_stamp(_: &Self::Items, _: Option<ReplicaId>) -> Option<Timestamp> {
        None
    }

    fn check(&self, items: &Self::Items, seen: &VersionVector) -> Result<Self::Plan, MergeError> {
        self.check_with(items, &[], seen)
    }

    fn join(
        &mut self,
        items: &Self::Items,
        plan: Self::Plan,
        seen: &VersionVector,
        patches: &mut Vec<Patch<C>>,
    ) {
        self.join_with(items, plan, &[], seen, Some(patches));
    }

    fn remove(&mut self, dots: &DotSet, patches: &mut Vec<Patch<C>>) {
        let mut runs = Vec::with_capacity(dots.run_count());
        runs.extend(dots.runs());
        self.remove_runs(&runs, patches);
    }
}

impl<C: Content> Sequence<C> {
    /// Counts the runs that have dots in `interval`.
    fn count_in(&self, interval: Interval<'_>) -> usize {
        let spans = interval.spans();
        let runs =
            spans.map(|(replica, first, last)| self.runs.between(replica, first, last).count());
        runs.sum()
    }

    /// Sends the runs in an interval and their live content to a sink.
    pub(crate) fn give(&self, interval: Interval<'_>, sink: &mut dyn RunSink<C>) {
        let count = self.count_in(interval);
        // For many runs, sort all spans once. For few, look up the spans of each run.
        let many = count / SORT_RUNS_PER_LEAF >= self.index.leaf_count();
        let copied = if many { self.index.copied() } else { None };
        let mut all = many.then(|| self.in_order(copied.as_ref()));
        let mut parts = RunCollector::with_capacity(count);
        let spans = interval.spans();
        let links =
            spans.flat_map(|(replica, first, last)| self.runs.between(replica, first, last));
        for link in links {
            match &mut all {
                Some(all) => all.each_part(&link, |len, is_alive, view| {
                    parts.push(len, is_alive, view);
                }),
                None => {
                    for (part, piece, skip) in self.spans_of(link.dots) {
                        let content = || piece.view(skip..skip + part.len as usize);
                        let is_alive = piece.span.visibility().is_alive();
                        parts.push(part.len, is_alive, is_alive.then(content));
                    }
                }
            }
            parts.close(&link, sink);
        }
        parts.finish(sink);
    }

    /// Like [`Self::give`], but sends the live elements in `revived` as tombstones.
    pub(crate) fn give_without(
        &self,
        interval: Interval<'_>,
        revived: &DotSet,
        sink: &mut dyn RunSink<C>,
    ) {
        let mut parts = RunCollector::with_capacity(self.count_in(interval));
        let spans = interval.spans();
        for link in spans.flat_map(|(replica, first, last)| self.runs.between(replica, first, last))
        {
            for (part, piece, skip) in self.spans_of(link.dots) {
                let mut next = part.start.seq;
                let mut push_up_to = |end: u64, is_alive: bool| {
                    let (before, len) = (next - part.start.seq, end - next);
                    next = end;
                    if len > 0 {
                        let view = is_alive.then(|| {
                            piece.view(skip + before as usize..skip + (before + len) as usize)
                        });
                        parts.push(len, is_alive, view);
                    }
                };
                let is_alive = piece.span.visibility().is_alive();
                for gone in revived.parts_in(part) {
                    push_up_to(gone.start.seq, is_alive);
                    push_up_to(gone.end(), false);
                }
                push_up_to(part.end(), is_alive);
            }
            parts.close(&link, sink);
        }
        parts.finish(sink);
    }

    /// Returns the earliest minute of insertion.
    pub(crate) fn first_minute(&self) -> Option<Minute> {
        self.runs.first_minute()
    }

    /// Iterates over the content, including hidden content, in any order.
    pub(crate) fn all_contents(&self) -> impl Iterator<Item = &C> {
        self.index.all_contents()
    }

    /// Restores the garbage-collected elements in `wanted` and their ancestors as tombstones, taking them from `items`. All
    /// of `items` must already be covered by the version `seen`.
    pub(crate) fn restore_tombstones(
        &mut self,
        items: &RunItems<C>,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Result<(), MergeError> {
        self.incoming(items, wanted, seen)?;
        self.join_with(items, None, wanted, seen, None);
        Ok(())
    }

    /// Like [`DotStore::check`], but the elements in `wanted` must also be known or restorable.
    pub(crate) fn check_with(
        &self,
        items: &RunItems<C>,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Result<Option<Prebuilt<C>>, MergeError> {
        let built = self.built(items, wanted, seen);
        if built.is_none() {
            self.incoming(items, wanted, seen)?;
        }
        Ok(built)
    }

    /// Builds a new sequence from `items` alone. Returns `None` unless `self` is empty and the items are all new, form a
    /// valid Fugue tree and contain the elements in `wanted`.
    pub(crate) fn built(
        &self,
        items: &RunItems<C>,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Option<Prebuilt<C>> {
        let is_new = |run: RunLink| seen.get(run.dots.start.replica) < run.dots.start.seq;
        if !self.runs.is_empty() || !items.links().all(is_new) {
            return None;
        }
        let built = build(&items.columns())?;
        let is_whole = wanted.iter().all(|&dot| built.knows(dot));
        is_whole.then(|| Box::new(built))
    }

    /// Like [`DotStore::join`], but also restores the garbage-collected elements in `wanted` as tombstones. Records
    /// patches if `patches` is `Some`.
    pub(crate) fn join_with(
        &mut self,
        items: &RunItems<C>,
        built: Option<Prebuilt<C>>,
        wanted: &[Dot],
        seen: &VersionVector,
        mut patches: Option<&mut Vec<Patch<C>>>,
    ) {
        if let Some(built) = built.or_else(|| self.built(items, wanted, seen)) {
            *self = *built;
            if let Some(patches) = patches.filter(|_| self.extent() != Extent::default()) {
                let mut all = C::Told::default();
                self.contents().for_each(|part| C::tell(part, &mut all));
                patches.reserve_exact(1);
                patches.push(Patch {
                    at: Extent::default(),
                    deleted: Extent::default(),
                    inserted: Some(all),
                });
            }
            return;
        }
        let union = items.many().and_then(|items| self.bulk_merged(items, seen));
        if let Some(union) = union.filter(|union| wanted.iter().all(|&dot| union.knows(dot))) {
            *self = *union;
            if let Some(patches) = patches {
                self.patches_after(seen, patches);
            }
            return;
        }
        let incoming = self.incoming(items, wanted, seen);
        let Ok(Incoming { restored, new }) = incoming else {
            unreachable!("the items were checked")
        };
        self.restored = restored.iter().map(RunItem::dots).collect();
        for run in restored {
            self.absorb(run, None);
        }
        for run in new {
            let whole = items.item(run as usize);
            let seen = seen.get(whole.start.replica);
            let run = whole.after(seen);
            let run = run.expect("only runs with unseen elements were ordered");
            self.absorb(run, patches.as_deref_mut());
        }
    }

    /// Inserts a run whose elements are all new to the sequence.
    fn absorb(&mut self, run: RunItem<C>, patches: Option<&mut Vec<Patch<C>>>) {
        let mut builder = patches.map(PatchBuilder::new);
        self.integrate(run, &mut |at, content| {
            if let Some(builder) = &mut builder {
                let all = content.extent();
                builder.came(at, all, content.view(0..all.chars));
            }
        });
    }
}
