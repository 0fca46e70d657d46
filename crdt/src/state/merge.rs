//! The general merge path: validates a payload, then applies it to each container.

use std::borrow::Cow;

use super::container_tree::ChildCursor;
use super::erasures::Erasures;
use super::events::EventLog;
use super::{ContainerId, DocState, ROOT};
use crate::causal::{DotStore, Removals};
use crate::container::{Body, BodyPayload, ChangeKind, DeltaPayload, MapRecord, MergePlan};
use crate::model::{Dot, DotRun, DotSet, Interval, Kind, MarkSpan, MergeError, ReplicaId};
use crate::model::{Timestamp, VersionVector};
use crate::types::MapItem;
use crate::util::ordered;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// The minimum number of runs for which a sequence built during validation is kept for the merge. Smaller ones are
/// cheap to rebuild.
const KEPT_MIN: usize = 8;

/// The results of validation that the merge reuses.
#[derive(Default)]
pub(crate) struct MergePlans {
    /// The elements that each list must contain after the merge, at least as tombstones; see
    /// [`DeltaPayload::wanted`].
    wanted: BTreeMap<u32, Vec<Dot>>,
    /// The sequences that were built while validating payloads for empty containers. Each is paired with its
    /// container's index in the delta's container table.
    each: Vec<(u32, MergePlan)>,
    /// The records of a payload that the merge consumes.
    records: Vec<(u32, MapRecord)>,
}

/// Up to this many runs, indexing them one by one beats a bulk insertion. Small in debug builds, so
/// that small tests exceed it.
const BULK_THRESHOLD: usize = if cfg!(debug_assertions) { 2 } else { 64 };

impl DocState {
    /// Returns the container for each index of a payload's table, if this replica has it.
    #[inline]
    pub(crate) fn listed_containers(&self, items: &DeltaPayload) -> Vec<Option<ContainerId>> {
        let mut ids = Vec::with_capacity(items.table.len() + 1);
        ids.push(Some(ROOT));
        for entry in &items.table {
            let parent: Option<ContainerId> = ids[entry.parent as usize];
            ids.push(parent.and_then(|parent| self.containers.listed_child(parent, entry)));
        }
        ids
    }

    /// Whether a container is a map that has the value `dot` at `key`.
    pub(crate) fn has_at(&self, id: ContainerId, key: &str, dot: Dot) -> bool {
        matches!(&self.get(id).body, Body::Map(map) if map.dots_at(key).any(|it| it == dot))
    }

    /// Returns a copy of the payload with its container path filled in, or `None` if the payload already has its path.
    pub(crate) fn with_explicit_path(
        &self,
        items: &DeltaPayload,
    ) -> Result<Option<DeltaPayload>, MergeError> {
        let Some(start) = items.beside() else {
            return Ok(None);
        };
        let Some((_, id)) = self.dot_index.first_of(DotRun { start, len: 1 }) else {
            // Report all missing elements in one error. The sender's reply includes only the requested elements, so
            // separate requests would never deliver all of them in one delta.
            let again = items.bodies[0].1.restored_elements();
            let anchors = [start].into_iter().chain(again).collect();
            return Err(MergeError::MissingAnchors { anchors });
        };
        let body = items.bodies[0].1.lone();
        if self.get(id).body.kind() != body.kind() {
            return Err(MergeError::DotConflict { dot: start });
        }
        Ok(Some(self.tabulate_one(id, body)))
    }

    /// Detects reused dots: an incoming element with an already seen dot must not belong to another container or to
    /// a formatting mark.
    fn check_dot_owners(
        &self,
        items: &BodyPayload,
        here: Option<ContainerId>,
        seen: &VersionVector,
    ) -> Result<(), MergeError> {
        if seen.is_empty() {
            return Ok(());
        }
        let mut elsewhere = None;
        items.for_each_element_run(|run| {
            let known = (seen.get(run.start.replica) + 1).saturating_sub(run.start.seq);
            let len = known.min(run.len);
            if len > 0 && elsewhere.is_none() {
                let mut dot_index = self.dot_index.of(DotRun { len, ..run }).into_iter();
                let other = |(part, id): (DotRun, _)| match here {
                    Some(here) if here == id => self.get(id).body.mark_in(part),
                    _ => Some(part.start),
                };
                elsewhere = dot_index.find_map(other);
            }
        });
        elsewhere.map_or(Ok(()), |dot| Err(MergeError::DotConflict { dot }))
    }

    /// Finds or allocates the payload's containers. If the dot index is empty and the payload has
    /// many runs, also indexes them in bulk. Returns the IDs and whether it did so.
    fn prepare_containers(
        &mut self,
        items: &DeltaPayload,
        seen: &VersionVector,
    ) -> (Vec<ContainerId>, bool) {
        for &marker in items.markers.iter().filter(|it| !seen.contains(it.by)) {
            self.add_marker(marker);
        }
        let ids = self.containers.ensure_all(&items.table);
        let runs = || items.bodies().map(BodyPayload::run_count).sum::<usize>();
        let is_first =
            self.dot_index.is_empty() && runs() > BULK_THRESHOLD || !items.records.is_empty();
        if is_first {
            let twice = self.dot_index.insert_all(|settle| {
                for (number, body) in &items.bodies {
                    let id = ids[*number as usize];
                    let mut each = |run| {
                        if let Some(new) = new_of(run, seen) {
                            settle(&[new], id);
                        }
                    };
                    // `insert_all` sorts its input anyway, but sorting a large map's dots first usually joins them
                    // into a few runs.
                    if body.run_count() > BULK_THRESHOLD {
                        body.for_each_sorted_run(&mut each);
                    } else {
                        body.for_each_run(&mut each);
                    }
                }
                for (number, record) in &items.records {
                    record
                        .dot_runs()
                        .for_each(|run| settle(&[run], ids[*number as usize]));
                }
            });
            debug_assert_eq!(twice, None, "validation rejects duplicate dots");
        }
        (ids, is_first)
    }

    /// Merges each container's payload into the container. Owned payloads are moved instead of copied.
    fn join_each(
        &mut self,
        items: &DeltaPayload,
        (ids, are_indexed): (Vec<ContainerId>, bool),
        bodies: &mut dyn Iterator<Item = (u32, Cow<'_, BodyPayload>)>,
        MergePlans {
            mut wanted,
            each,
            records,
        }: MergePlans,
        (seen, events): (&VersionVector, &mut EventLog),
    ) {
        let mut plans = each.into_iter().peekable();
        let mut records = records.into_iter().peekable();
        for (_, runs) in items.erasures.iter().filter(|(by, _)| !seen.contains(*by)) {
            self.drop_revivals_of(runs, events);
        }
        self.erasures.join(&items.erasures, (), seen, &mut ());
        for (number, mut items) in bodies {
            if let Some((_, record)) = records.next_if(|(packed, _)| *packed == number) {
                self.adopt_record(ids[number as usize], record, events);
                if items.is_empty() {
                    continue;
                }
            }
            let dropped = self.drop_erased_revivals(&mut items, seen);
            if are_indexed {
                self.unindex(dropped.runs(), Some(ids[number as usize]));
            }
            let wanted = wanted.remove(&number).unwrap_or_default();
            let id = ids[number as usize];
            let plan = plans.next_if(|(planned, _)| *planned == number);
            let plan = plan.map(|(_, plan)| plan);
            let container = self.get(id);
            let before = container.body.live_len();
            let counted = container.body.counted(&items);
            // Even if events are off, the changed keys of a map show which children to garbage-collect, and the patches of a
            // text shift its cached mark positions.
            let uses_events = items.kind() == Kind::Map || self.mark_cache.contains(id);
            let emits_events = !events.is_silent()
                || uses_events
                    && (self.get(id).live > 0
                        || self.containers.has_deletions() && !seen.is_empty());
            if !are_indexed {
                items.for_each_sorted_run(&mut |run| self.dot_index.insert(id, new_of(run, seen)));
            }
            // Merging consumes an owned payload, so allocate its child containers first. For a borrowed payload,
            // allocating them afterwards uses less memory.
            let kept = match &items {
                Cow::Borrowed(items) => Some(*items),
                Cow::Owned(items) => {
                    self.ensure_children(id, items);
                    None
                }
            };
            let places = self.mark_cache.take(id).filter(|_| emits_events);
            let places = places.map(|places| (places, new_spans(&items, seen)));
            let change = self
                .body_mut(id)
                .join(items, plan, &wanted, (seen, emits_events));
            if let Some((places, new)) = places {
                self.mark_cache
                    .put_shifted(id, &self.get(id).body, places, &change, new);
            }
            self.containers.note(id, change, events);
            self.index_restored(id);
            if !counted.is_empty() {
                let gone = counted.difference(&self.get(id).body.alive_of(&counted));
                self.unindex(gone.runs(), Some(id));
            }
            self.recount(id, before, events);
            self.note_returns(id);
            if self.get(id).live == 0 {
                self.containers.gc_candidates.push(id);
            }
            if let Some(items) = kept {
                self.ensure_children(id, items);
            }
        }
        // A delta can write inside a list element without changing the list itself. If that element was
        // garbage-collected, restore its tombstone.
        for (number, wanted) in wanted {
            let id = ids[number as usize];
            let nothing = Cow::Owned(BodyPayload::none(Kind::List));
            let change = self.body_mut(id).join(nothing, None, &wanted, (seen, true));
            if !matches!(&change, ChangeKind::List(patches) if patches.is_empty()) {
                self.containers.note(id, change, events);
            }
            self.index_restored(id);
        }
        for (_, runs) in items.erasures.iter().filter(|(by, _)| !seen.contains(*by)) {
            self.clear_recent_deletes();
            self.queue_gc_of(runs);
        }
        self.copies.is_unchecked |= !items.erasures.is_empty();
        if !seen.is_empty() {
            let new = items.markers.iter().filter(|it| !seen.contains(it.by));
            self.apply_markers(&new.copied().collect::<Vec<_>>(), events);
        }
        self.flush_deferred(events);
    }

    /// Gives a map without values those of a record, whose dots are already indexed.
    fn adopt_record(&mut self, id: ContainerId, record: MapRecord, events: &mut EventLog) {
        if !events.is_silent() {
            let keys = record.entries().map(|entry| entry.key.into()).collect();
            self.containers.note(id, ChangeKind::Map(keys), events);
        }
        let live = record.len();
        if let Body::Map(map) = self.body_mut(id) {
            map.values = record.into();
        }
        self.count(id, (live, 0), events);
    }

    /// Adds to `wanted` the payload's list elements that this replica has garbage-collected, so that the merge restores
    /// their tombstones. When a `Journal` is replayed, later deltas may reference these elements even if the content
    /// that needed them was erased.
    fn request_tombstones(
        &self,
        items: &DeltaPayload,
        ids: &[Option<ContainerId>],
        seen: &VersionVector,
        wanted: &mut BTreeMap<u32, Vec<Dot>>,
    ) {
        let nothing = Body::new(Kind::List);
        for (number, items) in &items.bodies {
            let body = ids[*number as usize].map_or(&nothing, |id| &self.get(id).body);
            let (BodyPayload::List(runs), Body::List(list)) = (items, body) else {
                continue;
            };
            for run in runs.links().filter(|run| seen.contains(run.dots.start)) {
                let replica = run.dots.start.replica;
                let dot = Dot::new(replica, seen.get(replica).min(run.dots.end() - 1));
                if !list.cells.knows(dot) && body.check(items, &[dot], seen).is_ok() {
                    wanted.entry(*number).or_default().push(dot);
                }
            }
        }
    }

    /// Allocates a child container for each container entry in a map's payload.
    fn ensure_children(&mut self, id: ContainerId, items: &BodyPayload) {
        if let BodyPayload::Map { children, .. } = items {
            // A child container may be empty and have no payload of its own. Concurrent entries for the same
            // container are grouped.
            let mut next = ChildCursor::default();
            for payload in children.chunk_by(|a, b| a.key == b.key) {
                let (name, slot) = &payload[0].key;
                let name = name.as_str().into();
                if self
                    .containers
                    .child_along(&mut next, id, name, *slot)
                    .is_none()
                {
                    self.containers.ensure_slot(id, name, *slot);
                }
            }
        }
    }

    fn index_restored(&mut self, id: ContainerId) {
        // Bypass `body_mut`: the container was just written, and this call affects no cache.
        let restored = self.containers.arena[id].body.take_restored();
        if let Some(log) = &mut self.rollback {
            log.push_tombstones(&restored);
        }
        self.dot_index.insert(id, restored);
    }

    /// Restores garbage-collected tombstones from `items`; see
    /// [`Doc::restore_tombstones`](crate::Doc::restore_tombstones). The version `seen` must include every dot in
    /// `items`.
    pub(crate) fn restore_tombstones(
        &mut self,
        items: &DeltaPayload,
        seen: &VersionVector,
    ) -> Result<bool, MergeError> {
        let named = self.with_explicit_path(items)?;
        let items = named.as_ref().unwrap_or(items);
        let mut ids = Vec::new();
        let mut result = Ok(false);
        for (number, body) in &items.bodies {
            // In the Fugue tree, each element of a run is the parent of the next, so restoring the last one
            // restores the whole run.
            let mut wanted = Vec::new();
            body.for_each_element_run(|run| {
                let start = run.start.plus(run.len - 1);
                if self.dot_index.first_of(DotRun { start, len: 1 }).is_none() {
                    wanted.push(start);
                }
            });
            if wanted.is_empty() {
                continue;
            }
            if ids.is_empty() {
                ids = self.containers.ensure_all(&items.table);
            }
            let id = ids[*number as usize];
            self.mark_cache.take(id);
            let restored = self
                .check_dot_owners(body, Some(id), seen)
                .and_then(|()| self.body_mut(id).restore_tombstones(body, &wanted, seen));
            self.index_restored(id);
            result = result.and(restored.map(|()| true));
        }
        self.containers.gc_candidates.extend(ids);
        self.sweep();
        result
    }

    /// Drops tombstones that nothing references. This is local and creates no change.
    pub(crate) fn drop_elements(&mut self, dots: &DotSet) {
        let mut parts: Vec<(ContainerId, DotRun)> = Vec::new();
        for run in dots.runs() {
            self.dot_index
                .each_of(run, |part, id| parts.push((id, part)));
        }
        ordered::sort(&mut parts);
        for of_one in parts.chunk_by(|(one, _), (other, _)| one == other) {
            // Adjacent runs may be separate index entries, so remove each separately.
            for &(_, run) in of_one {
                self.dot_index.remove(run);
            }
            let (id, _) = of_one[0];
            let dots = of_one.iter().map(|&(_, run)| run).collect();
            self.body_mut(id).drop_elements(&dots);
            self.containers.gc_candidates.push(id);
        }
        self.sweep();
    }
}

/// Returns the part of `run` that is not in `seen`, if any.
pub(super) fn new_of(run: DotRun, seen: &VersionVector) -> Option<DotRun> {
    let skip = (seen.get(run.start.replica) + 1).saturating_sub(run.start.seq);
    let len = run.len.checked_sub(skip).filter(|&len| len > 0)?;
    let start = run.start.plus(skip);
    Some(DotRun { start, len })
}

/// Returns the name and range of each formatting mark in `items` that is not in `seen`.
fn new_spans(items: &BodyPayload, seen: &VersionVector) -> BTreeSet<MarkSpan> {
    let mut spans = BTreeSet::new();
    if let BodyPayload::Text(text) = items {
        for MapItem { key, sibling } in &text.marks {
            if !seen.contains(sibling.dot) {
                spans.insert(key.clone());
            }
        }
    }
    spans
}

impl DotStore for DocState {
    type Items = DeltaPayload;
    type Effects = EventLog;
    type Plan = MergePlans;

    fn collect(&self, interval: Interval<'_>) -> DeltaPayload {
        self.collect_with(interval, &[])
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        let mut live = self.erasures.live_in(interval);
        for id in self.containers_in(interval) {
            live.extend(&self.get(id).body.live_in(interval));
        }
        live
    }

    fn dots_of(items: &DeltaPayload) -> DotSet {
        let mut live = Erasures::dots_of(&items.erasures);
        for items in items.bodies() {
            live.extend(&items.live());
        }
        live
    }

    fn max_stamp(items: &DeltaPayload, of: Option<ReplicaId>) -> Option<Timestamp> {
        let mut max = items.bodies().filter_map(|body| body.max_stamp(of)).max();
        for (_, record) in &items.records {
            max = max.max(record.max_stamp(of));
        }
        max
    }

    fn check(&self, items: &DeltaPayload, seen: &VersionVector) -> Result<Self::Plan, MergeError> {
        let named = self.with_explicit_path(items)?;
        let items = named.as_ref().unwrap_or(items);
        let ids = self.listed_containers(items);
        let mut wanted = items.wanted();
        if self.keeps_tombstones {
            self.request_tombstones(items, &ids, seen, &mut wanted);
        }
        let (mut missing, mut each) = (Vec::new(), Vec::new());
        let mut check = |number: u32, items: &BodyPayload| {
            let wanted = wanted.get(&number).map_or(&[][..], Vec::as_slice);
            self.check_dot_owners(items, ids[number as usize], seen)?;
            let checked = match ids[number as usize] {
                Some(id) => self.get(id).body.check(items, wanted, seen),
                None => Body::new(items.kind()).check(items, wanted, seen),
            };
            match checked {
                Err(MergeError::MissingAnchors { anchors }) => missing.extend(anchors),
                other => {
                    let plan = other?.filter(|plan| plan.has_runs(KEPT_MIN));
                    each.extend(plan.map(|plan| (number, plan)));
                }
            }
            Ok(())
        };
        for (number, items) in &items.bodies {
            check(*number, items)?;
        }
        for &number in wanted.keys().filter(|number| items.is_silent(**number)) {
            check(number, &BodyPayload::none(Kind::List))?;
        }
        if missing.is_empty() {
            Ok(MergePlans {
                wanted,
                each,
                records: Vec::new(),
            })
        } else {
            Err(MergeError::MissingAnchors { anchors: missing })
        }
    }

    fn join(
        &mut self,
        items: &DeltaPayload,
        plans: Self::Plan,
        seen: &VersionVector,
        events: &mut EventLog,
    ) {
        let named = self.with_explicit_path(items).ok().flatten();
        let items = named.as_ref().unwrap_or(items);
        debug_assert!(items.records.is_empty(), "only `take` merges records");
        let bodies = items.bodies.iter();
        let mut bodies = bodies.map(|(number, body)| (*number, Cow::Borrowed(body)));
        let first = self.prepare_containers(items, seen);
        self.join_each(items, first, &mut bodies, plans, (seen, events));
    }

    fn take(
        &mut self,
        items: DeltaPayload,
        mut plans: Self::Plan,
        seen: &VersionVector,
        events: &mut EventLog,
    ) {
        let named = self.with_explicit_path(&items).ok().flatten();
        let mut items = named.unwrap_or(items);
        let first = self.prepare_containers(&items, seen);
        plans.records = std::mem::take(&mut items.records);
        let bodies = std::mem::take(&mut items.bodies).into_iter();
        let mut bodies = bodies.map(|(number, body)| (number, Cow::Owned(body)));
        self.join_each(&items, first, &mut bodies, plans, (seen, events));
    }

    fn remove(&mut self, dots: &DotSet, events: &mut EventLog) {
        let mut parts: Vec<(ContainerId, DotRun)> = Vec::new();
        for run in dots.runs() {
            self.dot_index
                .each_of(run, |part, id| parts.push((id, part)));
        }
        // Remove the dots of child containers first. A container with live content keeps its deleted parent visible.
        ordered::sort_by_key(&mut parts, |&(id, run)| {
            (std::cmp::Reverse(self.containers.depth(id)), id, run.start)
        });
        events.defer_empty();
        for of_one in parts.chunk_by(|(one, _), (other, _)| one == other) {
            let (id, runs) = (of_one[0].0, of_one.iter().map(|&(_, run)| run));
            // Usually one container holds all the dots, and they need not be copied.
            if runs.clone().eq(dots.runs()) {
                self.remove_from(id, dots, events);
            } else {
                self.remove_from(id, &runs.collect(), events);
            }
        }
        self.erasures.remove(dots, &mut ());
    }

    fn is_overwritten(&self, dot: Dot) -> bool {
        self.recent_deletes.overwritten.contains(dot)
    }

    fn learn_links(&mut self, removals: &Removals, to: &VersionVector) {
        self.read_links(removals, to);
    }

    fn add_links(&self, interval: Interval<'_>, removals: &mut Removals) {
        self.write_links(interval, removals);
    }
}
