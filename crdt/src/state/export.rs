//! Exports a version range of the state as a payload or as bytes.

use super::{ContainerId, DocState, ROOT};
use crate::causal::DotStore;
use crate::codec::FullDelta;
use crate::container::{BodyPayload, DeltaPayload, PayloadView, TableEntry};
use crate::limits;
use crate::model::{Dot, DotRun, Interval, Key, PathSegment};
use crate::replica::Delta;
use crate::util::ordered;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// A delta's container table, and a list of (table index, `T`) for some of its containers.
pub(super) type Tabulated<T> = (Vec<TableEntry>, Vec<(u32, T)>);

/// If more than `1 / SCAN_DIVISOR` of all containers are involved, scanning the arena beats looking
/// up each. Small in debug builds, so that small tests use both methods.
const SCAN_DIVISOR: usize = if cfg!(debug_assertions) { 2 } else { 8 };

impl DocState {
    /// Builds a delta's container table for `ids` and their ancestors, in path order. `ids` must be sorted. Also
    /// returns (table index, index in `ids`) for each of `ids`. The cost depends on the result, not on the size of
    /// the enclosing maps.
    pub(super) fn tabulate(&self, ids: &[ContainerId]) -> Tabulated<usize> {
        let named = self.named(ids);
        // When most containers are involved, precompute the index in `named` of each parent's first child.
        let mut firsts = Vec::new();
        if ids.len() > self.containers.arena.len() / SCAN_DIVISOR {
            firsts.resize(self.containers.arena.len(), 0);
            let numbered = named.iter().enumerate().rev();
            numbered.for_each(|(at, &(parent, _))| firsts[parent as usize] = at);
        }
        let others = self.containers.arena.len() - ids.len();
        let mut table = Vec::with_capacity(named.len());
        let mut numbers = Vec::with_capacity(ids.len());
        // The stack of unvisited containers: the index in `named` and the parent's table index.
        let mut open: Vec<(usize, u32)> = Vec::new();
        let (mut id, mut number) = (ROOT, 0);
        loop {
            // Narrow the binary search: `ids` is sorted, has no duplicates and omits only `others` IDs, so the
            // index of `id` lies in `id - others..=id`.
            let first = (id as usize).saturating_sub(others).min(ids.len());
            let end = ids.len().min(id as usize + 1);
            if let Ok(at) = ids[first..end].binary_search(&id) {
                numbers.push((number, first + at));
            }
            if self.containers.has_children(id) {
                let first = firsts.get(id as usize).copied();
                let first =
                    first.unwrap_or_else(|| named.partition_point(|&(parent, _)| parent < id));
                let inside = named[first..]
                    .iter()
                    .take_while(|&&(parent, _)| parent == id);
                let end = first + inside.count();
                open.extend((first..end).rev().map(|child| (child, number)));
            }
            let Some((next, parent)) = open.pop() else {
                return (table, numbers);
            };
            id = named[next].1;
            let segment = self.containers.segment_of(id).clone();
            let generation = self.get(id).generation;
            table.push(TableEntry {
                parent,
                generation,
                segment,
            });
            number = table.len() as u32;
        }
    }

    /// Returns these containers and their ancestors as (parent, child), sorted by parent and
    /// segment.
    fn named(&self, ids: &[ContainerId]) -> Vec<(ContainerId, ContainerId)> {
        // When most containers are involved, a scan is faster than a sort.
        if ids.len() > self.containers.arena.len() / SCAN_DIVISOR {
            let mut is_known = vec![false; self.containers.arena.len()];
            for &(mut id) in ids {
                while id != ROOT && !std::mem::replace(&mut is_known[id as usize], true) {
                    id = self.get(id).parent;
                }
            }
            let mut named = Vec::new();
            for parent in 0..self.containers.arena.len() as ContainerId {
                let known = self
                    .containers
                    .children(parent)
                    .filter(|&id| is_known[id as usize]);
                known.for_each(|id| named.push((parent, id)));
            }
            return named;
        }
        let mut named: Vec<(ContainerId, (&PathSegment, u32), ContainerId)> = Vec::new();
        let mut known = BTreeSet::new();
        for &(mut id) in ids {
            while let Some(segment) = self.get(id).segment.as_ref().filter(|_| known.insert(id)) {
                named.push((self.get(id).parent, (segment, self.get(id).generation), id));
                id = self.get(id).parent;
            }
        }
        ordered::sort(&mut named);
        let named = named.into_iter().map(|(parent, _, id)| (parent, id));
        named.collect()
    }

    /// Encodes a delta and appends it to `out`. `head` is the delta without its content, which is read from this state.
    pub(crate) fn encode_with(&self, mut head: Delta, out: &mut Vec<u8>) {
        head.items = self.records(head.interval());
        let ids = self.containers_in(head.interval());
        if let ([id], false) = (&ids[..], head.from.is_empty()) {
            head.items = self.collect_one(*id, head.interval());
            head.encode_into(out);
        } else if !self.encode_in_place(&head, ids, out) {
            head.items = self.collect(head.interval());
            head.encode_into(out);
        }
    }

    /// Encodes a delta directly from the state, copying only containers that are partly in its version range.
    /// Returns `false` and writes nothing if the delta might qualify for the compact single-operation encoding.
    fn encode_in_place(&self, head: &Delta, mut ids: Vec<ContainerId>, out: &mut Vec<u8>) -> bool {
        let interval = head.interval();
        let is_all = interval.from.is_empty();
        // The single-operation encoding covers only the containers on one path, with one item each. Anything larger
        // needs the full format.
        let mut is_full_delta = ids.len() > limits::DEPTH_MAX;
        let mut copies: Vec<(ContainerId, BodyPayload)> = Vec::new();
        ids.retain(|&id| {
            let container = self.get(id);
            // Reading a body is a cache miss. Each child adds at most 1 to the live count, so any excess is in the body.
            if is_all && is_full_delta && container.live > container.children.len() {
                return true;
            }
            let body = &container.body;
            let copy = (!is_all && !body.is_in(interval)).then(|| body.collect(interval));
            let payload = copy
                .as_ref()
                .map_or_else(|| body.payload(interval), PayloadView::from);
            is_full_delta = is_full_delta || payload.has(2);
            let is_present = payload.has(1);
            copies.extend(copy.filter(|_| is_present).map(|copy| (id, copy)));
            is_present
        });
        if is_full_delta {
            let (table, numbers) = self.tabulate(&ids);
            let payload = |id| match copies.binary_search_by_key(&id, |&(id, _)| id) {
                Ok(at) => PayloadView::from(&copies[at].1),
                Err(_) => self.get(id).body.payload(interval),
            };
            let numbers = numbers.into_iter();
            let bodies = numbers.map(|(number, at)| (number, payload(ids[at])));
            let full = FullDelta {
                head,
                table: &table,
                bodies: bodies.collect(),
            };
            full.encode_into(out);
        }
        is_full_delta
    }

    pub(super) fn tabulate_one(&self, mut id: ContainerId, items: BodyPayload) -> DeltaPayload {
        let depth = self.containers.depth(id) as u32;
        let mut table = Vec::with_capacity(depth as usize);
        while let Some(segment) = self.get(id).segment.clone() {
            let parent = depth - 1 - table.len() as u32;
            let generation = self.get(id).generation;
            table.push(TableEntry {
                parent,
                generation,
                segment,
            });
            id = self.get(id).parent;
        }
        table.reverse();
        DeltaPayload {
            table,
            bodies: vec![(depth, items)],
            ..DeltaPayload::default()
        }
    }

    pub(crate) fn erased(&self, all: Interval<'_>) -> Vec<(Dot, Vec<DotRun>)> {
        self.erasures.collect(all)
    }

    /// Returns the erasures and deletion markers in `interval`, as a payload without content.
    pub(crate) fn records(&self, interval: Interval<'_>) -> DeltaPayload {
        DeltaPayload {
            erasures: self.erasures.collect(interval),
            markers: self.containers.deletions.markers.collect(interval),
            ..DeltaPayload::default()
        }
    }

    /// Like [`DotStore::collect`], if only this container has dots in `interval`.
    fn collect_one(&self, id: ContainerId, interval: Interval<'_>) -> DeltaPayload {
        let found = self.get(id).body.collect(interval);
        let found = Some(found).filter(|found| !found.is_empty());
        let items = found.map(|found| self.tabulate_one(id, found));
        let DeltaPayload { table, bodies, .. } = items.unwrap_or_default();
        let mut items = DeltaPayload {
            table,
            bodies,
            ..self.records(interval)
        };
        items.omit_path();
        items
    }

    /// Like [`DotStore::collect`], but also includes `anchors` and their ancestors.
    pub(crate) fn collect_with(&self, interval: Interval<'_>, anchors: &[Dot]) -> DeltaPayload {
        let dot_index = self.containers_in(interval);
        if let ([id], true) = (&dot_index[..], anchors.is_empty()) {
            return self.collect_one(*id, interval);
        }
        let dot_index = dot_index.into_iter();
        let found = dot_index.map(|id| (id, self.get(id).body.collect(interval)));
        let mut found: Vec<_> = found.collect();
        let mut by_container: BTreeMap<ContainerId, Vec<Dot>> = BTreeMap::new();
        for &dot in anchors {
            let one = DotRun { start: dot, len: 1 };
            for (_, mut id) in self.dot_index.of(one) {
                by_container.entry(id).or_default().push(dot);
                // The peer may also lack the elements that enclose the container.
                while let Some(PathSegment { key, .. }) = &self.get(id).segment {
                    id = self.get(id).parent;
                    if let Key::Element(element) = key {
                        by_container.entry(id).or_default().push(*element);
                    }
                }
            }
        }
        for (id, dots) in by_container {
            let body = &self.get(id).body;
            let at = found.binary_search_by_key(&id, |&(id, _)| id);
            let at = at.unwrap_or_else(|at| {
                found.insert(at, (id, BodyPayload::none(body.kind())));
                at
            });
            found[at].1.add_tombstones(body, &dots, interval.from);
        }
        found.retain(|(_, items)| !items.is_empty());
        let (ids, found): (Vec<ContainerId>, Vec<BodyPayload>) = found.into_iter().unzip();
        let (table, numbers) = self.tabulate(&ids);
        let mut found: Vec<Option<BodyPayload>> = found.into_iter().map(Some).collect();
        let bodies = numbers.into_iter();
        let bodies = bodies.filter_map(|(number, at)| Some((number, found[at].take()?)));
        let mut items = DeltaPayload {
            table,
            bodies: bodies.collect(),
            ..self.records(interval)
        };
        items.omit_path();
        items
    }

    /// Returns the sorted IDs of the containers that have dots in `interval`.
    pub(crate) fn containers_in(&self, interval: Interval<'_>) -> Vec<ContainerId> {
        let mut found = Vec::new();
        for (replica, first, last) in interval.spans() {
            let run = DotRun {
                start: Dot::new(replica, first),
                len: last - first + 1,
            };
            self.dot_index.each_of(run, |_, id| {
                if found.last() != Some(&id) {
                    found.push(id);
                }
            });
        }
        // When most containers are involved, a scan is faster than a sort.
        if found.len() > self.containers.arena.len() / SCAN_DIVISOR {
            let mut is_present = vec![false; self.containers.arena.len()];
            for id in found.drain(..) {
                is_present[id as usize] = true;
            }
            let there = (0..).zip(is_present).filter(|&(_, is_present)| is_present);
            found.extend(there.map(|(id, _)| id));
            return found;
        }
        ordered::sort(&mut found);
        found.dedup();
        found
    }
}
