//! How every on-disk store treats its folder: foreign files, newer formats, locking and a full disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use driftwood_store::{Kind, StoreError, StoreOptions, open, open_to_read};
use driftwood_sync::{ErrorCode, expiry};
use tempfile::TempDir;

use crate::store_contract::{ON_DISK, append, replay};
use crate::support::{Author, name};

/// Every file below a folder with its content.
pub(crate) fn files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(path).expect("a folder") {
        let path = entry.expect("read").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            let content = fs::read(&path).expect("read");
            found.insert(path, content);
        }
    }
    found
}

#[test]
fn a_folder_with_a_newer_store_format_is_refused_and_left_unchanged() {
    for (kind, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        drop(open(folder.path(), &StoreOptions::default()).expect("a store"));
        fs::write(folder.path().join("FORMAT"), "driftwood-store 10\n").expect("written");
        let before = files(folder.path());
        let error = open(folder.path(), &StoreOptions::default());
        let error = error.err().expect("refused");
        assert_eq!(error.code(), Some(ErrorCode::FormatTooNew), "{kind}");
        assert!(error.to_string().contains("format 10"), "{error}");
        assert_eq!(files(folder.path()), before);
    }
}

#[test]
fn an_old_store_format_is_upgraded_when_a_writer_opens_it() {
    for (kind, current) in [(Kind::Log, 8), (Kind::Redb, 9)] {
        let folder = TempDir::new().expect("temporary folder");
        let (path, mark) = (folder.path(), folder.path().join("FORMAT"));
        let line = |format: u8| format!("driftwood-store {format}\n");
        let store = open(path, Some(kind)).expect("a store");
        append(&*store, "trip", &Author::new(1).write("x"));
        store.flush().expect("flushed");
        let log = store.load(&name("trip")).expect("loaded");
        drop(store);
        for old in [current - 6, current - 4, current - 2] {
            fs::write(&mark, line(old)).expect("written");
            for (open, format) in [(open_to_read as fn(_, _) -> _, old), (open, current)] {
                let store = open(path, None).expect("a store");
                assert_eq!(fs::read_to_string(&mark).expect("read"), line(format));
                assert_eq!(store.load(&name("trip")).expect("loaded"), log);
            }
        }
    }
}

#[test]
fn a_folder_of_format_1_is_refused_with_the_release_that_converts_it() {
    let folder = TempDir::new().expect("temporary folder");
    fs::write(folder.path().join("FORMAT"), "driftwood-store 1\n").expect("written");
    let before = files(folder.path());
    let error = open(folder.path(), None).err().expect("refused");
    let remedy = "version 0.1.4: `driftwood-relay migrate --from";
    assert!(error.to_string().contains(remedy), "{error}");
    assert_eq!(files(folder.path()), before);
}

#[test]
fn a_folder_with_foreign_files_is_refused_and_unchanged() {
    for (_, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        fs::write(folder.path().join("holiday.jpg"), "not ours").expect("written");
        let before = files(folder.path());
        let opened = open(folder.path(), &StoreOptions::default());
        assert!(matches!(opened, Err(StoreError::Foreign { .. })));
        assert_eq!(files(folder.path()), before);
    }
}

#[cfg(unix)]
#[test]
fn a_new_folder_is_owner_only_and_an_existing_one_keeps_its_mode() {
    use std::os::unix::fs::PermissionsExt as _;
    for (kind, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        let there = folder.path().join("there");
        fs::create_dir(&there).expect("made");
        fs::set_permissions(&there, fs::Permissions::from_mode(0o750)).expect("set");
        for (path, wanted) in [(there, 0o750), (folder.path().join("new"), 0o700)] {
            drop(open(&path, &StoreOptions::default()).expect("a store"));
            let mode = fs::metadata(&path).expect("there").permissions().mode();
            assert_eq!(mode & 0o777, wanted, "{kind}");
        }
    }
}

#[test]
fn flush_fails_after_the_folder_is_deleted_and_reopening_starts_empty() {
    for (kind, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        let path = folder.path().join("data");
        let mut author = Author::new(1);
        let store = open(&path, &StoreOptions::default()).expect("a store");
        append(&*store, "trip", &author.write("kept"));
        store.flush().expect("the folder exists");
        fs::remove_dir_all(&path).expect("deleted");
        // The store must also detect the deletion if a new store has been created at the same path.
        let another = kind == "log";
        if another {
            drop(open(&path, &StoreOptions::default()).expect("a store"));
        }
        append(&*store, "trip", &author.write("lost"));
        let error = store.flush().expect_err("the folder is deleted");
        assert!(matches!(error, StoreError::Gone { .. }) && error.is_fatal());
        assert!(error.to_string().contains("was deleted"), "{error}");
        drop(store);
        assert_eq!(path.exists(), another, "{kind}");
        let store = open(&path, &StoreOptions::default()).expect("a new store");
        assert!(store.documents().expect("read").is_empty());
    }
}

#[test]
fn a_leftover_index_without_a_log_opens_as_an_empty_store() {
    let folder = TempDir::new().expect("temporary folder");
    let store = open(folder.path(), None).expect("a store");
    append(&*store, "trip", &Author::new(1).write("lost"));
    drop(store);
    for entry in fs::read_dir(folder.path()).expect("a folder") {
        let path = entry.expect("read").path();
        if path.is_file() {
            fs::remove_file(path).expect("deleted");
        }
    }
    assert!(folder.path().join("index").exists());
    let store = open(folder.path(), None).expect("a store");
    assert!(store.documents().expect("read").is_empty());

    // A subfolder named `index` that holds no sled database may belong to another program, so the store does not open.
    let folder = TempDir::new().expect("temporary folder");
    fs::create_dir(folder.path().join("index")).expect("made");
    let opened = open(folder.path(), None);
    assert!(matches!(opened, Err(StoreError::Foreign { .. })));
}

#[test]
fn a_folder_of_another_backend_is_refused_with_a_migration_hint() {
    for (kind, make) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        drop(make(folder.path(), &StoreOptions::default()).expect("a store"));
        for (other, open) in ON_DISK {
            let opened = open(folder.path(), &StoreOptions::default());
            assert_eq!(opened.is_ok(), kind == other);
            if let Err(error) = opened {
                assert!(
                    error.to_string().contains("driftwood-relay migrate"),
                    "{error}"
                );
            }
        }
        // Without an explicit kind, `open` detects the backend.
        assert!(open(folder.path(), None).is_ok());
    }
    let folder = TempDir::new().expect("temporary folder");
    drop(open(folder.path(), None).expect("a store"));
    assert!(open(folder.path(), Some(Kind::Log)).is_ok(), "the default");
}

#[test]
fn a_folder_is_locked_until_its_store_is_dropped() {
    for (kind, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        let options = StoreOptions {
            lock_wait: Duration::from_millis(60),
            ..StoreOptions::default()
        };
        let first = open(folder.path(), &options).expect("a store");
        let second = open(folder.path(), &options);
        assert!(matches!(second, Err(StoreError::InUse { .. })), "{kind}");
        drop(first);
        drop(open(folder.path(), &StoreOptions::default()).expect("free again"));
    }
}

#[test]
fn a_full_disk_refuses_appends_but_allows_reads() {
    for (kind, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        let mut author = Author::new(1);
        let store = open(folder.path(), &StoreOptions::default()).expect("a store");
        append(&*store, "trip", &author.write("kept"));
        drop(store);
        let options = StoreOptions {
            free_bytes_min: u64::MAX,
            ..StoreOptions::default()
        };
        let store = open(folder.path(), &options).expect("a store");
        let kept = author.doc.canonical();
        let delta = author.write("refused");
        for document in ["trip", "new"] {
            let refused = store.append(&name(document), &delta.encode(), delta.to());
            let error = refused.expect_err("no room");
            assert_eq!(error.code(), Some(ErrorCode::StorageFull), "{kind}");
            assert!(!error.is_fatal());
        }
        assert_eq!(replay(&*store, "trip").canonical(), kept);
        assert_eq!(store.documents().expect("read").len(), 1);
        drop(store);
        let store = open(folder.path(), &StoreOptions::default()).expect("a store");
        append(&*store, "trip", &delta);
        assert_eq!(replay(&*store, "trip").canonical(), author.doc.canonical());
    }
}

#[test]
fn a_full_disk_allows_a_discard_and_the_log_returns_its_space() -> anyhow::Result<()> {
    for (kind, open) in ON_DISK {
        let folder = TempDir::new()?;
        let (mut small, mut large) = (Author::new(1), Author::new(2));
        let store = open(folder.path(), &StoreOptions::default())?;
        // The live data outweighs the discarded document, so that routine compaction would not start.
        let mut kept = Author::new(3);
        for round in 0..300_u32 {
            let noise = |salt: u32| -> String {
                let words = (0..30_u32).map(|it| {
                    crc32fast::hash(format!("{salt} {round} {it}").as_bytes()).to_string()
                });
                words.collect()
            };
            append(&*store, "large", &large.write(&noise(0)));
            append(&*store, "kept", &kept.write(&(noise(1) + &noise(2))));
        }
        append(&*store, "small", &small.write("boots"));
        store.flush()?;
        drop(store);
        let log_bytes = || -> usize {
            let all = files(folder.path()).into_iter();
            all.filter(|(path, _)| path.extension().is_some_and(|it| it == "log"))
                .map(|(_, it)| it.len())
                .sum()
        };
        let before = log_bytes();

        let options = StoreOptions {
            free_bytes_min: 2 * fs4::available_space(folder.path())?,
            ..StoreOptions::default()
        };
        let store = open(folder.path(), &options)?;
        let edit = small.write("refused");
        let refused = store.append(&name("small"), &edit.encode(), edit.to());
        assert!(matches!(refused, Err(StoreError::Full)), "{kind}");
        let discard = expiry::expire(large.doc)?;
        store.bind(&name("large"), driftwood_crdt::ReplicaId::new(9), "ada")?;
        let padded = [discard.encode(), vec![0; 1 << 20]].concat();
        let refused = store.append(&name("large"), &padded, discard.to());
        assert!(matches!(refused, Err(StoreError::Full)), "{kind}");
        append(&*store, "large", &discard);
        store.compact(&name("large"))?;
        drop(store);

        assert!(
            log_bytes() <= before * 3 / 4,
            "{kind}: {} of {before}",
            log_bytes()
        );
        let store = open(folder.path(), &options)?;
        assert!(replay(&*store, "large").root().is_empty());
        assert_eq!(replay(&*store, "kept").canonical(), kept.doc.canonical());
    }
    Ok(())
}
