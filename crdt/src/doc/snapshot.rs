//! Saves and loads snapshots, and computes the canonical form of a state.

use super::Doc;
use crate::bytes::{DecodeError, Reader};
use crate::codec;
use crate::codec::{LoadedChunk, SizeLimit, Source};
use crate::container::{BodyPayload, Changes};
use crate::model::{Dot, DotSet, ImportError, LoadError, MergeError, ReplicaId, VersionVector};
use crate::replica::Delta;
use crate::sequence::{Content, RunItem, RunItems};
use crate::state::EventLog;

impl Doc {
    /// Returns a checksummed snapshot for [`Self::load`]. The encodings of large containers are
    /// cached until they change.
    pub fn save(&self) -> Vec<u8> {
        self.save_for(&VersionVector::new())
    }

    /// Like [`Self::save`], but also stores the removals since `behind`, at a few bytes per run.
    ///
    /// Pass the version of a peer that has yet to catch up. Without those removals, the loaded
    /// document may have to send that peer its whole state.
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
        // Skip the removals if `from` is empty: the peer is either up to date or needs the whole state anyway.
        self.save_with(head.filter(|head| !head.from.is_empty()))
    }

    fn save_with(&self, mut removals: Option<Delta>) -> Vec<u8> {
        let mut state = self.whole_head();
        // A state with chunks cannot have removals, so the links take the place of the removal log if that is free.
        if removals.is_none() && !state.removals.is_empty() {
            removals = Some(state.clone());
            state.removals.clear();
        }
        codec::save(removals.as_ref(), |out| self.encode_all(state, true, out))
    }

    /// Like [`Self::save`], with the whole removal log.
    #[doc(hidden)]
    pub fn save_with_removals(&self) -> Vec<u8> {
        let (log, version) = (self.inner.removals(), self.version());
        let to = version.difference(log.floor()).collect();
        let mut head = Delta::without_content(log.floor().clone(), to);
        (head.removals, head.complete) = (log.kept_since(log.floor(), version), false);
        self.save_with(Some(head).filter(|head| !head.removals.is_empty()))
    }

    /// Appends the encoding of the whole state. Large texts are written as separate, lazily decoded chunks. If
    /// `all_kinds` is set, so are large lists and maps.
    pub(super) fn encode_all(&self, mut head: Delta, all_kinds: bool, out: &mut Vec<u8>) {
        let state = self.inner.store();
        head.items = state.records(head.interval());
        state.encode_chunked(head, all_kinds, out);
    }

    /// Loads and fully validates a snapshot. A large text without marks builds its index on the
    /// first edit, merge or cursor.
    ///
    /// Reuse the previous replica ID only if the snapshot contains every change ever sent under
    /// that ID. Otherwise new changes reuse existing dots, and replicas diverge silently. Save
    /// before sending, and use a new ID after restoring a backup or when in doubt:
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
    /// Replica IDs are never released and a document holds at most
    /// [`REPLICAS_MAX`](crate::limits::REPLICAS_MAX), so do not use a new one at every start.
    ///
    /// # Errors
    /// If the bytes are damaged, are not a snapshot, or use a newer format.
    pub fn load(replica: ReplicaId, saved: &[u8]) -> Result<Self, LoadError> {
        Self::load_with(replica, saved, false, false)
    }

    /// Like [`Self::load`], for a snapshot that this device saved to its own storage. It does not decode the history of a large
    /// text or list until an edit, merge or cursor needs it, so opening a long text to read it is several times faster.
    ///
    /// The checksum still detects damage anywhere in the snapshot. Use [`Self::load`] for bytes that another party could have
    /// crafted. If such bytes pass here with an invalid history, that history is discarded, and the replica diverges from its peers.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// doc.edit(0).text("body").insert(0, &"A long story. ".repeat(100))?;
    /// let mut saved = doc.save();
    /// assert_eq!(Doc::load_own(ReplicaId::new(1), &saved)?.text("body").len(), 1_400);
    ///
    /// saved[40] ^= 1;
    /// assert!(Doc::load_own(ReplicaId::new(1), &saved).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_own(replica: ReplicaId, saved: &[u8]) -> Result<Self, LoadError> {
        Self::load_with(replica, saved, true, false)
    }

    /// As [`Self::load`] or, with `is_own`, [`Self::load_own`]. Sets [`Self::keep_tombstones`] before anything is loaded.
    #[doc(hidden)]
    pub fn load_with(
        replica: ReplicaId,
        saved: &[u8],
        is_own: bool,
        keeps_tombstones: bool,
    ) -> Result<Self, LoadError> {
        let source = if is_own {
            Source::OwnSnapshot
        } else {
            Source::Snapshot
        };
        let (parts, removals) = codec::load(saved, source)?;
        let (mut doc, _) = Self::of_parts(replica, parts, EventLog::silent(), keeps_tombstones)?;
        if let Some(head) = removals {
            if !doc.inner.recall(&head) {
                return Err(LoadError::Damaged);
            }
            doc.recalled = head.to;
        }
        Ok(doc)
    }

    /// Builds a document from a whole-state delta and the separately encoded chunks of its large containers.
    fn of_parts(
        replica: ReplicaId,
        (whole, chunks): (Delta, Vec<LoadedChunk>),
        events: EventLog,
        keeps_tombstones: bool,
    ) -> Result<(Self, Changes), MergeError> {
        let mut doc = Self::new(replica);
        doc.keep_tombstones(keeps_tombstones);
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

    /// Converts a delta whose large containers are stored in separate chunks to an ordinary delta that includes their content.
    fn whole_of(parts: (Delta, Vec<LoadedChunk>)) -> Result<Delta, MergeError> {
        let (doc, _) = Self::of_parts(ReplicaId::new(0), parts, EventLog::silent(), true)?;
        Ok(doc.delta_since(&VersionVector::new()))
    }

    /// Decodes a delta that this document is about to consume. An empty document takes small maps as packed records.
    pub(super) fn decode_to_take(&self, bytes: &[u8]) -> Result<Delta, DecodeError> {
        if self.version().is_empty() {
            codec::read_packed(bytes, &[], &mut SizeLimit::none())
        } else {
            Delta::decode(bytes)
        }
    }

    /// Loads a delta whose large texts are stored in separate chunks into an empty document. Those texts stay
    /// packed until needed.
    pub(super) fn merge_chunked(
        &mut self,
        bytes: &[u8],
        events: EventLog,
    ) -> Result<Changes, ImportError> {
        let parts = codec::read_chunked(bytes, &mut SizeLimit::none())?;
        let keeps_tombstones = self.inner.store().keeps_tombstones();
        let (doc, changes) = Self::of_parts(self.replica(), parts, events, keeps_tombstones)?;
        *self = doc;
        Ok(changes)
    }
}

impl Delta {
    /// Decodes a delta and validates it as far as possible without a document. The input length
    /// bounds time and memory.
    ///
    /// # Errors
    /// If the bytes are malformed, inconsistent or exceed a limit. For compressed input, the
    /// error's offset refers to the decompressed bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let decoded = Self::decode_within(bytes, usize::MAX)?;
        let (delta, _) = decoded.ok_or_else(|| Reader::new(bytes).over_expanded())?;
        Ok(delta)
    }

    /// Like [`Self::decode`], but also returns the *decoded size*: an estimate of the bytes of
    /// memory that the delta's content takes in a document. Returns `None`, without taking that
    /// memory, if the size exceeds `size_max`.
    ///
    /// Decoding and merging can briefly take about twice the decoded size.
    ///
    /// ```
    /// # use driftwood_crdt::{Delta, Doc, ReplicaId, Value};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let mut edit = doc.edit(0);
    /// edit.map("frames").set("blank", Value::Bytes(vec![0; 250_000]))?;
    /// let bytes = edit.commit_encoded();
    ///
    /// assert!(bytes.len() < 1_000);
    /// assert!(Delta::decode_within(&bytes, 100_000)?.is_none());
    /// assert!(Delta::decode_within(&bytes, 600_000)?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_within(
        bytes: &[u8],
        size_max: usize,
    ) -> Result<Option<(Self, usize)>, DecodeError> {
        let mut limit = SizeLimit::new(size_max);
        if !codec::is_chunked(bytes) {
            let delta = codec::read_unchunked(bytes, &mut limit);
            return limit.check(delta);
        }
        let parts = codec::read_chunked(bytes, &mut limit);
        let Some((parts, size)) = limit.check(parts)? else {
            return Ok(None);
        };
        let whole = Doc::whole_of(parts);
        let whole = whole.map_err(|_| Reader::new(bytes).error("invalid snapshot chunk"))?;
        Ok(Some((whole, size)))
    }
}

/// Drops the unneeded tombstones from a whole-state delta. A tombstone is needed if it has a live descendant in the
/// Fugue tree, anchors a formatting mark, contains live content or is in `pins`.
pub(super) fn prune(mut whole: Delta, pins: &DotSet) -> Delta {
    // The frontier that a replica knows depends on the deltas that it has merged.
    whole.heads.clear();
    let mut kept = whole.items.wanted();
    for (number, items) in &mut whole.items.bodies {
        match items {
            BodyPayload::Text(text) => {
                let anchors: Vec<Dot> = text.anchors().collect();
                prune_runs(&mut text.runs, anchors, pins);
            }
            BodyPayload::List(runs) => {
                prune_runs(runs, kept.remove(number).unwrap_or_default(), pins);
            }
            BodyPayload::Tree(runs) => prune_runs(runs, [], pins),
            BodyPayload::Map { .. } | BodyPayload::Set(_) | BodyPayload::Counter(_) => {}
        }
    }
    whole.items.tidy();
    whole
}

fn prune_runs<C: Content>(
    runs: &mut RunItems<C>,
    extra: impl IntoIterator<Item = Dot>,
    pins: &DotSet,
) {
    runs.change(|runs| prune_each(runs, extra, pins));
}

fn prune_each<C: Content>(
    runs: &mut Vec<RunItem<C>>,
    extra: impl IntoIterator<Item = Dot>,
    pins: &DotSet,
) {
    // The length of the prefix to keep of each run. Keeping a run also requires its parent element, which may
    // lengthen the prefix of the parent's run.
    let mut needed: Vec<u64> = runs.iter().map(living_prefix).collect();
    let run_of = |dot: Dot| {
        // The runs are sorted by dot.
        let after = runs.partition_point(|run| run.start <= dot);
        let i = after.checked_sub(1)?;
        let found = runs[i].dots().contains(dot);
        found.then(|| (i, dot.seq - runs[i].start.seq + 1))
    };
    let pinned = runs
        .iter()
        .filter_map(|run| pins.parts_in(run.dots()).next_back());
    let pinned = pinned.map(|part| part.start.plus(part.len - 1));
    for (i, prefix) in extra.into_iter().chain(pinned).filter_map(run_of) {
        needed[i] = needed[i].max(prefix);
    }
    let mut open: Vec<usize> = (0..runs.len()).filter(|&i| needed[i] > 0).collect();
    while let Some(child) = open.pop() {
        let Some(parent) = runs[child].parent else {
            continue;
        };
        let (i, prefix) = run_of(parent).expect("the state contains each element's parent");
        if prefix > needed[i] {
            if needed[i] == 0 {
                open.push(i);
            }
            needed[i] = prefix;
        }
    }
    for (run, &needed) in runs.iter_mut().zip(&needed) {
        let mut left = needed;
        for piece in &mut run.pieces {
            // Truncate the run to the needed length. This removes only tombstones at its end.
            piece.len = piece.len.min(left);
            left -= piece.len;
        }
        let left = run.pieces.iter().take_while(|piece| piece.len > 0).count();
        run.pieces.truncate(left);
    }
    runs.retain(|run| !run.pieces.is_empty());
}

/// Returns the length of a run up to and including its last live element.
fn living_prefix<C: Content>(run: &RunItem<C>) -> u64 {
    let dead_end = run
        .pieces
        .last()
        .filter(|piece| piece.content.is_none())
        .map_or(0, |p| p.len);
    run.len() - dead_end
}
