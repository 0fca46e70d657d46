//! Purging: a document is permanently deleted from the disks of all relays, and clients cannot upload it again.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use driftwood_crdt::ReplicaId;
use driftwood_crdt::ordered::BTreeMap;
use driftwood_relay::config::Config;
use driftwood_store::{MemoryStore, Store, StoreOptions};
use driftwood_sync::{ErrorCode, Level, PurgeId, PurgeRecord, RelayId, Time};
use tempfile::TempDir;

use crate::loopback::http;
use crate::operation::command;
use crate::operation::get;
use crate::store_contract::{ON_DISK, append, replay};
use crate::support::{Author, Guest, Program, Relay, copy_folder, name, soon, until};

/// Content that compression leaves intact in a short delta, so that tests can search files for it.
const SECRET: &str = "Qz7Secret";

/// A document name that tests can search files for.
const NAME: &str = "dossier-Xk42";

fn mark(count: u64) -> PurgeRecord {
    PurgeRecord {
        id: PurgeId::of(&name(NAME)),
        count,
        time: Time::from_millis(1_000),
        by: RelayId(1),
        relays: BTreeMap::default(),
    }
}

/// Returns the files under `folder` that contain `bytes`.
fn holding(folder: &Path, bytes: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            found.extend(holding(&path, bytes));
        } else if path.is_file() {
            let content = std::fs::read(&path).expect("readable");
            let mut windows = content.windows(bytes.len());
            found.extend(windows.any(|it| it == bytes.as_bytes()).then_some(path));
        }
    }
    found
}

/// Writes two documents. One of them also gets a checkpoint and records of which user owns each replica ID.
fn fill(store: &dyn Store, author: &mut Author) {
    let mut other = Author::new(2);
    for number in 0..400 {
        append(store, NAME, &author.write(&format!("{SECRET}{number} ")));
        append(store, "other", &other.write("kept "));
        if number % 150 == 149 {
            store.flush().expect("flushed");
            store.checkpoint(&name(NAME)).expect("checkpointed");
            store.tidy().expect("tidied");
        }
    }
    for document in [NAME, "other"] {
        let bound = store.bind(&name(document), ReplicaId::new(1), "ada-principal");
        bound.expect("bound");
    }
    store.flush().expect("flushed");
}

#[test]
fn nothing_of_a_purged_document_is_left_on_disk() {
    for (kind, open) in ON_DISK {
        println!("{kind}");
        let folder = TempDir::new().expect("temporary folder");
        let options = StoreOptions::default();
        let store = open(folder.path(), &options).expect("a store");
        fill(&*store, &mut Author::new(1));
        drop(store);
        assert!(
            !holding(folder.path(), SECRET).is_empty(),
            "the secret must be on disk before the purge"
        );
        assert!(!holding(folder.path(), NAME).is_empty());
        let store = open(folder.path(), &options).expect("a store");
        store.mark(&mark(1)).expect("marked");
        store.purge(&BTreeSet::from([mark(1).id])).expect("purged");
        store.flush().expect("flushed");
        assert!(store.scrub().expect("scrubbed"));
        let check = |store: &dyn Store| {
            assert_eq!(holding(folder.path(), SECRET), Vec::<PathBuf>::new());
            assert_eq!(holding(folder.path(), NAME), Vec::<PathBuf>::new());
            assert_eq!(store.version(&name(NAME)).expect("read"), None);
            assert!(store.load(&name(NAME)).expect("read").is_empty());
            assert_eq!(store.documents().expect("read").len(), 1);
            assert_eq!(store.owners().expect("read").len(), 1);
            let body = replay(store, "other").text("body").to_string();
            assert_eq!(body, "kept ".repeat(400));
        };
        check(&*store);
        assert_eq!(store.marks().expect("read"), [mark(1)]);
        drop(store);
        let store = open(folder.path(), &options).expect("a store");
        check(&*store);
        assert_eq!(store.marks().expect("read"), [mark(1)]);
        // After the purge is lifted, the name can be reused and the old content does not return.
        store.mark(&mark(2)).expect("marked");
        let mut again = Author::new(3);
        append(&*store, NAME, &again.write("new"));
        store.flush().expect("flushed");
        drop(store);
        let store = open(folder.path(), &options).expect("a store");
        assert_eq!(replay(&*store, NAME).canonical(), again.doc.canonical());
        assert_eq!(store.marks().expect("read"), [mark(2)]);
        assert_eq!(holding(folder.path(), SECRET), Vec::<PathBuf>::new());
    }
}

/// The store closes after the purge is recorded but before `scrub` erases the data. After a restart the document is
/// gone, and `tidy` removes its remaining bytes.
#[test]
fn an_interrupted_purge_completes_after_a_restart() {
    for (kind, open) in ON_DISK {
        println!("{kind}");
        let folder = TempDir::new().expect("temporary folder");
        let options = StoreOptions::default();
        let store = open(folder.path(), &options).expect("a store");
        fill(&*store, &mut Author::new(1));
        store.mark(&mark(1)).expect("marked");
        store.purge(&BTreeSet::from([mark(1).id])).expect("purged");
        store.flush().expect("flushed");
        drop(store);
        let store = open(folder.path(), &options).expect("a store");
        assert_eq!(store.version(&name(NAME)).expect("read"), None);
        let mut again = Author::new(3);
        append(&*store, NAME, &again.write("new"));
        store.flush().expect("flushed");
        store.tidy().expect("tidied");
        assert_eq!(holding(folder.path(), SECRET), Vec::<PathBuf>::new());
        assert_eq!(replay(&*store, NAME).canonical(), again.doc.canonical());
    }
}

/// Runs a command on a data folder, on a blocking thread and without a timeout.
async fn run(data: &Path, args: &'static [&'static str]) -> (bool, String) {
    let data = data.to_owned();
    let task = tokio::task::spawn_blocking(move || command(&data, args).expect("the command runs"));
    task.await.expect("no panic")
}

fn start(data: &Path, listen: &str, peer: Option<SocketAddr>) -> Program {
    Program::start(data, listen, peer.as_slice())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_reaches_every_relay_in_a_chain_including_an_offline_one() {
    let folder = TempDir::new().expect("temporary folder");
    let [a, b, c] = ["a", "b", "c"].map(|name| folder.path().join(name));
    let first = start(&a, "127.0.0.1:0", None);
    let second = start(&b, "127.0.0.1:0", Some(first.address));
    let third = start(&c, "127.0.0.1:0", Some(second.address));
    let mut ann = Guest::at(first.address, 1, NAME);
    let mut bob = Guest::at(third.address, 2, NAME);
    ann.write(NAME, SECRET);
    until("it is everywhere", [&mut ann, &mut bob], |[ann, bob]| {
        bob.body(NAME) == SECRET && ann.saved(NAME, Level::Replicated)
    })
    .await;
    bob.write(NAME, SECRET);
    until("it is on his relay's disk", [&mut bob], |[bob]| {
        bob.saved(NAME, Level::Relay)
    })
    .await;
    drop(bob);
    let away = third.kill();
    assert!(!holding(&c, SECRET).is_empty());

    // One relay is down. The others purge the document, and the command lists the missing relay.
    let (done, said) = run(&a, &["purge", NAME, "--wait", "1"]).await;
    assert!(!done, "{said}");
    assert_eq!(said.matches("purged           relay").count(), 2, "{said}");
    assert_eq!(said.matches("not reached yet  relay").count(), 1, "{said}");
    assert!(
        said.contains("this relay") && said.contains("backups"),
        "{said}"
    );
    for data in [&a, &b] {
        assert_eq!(holding(data, SECRET), Vec::<PathBuf>::new());
        assert_eq!(holding(data, NAME), Vec::<PathBuf>::new());
    }
    until("ann is refused", [&mut ann], |[ann]| {
        ann.problems().contains(&ErrorCode::Purged)
    })
    .await;
    // Ann's new edits stay local, even after she reconnects.
    ann.write(NAME, SECRET);
    ann.hang_up(first.address);
    ann.dial(second.address);
    until("ann is refused again", [&mut ann], |[ann]| {
        let told = ann.problems().into_iter();
        told.filter(|code| *code == ErrorCode::Purged).count() > 1
    })
    .await;

    // A lift would cancel the purge on the relay that is down.
    let lift = || command(&a, &["purge", NAME, "--lift", "--wait", "0"]);
    let said = tokio::task::block_in_place(lift).expect_err("the purge is pending");
    assert!(said.contains("was not lifted"), "{said}");

    // The third relay returns with its old data and must not spread it. The largest `--wait` value must not overflow.
    let third = start(&c, &away.to_string(), Some(second.address));
    let (done, said) = run(&a, &["purge", NAME, "--wait", "18446744073709551615"]).await;
    assert!(
        done && said.matches("purged           relay").count() == 3,
        "{said}"
    );
    for data in [&a, &b, &c] {
        assert_eq!(holding(data, SECRET), Vec::<PathBuf>::new());
        assert_eq!(holding(data, NAME), Vec::<PathBuf>::new());
    }

    // The purge survives a crash. Lifting it on one relay makes the name usable on the others.
    let address = first.kill();
    let first = start(&a, &address.to_string(), None);
    let answer = http(first.address, &get(&format!("/api/documents/{NAME}"))).await;
    assert!(answer.starts_with("HTTP/1.1 410"), "{answer}");
    let (done, said) = run(&c, &["purge", NAME, "--lift", "--wait", "50"]).await;
    assert!(
        done && said.matches("lifted           relay").count() == 3,
        "{said}"
    );
    let mut cyd = Guest::at(first.address, 3, NAME);
    let mut dan = Guest::at(third.address, 4, NAME);
    cyd.write(NAME, "new");
    until("the name works again", [&mut cyd, &mut dan], |[_, dan]| {
        dan.body(NAME) == "new"
    })
    .await;
}

/// A copied data folder has the same relay ID as the original, so `purge` cannot list the copy among the relays that
/// have not confirmed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purge_warns_about_copied_data_folders_and_reaches_a_copy_when_it_connects() {
    let folder = TempDir::new().expect("temporary folder");
    let [data, copy] = ["data", "copy"].map(|name| folder.path().join(name));
    let (_, open) = ON_DISK[0];
    let store = open(&data, &StoreOptions::default()).expect("a store");
    fill(&*store, &mut Author::new(1));
    drop(store);
    drop(start(&data, "127.0.0.1:0", None));
    copy_folder(&data, &copy);

    let relay = start(&data, "127.0.0.1:0", None);
    let (done, said) = run(&data, &["purge", NAME]).await;
    assert!(done && said.contains("copies of data folders"), "{said}");
    assert!(!holding(&copy, SECRET).is_empty());

    let other = start(&copy, "127.0.0.1:0", Some(relay.address));
    let path = get(&format!("/api/documents/{NAME}"));
    soon("the copy is purged", async {
        while !http(other.address, &path).await.starts_with("HTTP/1.1 410")
            || !holding(&copy, SECRET).is_empty()
        {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let gone = http(relay.address, &path).await;
    assert!(gone.starts_with("HTTP/1.1 410"), "{gone}");
}

#[tokio::test]
async fn http_delete_purges_a_document_and_later_requests_get_410() {
    let store = Arc::new(MemoryStore::new());
    let relay = Relay::start_with(
        &Config {
            listen: "127.0.0.1:0".into(),
            ..Config::default()
        },
        store.clone(),
    )
    .await;
    let path = format!("/api/documents/{NAME}");
    let mut ann = Guest::at(relay.address, 1, NAME);
    ann.write(NAME, SECRET);
    until("saved", [&mut ann], |[ann]| ann.saved(NAME, Level::Relay)).await;
    let unknown = http(relay.address, &get("/api/documents/other")).await;
    assert!(unknown.starts_with("HTTP/1.1 404"), "{unknown}");
    let delete = get(&path).replace("GET", "DELETE");
    let answer = http(relay.address, &delete).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(
        answer.contains("\"purged\":true") && answer.contains("this relay"),
        "{answer}"
    );
    assert!(store.documents().expect("read").is_empty());
    let gone = http(relay.address, &get(&path)).await;
    assert!(gone.starts_with("HTTP/1.1 410"), "{gone}");
    let body = r#"{"changes":[{"op":"set","at":["a"],"key":"b","value":1}]}"#;
    let post = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: \
         application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let gone = http(relay.address, &post).await;
    assert!(gone.starts_with("HTTP/1.1 410"), "{gone}");
    relay.stop().await.expect("a clean shutdown");
}

#[test]
fn a_document_purged_on_a_stopped_relay_stays_purged_after_restore_and_migration() {
    let folder = TempDir::new().expect("temporary folder");
    let data = folder.path().join("data");
    let (kind, open) = ON_DISK[0];
    assert_eq!(kind, "log");
    let store = open(&data, &StoreOptions::default()).expect("a store");
    fill(&*store, &mut Author::new(1));
    drop(store);
    let lift = command(&data, &["purge", NAME, "--lift"]).expect_err("it was not purged");
    assert!(lift.contains("was not purged"), "{lift}");
    let (_, said) = command(&data, &["purge", "misspelt"]).expect("the command runs");
    assert!(said.contains("never had a document `misspelt`"), "{said}");
    command(&data, &["purge", "misspelt", "--lift"]).expect("the command runs");
    let (done, said) = command(&data, &["purge", NAME]).expect("the command runs");
    assert!(done && said.contains("this folder"), "{said}");
    assert!(!said.contains("never had"), "{said}");
    assert_eq!(holding(&data, SECRET), Vec::<PathBuf>::new());
    let (_, said) = command(&data, &["inspect"]).expect("the command runs");
    assert!(said.contains("1 documents, 1 purged"), "{said}");
    let said = command(&data, &["inspect", NAME]).expect_err("it is gone");
    assert!(said.contains("no data remains"), "{said}");

    let file = folder.path().join("backup");
    let file = file.to_str().expect("utf-8");
    command(&data, &["backup", file]).expect("the command runs");
    let [new, newer] = ["new", "newer"].map(|name| folder.path().join(name));
    command(&new, &["restore", file]).expect("the command runs");
    let (from, to) = (new.to_str().expect("utf-8"), newer.to_str().expect("utf-8"));
    command(
        &data,
        &["migrate", "--from", from, "--to", to, "--store", "redb"],
    )
    .expect("the command runs");
    for data in [&new, &newer] {
        let (whole, said) = command(data, &["verify"]).expect("the command runs");
        assert!(whole, "{said}");
        let (_, said) = command(data, &["inspect"]).expect("the command runs");
        assert!(said.contains("1 documents, 1 purged"), "{said}");
    }
}

#[test]
fn purge_does_not_wait_for_a_decommissioned_relay() {
    const LOST: &str = "00000000000000a7";
    let folder = TempDir::new().expect("temporary folder");
    let (_, open) = ON_DISK[0];
    let store = open(folder.path(), &StoreOptions::default()).expect("a store");
    let mut known = mark(1);
    known.note(RelayId(0xa7), false);
    store.mark(&known).expect("marked");
    store.flush().expect("flushed");
    drop(store);
    let (done, said) = command(folder.path(), &["purge", NAME]).expect("the command runs");
    assert!(!done && said.contains(LOST), "{said}");
    let gone = ["purge", NAME, "--gone", LOST];
    let (done, said) = command(folder.path(), &gone).expect("the command runs");
    assert!(done && !said.contains(LOST), "{said}");

    let lift = ["purge", NAME, "--lift", "--gone", LOST];
    let said = command(folder.path(), &lift[..3]).expect_err("the purge is pending");
    assert!(said.contains(LOST), "{said}");
    let (done, said) = command(folder.path(), &lift).expect("the command runs");
    assert!(done && said.contains("lifted"), "{said}");
}
