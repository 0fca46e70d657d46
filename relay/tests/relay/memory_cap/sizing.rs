//! Checks the sizing example in docs/relay/memory.md: a relay with 512 MiB serves all of the example's browser tabs and
//! documents at once, including the largest document.

use std::net::SocketAddr;
use std::time::Instant;

use driftwood_crdt::Delta;
use driftwood_store::{LogStore, Store as _};
use driftwood_sync::{Level, Message};

use super::content::decoded_size;
use super::scene::{check_peak, exchange, start_capped};
use super::socket::{Link, settle, total};
use crate::hostile::open;
use crate::login::Office;
use crate::support::{Author, Guest, name, noise, until};

/// The memory and all loads of the documented sizing example are divided by this, because a debug build would take
/// minutes at full size.
const SCALE: usize = 2;

const MEMORY: usize = super::MEMORY / SCALE;
const DECODED_BYTES: usize = (25 << 20) / SCALE;
const TABS: usize = 5_000 / SCALE;
const OPEN_PER_TAB: usize = 4;
const DOCUMENTS: usize = 40_000 / SCALE;
const USERS: usize = 100 / SCALE;

/// The number of writes that fill the largest document. With two, no checkpoint is due before the document is complete.
const WRITES: usize = 2;

fn document(number: usize) -> String {
    format!("team/{:03}/notes/{number:036}", number % USERS)
}

fn assert_nothing_refused(links: &[Link]) {
    for replies in links.iter().map(Link::replies) {
        assert!(
            replies.errors.is_empty() && !replies.is_closed,
            "{replies:?}"
        );
    }
}

/// Each user creates an equal part of the documents.
async fn create_documents(users: &[Link]) {
    for (round, first) in (0..DOCUMENTS).step_by(10 * USERS).enumerate() {
        let batch = || (first..first + 10 * USERS).map(|number| (number, &users[number % USERS]));
        for (number, link) in batch() {
            let (channel, replica) = (number as u64, (number % USERS) as u64 + 1);
            let delta = Author::new(replica).write("a note").encode().into();
            link.say(&open(channel, &document(number), Some(replica)));
            link.say(&Message::Delta { channel, delta });
        }
        for link in users {
            link.until("acknowledgements", |it| {
                it.acks >= 10 * (round + 1) || !it.errors.is_empty()
            })
            .await;
        }
        batch().for_each(|(number, link)| link.shut(number as u64));
        assert_nothing_refused(users);
    }
}

/// Writes the largest document, and waits until the relay has acknowledged each write.
async fn write_largest(relay: SocketAddr, token: &str) -> Guest {
    let mut author = Guest::with_token(1, token);
    author.open("largest");
    author.dial(relay);
    for number in 0..WRITES {
        // Each byte of text counts twice towards the decoded size, so write half as many.
        author.write("largest", &noise(number as u32, DECODED_BYTES / WRITES / 2));
        until("an acknowledgement", [&mut author], |[it]| {
            it.saved("largest", Level::Relay) || !it.problems().is_empty()
        })
        .await;
        assert_eq!(author.problems(), []);
    }
    author
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_example_load_fits_within_its_memory_limit() -> anyhow::Result<()> {
    let office = Office::new("hs256");
    let data = office.folder.path().join("data");
    let relay = start_capped(&office, &data, MEMORY, &[]);
    let token = |user| office.token(&format!("user{user}"), &["--doc", "*:write"]);
    let tokens: Vec<String> = (0..USERS).map(token).collect();

    let started = Instant::now();
    let mut tabs = Vec::new();
    for token in &tokens {
        tabs.push(Link::connect(relay.address, token).await);
    }
    create_documents(&tabs).await;
    check_peak(&relay, MEMORY, "stored documents", started);

    // Give each simulated browser tab its own socket, which costs the relay more memory than multiplexing them on one.
    let started = Instant::now();
    tabs.clear();
    for tab in 0..TABS {
        let link = Link::connect(relay.address, &tokens[tab % USERS]).await;
        for channel in 0..OPEN_PER_TAB {
            link.say(&open(channel as u64, &document(tab + channel * TABS), None));
        }
        tabs.push(link);
    }
    for tab in &tabs {
        tab.until("its documents", |it| {
            it.deltas == OPEN_PER_TAB || !it.errors.is_empty()
        })
        .await;
    }
    assert_nothing_refused(&tabs);
    check_peak(&relay, MEMORY, "and tabs", started);

    let started = Instant::now();
    let author = write_largest(relay.address, &tokens[0]).await;
    let written = &author.client.host().authors[&name("largest")].doc;
    assert!(decoded_size(written) >= DECODED_BYTES);
    let (status, text) =
        exchange(relay.address, &tokens[1], "GET /api/documents/largest", &[]).await;
    assert_eq!(status, 200, "{text}");
    settle(&tabs).await;
    assert_nothing_refused(&tabs);
    assert_eq!(total(&tabs, |it| it.deltas), TABS * OPEN_PER_TAB);
    check_peak(&relay, MEMORY, "and the largest document", started);

    assert!(relay.signal("TERM").await.success());
    let store = LogStore::open(&data)?;
    assert_eq!(
        store.version(&name("largest"))?.as_ref(),
        Some(written.version())
    );
    let (_, first) = Delta::span(&store.load(&name("largest"))?[0])?;
    assert_eq!(
        &first,
        written.version(),
        "the log starts with a checkpoint"
    );
    Ok(())
}
