//! Puts back the characters and marks that a failed transaction has deleted.

use std::borrow::Cow;

use super::{TextBody, patches_of};
use crate::container::event::TextPatch;
use crate::model::{Dot, DotRun, MarkSpan, Value, VersionVector};
use crate::sequence::{Chars, Content, Extent, Visibility};
use crate::types::MapItem;

impl TextBody {
    /// Makes the tombstones among the characters from `start` on live again.
    pub(in crate::container) fn undelete(&mut self, start: Dot, chars: &Chars) -> Vec<TextPatch> {
        let (len, mut patches) = (chars.extent().chars as u64, Vec::new());
        for dead in self.chars.dead_in(DotRun { start, len }) {
            let skip = (dead.start.seq - start.seq) as usize;
            let part = chars.view(skip..skip + dead.len as usize);
            (self.chars).undelete(dead.start, part.into(), Visibility::Shown);
            patches.push(TextPatch {
                at: self.chars.offset_of(dead.start).unwrap_or_default(),
                deleted: Extent::default(),
                inserted: part.to_owned(),
            });
        }
        self.note_undeleted(DotRun { start, len });
        patches
    }

    /// Makes a removed mark live again.
    pub(in crate::container) fn undelete_mark(
        &mut self,
        mark: MapItem<MarkSpan, Value>,
    ) -> Vec<TextPatch> {
        self.anchored.insert(&mark.key, mark.sibling.dot);
        let marked = self.reach(&mut [&mark.key].into_iter());
        (self.marks).absorb(Cow::Owned(vec![mark]), &VersionVector::new());
        patches_of(Vec::new(), marked)
    }
}
