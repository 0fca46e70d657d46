//! Caches the character offsets of the formatting marks of recently used texts.

use std::sync::{Mutex, PoisonError};

use super::ContainerId;
use crate::container::{Body, ChangeKind, MarkPositions, TextBody, TextPatch};
use crate::model::MarkSpan;
use crate::util::ordered::BTreeSet;

/// The maximum number of cached texts. Small in debug builds, so that small tests evict some.
const TEXTS_MAX: usize = if cfg!(debug_assertions) { 2 } else { 8 };

/// A merge drops the cached mark offsets, instead of updating them, if more than this many unchanged characters lie
/// between its edits.
const BETWEEN_MAX: usize = 1_024;

/// The cached mark offsets are dropped after this many merges without a read, because updating them on each merge
/// may scan all marks.
const UNUSED_MAX: u32 = 32;

/// An LRU cache of mark positions. A writer takes a text's entry and may put it back updated.
#[derive(Default, Debug)]
pub(crate) struct MarkCache(Mutex<Vec<(ContainerId, MarkPositions)>>);

impl Clone for MarkCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl MarkCache {
    #[inline]
    pub(super) fn is_empty(&mut self) -> bool {
        let all = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        all.is_empty()
    }

    fn with<T>(&self, call: impl FnOnce(&mut Vec<(ContainerId, MarkPositions)>) -> T) -> T {
        // A panic cannot leave the cache inconsistent, so poisoning is ignored.
        call(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    #[inline(never)]
    fn remove(&self, text: ContainerId) -> Option<MarkPositions> {
        self.with(|all| {
            let at = all.iter().position(|(other, _)| *other == text)?;
            Some(all.remove(at).1)
        })
    }

    /// Removes and returns the cached positions of a text.
    #[inline]
    pub(crate) fn take(&mut self, text: ContainerId) -> Option<MarkPositions> {
        if self.is_empty() {
            return None;
        }
        self.remove(text)
    }

    /// Like [`Self::take`], but computes the positions on a miss, in O(marks · log n).
    pub(crate) fn take_or_compute(&self, text: ContainerId, body: &TextBody) -> MarkPositions {
        let known = self.remove(text);
        #[cfg(debug_assertions)]
        assert!(known.as_ref().is_none_or(|places| body.has_places(places)));
        let mut places = known.unwrap_or_else(|| body.places());
        places.unused_for = 0;
        places
    }

    /// Whether the text has cached positions.
    #[inline]
    pub(crate) fn contains(&mut self, text: ContainerId) -> bool {
        let has = |all: &mut Vec<_>| all.iter().any(|(other, _)| *other == text);
        !self.is_empty() && self.with(has)
    }

    /// Caches the mark positions of a text, unless it has no marks.
    pub(crate) fn put(&self, text: ContainerId, places: MarkPositions) {
        self.with(|all| {
            // A concurrent reader may have cached the same text. Remove that entry under the same lock: a write
            // invalidates only one entry, so a duplicate would become stale.
            all.retain(|(other, _)| *other != text);
            if places.is_empty() {
                return;
            }
            if all.len() == TEXTS_MAX {
                all.remove(0);
            }
            all.push((text, places));
        });
    }

    /// Adjusts mark offsets that were taken from the cache before `change`, and caches them again. `new` holds the
    /// marks that the change may have added.
    #[inline(never)]
    pub(super) fn put_shifted(
        &self,
        text: ContainerId,
        body: &Body,
        mut places: MarkPositions,
        change: &ChangeKind,
        new: BTreeSet<MarkSpan>,
    ) {
        let (Body::Text(body), ChangeKind::Text(patches)) = (body, change) else {
            return;
        };
        // Combine the patches into one splice, which replaces `deleted` characters with
        // `start..end`.
        let first = patches.first().map_or(0, |patch| patch.at.chars);
        let (mut start, mut end, mut deleted, mut between) = (first, first, 0, 0);
        for patch in patches {
            let (at, gone) = (patch.at.chars, patch.at.chars + patch.deleted.chars);
            between += start.saturating_sub(gone) + at.saturating_sub(end);
            deleted += start.saturating_sub(at) + gone.saturating_sub(end);
            start = start.min(at);
            end = end.max(gone) - patch.deleted.chars + patch.inserted.chars().count();
        }
        places.unused_for += 1;
        if between > BETWEEN_MAX || places.unused_for > UNUSED_MAX {
            return;
        }
        body.shift(&mut places, (start, deleted), end - start);
        if patches.iter().any(TextPatch::is_of_marks) {
            body.renew(&mut places, (start, end), new);
        }
        self.put(text, places);
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::{Doc, Expand, Kind, Path, ReplicaId, Unit};

    #[cfg(not(target_arch = "wasm32"))]
    #[test]
    fn concurrent_readers_do_not_create_duplicate_cache_entries() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(0);
        let mut text = edit.text("t");
        text.insert(0, "one two").unwrap();
        text.mark(Unit::Chars, 4..7, "bold", true, Expand::After)
            .unwrap();
        drop(edit);
        let read = || {
            for _ in 0..20_000 {
                doc.text("t").segments_in(Unit::Chars, 0..1).unwrap();
                assert!(doc.inner.store().mark_cache.with(|all| all.len()) <= 1);
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(read);
            }
        });
        assert!(!doc.inner.store_mut().mark_cache.is_empty());
    }

    #[test]
    fn cache_is_kept_across_merges_and_dropped_when_unused() {
        let [mut ann, mut ben] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        let mut edit = ann.edit(0);
        let mut text = edit.text("t");
        text.insert(0, "one two three").unwrap();
        text.mark(Unit::Chars, 4..7, "bold", true, Expand::After)
            .unwrap();
        ben.merge(&edit.commit()).unwrap();
        // Merge an encoded keystroke, a keystroke as a delta, several changes, and a new mark.
        for way in 0..4 {
            ben.text("t").segments_in(Unit::Chars, 0..1).unwrap();
            let mut edit = ann.edit(1);
            edit.text("t").insert(1, "x").unwrap();
            match way {
                0 => ben.merge_without_events(&edit.commit_encoded()).unwrap(),
                1 => drop(ben.merge(&edit.commit()).unwrap()),
                2 => {
                    edit.text("t").replace(8..9, "yz").unwrap();
                    ben.merge(&edit.commit()).unwrap();
                }
                _ => {
                    let mut text = edit.text("t");
                    text.mark(Unit::Chars, 2..14, "bold", true, Expand::After)
                        .unwrap();
                    ben.merge(&edit.commit()).unwrap();
                }
            }
            let state = ben.inner.store_mut();
            let text = state
                .containers
                .find(Path::root("t", Kind::Text).segments())
                .unwrap();
            assert!(state.mark_cache.contains(text), "{way}");
        }
        for _ in 0..UNUSED_MAX {
            let mut edit = ann.edit(2);
            edit.text("t").insert(1, "x").unwrap();
            ben.merge_without_events(&edit.commit_encoded()).unwrap();
        }
        assert!(ben.inner.store_mut().mark_cache.is_empty());
    }
}
