//! A repo reports the truth when a callback panics or is slow, or when a document is removed under it.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use driftwood_client::crdt::EditError;
use driftwood_client::{Error, ErrorCode, Event, Level, Options, Repo};

use crate::support::{Relay, body, prepend, receive, run};

#[test]
fn a_token_callback_that_has_panicked_is_called_again() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let (token, has_panicked) = (relay.token("ada", "*:write")?, AtomicBool::new(false));
        let options = Options::default().token_callback(move || {
            assert!(has_panicked.swap(true, Ordering::Relaxed), "the first call");
            std::future::ready(anyhow::Ok(token.clone()))
        });
        let doc = relay.repo_with("a", options).await?.doc("trip").await?;
        prepend(&doc, "Boots")?;
        Ok(doc.saved(Level::Relay).await?)
    })
}

#[test]
fn an_edit_that_fails_or_panics_keeps_none_of_its_writes() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        let edit = || {
            doc.edit(|edit| -> Result<(), EditError> {
                edit.text("body").insert(0, "Boots")?;
                panic!("a bug in the app")
            })
        };
        assert!(catch_unwind(AssertUnwindSafe(edit)).is_err());
        let failed = doc.edit(|edit| {
            edit.text("body").insert(0, "Maps")?;
            edit.text("body").insert(99, "outside")
        });
        assert!(failed.is_err() && doc.read(|doc| doc.version().is_empty()));
        doc.edit(|edit| edit.text("body").insert(0, "Tent"))?;
        doc.saved(Level::Local).await?;
        assert_eq!(body(&Repo::open(dir)?.doc("trip").await?), "Tent");
        Ok(())
    })
}

#[test]
fn update_waits_for_a_slow_token_before_it_edits_an_unknown_document() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let token = relay.token("ada", "*:write")?;
        let author = relay
            .repo_with("a", Options::default().token(&token))
            .await?;
        prepend(&author.doc("notes/1").await?, "Boots")?;
        author.synced().await?;

        let options = Options::default().token_callback(move || {
            let token = token.clone();
            async {
                // This is longer than a deletion waits for a token.
                tokio::time::sleep(Duration::from_secs(3)).await;
                anyhow::Ok(token)
            }
        });
        let notes = relay
            .repo_with("b", options)
            .await?
            .workspace("notes/")
            .await?;
        let result = notes
            .update(["notes/1"], |edit, _| edit.text("body").insert(5, "!"))
            .await?;
        assert_eq!(result.updated.len(), 1);
        Ok(())
    })
}

#[test]
fn update_names_the_edits_that_wait_for_a_failing_disk() -> Result<()> {
    run(async |dir| {
        let notes = Repo::open(dir)?.workspace("notes/").await?;
        let result = notes
            .update(["notes/1", "other"], |edit, _| {
                fs::remove_file(dir.join("lock"))
                    .and_then(|()| fs::create_dir(dir.join("lock")))
                    .expect("the lock can be replaced");
                edit.text("body").insert(0, "Boots")
            })
            .await;
        let Err(Error::Update(result)) = result else {
            anyhow::bail!("the update did not fail: {result:?}");
        };
        assert_eq!(result.failed.len(), 2);
        assert_eq!(result.edited, ["notes/1".try_into()?]);
        Ok(())
    })
}

#[test]
fn an_open_document_that_was_removed_is_not_saved_or_sent_until_it_changes() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = Repo::open(dir.join("a"))?;
        let (doc, mut events) = (repo.doc("trip").await?, repo.events());
        prepend(&doc, "Boots")?;
        doc.saved(Level::Local).await?;
        let mut transaction = repo.storage().transaction()?;
        for stored in transaction.documents()? {
            transaction.force_remove(&stored)?;
        }
        drop(transaction);
        receive(&mut events, |it| {
            matches!(
                it,
                Event::Error {
                    error: Error::NotFound(_),
                    ..
                }
            )
        })
        .await;
        assert!(matches!(
            doc.saved(Level::Local).await,
            Err(Error::NotFound(_))
        ));

        repo.connect(&relay.url()).await?;
        let other = relay.repo("b").await?.doc("trip").await?;
        let mut arrivals = other.changes();
        other.synced().await?;
        assert_eq!(body(&other), "");
        prepend(&doc, "Big ")?;
        doc.saved(Level::Local).await?;
        arrivals.next().await;
        assert_eq!(body(&other), "Big Boots");
        Ok(())
    })
}

#[test]
fn a_purged_document_is_not_saved_on_the_relay_and_cannot_be_recovered() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let (notes, mut events) = (repo.workspace("notes/").await?, repo.events());
        let doc = notes.open("notes/1").await?;
        prepend(&doc, "Boots")?;
        notes.synced().await?;
        relay.purge("notes/1").await?;
        let is_purged = |error: &Error| error.code() == Some(ErrorCode::Purged);
        receive(
            &mut events,
            |it| matches!(it, Event::Error { error, .. } if is_purged(error)),
        )
        .await;
        notes.synced().await?;
        assert!(
            doc.saved(Level::Relay)
                .await
                .is_err_and(|it| is_purged(&it))
        );
        assert_eq!(doc.status().saved, Some(Level::Local));
        assert!(
            notes
                .recover("notes/1")
                .await
                .is_err_and(|it| is_purged(&it))
        );
        Ok(())
    })
}

#[test]
fn a_kept_file_is_downloaded_again_after_its_eviction() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let notes = repo.workspace("notes/").await?;
        notes.keep_attachments();
        let doc = notes.open("notes/1").await?;
        let reference = doc.attach("abc").await?;
        doc.edit(|edit| edit.map("files").set("scan", &reference))?;
        notes.synced().await?;
        doc.evict_attachments().await?;
        notes.synced().await?;
        repo.disconnect();
        doc.attachment(&reference).await?;
        Ok(())
    })
}
