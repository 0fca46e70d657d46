//! Attacks a relay process with malformed, endless, half-open, oversized and forged input, while 100 well-behaved
//! clients use it. Such input has crashed similar servers. The relay must keep every well-behaved client connected, and
//! use little memory per hostile connection.

use std::future::Future;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::{Duration, Instant};

use driftwood_crdt::{Delta, Doc, ReplicaId};
use driftwood_sync::{ErrorCode, Message, Part};
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use crate::crowd::{Crowd, percentile};
use crate::hostile::{Ending, Hostile, frame, hello, long, open};
use crate::login::Office;
use crate::support::{Author, Program};

const GOOD: usize = 100;

/// The number of concurrent attackers in a memory measurement.
const TOGETHER: u8 = 16;

const MALFORMED: usize = 10_000;

const HALF_OPEN: usize = 1_000;

const MIB: u64 = 1 << 20;

/// The most relay memory that one hostile connection may use, in bytes.
const COST_MAX: u64 = 2 * MIB;

/// A replica ID that belongs to the victim.
const OWNED: u64 = 1_000;

/// A relay process, the attackers' token, and the token of the victim whose replica ID they forge.
struct Scene {
    relay: Program,
    token: String,
    owner: String,
}

fn bad_frame() -> Ending {
    (vec![ErrorCode::BadFrame], Some(4400))
}

fn too_large() -> Ending {
    (vec![ErrorCode::FrameTooLarge], Some(1009))
}

/// Returns a distinct loopback address for each attacker.
fn address(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 1, (number / 250) as u8, (number % 250) as u8 + 1)
}

fn a_delta(replica: u64, at_ms: u64) -> Delta {
    let mut doc = Doc::new(ReplicaId::new(replica));
    let mut edit = doc.edit(at_ms);
    edit.text("body").insert(0, "some text").expect("it fits");
    edit.commit()
}

fn delta(channel: u64, bytes: impl Into<Vec<u8>>) -> Message {
    Message::Delta {
        channel,
        delta: bytes.into().into(),
    }
}

impl Scene {
    async fn enter(&self, number: usize) -> Hostile {
        Hostile::inside(self.relay.address, address(number), &self.token).await
    }

    /// Returns a logged-in attacker that has a document open on channel 1.
    async fn writer(&self, number: usize) -> Hostile {
        let mut hostile = self.enter(number).await;
        hostile.say(&open(1, "hostile", None)).await;
        hostile
    }

    /// Logs in, sends `bytes` as one message, and returns how the relay closed the connection.
    async fn message(&self, bytes: &[u8]) -> Ending {
        let mut hostile = self.writer(0).await;
        hostile.send(bytes).await;
        hostile.last_words().await
    }

    /// Logs in, sends `bytes` without WebSocket framing, and returns how the relay closed the connection.
    async fn bytes(&self, bytes: &[u8]) -> Ending {
        let mut hostile = self.enter(0).await;
        hostile.raw(bytes).await;
        hostile.last_words().await
    }

    /// Runs `act` on `TOGETHER` connections at once. Checks how each one ends, and the relay's peak memory per
    /// connection.
    async fn together<F: Future<Output = Ending>>(
        &self,
        what: &str,
        wanted: Ending,
        act: impl Fn(Hostile) -> F,
    ) {
        let mut all = Vec::new();
        for number in 0..TOGETHER {
            all.push(self.writer(number.into()).await);
        }
        let before = self.relay.memory("VmRSS");
        self.relay.reset_peak();
        for ending in join_all(all.into_iter().map(act)).await {
            assert_eq!(ending, wanted, "{what}");
        }
        let peak = self.relay.memory("VmHWM");
        let each = peak.saturating_sub(before) / u64::from(TOGETHER);
        println!("{what}: {} KiB a connection", each >> 10);
        assert!(each <= COST_MAX, "{what}: {each} bytes a connection");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attacks_do_not_affect_a_hundred_well_behaved_clients() {
    let office = Office::new("hs256");
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command
        .args(["--listen", "127.0.0.1:0", "--log", "error", "--auth-key"])
        .arg(office.key())
        .arg("--data")
        .arg(office.folder.path().join("data"));
    let scene = Scene {
        relay: Program::spawn(&mut command),
        token: office.token("mallory", &["--doc", "*:write"]),
        owner: office.token("owner", &["--doc", "quiet:write"]),
    };
    let token = |at| office.token(&format!("good{at}"), &["--doc", "room*:write"]);
    let tokens: Vec<String> = (0..GOOD).map(token).collect();
    let crowd = Crowd::start(scene.relay.address, &tokens);
    let start = Instant::now();
    tokio::time::sleep(Duration::from_secs(3)).await;

    let attack = Instant::now();
    malformed_messages(&scene).await;
    malformed_frames(&scene).await;
    what_is_too_large(&scene).await;
    forgeries(&scene).await;
    ten_thousand(&scene).await;
    half_open(&scene).await;
    let over = Instant::now();

    let waits = crowd.finish().await;
    for (what, from, to) in [("alone", start, attack), ("under attack", attack, over)] {
        let [half, most] = [50, 99].map(|part| percentile(&waits, part, from, to));
        println!("acknowledged {what}: p50 {half:?}, p99 {most:?}");
    }
    println!("attacked for {:?}", over - attack);
}

async fn malformed_messages(scene: &Scene) {
    let whole = delta(1, a_delta(7, 1_000).encode()).encode();
    for length in 0..whole.len() {
        let ending = scene.message(&whole[..length]).await;
        assert_eq!(ending, bad_frame(), "cut at {length}");
    }
    let most = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    let half = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01];
    let some = [0xff, 0xff, 0xff, 0xff, 0x0f];
    let trailing = [&whole[..], &[0]].concat();
    let mut cases = vec![vec![], vec![0xff, 1, 2], trailing];
    // `Attach`, `Carry` and `Detach` for sublink 0, which cannot exist.
    cases.extend([vec![0x80, 0, 0], vec![0x81, 0, 0, 0x99], vec![0x82, 0, 0]]);
    for count in [&most[..], &half, &some] {
        for head in [
            &[0x02, 1][..],                           // the length of a name
            &[0x02, 1, 1, b'x'],                      // the entry count of a version vector
            &[0x05, 1, 1],                            // the same in an `Ack`
            &[0x06, 1],                               // the same in a `Gap`
            &[0x08, 1],                               // the dot count of a `NeedSkeleton`
            &[0x09, 0, 0],                            // the entry count of a relay-only `Changes`
            &[0x0a, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1], // the length of a presence state
            &[0x0f],                                  // the length of a token
        ] {
            cases.push([head, count].concat());
        }
    }
    for case in cases {
        let ending = scene.message(&case).await;
        assert_eq!(ending, bad_frame(), "{case:02x?}");
    }
    // A delta that declares more items than a limit allows is refused with that limit's error code. The connection stays open.
    for (what, head, wanted) in [
        ("replicas", &[0x04, 1, 0x08][..], ErrorCode::LimitReplicas),
        (
            "containers",
            &[0x04, 1, 0x08, 0, 0, 0],
            ErrorCode::LimitDelta,
        ),
    ] {
        let mut hostile = scene.writer(0).await;
        hostile.send(&[head, &most].concat()).await;
        assert_eq!(hostile.refusal(what).await, wanted, "2^64 {what}");
    }

    let stranger = (vec![ErrorCode::Unauthenticated], Some(4401));
    let unknown = (vec![ErrorCode::UnsupportedVersion], Some(4406));
    for (first, wanted) in [
        (&open(1, "hostile", None).encode()[..], stranger.clone()),
        (&hello(None).encode(), stranger.clone()),
        (&hello(Some("sesame")).encode(), stranger),
        (&[0x01, 90, 99, 1, 2, 3], unknown),
        (&vec![1; 17 << 10], too_large()),
        (&[], bad_frame()),
    ] {
        let mut hostile = Hostile::upgraded(scene.relay.address, address(0)).await;
        hostile.send(first).await;
        assert_eq!(hostile.last_words().await, wanted, "first: {first:02x?}");
    }
}

async fn malformed_frames(scene: &Scene) {
    for (what, bytes) in [
        ("text", frame(0x81, &[5], b"hello")),
        ("empty text", frame(0x81, &[0], b"")),
        ("bad UTF-8", frame(0x81, &[2], &[0xc0, 0x80])),
        ("a reserved bit", frame(0xc2, &[0], b"")),
        ("no mask", vec![0x82, 1, 7]),
        ("a long ping", frame(0x89, &[126, 1, 0], &[0; 256])),
        ("a ping in fragments", frame(0x09, &[1], &[0])),
        ("a reserved opcode", frame(0x83, &[0], b"")),
        ("a continuation of nothing", frame(0x80, &[0], b"")),
    ] {
        assert_eq!(scene.bytes(&bytes).await, bad_frame(), "{what}");
    }
    let endless = scene.bytes(&frame(0x82, &long(1 << 62), b"")).await;
    assert_eq!(endless, too_large(), "2^62 bytes");
}

async fn what_is_too_large(scene: &Scene) {
    let poured = |first| move |hostile: Hostile| hostile.pour(first, 100 * MIB, 100 << 20);
    scene
        .together("100 MB of zeros", too_large(), poured(0x82))
        .await;
    let just = move |hostile: Hostile| hostile.pour(0x82, MIB + 1, (1 << 20) + (64 << 10));
    scene.together("a byte over 1 MiB", too_large(), just).await;
    let fragments = |mut hostile: Hostile| async move {
        let piece = frame(0x00, &long(256 << 10), &vec![4; 256 << 10]);
        hostile.raw(&frame(0x02, &[0], b"")).await;
        hostile.pour_on(&piece, 240).await
    };
    scene
        .together("60 MB in unfinished fragments", too_large(), fragments)
        .await;
    // A decompression bomb: 64 MiB of zeros, compressed, after a delta header that declares that size.
    let zeros = lz4_zeros(64 << 20);
    let bomb = delta(1, [&[0x10, 0x80, 0x80, 0x80, 0x20][..], &zeros].concat()).encode();
    assert!(bomb.len() < 1 << 20);
    let bombed = |mut hostile: Hostile| {
        let bomb = bomb.clone();
        async move {
            hostile.send(&bomb).await;
            hostile.last_words().await
        }
    };
    scene
        .together("64 MiB compressed", too_large(), bombed)
        .await;

    // A multi-part delta above the size limit is refused, and the connection stays open.
    let mut hostile = scene.writer(0).await;
    hostile
        .say(&Message::Part(Part {
            channel: 1,
            hash: 7,
            total: 100 * MIB,
            offset: 0,
            bytes: vec![7; 64 << 10].into(),
        }))
        .await;
    let refusal = hostile.refusal("100 MB in parts").await;
    assert_eq!(refusal, ErrorCode::LIMIT_DOCUMENT_SIZE);
}

/// Returns an LZ4 block that decompresses to `bytes` zeros. See the LZ4 block format specification.
fn lz4_zeros(bytes: usize) -> Vec<u8> {
    // One literal, then a match at offset 1 that covers all but the last five bytes, then five literals.
    let rest = bytes - 6 - 4 - 15;
    let mut block = vec![0x1f, 0, 1, 0];
    block.extend(std::iter::repeat_n(0xff, rest / 255));
    block.extend([(rest % 255) as u8, 0x50, 0, 0, 0, 0, 0]);
    block
}

async fn forgeries(scene: &Scene) {
    let forged = (vec![ErrorCode::ForgedReplica], Some(4403));
    // The victim writes once and then stays idle. If it kept writing, it might use the forged change's ID first. The relay
    // would then treat the forged change as a duplicate, not as a forgery.
    let mut author = Author::new(OWNED);
    let mut owner = Hostile::inside(scene.relay.address, address(1), &scene.owner).await;
    owner.say(&open(1, "quiet", Some(OWNED))).await;
    owner.say(&delta(1, author.write("mine").encode())).await;
    owner.acknowledged(OWNED).await;

    let mut hostile = scene.enter(0).await;
    hostile.say(&open(1, "quiet", Some(OWNED))).await;
    assert_eq!(hostile.last_words().await, forged, "another user's ID");

    let mut hostile = scene.enter(0).await;
    hostile.say(&open(1, "quiet", Some(999))).await;
    hostile.say(&delta(1, author.write("yours").encode())).await;
    let refusal = hostile.refusal("a forged change").await;
    assert_eq!(refusal, ErrorCode::Forbidden);

    let mut hostile = scene.writer(0).await;
    let mut twins = [Author::new(10), Author::new(10)];
    for twin in &mut twins {
        hostile.say(&delta(1, twin.write("both ").encode())).await;
    }
    for (twin, text) in twins.iter_mut().zip(["one", "two"]) {
        hostile.say(&delta(1, twin.write(text).encode())).await;
    }
    let again = hostile.refusal("a dot used twice").await;
    assert_eq!(again, ErrorCode::DotConflict);

    let mut hostile = scene.writer(0).await;
    let far = a_delta(8, 4_000_000_000_000).encode();
    hostile.say(&delta(1, far)).await;
    let refusal = hostile.refusal("a far-future timestamp").await;
    assert_eq!(refusal, ErrorCode::ClockAhead);
    let fine = Author::new(9).write("x").encode();
    hostile.say(&open(2, "elsewhere", None)).await;
    hostile.say(&delta(2, fine)).await;
    hostile.acknowledged(9).await;
}

/// Sends malformed messages, made by mutating the test vectors with a seeded random generator.
async fn ten_thousand(scene: &Scene) {
    let seed = crate::support::seed();
    println!("malformed frames from DRIFTWOOD_SEED={seed}");
    let samples: Vec<Vec<u8>> = include_str!("../../../tests/vectors/messages-v1.txt")
        .lines()
        .filter_map(|line| line.split_once(' ').filter(|_| !line.starts_with('#')))
        .map(|(_, hex)| {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
            (0..hex.len()).step_by(2).map(byte).collect()
        })
        .collect();
    let mut random = crate::support::Random::new(seed);
    let mut sent = 0;
    let begun = Instant::now();
    while sent < MALFORMED {
        let mut batch = Vec::new();
        while batch.len() < 100 {
            let mut bytes = samples[random.below(samples.len())].clone();
            for _ in 0..=random.below(4) {
                match random.below(3) {
                    0 => bytes.truncate(random.below(bytes.len() + 1)),
                    1 => bytes.push(random.below(256) as u8),
                    _ if bytes.is_empty() => {}
                    _ => {
                        let at = random.below(bytes.len());
                        bytes[at] = random.below(256) as u8;
                    }
                }
            }
            // Keep only input that is invalid from a client in every connection state. Packed messages (0x1f to 0x26) and
            // batches (0x83) have no public decoder.
            let attaches_a_sublink = matches!(bytes[..], [0x80, _, _]);
            let is_valid = Message::decode(&bytes).is_ok()
                || matches!(driftwood_sync::Control::decode(&bytes), Ok(Some(_)))
                || matches!(
                    driftwood_sync::WorkspaceMessage::decode(&bytes),
                    Ok(Some(_))
                )
                || matches!(bytes.first(), Some(0x1f..=0x26 | 0x83));
            if !is_valid && bytes.first() != Some(&1) && !attaches_a_sublink {
                batch.push(bytes);
            }
        }
        let one = |(at, bytes): (usize, Vec<u8>)| async move {
            let number = sent + at;
            let mut hostile = scene.enter(number).await;
            hostile.send(&bytes).await;
            assert_eq!(hostile.last_words().await, bad_frame(), "{bytes:02x?}");
        };
        let count = batch.len();
        join_all(batch.into_iter().enumerate().map(one)).await;
        sent += count;
    }
    println!("{MALFORMED} malformed messages in {:?}", begun.elapsed());
}

/// The relay closes handshakes that stall at any stage.
async fn half_open(scene: &Scene) {
    let relay = scene.relay.address;
    let before = scene.relay.memory("VmRSS");
    scene.relay.reset_peak();
    // Limit concurrent connection attempts. One that overflows the listen backlog would never reach the relay.
    let door = Semaphore::new(32);
    let door = &door;
    let one = |number: usize| async move {
        let from = address(number);
        let _turn = door.acquire().await;
        match number % 3 {
            0 => Hostile::tcp(relay, from).await,
            1 => {
                let mut half = Hostile::tcp(relay, from).await;
                half.raw(b"GET /sync HTTP/1.1\r\nHost: re").await;
                half
            }
            _ => Hostile::upgraded(relay, from).await,
        }
    };
    let stalled = join_all((0..HALF_OPEN).map(one)).await;
    // Instead of a fixed deadline, wait until the relay has timed out two silent connections in a row. A slow machine then
    // cannot fail the test. The `sync` crate's tests check the exact five-second timeout on a simulated clock.
    let two_timeouts = async {
        for _ in 0..2 {
            let silent = Hostile::upgraded(relay, address(HALF_OPEN)).await;
            silent.last_words().await;
        }
    };
    tokio::select! {
        biased;
        _ = join_all(stalled.into_iter().map(Hostile::last_words)) => {}
        () = two_timeouts => panic!("a stalled handshake outlived two Hello timeouts"),
    }
    let each = scene.relay.memory("VmHWM").saturating_sub(before) / HALF_OPEN as u64;
    println!("half-open handshakes: {} KiB each", each >> 10);
    assert!(each <= 64 << 10, "{each} bytes each");
}
