//! Optional document history: a journal of every delta, or a timeline of coarse versions.

mod after_replay;
mod compare;
mod overlap;
mod redact;
mod removers;
mod restorations;
mod timeline;
mod tombstones;

use crate::bytes::{DecodeError, Reader, Writer};
use crate::doc::Doc;
use crate::limits;
use crate::model::{
    Dot, DotRun, DotSet, MergeError, Minute, Path, ReplicaId, Timestamp, VersionVector,
};
use crate::replica::Delta;
use crate::util::checksum::crc32;
use crate::util::ordered::BTreeSet;
pub use compare::{Comparison, PathStep, VersionChange, VersionOp};
use redact::Redaction;
pub use removers::Author;
pub use timeline::{Timeline, TimelineVersion};
use tombstones::TombstonePool;

/// The history of a document: a base state and every later delta. A [`Doc`] holds only its current
/// state.
///
/// ```
/// use driftwood_crdt::{Doc, Journal, ReplicaId};
/// let mut doc = Doc::new(ReplicaId::new(1));
/// let mut journal = Journal::new(&doc);
///
/// let mut edit = doc.edit(0);
/// edit.text("body").insert(0, "first draft")?;
/// journal.record(&edit.commit())?;
/// journal.name("draft", 0)?;
///
/// let mut edit = doc.edit(1);
/// edit.text("body").delete(0..6)?;
/// journal.record(&edit.commit())?;
///
/// let draft = journal.at(&journal.names()[0].version)?;
/// assert_eq!(draft.text("body").to_string(), "first draft");
/// let delta = doc.revert_to(&draft, 2)?; // a new change, to be sent
/// journal.record(&delta)?;
/// assert_eq!(doc.text("body").to_string(), "first draft");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Recording an [erasure](crate::Edit::erase) removes the erased content from the journal.
#[derive(Clone, PartialEq, Debug)]
pub struct Journal {
    /// The base state, as a delta from the empty version, and then the deltas in the order of recording.
    entries: Vec<JournalEntry>,
    /// Tombstones that an entry needs and no entry has. Each is encoded as a delta, which is never merged.
    tombstones: Vec<JournalEntry>,
    version: VersionVector,
    names: Vec<NamedVersion>,
    /// The dots erased by the recorded deltas.
    erased: DotSet,
    /// The elements of texts, lists and trees in `entries` and `tombstones`.
    elements: DotSet,
}

/// An encoded delta and the version entries that it advances.
#[derive(Clone, PartialEq, Debug)]
struct JournalEntry {
    to: VersionVector,
    bytes: Vec<u8>,
}

/// The erasures that an entry has added to a journal.
struct Erasure {
    /// The index of the entry.
    entry: usize,
    dots: DotSet,
    /// The dots of the earlier erasures.
    earlier: DotSet,
}

/// A version with a name.
#[derive(Clone, PartialEq, Debug)]
pub struct NamedVersion {
    /// The name.
    pub label: String,
    /// The version, for [`Journal::at`].
    pub version: VersionVector,
    /// When it was named.
    pub minute: Minute,
}

/// An error from a [`Journal`]. The journal is unchanged.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// The recorded deltas do not add up to the version.
    #[error("this version was not recorded; the first is {first:?}, the last {last:?}")]
    NotRecorded {
        /// The oldest recorded version.
        first: VersionVector,
        /// The newest recorded version.
        last: VersionVector,
    },
    /// The delta depends on changes that have not been recorded.
    #[error("the delta depends on changes missing from the journal, which ends at {have:?}")]
    Gap {
        /// The newest recorded version.
        have: VersionVector,
    },
    /// A label is longer than [`KEY_BYTES_MAX`](crate::limits::KEY_BYTES_MAX).
    #[error("a label is at most {max} bytes long")]
    LongLabel {
        /// The limit.
        max: usize,
    },
    /// A recorded delta conflicts with earlier ones.
    #[error("inconsistent journal: {0}")]
    Merge(#[from] MergeError),
    /// The bytes are not a saved journal.
    #[error("this is not a saved Driftwood journal")]
    NotAJournal,
    /// The data uses a newer format.
    #[error("the journal was saved in format {found}; this version reads up to {newest}")]
    FormatTooNew {
        /// The format version of the data.
        found: u8,
        /// The newest supported format version.
        newest: u8,
    },
    /// The checksum does not match: the bytes were damaged.
    #[error("the saved journal is damaged: its checksum does not match")]
    Damaged,
    /// The bytes are malformed.
    #[error("the saved journal is damaged: {0}")]
    Decode(#[from] DecodeError),
}

impl JournalEntry {
    fn of(delta: &Delta) -> Self {
        Self {
            to: delta.to.clone(),
            bytes: delta.encode(),
        }
    }

    fn delta(&self) -> Delta {
        let Ok(delta) = Delta::decode(&self.bytes) else {
            unreachable!("a journal entry was encoded locally or validated on load")
        };
        delta
    }

    /// Whether a replica at this version can merge the delta.
    fn follows(&self, version: &VersionVector) -> bool {
        Delta::span(&self.bytes).map_or(true, |(from, _)| version.includes(&from))
    }
}

/// Applies to the version `start` all the entries that stay within `limit`. Returns the result, and the entries in causal order.
fn reach<'a>(
    entries: &'a [JournalEntry],
    mut start: VersionVector,
    limit: &VersionVector,
) -> (VersionVector, Vec<&'a JournalEntry>) {
    let is_within = |it: &&JournalEntry| limit.includes(&it.to) && !start.includes(&it.to);
    let mut waiting: Vec<_> = entries.iter().filter(is_within).collect();
    let mut ordered = Vec::new();
    loop {
        // An entry may precede one that it depends on, if an entry beyond the limit repeats those changes.
        let count = ordered.len();
        waiting.retain(|&entry| {
            let is_ready = entry.follows(&start);
            if is_ready {
                start.merge(&entry.to);
                ordered.push(entry);
            }
            !is_ready
        });
        if ordered.len() == count {
            return (start, ordered);
        }
    }
}

fn dots_in(version: &VersionVector) -> DotSet {
    let run = |(replica, len)| DotRun {
        start: Dot::new(replica, 1),
        len,
    };
    version.iter().map(run).collect()
}

fn joined(a: &VersionVector, b: &VersionVector) -> VersionVector {
    let mut all = a.clone();
    all.merge(b);
    all
}

impl Journal {
    /// Creates a journal whose base is the document's current state.
    pub fn new(doc: &Doc) -> Self {
        let (mut journal, whole) = (Self::empty(), doc.whole());
        journal.push(&whole, JournalEntry::of(&whole));
        journal
    }

    /// Returns a journal that still lacks its base.
    fn empty() -> Self {
        Self {
            entries: Vec::new(),
            tombstones: Vec::new(),
            version: VersionVector::new(),
            names: Vec::new(),
            erased: DotSet::new(),
            elements: DotSet::new(),
        }
    }

    fn push(&mut self, delta: &Delta, entry: JournalEntry) {
        self.note(delta);
        self.entries.push(entry);
    }

    /// Updates the fields that follow from the entries.
    fn note(&mut self, delta: &Delta) {
        self.version.merge(&delta.to);
        self.erased.extend(&erased_by(delta));
        self.elements.extend(&delta.elements());
    }

    /// Returns the version of the base state.
    fn first(&self) -> &VersionVector {
        &self.entries[0].to
    }

    /// Records a local or merged delta and returns whether it had new changes. Record deltas in the
    /// order they were applied. O(delta), or O(journal) if the delta erases content or repeats changes.
    ///
    /// # Errors
    /// [`JournalError::Gap`] if an earlier delta is missing, and [`JournalError::Merge`] if the delta needs erased or garbage-collected
    /// tombstones. In both cases, call [`Self::catch_up`].
    pub fn record(&mut self, delta: &Delta) -> Result<bool, JournalError> {
        self.record_next(delta, &[])
    }

    fn record_next(&mut self, delta: &Delta, sources: &[&Doc]) -> Result<bool, JournalError> {
        if self.version.includes(&delta.to) {
            return Ok(false);
        }
        let before = delta.erases().then(|| self.clone());
        let erasure = self.add(delta, sources, self.entries.len())?;
        if let Some((erasure, before)) = erasure.zip(before) {
            self.redact(erasure).inspect_err(|_| *self = before)?;
        }
        Ok(true)
    }

    /// Records deltas that `doc` has merged, in any causal order, and takes missing tombstones from `doc`. Unlike [`Self::record`], it
    /// also keeps a delta without new changes, unless it [has](Self::has_delta) that delta's versions.
    ///
    /// It skips a delta that cannot be recorded, so call [`Self::catch_up`] afterwards.
    ///
    /// # Errors
    /// [`JournalError::Merge`] if the deltas conflict with the journal.
    pub fn record_all(
        &mut self,
        mut deltas: impl Iterator<Item = Delta>,
        doc: &Doc,
    ) -> Result<(), JournalError> {
        *self = self.with_all(&mut deltas, &[doc], self.first())?;
        Ok(())
    }

    /// Returns a copy with those deltas that add a version after `floor`.
    fn with_all(
        &self,
        deltas: &mut dyn Iterator<Item = Delta>,
        sources: &[&Doc],
        floor: &VersionVector,
    ) -> Result<Self, JournalError> {
        let (mut journal, mut erasures) = (self.clone(), Vec::new());
        for delta in deltas {
            if !journal.leads(&joined(floor, &delta.from), &delta.to) {
                let added = journal.add(&delta, sources, self.entries.len());
                erasures.extend(added.ok().flatten());
            }
        }
        // The erasures come last, because later deltas may repeat their content or need their tombstones.
        for erasure in erasures {
            journal.redact(erasure)?;
        }
        if journal.entries.len() > self.entries.len() {
            journal.tip()?;
        }
        Ok(journal)
    }

    /// Whether a delta with this [span](Delta::span) adds no version after the base, because recorded deltas lead from `from` to `to`.
    pub fn has_delta(&self, from: &VersionVector, to: &VersionVector) -> bool {
        self.leads(&joined(self.first(), from), to)
    }

    /// Whether recorded deltas add exactly the changes in `to` to the version `from`.
    fn leads(&self, from: &VersionVector, to: &VersionVector) -> bool {
        if !self.version.includes(to) {
            return false;
        }
        // A duplicate is usually recent, so the search starts with the last entries.
        let (limit, mut count) = (joined(from, to), 16);
        loop {
            let skipped = self.entries.len().saturating_sub(count);
            let found = reach(&self.entries[skipped..], from.clone(), &limit).0 == limit;
            if found || skipped == 0 {
                return found;
            }
            count *= 4;
        }
    }

    /// Adds the versions and names of another journal of `doc`. Its names win. O(journal) for each delta that repeats changes.
    ///
    /// # Errors
    /// See [`Self::record_all`].
    pub fn merge(&mut self, other: &Self, doc: &Doc) -> Result<(), JournalError> {
        let mut deltas = other.entries.iter().map(JournalEntry::delta);
        let mut pool = TombstonePool::of(other);
        *self = self.with_all(&mut deltas, &[doc, pool.doc()], &VersionVector::new())?;
        let is_moved = |it: &NamedVersion| other.names.iter().any(|new| new.label == it.label);
        self.names.retain(|it| !is_moved(it));
        self.names.extend_from_slice(&other.names);
        Ok(())
    }

    /// Adds an entry, and returns its new erasure for [`Self::redact`]. Missing tombstones come from the `sources`.
    /// The erasures of the first `redacted` entries have been applied.
    fn add(
        &mut self,
        delta: &Delta,
        sources: &[&Doc],
        redacted: usize,
    ) -> Result<Option<Erasure>, JournalError> {
        if !self.version.includes(&delta.from) {
            let have = self.version.clone();
            return Err(JournalError::Gap { have });
        }
        let (mut delta, state) = self.without_repeats(delta, redacted)?;
        let sources: Vec<_> = state.iter().chain(sources.iter().copied()).collect();
        let tombstones = self.missing_tombstones(&mut delta, &sources)?;
        let entry = JournalEntry::of(&delta);
        (delta.items.erasures).retain(|(by, _)| !self.version.contains(*by));
        let erasure = delta.erases().then(|| Erasure {
            entry: self.entries.len(),
            dots: erased_by(&delta),
            earlier: self.erased.clone(),
        });
        self.push_tombstones(&tombstones);
        self.push(&delta, entry);
        Ok(erasure)
    }

    /// Records all of the document's unrecorded changes as one entry. O(journal) if there are any.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn catch_up(&mut self, doc: &Doc) -> Result<bool, JournalError> {
        if self.version.includes(doc.version()) {
            return Ok(false);
        }
        self.record_next(&doc.delta_since(&self.version), &[doc])
    }

    /// Returns the newest recorded version.
    pub fn version(&self) -> &VersionVector {
        &self.version
    }

    /// Returns the recorded versions, oldest first.
    pub fn versions(&self) -> impl Iterator<Item = VersionVector> + '_ {
        let mut version = self.first().clone();
        let first = version.clone();
        let rest = self.entries.iter().filter_map(move |entry| {
            let is_new = !version.includes(&entry.to);
            version.merge(&entry.to);
            is_new.then(|| version.clone())
        });
        std::iter::once(first).chain(rest)
    }

    /// Names the current version. An existing name moves to it.
    ///
    /// # Errors
    /// [`JournalError::LongLabel`] if the name is too long.
    pub fn name(&mut self, label: &str, now_ms: u64) -> Result<(), JournalError> {
        self.name_at(label, self.version.clone(), now_ms)
    }

    /// Like [`Self::name`], for a version that another journal of the document has named. It need not be recorded yet.
    ///
    /// # Errors
    /// [`JournalError::LongLabel`] if the name is too long.
    pub fn name_at(
        &mut self,
        label: &str,
        version: VersionVector,
        now_ms: u64,
    ) -> Result<(), JournalError> {
        let max = limits::KEY_BYTES_MAX;
        if label.len() > max {
            return Err(JournalError::LongLabel { max });
        }
        self.names.retain(|named| named.label != label);
        self.names.push(NamedVersion {
            label: label.to_owned(),
            version,
            minute: Timestamp::new(now_ms, 0).into(),
        });
        Ok(())
    }

    /// Returns the named versions in order of naming.
    pub fn names(&self) -> &[NamedVersion] {
        &self.names
    }

    /// Rebuilds the document at a version by replaying the journal. The result has replica ID 0 and
    /// is meant for reading or for [`Doc::revert_to`].
    ///
    /// The version may be one of [`Self::versions`], or one that results from applying concurrent deltas in another order
    /// than the recorded one.
    ///
    /// # Errors
    /// [`JournalError::NotRecorded`] if the recorded deltas do not add up to the version.
    pub fn at(&self, version: &VersionVector) -> Result<Doc, JournalError> {
        let (reached, ordered) = reach(&self.entries, VersionVector::new(), version);
        if reached == *version && (!version.is_empty() || self.first().is_empty()) {
            match self.replay(&mut ordered.into_iter()) {
                Ok(mut doc) => {
                    doc.keep_tombstones(false);
                    return Ok(doc);
                }
                Err(error) if self.versions().any(|at| at == *version) => return Err(error),
                // A covered delta depends on one that is not covered, so no replica has had this version.
                Err(_) => {}
            }
        }
        Err(JournalError::NotRecorded {
            first: self.first().clone(),
            last: self.version.clone(),
        })
    }

    /// Rebuilds the newest version.
    fn tip(&self) -> Result<Doc, JournalError> {
        self.replay(&mut self.entries.iter())
    }

    /// Applies some entries to an empty document.
    fn replay(
        &self,
        entries: &mut dyn Iterator<Item = &JournalEntry>,
    ) -> Result<Doc, JournalError> {
        let (mut doc, mut pool) = (Doc::new(ReplicaId::new(0)), TombstonePool::of(self));
        // Later deltas may reference tombstones that an erasure would otherwise drop.
        doc.keep_tombstones(true);
        for entry in entries {
            pool.merge(&mut doc, &entry.delta())?;
        }
        Ok(doc)
    }

    /// Returns the dots of all content ever recorded at a map key, for
    /// [`Edit::erase_dots`](crate::Edit::erase_dots). Use [`Path::top`] for the map of root
    /// containers. O(journal).
    pub fn dots_at(&self, map: &Path, key: &str) -> DotSet {
        let mut dots = DotSet::new();
        let deltas = self
            .tip()
            .and_then(|tip| Ok(self.with_explicit_path(&tip)?));
        for delta in deltas.iter().flatten() {
            redact::dots_at(delta, map, key, &mut dots);
        }
        dots
    }

    /// Drops old history. The latest recorded version that is covered by `before` becomes the new base. All earlier versions
    /// and their names are dropped. Returns the number of dropped versions.
    ///
    /// # Errors
    /// [`JournalError::Merge`] if the journal is inconsistent.
    pub fn compact(&mut self, before: &VersionVector) -> Result<usize, JournalError> {
        let versions = self.versions().take_while(|at| before.includes(at));
        let Some((count, version)) = versions.enumerate().skip(1).last() else {
            return Ok(0);
        };
        let is_dropped = |entry: &JournalEntry| version.includes(&entry.to);
        let doc = self.replay(&mut self.entries.iter().take_while(|it| is_dropped(it)))?;
        let (mut rest, mut pool) = (Self::new(&doc), TombstonePool::of(self));
        for entry in self.entries.iter().filter(|it| !is_dropped(it)) {
            let delta = entry.delta();
            // The dropped entries may have had tombstones that the base lacks.
            let anchors = rest.unknown_anchors(&delta);
            if !anchors.is_empty() {
                rest.push_tombstones(&[tombstones::of(pool.doc(), &anchors)]);
            }
            rest.push(&delta, entry.clone());
        }
        rest.names = std::mem::take(&mut self.names);
        rest.names.retain(|named| named.version.includes(&version));
        *self = rest;
        Ok(count)
    }

    /// Returns the approximate length of [`Self::to_bytes`].
    pub fn len_bytes(&self) -> usize {
        let entries = self.entries.iter().chain(&self.tombstones);
        let names = self.names.iter();
        let lens = entries.map(|entry| entry.bytes.len());
        lens.map(|len| len + 1 + len.max(1).ilog2() as usize / 7)
            .sum::<usize>()
            + names
                .map(|named| named.label.len() + 12 * named.version.len() + 8)
                .sum::<usize>()
    }

    /// Removes erased content from all recorded deltas.
    fn redact(&mut self, mut erasure: Erasure) -> Result<(), JournalError> {
        let mut state = self.replay(&mut self.entries[..=erasure.entry].iter())?;
        let mut deltas = self.with_explicit_path(&state)?;
        state.keep_tombstones(false);
        erasure.dots.extend(&state.deleted_copies_of_erased());
        let mut redaction = Redaction::of(erasure.dots, erasure.earlier);
        for delta in &deltas {
            redaction.look_at(delta);
        }
        redaction.spare(&state);
        // The changes that were recorded after the erasure stay, with the tombstones in their containers.
        let later = dots_in(&self.version).difference(&dots_in(state.version()));
        redaction.spare_dots(&later);
        for delta in &deltas[erasure.entry + 1..self.entries.len()] {
            redaction.spare_paths(redact::paths_with(&delta.items, &later));
        }
        self.elements = DotSet::new();
        let entries = self.entries.iter_mut().chain(&mut self.tombstones);
        for (entry, delta) in entries.zip(&mut deltas) {
            if redaction.redact(delta) {
                delta.items.omit_path();
                entry.bytes = delta.encode();
            }
            self.elements.extend(&delta.elements());
        }
        Ok(())
    }

    /// Decodes the entries and the tombstones, and adds the container path to those that were encoded without one. `tip` should
    /// know most of their anchors.
    fn with_explicit_path(&self, tip: &Doc) -> Result<Vec<Delta>, MergeError> {
        let (mut deltas, mut pool) = (Vec::new(), TombstonePool::of(self));
        for entry in self.entries.iter().chain(&self.tombstones) {
            let delta = tip.with_explicit_path(entry.delta());
            deltas.push(delta.or_else(|_| pool.doc().with_explicit_path(entry.delta()))?);
        }
        Ok(deltas)
    }

    /// Encodes the journal with a checksum.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.bytes(&self.entries[0].bytes);
        write_entries(&mut out, &self.entries[1..]);
        out.varint(self.names.len() as u64);
        for NamedVersion {
            label,
            version,
            minute,
        } in &self.names
        {
            out.str(label);
            version.write(&mut out);
            out.varint(u64::from(minute.get()));
        }
        if !self.tombstones.is_empty() {
            write_entries(&mut out, &self.tombstones);
        }
        let content = out.into_vec();
        let mut bytes = Vec::with_capacity(content.len() + 9);
        bytes.extend_from_slice(MAGIC);
        bytes.push(FORMAT);
        bytes.extend_from_slice(&crc32(&[&content]).to_le_bytes());
        bytes.extend_from_slice(&content);
        bytes
    }

    /// Decodes the output of [`Self::to_bytes`]. The input length bounds time and memory.
    ///
    /// # Errors
    /// If the bytes are damaged, are not a journal, or use a newer format.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, JournalError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(JournalError::NotAJournal)?;
        let (&format, rest) = rest.split_first().ok_or(JournalError::Damaged)?;
        if format > FORMAT {
            return Err(JournalError::FormatTooNew {
                found: format,
                newest: FORMAT,
            });
        }
        let (checksum, content) = rest.split_at_checked(4).ok_or(JournalError::Damaged)?;
        if format == 0 || crc32(&[content]).to_le_bytes() != checksum {
            return Err(JournalError::Damaged);
        }
        let mut input = Reader::new(content);
        let journal = read(&mut input)?;
        input.finish()?;
        Ok(journal)
    }
}

fn erased_by(delta: &Delta) -> DotSet {
    let erasures = delta.items.erasures.iter();
    erasures.flat_map(|(_, runs)| runs).copied().collect()
}

const MAGIC: &[u8; 4] = b"DWJ\x1a";

/// Format 1 has no list of tombstones, and its deltas have no deletion markers or generations.
const FORMAT: u8 = 2;

/// The minimum encoded sizes of a length-prefixed delta and of a named version.
const ENTRY_BYTES: usize = 8;

const NAME_BYTES: usize = 3;

fn write_entries(out: &mut Writer, entries: &[JournalEntry]) {
    out.varint(entries.len() as u64);
    for entry in entries {
        out.bytes(&entry.bytes);
    }
}

fn read(input: &mut Reader<'_>) -> Result<Journal, DecodeError> {
    let (mut journal, max) = (Journal::empty(), usize::MAX);
    let base = read_entry(input, &mut journal)?;
    journal.entries = input.many(max, "too many deltas", ENTRY_BYTES, |input, _| {
        read_entry(input, &mut journal)
    })?;
    journal.entries.reserve_exact(1);
    journal.entries.insert(0, base);
    let mut labels = BTreeSet::new();
    journal.names = input.many(max, "too many names", NAME_BYTES, |input, _| {
        let label = input.str()?;
        if label.len() > limits::KEY_BYTES_MAX {
            return Err(input.over("label too long", limits::KEY_BYTES_MAX));
        }
        if !labels.insert(label) {
            return Err(input.error("duplicate label"));
        }
        let label = label.to_owned();
        let version = VersionVector::read(input)?;
        let minutes = u32::try_from(input.varint()?);
        let minutes = minutes.map_err(|_| input.error("minute over 32 bits"))?;
        Ok(NamedVersion {
            label,
            version,
            minute: Minute::new(minutes),
        })
    })?;
    if input.remaining() > 0 {
        journal.tombstones = input.many(max, "too many deltas", ENTRY_BYTES, |input, _| {
            let bytes = input.bytes()?.to_vec();
            let delta = Delta::decode(&bytes)?;
            journal.elements.extend(&delta.elements());
            Ok(JournalEntry {
                to: delta.to,
                bytes,
            })
        })?;
        if journal.tombstones.is_empty() {
            return Err(input.error("empty list of tombstones"));
        }
    }
    Ok(journal)
}

/// Reads the next recorded delta of `journal`. The caller adds the entry.
fn read_entry(input: &mut Reader<'_>, journal: &mut Journal) -> Result<JournalEntry, DecodeError> {
    let bytes = input.bytes()?.to_vec();
    let delta = Delta::decode(&bytes)?;
    if !journal.version.includes(&delta.from) {
        return Err(input.error("a delta is missing"));
    }
    journal.note(&delta);
    Ok(JournalEntry {
        to: delta.to,
        bytes,
    })
}
