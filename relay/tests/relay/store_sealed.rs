//! Encrypted documents in every backend, and in the commands that read a store. The records have real headers and random bodies.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use driftwood_crdt::codec::sealed::Sealed;
use driftwood_crdt::{Delta, ReplicaId, VersionVector};
use driftwood_store::{CHECKPOINT_RECORDS, LogStore, Store, StoreOptions};
use proptest::prelude::*;
use tempfile::TempDir;

use crate::store_contract::{ON_DISK, append, on_each};
use crate::support::{Author, Program, name, noise, soon};

const NAME: &str = "team.e2ee/plan";

fn version(entries: &[(u64, u64)]) -> VersionVector {
    entries
        .iter()
        .filter(|it| it.1 > 0)
        .map(|&(id, seq)| (ReplicaId::new(id), seq))
        .collect()
}

fn seal(from: VersionVector, to: VersionVector, is_state: bool) -> Vec<u8> {
    let header = Sealed::header_of(&Delta::without_content(from, to), is_state, 7);
    [header, noise(1, 72).into_bytes()].concat()
}

fn keystroke(replica: u64, seq: u64) -> Vec<u8> {
    seal(
        version(&[(replica, seq - 1)]),
        version(&[(replica, seq)]),
        false,
    )
}

pub(crate) fn state(entries: &[(u64, u64)]) -> Vec<u8> {
    seal(VersionVector::new(), version(entries), true)
}

fn add(store: &dyn Store, records: &[Vec<u8>]) {
    for record in records {
        let (_, to) = Delta::span(record).expect("a header");
        store.append(&name(NAME), record, &to).expect("appended");
    }
    store.flush().expect("flushed");
}

fn since(store: &dyn Store, entries: &[(u64, u64)]) -> Vec<Vec<u8>> {
    let records = store
        .load_since(&name(NAME), &version(entries))
        .expect("loaded");
    records.iter().map(|it| it.to_vec()).collect()
}

fn checkpoint_once(store: &dyn Store) {
    assert_eq!(store.due(), [name(NAME)]);
    store.checkpoint(&name(NAME)).expect("a checkpoint");
    assert_eq!(store.due(), []);
}

/// Runs a command in `folder`, and returns its success and output.
fn run(folder: &Path, line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    let output = command
        .current_dir(folder)
        .args(line.split(' '))
        .output()
        .expect("it runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.success(), text)
}

fn succeeds(folder: &Path, line: &str) -> String {
    let (is_ok, text) = run(folder, line);
    assert!(is_ok, "{line}: {text}");
    text
}

#[test]
fn a_state_replaces_only_the_records_that_it_covers() {
    on_each(|store| {
        add(
            store,
            &(1..=100).map(|seq| keystroke(1, seq)).collect::<Vec<_>>(),
        );
        add(store, &[keystroke(2, 1), state(&[(1, 101)])]);
        checkpoint_once(store);
        assert_eq!(since(store, &[]), [state(&[(1, 101)]), keystroke(2, 1)]);
        assert_eq!(since(store, &[(1, 101)]), [keystroke(2, 1)]);
        assert_eq!(since(store, &[(1, 50), (2, 1)]), [state(&[(1, 101)])]);
        assert!(store.merged(&name(NAME)).is_err());
        let stored = &store.documents().expect("listed")[0];
        assert!(stored.bytes < 400 && !stored.damaged, "{stored:?}");
    });
}

#[test]
fn concurrent_states_take_one_checkpoint_and_stay_until_a_state_covers_them() {
    on_each(|store| {
        let [ada, bob] = [state(&[(1, 2)]), state(&[(1, 1), (2, 1)])];
        add(store, &[keystroke(1, 1), ada.clone(), bob.clone()]);
        checkpoint_once(store);
        add(store, &[keystroke(1, 3)]);
        assert_eq!(store.due(), []);
        assert_eq!(since(store, &[]), [bob, ada, keystroke(1, 3)]);
        add(store, &[state(&[(1, 4), (2, 1)])]);
        checkpoint_once(store);
        assert_eq!(since(store, &[]), [state(&[(1, 4), (2, 1)])]);
    });
}

#[test]
fn a_log_without_a_state_takes_one_checkpoint_and_is_read_in_parts() {
    let log: Vec<_> = (1..=CHECKPOINT_RECORDS + 2)
        .map(|seq| keystroke(1, seq))
        .collect();
    let (older, newest) = log.split_at(log.len() - 1);
    on_each(|store| {
        add(store, older);
        checkpoint_once(store);
        add(store, newest);
        assert_eq!(store.due(), []);
        assert_eq!(since(store, &[(1, 500)]), log[500..]);
        let part = store
            .load_some(&name(NAME), &version(&[]), 1)
            .expect("loaded");
        assert!((50..70).contains(&part.len()), "{}", part.len());
        assert!(part.iter().zip(&log).all(|(got, sent)| **got == **sent));
    });
}

#[test]
fn sealed_records_can_follow_a_plain_checkpoint() {
    on_each(|store| {
        let mut author = Author::new(1);
        append(store, NAME, &author.write(&noise(1, 20_000)));
        for _ in 0..300 {
            append(store, NAME, &author.write("x"));
        }
        store.checkpoint(&name(NAME)).expect("a checkpoint");
        add(store, &[state(&[(2, 1)])]);
        checkpoint_once(store);
        let mut reader = Author::new(3);
        for plain in &since(store, &[(2, 1)]) {
            reader.doc.merge_without_events(plain).expect("no gap");
        }
        assert_eq!(reader.body(), author.body());
    });
}

#[test]
fn a_covered_record_stays_hidden_after_a_restart() {
    for (_, open) in ON_DISK {
        let folder = TempDir::new().expect("temporary folder");
        let open = || open(folder.path(), &StoreOptions::default()).expect("a store");
        add(
            &*open(),
            &[keystroke(1, 1), keystroke(2, 1), state(&[(1, 2)])],
        );
        // The covered record is hidden even before the checkpoint.
        assert_eq!(since(&*open(), &[]), [state(&[(1, 2)]), keystroke(2, 1)]);
        checkpoint_once(&*open());
        assert_eq!(open().due(), []);
    }
}

#[test]
fn commands_that_only_read_keep_the_folders_format() {
    let folder = TempDir::new().expect("temporary folder");
    let (path, old) = (folder.path(), "driftwood-store 6\n");
    add(
        &LogStore::open(&path.join("a")).expect("a store"),
        &[keystroke(1, 1)],
    );
    fs::write(path.join("a/FORMAT"), old).expect("written");
    for line in [
        "backup whole --data a",
        "doctor --data a --listen 127.0.0.1:0",
        "inspect --data a",
        "verify --data a",
        "migrate --from a --to b",
    ] {
        succeeds(path, line);
        let format = fs::read_to_string(path.join("a/FORMAT")).expect("readable");
        assert_eq!(format, old, "{line}");
    }
}

#[test]
fn verify_backup_restore_and_migrate_keep_a_sealed_log() {
    let folder = TempDir::new().expect("temporary folder");
    let path = folder.path();
    let open = || LogStore::open(&path.join("a")).expect("a store");
    append(&open(), "old.e2ee/plain", &Author::new(1).write("x"));
    add(&open(), &[keystroke(2, 1), state(&[(1, 2)])]);
    checkpoint_once(&open());
    add(&open(), &[keystroke(1, 3)]);
    succeeds(path, "backup whole --data a");
    let bytes = fs::read(path.join("whole")).expect("a backup");
    assert!(bytes.starts_with(b"driftwood-backup 7\n"));
    succeeds(path, "restore whole --data b");
    succeeds(path, "migrate --from b --to c --store redb");
    assert!(succeeds(path, "verify --data c").contains("2 documents in 4 deltas, 0 damaged"));
    assert!(succeeds(path, &format!("inspect {NAME} --data c")).contains("encrypted"));
    let copy = driftwood_store::open(&path.join("c"), None).expect("a store");
    assert_eq!(since(&*copy, &[]), since(&open(), &[]));

    add(&open(), &[keystroke(1, 9)]);
    succeeds(path, "backup gap --data a");
    for line in ["verify --data a", "verify gap"] {
        let (is_ok, text) = run(path, line);
        assert!(
            !is_ok && text.contains("changes that the log lacks"),
            "{line}: {text}"
        );
    }
}

#[tokio::test]
async fn a_log_that_a_state_doubles_at_the_memory_limit_is_compacted() {
    // With 64 MiB of memory, a document may have 12 MiB, and a plain log of over 18 MiB is set aside.
    let states = [1, 2].map(|seq| [state(&[(1, seq)]), vec![0; 11_000_000]].concat());
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("a");
    add(&LogStore::open(&data).expect("a store"), &states);
    let _relay = Program::start_with(&data, "127.0.0.1:0", &["--memory", "64MiB"]);
    let compacted = format!("{} bytes in 1 documents", states[1].len());
    soon("the checkpoint", async {
        while !succeeds(folder.path(), "inspect --data a").contains(&compacted) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn every_writer_can_catch_up_without_a_gap(steps in prop::collection::vec((0..3_usize, 0..8_u8), 1..60)) {
        on_each(|store| {
            let (mut writers, mut all) = (vec![VersionVector::new(); 3], VersionVector::new());
            for &(writer, step) in &steps {
                let (held, id) = (&mut writers[writer], writer as u64 + 1);
                match step {
                    0 => store.compact(&name(NAME)).expect("compacted"),
                    1 | 2 => while *held != all {
                        let part = store.load_some(&name(NAME), held, 150).expect("loaded");
                        let before = held.clone();
                        for record in part {
                            let record = Sealed::read(&record).expect("a single record");
                            assert!(held.includes(&record.from) && !before.includes(&record.to));
                            held.merge(&record.to);
                        }
                        assert_ne!(*held, before);
                    },
                    _ => {
                        let (from, to) = (held.clone(), version(&[(id, held.get(ReplicaId::new(id)) + 1)]));
                        held.merge(&to);
                        all.merge(&to);
                        add(store, &[match step {
                            3 => seal(VersionVector::new(), held.clone(), true),
                            _ => seal(from, to, false),
                        }]);
                    }
                }
            }
        });
    }
}
