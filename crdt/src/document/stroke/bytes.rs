//! A keystroke as bytes: written, and merged where it is of another copy.

use super::merge::text_patches;
use crate::codec::{self, Keystroke, Removed};
use crate::container::{Body, ChangeKind, Changes};
use crate::document::path::Path;
use crate::document::tree::{ContainerId, Noted, Tree};
use crate::document::Doc;
use crate::ordered::BTreeSet;
use crate::sequence::content::{even, Extent};
use crate::sequence::stroke::{Struck, Typed};
use crate::{Change, Delta, Dot, DotRun, ImportError, Minute, Replicated, Stamp};

/// The dots that one replacement in a text took.
#[derive(Clone, Copy, Debug)]
pub(in crate::document) struct Replaced {
    /// Those of the new characters, which may be none.
    pub(in crate::document) made: DotRun,
    /// Whether the next one deleted some, and made nothing.
    pub(crate) has_deleted: bool,
    /// The letter and when it was typed, if it was one byte that was typed on: then its delta takes no look at the text.
    pub(crate) letter: Option<(u8, Stamp)>,
}

impl Replaced {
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
    pub(in crate::document) fn typed_on(seq: u64, change: &Change, text: &str) -> Self {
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

impl Replicated<Tree> {
    /// Appends the bytes of what [`Self::commit`] gives, if that is a keystroke in a text that names nobody
    /// else; else does nothing. O(log n).
    #[inline(always)]
    pub(super) fn write_keystroke(&self, out: &mut Vec<u8>) -> Option<()> {
        let (dots, tree) = (self.to_commit()?, self.store());
        let Replaced {
            made,
            has_deleted,
            letter,
        } = tree.replaced?;
        let is_all = made.start == dots.start && made.len + u64::from(has_deleted) == dots.len;
        if !is_all || !self.news()?.is_empty() {
            return None;
        }
        if let Some((letter, stamp)) = letter {
            let seen = Dot::new(dots.start.replica, dots.start.seq - 1);
            return Keystroke::write_letter(seen, stamp.into(), letter, out);
        }
        let last = dots.start.plus(dots.len - 1);
        let mut stroke = Keystroke {
            last,
            minute: Minute::default(),
            removed: &[],
            new: None,
        };
        let run;
        if has_deleted {
            (stroke.minute, run) = self.removals().only_of(last)?;
            stroke.removed = std::slice::from_ref(&run);
        }
        if made.len > 0 {
            let Body::Text(text) = &tree.get(tree.written_text()?).body else {
                return None;
            };
            let (link, content) = text.typed(made)?;
            // Nobody asks how many code units it has.
            let extent = even(made.len as usize);
            (stroke.minute, stroke.new) = (
                link.minute,
                Some(Typed {
                    link,
                    content,
                    extent,
                }),
            );
        }
        stroke.write(dots.start.seq - 1, out)
    }
}

/// What a keystroke of another copy did to a text, as long as the document is as it was right after it: to be told
/// without anything being allocated.
#[derive(Debug)]
pub struct TextStroke<'a> {
    tree: &'a Tree,
    text: ContainerId,
    /// Where.
    pub at: Extent,
    /// How much was deleted there.
    pub deleted: Extent,
    /// What was inserted there.
    pub inserted: &'a str,
}

impl<'a> TextStroke<'a> {
    /// `None` if something was deleted in one place and inserted in another.
    fn of(tree: &'a Tree, text: ContainerId, struck: &Struck, inserted: &'a str) -> Option<Self> {
        let (at, deleted) = match (struck.gone, struck.came) {
            (Some((at, deleted)), came) if came.is_none_or(|came| came == at) => (at, deleted),
            (None, Some(at)) => (at, Extent::default()),
            _ => return None,
        };
        Some(Self {
            tree,
            text,
            at,
            deleted,
            inserted,
        })
    }

    /// Whether it was in this text.
    pub fn is_in(&self, text: &Path) -> bool {
        self.tree.containers.is_at(self.text, text)
    }

    /// In which text.
    pub fn path(&self) -> Path {
        self.tree.containers.path(self.text)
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
            None => self.merge_decoded(bytes, Noted::default),
        }
    }

    /// As [`Self::merge_encoded`], where nobody wants to know what changed.
    ///
    /// # Errors
    /// As [`Self::merge_encoded`].
    pub fn merge_quietly(&mut self, bytes: &[u8]) -> Result<(), ImportError> {
        let mut noted = Noted::silent();
        if self.strike(bytes, &mut noted).is_none() {
            return self.merge_decoded(bytes, Noted::silent).map(drop);
        }
        self.inner.store_mut().sweep();
        Ok(())
    }

    #[inline(never)]
    fn merge_decoded(
        &mut self,
        bytes: &[u8],
        noted: fn() -> Noted,
    ) -> Result<Changes, ImportError> {
        if codec::is_paged(bytes) && self.version().is_empty() {
            return self.take_paged(bytes, noted());
        }
        if let Some(changes) = self.merge_step_noting(bytes, noted()) {
            return Ok(changes);
        }
        Ok(self.take(Delta::decode(bytes)?, noted())?)
    }

    /// What [`Self::merge_encoded`] does with a keystroke of another copy beside something in a text, the very
    /// next of its changes. `None`, with nothing done, if the bytes are anything else. O(log n).
    ///
    /// Mostly `tell` is called with all that changed. If it says that it could not take that, and where there is
    /// more to tell, it is what this gives; else that is empty.
    pub fn merge_keystroke(
        &mut self,
        bytes: &[u8],
        tell: impl FnOnce(&TextStroke<'_>) -> bool,
    ) -> Option<Changes> {
        let mut noted = Noted::default();
        let (id, struck, typed) = self.strike(bytes, &mut noted)?;
        let tree = self.inner.store_mut();
        let is_told = noted.is_empty()
            && TextStroke::of(tree, id, &struck, typed).is_some_and(|stroke| tell(&stroke));
        let changes = if is_told {
            Changes::default()
        } else {
            tree.containers
                .report_with(noted, id, ChangeKind::Text(text_patches(&struck, typed)))
        };
        tree.sweep();
        Some(changes)
    }

    /// Merges a keystroke; gives its text, what it did there, and what it typed. The tree is yet to be swept.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn strike<'a>(
        &mut self,
        bytes: &'a [u8],
        noted: &mut Noted,
    ) -> Option<(ContainerId, Struck, &'a str)> {
        let mut room = Removed::default();
        let stroke = Keystroke::read(bytes, self.version(), &mut room);
        let stroke = stroke.as_ref()?;
        if stroke.last.replica == self.replica() {
            return None;
        }
        let (id, struck) = self.inner.store_mut().strike_text(stroke, noted)?;
        self.inner
            .note_next(stroke.last, stroke.minute, stroke.removed);
        Some((
            id,
            struck,
            stroke.new.as_ref().map_or("", |typed| typed.content),
        ))
    }
}

impl Tree {
    /// Does what a keystroke says, if all of it is in one text; gives which, and what it did. Else `None`,
    /// with nothing done.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn strike_text(
        &mut self,
        stroke: &Keystroke<'_, '_>,
        noted: &mut Noted,
    ) -> Option<(ContainerId, Struck)> {
        let new = stroke.new.as_ref();
        // Mostly it is where the last one was, and a text takes nothing that is of another.
        let mut guess = self.written_text();
        let (id, struck) = loop {
            let id = guess.or_else(|| self.struck_by(stroke))?;
            let struck = if self.mark_cache.contains(id) {
                self.strike_placed(id, stroke)
            } else if let Body::Text(text) = self.body_mut(id) {
                text.chars.strike(stroke.removed, new)
            } else {
                return None;
            };
            if let Some(struck) = struck {
                break (id, struck);
            }
            guess.take()?;
        };
        let made = new.map(|typed| typed.link.dots);
        self.homes.settle(id, made);
        let came = made.map_or(0, |run| run.len as usize);
        let went = struck.gone.map_or(0, |(_, gone)| gone.chars);
        self.count(id, (came, went), noted);
        Some((id, struck))
    }

    /// Does it in a text of which it is remembered where its marks are.
    #[inline(never)]
    fn strike_placed(&mut self, id: ContainerId, stroke: &Keystroke<'_, '_>) -> Option<Struck> {
        let (places, new) = (self.mark_cache.take(id)?, stroke.new.as_ref());
        let Body::Text(text) = self.body_mut(id) else {
            return None;
        };
        let struck = text.chars.strike(stroke.removed, new);
        let typed = new.map_or("", |typed| typed.content);
        let patches = struck.as_ref().map(|struck| text_patches(struck, typed));
        let change = ChangeKind::Text(patches.unwrap_or_default());
        self.mark_cache
            .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        struck
    }

    /// The one container that a keystroke is of.
    #[inline(never)]
    fn struck_by(&mut self, stroke: &Keystroke<'_, '_>) -> Option<ContainerId> {
        let named = match &stroke.new {
            Some(typed) => Some(self.awake_beside(typed.link.parent?)?),
            None => None,
        };
        self.only_home(stroke.removed, named)
    }
}
