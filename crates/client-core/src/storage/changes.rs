//! Collects the writes of one transaction.

use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_crdt::codec::Writer;
use driftwood_crdt::ordered::BTreeMap;

use super::backend::{Environment, Key, Limits, Part, Range, Value, Write};
use super::block::Entry;
use super::copy::{self, CONTENT, HEAD, OUTSTANDING, push_field, push_keyed, tag};
use super::layout::{COPY_SECTIONS, CopyId, DAMAGED, RECORDS, VIEWS};
use super::record::{self, Format, Kind};
use super::view::View;
use super::{destination, fold, log};
use crate::account::Destination;
use crate::progress::Acks;

/// A larger record gets a row of its own, so that no fold copies it.
pub(super) const SMALL_RECORD_BYTES_MAX: usize = 8 << 10;

/// Sets or deletes a row, instead of any earlier write to it.
fn set_row(writes: &mut Vec<Write>, key: Key, value: Option<Value>) {
    writes.retain(|it| !matches!(it, Write::Put(other, _) if *other == key));
    writes.push(match value {
        Some(value) => Write::Put(key, value),
        None => Write::Delete(Range::only(key)),
    });
}

/// The changes to one copy.
#[derive(Clone)]
pub struct CopyChanges {
    pub(super) id: CopyId,
    /// The fields to append to the copy's entries.
    content: Vec<u8>,
    head: Vec<u8>,
    outstanding: Vec<u8>,
    rows: Vec<Write>,
    /// The version entries that the new records raise.
    pub(super) version: VersionVector,
    /// The key of the last outbox entry that is added.
    pub(super) outbox_key: Option<Rc<str>>,
    /// Whether the new records are the whole document, and so depend on no stored record.
    pub(super) is_whole: bool,
}

impl CopyChanges {
    /// Adds a [record], which raises the version's entries in `to`.
    pub fn put_record(&mut self, key: &str, bytes: &[u8], to: &VersionVector) {
        self.version.merge(to);
        if bytes.len() > SMALL_RECORD_BYTES_MAX {
            self.note_large_records();
            let key = self.record_key(key);
            return set_row(&mut self.rows, key, Some(bytes.into()));
        }
        let tag = if Format::Plain.matches(bytes) {
            tag::DELTA
        } else {
            tag::ENCRYPTED_DELTA
        };
        match record::decode(bytes) {
            Ok((Kind::Delta, delta)) if copy::delta_key(delta) == key => {
                push_field(&mut self.content, tag, delta);
            }
            // An empty record would read as a deletion, and must stay a damaged one.
            _ if bytes.is_empty() => push_keyed(&mut self.content, tag::RECORD, key, &[0]),
            _ => push_keyed(&mut self.content, tag::RECORD, key, bytes),
        }
    }

    /// Adds a delta that this device has merged, and returns the size of its record.
    pub(super) fn put_delta(&mut self, format: Format, delta: &[u8], to: &VersionVector) -> usize {
        let bytes = format.encode(Kind::Delta, delta);
        self.put_record(&copy::delta_key(delta), &bytes, to);
        bytes.len()
    }

    /// Deletes a record. Its size, if known, saves a write.
    pub fn delete_record(&mut self, key: &str, size: Option<usize>) {
        if size.is_none_or(|it| it > SMALL_RECORD_BYTES_MAX) {
            self.rows
                .push(Write::Delete(Range::only(self.record_key(key))));
        }
        if size.is_none_or(|it| it <= SMALL_RECORD_BYTES_MAX) {
            push_keyed(&mut self.content, tag::RECORD, key, &[]);
        }
    }

    fn record_key(&self, key: &str) -> Key {
        self.id.row(RECORDS).with(Part::Text(key.into()))
    }

    pub(super) fn note_large_records(&mut self) {
        push_field(&mut self.head, tag::LARGE, &[]);
    }

    /// Records that the records of this transaction are the whole document.
    pub fn note_whole(&mut self) {
        self.is_whole = true;
    }

    /// Sets the acknowledgements, and the salt of the replica IDs.
    pub fn set_metadata(&mut self, acks: &Acks, salt: u64) {
        let metadata = copy::encode_metadata(acks, copy::mask(salt, &self.id.name));
        push_field(&mut self.head, tag::METADATA, &metadata);
    }

    /// Sets the relays that the copy was last synced with.
    pub fn set_origin(&mut self, origin: &Destination) {
        push_field(&mut self.head, tag::ORIGIN, &destination::encode(origin));
    }

    /// Sets a workspace's summary. It counts only while the copy has exactly this version.
    pub(super) fn set_summary(&mut self, prefix: &str, of: (&VersionVector, u64), summary: &[u8]) {
        let mut out = Writer::new();
        of.0.write(&mut out);
        out.varint(of.1);
        out.raw(summary);
        push_keyed(&mut self.head, tag::SUMMARY, prefix, &out.into_vec());
    }

    /// Adds an outbox entry, or deletes it.
    pub fn set_outbox_entry(&mut self, key: &Rc<str>, entry: Option<&Destination>) {
        let bytes = entry.map_or_default(destination::encode);
        push_keyed(&mut self.outstanding, tag::OUTBOX, key, &bytes);
        if entry.is_some() {
            self.outbox_key = Some(key.clone());
        }
    }

    /// Sets whether the records hold erased content, so that a later client finishes the compaction after a crash.
    pub fn set_erased(&mut self, has_erased: bool) {
        push_field(&mut self.outstanding, tag::ERASED, &[has_erased.into()]);
    }

    /// Sets or deletes the copy's row in a [section](super::layout), such as its journal.
    pub fn set_row(&mut self, section: &str, value: Option<Value>) {
        set_row(&mut self.rows, self.id.row(section), value);
    }

    /// Deletes the stored view, which may show content that must not stay on the disk.
    pub fn delete_view(&mut self) {
        self.set_row(VIEWS, None);
    }

    fn append(&mut self, mut later: Self) {
        self.content.append(&mut later.content);
        self.head.append(&mut later.head);
        self.outstanding.append(&mut later.outstanding);
        self.rows.append(&mut later.rows);
        self.version.merge(&later.version);
        self.outbox_key = later.outbox_key.or(self.outbox_key.take());
        self.is_whole |= later.is_whole;
    }
}

/// What becomes of the bytes that a transaction's changes override.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rewrite {
    /// They stay until the log is folded.
    #[default]
    Later,
    /// The changed entries go straight into buckets, so that a large download is written only once.
    Buckets,
    /// The same for all entries of the changed copies. No row of the table keeps their erased content.
    Erasure,
    /// The same, and other connections learn that a guest copy has moved.
    Adoption,
    /// As for an erasure, and other connections learn that the removal log has grown.
    Removal,
    /// The changes delete the whole table, and begin an empty one.
    Wipe,
}

/// The changes of one transaction.
#[derive(Clone, Default)]
pub struct Changes {
    pub(super) copies: BTreeMap<CopyId, CopyChanges>,
    /// The writes that belong to no copy. They come first.
    pub(super) rows: Vec<Write>,
    /// The keys of the table that start empty.
    cleared: Vec<Vec<u8>>,
    /// Only an [update](super::database::Database::update) can rewrite anything.
    pub rewrite: Rewrite,
}

impl Changes {
    /// Returns the changes to a copy.
    pub fn copy(&mut self, id: &CopyId) -> &mut CopyChanges {
        self.copies
            .entry(id.clone())
            .or_insert_with(|| CopyChanges {
                id: id.clone(),
                content: Vec::new(),
                head: Vec::new(),
                outstanding: Vec::new(),
                rows: Vec::new(),
                version: VersionVector::new(),
                outbox_key: None,
                is_whole: false,
            })
    }

    /// Sets or deletes a row outside the table.
    pub fn set_row(&mut self, key: Key, value: Option<Value>) {
        set_row(&mut self.rows, key, value);
    }

    /// Adds a write outside the table.
    pub fn push(&mut self, write: Write) {
        self.rows.push(write);
    }

    /// Deletes a copy's entries from the table. The transaction must [rewrite](Rewrite) them.
    pub(super) fn clear_entries(&mut self, id: &CopyId) {
        (self.cleared).extend([CONTENT, HEAD, OUTSTANDING].map(|it| copy::key(it, id)));
    }

    /// Deletes a copy's rows outside the table.
    pub(super) fn delete_rows(&mut self, id: &CopyId) {
        (self.rows).extend(COPY_SECTIONS.map(|it| Write::Delete(Range::under(id.row(it)))));
    }

    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.copies.is_empty() && self.rows.is_empty() && self.cleared.is_empty()
    }

    /// Returns whether the changes add to a guest copy, which another tab may have moved to a user.
    pub(super) fn extends_guest_copy(&self) -> bool {
        let mut copies = self.copies.values();
        copies.any(|it| it.id.owner.is_none() && !it.version.is_empty() && !it.is_whole)
    }

    /// Takes the changes, and leaves none.
    #[must_use]
    pub fn take(&mut self) -> Self {
        std::mem::take(self)
    }

    /// Drops the changes of all other copies.
    pub fn retain(&mut self, copies: &[CopyId]) {
        if copies.len() < self.copies.len() {
            self.copies.retain(|id, _| copies.contains(id));
        }
    }

    /// Returns whether the changes are large enough for [`Rewrite::Buckets`].
    pub fn fills_bucket(&self) -> bool {
        let sizes = self
            .copies
            .values()
            .map(|it| it.content.len().min(it.head.len()));
        sizes.sum::<usize>() >= Limits::DEFAULT.bucket_bytes_min
    }

    /// Adds changes that come after these.
    pub(super) fn append(&mut self, mut later: Self) {
        for (id, changes) in later.copies {
            self.copy(&id).append(changes);
        }
        self.rows.append(&mut later.rows);
    }

    /// Returns about how many bytes are written.
    pub(super) fn size(&self) -> usize {
        let rows = self.copies.values().flat_map(|it| &it.rows);
        let large = rows.map(|it| match it {
            Write::Put(_, Value::Bytes(bytes)) => bytes.len(),
            _ => 0,
        });
        let small = self
            .copies
            .values()
            .map(|it| it.content.len() + it.head.len());
        large.chain(small).sum()
    }

    /// Returns the writes outside the table, and the entries. Those of a copy are adjacent, so that their replica IDs compress.
    pub(super) fn encode(&self) -> (Vec<Write>, Vec<Entry>) {
        let (mut writes, mut entries) = (self.rows.clone(), Vec::new());
        for (id, copy) in &self.copies {
            writes.extend(copy.rows.iter().cloned());
            let mut head = Vec::new();
            if !copy.version.is_empty() {
                push_field(&mut head, tag::VERSION, &copy.version.encode());
            }
            head.extend(&copy.head);
            for (section, value) in [
                (CONTENT, copy.content.clone()),
                (HEAD, head),
                (OUTSTANDING, copy.outstanding.clone()),
            ] {
                if !value.is_empty() || self.rewrite >= Rewrite::Erasure {
                    entries.push((copy::key(section, id), value));
                }
            }
        }
        (writes, entries)
    }

    /// Returns the writes that append one commit.
    pub(super) fn appended(&self) -> Vec<Write> {
        let (mut writes, entries) = self.encode();
        writes.extend((!entries.is_empty()).then(|| log::commit(None, &entries)));
        writes
    }

    /// Returns the writes of an update.
    pub(super) fn writes(&self, view: &View<'_>, environment: &dyn Environment) -> Vec<Write> {
        if self.rewrite == Rewrite::Later {
            return if view.is_complete() {
                self.appended()
            } else {
                Vec::new()
            };
        }
        let ((mut writes, entries), mut stamps) = (self.encode(), view.log.directory.stamps);
        match self.rewrite {
            Rewrite::Adoption => stamps.adoption = fold::random_id(environment),
            Rewrite::Removal | Rewrite::Wipe => stamps.removal = fold::random_id(environment),
            _ => {}
        }
        if self.rewrite == Rewrite::Wipe {
            let buckets = Vec::new();
            writes.push(log::commit(Some(&log::Directory { stamps, buckets }), &[]));
            return writes;
        }
        if matches!(self.rewrite, Rewrite::Erasure | Rewrite::Removal) {
            // Nothing shows which documents a damaged row holds.
            writes.push(Write::Delete(Range::under(Key::new(&[DAMAGED]))));
        }
        let changes = (&*entries, &*self.cleared);
        writes.append(&mut fold::fold(view, environment, changes, stamps));
        writes
    }
}
