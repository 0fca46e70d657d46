//! Editing, durability, background sync, presence and authentication.

use std::fs;

use anyhow::{Context as _, Result};
use driftwood_client::crdt::{Doc, EditError};
use driftwood_client::{Error, ErrorCode, Event, Level, Options, Origin, Repo};

use crate::support::{Relay, body, create_notes, prepend, receive, run};

#[test]
fn dropping_a_repo_stores_its_edits_and_frees_its_replica_id() -> Result<()> {
    run(async |dir| {
        for text in ["c", "b", "a"] {
            prepend(&Repo::open(dir)?.doc("trip").await?, text)?;
        }
        let doc = Repo::open(dir)?.doc("trip").await?;
        assert_eq!(body(&doc), "abc");
        assert_eq!(doc.read(|doc| doc.version().len()), 1);
        Ok(())
    })
}

#[test]
fn invalid_arguments_a_missing_relay_and_a_closed_repo_return_errors() -> Result<()> {
    run(async |dir| {
        let repo = Repo::open(dir)?;
        assert!(matches!(repo.doc("").await, Err(Error::Name(_))));
        assert!(matches!(
            repo.connect("localhost").await,
            Err(Error::Address(_))
        ));
        let doc = repo.doc("trip").await?;
        assert!(matches!(
            doc.edit(|edit| edit.text("body").insert(9, "x")),
            Err(Error::Edit(_))
        ));
        assert!(doc.set_presence([0; 4097]).is_err());
        prepend(&doc, "kept")?;
        assert!(matches!(
            doc.edit(|edit| edit.map("body").set("key", 1)),
            Err(Error::Edit(EditError::OtherKind { .. }))
        ));
        assert!(matches!(doc.saved(Level::Relay).await, Err(Error::NoRelay)));
        assert!(matches!(doc.synced().await, Err(Error::NoRelay)));
        let mut changes = doc.changes();
        repo.close().await?;
        assert!(changes.next().await.is_none());
        assert!(matches!(prepend(&doc, "late"), Err(Error::Closed)));
        assert!(matches!(repo.doc("trip").await, Err(Error::Closed)));
        assert_eq!(body(&doc), "kept");
        Ok(())
    })
}

#[test]
fn changes_are_reported_with_their_origin_once_they_are_stored() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (repo, remote) = (relay.repo("a").await?, relay.repo("b").await?);
        let sibling = Repo::open(dir.join("a"))?;
        let doc = repo.doc("trip").await?;
        let mut changes = doc.changes();
        for (writer, origin, length) in [
            (&repo, Origin::Local, 1),
            (&sibling, Origin::Storage, 2),
            (&remote, Origin::Relay, 3),
        ] {
            prepend(&writer.doc("trip").await?, "x")?;
            assert_eq!(changes.next().await.context("a change")?.origin, origin);
            assert_eq!(
                repo.storage()
                    .transaction()?
                    .read(doc.name())?
                    .text("body")
                    .len(),
                length
            );
        }
        Ok(())
    })
}

#[test]
fn concurrent_writers_converge_across_a_relay_restart() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let mut docs = Vec::new();
        for device in ["a", "a", "b"] {
            docs.push(relay.repo(device).await?.doc("trip").await?);
        }
        let writers = docs.iter().cloned().map(|doc| {
            tokio::spawn(async move {
                for _ in 0..10 {
                    (0..100).try_for_each(|_| prepend(&doc, "x"))?;
                    doc.saved(Level::Local).await?;
                }
                doc.saved(Level::Relay).await
            })
        });
        let writers = writers.collect::<Vec<_>>();
        relay.restart().await?;
        for writer in writers {
            writer.await??;
        }
        for doc in &docs {
            let mut changes = doc.changes();
            while body(doc).len() < 3_000 {
                changes.next().await;
            }
            assert_eq!(doc.read(Doc::canonical), docs[0].read(Doc::canonical));
        }
        Ok(())
    })
}

#[test]
fn closed_documents_sync_in_the_background() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let names = create_notes(&Repo::open(dir.join("a"))?, 300)?;
        relay.repo("a").await?.synced().await?;
        let other = relay.repo("b").await?;
        other.track(names.clone(), Level::Relay);
        other.synced().await?;
        let transaction = other.storage().transaction()?;
        for name in names {
            assert_eq!(
                transaction.read(&name)?.text("body").to_string(),
                name.as_str()
            );
        }
        Ok(())
    })
}

#[test]
fn an_edit_that_cannot_be_stored_is_reported_withheld_and_retried() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = Repo::open(dir.join("a"))?;
        let doc = repo.doc("trip").await?;
        let mut changes = doc.changes();
        fs::remove_file(dir.join("a/lock"))?;
        fs::create_dir(dir.join("a/lock"))?;
        prepend(&doc, "Boots")?;
        assert!(matches!(
            doc.saved(Level::Local).await,
            Err(Error::Io { .. })
        ));
        repo.connect(&relay.url()).await?;
        doc.synced().await?;
        let other = relay.repo("b").await?.doc("trip").await?;
        let mut arrivals = other.changes();
        other.synced().await?;
        assert_eq!(body(&other), "");
        assert!(changes.try_next().is_none());

        fs::remove_dir(dir.join("a/lock"))?;
        arrivals.next().await;
        assert_eq!(body(&other), "Boots");
        Ok(())
    })
}

#[test]
fn a_replica_id_that_a_clone_has_used_is_replaced() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = Repo::open(dir.join("a"))?;
        let (mut events, doc) = (repo.events(), repo.doc("trip").await?);
        let same_id = Options::default().replica(doc.read(Doc::replica));
        let clone = relay.repo_with("b", same_id).await?.doc("trip").await?;
        prepend(&clone, "map")?;
        clone.saved(Level::Relay).await?;

        repo.connect(&relay.url()).await?;
        receive(&mut events, |it| {
            matches!(
                it,
                Event::ReplicaChanged {
                    forked: Some(_),
                    ..
                }
            )
        })
        .await;
        doc.synced().await?;
        let mut changes = clone.changes();
        prepend(&doc, "Boots, ")?;
        changes.next().await;
        assert_eq!(body(&clone), "Boots, map");
        assert_eq!(clone.read(|doc| doc.version().len()), 2);
        Ok(())
    })
}

#[test]
fn presence_lasts_until_the_handle_is_dropped() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (a, b) = (relay.repo("a").await?, relay.repo("b").await?);
        let mut events = b.events();
        let (here, there) = (a.doc("trip").await?, b.doc("trip").await?);
        here.set_presence("42")?;
        receive(&mut events, |it| {
            matches!(it, Event::Presence { state: Some(_), .. })
        })
        .await;
        assert!(there.peers().await?.values().map(|it| &**it).eq([b"42"]));
        drop(here);
        receive(&mut events, |it| {
            matches!(it, Event::Presence { state: None, .. })
        })
        .await;
        assert!(there.peers().await?.is_empty());
        Ok(())
    })
}

#[test]
fn a_refused_login_fails_saved_and_a_new_token_resumes_syncing() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let repo = relay.repo("a").await?;
        let (mine, foreign) = (repo.doc("ada/trip").await?, repo.doc("bo/trip").await?);
        prepend(&mine, "Boots")?;
        assert_eq!(
            mine.saved(Level::Relay).await.map_err(|it| it.code()),
            Err(Some(ErrorCode::Unauthenticated))
        );
        let token = relay.token("ada", "ada/*:write")?;
        repo.set_token(&token);
        mine.saved(Level::Relay).await?;
        assert_eq!(
            foreign.synced().await.map_err(|it| it.code()),
            Err(Some(ErrorCode::Forbidden))
        );

        let options = Options::default()
            .token_callback(move || std::future::ready(anyhow::Ok(token.clone())));
        let copy = relay.repo_with("b", options).await?.doc("ada/trip").await?;
        copy.synced().await?;
        assert_eq!(body(&copy), "Boots");
        Ok(())
    })
}
