//! Optional document history: a journal of every delta, or a timeline of coarse versions.

mod compare;
mod redact;
mod removers;
mod restorations;
mod timeline;

use std::collections::VecDeque;

use crate::bytes::{DecodeError, Reader, Writer};
use crate::doc::Doc;
use crate::limits;
use crate::model::{DotSet, MergeError, Minute, Path, ReplicaId, Timestamp, VersionVector};
use crate::replica::Delta;
use crate::util::checksum::crc32;
use crate::util::ordered::BTreeSet;
pub use compare::{Comparison, PathStep, VersionChange, VersionOp};
use redact::Redaction;
pub use removers::Author;
pub use timeline::{Timeline, TimelineVersion};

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
    /// The initial state, as a delta from the empty version.
    base: JournalEntry,
    entries: Vec<JournalEntry>,
    version: VersionVector,
    names: Vec<NamedVersion>,
    /// The dots erased by the recorded deltas.
    erased: DotSet,
}

/// An encoded delta and the version entries that it advances.
#[derive(Clone, PartialEq, Debug)]
struct JournalEntry {
    to: VersionVector,
    bytes: Vec<u8>,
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
}

impl Journal {
    /// Creates a journal whose base is the document's current state.
    pub fn new(doc: &Doc) -> Self {
        let whole = doc.whole();
        Self {
            base: JournalEntry::of(&whole),
            entries: Vec::new(),
            version: doc.version().clone(),
            names: Vec::new(),
            erased: erased_by(&whole),
        }
    }

    /// Records a local or merged delta and returns whether it had new changes. Record deltas in the
    /// order they were applied. O(delta), or O(journal) for an erasure.
    ///
    /// # Errors
    /// [`JournalError::Gap`] if an earlier delta is missing, and [`JournalError::Merge`] if the delta edits an erased container. In both
    /// cases, call [`Self::catch_up`].
    pub fn record(&mut self, delta: &Delta) -> Result<bool, JournalError> {
        if self.version.includes(&delta.to) {
            return Ok(false);
        }
        if !self.version.includes(&delta.from) {
            let have = self.version.clone();
            return Err(JournalError::Gap { have });
        }
        let mut delta = delta.clone();
        if !self.erased.is_empty() && self.overlaps(&delta) {
            // The delta may contain content that was already erased. Merge it into the last recorded state and
            // record the difference instead.
            let mut doc = self.state_after(self.entries.len())?;
            doc.merge(&delta)?;
            delta = self.news_of(&doc)?;
        } else if !self.erased.is_empty()
            && delta.anchors().iter().any(|&it| self.erased.contains(it))
        {
            // The entries have lost the tombstones of an erased container, although the document may still have them.
            self.state_after(self.entries.len())?.merge(&delta)?;
        }
        self.entries.push(JournalEntry::of(&delta));
        let before = self.version.clone();
        self.version.merge(&delta.to);
        delta.items.erasures.retain(|(by, _)| !before.contains(*by));
        let erased = erased_by(&delta);
        if erased.is_empty() {
            return Ok(true);
        }
        if let Err(error) = self.redact(erased) {
            self.entries.pop();
            self.version = before;
            return Err(error);
        }
        Ok(true)
    }

    /// Records all of the document's unrecorded changes as one entry. O(journal) if there are any.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn catch_up(&mut self, doc: &Doc) -> Result<bool, JournalError> {
        if self.version.includes(doc.version()) {
            return Ok(false);
        }
        self.record(&self.news_of(doc)?)
    }

    /// Returns the document's unrecorded changes, including any erased or garbage-collected tombstones needed to merge them.
    fn news_of(&self, doc: &Doc) -> Result<Delta, JournalError> {
        let delta = doc.delta_since(&self.version);
        Ok(match self.state_after(self.entries.len())?.merge(&delta) {
            Err(MergeError::MissingAnchors { anchors }) => {
                doc.delta_with_anchors(&self.version, &anchors)
            }
            _ => delta,
        })
    }

    /// Returns the newest recorded version.
    pub fn version(&self) -> &VersionVector {
        &self.version
    }

    /// Returns the recorded versions, oldest first.
    pub fn versions(&self) -> impl Iterator<Item = VersionVector> + '_ {
        let mut version = self.base.to.clone();
        let first = version.clone();
        let rest = self.entries.iter().map(move |entry| {
            version.merge(&entry.to);
            version.clone()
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
        let covered = self.entries.iter().filter(|it| version.includes(&it.to));
        let mut waiting: VecDeque<_> = covered.collect();
        let (mut reached, mut ordered) = (self.base.to.clone(), Vec::new());
        // An entry may have been recorded before one that it depends on, if an uncovered entry repeats those changes.
        while let Some(entry) = waiting
            .iter()
            .position(|it| Delta::span(&it.bytes).map_or(true, |(from, _)| reached.includes(&from)))
            .and_then(|ready| waiting.remove(ready))
        {
            reached.merge(&entry.to);
            ordered.push(entry);
        }
        if reached == *version {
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
            first: self.base.to.clone(),
            last: self.version.clone(),
        })
    }

    /// Whether the delta's range includes changes that are already recorded.
    fn overlaps(&self, delta: &Delta) -> bool {
        let mut raised = delta.to.iter();
        raised.any(|(replica, seq)| delta.from.get(replica) < seq.min(self.version.get(replica)))
    }

    fn state_after(&self, count: usize) -> Result<Doc, JournalError> {
        self.replay(&mut self.entries[..count].iter())
    }

    /// Applies some entries to the base.
    fn replay<'a>(
        &'a self,
        entries: &mut dyn Iterator<Item = &'a JournalEntry>,
    ) -> Result<Doc, JournalError> {
        let mut doc = Doc::new(ReplicaId::new(0));
        // Later deltas may reference tombstones that an erasure would otherwise drop.
        doc.keep_tombstones(true);
        for entry in std::iter::once(&self.base).chain(entries) {
            doc.merge(&entry.delta())?;
        }
        Ok(doc)
    }

    /// Returns the dots of all content ever recorded at a map key, for
    /// [`Edit::erase_dots`](crate::Edit::erase_dots). Use [`Path::top`] for the map of root
    /// containers. O(journal).
    pub fn dots_at(&self, map: &Path, key: &str) -> DotSet {
        let mut dots = DotSet::new();
        let tip = self.state_after(self.entries.len());
        let deltas = tip.and_then(|tip| Ok(self.with_explicit_path(&tip)?));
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
        let Some(count) = versions.count().checked_sub(1).filter(|&count| count > 0) else {
            return Ok(0);
        };
        let doc = self.state_after(count)?;
        self.base = JournalEntry::of(&doc.whole());
        self.entries.drain(..count);
        let first = &self.base.to;
        self.names.retain(|named| named.version.includes(first));
        self.erased = erased_by(&self.base.delta());
        for entry in &self.entries {
            self.erased.extend(&erased_by(&entry.delta()));
        }
        Ok(count)
    }

    /// Returns the approximate length of [`Self::to_bytes`].
    pub fn len_bytes(&self) -> usize {
        let entries = std::iter::once(&self.base).chain(&self.entries);
        let names = self.names.iter();
        let lens = entries.map(|entry| entry.bytes.len());
        lens.map(|len| len + 1 + len.max(1).ilog2() as usize / 7)
            .sum::<usize>()
            + names
                .map(|named| named.label.len() + 12 * named.version.len() + 8)
                .sum::<usize>()
    }

    /// Removes erased content from all recorded deltas.
    fn redact(&mut self, mut dots: DotSet) -> Result<(), JournalError> {
        let mut tip = self.state_after(self.entries.len())?;
        let mut deltas = self.with_explicit_path(&tip)?;
        tip.keep_tombstones(false);
        let earlier = self.erased.clone();
        self.erased.extend(&dots);
        dots.extend(&tip.deleted_copies_of_erased());
        let mut redaction = Redaction::of(dots, earlier);
        for delta in &deltas {
            redaction.look_at(delta);
        }
        redaction.spare(&tip);
        let entries = std::iter::once(&mut self.base).chain(&mut self.entries);
        for (entry, delta) in entries.zip(&mut deltas) {
            if redaction.redact(delta) {
                delta.items.omit_path();
                entry.bytes = delta.encode();
            }
        }
        Ok(())
    }

    /// Decodes all recorded deltas, and adds the container path to those that were encoded without one. `tip` is the document
    /// after the last delta.
    fn with_explicit_path(&self, tip: &Doc) -> Result<Vec<Delta>, MergeError> {
        let mut deltas = Vec::with_capacity(self.entries.len() + 1);
        for entry in std::iter::once(&self.base).chain(&self.entries) {
            deltas.push(tip.with_explicit_path(entry.delta())?);
        }
        Ok(deltas)
    }

    /// Encodes the journal with a checksum.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.bytes(&self.base.bytes);
        out.varint(self.entries.len() as u64);
        self.entries
            .iter()
            .for_each(|entry| out.bytes(&entry.bytes));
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

/// Format 1 has the same layout, and its deltas have no deletion markers or generations.
const FORMAT: u8 = 2;

/// The minimum encoded sizes of a length-prefixed delta and of a named version.
const ENTRY_BYTES: usize = 8;

const NAME_BYTES: usize = 3;

fn read(input: &mut Reader<'_>) -> Result<Journal, DecodeError> {
    let mut version = VersionVector::new();
    let mut erased = DotSet::new();
    let (base, _) = read_entry(input, &mut version, &mut erased)?;
    let max = usize::MAX;
    let entries = input.many(max, "too many deltas", ENTRY_BYTES, |input, _| {
        let (entry, news) = read_entry(input, &mut version, &mut erased)?;
        if !news {
            return Err(input.error("redundant delta"));
        }
        Ok(entry)
    })?;
    let mut labels = BTreeSet::new();
    let names = input.many(max, "too many names", NAME_BYTES, |input, _| {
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
    Ok(Journal {
        base,
        entries,
        version,
        names,
        erased,
    })
}

/// Reads a recorded delta and returns whether it advances `version`.
fn read_entry(
    input: &mut Reader<'_>,
    version: &mut VersionVector,
    erased: &mut DotSet,
) -> Result<(JournalEntry, bool), DecodeError> {
    let bytes = input.bytes()?;
    let delta = Delta::decode(bytes)?;
    if !version.includes(&delta.from) {
        return Err(input.error("a delta is missing"));
    }
    let news = !version.includes(&delta.to);
    version.merge(&delta.to);
    erased.extend(&erased_by(&delta));
    let entry = JournalEntry {
        to: delta.to,
        bytes: bytes.to_vec(),
    };
    Ok((entry, news))
}
