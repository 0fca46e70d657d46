//! Keeps erased characters from being revived.
//!
//! A revival of an erased character counts as deleted on every replica that has both, so it never shows, in any merge order.

use std::borrow::Cow;

use super::{ContainerId, DocState, EventLog};
use crate::container::{Body, BodyPayload};
use crate::model::{DotRun, DotSet, VersionVector};
use crate::util::ordered::BTreeSet;

impl DocState {
    /// Whether any text has a revival. O(containers).
    pub(crate) fn has_revivals(&self) -> bool {
        let mut all = self.containers.arena.iter();
        all.any(|it| matches!(&it.body, Body::Text(text) if text.has_revivals()))
    }

    /// Returns `dots`, and the characters that the live revivals among them show.
    pub(crate) fn with_revived(&self, dots: &DotSet) -> DotSet {
        let mut all = dots.clone();
        for (part, id) in dots.runs().flat_map(|run| self.dot_index.of(run)) {
            match &self.get(id).body {
                Body::Text(text) if text.has_revivals() => {
                    all.extend(&text.to_originals(&DotSet::from_iter([part])));
                }
                _ => {}
            }
        }
        all
    }

    /// Returns the dots of all revivals of these characters.
    pub(crate) fn revivals_of(&self, chars: &DotSet) -> DotSet {
        let parts = chars.runs().flat_map(|run| self.dot_index.of(run));
        let ids: BTreeSet<ContainerId> = parts.map(|(_, id)| id).collect();
        let mut dots = DotSet::new();
        for id in ids {
            match &self.get(id).body {
                Body::Text(text) if text.may_revive(chars) => dots.extend(&text.revivals_of(chars)),
                _ => {}
            }
        }
        dots
    }

    /// Returns the dots that a deletion of `dots` must remove: the live ones, with each revived character replaced by its revivals.
    pub(crate) fn holders(&self, dots: &DotSet) -> DotSet {
        let mut all = DotSet::new();
        for (part, id) in dots.runs().flat_map(|run| self.dot_index.of(run)) {
            all.extend(&self.get(id).body.holders(&DotSet::from_iter([part])));
        }
        all
    }

    /// Removes the revivals of erased characters. This is implied by the erasure, and is no change of its own.
    pub(crate) fn drop_revivals_of(&mut self, erased: &[DotRun], events: &mut EventLog) {
        let dots = self.revivals_of(&erased.iter().copied().collect());
        let parts = dots.runs().flat_map(|run| self.dot_index.of(run));
        for id in parts.map(|(_, id)| id).collect::<BTreeSet<_>>() {
            self.remove_from(id, &dots, events);
        }
    }

    /// Drops the revivals of erased characters from a payload, and returns their dots. Stores and journals still hold the content of
    /// the unseen ones, so a repair erases those too.
    pub(super) fn drop_erased_revivals(
        &mut self,
        items: &mut Cow<'_, BodyPayload>,
        seen: &VersionVector,
    ) -> DotSet {
        let BodyPayload::Text(text) = &**items else {
            return DotSet::new();
        };
        let dots = text.revivals_of(self.erased_dots());
        if !dots.is_empty() {
            if let BodyPayload::Text(text) = items.to_mut() {
                text.drop_revivals(&dots);
            }
            let new = dots
                .runs()
                .filter_map(|run| super::merge::new_of(run, seen));
            let new: DotSet = new.collect();
            self.copies.erased_revivals.extend(&new);
            self.copies.is_unchecked = true;
            return new;
        }
        dots
    }
}
