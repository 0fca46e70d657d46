//! Erasure: deletion that also removes content from the recorded history.
//!
//! An erasure is a permanent, replicated list of dots, without content. A replica that merges it drops the affected
//! containers, and a [`Journal`](crate::Journal) removes the content from its deltas.
//!
//! An erasure covers the copies of the content that it removes; see [`super::repair`]. Beyond that, it covers only
//! dots that its author can still find: overwritten values in the removal log, and tombstones that are not yet
//! garbage-collected. Dots that are already erased are skipped. Otherwise each erasure would repeat the dots of its
//! neighbours, and the total size would grow quadratically.

use std::ops::Range;

use super::list::ListEdit;
use super::text::TextEdit;
use super::tree::TreeEdit;
use super::unordered::{MapEdit, SetEdit};
use super::{Edit, NodeEdit, list, text, tree};
use crate::container::Body;
use crate::model::{
    Deleted, Dot, DotRun, DotSet, EditError, Key, Kind, Path, PathSegment, Slot, Value,
};
use crate::sequence::{Chars, Content, Sequence, Unit};
use crate::state::ContainerId;

impl Edit<'_> {
    /// Deletes a container with its contents and removes them from the journal of every replica
    /// that merges the change. Returns whether there was anything to erase.
    ///
    /// A path into a list erases the element, and a path into a tree erases the subtree. Concurrent
    /// writes inside a root container survive.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, Kind, Path, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// doc.edit(0).text("diary").insert(0, "private")?;
    /// let mut edit = doc.edit(1);
    /// assert!(edit.erase(&Path::root("diary", Kind::Text))?);
    /// edit.commit();
    /// assert!(!doc.save().windows(5).any(|bytes| bytes == b"diary"));
    /// # Ok::<(), driftwood_crdt::EditError>(())
    /// ```
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn erase(&mut self, path: &Path) -> Result<bool, EditError> {
        let Some((PathSegment { key, kind }, above)) = path.segments().split_last() else {
            return Ok(false);
        };
        let parent = Path::from_segments(above.to_vec());
        let mut node = self.at(&parent);
        match (key, parent.kind()) {
            (Key::Name(name), Kind::Map) => node.erase_slot(name, *kind),
            (Key::Element(element), Kind::List) => ListEdit(node).erase_element(*element),
            (Key::Element(element), Kind::Tree) => TreeEdit(node).erase(*element),
            _ => Ok(false),
        }
    }
}

impl Edit<'_> {
    /// Makes this edit's erasures leave the live copies to [`Self::repair_copies`], for a caller that predicts its own change events.
    #[doc(hidden)]
    pub fn defer_copies(&mut self) {
        self.inner.change().defers_copies = true;
    }

    /// Erases dots that are already deleted, such as the result of
    /// [`Journal::dots_at`](crate::Journal::dots_at). Live and unknown dots are ignored. Returns
    /// whether any dot was erased.
    ///
    /// Returns `false` if a limit prevents this replica from writing. Use [`Self::try_erase_dots`]
    /// to tell that case apart.
    pub fn erase_dots(&mut self, dots: &DotSet) -> bool {
        self.try_erase_dots(dots).unwrap_or(false)
    }

    /// Like [`Self::erase_dots`], but reports why the erasure was refused.
    ///
    /// # Errors
    /// [`EditError::Limit`] if the document has reached the replica limit, or this replica has
    /// reached the change limit. Nothing is erased in that case.
    pub fn try_erase_dots(&mut self, dots: &DotSet) -> Result<bool, EditError> {
        let version = self.inner.version();
        let mut dead = DotSet::new();
        for mut run in dots.runs() {
            let end = run.start.seq.saturating_add(run.len);
            let end = end.min(version.get(run.start.replica) + 1);
            // Sequence numbers start at 1.
            run.start.seq = run.start.seq.max(1);
            run.len = end.saturating_sub(run.start.seq);
            dead.insert_run(run);
        }
        let dead = dead.difference(&self.inner.store().living_of(&dead));
        self.at(&Path::top()).record_erasure(dead, false)
    }
}

impl NodeEdit<'_> {
    /// Erases `dots`, everything that this edit removed after sequence number `first`, and the originals and copies of all that.
    /// Returns `false` if there is nothing to erase.
    pub(super) fn erased(&mut self, first: u64, mut dots: DotSet) -> Result<bool, EditError> {
        let removed = self.change.removed_after(0, first);
        removed.for_each(|run| dots.insert_run(run));
        // An erased marker tells writers to remove the concurrent edits that it hides.
        let markers = &self.state.containers.deletions.markers;
        for marker in markers.from(Dot::new(self.change.replica(), first + 1)) {
            if matches!(marker.deleted, Deleted::Named { .. }) {
                dots.insert(marker.by);
            }
        }
        let mut all = self.state.with_copies(&dots);
        if self.change.defers_copies {
            let live = self.state.alive(&all.difference(&dots));
            self.state.copies.is_unchecked |= !live.is_empty();
            all = all.difference(&live);
        }
        all.extend(&self.delete_anywhere(&all)?);
        self.record_erasure(all, true)
    }

    /// Erases the earlier deletions in a range, but not their copies, which may lie outside it. It spares those that have a live copy.
    fn erase_tombstones(&mut self, dots: &DotSet) -> Result<(), EditError> {
        let copies = &self.state.copies;
        let spared = copies.with_originals(&self.state.alive(&copies.copies_of(dots)));
        let dots = dots.difference(&spared);
        self.record_erasure(dots.difference(self.state.erased_dots()), false)
            .map(drop)
    }

    /// Records an erasure of deleted dots. Returns `false` if there are none.
    pub(super) fn record_erasure(
        &mut self,
        mut dots: DotSet,
        covers_copies: bool,
    ) -> Result<bool, EditError> {
        if dots.is_empty() {
            return Ok(false);
        }
        // Check the replica and change limits here. If the content was already deleted, no earlier write has checked them.
        self.change.check_room()?;
        let by = self.change.dot();
        if covers_copies {
            dots.insert(by);
        }
        let runs: Vec<DotRun> = dots.runs().collect();
        self.state.drop_revivals_of(&runs, self.events);
        self.state.erase(by, runs);
        Ok(true)
    }

    /// Returns the live dots and tombstones of all containers under these keys or elements.
    fn known_at(&self, keys: impl IntoIterator<Item = Key>) -> DotSet {
        let inside = keys
            .into_iter()
            .flat_map(|key| self.state.containers.all_at(self.at, &key));
        let inside: Vec<ContainerId> = inside.collect();
        self.state.containers.known_in(&inside)
    }

    fn erase_slot(&mut self, name: &str, kind: Kind) -> Result<bool, EditError> {
        let (first, containers) = (self.change.last(), &self.state.containers);
        let mut known = DotSet::new();
        for id in containers.children_at(self.at, name.into()) {
            if containers.get(id).body.kind() == kind {
                known.extend(&containers.known_in(&containers.subtree(id)));
            }
        }
        self.delete_slots(name, &|slot| slot.kind == kind)?;
        self.erased(first, known)
    }

    /// Deletes the child containers at a key that `goes` selects. Values and other containers at the key remain.
    pub(super) fn delete_slots(
        &mut self,
        name: &str,
        goes: &dyn Fn(Slot) -> bool,
    ) -> Result<(), EditError> {
        let containers = &self.state.containers;
        let slots = containers.standing_at(self.at, name).into_iter();
        let slots = slots
            .map(|id| containers.get(id).slot())
            .filter(|&it| goes(it));
        let links: Vec<_> = slots.map(|slot| (name.into(), slot)).collect();
        if links.is_empty() {
            return Ok(());
        }
        self.check_writable()?;
        let doomed = self.doom(name, goes);
        self.record_removal(|body| match body {
            Body::Map(map) => links
                .iter()
                .flat_map(|it| map.children.dots_at(it))
                .collect(),
            _ => DotSet::new(),
        });
        let by = self.write(|body, change| {
            let by = change.dot();
            if let Body::Map(map) = body {
                change.removed(by, links.iter().flat_map(|it| map.children.take(it)));
            }
            Ok((by, super::key_changed(name)))
        })?;
        self.bury(name, doomed, by);
        Ok(())
    }
}

impl MapEdit<'_> {
    /// Erases a key like [`Edit::erase`], and returns whether there was anything to erase. If a [`Journal`](crate::Journal)
    /// holds the key's last value, it also drops the key's earlier values.
    ///
    /// # Errors
    /// See [`Self::set`].
    pub fn erase(&mut self, key: &str) -> Result<bool, EditError> {
        let (first, known) = (self.0.change.last(), self.0.known_at([Key::from(key)]));
        self.delete(key)?;
        self.0.erased(first, known)
    }
}

impl ListEdit<'_> {
    /// Erases a range of elements like [`Edit::erase`], including earlier deletions between them. An empty range,
    /// or the whole list, takes the deletions beside it too.
    ///
    /// # Errors
    /// See [`Self::delete`].
    pub fn erase(&mut self, range: Range<usize>) -> Result<(), EditError> {
        let takes_edges = range.is_empty() || range.len() == self.len();
        self.erase_range(range, takes_edges)
    }

    fn erase_range(&mut self, range: Range<usize>, takes_edges: bool) -> Result<(), EditError> {
        if range.start > range.end || range.end > self.len() {
            // `delete` returns the appropriate error.
            return self.delete(range);
        }
        let (first, start) = (self.0.change.last(), range.start);
        let elements = range.clone().filter_map(|index| self.id(index));
        let elements: Vec<Dot> = elements.collect();
        let mut known = self
            .0
            .known_at(elements.iter().map(|&element| element.into()));
        let mut edges = DotSet::new();
        if !takes_edges {
            let cells = &list::list(&self.0).cells;
            edges = dead_after(cells, start.checked_sub(1));
            edges.extend(&dead_after(cells, Some(range.end - 1)));
        }
        self.delete(range)?;
        let before = start.checked_sub(1);
        let list = list::list(&self.0);
        // Collect the tombstones in the deleted range, except those of elements that are still visible because they
        // were restored or contain concurrent writes.
        let gone = dead_after(&list.cells, before).difference(&edges);
        let gone = gone
            .dots()
            .filter(|&element| list.by_dot(element).is_none());
        let mut gap: DotSet = gone.collect();
        gap.extend(&self.0.known_at(gap.dots().map(Key::from)));
        // Erase the requested elements even if their IDs are already marked as erased. A restored element keeps its original
        // ID, which an earlier erasure may cover.
        known.extend(&elements.into_iter().collect());
        self.0.erased(first, known)?;
        self.0.erase_tombstones(&gap)
    }

    fn erase_element(&mut self, element: Dot) -> Result<bool, EditError> {
        let Body::List(list) = &self.0.state.get(self.0.at).body else {
            return Ok(false);
        };
        if let Some(index) = list.index_of(element) {
            return self.erase_range(index..index + 1, false).map(|()| true);
        }
        let known = self.0.known_at([element.into()]);
        self.0.erased(self.0.change.last(), known)
    }
}

impl TextEdit<'_> {
    /// Erases a range of Unicode scalar values like [`Edit::erase`], including earlier deletions in
    /// the range whose tombstones remain. Of the deletions directly beside the range, it erases only a corrected typo: text by the
    /// same author that is no longer than the range. An empty range, or the whole text, takes all deletions beside it.
    ///
    /// # Errors
    /// See [`Self::delete`].
    pub fn erase(&mut self, range: Range<usize>) -> Result<(), EditError> {
        self.erase_in(Unit::Chars, range)
    }

    /// Like [`Self::erase`], with offsets in UTF-16 code units.
    ///
    /// # Errors
    /// See [`Self::delete_utf16`].
    pub fn erase_utf16(&mut self, range: Range<usize>) -> Result<(), EditError> {
        self.erase_in(Unit::Utf16, range)
    }

    fn erase_in(&mut self, unit: Unit, range: Range<usize>) -> Result<(), EditError> {
        let first = self.0.change.last();
        let (start, end) = text::text(&self.0)
            .chars
            .resolve_range(unit, range.clone())?;
        let beside = spared_beside(&text::text(&self.0).chars, start.chars..end.chars);
        // The deletion drops the links that cover nothing else.
        let copies = text::text(&self.0).copies(true);
        let removed = text::text(&self.0).dots_in(unit, range.clone());
        self.replace_in(unit, range, "")?;
        let chars = &text::text(&self.0).chars;
        let mut dead = dead_after(chars, start.chars.checked_sub(1)).difference(&beside);
        // A page's moved characters are erased at their former places too. The tombstones of a line that has only moved
        // away are spared, because undoing the move must restore them.
        let family = copies.family(&dead).difference(&dead);
        dead.extend(&self.0.state.indexed(&family));
        let spared = copies.family(&self.0.state.living_of(&family));
        let dead = dead.difference(&spared);
        let covered = self.0.state.indexed(&copies.family(&removed));
        self.0
            .erased(first, covered.difference(&self.0.state.alive(&covered)))?;
        self.0.erase_tombstones(&dead)
    }
}

impl SetEdit<'_> {
    /// Erases a value like [`Edit::erase`], and returns whether it was present.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn erase(&mut self, value: &Value) -> Result<bool, EditError> {
        let first = self.0.change.last();
        self.delete(value)?;
        self.0.erased(first, DotSet::new())
    }
}

impl TreeEdit<'_> {
    /// Erases a subtree like [`Edit::erase`], and returns whether there was anything to erase.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn erase(&mut self, node: Dot) -> Result<bool, EditError> {
        let first = self.0.change.last();
        let tree = tree::tree(&self.0);
        let nodes = if tree.shape().has(node) {
            tree.shape().subtree(node)
        } else {
            vec![node]
        };
        // Add the nodes' own IDs. A restored node's ID is already a tombstone, so `delete` would not list it as removed.
        let own = nodes.iter().copied().filter(|&node| tree.cells.knows(node));
        let own: DotSet = own.collect();
        let mut known = self.0.known_at(nodes.into_iter().map(Key::from));
        known.extend(&own);
        self.delete(node)?;
        self.0.erased(first, known)
    }
}

/// Returns the tombstones directly before and after a range of characters, except for typos.
fn spared_beside(chars: &Sequence<Chars>, range: Range<usize>) -> DotSet {
    let mut spared = DotSet::new();
    if range.is_empty() || range.len() == chars.extent().chars {
        return spared;
    }
    let (first, last) = (chars.dot_at(range.start), chars.dot_at(range.end - 1));
    let left = range.start.checked_sub(1).and_then(|it| chars.dot_at(it));
    let mut before: Vec<DotRun> = chars.gap_after(left).collect();
    before.reverse();
    for (edge, gap) in [(first, before), (last, chars.gap_after(last).collect())] {
        let is_own = |run: &&DotRun| Some(run.start.replica) == edge.map(|it| it.replica);
        let (own, others) = gap.split_at(gap.iter().take_while(is_own).count());
        let is_typo = own.iter().map(|it| it.len).sum::<u64>() <= range.len() as u64;
        for &run in if is_typo { others } else { &gap } {
            spared.insert_run(run);
        }
    }
    spared
}

/// Returns the tombstones between the element at `index`, or the start for `None`, and the next visible element.
fn dead_after<C: Content>(sequence: &Sequence<C>, index: Option<usize>) -> DotSet {
    let left = index.and_then(|index| sequence.dot_at(index));
    let gap: Vec<DotRun> = sequence.gap_after(left).collect();
    let alive = gap.iter().flat_map(|run| sequence.alive_in(*run)).collect();
    gap.into_iter().collect::<DotSet>().difference(&alive)
}
