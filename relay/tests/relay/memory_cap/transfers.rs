//! Uploads that never finish, and downloads that are never read.

use std::fmt::Write as _;
use std::path::Path;

use driftwood_crdt::{Doc, ReplicaId};
use driftwood_store::{LogStore, Store as _};
use driftwood_sync::{ErrorCode, Message, Part};
use futures_util::future::join_all;
use ring::digest::{SHA256, digest};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::scene::{Scene, body, eventually, exchange, request, status};
use super::socket::{Link, PART_BYTES, settle, total};
use super::{EXCESS, SHARE, assert_limited};
use crate::hostile::open;
use crate::support::{name, noise, soon};

const LARGE_BYTES: usize = 4 << 20;

/// The size of a small document. The relay puts documents below 64 KiB directly into a connection's send queue.
const SMALL_BYTES: usize = 56 << 10;
const SMALL_DOCUMENTS: usize = 8;

/// The largest HTTP body, and the size of an attachment's part.
const BODY_BYTES: usize = 1 << 20;

pub(super) fn store_documents(data: &Path) {
    let store = LogStore::open(data).expect("a new store");
    let small = (0..SMALL_DOCUMENTS).map(|number| (format!("small{number}"), SMALL_BYTES));
    for (document, bytes) in small.chain([("large".into(), LARGE_BYTES)]) {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(0);
        for key in 0..bytes / 4096 {
            edit.map("lines")
                .set(&key.to_string(), noise(key as u32, 4096))
                .expect("within limits");
        }
        let delta = edit.commit();
        store
            .append(&name(&document), &delta.encode(), delta.to())
            .expect("stored");
    }
    store.flush().expect("flushed");
}

/// Requests small documents on many connections, and never reads the replies.
pub(super) async fn stalled_sockets(scene: &Scene) -> Vec<Link> {
    let count = (EXCESS * SHARE).div_ceil(SMALL_DOCUMENTS * SMALL_BYTES);
    let links = Link::many(scene.address, &scene.token, count).await;
    for link in &links {
        link.set_reading(false);
        for number in 0..SMALL_DOCUMENTS {
            link.say(&open(number as u64, &format!("small{number}"), None));
        }
    }
    eventually("the user's buffers fill", async || {
        scene.metric("buffer_bytes").await > SHARE * 7 / 8
    })
    .await;
    links
}

/// Resumes reading the sockets of [`stalled_sockets`]. Each connection must receive its documents, or have been closed
/// for exceeding the user's memory budget.
pub(super) async fn resume(links: Vec<Link>) -> Vec<Link> {
    for link in &links {
        link.set_reading(true);
    }
    for link in &links {
        let replies = link
            .until("the documents", |it| it.deltas == SMALL_DOCUMENTS)
            .await;
        let is_told = replies.names_limit(ErrorCode::LIMIT_MEMORY, SHARE);
        assert!(replies.deltas == SMALL_DOCUMENTS || is_told, "{replies:?}");
    }
    assert!(total(&links, |it| it.count(ErrorCode::LIMIT_MEMORY)) > 0);
    links
}

/// Starts uploading large deltas, but withholds the last byte of each. Half of the uploads resume an interrupted transfer.
pub(super) async fn parts(scene: &Scene) -> Vec<Link> {
    const OFFER_BYTES: usize = 64;
    let attempts = EXCESS * SHARE / LARGE_BYTES;
    let send = |link: &Link, channel, offset: usize, len: usize| {
        link.say(&Message::Part(Part {
            channel,
            hash: 1,
            total: LARGE_BYTES as u64,
            offset: offset as u64,
            bytes: vec![1; len].into(),
        }));
    };
    let pour = |link: &Link| {
        for offset in (OFFER_BYTES..LARGE_BYTES - 1).step_by(PART_BYTES) {
            send(link, 2, offset, PART_BYTES.min(LARGE_BYTES - 1 - offset));
        }
    };
    let links = Link::many(scene.address, &scene.token, attempts).await;
    let resumes = |number: usize| number % 2;
    for (number, link) in links.iter().enumerate() {
        let document = format!("upload{number}");
        if resumes(number) == 1 {
            link.say(&open(1, &document, None));
            send(link, 1, 0, OFFER_BYTES);
            link.shut(1);
        }
        link.say(&open(2, &document, None));
        settle(std::slice::from_ref(link)).await;
    }
    for (number, link) in links.iter().enumerate() {
        send(link, 2, resumes(number) * OFFER_BYTES, OFFER_BYTES);
    }
    settle(&links).await;
    let (mut running, mut waiting) = (Vec::new(), Vec::new());
    for (number, link) in links.iter().enumerate() {
        let is_wanted = link.replies().wants > resumes(number);
        if is_wanted {
            &mut running
        } else {
            &mut waiting
        }
        .push(link.clone());
    }
    assert_eq!(running.len(), attempts / EXCESS);

    // When an upload ends, the relay asks the waiting clients to retry, and admits one of their uploads.
    running.pop().expect("an upload runs").shut(2);
    for link in &waiting {
        assert!(link.until("a gap", |it| it.gaps > 0).await.gaps > 0);
    }
    let wants = waiting[0].replies().wants;
    send(&waiting[0], 2, 0, OFFER_BYTES);
    waiting[0].until("a want", |it| it.wants > wants).await;
    running.iter().chain(&waiting[..1]).for_each(pour);
    settle(&links).await;
    assert_eq!(
        total(&links, |it| it.errors.len() + usize::from(it.is_closed)),
        0
    );
    links
}

/// Opens a large document on many connections, and stalls each download by never requesting the second part.
pub(super) async fn downloads(scene: &Scene) -> Vec<Link> {
    let attempts = EXCESS * SHARE / LARGE_BYTES;
    let links = Link::many(scene.address, &scene.token, attempts).await;
    for link in &links {
        link.say(&open(1, "large", None));
    }
    let started = || total(&links, |it| usize::from(it.deltas > 0));
    eventually("downloads start", async || started() >= attempts / EXCESS).await;
    scene.serve_second_user().await;
    settle(&links).await;
    let before = started();
    assert_limited(before, attempts);

    // When a download ends, the relay starts a waiting one.
    links
        .iter()
        .find(|it| it.replies().deltas > 0)
        .expect("a download runs")
        .shut(1);
    eventually("a waiting download starts", async || started() > before).await;
    assert_eq!(
        total(&links, |it| it.errors.len() + usize::from(it.is_closed)),
        0
    );
    links
}

/// Returns the requests whose HTTP status equals `admitted`, and the number of requests that were refused for exceeding the
/// user's memory budget. Any other request must have timed out in the relay's queue.
async fn keep_admitted(streams: Vec<TcpStream>, admitted: u16) -> (Vec<TcpStream>, usize) {
    let (mut kept, mut refused) = (Vec::new(), 0);
    for mut stream in streams {
        match status(&mut stream).await {
            code if code == admitted => kept.push(stream),
            code => {
                let text = body(stream).await;
                let names_share =
                    code == 429 && text.contains(&format!("{} MiB of buffers", SHARE >> 20));
                assert!(
                    names_share || code == 503 && text.contains("overloaded"),
                    "{code} {text}"
                );
                refused += usize::from(names_share);
            }
        }
    }
    (kept, refused)
}

async fn requests(
    scene: &Scene,
    count: usize,
    line: impl Fn(usize) -> String,
    headers: &str,
) -> Vec<TcpStream> {
    let send = async |number| request(scene.address, &scene.token, &line(number), headers).await;
    join_all((0..count).map(send)).await
}

/// Starts HTTP requests whose bodies total ten times the user's memory budget. For each request that the relay admits,
/// sends all of the body but the last byte.
async fn unfinished(scene: &Scene, line: impl Fn(usize) -> String) -> Vec<TcpStream> {
    let attempts = EXCESS * SHARE / BODY_BYTES;
    let headers = format!("Content-Length: {BODY_BYTES}\r\nExpect: 100-continue\r\n");
    let (mut kept, refused) =
        keep_admitted(requests(scene, attempts, line, &headers).await, 100).await;
    assert_eq!(kept.len() + refused, attempts);
    assert_limited(kept.len(), attempts);
    for stream in &mut kept {
        // The write may fail, because the relay closes a request whose body takes too long.
        let _ = stream.write_all(&vec![b' '; BODY_BYTES - 1]).await;
    }
    kept
}

pub(super) async fn bodies(scene: &Scene) -> Vec<TcpStream> {
    unfinished(scene, |number| format!("POST /api/documents/body{number}")).await
}

pub(super) async fn attachment_parts(scene: &Scene) -> Vec<TcpStream> {
    unfinished(scene, |number| {
        format!("PUT /api/attachments/{number:064x}?document=large&size={LARGE_BYTES}")
    })
    .await
}

fn attachment_path(file: &[u8]) -> String {
    let mut path = String::from("/api/attachments/");
    for byte in digest(&SHA256, file).as_ref() {
        write!(path, "{byte:02x}").expect("writing to a string cannot fail");
    }
    path
}

/// Completes as many attachment uploads at once as the user's memory budget admits. Each needs a relay thread for disk I/O.
pub(super) async fn attachment_burst(scene: &Scene) -> Vec<TcpStream> {
    /// The memory that the relay counts against the user's budget for each request, excluding its body.
    const REQUEST_BYTES: usize = 64 << 10;
    let path = attachment_path(b"x");
    let line = |number| format!("PUT {path}?document=burst{number}&size=1");
    let headers = "Content-Length: 1\r\nExpect: 100-continue\r\n";
    let limit = SHARE / REQUEST_BYTES;
    let (mut kept, _) = keep_admitted(requests(scene, limit, line, headers).await, 100).await;
    assert!(
        kept.len() > limit / 2,
        "{} uploads were admitted",
        kept.len()
    );
    for stream in &mut kept {
        stream.write_all(b"x").await.expect("sent");
    }
    for stream in &mut kept {
        // On a slow machine, the relay stops waiting for the body, or answers before the file is stored.
        let code = status(stream).await;
        assert!(matches!(code, 200 | 408 | 429), "{code}");
    }
    kept
}

pub(super) async fn unread_attachments(scene: &Scene) -> Vec<TcpStream> {
    /// The memory that the relay counts against the user's budget for each download.
    const DOWNLOAD_BYTES: usize = 512 << 10;
    let file = vec![1; LARGE_BYTES];
    let path = attachment_path(&file);
    let put = format!("PUT {path}?document=album&size={LARGE_BYTES}");
    let change = serde_json::json!({ "op": "set", "at": ["files"], "key": "a", "value": path });
    let reference = serde_json::json!({ "changes": [change] }).to_string();
    for (line, body) in [
        (&*put, &*file),
        ("POST /api/documents/album", reference.as_bytes()),
    ] {
        let (code, text) = exchange(scene.address, &scene.token, line, body).await;
        assert_eq!(code, 200, "{text}");
    }

    let attempts = EXCESS * SHARE / DOWNLOAD_BYTES;
    let streams = requests(
        scene,
        attempts,
        |_| format!("GET {path}?document=album"),
        "",
    )
    .await;
    let (kept, refused) = keep_admitted(streams, 200).await;
    assert_eq!(kept.len() + refused, attempts);
    assert_limited(kept.len(), attempts);
    kept
}

pub(super) async fn unread_documents(scene: &Scene) -> Vec<TcpStream> {
    let attempts = EXCESS * SHARE / LARGE_BYTES;
    let mut unread = Vec::new();
    soon("a response is refused", async {
        // Repeat, because on a slow machine most requests time out in the relay's queue before the user's memory budget
        // is full.
        loop {
            let streams =
                requests(scene, attempts, |_| "GET /api/documents/large".into(), "").await;
            let (kept, refused) = keep_admitted(streams, 200).await;
            unread.extend(kept);
            if refused > 0 {
                break;
            }
        }
    })
    .await;
    assert_limited(unread.len(), attempts);
    unread
}
