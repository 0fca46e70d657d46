//! The backup format, and copying between stores.
//!
//! A backup is the line `driftwood-backup N` followed by frames of `length (4) ‖ crc32 (4) ‖ body`, little endian.
//! The first byte of a body is its type:
//!
//! ```text
//! 0 delta       str document ‖ delta; grouped by document, in merge order
//! 3 attachment  str document ‖ SHA-256 (32) ‖ varint size; the content follows the frame
//! 6 history     a stored history, which names its document and follows that document's deltas
//! 4 owner       str document ‖ u64 replica ID ‖ str user
//! 2 purge       the purge record
//! 5 revocation  bytes subject ‖ varint value ‖ varint expiry in milliseconds
//! 1 end         varint documents ‖ varint deltas ‖ varint damaged documents
//!               from format 2 also: varint attachments ‖ varint damaged attachments
//!               from format 3 also: varint owners ‖ varint purge records ‖ varint revocations
//!               from format 4 also: varint histories ‖ varint damaged histories
//! ```
//!
//! Format 2 adds attachments, and format 3 owners and revocations. Format 4 adds histories, and is written only if there are any.
//! The relay ID is omitted: a backup can seed a second relay, and two relays with one ID would confirm each other's purges.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{bail, ensure, Context as _};
use driftwood_crdt::codec::{Reader as Fields, Writer as Body};
use driftwood_crdt::{Delta, Doc, ReplicaId};
use driftwood_store::{empty_document, Owner, Store, StoreError};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, RevocationEntry, Time};

use super::revocations::RevocationStore;
use super::{attachments, histories};
use crate::attachments::{Attachment, AttachmentStore, Sha256};
use crate::builds::Builds;
use crate::history::shelf::{Head, Shelf};
use crate::util::merge;

/// The first line of a backup file, for each of the format versions 1 to 4.
const MAGICS: [&[u8; 19]; 4] = [
    b"driftwood-backup 1\n",
    b"driftwood-backup 2\n",
    b"driftwood-backup 3\n",
    b"driftwood-backup 4\n",
];
const DELTA: u8 = 0;
const END: u8 = 1;
const MARK: u8 = 2;
const ATTACHMENT: u8 = 3;
const OWNER: u8 = 4;
const REVOCATION: u8 = 5;
const HISTORY: u8 = 6;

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
    revocations: RevocationStore<'_>,
    out: &mut dyn Write,
    stop: &AtomicBool,
) -> anyhow::Result<Summary> {
    let mut summary = Summary::default();
    let with_history: BTreeSet<PurgeId> = shelf.ids()?.into_iter().collect();
    let has_histories = !with_history.is_empty();
    out.write_all(MAGICS[if has_histories { 3 } else { 2 }])?;
    for stored in store.documents()? {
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
    summary.add_attachments(&verified);
    for file in verified.intact {
        ensure!(!stop.load(Ordering::Relaxed), "the relay is shutting down");
        let mut body = Body::new();
        body.byte(ATTACHMENT);
        body.str(file.document.as_str());
        body.raw(&file.sha256.0);
        body.varint(file.size);
        frame(out, &body.into_vec())?;
        attachments::export(files, &file, out)?;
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
    ] {
        body.varint(number);
    }
    if has_histories {
        body.varint(summary.histories);
        body.varint(summary.skipped_histories);
    }
    frame(out, &body.into_vec())?;
    out.flush()?;
    Ok(summary)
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
                attachments::import(&file, &mut input, files)?;
                summary.attachments += 1;
            }
            END => {
                let mut recorded = summary;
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
                    recorded == summary,
                    "the backup's contents do not match its recorded totals"
                );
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
/// checksums are checked.
pub(crate) fn verify(input: impl Read, decoded_max: u64) -> anyhow::Result<Summary> {
    let mut last = None;
    // The partly merged document, and its remaining budget of decoded bytes.
    let mut open: Option<(Doc, usize)> = None;
    let mut unmerged = 0;
    let summary = read(input, None, |part| {
        let Part::Delta(name, bytes) = part else {
            return Ok(());
        };
        if last.replace(name.clone()).as_ref() != Some(name) {
            let room = usize::try_from(decoded_max).unwrap_or(usize::MAX);
            open = Some((empty_document(), room));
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
    let mut purged = BTreeSet::new();
    let summary = read(input, Some(files), |part| {
        let (name, bytes) = match part {
            Part::Delta(name, bytes) => (name, bytes),
            Part::PurgeRecord(mark) => {
                purged.extend(mark.is_purged().then_some(mark.id));
                return Ok(store.mark(&mark)?);
            }
            Part::Owner(owner) => {
                return Ok(store.bind(&owner.document, owner.replica, &owner.principal)?)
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
mod tests {
    use super::*;
    use crate::builds::set_aside::{Place, SetAside};
    use driftwood_store::MemoryStore;

    fn store() -> MemoryStore {
        let store = MemoryStore::new();
        for name in ["trip", "work"] {
            let mut doc = Doc::new(ReplicaId::new(7));
            for at in 0..3 {
                let mut edit = doc.edit(1_000 + at);
                edit.text("body").insert(0, "some words ").expect("fits");
                let delta = edit.commit();
                let name = DocumentName::new(name).expect("a name");
                let appended = store.append(&name, &delta.encode(), delta.to());
                appended.expect("appended");
                store.bind(&name, doc.replica(), "ada").expect("bound");
            }
        }
        store
    }

    fn files(contents: &[&'static [u8]]) -> (tempfile::TempDir, AttachmentStore) {
        let folder = tempfile::tempdir().expect("temporary folder");
        let files = AttachmentStore::in_folder(folder.path()).expect("opened");
        for &(mut content) in contents {
            let file = Attachment {
                document: DocumentName::new("trip").expect("a name"),
                sha256: ring::digest::digest(&ring::digest::SHA256, content).into(),
                size: content.len() as u64,
            };
            attachments::import(&file, &mut content, Some(&files)).expect("stored");
        }
        (folder, files)
    }

    fn revoked(user: &str) -> RevocationEntry {
        RevocationEntry {
            subject: format!("{{\"user\":\"{user}\"}}").into(),
            value: 1_700_000_000,
            expires: Time::from_millis(u64::MAX),
        }
    }

    /// Returns a backup of `store`, with one revoked user in its data folder.
    fn backup(
        store: &dyn Store,
        (folder, files): &(tempfile::TempDir, AttachmentStore),
    ) -> Vec<u8> {
        let revocations = RevocationStore::Folder(folder.path());
        revocations.add(&[revoked("eve")]).expect("saved");
        let mut bytes = Vec::new();
        let builds = Builds::new(1 << 30, 1 << 20, SetAside::open(Place::Memory));
        write(
            (store, &builds),
            (files, &Shelf::in_memory()),
            revocations,
            &mut bytes,
            &AtomicBool::new(false),
        )
        .expect("written");
        bytes
    }

    #[test]
    fn backup_and_restore_round_trip_exactly() {
        let (store, other) = (store(), MemoryStore::new());
        let bytes = backup(&store, &files(&[b"", b"photo"]));
        assert!(bytes.starts_with(b"driftwood-backup 3\n"));
        let target = files(&[]);
        let revocations = RevocationStore::Folder(target.0.path());
        let whole = Summary {
            documents: 2,
            deltas: 6,
            attachments: 2,
            owners: 2,
            revocations: 1,
            ..Summary::default()
        };
        assert_eq!(verify(&bytes[..], u64::MAX).expect("whole"), whole);
        assert_eq!(
            restore(
                &bytes[..],
                &other,
                (&target.1, &Shelf::in_memory()),
                revocations
            )
            .expect("restored"),
            whole
        );
        assert_eq!(
            other.documents().expect("read"),
            store.documents().expect("read")
        );
        assert_eq!(other.owners().expect("read"), store.owners().expect("read"));
        assert_eq!(revocations.load().expect("read"), [revoked("eve")]);
        assert_eq!(backup(&other, &target), bytes);
    }

    #[test]
    fn restore_keeps_revocations_already_in_the_target_folder() {
        let bytes = backup(&store(), &files(&[]));
        let (folder, files) = files(&[]);
        let revocations = RevocationStore::Folder(folder.path());
        revocations.add(&[revoked("kim")]).expect("saved");
        restore(
            &bytes[..],
            &MemoryStore::new(),
            (&files, &Shelf::in_memory()),
            revocations,
        )
        .expect("restored");
        assert_eq!(
            revocations.load().expect("read"),
            [revoked("eve"), revoked("kim")]
        );
    }

    #[test]
    fn verify_reports_documents_over_the_size_limit_as_unmerged() {
        let bytes = backup(&store(), &files(&[]));
        let summary = verify(&bytes[..], 100).expect("intact");
        assert_eq!((summary.documents, summary.unmerged), (2, 2));
    }

    #[test]
    fn verify_detects_a_missing_frame() {
        let bytes = backup(&store(), &files(&[]));
        let mut rest = &bytes[MAGICS[2].len()..];
        while !rest.is_empty() {
            let start = bytes.len() - rest.len();
            body(&mut rest).expect("a frame");
            assert!(
                verify(&[&bytes[..start], rest].concat()[..], u64::MAX).is_err(),
                "frame at {start}"
            );
        }
    }

    #[test]
    fn verify_detects_every_truncation_and_flipped_byte() {
        let bytes = backup(&store(), &files(&[b"photo"]));
        for end in 0..bytes.len() {
            assert!(verify(&bytes[..end], u64::MAX).is_err(), "cut at {end}");
        }
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x20;
            assert!(verify(&damaged[..], u64::MAX).is_err(), "flipped at {at}");
        }
        let mut longer = bytes;
        longer.push(0);
        assert!(verify(&longer[..], u64::MAX).is_err());
    }
}
