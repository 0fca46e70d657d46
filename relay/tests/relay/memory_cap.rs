//! The promises of docs/relay/memory.md, checked on the relay program under a memory cap.

mod content;
mod records;
mod scene;
mod sizing;
mod socket;
mod state;
mod transfers;

use std::io::{ErrorKind, Read as _};
use std::net::Ipv4Addr;

use self::scene::Scene;
use crate::hostile::Hostile;
use crate::support::Program;

const MEMORY: usize = 512 << 20;

/// The limits that docs/relay/memory.md derives from `--memory`: per user, per decoded document, and for merging documents.
const SHARE: usize = MEMORY / 16;
const DECODED_MAX: usize = MEMORY / 16 * 3;
const BUILDS: usize = MEMORY / 4;

/// The tests attempt to use this multiple of each limit.
const EXCESS: usize = 10;

/// Asserts that the relay admitted about a tenth of the attempts. The bounds are loose, because earlier scenarios may
/// still use part of the same per-user memory budget.
#[track_caller]
fn assert_limited(admitted: usize, attempts: usize) {
    let limit = attempts / EXCESS;
    assert!(
        (limit / 4..=limit * 5 / 4).contains(&admitted),
        "{admitted} of {attempts} attempts were admitted"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_exceeding_every_limit_tenfold_does_not_crash_the_relay_or_block_others() {
    let scene = &Scene::start(MEMORY, &[], transfers::store_documents).await;
    drop(
        scene
            .item("compressible values", content::zeros(scene))
            .await,
    );
    drop(
        scene
            .item("tiny containers", content::containers(scene))
            .await,
    );

    // These scenarios fill the same per-user memory budget, so each one's connections are closed before the next starts.
    scene
        .release(scene.item("links", state::links(scene)).await)
        .await;
    scene
        .release(scene.item("workspaces", state::workspaces(scene)).await)
        .await;
    scene
        .release(scene.item("presence", state::presence(scene)).await)
        .await;
    let stalled = scene
        .item("stalled sockets", transfers::stalled_sockets(scene))
        .await;
    scene.release(transfers::resume(stalled).await).await;

    // From here on, the user's memory budgets for uploads, downloads and connection state stay full.
    let _uploads = scene
        .item("unfinished deltas", transfers::parts(scene))
        .await;
    let _downloads = scene
        .item("stalled downloads", transfers::downloads(scene))
        .await;
    let _documents = scene.item("open documents", state::documents(scene)).await;

    scene
        .item("tiny containers over HTTP", content::builds(scene))
        .await;
    scene
        .release_buffers("unfinished HTTP bodies", transfers::bodies(scene))
        .await;
    scene
        .release_buffers("unfinished attachments", transfers::attachment_parts(scene))
        .await;
    scene
        .release_buffers("unread attachments", transfers::unread_attachments(scene))
        .await;
    scene
        .release_buffers("unread HTTP responses", transfers::unread_documents(scene))
        .await;
    scene
        .release_buffers("a burst of attachments", transfers::attachment_burst(scene))
        .await;
}

#[tokio::test]
async fn idle_connections_from_one_ip_address_do_not_block_other_addresses() {
    scene::raise_descriptor_limit();
    let memory = 64 << 20;
    let data = tempfile::tempdir().expect("temporary folder");
    let flags = ["--memory", &format!("{}MiB", memory >> 20)];
    let relay = Program::start_with(data.path(), "127.0.0.1:0", &flags);
    let mut idle = Vec::new();
    for _ in 0..EXCESS * memory / 8 / (64 << 10) {
        idle.push(Hostile::tcp(relay.address, Ipv4Addr::new(127, 0, 0, 2)).await);
    }
    drop(Hostile::upgraded(relay.address, Ipv4Addr::LOCALHOST).await);

    // This idle connection must still be queued. With one queue for all IP addresses, the relay would have timed it out before
    // serving the connection from `LOCALHOST`.
    let waiting = idle.swap_remove(idle.len() * 3 / 4).into_stream();
    let mut waiting = waiting.into_std().expect("a socket");
    let read = waiting.read(&mut [0]).map_err(|error| error.kind());
    assert_eq!(read, Err(ErrorKind::WouldBlock));
}
