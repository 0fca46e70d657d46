//! Clients that stop reading.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use driftwood_store::Store;
use driftwood_sync::{ErrorCode, Level, NodeId, Reporter, Role};
use futures_util::future::select_all;
use tokio::sync::watch;

use crate::loopback::http;
use crate::operation::{get, metric};
use crate::proxy::Proxy;
use crate::staged::Staged;
use crate::support::{Guest, Program, Relay, noise, soon, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_does_not_block_others_and_catches_up() {
    let store = Arc::new(Staged::default());
    let relay = Relay::start(Arc::clone(&store) as Arc<dyn Store>).await;
    let (_target, target) = watch::channel(Some(relay.address));
    let proxy = Proxy::start(target).await;
    let mut ann = Guest::at(relay.address, 1, "trip");
    let mut bob = Guest::at(relay.address, 2, "trip");
    let mut slow = Guest::at(proxy.address, 3, "trip");
    ann.write("trip", "start");
    until(
        "all three are synced",
        [&mut ann, &mut bob, &mut slow],
        |[ann, bob, slow]| {
            ann.saved("trip", Level::Relay)
                && bob.body("trip") == "start"
                && slow.body("trip") == "start"
        },
    )
    .await;

    // Stall the reader, then write far more than the socket buffers and the relay's send queue can hold.
    proxy.stall();
    for round in 0..16 {
        for number in 0..16 {
            ann.write("trip", &noise(16 * round + number, 32 << 10));
        }
        until(
            "bob keeps up",
            [&mut ann, &mut bob, &mut slow],
            |[ann, bob, _]| {
                bob.version("trip") == ann.version("trip") && ann.saved("trip", Level::Relay)
            },
        )
        .await;
    }
    assert_ne!(slow.version("trip"), ann.version("trip"));
    let loads = store.loads.load(Ordering::Relaxed);

    proxy.resume();
    until("slow catches up", [&mut ann, &mut slow], |[ann, slow]| {
        slow.version("trip") == ann.version("trip")
    })
    .await;
    assert_eq!(slow.body("trip"), ann.body("trip"));
    // The relay reloaded the missed changes from the store instead of queueing them.
    assert!(store.loads.load(Ordering::Relaxed) > loads);
    relay.stop().await.expect("a clean shutdown");
}

/// The most relay memory that each of 100 stalled readers may use.
const STOPPED_BYTES_MAX: u64 = 512 << 10;

/// The number of writes. Their total size, `PIECES * PIECE_BYTES`, is well above the memory allowed per stalled reader.
const PIECES: u32 = 32;

const PIECE_BYTES: usize = 32 << 10;

/// The shortest silence after which the relay closes a client's connection.
const SILENCE_MIN: Duration = Duration::from_secs(30);

async fn write_much(writer: &mut Guest, document: &str, first: u32) {
    for piece in first..first + PIECES {
        writer.write(document, &noise(piece, PIECE_BYTES));
        until("a piece is saved", [writer], |[writer]| {
            writer.saved(document, Level::Relay)
        })
        .await;
    }
}

async fn until_all(what: &str, guests: &mut [Guest], is_there: impl Fn(&Guest) -> bool) {
    soon(what, async {
        while !guests.iter().all(&is_there) {
            let steps = guests.iter_mut();
            select_all(steps.map(|guest| Box::pin(guest.client.step()))).await;
            // `select_all` returns at the first ready client. Rotate the order, or the last clients would starve and
            // time out.
            guests.rotate_left(1);
        }
    })
    .await;
}

/// Waits until the relay counts every stalled reader as congested. Waiting for another client to receive a change is not
/// enough, because the relay may not have sent it to the stalled readers yet.
///
/// On a slow machine the relay may time out some readers. They cannot reconnect during the stall, so they are not
/// waited for. `others` is the number of connected clients that still read.
async fn until_all_are_congested(relay: &Program, others: f64, began: Instant) {
    soon("all readers are congested", async {
        loop {
            let answer = http(relay.address, &get("/metrics")).await;
            let readers = if began.elapsed() > SILENCE_MIN {
                metric(&answer, r#"driftwood_connections{kind="client"}"#) - others
            } else {
                100.0
            };
            if metric(&answer, "driftwood_congested_connections") >= readers {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_stalled_readers_use_bounded_memory_and_catch_up() {
    let began = Instant::now();
    let folder = tempfile::tempdir().expect("temporary folder");
    let relay = Program::start(folder.path(), "127.0.0.1:0", &[]);
    let (_target, target) = watch::channel(Some(relay.address));
    let proxy = Proxy::start(target).await;
    let mut writer = Guest::at(relay.address, 1, "room");
    writer.open("other");
    writer.write("room", "start");
    let reader = |number: u64| Guest::at(proxy.address, 100 + number, "room");
    let mut readers: Vec<Guest> = (0..100).map(reader).collect();
    until("saved", [&mut writer], |[it]| {
        it.saved("room", Level::Relay)
    })
    .await;
    until_all("they read", &mut readers, |it| it.body("room") == "start").await;

    // Baseline: the memory that the store uses for the same amount of data without readers.
    let before = relay.memory("VmRSS");
    write_much(&mut writer, "other", 0).await;
    let stored = relay.memory("VmRSS").saturating_sub(before) / 100;

    // Case 1: the readers stall while they receive live changes.
    proxy.stall();
    let before = relay.memory("VmRSS");
    write_much(&mut writer, "room", PIECES).await;
    until_all_are_congested(&relay, 1.0, began).await;
    let reading = relay.memory("VmRSS").saturating_sub(before) / 100;
    proxy.resume();
    let wanted = writer.version("room").clone();
    until_all("they catch up", &mut readers, |it| {
        *it.version("room") == wanted
    })
    .await;

    // Case 2: the readers stall after they request a large document.
    proxy.stall();
    let before = relay.memory("VmRSS");
    for reader in &mut readers {
        reader.open("other");
    }
    let mut last = Guest::at(relay.address, 2, "other");
    let wanted = writer.version("other").clone();
    // The relay loads documents in request order. Once the last client has the document, the stalled readers' loads are done.
    until("the last one has it", [&mut last], |[it]| {
        *it.version("other") == wanted
    })
    .await;
    until_all_are_congested(&relay, 2.0, began).await;
    let asking = relay.memory("VmRSS").saturating_sub(before) / 100;
    proxy.resume();
    until_all("they catch up", &mut readers, |it| {
        *it.version("other") == wanted
    })
    .await;

    println!(
        "stopped readers: {} KiB each while reading (of which the store takes about {}), {} KiB \
         after asking",
        reading >> 10,
        stored >> 10,
        asking >> 10
    );
    for reader in &readers {
        // All readers share one thread. On a slow machine, the relay may time out a starved reader, even before its `Hello`.
        // The reader then reconnects. Allow the resulting errors only if the test has run for longer than `SILENCE_MIN`.
        let is_slow = began.elapsed() > SILENCE_MIN;
        let gone = [ErrorCode::Timeout, ErrorCode::Unauthenticated];
        let gone = gone.map(|code| (code, Reporter::Peer));
        let problems = reader.errors().map(|error| (error.code, error.reporter));
        let others: Vec<_> = problems
            .filter(|it| !is_slow || !gone.contains(it))
            .collect();
        assert_eq!(others, []);
        for document in ["room", "other"] {
            assert!(reader.body(document) == writer.body(document), "{document}");
        }
    }
    assert!(
        reading.max(asking) <= STOPPED_BYTES_MAX,
        "too much memory per reader"
    );
}

/// If the application blocks the client's thread for longer than the pong timeout, the client must then process the pong that
/// has arrived instead of timing out.
#[tokio::test]
async fn blocking_the_client_thread_does_not_cause_a_false_pong_timeout() {
    const ANSWER: Duration = Duration::from_secs(1);
    let data = tempfile::tempdir().expect("a folder");
    let relay = Program::start(data.path(), "127.0.0.1:0", &[]);
    let mut config = driftwood_sync::Config::new(Role::Client, NodeId(1));
    config.limits.ping_time = Duration::from_millis(20);
    config.limits.pong_time = ANSWER;
    let mut guest = Guest::with(config, 1);
    guest.open("trip");
    guest.dial(relay.address);
    guest.write("trip", "start");
    until("it is saved", [&mut guest], |[guest]| {
        guest.saved("trip", Level::Relay)
    })
    .await;
    for _ in 0..4 {
        // The connection is idle, so this step only sends a ping or receives its pong.
        soon("a ping", guest.client.step()).await;
        thread::sleep(ANSWER * 5 / 4);
    }
    guest.write("trip", "end");
    until("it is saved", [&mut guest], |[guest]| {
        guest.saved("trip", Level::Relay)
    })
    .await;
    assert_eq!(guest.problems(), []);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_is_released_after_a_stalled_reader_catches_up() {
    const MEBIBYTES: u32 = 16;
    let folder = tempfile::tempdir().expect("temporary folder");
    let relay = Program::start(folder.path(), "127.0.0.1:0", &[]);
    let (_target, target) = watch::channel(Some(relay.address));
    let proxy = Proxy::start(target).await;
    let mut writer = Guest::at(relay.address, 1, "room");
    let mut reader = Guest::at(proxy.address, 2, "room");
    let are_equal =
        |[writer, reader]: &[&mut Guest; 2]| writer.version("room") == reader.version("room");
    writer.write("room", "start");
    until("both are connected", [&mut writer, &mut reader], are_equal).await;
    let before = relay.memory("RssAnon");
    proxy.stall();
    for round in 0..MEBIBYTES {
        write_much(&mut writer, "room", round * PIECES).await;
    }
    proxy.resume();
    until(
        "the reader catches up",
        [&mut writer, &mut reader],
        are_equal,
    )
    .await;
    soon(
        "the relay holds less than one copy of the document",
        async {
            while relay.memory("RssAnon") > before + (u64::from(MEBIBYTES) << 20) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        },
    )
    .await;
}
