//! The journal: named versions, past states, revert, and the stored file.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use driftwood_client::crdt::{self, Doc, UndoOptions, VersionVector};
use driftwood_client::storage::Storage;
use driftwood_client::{
    Document, DocumentName, Error, Event, Journal, Level, Origin, Repo, VersionRef,
};
use driftwood_sync::PurgeId;

use crate::support::{Relay, body, prepend, receive, run};

fn trip() -> DocumentName {
    DocumentName::new("trip").expect("the name is valid")
}

/// Returns the path of the file that one of the data folder's subfolders has for the document `trip`.
fn file_in(dir: &Path, subfolder: &str) -> PathBuf {
    dir.join(subfolder).join(PurgeId::of(&trip()).to_string())
}

fn journal_file(dir: &Path) -> PathBuf {
    file_in(dir, "journals")
}

fn stored_journal(dir: &Path) -> Result<crdt::Journal> {
    let (bytes, name) = (
        fs::read(journal_file(dir))?,
        PurgeId::of(&trip()).to_string(),
    );
    let journal = bytes
        .strip_suffix(name.as_bytes())
        .context("the file ends with its name")?;
    Ok(crdt::Journal::from_bytes(journal)?)
}

/// Returns whether the journal file has a text, in its bytes or in any recorded version.
fn file_contains(dir: &Path, text: &str) -> Result<bool> {
    let journal = stored_journal(dir)?;
    let mut is_found = String::from_utf8_lossy(&fs::read(journal_file(dir))?).contains(text);
    for version in journal.versions() {
        is_found |= format!("{:?}", journal.at(&version)?.to_value()).contains(text);
    }
    Ok(is_found)
}

async fn open(dir: &Path) -> Result<(Repo, Document, Journal)> {
    let repo = Repo::open(dir)?;
    let doc = repo.doc("trip").await?;
    let journal = doc.journal().await?;
    Ok((repo, doc, journal))
}

/// Stores a document with the body "tent", whose version is named "first".
async fn store_first_version(dir: &Path) -> Result<()> {
    let (repo, doc, journal) = open(dir).await?;
    prepend(&doc, "tent")?;
    journal.name("first").await?;
    Ok(repo.close().await?)
}

fn version(doc: &Document) -> VersionVector {
    doc.read(|doc| doc.version().clone())
}

async fn body_at(journal: &Journal, version: impl Into<VersionRef<'_>>) -> Result<String> {
    Ok(journal.at(version).await?.text("body").to_string())
}

async fn labels(journal: &Journal) -> Result<Vec<String>> {
    let names = journal.names().await?;
    Ok(names.into_iter().map(|it| it.label).collect())
}

fn remove_document(storage: &Storage) -> Result<()> {
    let mut transaction = storage.transaction()?;
    let stored = transaction.documents()?.pop().context("a document")?;
    Ok(transaction.force_remove(&stored)?)
}

#[test]
fn named_and_unnamed_versions_survive_a_restart() -> Result<()> {
    run(async |dir| {
        let (repo, doc, journal) = open(dir).await?;
        prepend(&doc, "c")?;
        let named = journal.name("first").await?;
        assert_eq!(named.version, version(&doc));
        prepend(&doc, "b")?;
        let unnamed = version(&doc);
        prepend(&doc, "a")?;
        drop((repo, doc, journal));

        let (_repo, _doc, journal) = open(dir).await?;
        assert_eq!(body_at(&journal, &named).await?, "c");
        assert_eq!(body_at(&journal, &unnamed).await?, "bc");
        assert_eq!(journal.names().await?, [named]);
        journal.name("first").await?;
        assert_eq!(body_at(&journal, "first").await?, "abc");
        Ok(())
    })
}

#[test]
fn local_remote_undone_and_other_processes_changes_are_each_a_version() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (repo, remote) = (relay.repo("a").await?, relay.repo("b").await?);
        let sibling = Repo::open(dir.join("a"))?;
        let doc = repo.doc("trip").await?;
        let (journal, mut changes) = (doc.journal().await?, doc.changes());
        let mut states = Vec::new();
        for (writer, text) in [(&repo, "a"), (&sibling, "b"), (&remote, "c")] {
            prepend(&writer.doc("trip").await?, text)?;
            changes.next().await;
            states.push((version(&doc), body(&doc)));
        }
        let undo = doc.undo_manager(UndoOptions::default())?;
        undo.edit(|edit| edit.text("body").delete(0..3))?;
        states.push((version(&doc), String::new()));
        undo.undo()?;
        states.push((version(&doc), body(&doc)));
        prepend(&doc, "last")?;
        for (version, expected) in states {
            assert_eq!(body_at(&journal, &version).await?, expected);
        }
        Ok(())
    })
}

#[test]
fn changes_while_the_journal_is_closed_are_each_a_version() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let doc = Repo::open(dir)?.doc("trip").await?;
        prepend(&doc, "big ")?;
        let first = version(&doc);
        prepend(&doc, "a ")?;
        let second = version(&doc);
        let journal = doc.journal().await?;
        prepend(&doc, "not ")?;
        assert_eq!(body_at(&journal, "first").await?, "tent");
        assert_eq!(body_at(&journal, &first).await?, "big tent");
        assert_eq!(body_at(&journal, &second).await?, "a big tent");
        Ok(())
    })
}

#[test]
fn changes_of_a_closed_journal_survive_a_checkpoint_of_the_log() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let doc = Repo::open(dir)?.doc("trip").await?;
        let mut states = Vec::new();
        // Only a checkpoint rewrites the file of a closed journal.
        while stored_journal(dir)?.versions().count() == 2 {
            assert!(states.len() < 100, "the log gets a checkpoint");
            prepend(&doc, "x")?;
            states.push((version(&doc), body(&doc)));
            (0..49).try_for_each(|_| prepend(&doc, "y"))?;
            doc.saved(Level::Local).await?;
        }
        let journal = doc.journal().await?;
        for (version, expected) in states {
            assert_eq!(body_at(&journal, &version).await?, expected);
        }
        Ok(())
    })
}

#[test]
fn a_named_version_has_no_writes_of_an_edit_that_panicked() -> Result<()> {
    run(async |dir| {
        let (repo, doc, journal) = open(dir).await?;
        let editor = doc.clone();
        let panicked = std::thread::spawn(move || {
            editor.edit::<()>(|edit| {
                edit.text("body").insert(0, "tent")?;
                panic!("the app has a bug")
            })
        });
        assert!(panicked.join().is_err());
        doc.edit(|edit| edit.text("body").insert(0, "boots"))?;
        let named = journal.name("first").await?;
        assert_eq!(
            repo.storage().transaction()?.version(&trip())?,
            named.version
        );
        assert_eq!(body_at(&journal, "first").await?, "boots");
        Ok(())
    })
}

#[test]
fn a_revert_is_reported_sent_and_recorded() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        let journal = doc.journal().await?;
        prepend(&doc, "tent")?;
        journal.name("first").await?;
        doc.edit(|edit| edit.text("body").replace(0..4, "hotel"))?;
        journal.name("second").await?;
        doc.saved(Level::Relay).await?;

        let mut changes = doc.changes();
        let task = journal.clone();
        tokio::spawn(async move { task.revert("first").await }).await??;
        assert_eq!(body(&doc), "tent");
        let change = changes.next().await.context("a change")?;
        assert!(change.origin == Origin::Local && !change.changes.is_empty());
        doc.saved(Level::Relay).await?;
        let remote = relay.repo("b").await?.doc("trip").await?;
        remote.synced().await?;
        assert_eq!(body(&remote), "tent");

        let reverted = version(&doc);
        journal.revert("second").await?;
        assert_eq!(body(&doc), "hotel");
        assert_eq!(body_at(&journal, &reverted).await?, "tent");
        Ok(())
    })
}

#[test]
fn forget_drops_earlier_versions_from_the_file() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let (_repo, doc, journal) = open(dir).await?;
        doc.edit(|edit| edit.text("body").replace(0..4, "hotel"))?;
        journal.name("second").await?;
        assert!(file_contains(dir, "tent")?);
        journal.forget("second").await?;
        assert!(!file_contains(dir, "tent")?);
        assert_eq!(labels(&journal).await?, ["second"]);
        assert_eq!(body_at(&journal, "second").await?, "hotel");
        Ok(())
    })
}

#[test]
fn unknown_labels_long_labels_and_a_closed_repo_are_errors() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let (repo, doc, journal) = open(dir).await?;
        for result in [
            journal.at("frist").await.map(drop),
            journal.revert("frist").await,
            journal.forget("frist").await,
        ] {
            let message = result.err().context("an error")?.to_string();
            assert!(message.contains("no version named `frist`"), "{message}");
        }
        let long = journal.name(&"x".repeat(1_025)).await;
        assert!(matches!(long, Err(Error::Journal(_))));
        assert_eq!(labels(&journal).await?, ["first"]);
        repo.close().await?;
        assert!(matches!(journal.revert("first").await, Err(Error::Closed)));
        assert!(matches!(doc.journal().await, Err(Error::Closed)));
        Ok(())
    })
}

#[test]
fn two_repos_on_one_folder_keep_each_others_named_versions() -> Result<()> {
    run(async |dir| {
        let (first, second) = (open(dir).await?, open(dir).await?);
        let mut tasks = Vec::new();
        for (id, (repo, doc, journal)) in [first, second].into_iter().enumerate() {
            tasks.push(tokio::spawn(async move {
                let mut names = Vec::new();
                for round in 0..5 {
                    let label = format!("[{id}:{round}]");
                    prepend(&doc, &label)?;
                    names.push(journal.name(&label).await?);
                }
                prepend(&doc, "unnamed")?;
                repo.close().await.map(|()| names)
            }));
        }
        let mut names = Vec::new();
        for task in tasks {
            names.extend(task.await??);
        }
        let (_repo, _doc, journal) = open(dir).await?;
        let stored = journal.names().await?;
        assert_eq!(stored.len(), 10);
        for named in names {
            assert!(stored.contains(&named));
            assert!(body_at(&journal, &named).await?.contains(&named.label));
        }
        Ok(())
    })
}

#[test]
fn an_erasure_in_an_open_journal_leaves_the_file_and_keeps_other_versions() -> Result<()> {
    run(async |dir| {
        let (_repo, doc, journal) = open(dir).await?;
        prepend(&doc, "tent secret")?;
        journal.name("first").await?;
        assert!(file_contains(dir, "secret")?);
        prepend(&doc, "a ")?;
        let unnamed = version(&doc);
        doc.edit(|edit| edit.text("body").erase(6..13))?;
        doc.saved(Level::Local).await?;
        assert!(!file_contains(dir, "secret")?);
        assert_eq!(body_at(&journal, &unnamed).await?, "a tent");
        journal.revert("first").await?;
        assert_eq!(body(&doc), "tent");
        Ok(())
    })
}

#[test]
fn a_remote_erasure_leaves_the_journal_of_an_open_or_closed_document() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let remote = relay.repo("remote").await?.doc("trip").await?;
        prepend(&remote, "tent secret")?;
        remote.saved(Level::Relay).await?;
        let mut devices = Vec::new();
        for (device, stays_open) in [("open", true), ("closed", false)] {
            let repo = relay.repo(device).await?;
            let doc = repo.doc("trip").await?;
            doc.synced().await?;
            doc.journal().await?.name("first").await?;
            assert!(file_contains(&dir.join(device), "secret")?);
            devices.push((device, repo.events(), repo, stays_open.then_some(doc)));
        }
        remote.edit(|edit| edit.text("body").erase(4..11))?;
        for (device, mut events, repo, _doc) in devices {
            while repo.storage().transaction()?.version(&trip())? != version(&remote) {
                events.next().await;
            }
            // A round trip to the repo's thread lets it finish the work that follows the download.
            repo.status().await?;
            let folder = dir.join(device);
            assert!(!file_contains(&folder, "secret")?, "{device}");
            assert!(file_contains(&folder, "tent")?, "{device}");
        }
        Ok(())
    })
}

#[test]
fn an_erasure_in_a_transaction_leaves_the_journal_file() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let mut transaction = Storage::open(dir)?.transaction()?;
        let lease = transaction.lease()?;
        let mut doc = transaction.load(&trip(), &lease)?;
        let mut edit = doc.edit(1);
        edit.text("body").erase(0..4)?;
        transaction.append(&trip(), &edit.commit())?;
        transaction.commit()?;
        assert!(!file_contains(dir, "tent")?);
        assert_eq!(stored_journal(dir)?.names().len(), 1);
        Ok(())
    })
}

#[test]
fn an_erasure_that_the_file_missed_is_applied_when_the_journal_is_opened() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let before = fs::read(journal_file(dir))?;
        let doc = Repo::open(dir)?.doc("trip").await?;
        doc.edit(|edit| edit.text("body").erase(0..4))?;
        drop(doc);
        // A crash, or a release without journals, leaves the file as it was.
        fs::write(journal_file(dir), before)?;
        open(dir).await?;
        assert!(!file_contains(dir, "tent")?);
        Ok(())
    })
}

#[test]
fn a_concurrent_edit_in_an_erased_container_keeps_the_journal_readable() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        let journal = doc.journal().await?;
        doc.edit(|edit| edit.map("notes").text("n").insert(0, "secret"))?;
        journal.name("first").await?;
        doc.saved(Level::Relay).await?;
        let (other, there) = relay.offline_copy("b").await?;
        there.edit(|edit| edit.map("notes").text("n").insert(3, "!"))?;
        doc.edit(|edit| edit.map("notes").erase("n"))?;
        doc.saved(Level::Relay).await?;

        let mut changes = doc.changes();
        other.connect(&relay.url()).await?;
        receive(&mut changes, |it| it.origin == Origin::Relay).await;
        journal.name("merged").await?;
        let merged = journal.at("merged").await?;
        assert!(merged.map("notes").is_empty());
        assert!(!file_contains(&dir.join("a"), "secret")?);
        Ok(())
    })
}

#[test]
fn an_unreadable_file_is_an_error_and_is_kept_until_it_is_removed() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let (path, good) = (journal_file(dir), fs::read(journal_file(dir))?);
        let with_byte = |index: usize, byte: u8| {
            let mut bytes = good.clone();
            bytes[index] = byte;
            bytes
        };
        let last = good.len() - 1;
        for (bytes, remedy) in [
            (with_byte(last, !good[last]), "remove_journal"),
            (with_byte(10, !good[10]), "remove_journal"),
            (good[..last].to_vec(), "remove_journal"),
            ([&good[..], b"\r\n"].concat(), "remove_journal"),
            (Vec::new(), "remove_journal"),
            (with_byte(4, good[4] + 1), "upgrade"),
        ] {
            fs::write(&path, &bytes)?;
            let repo = Repo::open(dir)?;
            let (doc, mut events) = (repo.doc("trip").await?, repo.events());
            let message = doc.journal().await.err().context("an error")?.to_string();
            assert!(message.contains(remedy), "{message}");
            assert!(message.contains(&*path.to_string_lossy()), "{message}");

            // The document stays usable, and an erasure that cannot reach the journal is reported.
            prepend(&doc, "x")?;
            doc.edit(|edit| edit.text("body").erase(0..1))?;
            receive(
                &mut events,
                |it| matches!(it, Event::Error { error, .. } if error.to_string() == message),
            )
            .await;
            repo.close().await?;
            assert_eq!(fs::read(&path)?, bytes);
        }
        Storage::open(dir)?.transaction()?.remove_journal(&trip())?;
        let (_repo, doc, journal) = open(dir).await?;
        assert!(journal.names().await?.is_empty());
        assert_eq!(body(&doc), "tent");
        Ok(())
    })
}

#[test]
fn the_journal_file_of_another_document_with_the_same_version_is_refused() -> Result<()> {
    run(async |dir| {
        let (repo, doc, _journal) = open(dir).await?;
        let other = repo.doc("other").await?;
        let other_journal = other.journal().await?;
        prepend(&doc, "tent")?;
        prepend(&other, "boat")?;
        other_journal.name("first").await?;
        assert_eq!(version(&doc), version(&other));
        repo.close().await?;
        let other_file = journal_file(dir).with_file_name(PurgeId::of(other.name()).to_string());
        fs::copy(other_file, journal_file(dir))?;
        let message = open(dir).await.err().context("an error")?.to_string();
        assert!(message.contains("another document"), "{message}");
        Ok(())
    })
}

#[test]
fn a_file_damaged_while_the_journal_is_open_fails_the_close() -> Result<()> {
    run(async |dir| {
        let (repo, doc, journal) = open(dir).await?;
        fs::write(journal_file(dir), "damaged")?;
        prepend(&doc, "tent")?;
        let is_damaged = |result| matches!(result, Err(Error::JournalDamaged { .. }));
        assert!(is_damaged(journal.name("first").await.map(drop)));
        assert!(is_damaged(repo.close().await));
        assert_eq!(fs::read(journal_file(dir))?, b"damaged");
        assert_eq!(body(&Repo::open(dir)?.doc("trip").await?), "tent");
        Ok(())
    })
}

#[test]
fn a_name_that_cannot_be_stored_is_an_error_and_loses_no_version() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let (_repo, doc, journal) = open(dir).await?;
        prepend(&doc, "big ")?;
        let unnamed = version(&doc);
        prepend(&doc, "a ")?;
        let obstacle = journal_file(dir).with_extension("partial");
        fs::create_dir(&obstacle)?;
        let failed = journal.name("second").await;
        assert!(matches!(failed, Err(Error::Io { .. })));
        assert_eq!(labels(&journal).await?, ["first"]);
        fs::remove_dir(&obstacle)?;
        journal.name("second").await?;
        assert_eq!(body_at(&journal, &unnamed).await?, "big tent");
        Ok(())
    })
}

#[test]
fn a_long_run_of_edits_is_stored_without_a_name_or_a_close() -> Result<()> {
    run(async |dir| {
        let (_repo, doc, _journal) = open(dir).await?;
        (0..1_024).try_for_each(|_| prepend(&doc, "x"))?;
        doc.saved(Level::Local).await?;
        assert_eq!(stored_journal(dir)?.versions().count(), 1_025);
        Ok(())
    })
}

#[test]
fn removing_a_document_removes_its_journal_even_if_it_is_open() -> Result<()> {
    run(async |dir| {
        store_first_version(dir).await?;
        let (repo, doc, journal) = open(dir).await?;
        prepend(&doc, "a ")?;
        doc.saved(Level::Local).await?;
        fs::write(
            journal_file(dir).with_extension("partial"),
            "left by a crash",
        )?;
        remove_document(repo.storage())?;
        assert!(journal.names().await?.is_empty());
        repo.close().await?;
        assert_eq!(fs::read_dir(dir.join("journals"))?.count(), 0);
        Ok(())
    })
}

#[test]
fn a_journal_ahead_of_its_document_is_refused_until_the_document_syncs() -> Result<()> {
    run(async |dir| {
        let (relay, folder) = (Relay::start(dir).await?, dir.join("a"));
        store_first_version(&folder).await?;
        relay.repo("a").await?.synced().await?;
        // A release without journals leaves the file behind when it removes the document.
        let bytes = fs::read(journal_file(&folder))?;
        remove_document(&Storage::open(&folder)?)?;
        fs::write(journal_file(&folder), bytes)?;

        let repo = Repo::open(&folder)?;
        let doc = repo.doc("trip").await?;
        assert!(matches!(doc.journal().await, Err(Error::JournalAhead(_))));
        repo.connect(&relay.url()).await?;
        doc.synced().await?;
        assert_eq!(body_at(&doc.journal().await?, "first").await?, "tent");
        Ok(())
    })
}

/// Makes the stored document's tombstones a week old, and has them collected.
fn collect_tombstones(dir: &Path) -> Result<()> {
    let storage = Storage::open(dir)?;
    let read = || storage.transaction()?.read(&trip());
    let mut doc = read()?;
    doc.collect_garbage(0, 1, &[]);
    fs::create_dir_all(dir.join("tombstones"))?;
    let ages = [&[0; 8][..], &doc.tombstone_ages()].concat();
    fs::write(file_in(dir, "tombstones"), ages)?;
    assert!(read()?.collect_garbage(0, 0, &[]) > 0);
    storage.collect_garbage()?;
    assert_eq!(read()?.collect_garbage(0, 0, &[]), 0);
    Ok(())
}

#[test]
fn the_journal_works_after_tombstones_are_collected_and_needed_again() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        // Only documents that take more than 4 KiB in storage are collected.
        let padding: String = (0..3_000u64).map(|it| it.pow(5).to_string()).collect();
        let author = relay.repo("author").await?.doc("trip").await?;
        author.edit(|edit| edit.text("padding").insert(0, &padding))?;
        prepend(&author, "tent and boots")?;
        author.saved(Level::Relay).await?;
        let (offline, there) = relay.offline_copy("offline").await?;
        there.edit(|edit| edit.text("body").insert(9, "red "))?;

        // One device starts its journal before the collection, and the other one after it.
        let early = relay.repo("early").await?;
        let doc = early.doc("trip").await?;
        doc.synced().await?;
        doc.journal().await?.name("first").await?;
        drop(doc);
        let doc = early.doc("trip").await?;
        doc.edit(|edit| edit.text("body").delete(4..14))?;
        early.synced().await?;
        drop((doc, early));
        relay.offline_copy("late").await?;

        let mut devices = Vec::new();
        for device in ["late", "early"] {
            collect_tombstones(&dir.join(device))?;
            devices.push(open(&dir.join(device)).await?);
        }
        offline.connect(&relay.url()).await?;
        there.saved(Level::Relay).await?;
        for (repo, doc, journal) in &devices {
            journal.name("collected").await?;
            repo.connect(&relay.url()).await?;
            doc.synced().await?;
            journal.name("merged").await?;
            assert_eq!(body_at(journal, "collected").await?, "tent");
            assert_eq!(body_at(journal, "merged").await?, "tentred ");
        }
        let (_, doc, journal) = &devices[1];
        journal.revert("first").await?;
        assert_eq!(body(doc), "tent and boots");
        let last = journal.name("reverted").await?;
        let past = journal.at(&last).await?;
        assert_eq!(past.to_value(), doc.read(Doc::to_value));
        Ok(())
    })
}
