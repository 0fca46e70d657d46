//! Traces dots to the earlier dots that they overwrote or restored, for erasure and undo.

use super::Doc;
use crate::container::{Body, Cells};
use crate::model::{Dot, DotRun, DotSet, Interval, VersionVector};
use crate::replica::Replicated;
use crate::sequence::Sequence;
use crate::state::DocState;

impl Doc {
    /// Returns `true` if the document contains any [erasure](crate::Edit::erase). O(1).
    pub fn has_erasures(&self) -> bool {
        self.inner.store().has_erasures()
    }

    /// Whether anything was erased after version `from`.
    #[doc(hidden)]
    pub fn has_erasures_since(&self, from: &VersionVector) -> bool {
        !self.erased_since(from).is_empty()
    }

    /// Returns the dots erased after version `from`, and the earlier dots that they are known to have overwritten or restored.
    pub(crate) fn erased_since(&self, from: &VersionVector) -> DotSet {
        let (mut erased, to) = (DotSet::new(), self.version());
        let records = self.inner.store().erased(Interval { from, to });
        for &run in records.iter().flat_map(|(_, runs)| runs) {
            erased.extend(&self.inner.with_aliases(&[run]));
        }
        erased
    }

    /// Returns the deleted copies of erased content that no erasure lists, because its author did not know them.
    pub(crate) fn deleted_copies_of_erased(&self) -> DotSet {
        let state = self.inner.store();
        let copies = state.unerased_copies();
        copies.difference(&state.alive(&copies))
    }

    /// Whether a text has a live revival that `from` lacks.
    pub(crate) fn has_revivals_since(&self, from: &VersionVector) -> bool {
        let (state, to) = (self.inner.store(), self.version());
        let interval = Interval { from, to };
        let mut changed = state.containers_in(interval).into_iter();
        changed.any(|id| match &state.get(id).body {
            Body::Text(text) => text.has_revivals() && !text.collect_revivals(interval).is_empty(),
            _ => false,
        })
    }

    /// Whether the dot is live in any container, or is a revived character.
    pub(crate) fn is_alive(&self, dot: Dot) -> bool {
        let home = self.inner.store().body_of_dot(dot);
        home.is_some_and(|body| !body.alive_of(&[dot].into_iter().collect()).is_empty())
    }

    /// Visits each run of deleted elements or map entries that an undo restored after `since`, with the new dot of its first
    /// element. Only restorations still in the removal log are found.
    pub(crate) fn for_each_restored(
        &self,
        since: &VersionVector,
        mut each: impl FnMut(DotRun, Dot),
    ) {
        let state = self.inner.store();
        let removals = self.inner.removals().kept_since(since, self.version());
        for (&by, removal) in &removals {
            // Both a restore and a move log older dots as removed. For a move, those dots are the element's earlier moves
            // and not its old ID, so skip moves.
            let is_element = |cells: &Sequence<Cells>| {
                let cell = cells.cell(by);
                cell.is_some_and(|cell| cell.place().is_none())
            };
            let (replaced, links) = removal.split_links();
            let is_back = match state.body_of_dot(by) {
                Some(Body::Map(_) | Body::Set(_)) => {
                    for &original in links {
                        each(original, by);
                    }
                    // An undo lists the previous copy, and a revert the value that it overwrites.
                    let is_copy = |old: &DotRun| state.copies.earliest(*old).last() == links.last();
                    replaced.iter().all(is_copy)
                }
                Some(Body::Text(text)) => text.chars.knows(by),
                Some(Body::List(list)) => is_element(&list.cells),
                Some(Body::Tree(tree)) => is_element(&tree.cells),
                _ => false,
            };
            if let (true, &[old]) = (is_back, replaced) {
                each(old, by);
            }
        }
    }
}

impl Replicated<DocState> {
    /// Returns the dots together with the dots that they overwrote or restored, as far as the removal log records.
    pub(crate) fn with_aliases(&self, runs: &[DotRun]) -> DotSet {
        let is_element = |dot| self.store().is_element(dot);
        self.removals().with_aliases(runs, is_element)
    }
}
