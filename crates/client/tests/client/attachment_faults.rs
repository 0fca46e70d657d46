//! Attachments while requests stall, the data folder is locked or fails, and documents are purged.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use driftwood_client::{AttachmentRef, Document, DownloadOptions, Error, Event, Level, Repo};
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::support::{Relay, run};

/// A proxy that holds back the first request with one method.
struct Proxy {
    url: String,
    is_holding: watch::Sender<bool>,
}

impl Proxy {
    async fn start(relay: &Relay, method: &'static str) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let proxy = Self {
            url: format!("ws://{}", listener.local_addr()?),
            is_holding: watch::Sender::default(),
        };
        let (target, is_holding) = (relay.config.listen.clone(), proxy.is_holding.clone());
        let first = Arc::new(Semaphore::new(1));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (is_holding, first) = (is_holding.clone(), Arc::clone(&first));
                let (mut responses, mut upstream) = TcpStream::connect(&target).await?.into_split();
                let (mut requests, mut downstream) = client.into_split();
                let mut released = is_holding.subscribe();
                tokio::spawn(async move {
                    let _ = io::copy(&mut responses, &mut downstream).await;
                    // The relay closes an idle connection, which must not end the stall.
                    let _ = released.wait_for(|it| !it).await;
                });
                tokio::spawn(async move {
                    let mut buffer = vec![0; 1 << 16];
                    while let length @ 1.. = requests.read(&mut buffer).await? {
                        if buffer.starts_with(method.as_bytes()) && first.forget_permits(1) == 1 {
                            is_holding.send_replace(true);
                            is_holding.subscribe().wait_for(|it| !it).await?;
                        }
                        upstream.write_all(&buffer[..length]).await?;
                    }
                    anyhow::Ok(())
                });
            }
            anyhow::Ok(())
        });
        Ok(proxy)
    }

    async fn holds(&self) -> Result<()> {
        self.is_holding.subscribe().wait_for(|it| *it).await?;
        Ok(())
    }
}

fn refer(doc: &Document, reference: &AttachmentRef) -> Result<()> {
    Ok(doc.edit(|edit| edit.map("files").set(reference.sha256(), reference))?)
}

#[test]
fn a_refusal_that_crosses_the_removal_of_its_reference_is_no_error() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--quota", "trip:bytes=100KB"]).await?;
        let (proxy, repo) = (
            Proxy::start(&relay, "POST").await?,
            Repo::open(dir.join("a"))?,
        );
        let doc = repo.doc("trip").await?;
        let reference = doc.attach(vec![7; 200_000]).await?;
        refer(&doc, &reference)?;
        doc.saved(Level::Local).await?;
        repo.connect(&proxy.url).await?;
        proxy.holds().await?;
        doc.synced().await?;

        // The engine waits for the folder while the refusal arrives. That arrival cannot be observed, and a longer pause changes nothing.
        let lock = repo.storage().transaction()?;
        doc.edit(|edit| edit.map("files").delete(reference.sha256()))?;
        proxy.is_holding.send_replace(false);
        sleep(Duration::from_millis(500)).await;
        drop(lock);
        repo.synced().await?;
        assert!(repo.storage().unsent_attachments()?.is_empty());
        Ok(())
    })
}

#[test]
fn the_file_of_a_copied_reference_is_queued_before_the_edit_is_stored() -> Result<()> {
    run(async |dir| {
        let repo = Repo::open(dir)?;
        let reference = repo.doc("original").await?.attach("abc").await?;
        let (copy, mut events) = (repo.doc("copy").await?, repo.events());
        repo.status().await?;

        let lock = repo.storage().transaction()?;
        refer(&copy, &reference)?;
        while !repo
            .storage()
            .unsent_attachments()?
            .contains_key(copy.name())
        {
            sleep(Duration::from_millis(10)).await;
        }
        drop(lock);
        copy.saved(Level::Local).await?;
        let mut events = std::iter::from_fn(|| events.try_next());
        let error = events.find(|it| matches!(it, Event::Error { .. }));
        assert!(error.is_none(), "storing the edit came first: {error:?}");
        Ok(())
    })
}

#[test]
fn a_copied_reference_is_not_saved_until_its_file_can_be_queued() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let reference = repo.doc("original").await?.attach("abc").await?;
        let copy = repo.doc("copy").await?;
        repo.synced().await?;
        let format = dir.join("a/attachments/FORMAT");
        fs::write(&format, "")?;
        refer(&copy, &reference)?;
        for level in [Level::Local, Level::Relay] {
            assert!(copy.saved(level).await.is_err(), "{level:?}");
        }

        fs::remove_file(&format)?;
        copy.saved(Level::Relay).await?;
        let reader = relay.repo("b").await?.doc("copy").await?;
        let options = DownloadOptions::default().wait(false);
        reader.attachment_with(&reference, options).await?;
        Ok(())
    })
}

#[test]
fn a_prefetch_gives_up_on_a_file_that_is_never_uploaded_and_keeps_the_others() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?.doc("trip").await?;
        let present = author.attach("abc").await?;
        // More of them than one prefetch works on at a time.
        for number in 0..20 {
            refer(&author, &AttachmentRef::new(format!("{number:064}"), 3)?)?;
        }
        author.saved(Level::Relay).await?;
        let repo = relay.repo("b").await?;
        let doc = repo.doc("trip").await?;
        doc.synced().await?;

        let prefetch = doc.prefetch_attachments(None, DownloadOptions::default());
        let result = timeout(Duration::from_secs(60), prefetch).await?;
        assert!(
            matches!(&result, Err(Error::Attachment(it)) if it.code() == "ATTACHMENT_MISSING"),
            "{result:?}"
        );
        repo.disconnect();
        doc.attachment(&present).await?;
        Ok(())
    })
}

#[test]
fn the_files_of_a_purged_document_are_not_offered_again() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let notes = repo.workspace("notes/").await?;
        let doc = notes.open("notes/secret").await?;
        refer(&doc, &doc.attach("uploaded").await?)?;
        notes.synced().await?;
        repo.disconnect();
        let unsent = doc.attach("unsent").await?;
        drop(doc);
        relay.purge("notes/secret").await?;
        repo.connect(&relay.url()).await?;
        notes.synced().await?;
        assert!(notes.names().await?.is_empty());

        repo.disconnect();
        let proxy = Proxy::start(&relay, "POST").await?;
        repo.connect(&proxy.url).await?;
        tokio::select! {
            result = notes.synced() => result?,
            _ = proxy.holds() => panic!("an upload has begun, which an emptied relay would accept"),
        }
        let files = repo.storage().unsent_attachments()?.into_values();
        assert_eq!(files.collect::<Vec<_>>(), [[unsent]]);
        Ok(())
    })
}

#[test]
fn a_stalled_upload_starts_again_after_half_a_minute() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (proxy, repo) = (
            Proxy::start(&relay, "PUT").await?,
            Repo::open(dir.join("a"))?,
        );
        repo.connect(&proxy.url).await?;
        let doc = repo.doc("trip").await?;
        doc.attach("abc").await?;
        proxy.holds().await?;
        timeout(Duration::from_secs(90), doc.saved(Level::Relay)).await??;
        Ok(())
    })
}
