//! Collects skipped commits, and reduces them to steps by merging them into a copy of the document.

use super::{SetAside, listing, step};
use crate::causal::DotStore as _;
use crate::container::{Body, BodyPayload, CellRef, TableEntry};
use crate::doc::Doc;
use crate::doc::replay::{Filling, Renumbering, edit_cells, restore_anchors};
use crate::limits::SEQ_MAX;
use crate::model::{DotRun, DotSet, Kind, MergeError, Minute, PathSegment, Side, VersionVector};
use crate::replica::Delta;
use crate::sequence::{Content, PieceItem, RunItem, RunItems};
use crate::state::EventLog;
use crate::util::ordered;

/// The root under which an insertion is listed if it names no container and its neighbour is unknown.
pub(super) const UNPLACED: &str = "driftwood:unplaced";

/// A merge can miss what the old copy has, then the neighbour that names the container, and then the other anchors.
const MERGES_MAX: usize = 4;

#[derive(Clone, Default, Debug)]
pub(in crate::doc) struct SkippedWork {
    commits: Vec<Delta>,
    removed: DotSet,
    /// The dots that the skipped commits erase, and the skipped dots that other commits erase.
    erased: DotSet,
}

impl SkippedWork {
    /// Adds a commit, and the dots that it removes.
    pub(in crate::doc) fn push(&mut self, mut commit: Delta, removed: &DotSet) {
        for run in removed.runs().filter(|it| it.start.seq <= SEQ_MAX) {
            self.removed.insert_run(run);
        }
        for (_, runs) in std::mem::take(&mut commit.items.erasures) {
            for run in runs {
                self.erased.insert_run(run);
            }
        }
        self.commits.push(commit);
    }

    /// Anchors skipped cells to the one that has taken their place, so that a retry puts them on its former side.
    pub(in crate::doc) fn place_beside(&mut self, filling: Filling) {
        let mut commits = self.commits.iter_mut();
        if let Some(commit) = commits.find(|it| it.to.contains(filling.top)) {
            edit_cells(&mut commit.items, &mut |run| {
                if run.start == filling.top {
                    (run.parent, run.side) = (Some(filling.neighbour), filling.side);
                }
            });
        }
    }

    pub(in crate::doc) fn note_erasures(&mut self, commit: &Delta, skipped: &DotSet) {
        for &run in commit.items.erasures.iter().flat_map(|it| &it.1) {
            skipped
                .parts_in(run)
                .for_each(|it| self.erased.insert_run(it));
        }
    }

    pub(in crate::doc) fn renumber(&mut self, part: &dyn Fn(DotRun) -> DotRun) {
        let mut numbers = Renumbering::new(part);
        self.commits.iter_mut().for_each(|it| numbers.delta(it));
        (self.removed, self.erased) = (numbers.set(&self.removed), numbers.set(&self.erased));
    }

    pub(in crate::doc) fn set_aside(mut self, doc: &Doc, old: Option<&Doc>) -> Option<SetAside> {
        self.commits.first()?;
        let (mut overlay, mut to) = (doc.clone(), VersionVector::new());
        overlay.keep_tombstones(true);
        for commit in self.commits {
            to.merge(&commit.to);
            add_content(&mut overlay, commit, old);
        }
        let state = doc.inner.store();
        let removed = state.alive(&self.removed);
        let mut listed = removed.clone();
        for (part, id) in removed.runs().flat_map(|run| state.dot_index.of(run)) {
            let cells = match &state.get(id).body {
                Body::List(list) => &list.cells,
                Body::Tree(tree) => &tree.cells,
                _ => continue,
            };
            for dot in part.dots() {
                if let Some(element) = cells.cell(dot).and_then(CellRef::about) {
                    listed.subtract_run(DotRun::of(dot));
                    listed.insert(element);
                }
            }
        }
        self.removed
            .extend(&overlay.inner.store().holders(&self.erased));
        overlay.drop_dots(&self.removed);
        let returned = overlay.inner.store().alive(&state.with_revived(&removed));
        let steps = listing::steps(&overlay, doc.version(), [&listed, &returned], false);
        let steps = step::without_erased(&steps, &self.erased);
        let mut spared = state.holders(&returned);
        spared.extend(&returned);
        Some(SetAside::new(
            to,
            steps,
            removed.difference(&spared),
            self.erased,
        ))
    }
}

/// Merges the content of a skipped commit, whatever it depends on, without its removals.
fn add_content(overlay: &mut Doc, mut commit: Delta, mut old: Option<&Doc>) {
    let removals = std::mem::take(&mut commit.removals);
    overlay.inner.store_mut().learn_links(&removals, &commit.to);
    for _ in 0..MERGES_MAX {
        let have = overlay.version();
        commit.from = VersionVector::new();
        for (replica, _) in commit.to.iter() {
            commit.from.advance(replica, have.get(replica));
        }
        let merged = overlay.merge_with_effects(&commit, EventLog::silent());
        let Err(MergeError::MissingAnchors { anchors }) = merged else {
            return;
        };
        if let Some(old) = old.take() {
            restore_anchors(overlay, old, &commit, anchors);
            continue;
        }
        let mut known = VersionVector::new();
        for it in &anchors {
            known.advance(it.replica, it.seq);
        }
        let known = known.difference(overlay.version()).collect();
        let known = Delta::without_content(overlay.version().clone(), known);
        drop(overlay.merge_with_effects(&known, EventLog::silent()));
        invent_tombstones(&mut commit, &anchors.into_iter().collect());
    }
}

/// Offers each sequence of a commit a tombstone at the top level for each missing anchor. A merge takes only those that it needs.
fn invent_tombstones(commit: &mut Delta, anchors: &DotSet) {
    fn add<C: Content>(runs: &mut RunItems<C>, anchors: &DotSet) {
        let mut all: Vec<RunItem<C>> = runs.iter().collect();
        for start in anchors.dots().filter(|&it| runs.run_of(it).is_none()) {
            let (len, content) = (1, None);
            let tombstone = RunItem {
                start,
                parent: None,
                side: Side::Right,
                minute: Minute::default(),
                pieces: PieceItem { len, content }.into(),
            };
            all.insert(all.partition_point(|it| it.start < start), tombstone);
        }
        *runs = all.into();
    }
    let items = &mut commit.items;
    if items.beside().is_some() {
        let (key, kind) = (UNPLACED.into(), items.bodies[0].1.kind());
        items.table.push(TableEntry {
            parent: 0,
            generation: 0,
            segment: PathSegment { key, kind },
        });
        items.bodies[0].0 = 1;
    }
    let mut silent = Vec::new();
    for number in 1..=items.table.len() as u32 {
        if items.kind(number) == Kind::List && items.is_silent(number) {
            silent.push((number, BodyPayload::none(Kind::List)));
        }
    }
    items.bodies.append(&mut silent);
    ordered::sort_by_key(&mut items.bodies, |it| it.0);
    for (_, body) in &mut items.bodies {
        match body {
            BodyPayload::List(runs) | BodyPayload::Tree(runs) => add(runs, anchors),
            BodyPayload::Text(text) => {
                text.revivals = Box::default();
                add(&mut text.runs, anchors);
            }
            _ => {}
        }
    }
}
