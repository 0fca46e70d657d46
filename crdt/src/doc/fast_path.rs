//! Commits and merges operations without building a [`Delta`].
//!
//! The fast path for text keystrokes is tried first, then the one for lists of operations. A fast path either
//! produces the general path's result or declines without side effects.

use super::Doc;
use crate::bytes::Writer;
use crate::codec;
use crate::codec::{Keystroke, OpContent, OpList, RemovalBuffer};
use crate::container::{Body, ChangeKind, Changes};
use crate::model::{Dot, DotRun, ImportError, Minute, Path};
use crate::replica::{Delta, Replicated};
use crate::sequence::content::even;
use crate::sequence::{Extent, NewRun, Splice};
use crate::state::fast_path::text_patches;
use crate::state::{ContainerId, DocState, EventLog, LastTextEdit};

impl Replicated<DocState> {
    /// Commits and appends the encoded delta.
    pub(super) fn commit_into(&mut self, out: &mut Vec<u8>) {
        if !self.commit_fast(out) {
            self.commit_general(out);
        }
    }

    #[inline(never)]
    fn commit_general(&mut self, out: &mut Vec<u8>) {
        let head = self.commit_head();
        self.store().encode_with(head, out);
    }

    /// Commits and encodes the uncommitted changes if they fit a list of operations. Otherwise returns `false` and
    /// changes nothing. O(log n) for each operation.
    #[inline(always)]
    fn commit_fast(&mut self, out: &mut Vec<u8>) -> bool {
        if self.write_keystroke(out).is_some() {
            self.set_committed();
            return true;
        }
        self.commit_compact(out)
    }

    /// Like [`Self::commit_fast`], for operations other than plain keystrokes.
    #[inline(never)]
    fn commit_compact(&mut self, out: &mut Vec<u8>) -> bool {
        let is_written = self.write_ops(out).is_some();
        if is_written {
            self.set_committed();
        }
        is_written
    }

    #[inline]
    fn write_ops(&self, out: &mut Vec<u8>) -> Option<()> {
        let (dots, start) = (self.to_commit()?, out.len());
        let seen = Dot::new(dots.start.replica, dots.start.seq - 1);
        let mut list = OpList::new(seen, self.news()?, self.names_heads());
        self.store().list_ops(dots, self.removals(), &mut list)?;
        let mut writer = Writer::after(std::mem::take(out));
        list.write(&mut writer);
        *out = writer.into_vec();
        // The receivers of a change under a derived ID must see it as a whole delta.
        if !list.fits(out.len() - start) || list.ops.len() > 1 && self.is_derived() {
            out.truncate(start);
            return None;
        }
        Some(())
    }

    /// Encodes the uncommitted change if it is a keystroke that references no other replica.
    #[inline(always)]
    fn write_keystroke(&self, out: &mut Vec<u8>) -> Option<()> {
        let (dots, state) = (self.to_commit()?, self.store());
        let LastTextEdit {
            made,
            has_deleted,
            letter,
        } = state.replaced?;
        let is_all = made.start == dots.start && made.len + u64::from(has_deleted) == dots.len;
        if !is_all || !self.news()?.is_empty() {
            return None;
        }
        if let Some((letter, stamp)) = letter {
            let seen = Dot::new(dots.start.replica, dots.start.seq - 1);
            return Keystroke::write_letter(seen, stamp.into(), letter, out);
        }
        let last = dots.start.plus(dots.len - 1);
        let mut keystroke = Keystroke {
            last,
            minute: Minute::default(),
            removed: &[],
            new: None,
            covered: &[],
        };
        let run;
        if has_deleted {
            (keystroke.minute, run) = self.removals().only_of(last)?;
            keystroke.removed = std::slice::from_ref(&run);
        }
        if made.len > 0 {
            let Body::Text(text) = &state.get(state.written_text()?).body else {
                return None;
            };
            let (link, content) = text.typed(made)?;
            // The encoder ignores the UTF-16 length, so any value will do for it.
            let extent = even(made.len as usize);
            (keystroke.minute, keystroke.new) = (
                link.minute,
                Some(NewRun {
                    link,
                    content,
                    extent,
                }),
            );
        }
        keystroke.write(dots.start.seq - 1, out)
    }
}

/// The change event of one merged keystroke. It borrows from the document and allocates nothing.
#[derive(Debug)]
#[doc(hidden)]
pub struct TextDelta<'a> {
    state: &'a DocState,
    text: ContainerId,
    /// The offset of the change.
    pub at: Extent,
    /// The deleted length.
    pub deleted: Extent,
    /// The inserted text.
    pub inserted: &'a str,
}

impl<'a> TextDelta<'a> {
    /// Combines a keystroke's deletion and insertion into one event. Returns `None` if they have different offsets.
    fn of(
        state: &'a DocState,
        text: ContainerId,
        splice: &Splice,
        inserted: &'a str,
    ) -> Option<Self> {
        let (at, deleted) = match (splice.gone, splice.came) {
            (Some((at, deleted)), came) if came.is_none_or(|came| came == at) => (at, deleted),
            (None, Some(at)) => (at, Extent::default()),
            _ => return None,
        };
        Some(Self {
            state,
            text,
            at,
            deleted,
            inserted,
        })
    }

    /// Returns `true` if the keystroke changed the text at this path.
    pub fn is_in(&self, text: &Path) -> bool {
        self.state.containers.is_at(self.text, text)
    }

    /// Returns the path of the changed text.
    pub fn path(&self) -> Path {
        self.state.containers.path(self.text)
    }
}

impl Doc {
    /// Merges an encoded delta atomically and returns the change events.
    ///
    /// Deltas may be duplicated, overlap, or arrive in any order that leaves no gap.
    ///
    /// # Errors
    /// If the bytes are malformed or the delta cannot be merged. The document is then unchanged.
    /// After [`MergeError::Gap`](crate::MergeError::Gap), ask the sender for the changes since
    /// [`Self::version`].
    pub fn merge_encoded(&mut self, bytes: &[u8]) -> Result<Changes, ImportError> {
        match self.merge_keystroke(bytes, |_| false) {
            Some(changes) => Ok(changes),
            None => self.merge_decoded(bytes, EventLog::default),
        }
    }

    /// Like [`Self::merge_encoded`], but skips computing the events.
    ///
    /// # Errors
    /// See [`Self::merge_encoded`].
    pub fn merge_without_events(&mut self, bytes: &[u8]) -> Result<(), ImportError> {
        let mut events = EventLog::silent();
        if self.try_apply(bytes, &mut events).is_none() {
            return self.merge_decoded(bytes, EventLog::silent).map(drop);
        }
        self.inner.store_mut().sweep();
        Ok(())
    }

    #[inline(never)]
    fn merge_decoded(
        &mut self,
        bytes: &[u8],
        events: fn() -> EventLog,
    ) -> Result<Changes, ImportError> {
        if codec::is_chunked(bytes) && self.version().is_empty() {
            return self.merge_chunked(bytes, events());
        }
        if let Some(changes) = self.try_merge_compact(bytes, events()) {
            return Ok(changes);
        }
        // A large paste is still a single operation, but arrives compressed.
        let delta = self.decode_to_take(bytes)?;
        match self.apply_op(&delta) {
            Some(changes) => Ok(changes),
            None => Ok(self.take(delta, events())?),
        }
    }

    /// Merges a delta only if it is another replica's next text keystroke. Otherwise returns `None`
    /// and changes nothing. O(log n).
    ///
    /// If the change is a single splice, it is passed to `tell`. The returned events are empty if
    /// `tell` was called and returned `true`.
    #[doc(hidden)]
    pub fn merge_keystroke(
        &mut self,
        bytes: &[u8],
        tell: impl FnOnce(&TextDelta<'_>) -> bool,
    ) -> Option<Changes> {
        let mut events = EventLog::default();
        let (id, splice, typed) = self.try_apply(bytes, &mut events)?;
        let state = self.inner.store_mut();
        let is_handled = events.is_empty()
            && state.containers.is_plainly_shown(id)
            && TextDelta::of(state, id, &splice, typed).is_some_and(|keystroke| tell(&keystroke));
        let changes = if is_handled {
            Changes::default()
        } else {
            state
                .containers
                .report_with(events, id, ChangeKind::Text(text_patches(&splice, typed)))
        };
        state.sweep();
        Some(changes)
    }

    /// Merges an encoded keystroke and returns its container, the changed range and the inserted text. The caller
    /// must then call `sweep` to free unused containers.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn try_apply<'a>(
        &mut self,
        bytes: &'a [u8],
        events: &mut EventLog,
    ) -> Option<(ContainerId, Splice, &'a str)> {
        let mut room = RemovalBuffer::default();
        let keystroke = Keystroke::read(bytes, self.version(), &mut room);
        let keystroke = keystroke.as_ref()?;
        if keystroke.last.replica == self.replica() {
            return None;
        }
        let (id, splice) = self.inner.store_mut().apply_keystroke(keystroke, events)?;
        if !keystroke.covered.is_empty() {
            self.inner.note_covered(&mut keystroke.covered());
        }
        self.inner
            .note_next(keystroke.last, keystroke.minute, keystroke.removed);
        Some((
            id,
            splice,
            keystroke.new.as_ref().map_or("", |typed| typed.content),
        ))
    }

    /// Merges a delta only if it is a list of another replica's next operations. Otherwise returns `None` and changes nothing.
    /// O(log n) for each operation.
    #[doc(hidden)]
    pub fn merge_compact(&mut self, bytes: &[u8]) -> Option<Changes> {
        self.try_merge_compact(bytes, EventLog::default())
    }

    fn try_merge_compact(&mut self, bytes: &[u8], events: EventLog) -> Option<Changes> {
        let mut list = OpList::unread();
        list.decode(bytes)?;
        self.apply_ops(&list, events)
    }

    /// Like [`Self::merge_compact`], for a decoded delta of one operation.
    pub(crate) fn apply_op(&mut self, delta: &Delta) -> Option<Changes> {
        self.apply_ops(OpList::of(delta).as_ref()?, EventLog::default())
    }

    fn apply_ops(&mut self, list: &OpList<'_>, events: EventLog) -> Option<Changes> {
        let (end, inner) = (list.last(), &mut self.inner);
        if !inner.accepts_replica(end.replica) || !list.follows(inner.version()) {
            return None;
        }
        let (state, seen) = inner.merging();
        let changes = state.apply_ops(list, seen, events)?;
        for op in &list.ops {
            let removed = list.removed_by(op);
            if !removed.is_empty() {
                let is_overwrite = matches!(
                    (op.content(), removed),
                    (OpContent::Value(..), [DotRun { len: 1, .. }])
                );
                let by = Dot::new(end.replica, op.last);
                inner.note_removal(by, list.minute, removed, is_overwrite);
            }
        }
        if !list.covered().is_empty() {
            inner.note_covered(&mut list.covered().iter().copied());
        }
        inner.note_next(end, list.minute, &[]);
        Some(changes)
    }
}

#[cfg(test)]
mod tests;
