//! The engine calls with which the page format makes edits follow a moved line.
//!
//! A move copies its line, so concurrent edits stay with the tombstones of the originals. The editor binding finds them
//! through these calls. They are hidden because only the npm package uses them.

use std::ops::Range;

use super::Doc;
use super::edit::text::{TextEdit, check_mark};
use super::read::TextRef;
use crate::container::{Body, BodyPayload, Changes};
use crate::model::{
    Anchor, Dot, DotRun, DotSet, EditError, MergeError, Side, Value, VersionVector,
};
use crate::replica::Delta;
use crate::sequence::Unit;
use crate::state::ROOT;

/// A character or tombstone, and the way to its Fugue ancestors.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Lineage {
    /// Its offset in UTF-16 code units. For a tombstone, that of the gap which it has left.
    pub offset: usize,
    /// Whether it is a live character.
    pub is_alive: bool,
    /// The sequence number from which all dots before this one are tombstones, each the right child of the previous.
    pub first: u64,
    /// The parent of that first dot, and the side of the parent on which it lies.
    pub parent: Option<(Dot, Side)>,
}

/// A mark that is anchored to a tombstone.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct GapMark<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its value.
    pub value: &'a Value,
    /// Its start and its end: a character, and the side of that character.
    pub anchors: [(Dot, Side); 2],
}

impl<'a> TextRef<'a> {
    /// Returns the dots of a range of UTF-16 code units, in order.
    ///
    /// # Errors
    /// See [`Self::slice`].
    #[doc(hidden)]
    pub fn dot_runs(&self, range: Range<usize>) -> Result<Vec<DotRun>, EditError> {
        let mut runs = Vec::new();
        let Some(text) = self.text() else {
            return Ok(runs);
        };
        let (start, end) = text.chars.resolve_range(Unit::Utf16, range)?;
        let mut at = start.chars;
        while at < end.chars {
            let Some((run, _)) = text.chars.part_at(at, end.chars - at) else {
                break;
            };
            runs.push(run);
            at += run.len as usize;
        }
        Ok(runs)
    }

    /// Returns the tombstones at an offset in UTF-16 code units, in order.
    ///
    /// # Errors
    /// See [`Self::slice`].
    #[doc(hidden)]
    pub fn gap_runs(&self, offset: usize) -> Result<Vec<DotRun>, EditError> {
        let Some(text) = self.text() else {
            return Ok(Vec::new());
        };
        let before = text
            .chars
            .resolve(Unit::Utf16, offset)?
            .chars
            .checked_sub(1);
        let left = before.and_then(|index| text.chars.dot_at(index));
        Ok(text.chars.gap_after(left).collect())
    }

    /// Describes a character or tombstone. Returns `None` if the text has neither.
    #[doc(hidden)]
    pub fn lineage(&self, dot: Dot) -> Option<Lineage> {
        let chars = &self.text()?.chars;
        let (start, _) = chars.span_of(dot)?;
        let link = chars.dead_ancestors(dot)?;
        Some(Lineage {
            offset: start.utf16,
            is_alive: chars.is_alive(dot),
            first: link.dots.start.seq,
            parent: link.parent.map(|parent| (parent, link.side)),
        })
    }

    /// Returns the marks that are anchored to a tombstone in or beside a range. Of overlapping marks, the last one wins.
    ///
    /// # Errors
    /// See [`Self::slice`].
    #[doc(hidden)]
    pub fn gap_marks(&self, range: Range<usize>) -> Result<Vec<GapMark<'a>>, EditError> {
        let Some(text) = self.text() else {
            return Ok(Vec::new());
        };
        let start = text.chars.resolve(Unit::Utf16, range.start)?.chars;
        let mut lefts = vec![text.anchor_at(start, Side::Left).at];
        for run in self.dot_runs(range)? {
            lefts.push(Some(run.start.plus(run.len - 1)));
        }
        let mut dots = DotSet::new();
        for left in lefts {
            dots.extend(&text.marks_beside(text.anchored_in_gap(left).into_iter()));
        }
        let (mut marks, mut ranks) = (Vec::new(), Vec::new());
        for (span, sibling) in dots.dots().filter_map(|dot| text.marks.written(dot)) {
            let (Some(start), Some(end)) = (span.start.at, span.end.at) else {
                continue;
            };
            let rank = (span.level, sibling.rank());
            let index = ranks.partition_point(|other| *other < rank);
            ranks.insert(index, rank);
            let mark = GapMark {
                name: &span.name,
                value: &sibling.value,
                anchors: [(start, span.start.side), (end, span.end.side)],
            };
            marks.insert(index, mark);
        }
        Ok(marks)
    }
}

impl TextEdit<'_> {
    /// Sets a mark from an offset in UTF-16 code units up to and including `last`, which may be a tombstone. Writes nothing
    /// if the text does not have `last`, or if the mark would cover no character.
    ///
    /// # Errors
    /// See [`Self::mark`].
    #[doc(hidden)]
    pub fn mark_through(
        &mut self,
        start: usize,
        last: Dot,
        name: &str,
        value: Value,
    ) -> Result<(), EditError> {
        check_mark(name, &value)?;
        let body = self.body();
        let start = body.chars.resolve(Unit::Utf16, start)?;
        let (at, side) = (Some(last), Side::Right);
        let anchors = (
            body.anchor_at(start.chars, Side::Right),
            Anchor { at, side },
        );
        match body.resolve(anchors.1) {
            Some(end) if start.chars < end.chars => {
                self.put_mark_between((start, end), anchors, name, value)
            }
            _ => Ok(()),
        }
    }
}

impl Doc {
    /// Like [`Self::merge`], for a replica that [repairs copies](crate::Edit::repair_copies). It also notes the characters of a page
    /// that the delta copies although this replica has deleted their originals.
    ///
    /// # Errors
    /// See [`Self::merge`].
    #[doc(hidden)]
    pub fn merge_as_writer(&mut self, delta: &Delta) -> Result<Changes, MergeError> {
        let deleted = self.deleted_copies(delta);
        let changes = self.merge(delta)?;
        if let Some(deleted) = deleted {
            let copies = &mut self.inner.store_mut().copies;
            copies.late_deletions.extend(&deleted);
            copies.is_unchecked = true;
        }
        Ok(changes)
    }

    /// Returns those characters before the merge, or `None` if the delta has no new link.
    fn deleted_copies(&self, delta: &Delta) -> Option<DotSet> {
        let (state, seen) = (self.inner.store(), self.version());
        let (mut found, mut ids) = (DotSet::new(), Vec::new());
        for (number, items) in &delta.items.bodies {
            let BodyPayload::Text(items) = items else {
                continue;
            };
            if !items.has_new_links(seen) {
                continue;
            }
            if ids.is_empty() {
                ids.push(Some(ROOT));
                for entry in &delta.items.table {
                    let parent = ids[entry.parent as usize];
                    ids.push(parent.and_then(|it| state.containers.listed_child(it, entry)));
                }
            }
            if let Some(Body::Text(text)) = ids[*number as usize].map(|id| &state.get(id).body) {
                text.find_deleted_copies(items, seen, &state.copies.late_deletions, &mut found);
            }
        }
        (!ids.is_empty()).then_some(found)
    }

    /// Returns each run of elements that an undo has restored after `since`, with the new dot of its first element.
    #[doc(hidden)]
    pub fn restored_since(&self, since: &VersionVector) -> Vec<(DotRun, Dot)> {
        let mut restored = Vec::new();
        self.for_each_restored(since, |old, new| restored.push((old, new)));
        restored
    }
}
