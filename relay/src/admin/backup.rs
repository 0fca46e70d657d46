//! The backup format, and copying between stores.
//!
//! A backup is the line `driftwood-backup N` followed by frames of `length (4) ‖ crc32 (4) ‖ body`, little endian.
//! The first byte of a body is its type:
//!
//! ```text
//! 0 delta       str document ‖ delta; grouped by document, in merge order
//! 3 attachment  str document ‖ SHA-256 (32) ‖ varint size; the content follows the frame
//! 7 outcome     from format 5, after an attachment's content: 1, or 0 if the file was deleted meanwhile and the content is void
//! 6 history     a stored history, which names its document and follows that document's deltas
//! 4 owner       str document ‖ u64 replica ID ‖ str user
//! 2 purge       the purge record
//! 5 revocation  bytes subject ‖ varint value ‖ varint expiry in milliseconds
//! 1 end         varint documents ‖ varint deltas ‖ varint damaged documents
//!               from format 2 also: varint attachments ‖ varint damaged attachments
//!               from format 3 also: varint owners ‖ varint purge records ‖ varint revocations
//!               from format 4 also: varint histories ‖ varint damaged histories
//!               from format 5 also: varint Unix time of the start in milliseconds ‖ varint 1 if expiry was paused, else 0
//! ```
//!
//! Format 2 adds attachments, and format 3 owners and revocations. Format 4 adds histories, and format 5 the time and the pause.
//! Formats 6 and 7 have the same frames. From format 6 a delta can be sealed, and from format 7 it can have deletion markers.
//! The relay ID is omitted: a backup can seed a second relay, and two relays with one ID would confirm each other's purges.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail, ensure};
use driftwood_crdt::codec::{Reader as Fields, Writer as Body, sealed};
use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_store::{Owner, Store, StoreError, empty_document};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, RevocationEntry, Time};

use super::revocations::RevocationStore;
use super::{attachments, histories};
use crate::attachments::{Attachment, AttachmentStore, Sha256};
use crate::builds::{Builds, sealed_log};
use crate::history::shelf::{Head, Shelf};
use crate::util::merge;

/// The first line of a backup file, for each of the format versions 1 to 7. The last one is written.
const MAGICS: [&[u8; 19]; 7] = [
    b"driftwood-backup 1\n",
    b"driftwood-backup 2\n",
    b"driftwood-backup 3\n",
    b"driftwood-backup 4\n",
    b"driftwood-backup 5\n",
    b"driftwood-backup 6\n",
    b"driftwood-backup 7\n",
];

const DELTA: u8 = 0;
const END: u8 = 1;
const MARK: u8 = 2;
const ATTACHMENT: u8 = 3;
const OWNER: u8 = 4;
const REVOCATION: u8 = 5;
const HISTORY: u8 = 6;
const OUTCOME: u8 = 7;

/// A restore flushes the store each time it has written this many bytes.
const FLUSH_BYTES: usize = 16 << 20;

/// The totals of a backup, copy or verification.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) documents: u64,
    pub(crate) deltas: u64,
    /// The number of documents that were left out of the backup because they are damaged in the store.
    pub(crate) skipped: u64,
    /// Documents that were too large to merge, so that only their checksums were checked.
    pub(crate) unmerged: u64,
    pub(crate) attachments: u64,
    pub(crate) skipped_attachments: u64,
    pub(crate) histories: u64,
    pub(crate) skipped_histories: u64,
    pub(crate) owners: u64,
    pub(crate) purge_records: u64,
    pub(crate) revocations: u64,
    /// Whether the backup's format is too old to hold the owners of replica IDs and the access revocations.
    pub(crate) predates_revocations: bool,
    /// `None` for a backup before format 5.
    pub(crate) start: Option<Start>,
}

/// The relay's state when a backup began.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) time_ms: u64,
    pub(crate) is_expiry_paused: bool,
}

impl Summary {
    pub(crate) fn is_complete(&self) -> bool {
        self.skipped == 0 && self.skipped_attachments == 0 && self.skipped_histories == 0
    }

    pub(crate) fn add_attachments(&mut self, verified: &attachments::Verified) {
        self.attachments += verified.intact.len() as u64;
        self.skipped_attachments += verified.damaged.len() as u64;
    }
}

/// Writes a backup, holding one document in memory at a time. Each document is consistent in itself, and has every change
/// that its history has.
pub(crate) fn write(
    (store, builds): (&dyn Store, &Builds),
    (files, shelf): (&AttachmentStore, &Shelf),
    (revocations, start): (RevocationStore<'_>, Start),
    out: &mut dyn Write,
    stop: &AtomicBool,
) -> anyhow::Result<Summary> {
    let mut summary = Summary::default();
    let with_history: BTreeSet<PurgeId> = shelf.ids()?.into_iter().collect();
    let documents = store.documents()?;
    out.write_all(MAGICS[MAGICS.len() - 1])?;
    for stored in documents {
        ensure!(!stop.load(Ordering::Relaxed), "the relay is shutting down");
        // A history that is read after its document can be ahead of it.
        let id = with_history.get(&PurgeId::of(&stored.name));
        let history = id.map_or(Ok(None), |&id| histories::read(store, shelf, id))?;
        let deltas = match store.load(&stored.name) {
            Ok(deltas) => deltas,
            Err(StoreError::Corrupt { .. }) => {
                summary.skipped += 1;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        // A document that was opened and never written has nothing to keep.
        summary.documents += u64::from(!deltas.is_empty());
        for delta in deltas {
            summary.deltas += 1;
            let mut body = Body::new();
            body.byte(DELTA);
            body.str(stored.name.as_str());
            body.raw(&delta);
            frame(out, &body.into_vec())?;
        }
        let history = histories::without_erased(store, builds, history)?;
        match history {
            Some(Ok(bytes)) => {
                summary.histories += 1;
                frame(out, &[&[HISTORY], &*bytes].concat())?;
            }
            Some(Err(_)) => summary.skipped_histories += 1,
            None => {}
        }
    }
    // Attachments and replica owners are listed after the documents are read, so that the backup includes every
    // attachment and owner that those documents refer to.
    let verified = attachments::verify(store, files, stop)?;
    summary.skipped_attachments = verified.damaged.len() as u64;
    for file in verified.intact {
        ensure!(!stop.load(Ordering::Relaxed), "the relay is shutting down");
        let mut body = Body::new();
        body.byte(ATTACHMENT);
        body.str(file.document.as_str());
        body.raw(&file.sha256.0);
        body.varint(file.size);
        frame(out, &body.into_vec())?;
        let is_whole = attachments::export(files, &file, out)?;
        summary.attachments += u64::from(is_whole);
        frame(out, &[OUTCOME, is_whole.into()])?;
    }
    for owner in store.owners()? {
        summary.owners += 1;
        let mut body = Body::new();
        body.byte(OWNER);
        body.str(owner.document.as_str());
        body.u64_le(owner.replica.get());
        body.str(&owner.principal);
        frame(out, &body.into_vec())?;
    }
    for mark in store.marks()? {
        summary.purge_records += 1;
        let mut body = Body::new();
        body.byte(MARK);
        body.raw(&mark.encode());
        frame(out, &body.into_vec())?;
    }
    for entry in revocations.load()? {
        summary.revocations += 1;
        let mut body = Body::new();
        body.byte(REVOCATION);
        body.bytes(&entry.subject);
        body.varint(entry.value);
        body.varint(entry.expires.as_millis());
        frame(out, &body.into_vec())?;
    }
    write_end(out, &summary, start)?;
    Ok(summary)
}

fn write_end(out: &mut dyn Write, summary: &Summary, start: Start) -> std::io::Result<()> {
    let mut body = Body::new();
    body.byte(END);
    for number in [
        summary.documents,
        summary.deltas,
        summary.skipped,
        summary.attachments,
        summary.skipped_attachments,
        summary.owners,
        summary.purge_records,
        summary.revocations,
        summary.histories,
        summary.skipped_histories,
        start.time_ms,
        start.is_expiry_paused.into(),
    ] {
        body.varint(number);
    }
    frame(out, &body.into_vec())?;
    out.flush()
}

fn frame(out: &mut dyn Write, body: &[u8]) -> std::io::Result<()> {
    // The length is not checked against the protocol's delta size limit, because a document's full state may exceed it.
    let length = u32::try_from(body.len()).map_err(std::io::Error::other)?;
    out.write_all(&length.to_le_bytes())?;
    out.write_all(&crc32fast::hash(body).to_le_bytes())?;
    out.write_all(body)
}

/// One record of a backup.
pub(crate) enum Part<'a> {
    Delta(&'a DocumentName, &'a [u8]),
    PurgeRecord(PurgeRecord),
    Owner(Owner),
    Revocation(RevocationEntry),
    History(&'a [u8]),
    /// An attachment whose content has been read.
    Attachment(&'a Attachment),
}

/// Reads and checks a whole backup. Passes records to `each`, and stores attachments in `files` if that is given.
pub(crate) fn read(
    mut input: impl Read,
    files: Option<&AttachmentStore>,
    mut each: impl FnMut(Part<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<Summary> {
    let mut magic = [0; MAGICS[0].len()];
    let known = input
        .read_exact(&mut magic)
        .ok()
        .and_then(|()| MAGICS.iter().position(|it| **it == magic));
    let format = 1 + known.context("not a Driftwood backup, or written by a newer version")?;
    let mut summary = Summary {
        predates_revocations: format < 3,
        ..Summary::default()
    };
    let mut last = None;
    loop {
        let body = body(&mut input)?;
        let mut fields = Fields::new(&body);
        match fields.byte()? {
            DELTA => {
                let name = DocumentName::new(fields.str()?)?;
                summary.deltas += 1;
                summary.documents += u64::from(last.as_ref() != Some(&name));
                each(Part::Delta(&name, fields.raw(fields.remaining())?))?;
                last = Some(name);
            }
            MARK => {
                summary.purge_records += 1;
                let record = PurgeRecord::decode(fields.raw(fields.remaining())?)?;
                each(Part::PurgeRecord(record))?;
            }
            OWNER if format >= 3 => {
                summary.owners += 1;
                each(Part::Owner(Owner {
                    document: DocumentName::new(fields.str()?)?,
                    replica: ReplicaId::new(fields.u64_le()?),
                    principal: fields.str()?.into(),
                }))?;
            }
            REVOCATION if format >= 3 => {
                summary.revocations += 1;
                each(Part::Revocation(RevocationEntry {
                    subject: fields.bytes()?.to_vec(),
                    value: fields.varint()?,
                    expires: Time::from_millis(fields.varint()?),
                }))?;
            }
            HISTORY if format >= 4 => {
                summary.histories += 1;
                Head::decode(&body[1..])?;
                each(Part::History(&body[1..]))?;
            }
            ATTACHMENT if format >= 2 => {
                let file = Attachment {
                    document: DocumentName::new(fields.str()?)?,
                    sha256: Sha256(fields.raw(32)?.try_into()?),
                    size: fields.varint()?,
                };
                if read_attachment(&file, &mut input, files, format)? {
                    summary.attachments += 1;
                    each(Part::Attachment(&file))?;
                }
            }
            END => {
                read_end(&mut fields, format, &mut summary)?;
                ensure!(
                    input.read(&mut [0])? == 0,
                    "unexpected data after the end of the backup"
                );
                return Ok(summary);
            }
            _ => bail!("unknown record type; restore with a newer version of driftwood-relay"),
        }
    }
}

/// Checks the recorded totals, and completes `summary`.
fn read_end(fields: &mut Fields<'_>, format: usize, summary: &mut Summary) -> anyhow::Result<()> {
    let mut recorded = *summary;
    recorded.documents = fields.varint()?;
    recorded.deltas = fields.varint()?;
    summary.skipped = fields.varint()?;
    if format >= 2 {
        recorded.attachments = fields.varint()?;
        summary.skipped_attachments = fields.varint()?;
    }
    if format >= 3 {
        recorded.owners = fields.varint()?;
        recorded.purge_records = fields.varint()?;
        recorded.revocations = fields.varint()?;
    }
    if format >= 4 {
        recorded.histories = fields.varint()?;
        summary.skipped_histories = fields.varint()?;
        recorded.skipped_histories = summary.skipped_histories;
    }
    recorded.skipped = summary.skipped;
    recorded.skipped_attachments = summary.skipped_attachments;
    ensure!(
        recorded == *summary,
        "the backup's contents do not match its recorded totals"
    );
    if format >= 5 {
        summary.start = Some(Start {
            time_ms: fields.varint()?,
            is_expiry_paused: fields.varint()? != 0,
        });
    }
    Ok(())
}

/// Reads an attachment's content and its outcome. Returns `false` if the file was deleted while the backup was written.
fn read_attachment(
    file: &Attachment,
    input: &mut impl Read,
    files: Option<&AttachmentStore>,
    format: usize,
) -> anyhow::Result<bool> {
    let matches_hash = attachments::import(file, input, files)?;
    let is_whole = format < 5
        || match body(input)?[..] {
            [OUTCOME, is_whole] => is_whole != 0,
            _ => bail!(
                "the backup is damaged: attachment {} has no outcome",
                file.sha256
            ),
        };
    ensure!(
        matches_hash || !is_whole,
        "the backup is damaged: attachment {} does not match its hash",
        file.sha256
    );
    Ok(is_whole)
}

fn body(input: &mut impl Read) -> anyhow::Result<Vec<u8>> {
    let mut head = [0; 8];
    input
        .read_exact(&mut head)
        .context("the backup is truncated")?;
    let [a, b, c, d, crc @ ..] = head;
    let length = u32::from_le_bytes([a, b, c, d]);
    let mut body = Vec::new();
    // The buffer grows with the bytes read, because the declared length is not trusted.
    let read = input.take(u64::from(length)).read_to_end(&mut body)?;
    ensure!(read == length as usize, "the backup is truncated");
    ensure!(
        crc32fast::hash(&body) == u32::from_le_bytes(crc),
        "the backup is damaged: a checksum does not match"
    );
    Ok(body)
}

/// Checks that every document in a backup can be merged. Above a decoded size of `decoded_max`, only a document's
/// checksums are checked. Of an encrypted document, the headers are checked.
pub(crate) fn verify(input: impl Read, decoded_max: u64) -> anyhow::Result<Summary> {
    verify_with(input, decoded_max, |_| {})
}

/// Like [`verify`], and shows each record to `observe`.
pub(crate) fn verify_with(
    input: impl Read,
    decoded_max: u64,
    mut observe: impl FnMut(&Part<'_>),
) -> anyhow::Result<Summary> {
    let mut last = None;
    // The partly merged document, and its remaining budget of decoded bytes.
    let mut open: Option<(Doc, usize)> = None;
    // The document's version, which replaces `open` from its first sealed record on.
    let mut headers: Option<VersionVector> = None;
    let mut unmerged = 0;
    let summary = read(input, None, |part| {
        observe(&part);
        let Part::Delta(name, bytes) = part else {
            return Ok(());
        };
        if last.replace(name.clone()).as_ref() != Some(name) {
            let room = usize::try_from(decoded_max).unwrap_or(usize::MAX);
            open = Some((empty_document(), room));
            headers = None;
        }
        if let Some((doc, _)) = open.take_if(|_| sealed::is_sealed(bytes)) {
            headers = Some(doc.version().clone());
        }
        if let Some(version) = &mut headers {
            return sealed_log::follow(version, bytes).with_context(|| format!("`{name}`"));
        }
        let Some((doc, room)) = &mut open else {
            return Ok(());
        };
        // A delta that fails to decode counts as size 0 here. The merge below reports the error.
        let size = Delta::decode_within(bytes, *room).map(|it| it.map(|(_, size)| size));
        let Some(size) = size.unwrap_or(Some(0)) else {
            open = None;
            unmerged += 1;
            return Ok(());
        };
        *room = room.saturating_sub(size);
        merge(doc, bytes).with_context(|| format!("`{name}`"))
    })?;
    Ok(Summary {
        unmerged,
        ..summary
    })
}

/// Restores a backup into an empty store, and returns when it is durable.
pub(crate) fn restore(
    input: impl Read,
    store: &dyn Store,
    (files, shelf): (&AttachmentStore, &Shelf),
    revocations: RevocationStore<'_>,
) -> anyhow::Result<Summary> {
    let mut unflushed = 0;
    let mut revoked = Vec::new();
    // A purge that the target knows of is newer than the backup's record.
    let marks = store.marks()?.into_iter().filter(PurgeRecord::is_purged);
    let mut purged: BTreeSet<_> = marks.map(|it| it.id).collect();
    let summary = read(input, Some(files), |part| {
        let (name, bytes) = match part {
            Part::Delta(name, bytes) => (name, bytes),
            Part::PurgeRecord(mark) if purged.contains(&mark.id) => return Ok(()),
            Part::Attachment(_) => return Ok(()),
            Part::PurgeRecord(mark) => {
                purged.extend(mark.is_purged().then_some(mark.id));
                return Ok(store.mark(&mark)?);
            }
            Part::Owner(owner) => {
                return Ok(store.bind(&owner.document, owner.replica, &owner.principal)?);
            }
            Part::History(bytes) => return histories::import(store, shelf, bytes),
            Part::Revocation(entry) => {
                revoked.push(entry);
                return Ok(());
            }
        };
        store.append(name, bytes, &Delta::span(bytes)?.1)?;
        unflushed += bytes.len();
        if unflushed > FLUSH_BYTES {
            unflushed = 0;
            store.flush()?;
        }
        Ok(())
    })?;
    revocations.add(&revoked)?;
    // A document may have been purged while the backup was written.
    remove_purged(store, &purged)?;
    for id in purged {
        files.remove_document(id)?;
        shelf.remove(id)?;
    }
    store.flush()?;
    Ok(summary)
}

/// Deletes the purged documents from the store.
fn remove_purged(store: &dyn Store, purged: &BTreeSet<PurgeId>) -> anyhow::Result<()> {
    if !purged.is_empty() {
        store.purge(purged)?;
        store.flush()?;
        store.scrub()?;
    }
    Ok(())
}

/// Copies a store into an empty one, and returns when the copy is durable. Calls `damaged` for
/// documents that are left out.
pub(crate) fn copy(
    old: &dyn Store,
    new: &dyn Store,
    mut damaged: impl FnMut(&DocumentName, &str) -> anyhow::Result<()>,
) -> anyhow::Result<Summary> {
    let mut summary = Summary::default();
    let mut unflushed = 0;
    let mut purged = BTreeSet::new();
    for mark in old.marks()? {
        purged.extend(mark.is_purged().then_some(mark.id));
        new.mark(&mark)?;
        summary.purge_records += 1;
    }
    let all = old.documents()?.into_iter();
    for stored in all.filter(|stored| !purged.contains(&PurgeId::of(&stored.name))) {
        let deltas = match old.load(&stored.name) {
            Ok(deltas) => deltas,
            Err(error @ StoreError::Corrupt { .. }) => {
                summary.skipped += 1;
                damaged(&stored.name, &error.to_string())?;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        summary.documents += u64::from(!deltas.is_empty());
        for bytes in deltas {
            summary.deltas += 1;
            new.append(&stored.name, &bytes, &Delta::span(&bytes)?.1)?;
            unflushed += bytes.len();
        }
        if unflushed > FLUSH_BYTES {
            unflushed = 0;
            new.flush()?;
        }
    }
    let owners = old.owners()?.into_iter();
    for owner in owners.filter(|owner| !purged.contains(&PurgeId::of(&owner.document))) {
        new.bind(&owner.document, owner.replica, &owner.principal)?;
        summary.owners += 1;
    }
    new.flush()?;
    Ok(summary)
}

#[cfg(test)]
mod tests;
