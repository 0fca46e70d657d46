//! The tree as a store of dots: what it takes in; [`collect`](super::collect) has what it gives out.

use crate::ordered::{self, BTreeMap, BTreeSet};
use std::borrow::Cow;

use super::{ContainerId, Listed, Noted, Tree, ROOT};
use crate::container::text::Span;
use crate::container::{Body, BodyItems, ChangeKind, Plan};
use crate::document::erasures::Erasures;
use crate::document::items::{Items, Place};
use crate::document::path::Kind;
use crate::map::MapItem;
use crate::{Dot, DotRun, DotSet, DotStore, Interval, MergeError, ReplicaId, Stamp, VersionVector};

/// A plan of fewer runs is not kept.
const KEPT_MIN: usize = 8;

/// What was found out while items were checked.
#[derive(Default)]
pub(crate) struct Plans {
    /// As [`Items::wanted`].
    wanted: BTreeMap<u32, Vec<Dot>>,
    /// For sequences that nothing is here of yet, by the number of the container: that of small ones is soon
    /// made again.
    each: Vec<(u32, Plan)>,
}

/// Runs of dots that it is quicker to settle one by one; fewer in debug builds, so that small tests have more.
const MANY: usize = if cfg!(debug_assertions) { 2 } else { 64 };

impl Tree {
    /// The same items with the container named that they leave to [what they hang on](Items::beside); `None` if they name it.
    pub(crate) fn placed(&self, items: &Items) -> Result<Option<Items>, MergeError> {
        let Some(start) = items.beside() else {
            return Ok(None);
        };
        let Some((_, id)) = self.homes.first_of(DotRun { start, len: 1 }) else {
            // With all else that may be missing: who asks for one, and then for another, never has both.
            let again = items.bodies[0].1.elements_again();
            let anchors = [start].into_iter().chain(again).collect();
            return Err(MergeError::MissingAnchors { anchors });
        };
        let body = items.bodies[0].1.lone();
        if self.get(id).body.kind() != body.kind() {
            return Err(MergeError::DotConflict { dot: start });
        }
        Ok(Some(self.tabulate_one(id, body)))
    }

    /// Makes sure that elements that were seen before are not said to be somewhere else, nor marks of this text.
    fn check_homes(
        &self,
        items: &BodyItems,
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
                let mut homes = self.homes.of(DotRun { len, ..run }).into_iter();
                let other = |(part, id): (DotRun, _)| match here {
                    Some(here) if here == id => self.get(id).body.mark_in(part),
                    _ => Some(part.start),
                };
                elsewhere = homes.find_map(other);
            }
        });
        elsewhere.map_or(Ok(()), |dot| Err(MergeError::DotConflict { dot }))
    }

    /// Names the containers. If their dots are many and the first, it notes where all of them are at once, and says so.
    fn name_first(&mut self, items: &Items, seen: &VersionVector) -> (Vec<ContainerId>, bool) {
        let ids = self.containers.name_all(&items.table);
        let runs = || items.bodies().map(BodyItems::run_count).sum::<usize>();
        let is_first = self.homes.is_empty() && runs() > MANY;
        if is_first {
            let twice = self.homes.settle_all(|settle| {
                for (number, body) in &items.bodies {
                    let id = ids[*number as usize];
                    let mut each = |run| {
                        if let Some(new) = new_of(run, seen) {
                            settle(&[new], id);
                        }
                    };
                    // They are sorted when all are there; but the many of one map mostly come to few.
                    if body.run_count() > MANY {
                        body.for_each_sorted_run(&mut each);
                    } else {
                        body.for_each_run(&mut each);
                    }
                }
            });
            debug_assert_eq!(twice, None, "the items were checked");
        }
        (ids, is_first)
    }

    /// Takes in the items of containers, those that nobody else needs without a copy.
    fn join_each(
        &mut self,
        items: &Items,
        (ids, are_settled): (Vec<ContainerId>, bool),
        bodies: &mut dyn Iterator<Item = (u32, Cow<'_, BodyItems>)>,
        Plans { mut wanted, each }: Plans,
        (seen, noted): (&VersionVector, &mut Noted),
    ) {
        let mut plans = each.into_iter().peekable();
        for (number, items) in bodies {
            let wanted = wanted.remove(&number).unwrap_or_default();
            let id = ids[number as usize];
            let plan = plans.next_if(|(planned, _)| *planned == number);
            let plan = plan.map(|(_, plan)| plan);
            let container = self.get(id);
            let before = container.body.live_len();
            let counted = container.body.counted(&items);
            // What is changed at the keys of a map may leave a container there that is of no use.
            let is_told = !noted.is_silent() || container.live > 0;
            if !are_settled {
                for_each_new_run(&items, seen, |run| self.homes.settle(id, [run]));
            }
            // Of what is taken over nothing is left then; else it is cheaper in memory when all is joined.
            let kept = match &items {
                Cow::Borrowed(items) => Some(*items),
                Cow::Owned(items) => {
                    self.name_children(id, items);
                    None
                }
            };
            let places = self.mark_cache.take(id).filter(|_| is_told);
            let places = places.map(|places| (places, new_spans(&items, seen)));
            let change = self
                .body_mut(id)
                .join(items, plan, &wanted, (seen, is_told));
            if let Some((places, new)) = places {
                self.mark_cache
                    .put_shifted(id, &self.get(id).body, places, &change, new);
            }
            self.containers.note(id, change, noted);
            self.settle_restored(id);
            if !counted.is_empty() {
                let gone = counted.difference(&self.get(id).body.alive_of(&counted));
                self.unsettle(gone.runs(), Some(id));
            }
            self.recount(id, before, noted);
            if self.get(id).live == 0 {
                self.containers.loose.push(id);
            }
            if let Some(items) = kept {
                self.name_children(id, items);
            }
        }
        // Lists of which the delta says nothing but what is in their elements.
        for (number, wanted) in wanted {
            let id = ids[number as usize];
            let nothing = Cow::Owned(BodyItems::none(Kind::List));
            let change = self.body_mut(id).join(nothing, None, &wanted, (seen, true));
            if !matches!(&change, ChangeKind::List(patches) if patches.is_empty()) {
                self.containers.note(id, change, noted);
            }
            self.settle_restored(id);
        }
        for (_, runs) in items.erasures.iter().filter(|(by, _)| !seen.contains(*by)) {
            self.departed.clear(&mut self.containers.loose);
            self.loosen_homes(runs);
        }
        self.erasures.join(&items.erasures, (), seen, &mut ());
        self.settle_dozing(noted);
    }

    /// Adds the elements of lists that were dropped here and that the items can bring back. In a journal, what they came along
    /// for may have been erased since, and what follows hangs on them all the same.
    fn want_carried(
        &self,
        items: &Items,
        ids: &[Option<ContainerId>],
        seen: &VersionVector,
        wanted: &mut BTreeMap<u32, Vec<Dot>>,
    ) {
        let nothing = Body::new(Kind::List);
        for (number, items) in &items.bodies {
            let body = ids[*number as usize].map_or(&nothing, |id| &self.get(id).body);
            let (BodyItems::List(runs), Body::List(list)) = (items, body) else {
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

    /// Notes which containers a map has.
    fn name_children(&mut self, id: ContainerId, items: &BodyItems) {
        if let BodyItems::Map { children, .. } = items {
            // A container that is there may still be empty, and so have no items of its own. Many may say so.
            let mut next = Listed::default();
            for said in children.chunk_by(|a, b| a.key == b.key) {
                let (name, kind) = &said[0].key;
                let name = name.as_str().into();
                if self
                    .containers
                    .child_along(&mut next, id, name, *kind)
                    .is_none()
                {
                    self.containers.child_named_at(id, name, *kind);
                }
            }
        }
    }

    fn settle_restored(&mut self, id: ContainerId) {
        // It was just written to, and this changes nothing of what is derived from it.
        let restored = self.containers.arena[id].body.take_restored();
        self.homes.settle(id, restored);
    }

    /// See [`Doc::restore_tombstones`](crate::Doc::restore_tombstones). `seen` covers all items.
    pub(crate) fn restore_tombstones(
        &mut self,
        items: &Items,
        seen: &VersionVector,
    ) -> Result<bool, MergeError> {
        let named = self.placed(items)?;
        let items = named.as_ref().unwrap_or(items);
        let mut ids = Vec::new();
        let mut result = Ok(false);
        for (number, body) in &items.bodies {
            // Each element of a run is the parent of the next, so the last one implies the rest.
            let mut wanted = Vec::new();
            body.for_each_element_run(|run| {
                let start = run.start.plus(run.len - 1);
                if self.homes.first_of(DotRun { start, len: 1 }).is_none() {
                    wanted.push(start);
                }
            });
            if wanted.is_empty() {
                continue;
            }
            if ids.is_empty() {
                ids = self.containers.name_all(&items.table);
            }
            let id = ids[*number as usize];
            self.mark_cache.take(id);
            let restored = self
                .check_homes(body, Some(id), seen)
                .and_then(|()| self.body_mut(id).restore_tombstones(body, &wanted, seen));
            self.settle_restored(id);
            result = result.and(restored.map(|()| true));
        }
        self.containers.loose.extend(ids);
        self.sweep();
        result
    }

    /// Drops deleted elements that nothing needs; it is no change.
    pub(crate) fn drop_elements(&mut self, dots: &DotSet) {
        let mut parts: Vec<(ContainerId, DotRun)> = Vec::new();
        for run in dots.runs() {
            self.homes.each_of(run, |part, id| parts.push((id, part)));
        }
        ordered::sort(&mut parts);
        for of_one in parts.chunk_by(|(one, _), (other, _)| one == other) {
            // Neighbours may be two entries of the homes, so each is cut out by itself.
            for &(_, run) in of_one {
                self.homes.cut_out(run);
            }
            let (id, _) = of_one[0];
            let dots = of_one.iter().map(|&(_, run)| run).collect();
            self.body_mut(id).drop_elements(&dots);
            self.containers.loose.push(id);
        }
        self.sweep();
    }
}

/// Those of the dots that were not seen, if there are any.
fn new_of(run: DotRun, seen: &VersionVector) -> Option<DotRun> {
    let skip = (seen.get(run.start.replica) + 1).saturating_sub(run.start.seq);
    let len = run.len.checked_sub(skip).filter(|&len| len > 0)?;
    let start = run.start.plus(skip);
    Some(DotRun { start, len })
}

/// What the marks say that are new.
fn new_spans(items: &BodyItems, seen: &VersionVector) -> BTreeSet<Span> {
    let mut spans = BTreeSet::new();
    if let BodyItems::Text(text) = items {
        for MapItem { key, sibling } in &text.marks {
            if !seen.contains(sibling.dot) {
                spans.insert(key.clone());
            }
        }
    }
    spans
}

/// Calls back with the dots that are new, neighbours together.
fn for_each_new_run(items: &BodyItems, seen: &VersionVector, mut each: impl FnMut(DotRun)) {
    let mut last: Option<DotRun> = None;
    items.for_each_sorted_run(&mut |run| {
        let Some(DotRun { start, len }) = new_of(run, seen) else {
            return;
        };
        match &mut last {
            Some(last) if last.start.plus(last.len) == start => last.len += len,
            _ => {
                let before = last.replace(DotRun { start, len });
                before.into_iter().for_each(&mut each);
            }
        }
    });
    last.into_iter().for_each(each);
}

impl DotStore for Tree {
    type Items = Items;
    type Effects = Noted;
    type Plan = Plans;

    fn collect(&self, interval: Interval<'_>) -> Items {
        self.collect_with(interval, &[])
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        let mut live = self.erasures.live_in(interval);
        for id in self.containers_in(interval) {
            live.extend(&self.get(id).body.live_in(interval));
        }
        live
    }

    fn dots_of(items: &Items) -> DotSet {
        let mut live = Erasures::dots_of(&items.erasures);
        for items in items.bodies() {
            live.extend(&items.live());
        }
        live
    }

    fn max_stamp(items: &Items, of: Option<ReplicaId>) -> Option<Stamp> {
        items.bodies().filter_map(|body| body.max_stamp(of)).max()
    }

    fn check(&self, items: &Items, seen: &VersionVector) -> Result<Self::Plan, MergeError> {
        let named = self.placed(items)?;
        let items = named.as_ref().unwrap_or(items);
        let mut ids = Vec::with_capacity(items.table.len() + 1);
        ids.push(Some(ROOT));
        for Place { parent, step } in &items.table {
            let parent: Option<ContainerId> = ids[*parent as usize];
            ids.push(parent.and_then(|parent| self.containers.child(parent, step)));
        }
        let mut wanted = items.wanted();
        if self.keeps_skeletons {
            self.want_carried(items, &ids, seen, &mut wanted);
        }
        let (mut missing, mut each) = (Vec::new(), Vec::new());
        let mut check = |number: u32, items: &BodyItems| {
            let wanted = wanted.get(&number).map_or(&[][..], Vec::as_slice);
            self.check_homes(items, ids[number as usize], seen)?;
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
            check(number, &BodyItems::none(Kind::List))?;
        }
        if missing.is_empty() {
            Ok(Plans { wanted, each })
        } else {
            Err(MergeError::MissingAnchors { anchors: missing })
        }
    }

    fn join(&mut self, items: &Items, plans: Self::Plan, seen: &VersionVector, noted: &mut Noted) {
        let named = self.placed(items).ok().flatten();
        let items = named.as_ref().unwrap_or(items);
        let bodies = items.bodies.iter();
        let mut bodies = bodies.map(|(number, body)| (*number, Cow::Borrowed(body)));
        let first = self.name_first(items, seen);
        self.join_each(items, first, &mut bodies, plans, (seen, noted));
    }

    fn take(&mut self, items: Items, plans: Self::Plan, seen: &VersionVector, noted: &mut Noted) {
        let named = self.placed(&items).ok().flatten();
        let mut items = named.unwrap_or(items);
        let first = self.name_first(&items, seen);
        let bodies = std::mem::take(&mut items.bodies).into_iter();
        let mut bodies = bodies.map(|(number, body)| (number, Cow::Owned(body)));
        self.join_each(&items, first, &mut bodies, plans, (seen, noted));
    }

    fn remove(&mut self, dots: &DotSet, noted: &mut Noted) {
        let mut parts: Vec<(ContainerId, DotRun)> = Vec::new();
        for run in dots.runs() {
            self.homes.each_of(run, |part, id| parts.push((id, part)));
        }
        // What is inside goes first, or it would keep what it is in for a moment.
        ordered::sort_by_key(&mut parts, |&(id, run)| {
            (std::cmp::Reverse(self.containers.depth(id)), id, run.start)
        });
        noted.let_doze();
        for of_one in parts.chunk_by(|(one, _), (other, _)| one == other) {
            let dots = of_one.iter().map(|&(_, run)| run).collect();
            self.remove_from(of_one[0].0, &dots, noted);
        }
        self.erasures.remove(dots, &mut ());
    }
}
