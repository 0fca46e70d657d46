//! Tests of the backup format.

use super::*;
use crate::builds::set_aside::{Place, SetAside};
use driftwood_store::MemoryStore;

const START: Start = Start {
    time_ms: 1_700_000_000_000,
    is_expiry_paused: true,
};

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

fn files(contents: &[&[u8]]) -> (tempfile::TempDir, AttachmentStore) {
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
fn backup(store: &dyn Store, (folder, files): &(tempfile::TempDir, AttachmentStore)) -> Vec<u8> {
    let revocations = RevocationStore::Folder(folder.path());
    revocations.add(&[revoked("eve")]).expect("saved");
    let mut bytes = Vec::new();
    let builds = Builds::new(1 << 30, 1 << 20, SetAside::open(Place::Memory));
    write(
        (store, &builds),
        (files, &Shelf::in_memory()),
        (revocations, START),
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
    assert!(bytes.starts_with(b"driftwood-backup 7\n"));
    let target = files(&[]);
    let revocations = RevocationStore::Folder(target.0.path());
    let whole = Summary {
        documents: 2,
        deltas: 6,
        attachments: 2,
        owners: 2,
        revocations: 1,
        start: Some(START),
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

/// A backup file that deletes all attachments once it has `limit` bytes.
struct Deleting<'a> {
    bytes: Vec<u8>,
    limit: usize,
    files: &'a AttachmentStore,
}

impl Write for Deleting<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        if self.bytes.len() >= self.limit {
            let trip = DocumentName::new("trip").expect("a name");
            self.files.remove_document(PurgeId::of(&trip))?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_file_that_is_deleted_during_a_backup_is_left_out() -> anyhow::Result<()> {
    let film = vec![7; 1_200_000];
    let builds = Builds::new(1 << 30, 1 << 20, SetAside::open(Place::Memory));
    // The first limit is reached before the content of the first file, and the second within that of the large one.
    for (contents, limit) in [
        ([&b"photo"[..], b"sketch"], 0),
        ([&film[..], &film[1..]], 300_000),
    ] {
        let (folder, source) = files(&contents);
        let whole = backup(&store(), &files(&contents));
        let first_frame = whole.windows(6).position(|it| it == b"\x03\x04trip");
        let limit = first_frame.expect("an attachment") + limit;
        let mut out = Deleting {
            bytes: Vec::new(),
            limit,
            files: &source,
        };
        let revocations = RevocationStore::Folder(folder.path());
        let (shelf, stop) = (Shelf::in_memory(), AtomicBool::new(false));
        write(
            (&store(), &builds),
            (&source, &shelf),
            (revocations, START),
            &mut out,
            &stop,
        )?;

        let (_folder, target) = files(&[]);
        let summary = restore(
            &out.bytes[..],
            &MemoryStore::new(),
            (&target, &shelf),
            revocations,
        )?;
        assert_eq!(verify(&out.bytes[..], u64::MAX)?, summary);
        assert!(summary.is_complete());
        assert_eq!((summary.documents, summary.attachments), (2, 0));
        let inventory = crate::attachments::block_on(target.inventory())?;
        assert!(inventory.files.is_empty() && inventory.orphans.is_empty());
    }
    Ok(())
}
