//! A keystroke as bytes: written, and merged where it is of another copy.

use super::merge::text_patches;
use crate::codec::{self, Keystroke, RemovalBuffer};
use crate::container::{Body, ChangeKind, Changes};
use crate::document::path::Path;
use crate::document::tree::{ContainerId, DocState, EventLog};
use crate::document::Doc;
use crate::ordered::BTreeSet;
use crate::sequence::content::{even, Extent};
use crate::sequence::stroke::{NewRun, Splice};
use crate::{Change, Delta, Dot, DotRun, ImportError, Minute, Replicated, Timestamp};

/// The dots that one replacement in a text took.
#[derive(Clone, Copy, Debug)]
pub(in crate::document) struct LastTextEdit {
    /// Those of the new characters, which may be none.
    pub(in crate::document) made: DotRun,
    /// Whether the next one deleted some, and made nothing.
    pub(crate) has_deleted: bool,
    /// The letter and when it was typed, if it was one byte that was typed on: then its delta takes no look at the text.
    pub(crate) letter: Option<(u8, Timestamp)>,
}

impl LastTextEdit {
    /// The one that an edit wrote after the change with this seq.
    #[inline(always)]
    pub(in crate::document) fn since(seq: u64, change: &Change, deleted: Extent) -> Self {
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

    /// The same of a text that went on where the last one was typed.
    #[inline(always)]
    pub(in crate::document) fn appended(seq: u64, change: &Change, text: &str) -> Self {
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

impl Replicated<DocState> {
    /// Appends the bytes of what [`Self::commit`] gives, if that is a keystroke in a text that names nobody
    /// else; else does nothing. O(log n).
    #[inline(always)]
    pub(super) fn write_keystroke(&self, out: &mut Vec<u8>) -> Option<()> {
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
            // Nobody asks how many code units it has.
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

/// What a keystroke of another copy did to a text, as long as the document is as it was right after it: to be told
/// without anything being allocated.
#[derive(Debug)]
pub struct TextDelta<'a> {
    state: &'a DocState,
    text: ContainerId,
    /// Where.
    pub at: Extent,
    /// How much was deleted there.
    pub deleted: Extent,
    /// What was inserted there.
    pub inserted: &'a str,
}

impl<'a> TextDelta<'a> {
    /// `None` if something was deleted in one place and inserted in another.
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

    /// Whether it was in this text.
    pub fn is_in(&self, text: &Path) -> bool {
        self.state.containers.is_at(self.text, text)
    }

    /// In which text.
    pub fn path(&self) -> Path {
        self.state.containers.path(self.text)
    }
}

impl Doc {
    /// As [`Self::merge`], of the bytes of a delta: of a keystroke or another single change none is made in between, and what is in any
    /// other is taken over, not copied.
    ///
    /// # Errors
    /// When [`Delta::decode`] refuses the bytes, or [`Self::merge`] what they say. The copy is then unchanged.
    pub fn merge_encoded(&mut self, bytes: &[u8]) -> Result<Changes, ImportError> {
        match self.merge_keystroke(bytes, |_| false) {
            Some(changes) => Ok(changes),
            None => self.merge_decoded(bytes, EventLog::default),
        }
    }

    /// As [`Self::merge_encoded`], where nobody wants to know what changed.
    ///
    /// # Errors
    /// As [`Self::merge_encoded`].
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
        Ok(self.take(Delta::decode(bytes)?, events())?)
    }

    /// What [`Self::merge_encoded`] does with a keystroke of another copy beside something in a text, the very
    /// next of its changes. `None`, with nothing done, if the bytes are anything else. O(log n).
    ///
    /// Mostly `tell` is called with all that changed. If it says that it could not take that, and where there is
    /// more to tell, it is what this gives; else that is empty.
    pub fn merge_keystroke(
        &mut self,
        bytes: &[u8],
        tell: impl FnOnce(&TextDelta<'_>) -> bool,
    ) -> Option<Changes> {
        let mut events = EventLog::default();
        let (id, splice, typed) = self.try_apply(bytes, &mut events)?;
        let state = self.inner.store_mut();
        let emits_events = events.is_empty()
            && TextDelta::of(state, id, &splice, typed).is_some_and(|keystroke| tell(&keystroke));
        let changes = if emits_events {
            Changes::default()
        } else {
            state
                .containers
                .report_with(events, id, ChangeKind::Text(text_patches(&splice, typed)))
        };
        state.sweep();
        Some(changes)
    }

    /// Merges a keystroke; gives its text, what it did there, and what it typed. The tree is yet to be swept.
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
        self.inner
            .note_next(keystroke.last, keystroke.minute, keystroke.removed);
        Some((
            id,
            splice,
            keystroke.new.as_ref().map_or("", |typed| typed.content),
        ))
    }
}

impl DocState {
    /// Does what a keystroke says, if all of it is in one text; gives which, and what it did. Else `None`,
    /// with nothing done.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn apply_keystroke(
        &mut self,
        keystroke: &Keystroke<'_, '_>,
        events: &mut EventLog,
    ) -> Option<(ContainerId, Splice)> {
        let new = keystroke.new.as_ref();
        // Mostly it is where the last one was, and a text takes nothing that is of another.
        let mut guess = self.written_text();
        let (id, splice) = loop {
            let id = guess.or_else(|| self.keystroke_container(keystroke))?;
            let splice = if self.mark_cache.contains(id) {
                self.apply_with_marks(id, keystroke)
            } else if let Body::Text(text) = self.body_mut(id) {
                text.chars.try_apply(keystroke.removed, new)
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

    /// Does it in a text of which it is remembered where its marks are.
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
        let splice = text.chars.try_apply(keystroke.removed, new);
        let typed = new.map_or("", |typed| typed.content);
        let patches = splice.as_ref().map(|splice| text_patches(splice, typed));
        let change = ChangeKind::Text(patches.unwrap_or_default());
        self.mark_cache
            .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        splice
    }

    /// The one container that a keystroke is of.
    #[inline(never)]
    fn keystroke_container(&mut self, keystroke: &Keystroke<'_, '_>) -> Option<ContainerId> {
        let named = match &keystroke.new {
            Some(typed) => Some(self.live_container_of(typed.link.parent?)?),
            None => None,
        };
        self.common_container(keystroke.removed, named)
    }
}
