//! The legacy sled store, which is still read for migration: restarts and corruption.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Instant;

use driftwood_relay::store::{SledStore, Store, StoreError, TAIL_RECORDS};
use driftwood_sync::ErrorCode;
use tempfile::TempDir;

use crate::store_contract::{append, replay};
use crate::support::{copy_folder, name, noise, Author, PATIENCE};

fn open(path: &Path) -> SledStore {
    SledStore::open(path).expect("a store")
}

/// Opens the sled database directly, to corrupt it. Retries, because a background thread of the closed instance may
/// briefly keep the lock.
pub(crate) fn engine(path: &Path) -> sled::Db {
    let started = Instant::now();
    loop {
        match sled::open(path.join("log")) {
            Ok(engine) => return engine,
            Err(error) => assert!(started.elapsed() < PATIENCE, "{error}"),
        }
        std::thread::yield_now();
    }
}

fn first_number() -> [u8; 4] {
    1u32.to_be_bytes()
}

#[test]
fn documents_survive_a_restart_even_if_their_metadata_is_lost() {
    let folder = TempDir::new().expect("temporary folder");
    let mut author = Author::new(1);
    let store = open(folder.path());
    for at in 0..500 {
        append(&store, "trip", &author.write("word "));
        if at % 200 == 199 {
            store.checkpoint(&name("trip")).expect("checkpointed");
        }
    }
    let records = store.load(&name("trip")).expect("loaded").len();
    drop(store);
    for (round, lose_heads) in [false, true, false].into_iter().enumerate() {
        if lose_heads {
            let engine = engine(folder.path());
            engine
                .open_tree("heads")
                .expect("opened")
                .clear()
                .expect("cleared");
        }
        let store = open(folder.path());
        let stored = &store.documents().expect("read")[0];
        assert_eq!(
            (&stored.version, stored.damaged),
            (author.doc.version(), false)
        );
        let loaded = store.load(&name("trip")).expect("loaded").len();
        assert_eq!(loaded, records + round);
        assert_eq!(replay(&store, "trip").canonical(), author.doc.canonical());
        append(&store, "trip", &author.write("on "));
        assert_eq!(replay(&store, "trip").canonical(), author.doc.canonical());
    }
}

#[test]
fn a_crash_at_any_step_of_a_checkpoint_preserves_the_document() {
    // A checkpoint first writes its chunks one by one, then deletes the old records one by one. So every state that a crash can
    // leave can be built from two databases: one before the checkpoint and one after it.
    let build = |checkpoint: bool| {
        let folder = TempDir::new().expect("temporary folder");
        let mut author = Author::new(1);
        let store = open(folder.path());
        for number in 0..TAIL_RECORDS as u32 + 20 {
            append(&store, "trip", &author.write(&noise(number, 5_400)));
        }
        if checkpoint {
            store.checkpoint(&name("trip")).expect("checkpointed");
        }
        drop(store);
        (folder, author)
    };
    let keys = |folder: &TempDir| -> BTreeMap<Vec<u8>, Vec<u8>> {
        let tree = engine(folder.path()).open_tree("log").expect("opened");
        tree.iter()
            .map(|pair| pair.expect("read"))
            .map(|(k, v)| (k.to_vec(), v.to_vec()))
            .collect()
    };
    let (before, author) = build(false);
    let (after, _) = build(true);
    let (old, new) = (keys(&before), keys(&after));
    let added: Vec<_> = new
        .iter()
        .filter(|(key, _)| !old.contains_key(*key))
        .collect();
    assert!(added.len() > 10, "{} keys", added.len());

    // Simulate a crash after each chunk of the checkpoint. The document's metadata still points to the old log.
    for upto in 0..=added.len() {
        let engine = engine(before.path());
        let log = engine.open_tree("log").expect("opened");
        for (key, value) in &added[..upto] {
            log.insert(key.as_slice(), value.as_slice())
                .expect("written");
        }
        drop((log, engine));
        let store = open(before.path());
        assert_eq!(
            replay(&store, "trip").canonical(),
            author.doc.canonical(),
            "{upto} added"
        );
    }
    // The next checkpoint gives the same result as an uninterrupted one.
    let store = open(before.path());
    store.checkpoint(&name("trip")).expect("checkpointed");
    assert_eq!(replay(&store, "trip").canonical(), author.doc.canonical());
    drop(store);
    assert!(keys(&before) == new);

    // Simulate crashes after the document's metadata points to the checkpoint. Any of the old records may still exist.
    let replaced: Vec<_> = old
        .iter()
        .filter(|(key, _)| !new.contains_key(*key))
        .collect();
    for kept in [0, 1, replaced.len() / 2, replaced.len()] {
        let engine = engine(after.path());
        let log = engine.open_tree("log").expect("opened");
        for (key, value) in &replaced[replaced.len() - kept..] {
            log.insert(key.as_slice(), value.as_slice())
                .expect("written");
        }
        drop((log, engine));
        for lose_heads in [false, true] {
            if lose_heads {
                let engine = self::engine(after.path());
                engine
                    .open_tree("heads")
                    .expect("opened")
                    .clear()
                    .expect("cleared");
            }
            let store = open(after.path());
            assert_eq!(
                replay(&store, "trip").canonical(),
                author.doc.canonical(),
                "{kept} kept"
            );
        }
    }
}

#[test]
fn a_torn_record_is_dropped_if_last_and_reported_as_corrupt_otherwise() {
    let folder = TempDir::new().expect("temporary folder");
    let mut author = Author::new(1);
    let store = open(folder.path());
    append(&store, "trip", &author.write("kept"));
    let kept = author.doc.canonical();
    append(&store, "trip", &author.write(&noise(0, 12_000)));
    drop(store);
    let remove_last_chunk = || {
        let engine = engine(folder.path());
        engine
            .open_tree("heads")
            .expect("opened")
            .clear()
            .expect("cleared");
        let log = engine.open_tree("log").expect("opened");
        let (key, _) = log.last().expect("read").expect("some");
        log.remove(key).expect("removed");
    };
    remove_last_chunk();
    let store = open(folder.path());
    assert_eq!(replay(&store, "trip").canonical(), kept);
    // The next append reuses the position of the dropped record.
    let mut other = Author::new(2);
    append(&store, "trip", &other.write(&noise(1, 15_000)));
    drop(store);
    let store = open(folder.path());
    assert!(replay(&store, "trip")
        .version()
        .includes(other.doc.version()));
    drop(store);

    let engine = engine(folder.path());
    let log = engine.open_tree("log").expect("opened");
    let keys: Vec<_> = log.iter().keys().map(|key| key.expect("read")).collect();
    log.remove(&keys[keys.len() - 2]).expect("removed");
    drop((log, engine));
    let store = open(folder.path());
    assert!(matches!(
        store.load(&name("trip")),
        Err(StoreError::Corrupt { .. })
    ));
}

#[test]
fn any_damaged_record_is_detected_and_affects_only_its_document() {
    let folder = TempDir::new().expect("temporary folder");
    let (mut damaged, mut whole) = (Author::new(1), Author::new(2));
    let store = open(folder.path());
    for _ in 0..6 {
        append(&store, "damaged", &damaged.write("abc"));
        append(&store, "whole", &whole.write("def"));
    }
    drop(store);
    for lose_heads in [false, true] {
        for record in 0..6 {
            let change = |bit: u8| {
                let engine = engine(folder.path());
                if lose_heads {
                    engine
                        .open_tree("heads")
                        .expect("opened")
                        .clear()
                        .expect("cleared");
                }
                let log = engine.open_tree("log").expect("opened");
                let pair = log.scan_prefix(first_number()).nth(record).expect("some");
                let (key, value) = pair.expect("read");
                let mut value = value.to_vec();
                let middle = value.len() / 2;
                value[middle] ^= bit;
                log.insert(key, value).expect("written");
            };
            change(4);
            let store = open(folder.path());
            let error = store
                .load(&name("damaged"))
                .expect_err("damage is detected");
            assert_eq!(error.code(), Some(ErrorCode::StoreCorrupt), "{error}");
            assert!(!error.is_fatal());
            let mut copy = Author::new(3);
            let delta = copy.write("x");
            let refused = store.append(&name("damaged"), &delta.encode(), delta.to());
            assert!(matches!(refused, Err(StoreError::Corrupt { .. })));
            assert!(store.checkpoint(&name("damaged")).is_err());
            assert!(store.documents().expect("read")[0].damaged);
            assert_eq!(replay(&store, "whole").canonical(), whole.doc.canonical());
            drop(store);
            change(4);
        }
    }
    let store = open(folder.path());
    assert_eq!(
        replay(&store, "damaged").canonical(),
        damaged.doc.canonical()
    );
}

#[test]
fn opening_a_damaged_database_returns_a_clear_error() {
    let folder = TempDir::new().expect("temporary folder");
    let store = open(folder.path());
    let mut author = Author::new(1);
    append(&store, "trip", &author.write("x"));
    store.flush().expect("flushed");
    drop(store);
    let path = folder.path().join("log").join("db");
    let mut database = fs::read(&path).expect("read");
    database[100] ^= 1;
    fs::write(&path, database).expect("written");
    let error = SledStore::open(folder.path()).err().expect("refused");
    assert!(matches!(error, StoreError::Damaged { .. }), "{error:?}");
    assert!(
        error.to_string().contains("move the folder away"),
        "{error}"
    );
}

#[test]
fn large_records_are_not_stored_in_sled_blob_files() {
    let folder = TempDir::new().expect("temporary folder");
    let store = open(folder.path());
    let mut author = Author::new(1);
    for number in 0..8 {
        append(&store, "trip", &author.write(&noise(number, 900 << 10)));
        store.flush().expect("flushed");
    }
    store.checkpoint(&name("trip")).expect("checkpointed");
    drop(store);
    let blobs = fs::read_dir(folder.path().join("log").join("blobs"))
        .expect("a folder")
        .count();
    assert_eq!(blobs, 0, "sled does not sync them");
}

#[test]
fn no_damaged_byte_of_the_database_goes_unnoticed() {
    for (records, words) in [(60, 2), (400, 300)] {
        let folder = TempDir::new().expect("temporary folder");
        let store = open(folder.path());
        let mut authors = [Author::new(1), Author::new(2)];
        for number in 0..records as u32 {
            for (author, document) in authors.iter_mut().zip(["one", "two"]) {
                append(&store, document, &author.write(&noise(number, 5 * words)));
            }
            store.flush().expect("flushed");
        }
        drop(store);
        let database = fs::read(folder.path().join("log").join("db")).expect("read");
        let used = database
            .iter()
            .rposition(|byte| *byte != 0)
            .expect("not empty");
        for step in 0..20 {
            let scratch = TempDir::new().expect("temporary folder");
            copy_folder(folder.path(), scratch.path());
            let mut damaged = database.clone();
            damaged[used * step / 20] ^= 0x55;
            fs::write(scratch.path().join("log").join("db"), damaged).expect("written");
            let store = match SledStore::open(scratch.path()) {
                Ok(store) => store,
                Err(StoreError::Damaged { .. }) => continue,
                Err(error) => panic!("{error}"),
            };
            for (author, document) in authors.iter().zip(["one", "two"]) {
                match store.load(&name(document)) {
                    Ok(deltas) => {
                        assert_eq!(deltas.len(), records, "at step {step}");
                        let version = store.version(&name(document)).expect("read");
                        assert_eq!(version.as_ref(), Some(author.doc.version()));
                    }
                    Err(StoreError::Corrupt { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }
}
