//! The three entries that a copy has in the table.
//!
//! A key is a section's letter, the owner, the byte 0xff and the name. A value is a series of *fields*, each a tag and bytes. A
//! commit appends fields, a later field overrides an earlier one, and a fold [reduces](reduce) the series. Repeating a field changes
//! nothing, so a write with an unknown outcome can be repeated.
//!
//! | Section | Entry | Read by |
//! |---|---|---|
//! | `c` | The small records | Whoever loads the document |
//! | `h` | The [`Head`] | Lists and workspaces too |
//! | `o` | The [`Outstanding`] work. Most copies have none, so this section is short. | Each upload round |

use std::borrow::Cow;
use std::rc::Rc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::DocumentName;

use super::backend::Range;
use super::destination;
use super::layout::{CopyId, RECORDS};
use super::loading::Records;
use super::record::{self, Format, Kind};
use super::view::View;
use crate::account::Destination;
use crate::driver::{Owner, hash_of};
use crate::progress::Acks;

pub(super) const CONTENT: u8 = b'c';
pub(super) const HEAD: u8 = b'h';
pub(super) const OUTSTANDING: u8 = b'o';

/// The tags of the fields.
pub(super) mod tag {
    /// Raises entries of the version.
    pub(in super::super) const VERSION: u8 = 1;
    /// The acknowledgements, and the [masked](super::mask) salt.
    pub(in super::super) const METADATA: u8 = 2;
    pub(in super::super) const ORIGIN: u8 = 3;
    /// The copy may have records in rows of their own.
    pub(in super::super) const LARGE: u8 = 4;
    /// A workspace's prefix, a version, the stamp of the last repair, and the summary.
    pub(in super::super) const SUMMARY: u8 = 5;
    /// A delta. Its record and its key follow from it.
    pub(in super::super) const DELTA: u8 = 6;
    pub(in super::super) const ENCRYPTED_DELTA: u8 = 7;
    /// A key and any other record, or only the key of a record that is deleted.
    pub(in super::super) const RECORD: u8 = 8;
    /// A key and an outbox entry, or only the key of an entry that is deleted.
    pub(in super::super) const OUTBOX: u8 = 9;
    /// One byte: whether the records still hold erased content.
    pub(in super::super) const ERASED: u8 = 10;
}

/// Returns the start of the keys of an owner's copies whose names begin with `prefix`.
pub(super) fn key_prefix(section: u8, owner: Option<&str>, prefix: &str) -> Vec<u8> {
    let owner = owner.unwrap_or_default().as_bytes();
    [&[section], owner, &[0xff], prefix.as_bytes()].concat()
}

pub(super) fn key(section: u8, id: &CopyId) -> Vec<u8> {
    key_prefix(section, id.owner.as_deref(), id.name.as_str())
}

fn id_of(key: &[u8]) -> Option<CopyId> {
    let mut parts = key[1..].splitn(2, |it| *it == 0xff).map(str::from_utf8);
    let owner = Some(parts.next()?.ok()?).filter(|it| !it.is_empty());
    let name = DocumentName::new(parts.next()?.ok()?).ok()?;
    Some(CopyId::new(owner, &name))
}

pub(super) fn push_field(value: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    let mut out = Writer::new();
    out.byte(tag);
    out.bytes(bytes);
    value.append(&mut out.into_vec());
}

/// Appends a field that begins with a key.
pub(super) fn push_keyed(value: &mut Vec<u8>, tag: u8, key: &str, bytes: &[u8]) {
    let mut out = Writer::new();
    out.str(key);
    out.raw(bytes);
    push_field(value, tag, &out.into_vec());
}

fn fields(value: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    let mut input = Reader::new(value);
    std::iter::from_fn(move || Some((input.byte().ok()?, input.bytes().ok()?)))
}

fn split_key(field: &[u8]) -> (&str, &[u8]) {
    let mut input = Reader::new(field);
    let key = input.str().unwrap_or_default();
    (key, &field[field.len() - input.remaining()..])
}

/// Turns a salt into its stored form, and back. The copies of one download share that form, so their salts take no room.
pub fn mask(salt: u64, name: &DocumentName) -> u64 {
    salt ^ hash_of(&[name.as_str()])
}

pub(super) fn encode_metadata(acks: &Acks, salt: u64) -> Vec<u8> {
    let mut out = Writer::new();
    acks.relay.write(&mut out);
    acks.replicated.write(&mut out);
    out.u64_le(salt);
    if !acks.withdrawn.is_empty() {
        acks.withdrawn.write(&mut out);
    }
    out.into_vec()
}

pub(super) fn decode_metadata(bytes: &[u8]) -> Option<(Acks, u64)> {
    let mut input = Reader::new(bytes);
    let mut acks = Acks {
        relay: VersionVector::read(&mut input).ok()?,
        replicated: VersionVector::read(&mut input).ok()?,
        ..Acks::default()
    };
    let salt = input.u64_le().ok()?;
    if input.remaining() > 0 {
        acks.withdrawn = VersionVector::read(&mut input).ok()?;
    }
    Some((acks, salt))
}

/// The fields of a head that have not been overridden. A workspace reads thousands of heads, so each is decoded only on demand.
struct HeadFields<'a> {
    value: &'a [u8],
    /// The encoded version, unless it is empty.
    version: Option<Cow<'a, [u8]>>,
    /// The metadata, the origin and the mark for large records, in the order of their tags.
    last: [Option<&'a [u8]>; 3],
}

fn decode_version(bytes: &[u8]) -> VersionVector {
    VersionVector::decode(bytes).unwrap_or_default()
}

impl<'a> HeadFields<'a> {
    fn new(value: &'a [u8]) -> Self {
        let (mut first, mut merged, mut last) = (None, None, [None; 3]);
        for (tag, bytes) in fields(value) {
            match (tag, first) {
                (tag::VERSION, None) => first = Some(bytes),
                (tag::VERSION, Some(first)) => {
                    let merged = merged.get_or_insert_with(|| decode_version(first));
                    merged.merge(&decode_version(bytes));
                }
                (tag::METADATA..=tag::LARGE, _) => {
                    last[usize::from(tag - tag::METADATA)] = Some(bytes);
                }
                _ => {}
            }
        }
        let version = (merged.map(|it| Cow::Owned(it.encode()))).or(first.map(Cow::Borrowed));
        Self {
            value,
            version,
            last,
        }
    }

    /// Returns the encoded version.
    fn version(&self) -> &[u8] {
        self.version.as_deref().unwrap_or(&[0])
    }

    /// Returns each workspace's summary of exactly this version.
    fn summaries(&self) -> Vec<&'a [u8]> {
        let mut summaries = Vec::new();
        for (_, field) in fields(self.value).filter(|it| it.0 == tag::SUMMARY) {
            let (prefix, rest) = split_key(field);
            if rest.starts_with(self.version()) {
                summaries.retain(|it: &&[u8]| split_key(it).0 != prefix);
                summaries.push(field);
            }
        }
        summaries
    }
}

/// A copy's state, without its content.
#[derive(Clone, Default)]
pub struct Head {
    /// The changes that were stored. After damage, the records may have fewer.
    pub version: VersionVector,
    /// The acknowledgements, and the [salt](crate::identity::salted) of the replica IDs. A stored document has them.
    pub metadata: Option<(Acks, u64)>,
    /// The relays that the copy was last synced with. They are empty once a relay has purged the document.
    pub origin: Option<Destination>,
    pub(super) has_large_records: bool,
}

impl Head {
    fn new(name: &DocumentName, fields: &HeadFields<'_>) -> Self {
        let [metadata, origin, large] = fields.last;
        Self {
            version: decode_version(fields.version()),
            metadata: (metadata.and_then(decode_metadata)).map(|it| (it.0, mask(it.1, name))),
            origin: origin.and_then(destination::decode),
            has_large_records: large.is_some(),
        }
    }

    /// Reads the head of a copy. That of a missing copy is the default.
    pub fn read(view: &View<'_>, id: &CopyId) -> Self {
        Self::new(&id.name, &HeadFields::new(&view.get(&key(HEAD, id))))
    }

    /// Visits the heads of an owner's copies whose names begin with `prefix`.
    pub fn scan(
        view: &View<'_>,
        owner: Option<&str>,
        prefix: &str,
        visit: &mut dyn FnMut(DocumentName, Self),
    ) {
        scan_heads(view, &key_prefix(HEAD, owner, prefix), &mut |id, head| {
            visit(id.name, head);
        });
    }

    /// Returns the version that a relay has acknowledged.
    pub fn acknowledged(&self) -> VersionVector {
        (self.metadata.as_ref()).map_or_default(|it| it.0.relay.clone())
    }
}

pub(super) fn scan_heads(view: &View<'_>, prefix: &[u8], visit: &mut dyn FnMut(CopyId, Head)) {
    view.scan(prefix, &mut |key, value| {
        if let Some(id) = id_of(key) {
            let head = Head::new(&id.name, &HeadFields::new(value));
            visit(id, head);
        }
    });
}

/// Returns the names of an owner's stored documents that begin with `prefix`. It is faster than [`Head::scan`].
pub fn names(view: &View<'_>, owner: Option<&str>, prefix: &str) -> Vec<DocumentName> {
    let mut names = Vec::new();
    view.scan(&key_prefix(HEAD, owner, prefix), &mut |key, value| {
        if fields(value).any(|it| it.0 == tag::METADATA) {
            names.extend(id_of(key).map(|it| it.name));
        }
    });
    names
}

/// Returns whether a copy is stored. It is faster than [`Head::read`].
pub fn exists(view: &View<'_>, id: &CopyId) -> bool {
    fields(&view.get(&key(HEAD, id))).any(|it| it.0 == tag::METADATA)
}

/// Returns [`Head::acknowledged`] of a copy, without decoding the rest.
pub(super) fn acknowledged(view: &View<'_>, id: &CopyId) -> VersionVector {
    let value = view.get(&key(HEAD, id));
    let metadata = fields(&value).filter(|it| it.0 == tag::METADATA).last();
    metadata.map_or_default(|it| VersionVector::read(&mut Reader::new(it.1)).unwrap_or_default())
}

/// Returns the encoded version of a copy and a workspace's summary of it, unless the copy has changed since that was stored.
///
/// A repair outdates all summaries. The workspace then loads each document, and finds those that it must download again.
pub fn summary(view: &View<'_>, id: &CopyId, prefix: &str) -> Option<(Vec<u8>, Vec<u8>)> {
    let value = view.get(&key(HEAD, id));
    let head = HeadFields::new(&value);
    let mut summaries = head.summaries().into_iter().map(split_key);
    let mut input = Reader::new(&summaries.find(|it| it.0 == prefix)?.1[head.version().len()..]);
    let is_current = input.varint().ok()? == view.log.directory.stamps.repair;
    let summary = input.raw(input.remaining()).ok()?;
    is_current.then(|| (head.version().to_vec(), summary.to_vec()))
}

/// The work that is left to do for a copy.
#[derive(Clone, Default)]
pub struct Outstanding {
    /// The outbox entries, with their keys.
    pub outbox: Vec<(Rc<str>, Destination)>,
    /// Whether an erasure still awaits its compaction.
    pub has_erased: bool,
}

impl Outstanding {
    fn decode(value: &[u8]) -> Self {
        let mut work = Self::default();
        for (tag, field) in fields(value) {
            if tag == tag::ERASED {
                work.has_erased = field == [1];
            } else {
                let (key, entry) = split_key(field);
                work.outbox.retain(|it| *it.0 != *key);
                (work.outbox).extend(destination::decode(entry).map(|it| (key.into(), it)));
            }
        }
        work
    }

    pub(super) fn read(view: &View<'_>, id: &CopyId) -> Self {
        Self::decode(&view.get(&key(OUTSTANDING, id)))
    }

    /// Returns the work of all owners' copies. It can be empty for some.
    pub fn all(view: &View<'_>) -> Vec<(CopyId, Self)> {
        let mut all = Vec::new();
        view.scan(&[OUTSTANDING], &mut |key, value| {
            all.extend(id_of(key).map(|id| (id, Self::decode(value))));
        });
        all
    }
}

/// Returns the key of the record of a delta.
pub(super) fn delta_key(delta: &[u8]) -> String {
    let (from, to) = Delta::span(delta).unwrap_or_default();
    record::key(Kind::Delta, &from, &to, delta)
}

/// The fields of the records that have not been deleted, by the records' keys.
fn live_records(value: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut live = BTreeMap::new();
    for (tag, field) in fields(value) {
        let (key, is_deleted) = match split_key(field) {
            (key, record) if tag == tag::RECORD => (key.to_owned(), record.is_empty()),
            _ => (delta_key(field), false),
        };
        if is_deleted {
            live.remove(key.as_bytes());
        } else {
            live.insert(key.into_bytes(), [&[tag], field].concat());
        }
    }
    live
}

/// Returns the records of a copy that lie in the table, in key order.
pub(super) fn small_records(view: &View<'_>, id: &CopyId) -> Records {
    let mut records = Records::new();
    for (key, field) in live_records(&view.get(&key(CONTENT, id))) {
        let bytes = match field[0] {
            tag::DELTA => Format::Plain.encode(Kind::Delta, &field[1..]),
            tag::ENCRYPTED_DELTA => Format::Encrypted.encode(Kind::Delta, &field[1..]),
            _ => split_key(&field[1..]).1.to_vec(),
        };
        records.push((str::from_utf8(&key).unwrap_or_default().into(), bytes));
    }
    records
}

/// Returns a value without its overridden fields. It is empty if nothing is left.
pub(super) fn reduce(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut reduced = Vec::new();
    match key[0] {
        HEAD => {
            let head = HeadFields::new(value);
            if let Some(version) = &head.version {
                push_field(&mut reduced, tag::VERSION, version);
            }
            for (tag, field) in (tag::METADATA..).zip(head.last) {
                field.inspect(|it| push_field(&mut reduced, tag, it));
            }
            for field in head.summaries() {
                push_field(&mut reduced, tag::SUMMARY, field);
            }
        }
        OUTSTANDING => {
            let work = Outstanding::decode(value);
            for (key, entry) in &work.outbox {
                push_keyed(&mut reduced, tag::OUTBOX, key, &destination::encode(entry));
            }
            if work.has_erased {
                push_field(&mut reduced, tag::ERASED, &[1]);
            }
        }
        // Only that tag deletes a record. A repeated delta can stay, because a read drops it.
        _ if fields(value).all(|it| it.0 != tag::RECORD) => reduced = value.to_vec(),
        _ => {
            for field in live_records(value).values() {
                push_field(&mut reduced, field[0], &field[1..]);
            }
        }
    }
    reduced
}

/// One owner's stored copy of a document, without its journal and attachments.
#[derive(Clone, Default)]
pub struct StoredCopy {
    /// The owner.
    pub owner: Owner,
    /// The head.
    pub head: Head,
    /// The snapshots and deltas, in key order.
    pub records: Records,
    /// The outbox entries, with their keys.
    pub outbox: Vec<(Rc<str>, Destination)>,
}

impl StoredCopy {
    /// Reads a copy. A missing one is empty.
    pub fn read(view: &View<'_>, id: &CopyId) -> Self {
        let (head, mut records) = (Head::read(view, id), small_records(view, id));
        if head.has_large_records {
            view.needs.is_large.set(true);
            for (key, value) in view.rows(Range::under(id.row(RECORDS))) {
                let index = records.partition_point(|it| *it.0 < *key.text(2));
                records.insert(index, (key.text(2).into(), value.bytes().into_owned()));
            }
        }
        Self {
            owner: id.owner.clone(),
            head,
            records,
            outbox: Outstanding::read(view, id).outbox,
        }
    }

    /// Returns whether anything is stored.
    pub fn exists(&self) -> bool {
        self.head.metadata.is_some() || !self.records.is_empty()
    }
}
