//! A sequence and many new runs: all of it built anew, instead of a place looked for each.

use super::build::{build, Prebuilt};
use super::content::{Content, Extent};
use super::gather::RunCollector;
use super::link::RunLink;
use super::span::Visibility;
use super::table::{RunTable, TableBuilder};
use super::telling::PatchBuilder;
use super::{Patch, Sequence};
use crate::VersionVector;

/// So few runs are put in their places, each by itself. Fewer in debug builds, as with the index.
const FEW: usize = if cfg!(debug_assertions) { 3 } else { 64 };

/// For how many runs that are here one is built anew in the time that it takes to put one in its place.
const BESIDE: usize = 4;

impl<C: Content> Sequence<C> {
    /// The sequence with all that is new in the items, where that is quicker than [`Sequence::integrate`] for each; `None`
    /// as well where something hangs on what was dropped here, or is shown elsewhere. O(n log n).
    pub(super) fn bulk_merged(
        &self,
        items: &RunTable<C>,
        seen: &VersionVector,
    ) -> Option<Prebuilt<C>> {
        // In a browser it is not worth what its code takes to load.
        if cfg!(target_arch = "wasm32") {
            return None;
        }
        let count = items.frame().heads().len();
        let is_quicker = count >= FEW && !self.has_runs(count * BESIDE);
        if !is_quicker || !self.is_rebuildable() {
            return None;
        }
        let copied = self.index.copied();
        let mut spans = self.in_order(copied.as_ref());
        let mut parts = RunCollector::with_capacity(2 * count);
        let mut table = TableBuilder::with_capacity(2 * count);
        let mut own = self.runs.all().peekable();
        let new = items.frame().heads().iter().zip(0..);
        let new = new.filter_map(|(head, run)| {
            let link = head.link();
            Some((run, link.after(seen.get(link.dots.start.replica))?))
        });
        let mut new = new.peekable();
        loop {
            let start = new.peek().map(|(_, link)| link.dots.start);
            let before = |link: &RunLink| start.is_none_or(|start| link.dots.start < start);
            let link = if let Some(link) = own.next_if(before) {
                spans.each_part(&link, |len, is_alive, view| {
                    parts.push(len, is_alive, view);
                });
                link
            } else if let Some((run, link)) = new.next() {
                items.each_part(run, link.dots.len, |len, view| {
                    parts.push(len, view.is_some(), view);
                });
                link
            } else {
                break;
            };
            parts.close(&link, &mut table);
        }
        parts.finish(&mut table);
        let table = table.finish();
        build(&table.frame().columns(table.content())).map(Box::new)
    }

    /// Whether all that is alive is shown just as if it had come now: what is elsewhere is not said by what an element holds,
    /// nor which place is that of an element that was moved.
    fn is_rebuildable(&self) -> bool {
        let is_plain = |visibility| matches!(visibility, Visibility::Shown | Visibility::Dead);
        let is_shown = |content: &C| {
            let len = content.extent().chars;
            content.fate(0..len) == (len, true)
        };
        let mut pieces = self.index.pieces();
        pieces.all(|piece| is_plain(piece.span.visibility())) && self.all_contents().all(is_shown)
    }

    /// Tells of all that is shown and not `seen`, in reading order.
    pub(super) fn patches_after(&self, seen: &VersionVector, patches: &mut Vec<Patch<C>>) {
        let mut builder = PatchBuilder::new(patches);
        let mut at = Extent::default();
        for piece in self.index.pieces() {
            let start = self.dot_of(piece.span.start());
            let old = (seen.get(start.replica) + 1).saturating_sub(start.seq);
            let old = old.min(piece.span.len()) as usize;
            let (all, before) = (piece.extent(), piece.extent_to(old));
            if piece.span.visibility().is_shown() && before < all {
                let new = piece.view(old..piece.span.len() as usize);
                builder.came(at + before, all - before, new);
            }
            at += all;
        }
    }
}
