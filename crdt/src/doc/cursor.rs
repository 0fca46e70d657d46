//! Stable positions in texts and lists.

use super::Doc;
use crate::bytes::{DecodeError, Reader, Writer};
use crate::model::{Dot, DotSet, ReplicaId, Side, VersionVector};
use crate::sequence::{Ancestry, Descent};

/// A stable position in a text or list, anchored to an element. If the element is deleted, the
/// cursor stays in the gap that it leaves.
///
/// ```
/// use driftwood_crdt::{Cursor, Doc, ReplicaId, Side, Unit};
/// let mut doc = Doc::new(ReplicaId::new(1));
/// let mut edit = doc.edit(0);
/// edit.text("t").insert(0, "Hello world")?;
/// edit.commit();
/// let cursor = doc.text("t").cursor(Unit::Chars, 5, Side::Left)?;
/// let sent = cursor.encode();
///
/// let mut edit = doc.edit(1);
/// edit.text("t").insert(0, "Oh! ")?;
/// edit.text("t").delete(6..11)?; // the letter that the cursor is beside is gone
/// edit.commit();
/// let cursor = Cursor::decode(&sent)?;
/// assert_eq!(doc.text("t").resolve(&cursor).chars, 6);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Cursor {
    /// The element that the cursor is anchored to. `None` means the start of the sequence if `side` is
    /// [`Side::Left`], and its end if `side` is [`Side::Right`].
    pub(crate) at: Option<Dot>,
    /// Whether the cursor is directly before or directly after the element.
    pub(crate) side: Side,
    /// The original offset in characters or elements. It is the last resort if the anchor is garbage-collected.
    pub(crate) offset: u64,
    /// Places the cursor if the anchor is garbage-collected.
    pub(crate) ancestry: Ancestry,
}

const AFTER: u8 = 1;

const AT: u8 = 2;

/// Flag of an ancestor: it has the replica ID of the element before it, which is not repeated.
const SAME_REPLICA: u8 = 4;

impl Cursor {
    /// Creates a cursor that only identifies an element, without a fallback offset.
    pub(crate) fn beside(element: Dot) -> Self {
        Self {
            at: Some(element),
            side: Side::Left,
            offset: 0,
            ancestry: Ancestry::default(),
        }
    }

    /// Returns the ID of the anchor element, or `None` for a cursor anchored to the start or end.
    pub fn dot(&self) -> Option<Dot> {
        self.at
    }

    /// Encodes the cursor in about twenty bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        let side = if self.side == Side::Right { AFTER } else { 0 };
        out.byte(side | if self.at.is_some() { AT } else { 0 });
        if let Some(dot) = self.at {
            out.u64_le(dot.replica.get());
            out.varint(dot.seq);
        }
        out.varint(self.offset);
        let mut replica = self.at.map(|it| it.replica);
        for Descent {
            before,
            parent,
            side,
        } in self.ancestry.into_iter().flatten()
        {
            let is_same = parent.is_some() && parent.map(|it| it.replica) == replica;
            let flags = [
                (AFTER, side == Side::Right),
                (AT, parent.is_some()),
                (SAME_REPLICA, is_same),
            ];
            out.byte(flags.iter().filter(|it| it.1).map(|it| it.0).sum());
            out.varint(before);
            if let Some(dot) = parent {
                if !is_same {
                    out.u64_le(dot.replica.get());
                }
                out.varint(dot.seq);
                replica = Some(dot.replica);
            }
        }
        out.into_vec()
    }

    /// Decodes the output of [`Self::encode`].
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let flags = input.byte()?;
        if flags & !(AFTER | AT) != 0 {
            return Err(input.error("invalid cursor"));
        }
        let at = if flags & AT == 0 {
            None
        } else {
            let replica = ReplicaId::new(input.u64_le()?);
            Some(Dot::new(replica, input.seq()?))
        };
        let side_of = |flags: u8| {
            if flags & AFTER == 0 {
                Side::Left
            } else {
                Side::Right
            }
        };
        let (side, offset) = (side_of(flags), input.varint()?);
        let (mut ancestry, mut last) = (Ancestry::default(), at);
        for descent in &mut ancestry {
            let Some(Dot { replica, .. }) = last.filter(|_| input.remaining() > 0) else {
                break;
            };
            let (flags, before) = (input.byte()?, input.varint()?);
            last = match flags & !AFTER {
                0 => None,
                AT => Some(Dot::new(ReplicaId::new(input.u64_le()?), input.seq()?)),
                flags if flags == AT | SAME_REPLICA => Some(Dot::new(replica, input.seq()?)),
                _ => return Err(input.error("invalid cursor")),
            };
            *descent = Some(Descent {
                before,
                parent: last,
                side: side_of(flags),
            });
        }
        input.finish()?;
        Ok(Self {
            at,
            side,
            offset,
            ancestry,
        })
    }
}

impl Doc {
    /// Re-anchors a text cursor whose character was deleted and then restored by an undo, on any replica.
    /// Any other cursor is returned unchanged.
    ///
    /// A character that returns as a copy, as in a page, has a new ID, which is linked to the old one. Costs O(log n) for a live
    /// character, and a scan of the removal log for a deleted one.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, ReplicaId, Side, UndoManager, Unit};
    /// let (mut doc, mut undo) = (Doc::new(ReplicaId::new(1)), UndoManager::default());
    /// doc.edit(0).text("t").insert(0, "Hello world")?;
    /// let cursor = doc.text("t").cursor(Unit::Chars, 5, Side::Left)?;
    /// doc.edit_recorded(1, &mut undo).text("t").delete(0..11)?;
    /// let _ = undo.undo(&mut doc, 2);
    /// assert_eq!(doc.text("t").resolve(&doc.follow_cursor(cursor)).chars, 5);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn follow_cursor(&self, cursor: Cursor) -> Cursor {
        let Some(dot) = cursor.at.filter(|&dot| !self.is_alive(dot)) else {
            return cursor;
        };
        let mut restored = Vec::new();
        self.for_each_restored(&VersionVector::default(), |old, new| {
            restored.push((old, new));
        });
        // Several replicas may have restored the character, so search all old-to-new ID mappings. Each mapping is
        // used once, so the loop ends even if a peer forged a cycle.
        let (mut pending, mut last) = (vec![dot], dot);
        while let Some(dot) = pending.pop() {
            last = dot;
            if self.is_alive(dot) {
                break;
            }
            restored.retain(|(old, new)| {
                if old.contains(dot) {
                    pending.push(new.plus(dot.seq - old.start.seq));
                }
                !old.contains(dot)
            });
        }
        if !self.is_alive(last) {
            // An export lacks the removal log, but has the links of live copies.
            let state = self.inner.store();
            let originals = state.copies.with_originals(&DotSet::from_iter([dot]));
            let copies = state.alive(&state.copies.copies_of(&originals));
            last = copies.dots().next().unwrap_or(last);
        }
        Cursor {
            at: Some(last),
            ..cursor
        }
    }
}
