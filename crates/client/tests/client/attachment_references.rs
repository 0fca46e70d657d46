//! What becomes of attachments when references are copied or removed, and when a relay loses its files.

use std::fs;

use anyhow::Result;
use driftwood_client::{AttachmentRef, Document, DownloadOptions, Error, Event, Level, Repo};

use crate::support::{Relay, prepend, receive, run};

fn refer(doc: &Document, reference: &AttachmentRef) -> Result<()> {
    Ok(doc.edit(|edit| edit.map("files").set("photo", reference))?)
}

/// Attaches a file and refers to it. The document is closed afterwards.
async fn attach(repo: &Repo, name: &str, content: Vec<u8>) -> Result<AttachmentRef> {
    let doc = repo.doc(name).await?;
    let reference = doc.attach(content).await?;
    refer(&doc, &reference)?;
    Ok(reference)
}

/// Fails unless the device or its relay has the file now.
async fn fetch(repo: &Repo, name: &str, reference: &AttachmentRef) -> Result<()> {
    let (doc, options) = (repo.doc(name).await?, DownloadOptions::default());
    doc.attachment_with(reference, options.wait(false)).await?;
    Ok(())
}

#[test]
fn a_copied_reference_carries_its_file_from_this_device_or_on_the_relay() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let author = Repo::open(dir.join("a"))?;
        let reference = attach(&author, "original", vec![7; 2_500_000]).await?;
        refer(&author.doc("offline").await?, &reference)?;
        author
            .doc("original")
            .await?
            .discard_attachment(&reference)
            .await?;
        fetch(&author, "offline", &reference).await?;
        author.connect(&relay.url()).await?;
        author.synced().await?;

        let copy = relay.repo("b").await?.doc("online").await?;
        refer(&copy, &reference)?;
        copy.saved(Level::Relay).await?;
        let reader = relay.repo("c").await?;
        fetch(&reader, "offline", &reference).await?;
        fetch(&reader, "online", &reference).await
    })
}

#[test]
fn a_reference_without_a_file_is_reported_and_does_not_block_saving() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let (doc, mut events) = (repo.doc("trip").await?, repo.events());
        refer(&doc, &AttachmentRef::new("a".repeat(64), 3)?)?;
        doc.saved(Level::Relay).await?;
        receive(&mut events, |event| {
            matches!(event, Event::Error { error: Error::Attachment(it), .. } if it.code() == "ATTACHMENT_MISSING")
        })
        .await;
        // A reference that was written before the connection offers its file once more.
        repo.synced().await?;
        assert!(repo.storage().unsent_attachments()?.is_empty());
        Ok(())
    })
}

#[test]
fn a_refusal_ends_while_the_reference_is_removed_also_after_a_restart() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--quota", "trip:bytes=100KB"]).await?;
        let repo = relay.repo("a").await?;
        let reference = attach(&repo, "trip", vec![7; 200_000]).await?;
        assert!(repo.synced().await.is_err_and(|it| it.is_over_capacity()));
        let doc = repo.doc("trip").await?;
        doc.edit(|edit| edit.map("files").delete("photo"))?;
        repo.close().await?;

        let repo = relay.repo("a").await?;
        repo.synced().await?;
        let doc = repo.doc("trip").await?;
        prepend(&doc, "No photo after all.")?;
        doc.saved(Level::Relay).await?;
        refer(&doc, &reference)?;
        assert!(
            doc.saved(Level::Relay)
                .await
                .is_err_and(|it| it.is_over_capacity())
        );
        Ok(())
    })
}

#[test]
fn a_workspace_keeps_the_files_of_closed_documents_on_request() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (author, reader) = (relay.repo("a").await?, relay.repo("b").await?);
        let first = attach(&author, "notes/1", vec![1; 10]).await?;
        author.synced().await?;
        let notes = reader.workspace("notes/").await?;
        notes.synced().await?;
        notes.keep_attachments();
        let mut events = reader.events();
        let second = attach(&author, "notes/2", vec![2; 1_500_000]).await?;
        author.synced().await?;
        receive(
            &mut events,
            |it| matches!(it, Event::Stored(name) if name.as_str() == "notes/2"),
        )
        .await;
        notes.synced().await?;
        reader.close().await?;

        let offline = Repo::open(dir.join("b"))?;
        fetch(&offline, "notes/1", &first).await?;
        fetch(&offline, "notes/2", &second).await
    })
}

#[test]
fn eviction_keeps_a_file_offline_and_uploads_one_that_the_relay_lacks() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let reference = attach(&repo, "trip", vec![7; 10]).await?;
        repo.synced().await?;
        repo.close().await?;
        relay.stop().await?;
        fs::remove_dir_all(relay.config.data.join("attachments"))?;
        relay.restart().await?;

        let repo = Repo::open(dir.join("a"))?;
        let doc = repo.doc("trip").await?;
        doc.evict_attachments().await?;
        repo.connect(&relay.url()).await?;
        doc.synced().await?;
        doc.evict_attachments().await?;
        doc.saved(Level::Relay).await?;
        fetch(&relay.repo("b").await?, "trip", &reference).await
    })
}

#[test]
fn a_refusal_ends_when_another_device_removes_the_reference_from_a_closed_document() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--quota", "trip:bytes=100KB"]).await?;
        let author = relay.repo("a").await?;
        attach(&author, "trip", vec![7; 200_000]).await?;
        assert!(author.synced().await.is_err_and(|it| it.is_over_capacity()));
        let mut events = author.events();

        let doc = relay.repo("b").await?.doc("trip").await?;
        doc.synced().await?;
        doc.edit(|edit| edit.map("files").delete("photo"))?;
        doc.saved(Level::Relay).await?;
        receive(&mut events, |event| matches!(event, Event::Stored(_))).await;
        author.synced().await?;
        assert!(author.storage().unsent_attachments()?.is_empty());
        Ok(())
    })
}

#[test]
fn a_file_is_uploaded_again_if_its_reference_arrives_after_the_relay_has_freed_it() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let flags = [
            "--max-document-bytes",
            "64KiB",
            "--expire",
            ":attachments=1s",
        ];
        relay.restart_with(&flags).await?;
        let author = relay.repo("a").await?;
        let doc = author.doc("album").await?;
        let noise = (0..20_000_u64).map(|it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string());
        // The relay refuses this change, and all that follow it.
        prepend(&doc, &noise.collect::<String>())?;
        let reference = attach(&author, "album", b"scan".to_vec()).await?;
        let notes = relay.config.data.join("expiry.json");
        while !fs::read_to_string(&notes).is_ok_and(|it| it.contains("freed")) {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }

        relay.restart().await?;
        while doc.saved(Level::Relay).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        fetch(&relay.repo("b").await?, "album", &reference).await
    })
}
