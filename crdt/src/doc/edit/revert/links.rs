//! Links the content that a revert has written to its originals. A reverted container equals the earlier one, so keys and positions match.

use super::PastContainer;
use crate::container::{Body, Cell, Cells};
use crate::doc::edit::NodeEdit;
use crate::model::{Dot, DotRun, DotSet, EditError};
use crate::sequence::Sequence;

/// Returns the last of `dots` that creates or restores an element, and is no move.
fn creation(cells: &Sequence<Cells>, dots: &DotSet) -> Option<Dot> {
    let is_creation = |&dot: &Dot| cells.cell(dot).is_some_and(|it| it.place().is_none());
    dots.dots().filter(is_creation).last()
}

/// Returns the originals of the `made` dots of `now`, each run with the dot of its first copy.
fn originals(now: &Body, then: &Body, made: &DotSet) -> Vec<(DotRun, Dot)> {
    let mut all = Vec::new();
    let mut add = |original: Option<Dot>, copy: Option<Dot>| {
        if let Some((start, copy)) = original.zip(copy.filter(|&it| made.contains(it))) {
            all.push((DotRun { start, len: 1 }, copy));
        }
    };
    match (now, then) {
        (Body::Map(now), Body::Map(then)) => {
            for (copy, key) in now.values.named(made) {
                let siblings = then
                    .values
                    .register(key)
                    .map_or(&[][..], |it| it.siblings());
                let shown = siblings.iter().max_by_key(|it| it.rank());
                add(shown.map(|it| it.dot), Some(copy));
            }
            for (copy, slot) in now.children.named(made) {
                add(then.children.dots_at(slot).next(), Some(copy));
            }
        }
        (Body::Set(now), Body::Set(then)) => {
            for (copy, value) in now.elements().named(made) {
                add(then.elements().dots_at(value).next(), Some(copy));
            }
        }
        (Body::Counter(now), Body::Counter(then)) => {
            for tally in now.tallies_of(made) {
                match tally.revives {
                    Some(Dot { replica, .. }) if tally.is_correction() => {
                        for was in [then.tally_of(replica), then.correction_of(replica)] {
                            add(was.map(|it| it.dot), Some(tally.dot));
                        }
                    }
                    Some(original) => add(Some(original), Some(tally.dot)),
                    None => then.dots().for_each(|it| add(Some(it), Some(tally.dot))),
                }
            }
        }
        (Body::List(now), Body::List(then)) if now.len() == then.len() => {
            for ((is, _), (was, _)) in now.elements().zip(then.elements()) {
                let original = creation(&then.cells, &then.dots_of_elements([was].into_iter()));
                let copy = creation(&now.cells, &now.dots_of_elements([is].into_iter()));
                add(original, copy);
            }
        }
        (Body::Tree(now), Body::Tree(then)) => {
            for copy in made.dots() {
                let cell = now.cell(copy).filter(|it| it.made().is_some());
                let node = Vec::from_iter(cell.and_then(Cell::about));
                add(
                    creation(&then.cells, &then.dots_of_nodes(&node)),
                    Some(copy),
                );
            }
        }
        (Body::Text(now), Body::Text(then)) => {
            for (original, start) in now.renamed_since(then) {
                for part in made.parts_in(DotRun { start, ..original }) {
                    all.push((part.translate(start, original.start), part.start));
                }
            }
        }
        _ => {}
    }
    all
}

impl NodeEdit<'_> {
    /// Links what this container has gained after the sequence number `first`.
    pub(super) fn link_copies(&mut self, then: PastContainer<'_>, first: u64) {
        let Some(body) = then
            .body()
            .filter(|_| then.is_known && self.change.last() > first)
        else {
            return;
        };
        let made = self.made_since(self.at, first);
        if made.is_empty() {
            return;
        }
        let mut all = originals(&self.state.get(self.at).body, body, &made);
        // A link is a removal, so its original must be deleted.
        all.retain(|&(run, _)| self.state.alive(&DotSet::from_iter([run])).is_empty());
        if matches!(body, Body::Text(_)) {
            // A text reports one run for each of its spans, and every link costs a receiver some hundred bytes.
            all.dedup_by(|(next, next_copy), (run, copy)| {
                let continues =
                    (next.start, *next_copy) == (run.start.plus(run.len), copy.plus(run.len));
                if continues {
                    run.len += next.len;
                }
                continues
            });
        }
        for (run, mut copy) in all {
            let (copies, mut start) = (&mut self.state.copies, run.start);
            let earlier = then.state.copies.earliest(run).into_iter();
            let earliest: Vec<DotRun> = earlier.flat_map(|it| copies.earliest(it)).collect();
            for original in earliest {
                copies.link(copy, DotRun { start, ..original }, self.change);
                copies.link(copy, original, self.change);
                (copy, start) = (copy.plus(original.len), start.plus(original.len));
            }
        }
    }

    /// Erases the content that was restored after the sequence number `first`, if its original has been erased since the earlier state.
    pub(super) fn erase_restored(&mut self, first: u64) -> Result<(), EditError> {
        let start = Dot::new(self.change.replica(), first + 1);
        let len = self.change.last() - first;
        let erased = self.state.unerased_copies();
        self.state.prune_links();
        self.erase_copies(erased.parts_in(DotRun { start, len }).collect())
    }
}
