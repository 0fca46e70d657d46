//! The log store: restarts, a lost index, corruption and reclaiming disk space.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use driftwood_store::{LogStore, Store, StoreError, TAIL_RECORDS};
use driftwood_sync::ErrorCode;
use tempfile::TempDir;

use crate::store_contract::{append, replay};
use crate::store_folder::files;
use crate::support::{Author, copy_folder, name, noise};

fn open(path: &Path) -> LogStore {
    LogStore::open(path).expect("a store")
}

/// Returns the log's segment files, in order.
pub(crate) fn segments(path: &Path) -> Vec<PathBuf> {
    let log = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
    files(path).into_keys().filter(log).collect()
}

fn lose_index(path: &Path) {
    fs::remove_dir_all(path.join("index")).expect("removed");
}

/// Changes a byte of a file.
fn flip(path: &Path, at: usize, bits: u8) {
    let mut bytes = fs::read(path).expect("read");
    bytes[at] ^= bits;
    fs::write(path, bytes).expect("written");
}

/// Returns the offset of the first occurrence of `text` in a file.
pub(crate) fn find(path: &Path, text: &str) -> usize {
    let bytes = fs::read(path).expect("read");
    let mut windows = bytes.windows(text.len());
    let found = windows.position(|window| window == text.as_bytes());
    found.expect("it is there")
}

#[test]
fn documents_survive_a_restart_with_a_lost_or_damaged_index() {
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
    let damage: [fn(&Path); 5] = [
        |_| {},
        lose_index,
        |path| flip(&path.join("index/db"), 100, 0x10),
        |path| fs::write(path.join("index/db"), "").expect("written"),
        |path| fs::write(path.join("index/conf"), "nonsense").expect("written"),
    ];
    for (round, damage) in damage.into_iter().enumerate() {
        damage(folder.path());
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

/// The test zeroes the older records, so the load fails if it reads them.
#[test]
fn loading_recent_changes_does_not_read_older_records() {
    let folder = TempDir::new().expect("temporary folder");
    let store = open(folder.path());
    let (mut author, mut other) = (Author::new(1), Author::new(2));
    append(&store, "trip", &author.write("first "));
    append(&store, "trip", &other.write("beside "));
    store.flush().expect("flushed");
    let log = segments(folder.path()).remove(0);
    let older = fs::read(&log).expect("read").len();
    let seen = replay(&store, "trip").version().clone();
    let last: Vec<_> = (0..3).map(|_| author.write("last ")).collect();
    for delta in &last {
        append(&store, "trip", delta);
    }
    store.flush().expect("flushed");

    let mut bytes = fs::read(&log).expect("read");
    bytes[..older].fill(0);
    fs::write(&log, bytes).expect("written");
    let loaded = store.load_since(&name("trip"), &seen).expect("intact");
    let wanted: Vec<Arc<[u8]>> = last.iter().map(|delta| delta.encode().into()).collect();
    assert_eq!(loaded, wanted);
    let now = store.version(&name("trip")).expect("intact");
    let now = now.expect("it is there");
    let nothing = store.load_since(&name("trip"), &now).expect("intact");
    assert!(nothing.is_empty());
    store
        .load(&name("trip"))
        .expect_err("a full load reads the zeros");
}

#[test]
fn a_torn_last_record_is_dropped_and_appends_move_to_a_new_segment() {
    let folder = TempDir::new().expect("temporary folder");
    let mut author = Author::new(1);
    let store = open(folder.path());
    append(&store, "trip", &author.write("kept"));
    store.flush().expect("flushed");
    let kept = author.doc.canonical();
    let first = segments(folder.path()).remove(0);
    let safe = fs::read(&first).expect("read");
    append(&store, "trip", &author.write(&noise(0, 12_000)));
    store.flush().expect("flushed");
    let whole = fs::read(&first).expect("read");
    drop(store);
    for end in [safe.len() + 1, safe.len() + 20, whole.len() - 1] {
        let scratch = TempDir::new().expect("temporary folder");
        fs::copy(folder.path().join("FORMAT"), scratch.path().join("FORMAT")).expect("copied");
        let path = scratch.path().join(first.file_name().expect("a name"));
        fs::write(&path, &whole[..end]).expect("written");
        let store = open(scratch.path());
        assert_eq!(replay(&store, "trip").canonical(), kept);
        assert_eq!(fs::read(&path).expect("read"), safe);
        let mut other = Author::new(2);
        append(&store, "trip", &other.write("on"));
        drop(store);
        let store = open(scratch.path());
        let doc = replay(&store, "trip");
        assert!(doc.version().includes(other.doc.version()));
        assert_eq!(segments(scratch.path()).len(), 2);
    }
}

#[test]
fn any_damaged_byte_is_detected_and_affects_only_its_document() {
    let folder = TempDir::new().expect("temporary folder");
    let (mut damaged, mut whole) = (Author::new(1), Author::new(2));
    let store = open(folder.path());
    append(&store, "whole", &whole.write("first "));
    append(&store, "damaged", &damaged.write("first "));
    store.flush().expect("flushed");
    let log = segments(folder.path()).remove(0);
    let start = fs::read(&log).expect("read").len();
    append(&store, "damaged", &damaged.write("hurt "));
    store.flush().expect("flushed");
    let end = fs::read(&log).expect("read").len();
    append(&store, "damaged", &damaged.write("last "));
    append(&store, "whole", &whole.write("last "));
    store.flush().expect("flushed");
    // A later record proves to recovery that the earlier ones were flushed, so damage in them is not treated as a torn write.
    append(&store, "whole", &whole.write("more "));
    drop(store);
    for lost in [false, true] {
        for at in start..end {
            let scratch = TempDir::new().expect("temporary folder");
            copy_folder(folder.path(), scratch.path());
            let log = segments(scratch.path()).remove(0);
            flip(&log, at, 1 << (at % 8));
            if lost {
                lose_index(scratch.path());
            }
            let store = open(scratch.path());
            let error = store
                .load(&name("damaged"))
                .expect_err("damage is detected");
            assert_eq!(error.code(), Some(ErrorCode::StoreCorrupt), "{error}");
            assert!(!error.is_fatal());
            assert!(store.checkpoint(&name("damaged")).is_err());
            assert_eq!(replay(&store, "whole").canonical(), whole.doc.canonical());
            if at % 8 > 1 {
                continue;
            }
            // The damage is still reported after a restart. The document recovers once the byte is repaired.
            drop(store);
            let store = open(scratch.path());
            assert!(store.documents().expect("read")[0].damaged);
            let mut both = damaged.doc.clone();
            if at % 8 == 1 {
                let delta = Author::new(3).write("x");
                append(&store, "damaged", &delta);
                assert!(store.documents().expect("read")[0].healing);
                both.merge(&delta).expect("it has no dependencies");
            }
            drop(store);
            flip(&log, at, 1 << (at % 8));
            let store = open(scratch.path());
            assert_eq!(replay(&store, "damaged").canonical(), both.canonical());
            let stored = &store.documents().expect("read")[0];
            assert!(!stored.damaged && !stored.healing);
        }
    }
}

#[test]
fn a_damaged_byte_in_a_long_log_never_yields_wrong_data() {
    let folder = TempDir::new().expect("temporary folder");
    let store = open(folder.path());
    let mut authors = [Author::new(1), Author::new(2)];
    for number in 0..200 {
        for (author, document) in authors.iter_mut().zip(["one", "two"]) {
            append(&store, document, &author.write(&noise(number, 300)));
        }
        if number == 150 {
            store.checkpoint(&name("one")).expect("checkpointed");
        }
        store.flush().expect("flushed");
    }
    drop(store);
    let log = segments(folder.path()).remove(0);
    let length = fs::read(&log).expect("read").len();
    for step in 0..60 {
        let scratch = TempDir::new().expect("temporary folder");
        copy_folder(folder.path(), scratch.path());
        let log = segments(scratch.path()).remove(0);
        flip(&log, length * step / 60 + step % 7, 0x55);
        if step % 2 == 0 {
            lose_index(scratch.path());
        }
        let store = open(scratch.path());
        for (author, document) in authors.iter().zip(["one", "two"]) {
            match store.load(&name(document)) {
                Ok(_) => {
                    let doc = replay(&store, document);
                    assert!(doc.canonical() == author.doc.canonical(), "step {step}");
                }
                Err(StoreError::Corrupt { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }
}

#[test]
fn log_cleanup_reclaims_disk_space_and_keeps_live_records() {
    let folder = TempDir::new().expect("temporary folder");
    let store = open(folder.path());
    let mut still = Author::new(1);
    let mut author = Author::new(2);
    append(&store, "still", &still.write("written once"));
    let used = || -> usize {
        files(folder.path())
            .into_iter()
            .filter(|(path, _)| path.extension().is_some_and(|it| it == "log"))
            .map(|(_, bytes)| bytes.len())
            .sum()
    };
    for number in 0..60 {
        for at in 0..2 * TAIL_RECORDS as u32 {
            append(
                &store,
                "long",
                &author.write(&noise(number * 1000 + at, 400)),
            );
        }
        let length = author.doc.text("body").len();
        let mut edit = author.doc.edit(1_700_000_000_000);
        edit.text("body").delete(0..length).expect("in range");
        append(&store, "long", &edit.commit());
        store.checkpoint(&name("long")).expect("checkpointed");
        store.flush().expect("flushed");
        assert!(number < 20 || store.is_untidy() || used() < 2 << 20);
        store.tidy().expect("tidied");
    }
    assert!(used() < 2 << 20, "{} bytes", used());
    append(&store, "still", &still.write(" and once more"));
    drop(store);
    for _ in 0..2 {
        let store = open(folder.path());
        assert_eq!(replay(&store, "still").canonical(), still.doc.canonical());
        assert_eq!(replay(&store, "long").canonical(), author.doc.canonical());
        drop(store);
        lose_index(folder.path());
    }
}
