//! The links from copies to their originals.
//!
//! Undo, revert and recovery write content again under new dots. The change that writes a copy lists each original twice among its
//! removals. An original is already deleted, so the entry has no effect on a replica that does not know this convention.
//!
//! Links are no part of the canonical state. Exports and snapshots keep those of live copies.

use super::{ContainerId, DocState};
use crate::causal::{Change, Removal, Removals};
use crate::container::{Body, TextBody};
use crate::model::{Dot, DotRun, DotSet, Interval, ReplicaId, VersionVector};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// How many links of deleted copies may accumulate between two prunings.
const DEAD_LINKS_MAX: usize = 4_096;

/// The links by original: its number of bits of length, its first dot, its length, and the first dot of its copy. The first field bounds
/// how far before a dot the originals that contain it can start.
#[derive(Clone, Default, Debug)]
struct Originals(BTreeSet<(u32, Dot, u64, Dot)>);

impl Originals {
    fn entry(DotRun { start, len }: DotRun, copy: Dot) -> (u32, Dot, u64, Dot) {
        (len.bit_width(), start, len, copy)
    }

    fn insert(&mut self, original: DotRun, copy: Dot) {
        self.0.insert(Self::entry(original, copy));
    }

    /// Adds the copies of a run to `copies`.
    fn collect_copies(&self, run: DotRun, copies: &mut DotSet) {
        let least = |bits, seq| (bits, Dot::new(run.start.replica, seq), 0, run.start);
        let mut next = self.0.first();
        while let Some(&(bits, ..)) = next {
            let from = run
                .start
                .seq
                .saturating_sub(u64::MAX >> (u64::BITS - bits.max(1)));
            for &(_, start, len, copy) in self.0.range(least(bits, from)..least(bits, run.end())) {
                let (first, end) = (start.max(run.start), run.end().min(start.seq + len));
                if first.seq < end {
                    let (start, len) = (copy.plus(first.seq - start.seq), end - first.seq);
                    copies.insert_run(DotRun { start, len });
                }
            }
            next = self
                .0
                .range((bits + 1, Dot::new(ReplicaId::new(0), 0), 0, run.start)..)
                .next();
        }
    }
}

/// The links of a document, and what remains to be repaired.
#[derive(Clone, Default, Debug)]
pub(crate) struct Copies {
    /// The originals of each run of copies, by its first dot. The direct original comes first, and the earliest one last.
    links: Removals,
    originals: Originals,
    /// The number of links after the last pruning.
    pruned_len: usize,
    /// The characters of a page that another replica has copied without knowing that this one had deleted their originals.
    pub(crate) late_deletions: DotSet,
    /// The merged revivals that were dropped because their originals are erased.
    pub(crate) erased_revivals: DotSet,
    /// Whether a merge has brought something that can call for a repair.
    pub(crate) is_unchecked: bool,
}

fn copy_run(start: Dot, link: &Removal) -> DotRun {
    let len = link.runs.last().map_or(0, |it| it.len);
    DotRun { start, len }
}

impl Copies {
    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// Whether a run of copies starts at this dot.
    pub(crate) fn has_link(&self, copy: Dot) -> bool {
        self.links.contains_key(&copy)
    }

    /// Returns the runs of copies that overlap `run`, in order, each with its originals.
    pub(crate) fn overlapping(&self, run: DotRun) -> Vec<(DotRun, &[DotRun])> {
        let before = self.links.range(..run.start).next_back();
        let inside = self.links.range(run.start..run.start.plus(run.len));
        let mut all = Vec::new();
        for (&start, link) in before.into_iter().chain(inside) {
            let copies = copy_run(start, link);
            if start >= run.start || copies.contains(run.start) {
                all.push((copies, &link.runs[..]));
            }
        }
        all
    }

    /// Returns `dots` and their originals.
    pub(crate) fn with_originals(&self, dots: &DotSet) -> DotSet {
        let mut all = dots.clone();
        for (copies, originals) in dots.runs().flat_map(|run| self.overlapping(run)) {
            for original in originals {
                let len = copies.len.min(original.len);
                for part in dots.parts_in(DotRun { len, ..copies }) {
                    all.insert_run(part.translate(copies.start, original.start));
                }
            }
        }
        all
    }

    /// Returns the live and deleted copies of `dots`.
    pub(crate) fn copies_of(&self, dots: &DotSet) -> DotSet {
        let mut copies = DotSet::new();
        for run in dots.runs().take_while(|_| !self.is_empty()) {
            self.originals.collect_copies(run, &mut copies);
        }
        copies
    }

    /// Returns the earliest original of each dot of a run, in order. A dot that is no copy stands for itself.
    pub(crate) fn earliest(&self, mut rest: DotRun) -> Vec<DotRun> {
        let mut all = Vec::new();
        for (copies, originals) in self.overlapping(rest) {
            let (first, end) = (copies.start.max(rest.start), copies.end().min(rest.end()));
            if let (Some(original), true) = (originals.last(), first.seq < end) {
                let len = first.seq - rest.start.seq;
                all.extend((len > 0).then_some(DotRun { len, ..rest }));
                let part = DotRun {
                    start: first,
                    len: end - first.seq,
                };
                all.push(part.translate(copies.start, original.start));
                (rest.len, rest.start.seq) = (rest.end() - end, end);
            }
        }
        all.extend((rest.len > 0).then_some(rest));
        all
    }

    /// Drops the links of these copies, for a rollback.
    pub(super) fn take_back(&mut self, copies: &DotSet) {
        self.erased_revivals = self.erased_revivals.difference(copies);
        for DotRun { start, len } in copies.runs() {
            while let Some((&copy, _)) = self.links.range(start..start.plus(len)).next() {
                for original in self.links.remove(&copy).into_iter().flat_map(|it| it.runs) {
                    self.originals.0.remove(&Originals::entry(original, copy));
                }
            }
        }
    }

    /// Records that the dots from `copy` on, which `change` has written, are copies of `original`.
    pub(crate) fn link(&mut self, copy: Dot, original: DotRun, change: &mut Change) {
        let (minute, runs) = (change.stamp().into(), Vec::new());
        let link = self.links.entry(copy).or_insert(Removal { minute, runs });
        if !link.runs.contains(&original) {
            link.runs.push(original);
            self.originals.insert(original, copy);
            change.removed(copy, [original; 2]);
        }
    }
}

impl DocState {
    /// Returns those of `dots` that are live in a container, or revived.
    pub(crate) fn alive(&self, dots: &DotSet) -> DotSet {
        let mut alive = DotSet::new();
        for (part, id) in dots.runs().flat_map(|run| self.dot_index.of(run)) {
            alive.extend(&self.get(id).body.alive_of(&DotSet::from_iter([part])));
        }
        alive
    }

    /// Returns those of `dots` that a container has, at least as tombstones. The links of a page can name any dots.
    pub(crate) fn indexed(&self, dots: &DotSet) -> DotSet {
        let parts = dots.runs().flat_map(|run| self.dot_index.of(run));
        parts.map(|(part, _)| part).collect()
    }

    /// Returns the texts that have some of `dots`, at least as tombstones.
    pub(crate) fn texts_of(&self, dots: &DotSet) -> Vec<&TextBody> {
        let parts = dots.runs().flat_map(|run| self.dot_index.of(run));
        let ids: BTreeSet<ContainerId> = parts.map(|(_, id)| id).collect();
        let mut texts: Vec<&TextBody> = Vec::new();
        for &id in &ids {
            if let Body::Text(text) = &self.get(id).body {
                texts.push(text);
            }
        }
        texts
    }

    /// Returns `dots`, their originals and all copies of these, including the copies that the moves in a page have made.
    pub(crate) fn with_copies(&self, dots: &DotSet) -> DotSet {
        let mut all = self.copies.with_originals(dots);
        all.extend(&self.copies.copies_of(&all));
        for text in self.texts_of(&all) {
            all.extend(&self.indexed(&text.moved_copies(&all)));
        }
        all.extend(&self.copies.copies_of(&all));
        all
    }

    /// Returns the dots that erasures cover through links, and that no erasure lists yet.
    pub(crate) fn unerased_copies(&self) -> DotSet {
        let mut all = self.with_copies(self.erasures.covering());
        all.extend(&self.copies.erased_revivals);
        all.difference(self.erased_dots())
    }

    fn has_live_copy(&self, start: Dot, link: &Removal) -> bool {
        let copies = DotSet::from_iter([copy_run(start, link)]);
        !self.alive(&copies).is_empty()
    }

    pub(super) fn read_links(&mut self, removals: &Removals, to: &VersionVector) {
        for (&copy, removal) in removals {
            let (_, pairs) = removal.split_links();
            // A forged link could otherwise make a repair erase changes that do not exist yet.
            let is_forged = pairs.iter().any(|it| !to.contains(copy.plus(it.len - 1)));
            if pairs.is_empty() || is_forged || self.copies.links.contains_key(&copy) {
                continue;
            }
            let mut runs: Vec<DotRun> = Vec::new();
            for &original in pairs.iter().step_by(2) {
                runs.push(original);
                self.copies.originals.insert(original, copy);
            }
            let minute = removal.minute;
            self.copies.links.insert(copy, Removal { minute, runs });
            self.copies.is_unchecked = true;
        }
        self.prune_links();
    }

    pub(super) fn write_links(&self, interval: Interval<'_>, removals: &mut Removals) {
        for (replica, first, last) in interval.spans().filter(|_| !self.copies.is_empty()) {
            let range = Dot::new(replica, first)..=Dot::new(replica, last);
            for (&copy, link) in self.copies.links.range(range) {
                if !removals.contains_key(&copy) && !self.has_live_copy(copy, link) {
                    continue;
                }
                let (minute, runs) = (link.minute, Vec::new());
                let entry = removals.entry(copy).or_insert(Removal { minute, runs });
                entry.runs.truncate(entry.split_links().0.len());
                for &original in &link.runs {
                    entry.runs.extend([original; 2]);
                }
            }
        }
    }

    /// Drops the links of deleted copies, once there are many. Each replica's last copy of an original keeps its link, because an undo
    /// can restore it.
    pub(crate) fn prune_links(&mut self) {
        let is_due = self.copies.links.len() > 2 * self.copies.pruned_len + DEAD_LINKS_MAX;
        if is_due && self.rollback.is_none() {
            let mut links = std::mem::take(&mut self.copies.links);
            let mut last = BTreeMap::new();
            let key = |copy: Dot, link: &Removal| {
                (copy.replica, link.runs.last().map(|it| (it.start, it.len)))
            };
            for (&copy, link) in &links {
                last.insert(key(copy, link), copy);
            }
            links.retain(|&copy, link| {
                last.get(&key(copy, link)) == Some(&copy) || self.has_live_copy(copy, link)
            });
            let kept = |it: &(_, _, _, Dot)| links.contains_key(&it.3);
            self.copies.originals.0.retain(kept);
            (self.copies.pruned_len, self.copies.links) = (links.len(), links);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::test;

    fn run(replica: u64, seq: u64, len: u64) -> DotRun {
        let start = Dot::new(ReplicaId::new(replica), seq);
        DotRun { start, len }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn the_index_finds_the_copies_of_overlapping_originals(
            links in prop::collection::vec((0..2u64, 1..80u64, 1..70u64), 0..12),
            (replica, seq, len) in (0..2u64, 1..150u64, 1..20u64),
        ) {
            let (wanted, mut index) = (run(replica, seq, len), Originals::default());
            let (mut found, mut expected) = (DotSet::new(), DotSet::new());
            for (at, (replica, seq, len)) in (1..).zip(links) {
                let (original, copy) = (run(replica, seq, len), run(7, at * 100, len).start);
                index.insert(original, copy);
                for offset in (0..len).filter(|&it| wanted.contains(original.start.plus(it))) {
                    expected.insert(copy.plus(offset));
                }
            }
            index.collect_copies(wanted, &mut found);
            prop_assert_eq!(found, expected);
        }
    }
}
