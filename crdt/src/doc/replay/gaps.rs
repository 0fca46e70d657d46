//! The places of skipped list elements and tree nodes. A later insertion beside one takes its place, and so does not need it.
//!
//! Text has no gaps: characters that continue a skipped word belong to it.

use std::collections::VecDeque;

use crate::container::{BodyPayload, Cells, DeltaPayload};
use crate::doc::Doc;
use crate::model::{Dot, DotRun, Side};
use crate::replica::Delta;
use crate::sequence::RunItem;

/// Only this many of the latest runs are remembered, so that a large skipped commit does not make a large record.
pub(super) const RUNS_MAX: usize = 256;

/// Where a connected group of skipped cells hangs in its sequence. All dots are those of the old copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    /// The topmost cell of the group.
    pub(super) top: Dot,
    pub(super) parent: Option<Dot>,
    pub(super) side: Side,
}

/// A gap that a commit fills.
#[derive(Clone, Copy)]
pub(in crate::doc) struct Filling {
    /// The topmost cell of the skipped group.
    pub(in crate::doc) top: Dot,
    /// The new cell that was next to the group, and its side on which the group was.
    pub(in crate::doc) neighbour: Dot,
    pub(in crate::doc) side: Side,
}

#[derive(Clone, Default, Debug)]
pub(super) struct Gaps(pub(super) VecDeque<(DotRun, Gap)>);

/// Calls `edit` for each run of list or tree cells.
pub(in crate::doc) fn edit_cells(
    items: &mut DeltaPayload,
    edit: &mut dyn FnMut(&mut RunItem<Cells>),
) {
    for (_, body) in &mut items.bodies {
        if let BodyPayload::List(runs) | BodyPayload::Tree(runs) = body {
            let mut all: Vec<_> = runs.iter().collect();
            all.iter_mut().for_each(&mut *edit);
            *runs = all.into();
        }
    }
}

impl Gaps {
    fn at(&self, cell: Option<Dot>) -> Option<Gap> {
        let cell = cell?;
        let found = self.0.iter().rfind(|it| it.0.contains(cell));
        found.map(|it| it.1)
    }

    pub(super) fn add(&mut self, skipped: &Delta) {
        for body in skipped.items.bodies() {
            let (BodyPayload::List(runs) | BodyPayload::Tree(runs)) = body else {
                continue;
            };
            for run in runs.links() {
                let gap = self.at(run.parent).unwrap_or(Gap {
                    top: run.dots.start,
                    parent: run.parent,
                    side: run.side,
                });
                if self.0.len() == RUNS_MAX {
                    self.0.pop_front();
                }
                self.0.push_back((run.dots, gap));
            }
        }
    }

    /// Moves the commit's insertions beside skipped cells into their gaps.
    ///
    /// A gap takes one insertion, because two would be siblings and could change their order. The other stays anchored to the skipped cell.
    pub(super) fn fill(&self, commit: &Delta, old: Option<&Doc>) -> (Delta, Vec<Filling>) {
        let (mut commit, mut fillings) = (commit.clone(), Vec::<Filling>::new());
        let items = &mut commit.items;
        // At the top of its sequence, an insertion has no neighbour that names the container.
        if self
            .at(items.beside())
            .is_some_and(|it| it.parent.is_none())
        {
            match old.and_then(|it| it.inner.store().with_explicit_path(items).ok()?) {
                Some(explicit) => *items = explicit,
                None => return (commit, fillings),
            }
        }
        edit_cells(items, &mut |run| {
            if let Some(gap) = self.at(run.parent)
                && fillings.iter().all(|it| it.top != gap.top)
            {
                let (neighbour, side) = match run.side {
                    Side::Right => (run.start, Side::Left),
                    Side::Left => (run.start.plus(run.len() - 1), Side::Right),
                };
                fillings.push(Filling {
                    top: gap.top,
                    neighbour,
                    side,
                });
                (run.parent, run.side) = (gap.parent, gap.side);
            }
        });
        (commit, fillings)
    }

    pub(super) fn close(&mut self, filling: Filling) {
        self.0.retain(|it| it.1.top != filling.top);
    }
}
