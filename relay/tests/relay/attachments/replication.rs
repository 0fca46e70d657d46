//! Attachments across linked relays, cut connections and crashes.

use std::fs;

use reqwest::Method;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::{Client, File, PART, eventually, folder, json, on_disk, path_of, start, text};
use crate::login::Office;
use crate::support::Program;
use crate::tls::Authority;

fn peer(relay: &Program) -> String {
    format!("--peer=ws://{}", relay.address)
}

/// Starts to upload the rest of a file, and stalls in the middle of the part at `end`.
async fn stalled_upload(relay: &Program, file: &File, start: usize, end: usize) -> TcpStream {
    let (hash, document, size) = (&file.hash, file.document, file.bytes.len());
    let head = format!(
        "PUT /api/attachments/{hash}?document={document}&size={size} HTTP/1.1\r\nHost: localhost\r\nUpload-Offset: {start}\r\nContent-Length: {}\r\n\r\n",
        size - start
    );
    let mut stream = TcpStream::connect(relay.address).await.expect("connected");
    stream.write_all(head.as_bytes()).await.expect("sent");
    stream
        .write_all(&file.bytes[start..end + PART / 2])
        .await
        .expect("sent");
    let client = Client::new(relay);
    eventually("the parts are durable", async || {
        client.resume(file).await["offset"] == end
    })
    .await;
    stream
}

/// Reads a memory counter from `/proc/PID/status`. Returns `None` on systems other than Linux.
fn memory(relay: &Program, line: &str) -> Option<u64> {
    cfg!(target_os = "linux").then(|| relay.memory(line))
}

fn assert_bounded_growth(label: &str, relay: &Program, before: Option<u64>) {
    if let Some((peak, before)) = memory(relay, "VmHWM").zip(before) {
        let growth = peak.saturating_sub(before);
        println!("{label}: peak memory grew by {:.1} MB", growth as f64 / 1e6);
        assert!(growth < 50_000_000);
    }
}

#[tokio::test]
async fn a_large_upload_interrupted_by_a_disconnect_and_a_crash_is_resumed_and_replicated() {
    let full_scale = std::env::var("DRIFTWOOD_FULL_SCALE").is_ok_and(|value| value == "1");
    let size = if full_scale { 200_000_000 } else { 60_000_000 };
    let (file, third) = (File::new("film", size), size / 3 / PART * PART);
    let (first_data, second_data) = (folder(), folder());
    let (second, downloader) = start(&second_data, &[]);
    let second_before = memory(&second, "VmRSS");
    let (first, _) = start(&first_data, &[&peer(&second)]);
    let before = memory(&first, "VmRSS");

    drop(stalled_upload(&first, &file, 0, third).await);
    let _in_flight = stalled_upload(&first, &file, third, 2 * third).await;
    assert_bounded_growth("first relay", &first, before);
    first.kill();

    let (first, uploader) = start(&first_data, &[&peer(&second)]);
    let before = memory(&first, "VmRSS");
    assert_eq!(uploader.resume(&file).await["offset"], 2 * third);
    assert_eq!(uploader.put(&file, 2 * third, size).await["stored"], true);
    uploader.wait(&file, "replicated").await;
    assert_bounded_growth("restarted relay", &first, before);
    first.kill();
    downloader.assert_serves(&file).await;
    assert_bounded_growth("second relay", &second, second_before);
}

#[tokio::test]
async fn files_and_purges_replicate_both_ways_along_a_relay_chain() {
    let data = [(); 3].map(|()| folder());
    let (first, head) = start(&data[0], &[]);
    let files = [0, 2 * PART + 1, 7, 2 * PART].map(|size| File::new("trip", size));
    head.upload(&files[0]).await;
    // This relay's tiny size limit and quota apply only to client uploads, not to files replicated from a peer relay.
    let (middle, _) = start(
        &data[1],
        &[
            &peer(&first),
            "--max-attachment-bytes=1",
            "--quota=trip:bytes=1",
        ],
    );
    let (last, tail) = start(&data[2], &[&peer(&middle)]);
    for (file, client) in files[1..].iter().zip([&head, &tail, &tail]) {
        client.upload(file).await;
    }
    last.kill();
    let (_last, tail) = start(&data[2], &[&peer(&middle)]);
    for client in [&head, &tail] {
        for file in &files {
            client.wait(file, "replicated").await;
            client.assert_serves(file).await;
        }
        assert_eq!(client.metric("attachments_unreplicated").await, 0);
    }
    head.purge("trip").await;
    tail.purge("trip").await;
    assert!(data.iter().all(|data| on_disk(data).is_empty()));
    assert_eq!(tail.download_error(&files[1]).await, "PURGED");
}

#[tokio::test]
async fn an_empty_replacement_relay_is_refilled_by_its_peer() {
    let data = [(); 3].map(|()| folder());
    let (lost, _) = start(&data[0], &[]);
    let (survivor, client) = start(&data[1], &[&peer(&lost)]);
    let [old, new] = [PART + 1, PART + 2].map(|size| File::new("trip", size));
    client.upload(&old).await;
    client.wait(&old, "replicated").await;
    let replacement = Program::start(
        data[2].path(),
        &lost.kill().to_string(),
        &[survivor.address],
    );
    let other = Client::new(&replacement);
    other.wait(&old, "stored").await;
    other.assert_serves(&old).await;
    other.upload(&new).await;
    other.wait(&new, "replicated").await;
    client.assert_serves(&new).await;
}

#[tokio::test]
async fn a_damaged_file_is_not_replicated_and_does_not_block_other_files() {
    let data = [folder(), folder()];
    let (first, source) = start(&data[0], &[]);
    let [damaged, intact] = [3, 4].map(|size| File::new("trip", size));
    source.upload(&damaged).await;
    fs::write(path_of(&data[0], &damaged), "bad").expect("written");
    let (_second, target) = start(&data[1], &[&peer(&first)]);
    eventually("an attempt", async || {
        target.metric("attachment_received_bytes_total").await > 0
    })
    .await;
    source.upload(&intact).await;
    source.wait(&intact, "replicated").await;
    assert_eq!(target.download_error(&damaged).await, "ATTACHMENT_MISSING");
    assert_eq!(source.resume(&damaged).await["replicated"], false);
    fs::write(path_of(&data[0], &damaged), &damaged.bytes).expect("repaired");
    source.wait(&damaged, "replicated").await;
}

#[tokio::test]
async fn only_authenticated_peers_receive_files() {
    let (data, office, authority) = (
        [(); 3].map(|()| folder()),
        Office::new("hs256"),
        Authority::new(),
    );
    let [cert, key] = ["cert", "tls-key"].map(|name| office.folder.path().join(name));
    authority.sign(&cert, &key);
    let token = office.peer_token("relay");
    let auth = [
        "--auth-key",
        text(office.key()),
        "--peer-token",
        text(&token),
    ];
    let (secure, _) = start(
        &data[0],
        &[auth, ["--tls-cert", text(&cert), "--tls-key", text(&key)]].concat(),
    );
    // A relay without authentication cannot identify the caller, so its reply must not include its peer token.
    let (open, outsider) = start(&data[1], &auth[2..]);
    let reply = json(
        outsider
            .request(Method::POST, "/api/attachments/exchange")
            .body(r#"{"epoch":1,"offer":[]}"#),
    )
    .await;
    assert!(reply["epoch"].is_u64() && reply["token"].is_null());

    let secure_peer = format!("--peer=quic://{}", secure.address);
    let (_dialler, client) = start(
        &data[2],
        &[
            auth,
            [
                &peer(&open),
                &secure_peer,
                "--peer-ca",
                text(&authority.ca()),
            ],
        ]
        .concat(),
    );
    let client = client.with_token(office.token("writer", &["--doc", "trip:write"]));
    let file = File::new("trip", PART + 1);
    client.upload(&file).await;
    client.wait(&file, "replicated").await;
    assert!(fs::read(path_of(&data[0], &file)).expect("readable") == file.bytes);
    assert!(on_disk(&data[1]).is_empty());
}
