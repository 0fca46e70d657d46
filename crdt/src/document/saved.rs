//! Documents as bytes to keep. A large text without marks, or list of plain values, stands by itself in them, and is not
//! looked at further before somebody does more than read it; so do the values of a large map, some keys at a time.

use super::tree::EventLog;
use super::Doc;
use crate::codec::{self, DecodeError, LoadedChunk, Reader};
use crate::container::Changes;
use crate::{Delta, ImportError, LoadError, MergeError, ReplicaId, VersionVector};

impl Doc {
    /// The whole document as bytes with a checksum, for [`Self::load`]. Large texts and lists, parts of large maps, and where
    /// containers are many also these, are not looked at again if they have not changed since the last time: what was written
    /// of them then is remembered.
    pub fn save(&self) -> Vec<u8> {
        self.save_for(&VersionVector::new())
    }

    /// As [`Self::save`], for a copy that has yet to bring one at `behind` up to date: a server that it could not reach, say. What
    /// was removed since then is saved too, in a few bytes for each run. Else who loads it cannot tell what the other still has,
    /// and [`Self::delta_since`] is the whole state.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// let (mut doc, mut server) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// doc.edit(0).text("body").insert(0, &"A long story. ".repeat(50))?;
    /// server.merge(&doc.edit(0).commit())?;
    /// doc.edit(0).text("body").replace(2..6, "short")?; // offline
    ///
    /// let doc = Doc::load(ReplicaId::new(3), &doc.save_for(server.version()))?;
    /// let delta = doc.encode_since(server.version());
    /// assert!(delta.len() < 50);
    /// server.merge_without_events(&delta)?;
    /// assert_eq!(server.canonical(), doc.canonical());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn save_for(&self, behind: &VersionVector) -> Vec<u8> {
        let head = (!behind.is_empty()).then(|| self.inner.head_since(behind));
        // Without a start it says nothing: they lack nothing, or all is sent to them anyway.
        let removals = head.as_ref().filter(|head| !head.from.is_empty());
        codec::save(removals, |out| {
            self.encode_all(self.whole_head(), true, out);
        })
    }

    /// Appends the bytes of the delta from nothing that has this head. Large texts stand apart in it, and lists and maps
    /// too if `all_kinds` says so.
    pub(super) fn encode_all(&self, mut head: Delta, all_kinds: bool, out: &mut Vec<u8>) {
        let state = self.inner.store();
        head.items.erasures = state.erased(head.interval());
        state.encode_chunked(head, all_kinds, out);
    }

    /// Loads what [`Self::save`] or [`Self::save_for`] gave, and checks all of it. A large text without marks then takes no more than its
    /// characters and the bytes that it came in, until it is edited, merged into, or asked for a cursor.
    ///
    /// Pass the id that the copy had only if `saved` has every change that was ever sent under it. After a restored backup, or a
    /// crash between sending and saving, the next changes would get names that others know as something else: copies then
    /// have equal versions and differ, and nothing says so. Save before you send, and take a new id where you cannot be sure:
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let backup = doc.save();
    /// let mut edit = doc.edit(0);
    /// edit.counter("boots").add(1)?;
    /// let mut other = Doc::new(ReplicaId::new(2));
    /// other.merge(&edit.commit())?; // sent, and not in the backup
    ///
    /// let mut doc = Doc::load(ReplicaId::new(3), &backup)?;
    /// doc.edit(0).counter("boots").add(1)?;
    /// other.merge(&doc.delta_since(other.version()))?;
    /// assert_eq!(other.counter("boots").value(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Ids stay in the version for good, and a document has room for [`REPLICAS_MAX`](crate::limits::REPLICAS_MAX): do not take a new
    /// one at every start.
    ///
    /// # Errors
    /// When the bytes were damaged, are something else, or come from a newer version.
    pub fn load(replica: ReplicaId, saved: &[u8]) -> Result<Self, LoadError> {
        let (parts, removals) = codec::load(saved)?;
        let (mut doc, _) = Self::of_parts(replica, parts, EventLog::silent())?;
        if let Some(head) = removals {
            if !doc.inner.recall(&head) {
                return Err(LoadError::Damaged);
            }
            doc.recalled = head.to;
        }
        Ok(doc)
    }

    /// The document that a delta from nothing makes, with what stands apart in it; and what came.
    fn of_parts(
        replica: ReplicaId,
        (whole, chunks): (Delta, Vec<LoadedChunk>),
        events: EventLog,
    ) -> Result<(Self, Changes), MergeError> {
        let mut doc = Self::new(replica);
        doc.check_erased(&whole)?;
        let table = if chunks.is_empty() {
            Vec::new()
        } else {
            whole.items.table.clone()
        };
        let mut events = doc.inner.merge_owned(whole, events)?;
        let stamps = chunks
            .iter()
            .map(|chunked| chunked.chunked.max_stamp(replica));
        doc.inner.note_stamp(stamps.max().flatten());
        let version = doc.inner.version().clone();
        let state = doc.inner.store_mut();
        state.load_chunks(&table, chunks, &version, &mut events)?;
        let changes = doc.finish_merge(events);
        Ok((doc, changes))
    }

    /// The same delta with all in its place.
    fn whole_of(parts: (Delta, Vec<LoadedChunk>)) -> Result<Delta, MergeError> {
        let (doc, _) = Self::of_parts(ReplicaId::new(0), parts, EventLog::silent())?;
        Ok(doc.delta_since(&VersionVector::new()))
    }

    /// Merges a delta from nothing with texts that stand apart into a document in which nothing is yet, and leaves them so.
    pub(super) fn merge_chunked(
        &mut self,
        bytes: &[u8],
        events: EventLog,
    ) -> Result<Changes, ImportError> {
        let (doc, changes) = Self::of_parts(self.replica(), codec::read_chunked(bytes)?, events)?;
        *self = doc;
        Ok(changes)
    }
}

impl Delta {
    /// Reads what [`Self::encode`], [`Self::canonical`] or [`Doc::encode_since`] gave, and checks all that can be checked
    /// without the document.
    ///
    /// # Errors
    /// When the bytes are anything else: cut off, in another order, over a limit, contradicting
    /// themselves. The time and memory it takes are bounded by the number of bytes. In what is
    /// compressed, the offset is that in the bytes that come out.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if codec::is_chunked(bytes) {
            let whole = Doc::whole_of(codec::read_chunked(bytes)?);
            return whole.map_err(|_| Reader::new(bytes).error("invalid snapshot chunk"));
        }
        codec::read_unchunked(bytes, &[])
    }
}
