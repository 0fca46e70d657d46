//! Scenarios that exhaust a user's memory budget for connection state: connections, open documents, subscriptions and presence.

use driftwood_sync::{ErrorCode, Limits, Message, NAME_BYTES_MAX, NodeId, WorkspaceMessage};

use super::scene::{Scene, eventually};
use super::socket::{Link, SUBLINKS_MAX, settle, total};
use super::{EXCESS, SHARE, assert_limited};
use crate::hostile::open;

/// The memory that docs/relay/memory.md budgets per connection, and per open document or workspace subscription.
const LINK_BYTES: usize = 16 << 10;
const OPEN_BYTES: usize = 2 << 10;

/// The number of requests in flight at a time.
const BATCH: usize = 2_048;

/// Returns a document name of the maximum length.
fn long_name(number: usize) -> String {
    format!("{number:-<NAME_BYTES_MAX$}")
}

/// Calls `attempt` `attempts` times, round-robin over the connections.
async fn spread(links: &[Link], attempts: usize, attempt: impl Fn(&Link, usize)) {
    for (number, link) in links.iter().cycle().take(attempts).enumerate() {
        attempt(link, number);
        if (number + 1) % BATCH == 0 {
            settle(links).await;
        }
    }
    settle(links).await;
}

/// Asserts that every connection is still open, and has received an error that names the per-user memory limit.
fn assert_told(links: &[Link]) {
    for replies in links.iter().map(Link::replies) {
        let is_told = replies.names_limit(ErrorCode::LIMIT_MEMORY, SHARE);
        assert!(is_told && !replies.is_closed, "{replies:?}");
    }
}

/// Opens ten times as many connections as a user's memory budget allows. The first and last connections get a socket each. The
/// rest are multiplexed on the first sockets.
pub(super) async fn links(scene: &Scene) -> Vec<Link> {
    const SOCKETS: usize = 400;
    const LATE_SOCKETS: usize = 80;
    let attempts = EXCESS * SHARE / LINK_BYTES;
    let mut links = Vec::new();
    for _ in 0..SOCKETS {
        links.push(Link::connect(scene.address, &scene.token).await);
    }
    settle(&links).await;
    while links.len() < attempts - LATE_SOCKETS {
        let more: Vec<Link> = links[..SOCKETS]
            .iter()
            .map(|it| it.attach(&scene.token))
            .collect();
        settle(&more).await;
        links.extend(more);
    }
    while links.len() < attempts {
        links.push(Link::connect(scene.address, &scene.token).await);
    }
    settle(&links[attempts - LATE_SOCKETS..]).await;
    for replies in links.iter().map(Link::replies) {
        let is_told = replies.names_limit(ErrorCode::LIMIT_MEMORY, SHARE);
        assert_eq!(replies.is_closed, is_told, "{replies:?}");
    }
    assert_limited(total(&links, |it| usize::from(!it.is_closed)), attempts);
    links
}

/// Opens many nonexistent documents with a read-only token, over logical connections that share one socket.
pub(super) async fn documents(scene: &Scene) -> Vec<Link> {
    let attempts = EXCESS * SHARE / OPEN_BYTES;
    let links = Link::many(scene.address, &scene.read_only_token, SUBLINKS_MAX).await;
    spread(&links, attempts, |link, number| {
        link.say(&open(number as u64, &long_name(number), None));
    })
    .await;
    let opened = total(&links, |it| it.opens);
    assert_eq!(
        opened + total(&links, |it| it.count(ErrorCode::LimitDocuments)),
        attempts
    );
    assert_limited(opened, attempts);
    assert_told(&links);
    links
}

pub(super) async fn workspaces(scene: &Scene) -> Vec<Link> {
    let attempts = EXCESS * SHARE / OPEN_BYTES;
    // With this many connections, the user's memory budget runs out before any connection reaches its limit of 64
    // workspace subscriptions.
    let links = Link::many(scene.address, &scene.token, SHARE / OPEN_BYTES / 64).await;
    spread(&links, attempts, |link, number| {
        let subscribe = WorkspaceMessage::Subscribe {
            request: number as u64,
            prefix: long_name(number).into(),
            key: 0,
            symbols: Vec::new(),
            cursor: Vec::new(),
            selection: None,
        };
        link.send(&subscribe.encode());
    })
    .await;
    eventually("every subscription is answered", async || {
        total(&links, |it| it.listings + it.refused_listings) == attempts
    })
    .await;
    assert_limited(total(&links, |it| it.listings), attempts);
    assert_told(&links);
    links
}

/// Fills half of the user's memory budget with open documents, then repeatedly sends maximum-size presence for each.
pub(super) async fn presence(scene: &Scene) -> Vec<Link> {
    let state_bytes = Limits::default().presence_bytes;
    let documents = SHARE / 2 / OPEN_BYTES;
    let attempts = EXCESS * (SHARE / 2) / state_bytes;
    let open_one = |link: &Link, number| link.say(&open(number as u64, &long_name(number), None));
    let mut links = Link::many(scene.address, &scene.token, SUBLINKS_MAX).await;
    spread(&links, documents, open_one).await;
    spread(&links, attempts, |link, number| {
        link.say(&Message::Presence {
            channel: (number % documents) as u64,
            peer: NodeId(0xbad),
            count: number as u64 + 1,
            state: Some(vec![1; state_bytes].into()),
        });
    })
    .await;
    assert_told(&links);

    // Connect as the second user, to count how many presence states the relay has kept.
    let observers = Link::many(scene.address, &scene.second_token, SUBLINKS_MAX).await;
    spread(&observers, documents, open_one).await;
    assert_limited(total(&observers, |it| it.presences), attempts);
    links.extend(observers);
    links
}
