//! A refused commit leaves its document and is listed, and the later ones arrive.

use std::fs;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use driftwood_client::crdt::Doc;
use driftwood_client::{
    Document, DocumentName, Error, ErrorCode, Event, Level, Origin, RefusedEntry, Repo,
};

use crate::support::{Relay, body, prepend, receive, run};

const MESSAGE: &str = "The author cannot change.";

/// Starts a relay that has the document `trip`, whose author cannot change.
async fn start(dir: &Path) -> Result<Relay> {
    let (mut relay, rules) = (Relay::start(dir).await?, dir.join("rules.toml"));
    let rule =
        format!("on = ['update']\nallow = \"!touches('meta.author')\"\nmessage = '{MESSAGE}'");
    let table = format!("[[documents]]\nnames = '*'\n[[documents.rule]]\n{rule}");
    fs::write(&rules, table)?;
    (relay.restart_with(&["--rules", &rules.to_string_lossy()])).await?;
    let doc = relay.repo("a").await?.doc("trip").await?;
    set(&doc, "author", "ada")?;
    doc.saved(Level::Relay).await?;
    Ok(relay)
}

fn set(doc: &Document, key: &str, value: &str) -> driftwood_client::Result<()> {
    doc.edit(|edit| edit.map("meta").set(key, value))
}

fn author(doc: &Doc) -> Option<String> {
    Some(doc.map("meta").get("author")?.as_str()?.to_owned())
}

/// Returns the author and the body.
fn content(doc: &Document) -> (String, String) {
    (doc.read(author).unwrap_or_default(), body(doc))
}

fn by(author: &str, body: &str) -> (String, String) {
    (author.to_owned(), body.to_owned())
}

async fn on_relay(relay: &Relay) -> Result<(String, String)> {
    let doc = relay.repo("reader").await?.doc("trip").await?;
    doc.synced().await?;
    Ok(content(&doc))
}

/// Opens the folder of the device `a` without a connection.
async fn offline(dir: &Path) -> Result<(Repo, Document)> {
    let repo = Repo::open(dir.join("a"))?;
    let doc = repo.doc("trip").await?;
    Ok((repo, doc))
}

async fn only_entry(repo: &Repo) -> Result<RefusedEntry> {
    let mut entries = repo.refused().await?;
    assert_eq!(entries.len(), 1, "{entries:?}");
    Ok(entries.remove(0))
}

fn assert_refused(result: &driftwood_client::Result<()>) {
    let is_refused = matches!(result, Err(Error::Refused { code, message })
        if *code == ErrorCode::RULE_REFUSED && message == MESSAGE);
    assert!(is_refused, "{result:?}");
}

#[test]
fn of_three_offline_edits_the_second_is_listed_and_the_others_arrive() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let (repo, doc) = offline(dir).await?;
        let (mut events, mut changes) = (repo.events(), doc.changes());
        let journal = doc.journal().await?;
        journal.name("start").await?;
        prepend(&doc, "1")?;
        let first = doc.saved(Level::Relay);
        set(&doc, "author", "eve")?;
        let second = doc.saved(Level::Relay);
        prepend(&doc, "3")?;
        let third = doc.saved(Level::Relay);
        repo.connect(&relay.url()).await?;

        let (first, second, third) = tokio::join!(first, second, third);
        assert_refused(&second);
        first.and(third)?;
        assert_eq!(content(&doc), by("ada", "31"));
        assert_eq!(on_relay(&relay).await?, by("ada", "31"));
        receive(&mut changes, |it| it.origin == Origin::Refusal).await;
        receive(
            &mut events,
            |it| matches!(it, Event::Refused(it) if it.message == MESSAGE),
        )
        .await;
        assert_eq!(journal.at("start").await?.text("body").to_string(), "");
        assert_eq!(doc.refused().await?.len(), 1);
        assert_eq!(repo.workspace("tr").await?.refused().await?.len(), 1);
        assert!(repo.workspace("x").await?.refused().await?.is_empty());
        repo.close().await?;

        let repo = Repo::open(dir.join("a"))?;
        let entry = only_entry(&repo).await?;
        assert_eq!((entry.name.as_str(), &*entry.message), ("trip", MESSAGE));
        assert_eq!(entry.paths, ["meta.author"]);
        assert!(!entry.applied && serde_json::to_string(&entry.changes)?.contains("eve"));

        // The folder's replica ID wrote the refused dots, and must not write them again.
        let mut store = repo.storage().transaction()?;
        let lease = store.lease()?;
        let mut stored = store.load(&entry.name, &lease)?;
        let mut edit = stored.edit(1);
        edit.text("body").insert(0, "4")?;
        store.append(&entry.name, &edit.commit())?;
        store.commit()?;
        let doc = repo.doc("trip").await?;
        prepend(&doc, "5")?;
        repo.connect(&relay.url()).await?;
        doc.saved(Level::Relay).await?;
        assert_eq!(on_relay(&relay).await?, by("ada", "5431"));
        repo.close().await?;

        let mut store = repo.storage().transaction()?;
        let stored = store.documents()?.pop().context("it is stored")?;
        assert!(matches!(store.remove(&stored), Err(Error::Unsent(_))));
        store.force_remove(&stored)?;
        assert!(repo.storage().refused()?.is_empty());
        Ok(())
    })
}

#[test]
fn an_entry_can_be_retried_or_dropped() -> Result<()> {
    run(async |dir| {
        let mut relay = start(dir).await?;
        let repo = relay.repo("a").await?;
        let (doc, mut events) = (repo.doc("trip").await?, repo.events());
        set(&doc, "author", "eve")?;
        receive(&mut events, |it| matches!(it, Event::Refused(_))).await;
        assert_refused(&doc.saved(Level::Relay).await);

        let entry = only_entry(&repo).await?;
        entry.retry().await?;
        assert_refused(&doc.saved(Level::Relay).await);
        assert!(matches!(entry.retry().await, Err(Error::NoRefusedWork(_))));
        only_entry(&repo).await?.discard().await?;
        assert!(repo.refused().await?.is_empty());

        relay.stop().await?;
        set(&doc, "author", "max")?;
        drop(doc);
        let rules = dir.join("rules.toml");
        let flags = ["--rules", &*rules.to_string_lossy()];
        let (synced, restarted) = tokio::join!(repo.synced(), relay.restart_with(&flags));
        restarted?;
        assert_refused(&synced);
        repo.close().await?;

        relay.restart().await?;
        let repo = Repo::open(dir.join("a"))?;
        only_entry(&repo).await?.retry().await?;
        assert!(repo.refused().await?.is_empty());
        repo.connect(&relay.url()).await?;
        repo.synced().await?;
        assert_eq!(on_relay(&relay).await?, by("max", ""));
        Ok(())
    })
}

#[test]
fn a_long_run_of_offline_edits_loses_only_the_refused_one() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let (repo, doc) = offline(dir).await?;
        set(&doc, "author", "eve")?;
        // That many records are due for a checkpoint.
        (0..1_100).try_for_each(|_| prepend(&doc, "x"))?;
        repo.close().await?;

        let repo = Repo::open(dir.join("a"))?;
        repo.connect(&relay.url()).await?;
        settle(&repo).await?;
        assert_eq!(on_relay(&relay).await?, by("ada", &"x".repeat(1_100)));
        only_entry(&repo).await.map(drop)
    })
}

/// Waits until a repo is synced, whether or not a refusal has arrived yet.
async fn settle(repo: &Repo) -> Result<()> {
    match repo.synced().await {
        Err(Error::Refused { .. }) => Ok(()),
        synced => Ok(synced?),
    }
}

#[test]
fn work_that_exceeds_a_quota_stays_until_it_is_set_aside() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--quota", "trip:bytes=10KB"]).await?;
        let repo = relay.repo("a").await?;
        let (doc, mut events) = (repo.doc("trip").await?, repo.events());
        prepend(&doc, "1")?;
        doc.saved(Level::Relay).await?;
        let noise = (1..8_000u64).map(|it| format!("{:x}", it.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        set(&doc, "photo", &noise.collect::<String>())?;
        prepend(&doc, "3")?;
        receive(
            &mut events,
            |it| matches!(it, Event::Refused(it) if it.applied),
        )
        .await;
        repo.close().await?;

        let (repo, doc) = offline(dir).await?;
        let entry = only_entry(&repo).await?;
        assert_eq!((entry.code, entry.applied), (ErrorCode::QUOTA_BYTES, true));
        assert!(matches!(entry.discard().await, Err(Error::NotSetAside(_))));
        assert!(doc.read(|it| it.map("meta").has("photo")));

        repo.connect(&relay.url()).await?;
        entry.set_aside().await?;
        repo.synced().await?;
        assert!(!doc.read(|it| it.map("meta").has("photo")));
        assert_eq!(on_relay(&relay).await?, by("", "31"));
        let entry = only_entry(&repo).await?;
        assert!(!entry.applied);
        entry.discard().await?;
        assert!(repo.refused().await?.is_empty());
        Ok(())
    })
}

#[test]
fn two_repos_on_one_folder_lose_and_double_no_edit_during_a_refusal() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let ((repo, doc), (other, other_doc)) = (offline(dir).await?, offline(dir).await?);
        let (mut changes, mut other_changes) = (doc.changes(), other_doc.changes());
        set(&doc, "author", "eve")?;
        receive(&mut other_changes, |it| it.origin == Origin::Storage).await;
        repo.connect(&relay.url()).await?;

        // Both keep typing until they have moved to the new copy.
        let (mut typed, mut moved) = (0, 0);
        while moved < 2 {
            prepend(&doc, "a")?;
            prepend(&other_doc, "b")?;
            typed += 1;
            doc.saved(Level::Local).await?;
            for changes in [&mut changes, &mut other_changes] {
                let all = std::iter::from_fn(|| changes.try_next());
                moved += all.filter(|it| it.origin == Origin::Refusal).count();
            }
        }
        assert_eq!(other_doc.read(author).as_deref(), Some("ada"));
        other.close().await?;
        repo.refresh();
        settle(&repo).await?;

        let (author, text) = on_relay(&relay).await?;
        let counts = ['a', 'b'].map(|letter| text.matches(letter).count());
        assert_eq!((&*author, counts), ("ada", [typed; 2]));
        assert_eq!(body(&doc), text);
        only_entry(&repo).await.map(drop)
    })
}

#[test]
fn another_thread_can_edit_during_a_refusal_and_a_retry() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let repo = relay.repo("a").await?;
        let (doc, mut events) = (repo.doc("trip").await?, repo.events());
        let (stop, stopped) = mpsc::channel::<()>();
        let typist = thread::spawn({
            let doc = doc.clone();
            move || {
                let pause = || stopped.recv_timeout(Duration::from_millis(1));
                let keys =
                    (0..2_000).take_while(|_| pause() == Err(mpsc::RecvTimeoutError::Timeout));
                keys.map(|_| prepend(&doc, "x"))
                    .collect::<Result<Vec<()>, _>>()
            }
        });
        set(&doc, "author", "eve")?;
        receive(&mut events, |it| matches!(it, Event::Refused(_))).await;
        only_entry(&repo).await?.retry().await?;
        receive(&mut events, |it| matches!(it, Event::Refused(_))).await;
        drop(stop);
        let typed = typist.join().expect("no panic")?.len();
        repo.synced().await?;
        assert_eq!(on_relay(&relay).await?, by("ada", &"x".repeat(typed)));
        only_entry(&repo).await.map(drop)
    })
}

#[test]
fn the_next_run_finishes_a_replacement_that_has_stopped_halfway() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let (repo, doc) = offline(dir).await?;
        set(&doc, "author", "eve")?;
        prepend(&doc, "later")?;
        // This folder keeps the entry from being written, after the log has been replaced.
        let hash = driftwood_sync::PurgeId::of(&DocumentName::new("trip")?);
        let obstacle = dir.join(format!("a/refused/{hash}.partial"));
        fs::create_dir_all(&obstacle)?;
        let mut events = repo.events();
        repo.connect(&relay.url()).await?;
        receive(&mut events, |it| matches!(it, Event::Error { .. })).await;
        let _fails = repo.close().await;
        assert!(dir.join("a/refused/redo").exists());
        fs::remove_dir(&obstacle)?;

        let (repo, doc) = offline(dir).await?;
        assert_eq!(content(&doc), by("ada", "later"));
        repo.connect(&relay.url()).await?;
        repo.synced().await?;
        assert_eq!(on_relay(&relay).await?, by("ada", "later"));
        only_entry(&repo).await.map(drop)
    })
}
