//! Keeps recently edited texts in their editable form, and packs other short texts to save memory.

use super::arena::Arena;
use super::{ContainerId, ROOT};
use crate::container::{Body, LazyText};

/// The number of texts that stay in their editable (unpacked) form. Small in debug builds, so that small tests pack some.
const HYDRATED_MAX: usize = if cfg!(debug_assertions) { 2 } else { 64 };

#[derive(Clone, Debug)]
pub(super) struct HotTexts {
    /// The container that was changed last.
    pub(super) last: ContainerId,
    /// The texts that were edited before `last`. This is a direct-mapped cache, indexed by container ID.
    texts: [ContainerId; HYDRATED_MAX],
}

impl Default for HotTexts {
    fn default() -> Self {
        Self {
            last: ROOT,
            texts: [ROOT; HYDRATED_MAX],
        }
    }
}

impl HotTexts {
    /// Returns the last changed container if it is a text in its editable (unpacked) form and has live content.
    #[inline]
    pub(super) fn last_text(&self, arena: &Arena) -> Option<ContainerId> {
        let last = arena.get(self.last)?;
        let is_text = matches!(last.body, Body::Text(LazyText::Built(_)));
        (is_text && last.live > 0).then_some(self.last)
    }

    /// Makes `id` the last changed container. If the previous one is a text, it enters the cache of editable texts.
    /// The evicted text is packed to save memory if it is short and has no formatting marks.
    #[inline(never)]
    pub(super) fn switch_to(&mut self, id: ContainerId, arena: &mut Arena) {
        let left = std::mem::replace(&mut self.last, id);
        if !matches!(arena.get(left), Some(of) if matches!(of.body, Body::Text(_))) {
            return;
        }
        let place = &mut self.texts[left as usize % HYDRATED_MAX];
        let before = std::mem::replace(place, left);
        if before != left
            && before != id
            && (before as usize) < arena.len()
            && let Body::Text(text) = &mut arena[before].body
        {
            text.freeze();
        }
    }
}
