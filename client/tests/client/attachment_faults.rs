//! Attachments while requests stall, the data folder is locked or fails, and documents are purged.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use driftwood_client::{AttachmentRef, Document, Level, Repo};
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{watch, Semaphore};
use tokio::time::sleep;

use crate::support::{run, Relay};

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
