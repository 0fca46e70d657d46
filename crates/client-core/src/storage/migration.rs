//! Converts the layout of version 0.1, which had several rows for each document, into the table.
//!
//! One transaction converts some documents and deletes their old rows, so a crash only delays the work. Every opening looks for old
//! rows, because a process of that version may still write to a storage adapter. On a full disk the rest is converted in memory,
//! so that an app can still read and delete its documents.
//!
//! ```text
//! ["doc", name]          the acknowledgements and the salt
//! ["rec", name, key]     a snapshot or a delta; a large one stays where it is
//! ["rel", name]          the origin
//! ["out", name, key]     an outbox entry
//! ["batch", user, key]   one outbox entry for many documents
//! ["rev", name]          a marker, or "=" and the digest of a version that a relay has once no outbox entry lists the document
//! ["erased", name]       the records still hold erased content
//! ["view", name]         a view, which quotes that marker
//! ["idx", name, prefix]  a summary: the JSON [1, marker, version, …], whose rest is today's row
//! ["pack", …]            copies of those rows, which are dropped
//! ["id", …], ["id:EPOCH", …], ["worker-id", …]   the replica ID pools, which are dropped
//! ```

use std::rc::Rc;

use driftwood_crdt::codec::Reader;
use driftwood_crdt::ordered::{self, BTreeMap};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use super::adoption::Entries;
use super::backend::{FULL, Key, Part, Range, Result, Value, Write};
use super::changes::{Changes, CopyChanges, Rewrite, SMALL_RECORD_BYTES_MAX};
use super::copy::{self, CONTENT, HEAD, Head, OUTSTANDING, Outstanding, decode_metadata};
use super::database::Database;
use super::layout::{self, CopyId, RECORDS, VIEWS, sections};
use super::record::{self, Kind};
use super::view::View;
use super::{destination, loading};
use crate::account::Destination;

const METADATA: &str = "doc";
const ORIGINS: &str = "rel";
const OUTBOX: &str = "out";
const REVISIONS: &str = "rev";
const ERASED: &str = "erased";
const BATCHES: &str = "batch";
const INDEX: &str = "idx";
const PACKS: &str = "pack";

/// Returns the range of all owners' rows in a section.
fn of_all(kind: &str) -> Range {
    sections(kind, "", "A")
}

pub(super) async fn run(database: &Database) -> Result<()> {
    let list = |view: &View<'_>| -> Vec<CopyId> {
        let keys = [METADATA, ORIGINS, REVISIONS].map(|it| view.keys(of_all(it)));
        keys.into_iter()
            .flatten()
            .filter_map(CopyId::of_row)
            .collect()
    };
    if database
        .read_preloaded(list)
        .is_some_and(|it| it.is_empty())
    {
        return Ok(());
    }
    let mut copies = database.read(list).await?;
    ordered::sort_by(&mut copies, |a, b| {
        let name = |it: &CopyId| it.name.as_str().encode_utf16().collect::<Vec<_>>();
        a.owner.cmp(&b.owner).then_with(|| name(a).cmp(&name(b)))
    });
    copies.dedup();
    let size = database.environment.limits().migrated_documents;
    let of_owners = copies.chunk_by(|a, b| a.owner == b.owner);
    let chunks: Vec<_> = of_owners.flat_map(|it| it.chunks(size)).collect();
    for (index, chunk) in chunks.iter().enumerate() {
        let (chunk, is_last) = (chunk.to_vec(), index + 1 == chunks.len());
        let written = database.update_unconverted(move |view| Ok(convert(view, &chunk, is_last)));
        match written.await {
            Err(error) if error.code == FULL => {
                return keep_in_memory(database, &chunks[index..]).await;
            }
            result => result?,
        }
    }
    database.unconverted.take();
    Ok(())
}

/// Lets queries see these copies, and no others that are unconverted.
async fn keep_in_memory(database: &Database, chunks: &[&[CopyId]]) -> Result<()> {
    let mut all = BTreeMap::<Vec<u8>, Vec<u8>>::new();
    for chunk in chunks {
        let is_known = |id| (database.unconverted.borrow()).contains_key(&copy::key(HEAD, id));
        if chunk.iter().all(is_known) {
            let known = database.unconverted.borrow();
            for id in *chunk {
                for key in [CONTENT, HEAD, OUTSTANDING].map(|it| copy::key(it, id)) {
                    if let Some(value) = known.get(&key) {
                        all.insert(key, value.clone());
                    }
                }
            }
        } else {
            let entries = |view: &View<'_>| convert(view, chunk, false).encode().1;
            for (key, value) in database.read(entries).await? {
                all.insert(key, value);
            }
        }
    }
    database.unconverted.replace(all);
    Ok(())
}

/// Deletes the rows that a copy has until it is converted, apart from those in the sections of today's layout.
pub(super) fn delete_rows(database: &Database, changes: &mut Changes, id: &CopyId) {
    if database.unconverted.borrow().is_empty() {
        return;
    }
    for kind in [METADATA, ORIGINS, OUTBOX, REVISIONS, ERASED, INDEX] {
        changes.push(Write::Delete(Range::under(id.row(kind))));
    }
    // Any pack may have the copy's summary.
    changes.push(Write::Delete(of_all(PACKS)));
}

/// The old rows of one copy.
#[derive(Default)]
struct OldCopy {
    head: Head,
    records: loading::Records,
    work: Outstanding,
    revision: Vec<u8>,
    view: Option<Value>,
    /// The index rows, with their workspaces' prefixes.
    summaries: Vec<(Rc<str>, Vec<u8>)>,
    /// Whether the rows are still there. Another tab may have converted them, and the large records then belong to the table.
    is_present: bool,
}

fn convert(view: &View<'_>, copies: &[CopyId], is_last: bool) -> Changes {
    let (first, last, mut changes) = (&copies[0], &copies[copies.len() - 1], Changes::default());
    let span = |kind| Range::new(first.row(kind), last.row(kind).with(Part::End));
    let kinds = [
        METADATA, ORIGINS, OUTBOX, REVISIONS, ERASED, RECORDS, VIEWS, INDEX,
    ];
    let (rows, batches) = (
        kinds.map(|it| view.rows(span(it))),
        view.rows(of_all(BATCHES)),
    );
    if !view.is_complete() {
        return changes;
    }
    let mut old = BTreeMap::<CopyId, OldCopy>::new();
    for (kind, rows) in kinds.into_iter().zip(rows) {
        for (key, value) in rows {
            if let Some(id) = CopyId::of_row(key) {
                old.entry(id).or_default().add(kind, key, value);
            }
        }
    }
    for (key, value) in batches {
        let owner = key.text(0).split_once('@').map(|it| it.1);
        let batch = decode_batch(&value.bytes());
        let batch = batch.filter(|_| owner.is_none() || owner == first.owner.as_deref());
        for (name, entry) in batch.into_iter().flatten() {
            if let Some(copy) = old.get_mut(&CopyId::new(first.owner.as_deref(), &name)) {
                copy.work.outbox.push((key.text(2).into(), entry));
            }
        }
    }
    if old.values().any(|it| it.is_present) {
        changes.push(Write::Delete(span(VIEWS)));
    }
    for (id, copy) in old.into_iter().filter(|it| it.1.is_present) {
        let entries = copy.convert(changes.copy(&id), view.log.directory.stamps.repair);
        if !entries.head.has_large_records {
            changes.push(Write::Delete(Range::under(id.row(RECORDS))));
        }
        for (key, _) in entries
            .records
            .iter()
            .filter(|_| entries.head.has_large_records)
        {
            let key = id.row(RECORDS).with(Part::Text(key.clone()));
            changes.push(Write::Delete(Range::only(key)));
        }
        entries.add_to(changes.copy(&id));
    }
    let converted = [METADATA, ORIGINS, OUTBOX, REVISIONS, ERASED, INDEX].map(span);
    let pools = [
        sections("id", "", ";"),
        layout::section_range("worker-id", None),
    ];
    let rest = [Some(of_all(PACKS)), is_last.then(|| of_all(BATCHES))];
    for range in converted
        .into_iter()
        .chain(pools)
        .chain(rest.into_iter().flatten())
    {
        changes.push(Write::Delete(range));
    }
    changes.rewrite = Rewrite::Buckets;
    changes
}

impl OldCopy {
    fn add(&mut self, kind: &str, key: &Key, value: &Value) {
        let (last_part, bytes) = (|| Rc::from(key.text(2)), &*value.bytes());
        self.is_present |= ![RECORDS, VIEWS, INDEX].contains(&kind);
        match kind {
            METADATA => {
                let record = record::decode(bytes)
                    .ok()
                    .filter(|it| it.0 == Kind::Metadata);
                // A copy without metadata would not be listed. Any salt is safe, because the old replica IDs are not used again.
                self.head.metadata = Some(
                    record
                        .and_then(|it| decode_metadata(it.1))
                        .unwrap_or_default(),
                );
            }
            ORIGINS => self.head.origin = destination::decode(bytes),
            OUTBOX => {
                (self.work.outbox).extend(destination::decode(bytes).map(|it| (last_part(), it)));
            }
            REVISIONS => self.revision = bytes.to_vec(),
            INDEX => self.summaries.push((last_part(), bytes.to_vec())),
            VIEWS => self.view = Some(value.clone()),
            ERASED => self.work.has_erased = true,
            _ => self.records.push((last_part(), bytes.to_vec())),
        }
    }

    /// Adds the view and the summaries that are current to `changes`, and returns the copy's other entries.
    fn convert(self, changes: &mut CopyChanges, repair_stamp: u64) -> Entries {
        let (mut head, mut records, work) = (self.head, self.records, self.work);
        let loaded = loading::load(ReplicaId::new(0), &records, &VersionVector::new());
        head.version = loaded.map_or_default(|it| it.doc.version().clone());
        if let Some((acks, _)) = &mut head.metadata
            && work.outbox.is_empty()
            && self.revision == format!("={}", head.version.digest()).as_bytes()
        {
            acks.relay.merge(&head.version);
        }
        let count = records.len();
        records.retain(|it| it.1.len() <= SMALL_RECORD_BYTES_MAX);
        head.has_large_records = records.len() < count;
        let version = head.version.encode();
        if let Some(Value::Host(view)) = self.view {
            changes.set_row(VIEWS, view.convert_view(&self.revision, &version));
        }
        let numbers: Vec<_> = version.iter().map(u8::to_string).collect();
        let numbers = numbers.join(",");
        let start = [
            b"[1,\"",
            &*self.revision,
            b"\",[",
            numbers.as_bytes(),
            b"],",
        ]
        .concat();
        for (prefix, row) in self.summaries {
            if let Some(rest) = row.strip_prefix(&*start) {
                let of = (&head.version, repair_stamp);
                changes.set_summary(&prefix, of, &[b"[", rest].concat());
            }
        }
        Entries {
            head,
            records,
            work,
        }
    }
}

fn decode_batch(row: &[u8]) -> Option<Vec<(DocumentName, Destination)>> {
    let (Kind::Batch, payload) = record::decode(row).ok()? else {
        return None;
    };
    let (mut input, mut entries) = (Reader::new(payload), Vec::new());
    let entry = destination::decode(input.bytes().ok()?)?;
    while let Ok(name) = input.str() {
        entries.push((DocumentName::new(name).ok()?, entry.clone()));
    }
    Some(entries)
}
