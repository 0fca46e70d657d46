//! Undo and redo.

use anyhow::{Context as _, Result};
use driftwood_client::crdt::{Doc, Kind, Path, UndoOptions};
use driftwood_client::{Document, Error, Event, Level, Origin, Repo, UndoManager};

use crate::support::{Relay, body, prepend, receive, run};

/// Returns options for the named root texts, under which each edit is its own step.
fn ungrouped(texts: &[&str]) -> UndoOptions {
    let scopes = texts.iter().map(|name| Path::root(name, Kind::Text));
    UndoOptions {
        scopes: scopes.collect(),
        group_ms: 0,
        ..UndoOptions::default()
    }
}

fn prepend_undoably(undo: &UndoManager, text: &str) -> driftwood_client::Result<()> {
    undo.edit(|edit| edit.text("body").insert(0, text))
}

async fn wait_for_body(doc: &Document, expected: &str) {
    let mut changes = doc.changes();
    while body(doc) != expected {
        changes.next().await;
    }
}

#[test]
fn erasure_covers_the_copy_of_a_concurrent_undo() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let (doc, remote) = (
            repo.doc("trip").await?,
            relay.repo("b").await?.doc("trip").await?,
        );
        prepend(&remote, "code 4471")?;
        wait_for_body(&doc, "code 4471").await;

        repo.disconnect();
        let undo = doc.undo_manager(ungrouped(&[]))?;
        undo.edit(|edit| edit.text("body").delete(0..9))?;
        undo.undo()?;
        remote.edit(|edit| edit.text("body").erase(5..9))?;
        prepend(&doc, "a ")?;
        repo.connect(&relay.url()).await?;
        wait_for_body(&doc, "a code ").await;
        wait_for_body(&remote, "a code ").await;
        Ok(())
    })
}

#[test]
fn undo_and_redo_are_reported_stored_and_sent() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let (doc, remote) = (
            repo.doc("trip").await?,
            relay.repo("b").await?.doc("trip").await?,
        );
        let (undo, mut changes) = (doc.undo_manager(ungrouped(&[]))?, doc.changes());
        assert!(!undo.can_undo() && undo.undo()?.is_none());
        prepend_undoably(&undo, "tent")?;
        wait_for_body(&remote, "tent").await;
        changes.next().await;

        for (step, expected) in [
            (UndoManager::undo as fn(&_) -> _, ""),
            (UndoManager::redo, "tent"),
        ] {
            assert!(step(&undo)?.is_some());
            assert_eq!(body(&doc), expected);
            assert_eq!(undo.can_undo(), !expected.is_empty());
            assert_eq!(undo.can_redo(), expected.is_empty());
            let change = changes.next().await.context("a change")?;
            assert_eq!(change.origin, Origin::Local);
            assert!(!change.changes.is_empty());
            let stored = repo.storage().transaction()?.read(doc.name())?;
            assert_eq!(stored.text("body").to_string(), expected);
            wait_for_body(&remote, expected).await;
        }
        Ok(())
    })
}

#[test]
fn undo_keeps_untracked_remote_and_other_processes_edits() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        let undo = doc.undo_manager(ungrouped(&[]))?;
        prepend_undoably(&undo, "mine")?;
        prepend(&doc, "untracked ")?;
        doc.saved(Level::Relay).await?;
        let remote = relay.repo("b").await?.doc("trip").await?;
        remote.synced().await?;
        prepend(&remote, "remote ")?;
        wait_for_body(&doc, "remote untracked mine").await;
        doc.saved(Level::Local).await?;
        prepend(&Repo::open(dir.join("a"))?.doc("trip").await?, "sibling ")?;
        wait_for_body(&doc, "sibling remote untracked mine").await;

        assert!(undo.undo()?.is_some() && undo.undo()?.is_none());
        assert_eq!(body(&doc), "sibling remote untracked ");
        Ok(())
    })
}

#[test]
fn edits_within_the_grouping_time_form_one_step_until_grouping_stops() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        let undo = doc.undo_manager(UndoOptions {
            group_ms: u64::MAX,
            ..UndoOptions::default()
        })?;
        prepend_undoably(&undo, "d")?;
        prepend_undoably(&undo, "c")?;
        undo.stop_grouping();
        prepend_undoably(&undo, "b")?;
        prepend_undoably(&undo, "a")?;
        for expected in ["cd", ""] {
            undo.undo()?;
            assert_eq!(body(&doc), expected);
        }
        Ok(())
    })
}

#[test]
fn steps_beyond_the_depth_are_dropped_and_clear_drops_the_rest() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        let with_depth = |depth| UndoOptions {
            depth,
            ..ungrouped(&[])
        };
        let refused = doc.undo_manager(with_depth(0));
        assert!(matches!(refused, Err(Error::UndoDepth)));
        let undo = doc.undo_manager(with_depth(2))?;
        for text in ["c", "b", "a"] {
            prepend_undoably(&undo, text)?;
        }
        while undo.undo()?.is_some() {}
        assert_eq!(body(&doc), "c");
        undo.redo()?;
        assert!(undo.can_undo() && undo.can_redo());
        undo.clear();
        assert!(!undo.can_undo() && !undo.can_redo());
        Ok(())
    })
}

#[test]
fn an_edit_of_several_containers_is_undone_only_within_the_scopes() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        let undo = doc.undo_manager(ungrouped(&["title", "body"]))?;
        let other = doc.undo_manager(ungrouped(&["notes"]))?;
        let names = ["title", "body", "notes"];
        undo.edit(|edit| names.iter().try_for_each(|it| edit.text(it).insert(0, "x")))?;
        assert!(!other.can_undo());
        undo.undo()?;
        let texts = doc.read(|doc| names.map(|it| doc.text(it).to_string()));
        assert_eq!(texts, ["", "", "x"]);
        Ok(())
    })
}

#[test]
fn overlapping_scopes_are_refused_until_the_first_manager_is_dropped() -> Result<()> {
    run(async |dir| {
        let repo = Repo::open(dir)?;
        let (first, second) = (repo.doc("trip").await?, repo.doc("trip").await?);
        let undo = first.undo_manager(ungrouped(&["body"]))?;
        prepend_undoably(&undo, "tent")?;
        let refused = second.undo_manager(ungrouped(&[]));
        assert!(matches!(refused, Err(Error::UndoScope(_))));
        drop(undo);
        assert!(!second.undo_manager(ungrouped(&[]))?.can_undo());
        Ok(())
    })
}

#[test]
fn a_step_returns_the_data_that_was_attached_before_it() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        let undo = doc.undo_manager(ungrouped(&[]))?;
        undo.attach("at 0");
        prepend_undoably(&undo, "tent")?;
        undo.attach("at 4");
        assert_eq!(undo.undo()?.context("a step")?.data, b"at 0");
        assert_eq!(undo.redo()?.context("a step")?.data, b"at 4");
        Ok(())
    })
}

#[test]
fn a_failed_edit_leaves_no_undo_step() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        let undo = doc.undo_manager(ungrouped(&[]))?;
        let failed = undo.edit(|edit| {
            edit.text("body").insert(0, "tent")?;
            edit.text("body").insert(99, "outside")
        });
        assert!(matches!(failed, Err(Error::Edit(_))));
        assert_eq!(body(&doc), "");
        assert!(!undo.can_undo());
        Ok(())
    })
}

#[test]
fn undo_works_across_a_change_of_the_replica_id() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let (doc, mut events) = (repo.doc("trip").await?, repo.events());
        doc.edit(|edit| {
            edit.text("body").insert(0, "old")?;
            edit.map("meta").set("days", 1)?;
            edit.counter("likes").add(1)
        })?;
        let (before, first_id) = doc.read(|doc| (doc.to_value(), doc.replica()));
        let undo = doc.undo_manager(ungrouped(&[]))?;
        undo.edit(|edit| {
            edit.text("body").replace(0..3, "new")?;
            edit.map("meta").set("days", 2)?;
            edit.counter("likes").add(5)
        })?;
        let after = doc.read(Doc::to_value);

        // Removing a document retires every replica ID that has written in it.
        let scrap = repo.doc("scrap").await?;
        prepend(&scrap, "x")?;
        scrap.saved(Level::Relay).await?;
        drop(scrap);
        let mut transaction = repo.storage().transaction()?;
        let stored = transaction.documents()?;
        let scrap = stored.iter().find(|it| it.name.as_str() == "scrap");
        transaction.force_remove(scrap.context("the scrap is stored")?)?;
        drop(transaction);
        receive(&mut events, |it| matches!(it, Event::ReplicaChanged { .. })).await;
        assert_ne!(doc.read(Doc::replica), first_id);

        undo.undo()?;
        assert_eq!(doc.read(Doc::to_value), before);
        undo.redo()?;
        assert_eq!(doc.read(Doc::to_value), after);
        doc.saved(Level::Relay).await?;
        let remote = relay.repo("b").await?.doc("trip").await?;
        remote.synced().await?;
        assert_eq!(remote.read(Doc::canonical), doc.read(Doc::canonical));
        Ok(())
    })
}

#[test]
fn undo_does_not_restore_content_that_another_device_erased() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        prepend(&doc, "public secret")?;
        doc.saved(Level::Relay).await?;
        let (remote, there) = relay.offline_copy("b").await?;

        let undo = doc.undo_manager(ungrouped(&[]))?;
        undo.edit(|edit| edit.text("body").delete(0..13))?;
        let mut changes = doc.changes();
        there.edit(|edit| edit.text("body").erase(6..13))?;
        remote.connect(&relay.url()).await?;
        receive(&mut changes, |it| it.origin == Origin::Relay).await;
        undo.undo()?;
        assert_eq!(body(&doc), "public");
        Ok(())
    })
}

#[test]
fn undo_fails_after_the_repo_is_closed() -> Result<()> {
    run(async |dir| {
        let repo = Repo::open(dir)?;
        let doc = repo.doc("trip").await?;
        let undo = doc.undo_manager(ungrouped(&["body"]))?;
        prepend_undoably(&undo, "tent")?;
        repo.close().await?;
        assert!(matches!(undo.undo(), Err(Error::Closed)));
        assert!(matches!(prepend_undoably(&undo, "x"), Err(Error::Closed)));
        let late = doc.undo_manager(ungrouped(&["title"]));
        assert!(matches!(late, Err(Error::Closed)));
        assert_eq!(body(&doc), "tent");
        Ok(())
    })
}
