//! Start-up recovery: rebuilds document metadata from the index and the log after it, or from the whole log.
//!
//! Invalid bytes after the last synced position of the newest segment are a torn write. They were never
//! acknowledged, so the log is truncated there. Invalid bytes elsewhere are corruption, and affect only the
//! documents that lose a record.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use driftwood_sync::{DocumentName, PurgeId};

use super::disk::Disk;
use super::frame::{Payload, Record};
use super::head::{Binding, Head, Purged};
use super::index::{Key, Meta, Table, checksum};
use super::segments::{
    ScanItem, Segment, Segments, file_name, read_all, scan, start_of, subtract_replaced,
};

/// A document's recovered metadata.
#[derive(Default)]
pub(super) struct RecoveredDocument {
    /// The document's name; `None` if every record that contains the name is lost.
    pub(super) name: Option<DocumentName>,
    pub(super) head: Head,
    /// The number of the newest record whose predecessor is missing.
    gap: u64,
    /// The checksum of the document's entry in the on-disk index, if it has one.
    pub(super) indexed: Option<u32>,
    pub(super) changed: bool,
}

impl RecoveredDocument {
    pub(super) fn is_damaged(&self) -> bool {
        self.gap > self.head.base + 1
    }
}

/// A value that has its own entry in the index.
#[allow(clippy::struct_field_names)]
pub(super) struct Indexed<T> {
    pub(super) it: T,
    /// The checksum of the value's entry in the on-disk index, if it has one.
    pub(super) indexed: Option<u32>,
    /// Whether the value's entry in the on-disk index is out of date.
    pub(super) changed: bool,
}

/// The result of recovery.
#[derive(Default)]
pub(super) struct Recovered {
    pub(super) documents: BTreeMap<u32, RecoveredDocument>,
    pub(super) owners: BTreeMap<(u32, u64), Indexed<Binding>>,
    pub(super) marks: BTreeMap<PurgeId, Indexed<Purged>>,
    /// Documents that were purged.
    pub(super) gone: BTreeSet<u32>,
    /// The index's metadata; `None` if the index is missing or invalid.
    pub(super) meta: Option<Meta>,
    pub(super) segments: Segments,
    /// The start of the segment to append to. `None` if a new segment is needed, as after a torn write.
    pub(super) active_segment: Option<u64>,
    pub(super) end: u64,
}

pub(super) fn recover(disk: &dyn Disk, table: &mut dyn Table) -> io::Result<Recovered> {
    let names = disk.names()?;
    let mut starts: Vec<u64> = names.iter().filter_map(|name| start_of(name)).collect();
    starts.sort_unstable();
    let mut found = from_index(table).unwrap_or_default();
    let upto = found.meta.as_ref().map_or(0, |meta| meta.upto);
    found
        .segments
        .retain(|start, _| starts.binary_search(start).is_ok());
    for (at, start) in starts.iter().enumerate() {
        let next = starts.get(at + 1).copied();
        if next.is_none_or(|next| next > upto) {
            found.segment(disk, *start, upto, next.is_none())?;
        } else if !found.segments.contains_key(start) {
            // Compaction deleted this segment, but it reappeared after a power loss.
            let bytes = disk.open(&file_name(*start))?.length()?;
            found.segments.insert(*start, Segment { bytes, live: 0 });
        }
    }
    let purged = found.marks.values();
    let purged = purged.flat_map(|mark| &mark.it.marked.documents);
    found.gone = purged.copied().collect();
    let gone = &found.gone;
    found
        .documents
        .retain(|document, _| !gone.contains(document));
    found
        .owners
        .retain(|(document, _), _| !gone.contains(document));
    // Never reuse a log position, even if the end of the log is lost.
    if found.end < upto {
        found.end = upto;
        found.active_segment = None;
    }
    Ok(found)
}

fn from_index(table: &mut dyn Table) -> Option<Recovered> {
    let mut entries = table.read()?;
    let mut found = Recovered::default();
    let mut meta = Meta::of(&mut entries)?;
    for (key, value) in &entries {
        let indexed = Some(checksum(key, value));
        match Key::read(key)? {
            Key::Head(document) => {
                let (name, head) = Head::read(value).ok()?;
                let document_found = RecoveredDocument {
                    name: Some(name),
                    head,
                    indexed,
                    ..RecoveredDocument::default()
                };
                found.documents.insert(document, document_found);
            }
            Key::Owner(document, replica) => {
                let owner = Indexed {
                    it: Binding::read(value).ok()?,
                    indexed,
                    changed: false,
                };
                found.owners.insert((document, replica), owner);
            }
            Key::Purge => {
                let it = Purged::read(value).ok()?;
                let (id, changed) = (it.marked.mark.id, false);
                let mark = Indexed {
                    it,
                    indexed,
                    changed,
                };
                found.marks.insert(id, mark);
            }
        }
    }
    found.segments = std::mem::take(&mut meta.segments);
    found.meta = Some(meta);
    Some(found)
}

impl Recovered {
    /// Replays the part of a segment that the index does not cover.
    fn segment(&mut self, disk: &dyn Disk, start: u64, upto: u64, newest: bool) -> io::Result<()> {
        let file = disk.open(&file_name(start))?;
        let bytes = read_all(&*file)?;
        // Skip the part that the index covers. That is safe because the part is durable, and `upto` is a record boundary.
        let known = upto.saturating_sub(start).min(bytes.len() as u64);
        let from = start + known;
        let bytes = &bytes[known as usize..];
        let safe = if newest {
            synced_length(from, bytes)
        } else {
            u64::MAX
        };
        let mut end = from;
        self.segments.entry(start).or_default();
        for step in scan(from, bytes) {
            match step {
                ScanItem::Record {
                    place,
                    length,
                    record,
                    ..
                } => {
                    end = place + length;
                    self.record(start, place, length, record);
                }
                ScanItem::Hole { place, length } if place < safe => {
                    tracing::error!(place, length, "part of the log is damaged");
                    end = place + length;
                }
                ScanItem::Hole { place, .. } => {
                    tracing::warn!(
                        bytes = start + known + bytes.len() as u64 - place,
                        "discarded an incomplete write at the end of the log"
                    );
                    file.truncate(place - start)?;
                    file.sync()?;
                    break;
                }
            }
        }
        self.segments.entry(start).or_default().bytes = end - start;
        self.end = from + bytes.len() as u64;
        let whole = end == self.end;
        self.active_segment = (newest && whole).then_some(start);
        Ok(())
    }

    fn record(&mut self, start: u64, place: u64, length: u64, record: Record) {
        self.segments.entry(start).or_default().live += length;
        let document = record.document;
        if let Payload::Purge(marked) = record.payload {
            let id = marked.mark.id;
            let indexed = self.marks.get(&id).and_then(|found| found.indexed);
            let mark = Indexed {
                it: Purged { marked, place },
                indexed,
                changed: true,
            };
            self.marks.insert(id, mark);
            return;
        }
        let found = self.documents.entry(document).or_default();
        match record.payload {
            Payload::Delta(delta) => {
                // Only a document's first delta record contains its name. If that record is gone, a later base
                // (snapshot) record can still supply the name.
                found.name = found.name.take().or(delta.name.clone());
                if delta.at <= found.head.last {
                    return;
                }
                if delta.at > found.head.last + 1 {
                    found.gap = delta.at;
                }
                found.changed = true;
                found.head.append(place, &delta);
            }
            Payload::Base(base) => {
                subtract_replaced(&mut self.segments, &base.replaced);
                if base.at >= found.head.base {
                    found.changed = true;
                    found.head.rebase(place, &base);
                    found.name = Some(base.name);
                }
            }
            Payload::Owner(owner) => {
                found.changed |= found.name.is_none();
                found.name = Some(owner.name);
                let binding = Binding {
                    principal: owner.principal.into(),
                    place,
                };
                let key = (document, owner.replica.get());
                let indexed = self.owners.get(&key).and_then(|found| found.indexed);
                let found = Indexed {
                    it: binding,
                    indexed,
                    changed: true,
                };
                self.owners.insert(key, found);
            }
            Payload::Purge(_) => unreachable!("purge records are handled earlier"),
        }
    }
}

/// The highest position up to which the log is known to have been fsynced, according to the records in `bytes`.
fn synced_length(start: u64, bytes: &[u8]) -> u64 {
    let synced = scan(start, bytes).map(|step| match step {
        ScanItem::Record { synced, .. } => synced,
        ScanItem::Hole { .. } => 0,
    });
    synced.max().unwrap_or(0)
}
