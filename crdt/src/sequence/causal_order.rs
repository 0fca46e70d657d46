//! Orders the runs of a delta so that parents precede their children.

use super::Sequence;
use super::content::Content;
use super::payload::RunItems;
use super::run::{PieceItem, RunItem, RunLink};
use super::run_store::RunStore;
use crate::model::{Dot, DotRun, DotSet, MergeError, Side, VersionVector};
use crate::util::ordered;
use crate::util::ordered::BTreeMap;

/// The runs to integrate, parents first.
pub(crate) struct Incoming<C> {
    /// The garbage-collected tombstones that the merge needs and must restore first.
    pub(super) restored: Vec<RunItem<C>>,
    /// The indexes of the payload's runs that have unseen elements.
    pub(super) new: Vec<u32>,
}

impl<C: Content> Sequence<C> {
    /// Selects the payload's unseen runs. Also selects the garbage-collected tombstones that those runs or the elements
    /// in `wanted` depend on.
    pub(super) fn incoming(
        &self,
        items: &RunItems<C>,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Result<Incoming<C>, MergeError> {
        let new = |run: &RunLink| run.after(seen.get(run.dots.start.replica));
        let link = |run: u32| new(&items.link(run as usize));
        let known = |dot| self.runs.run_of(dot).is_some();
        let is_brought = |dot| !seen.contains(dot) && items.run_of(dot).is_some();
        let mut needed = Vec::new();
        for &dot in wanted {
            if !is_brought(dot) && !known(dot) {
                needed.push(dot);
            }
        }
        let count = items.len() as u32;
        let order = in_order(count, &link, &known);
        let order = order.map_err(|missing| needed.extend(missing));
        if needed.is_empty() {
            let restored = Vec::new();
            let new = order.expect("missing parents were added to `needed`");
            return Ok(Incoming { restored, new });
        }
        let restored = self.restore(needed, items, seen)?;
        let here: DotSet = restored.iter().map(RunItem::dots).collect();
        let known = |dot| known(dot) || here.contains(dot);
        let order = in_order(count, &link, &known);
        let new = order.map_err(|anchors| MergeError::MissingAnchors { anchors })?;
        Ok(Incoming { restored, new })
    }

    /// Extracts the garbage-collected elements in `open`, and their ancestors, from the payload.
    fn restore(
        &self,
        mut open: Vec<Dot>,
        items: &RunItems<C>,
        seen: &VersionVector,
    ) -> Result<Vec<RunItem<C>>, MergeError> {
        let mut dropped: BTreeMap<Dot, RunItem<C>> = BTreeMap::new();
        for run in items.links() {
            let runs = self.dropped_of(&run, seen.get(run.dots.start.replica));
            dropped.extend(runs.into_iter().map(|run| (run.start, run)));
        }
        let mut restored = Vec::new();
        let mut here = DotSet::new();
        let mut missing = Vec::new();
        while let Some(anchor) = open.pop() {
            if self.runs.run_of(anchor).is_some() || here.contains(anchor) {
                continue;
            }
            let found = dropped.range(..=anchor).next_back();
            let found = found.filter(|(_, run)| run.dots().contains(anchor));
            let Some((&start, _)) = found else {
                missing.push(anchor);
                continue;
            };
            let run = dropped.remove(&start).expect("the run was just found");
            let (needed, rest) = run.cut(anchor.seq - start.seq + 1);
            dropped.extend(rest.map(|rest| (rest.start, rest)));
            open.extend(needed.parent);
            here.insert_run(needed.dots());
            restored.push(needed);
        }
        if !missing.is_empty() {
            return Err(MergeError::MissingAnchors { anchors: missing });
        }
        let all = |run: u32| Some(restored[run as usize].link());
        let known = |dot| self.runs.run_of(dot).is_some();
        let order = in_order(restored.len() as u32, &all, &known);
        let order = order.map_err(|anchors| MergeError::MissingAnchors { anchors })?;
        let order = order.into_iter().map(|run| restored[run as usize].clone());
        Ok(order.collect())
    }

    /// Returns, as tombstones, the elements of `item` up to sequence number `seen` that the
    /// sequence lacks.
    fn dropped_of(&self, item: &RunLink, seen: u64) -> Vec<RunItem<C>> {
        let DotRun { start, len } = item.dots;
        let end = (start.seq + len).min(seen.saturating_add(1));
        let Some(len) = end.checked_sub(start.seq).filter(|&len| len > 0) else {
            return Vec::new();
        };
        let unknown = self.unknown_in(DotRun { start, len }).into_iter();
        let dropped = unknown.map(|DotRun { start: at, len }| {
            let before = (at != start).then(|| Dot::new(at.replica, at.seq - 1));
            RunItem {
                start: at,
                parent: before.or(item.parent),
                side: before.map_or(item.side, |_| Side::Right),
                minute: item.minute,
                pieces: PieceItem { len, content: None }.into(),
            }
        });
        dropped.collect()
    }

    /// Returns `dots` and their Fugue ancestors as tombstones in dot order, limited to the dots in version `from`.
    pub(crate) fn tombstones_of(&self, dots: &[Dot], from: &VersionVector) -> Vec<RunItem<C>> {
        let runs = self.runs.ancestry(dots).into_iter().filter_map(|run| {
            let last = run.dots.start.seq + run.dots.len - 1;
            let last = last.min(from.get(run.dots.start.replica));
            let len = (last + 1).checked_sub(run.dots.start.seq);
            let len = len.filter(|&len| len > 0)?;
            Some(RunItem {
                start: run.dots.start,
                parent: run.parent,
                side: run.side,
                minute: run.minute,
                pieces: PieceItem { len, content: None }.into(),
            })
        });
        runs.collect()
    }
}

impl RunStore {
    /// Returns each run that holds one of `dots` or one of their Fugue ancestors, cut off after the last such element.
    fn ancestry(&self, dots: &[Dot]) -> Vec<RunLink> {
        let mut lasts: BTreeMap<Dot, RunLink> = BTreeMap::new();
        let mut open = dots.to_vec();
        while let Some(dot) = open.pop() {
            let Some(start) = self.run_of(dot).map(|run| run.start) else {
                continue;
            };
            let len = dot.seq - start.seq + 1;
            if lasts.get(&start).is_some_and(|run| run.dots.len >= len) {
                continue;
            }
            let run = self.between(start.replica, start.seq, dot.seq).next();
            let run = run.expect("the run was just found");
            open.extend(run.parent);
            lasts.insert(start, run);
        }
        lasts.into_values().collect()
    }
}

/// Topologically sorts the runs for which `new` returns `Some`, and returns their indexes, parents first.
///
/// On failure, returns the missing parents, which are neither `known` nor in those runs. If no parent is missing, the runs
/// contain a cycle, and the error lists the parents of the runs that could not be sorted.
fn in_order(
    count: u32,
    new: &dyn Fn(u32) -> Option<RunLink>,
    known: &dyn Fn(Dot) -> bool,
) -> Result<Vec<u32>, Vec<Dot>> {
    let mut ready = Vec::with_capacity(count as usize);
    let mut waiting: Vec<(Dot, u32)> = Vec::new();
    for item in 0..count {
        let Some(run) = new(item) else {
            continue;
        };
        match run.parent.filter(|&parent| !known(parent)) {
            Some(parent) => waiting.push((parent, item)),
            None => ready.push(item),
        }
    }
    // The sort is stable, so siblings stay in dot order.
    ordered::sort_by_key(&mut waiting, |&(parent, _)| parent);
    let mut taken = vec![false; waiting.len()];
    let (mut next, all) = (0, ready.len() + waiting.len());
    while let Some(&item) = ready.get(next).filter(|_| ready.len() < all) {
        let dots = new(item).expect("only new runs were selected").dots;
        let end = dots.start.plus(dots.len);
        let first = waiting.partition_point(|&(parent, _)| parent < dots.start);
        for (place, &(parent, item)) in waiting.iter().enumerate().skip(first) {
            if parent >= end {
                break;
            }
            if !std::mem::replace(&mut taken[place], true) {
                ready.push(item);
            }
        }
        next += 1;
    }
    // Any run still waiting has a missing or cyclic parent.
    let left = waiting.iter().zip(&taken).filter(|(_, taken)| !**taken);
    let left: Vec<&(Dot, u32)> = left.map(|(waiting, _)| waiting).collect();
    if left.is_empty() {
        return Ok(ready);
    }
    // If a run was partly merged before, count only its new elements as supplied by this delta.
    let brought = left.iter().filter_map(|&&(_, item)| new(item));
    let brought: DotSet = brought.map(|run| run.dots).collect();
    let mut missing: Vec<Dot> = left.iter().map(|(parent, _)| *parent).collect();
    missing.dedup();
    if missing.iter().any(|&parent| !brought.contains(parent)) {
        missing.retain(|&parent| !brought.contains(parent));
    }
    Err(missing)
}
