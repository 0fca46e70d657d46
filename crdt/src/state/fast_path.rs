//! Applies a keystroke to the state, and keeps the data needed to encode one.

use super::events::EventLog;
use super::{ContainerId, DocState};
use crate::causal::Change;
use crate::codec::Keystroke;
use crate::container::{Body, ChangeKind, TextPatch};
use crate::model::{Dot, DotRun, Timestamp};
use crate::sequence::{Extent, Splice};
use crate::util::ordered::BTreeSet;

impl DocState {
    /// Applies a keystroke that affects a single text. Returns `None` and changes nothing if it needs the general merge path.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn apply_keystroke(
        &mut self,
        keystroke: &Keystroke<'_, '_>,
        events: &mut EventLog,
    ) -> Option<(ContainerId, Splice)> {
        let new = keystroke.new.as_ref();
        // Try the last edited text first. A wrong guess is harmless, because a text rejects a keystroke that
        // references another container's dots.
        let mut guess = self.written_text();
        let (id, splice) = loop {
            let id = guess.or_else(|| self.keystroke_container(keystroke))?;
            let splice = if self.mark_cache.contains(id) {
                self.apply_with_marks(id, keystroke)
            } else if let Body::Text(text) = self.body_mut(id) {
                text.try_apply(keystroke.removed, new)
            } else {
                return None;
            };
            if let Some(splice) = splice {
                break (id, splice);
            }
            guess.take()?;
        };
        let made = new.map(|typed| typed.link.dots);
        self.dot_index.insert(id, made);
        let came = made.map_or(0, |run| run.len as usize);
        let went = splice.gone.map_or(0, |(_, gone)| gone.chars);
        self.count(id, (came, went), events);
        Some((id, splice))
    }

    /// Applies a keystroke and updates the text's cached mark positions.
    #[inline(never)]
    fn apply_with_marks(
        &mut self,
        id: ContainerId,
        keystroke: &Keystroke<'_, '_>,
    ) -> Option<Splice> {
        let (places, new) = (self.mark_cache.take(id)?, keystroke.new.as_ref());
        let Body::Text(text) = self.body_mut(id) else {
            return None;
        };
        let splice = text.try_apply(keystroke.removed, new);
        let typed = new.map_or("", |typed| typed.content);
        let patches = splice.as_ref().map(|splice| text_patches(splice, typed));
        let change = ChangeKind::Text(patches.unwrap_or_default());
        self.mark_cache
            .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        splice
    }

    /// Returns the single container that a keystroke touches.
    #[inline(never)]
    fn keystroke_container(&mut self, keystroke: &Keystroke<'_, '_>) -> Option<ContainerId> {
        let named = match &keystroke.new {
            Some(typed) => Some(self.live_container_of(typed.link.parent?)?),
            None => None,
        };
        self.common_container(keystroke.removed, named)
    }

    /// Returns the one container that holds all `removed` runs. Returns `None` if there is no such container, or if
    /// `named` is set and is a different one.
    pub(super) fn common_container(
        &mut self,
        removed: &[DotRun],
        named: Option<ContainerId>,
    ) -> Option<ContainerId> {
        removed.iter().try_fold(named, |named, &run| {
            let (part, home) = self.dot_index.seek(run)?;
            let is_all = part == run && named.is_none_or(|named| named == home);
            is_all.then_some(Some(home))
        })?
    }
}

/// The dots of one text replacement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastTextEdit {
    /// The dots of the inserted characters, possibly none.
    pub(crate) made: DotRun,
    /// Whether the edit also deleted text. The deletion has the dot after those of the inserted characters.
    pub(crate) has_deleted: bool,
    /// The character and its time, if one ASCII character was appended.
    pub(crate) letter: Option<(u8, Timestamp)>,
}

impl LastTextEdit {
    /// Describes the text replacement that `change` made after sequence number `seq`.
    #[inline(always)]
    pub(crate) fn since(seq: u64, change: &Change, deleted: Extent) -> Self {
        let has_deleted = deleted.chars > 0;
        let made = DotRun {
            start: Dot::new(change.replica(), seq + 1),
            len: change.last() - seq - u64::from(has_deleted),
        };
        Self {
            made,
            has_deleted,
            letter: None,
        }
    }

    /// Describes an insertion, made after sequence number `seq`, that directly continues the previous insertion.
    #[inline(always)]
    pub(crate) fn appended(seq: u64, change: &Change, text: &str) -> Self {
        let letter = match *text.as_bytes() {
            [letter] => Some((letter, change.stamp())),
            _ => None,
        };
        Self {
            letter,
            ..Self::since(seq, change, Extent::default())
        }
    }
}

#[cfg_attr(not(target_arch = "wasm32"), inline)]
pub(crate) fn text_patches(splice: &Splice, typed: &str) -> Vec<TextPatch> {
    let gone = splice.gone.map(|(at, deleted)| TextPatch {
        at,
        deleted,
        inserted: String::new(),
    });
    let came = splice.came.map(|at| TextPatch {
        at,
        deleted: Extent::default(),
        inserted: typed.to_owned(),
    });
    match (gone, came) {
        (Some(gone), Some(came)) => vec![gone, came],
        (Some(only), None) | (None, Some(only)) => vec![only],
        (None, None) => Vec::new(),
    }
}
