//! Searches the network traffic and the relay's data for a document's content.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use driftwood_client::Level;
use driftwood_client::crdt::{Expand, Unit, codec};
use driftwood_store::{LogStore, Store as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::{PLAN, code, device, download, new_vault, offline_device, refer, referred_file, until};
use crate::support::{Relay, body, command, prepend, run};

/// They share no substring that a compressor could replace.
const MARKERS: [&str; 8] = [
    TEXT, KEY, MARK, PRESENCE, FILE, FILE_NAME, MEDIA_TYPE, CLOSED,
];
const TEXT: &str = "albatross";
const KEY: &str = "buckwheat";
const MARK: &str = "cormorant";
const PRESENCE: &str = "dandelion";
const FILE: &str = "edelweiss";
const FILE_NAME: &str = "foxgloves";
const MEDIA_TYPE: &str = "goldfinch";
const CLOSED: &str = "hollyhock";

/// A proxy that records everything that clients send to the relay.
pub(super) struct Recorder {
    pub(super) url: String,
    connections: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Recorder {
    pub(super) async fn start(relay: &Relay) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let recorder = Self {
            url: format!("ws://{}", listener.local_addr()?),
            connections: Arc::default(),
        };
        let (all, target) = (
            Arc::clone(&recorder.connections),
            relay.config.listen.clone(),
        );
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, target.clone(), Arc::clone(&all)));
            }
        });
        Ok(recorder)
    }

    pub(super) fn has_seen(&self, text: &str) -> bool {
        let connections = self.connections.lock().expect("no panic");
        connections
            .iter()
            .any(|it| find(&unmasked(it), text).is_some())
    }
}

async fn forward(
    mut client: TcpStream,
    target: String,
    all: Arc<Mutex<Vec<Vec<u8>>>>,
) -> Result<()> {
    let mut relay = TcpStream::connect(target).await?;
    let ((mut from_client, mut to_client), (mut from_relay, mut to_relay)) =
        (client.split(), relay.split());
    let index = {
        let mut all = all.lock().expect("no panic");
        all.push(Vec::new());
        all.len() - 1
    };
    let record = async {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = from_client.read(&mut buffer).await? {
            all.lock().expect("no panic")[index].extend(&buffer[..length]);
            to_relay.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = record => result,
        _ = tokio::io::copy(&mut from_relay, &mut to_client) => Ok(()),
    }
}

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes
        .windows(text.len())
        .position(|it| it == text.as_bytes())
}

/// Returns the payloads of a WebSocket connection, or the bytes of any other.
fn unmasked(bytes: &[u8]) -> Vec<u8> {
    let Some(end) = find(bytes, "\r\n\r\n").filter(|_| bytes.starts_with(b"GET /sync")) else {
        return bytes.to_vec();
    };
    let (mut payloads, mut rest) = (bytes[..end].to_vec(), &bytes[end + 4..]);
    while rest.len() >= 8 {
        let (length, at) = match rest[1] & 0x7f {
            127 => unreachable!("the tests send no frame above 64 KiB"),
            126 => (u16::from_be_bytes([rest[2], rest[3]]).into(), 8),
            length => (usize::from(length), 6),
        };
        let masked = rest[at..]
            .iter()
            .take(length)
            .zip(rest[at - 4..at].iter().cycle());
        payloads.extend(masked.map(|(byte, mask)| byte ^ mask));
        rest = rest.get(at + length..).unwrap_or_default();
    }
    payloads
}

/// Syncs every marker live, from a closed document and in a refill. Returns those that were sent, and those in the relay's
/// records or backup.
async fn exposed_markers(dir: &Path, name: &str) -> Result<[BTreeSet<&'static str>; 2]> {
    let (mut relay, vault) = (Relay::start(dir).await?, new_vault());
    let (recorder, writer) = (
        Recorder::start(&relay).await?,
        offline_device(dir, "a", &vault)?,
    );
    writer.connect(&recorder.url).await?;
    let reader = device(&relay, "b", &vault).await?;
    let (doc, copy) = (writer.doc(name).await?, reader.doc(name).await?);
    doc.synced().await?;
    prepend(&doc, TEXT)?;
    doc.edit(|edit| edit.map("meta").set(KEY, true))?;
    doc.edit(|edit| {
        edit.text("body")
            .mark(Unit::Chars, 0..3, MARK, true, Expand::After)
    })?;
    refer(
        &doc,
        &doc.attach(FILE)
            .await?
            .with_name(FILE_NAME)
            .with_media_type(MEDIA_TYPE),
    )?;
    doc.set_presence(PRESENCE)?;
    doc.saved(Level::Relay).await?;
    let version = doc.read(|it| it.version().clone());
    until(async || {
        let has_presence = copy
            .peers()
            .await?
            .values()
            .any(|it| **it == *PRESENCE.as_bytes());
        Ok(has_presence && copy.read(|it| *it.version() == version))
    })
    .await?;
    writer.close().await?;

    let writer = offline_device(dir, "a", &vault)?;
    prepend(&writer.doc(name).await?, CLOSED)?;
    writer.close().await?;
    let sync_closed = async || {
        let writer = offline_device(dir, "a", &vault)?;
        writer.connect(&recorder.url).await?;
        writer.synced().await?;
        anyhow::Ok(writer.close().await?)
    };
    sync_closed().await?;
    until(async || Ok(body(&copy).starts_with(CLOSED))).await?;
    reader.close().await?;
    relay.stop().await?;
    let mut stored = LogStore::open(&relay.config.data)?.load(doc.name())?;
    let unpacked: Vec<_> = stored.iter().filter_map(|it| codec::unpacked(it)).collect();
    stored.extend(unpacked.into_iter().map(Arc::from));
    let [file, data] = [&dir.join("backup"), &relay.config.data].map(|it| it.display().to_string());
    tokio::task::spawn_blocking(move || command("backup", &[&file, "--data", &data])).await??;
    stored.push(std::fs::read(dir.join("backup"))?.into());

    relay.config.data = dir.join("empty");
    relay.restart().await?;
    sync_closed().await?;
    let late = device(&relay, "c", &vault).await?;
    assert_eq!(download(&late, name).await?, [CLOSED, TEXT].concat());
    assert_eq!(referred_file(&late.doc(name).await?).await?, FILE);
    let stored = stored.concat();
    Ok([
        MARKERS
            .into_iter()
            .filter(|it| recorder.has_seen(it))
            .collect(),
        MARKERS
            .into_iter()
            .filter(|it| find(&stored, it).is_some())
            .collect(),
    ])
}

#[test]
fn no_frame_request_record_or_backup_has_content_of_an_encrypted_document() -> Result<()> {
    run(async |dir| {
        assert_eq!(exposed_markers(dir, PLAN).await?, [[].into(), [].into()]);
        Ok(())
    })
}

#[test]
fn the_same_search_finds_the_content_of_a_plain_document() -> Result<()> {
    run(async |dir| {
        let [sent, stored] = exposed_markers(dir, "team/plan").await?;
        assert_eq!(sent, MARKERS.into());
        assert_eq!(&sent - &stored, [PRESENCE].into());
        Ok(())
    })
}

#[test]
fn the_shared_history_is_refused_without_a_request() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (recorder, repo) = (
            Recorder::start(&relay).await?,
            offline_device(dir, "a", &new_vault())?,
        );
        let history = repo.doc(PLAN).await?.history();
        for _offline_then_online in 0..2 {
            let codes = [
                code(history.list(1, None).await),
                code(history.read("ab").await.map(drop)),
                code(history.diff(None, "ab").await),
                code(history.name(Some("label"), None).await),
                code(history.authors().await),
                code(history.restore("ab").await),
                code(history.forget("ab").await),
            ];
            assert_eq!(codes, ["HISTORY_UNSUPPORTED"; 7]);
            repo.connect(&recorder.url).await?;
            repo.synced().await?;
        }
        assert!(!recorder.has_seen("/api/history"));
        Ok(())
    })
}
