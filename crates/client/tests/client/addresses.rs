//! Addresses work as typed, also behind a proxy, and one that cannot work says why.

use std::io::Read as _;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use driftwood_client::{Connection, ErrorCode, Event, Level, Repo};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Relay, body, prepend, receive, run};

/// A reverse proxy that replaces a text in the head of each request. It answers 502 while the relay is down.
struct Proxy {
    url: String,
    rewrite: Arc<Mutex<(&'static str, &'static str)>>,
}

impl Proxy {
    async fn start(relay: &Relay, from: &'static str, to: &'static str) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("HTTP://{}", listener.local_addr()?);
        let rewrite = Arc::new(Mutex::new((from, to)));
        let (current, upstream) = (Arc::clone(&rewrite), relay.config.listen.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let rewrite = *current.lock().expect("no panic");
                tokio::spawn(forward(client, upstream.clone(), rewrite));
            }
        });
        Ok(Self { url, rewrite })
    }
}

async fn forward(client: TcpStream, upstream: String, (from, to): (&str, &str)) -> Result<()> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while client.read_line(&mut head).await? > 2 {}
    let Ok(mut relay) = TcpStream::connect(upstream).await else {
        return Ok(client
            .write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
            .await?);
    };
    if !head.contains("websocket") {
        head = head.replacen("\r\n", "\r\nConnection: close\r\n", 1);
    }
    relay.write_all(head.replace(from, to).as_bytes()).await?;
    copy_bidirectional(&mut client, &mut relay).await?;
    Ok(())
}

#[test]
fn documents_and_attachments_sync_under_every_spelling_of_a_proxys_path() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let proxy = Proxy::start(&relay, " /team/", " /").await?;
        let (writer, reader) = (Repo::open(dir.join("a"))?, Repo::open(dir.join("b"))?);
        let (doc, copy) = (writer.doc("trip").await?, reader.doc("trip").await?);
        for path in ["/team", "/team/", "/team/sync", "/sync/"] {
            for repo in [&writer, &reader] {
                repo.connect(&format!("{}{path}", proxy.url)).await?;
            }
            let file = doc.attach(path).await?;
            doc.edit(|edit| edit.map("files").set(path, &file))?;
            doc.saved(Level::Relay).await?;
            copy.synced().await?;
            let mut content = String::new();
            copy.attachment(&file).await?.read_to_string(&mut content)?;
            assert_eq!(content, path);
        }

        *proxy.rewrite.lock().expect("no panic") = (" /socket ", " /sync ");
        writer.connect(&format!("{}/socket", proxy.url)).await?;
        prepend(&doc, "mapped")?;
        doc.saved(Level::Relay).await?;
        copy.synced().await?;
        assert_eq!(body(&copy), "mapped");
        Ok(())
    })
}

#[test]
fn a_wrong_scheme_and_an_untrusted_certificate_are_refusals_that_name_the_cause() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let listen = relay.config.listen.clone();
        let check = async |folder: &str, scheme: &str, cause: &str| -> Result<()> {
            let repo = Repo::open(dir.join(folder))?;
            let doc = repo.doc("trip").await?;
            prepend(&doc, "kept")?;
            repo.connect(&format!("{scheme}://{listen}")).await?;
            let error = doc.saved(Level::Relay).await.expect_err(cause);
            assert_eq!(error.code(), Some(ErrorCode::TLS_FAILED));
            assert!(error.to_string().contains(cause), "{error}");
            Ok(())
        };
        check("a", "wss", "use ws://").await?;

        let (cert, key) = (dir.join("cert"), dir.join("key"));
        let signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        std::fs::write(&cert, signed.cert.pem())?;
        std::fs::write(&key, signed.signing_key.serialize_pem())?;
        (relay.config.tls_cert, relay.config.tls_key) = (Some(cert), Some(key));
        relay.restart().await?;
        check("b", "ws", "use wss://").await?;
        check("c", "wss", "untrusted issuer").await
    })
}

#[test]
fn a_wrong_path_and_a_blocked_upgrade_are_refusals_and_an_outage_is_not() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let proxy = Proxy::start(&relay, " /sync ", " /other ").await?;
        let repo = Repo::open(dir.join("a"))?;
        let (mut events, doc) = (repo.events(), repo.doc("trip").await?);
        prepend(&doc, "kept")?;
        repo.connect(&proxy.url).await?;
        let error = doc.saved(Level::Relay).await.expect_err("a wrong path");
        assert_eq!(error.code(), Some(ErrorCode::WRONG_ADDRESS));

        *proxy.rewrite.lock().expect("no panic") = ("Upgrade: websocket\r\n", "");
        receive(&mut events, |it| {
            matches!(it, Event::Connection(Connection::Refused(error)) if error.code == ErrorCode::UPGRADE_BLOCKED)
        })
        .await;

        relay.stop().await?;
        receive(&mut events, |it| {
            matches!(it, Event::Connection(Connection::Offline { .. }))
        })
        .await;
        *proxy.rewrite.lock().expect("no panic") = ("", "");
        relay.restart().await?;
        Ok(doc.saved(Level::Relay).await?)
    })
}
