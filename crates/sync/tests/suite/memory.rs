//! Tests of a relay's memory limits. A user's requests above a limit are refused or queued, and no change is lost or stuck.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, Doc, ReplicaId, Value, VersionVector};
use driftwood_sync::{
    ErrorCode, Event, Input, Level, LinkKind, MemoryLimits, Message, Reporter, Role,
    WorkspaceMessage,
};

use crate::host::Job;
use crate::random::Random;
use crate::world::{World, name, scaled};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const KIB: u64 = 1 << 10;

/// Returns a simulation whose host 0 is a relay that requires authentication. `change` adjusts its memory limits.
fn world(seed: u64, change: impl FnOnce(&mut MemoryLimits)) -> World {
    let mut world = World::new(seed);
    world.guarded = true;
    world.relay();
    let mut limits = MemoryLimits::for_total(512 << 20);
    change(&mut limits);
    world.hosts[0].limit_memory(limits);
    world
}

fn device(world: &mut World, user: &str, documents: &[&str]) -> usize {
    let host = world.add(Role::Client, |it| it.token = Some(user.into()));
    world.route(host, 0, (LinkKind::Up, LinkKind::Down));
    for document in documents {
        world.open(host, document);
    }
    world.connect_all();
    host
}

fn put(world: &mut World, host: usize, document: &str, key: &str, bytes: Vec<u8>) {
    let effects = world.hosts[host].edit(world.now, &name(document), |edit| {
        edit.map("m").set(key, Value::Bytes(bytes)).unwrap();
    });
    world.apply(host, effects);
}

fn noise(random: &mut Random, len: usize) -> Vec<u8> {
    (0..len).map(|_| random.next() as u8).collect()
}

fn was_told(world: &World, host: usize, code: ErrorCode) -> bool {
    world.hosts[host].problems.contains(&(code, Reporter::Peer))
}

fn is_saved(world: &World, host: usize, document: &str) -> bool {
    world.saved(host, host, document, Level::Relay) == world.made(host, document)
}

fn assert_another_user_can_write(world: &mut World) {
    let bob = device(world, "bob", &["of bob"]);
    world.type_text(bob, "of bob", "hello");
    world.settle();
    assert!(is_saved(world, bob, "of bob"));
}

/// Passes a message to the relay as if `host` had sent it.
fn inject(world: &mut World, host: usize, frame: &[u8]) {
    if let Some(link) = world.link_between(host, 0) {
        let bytes = frame.to_vec();
        world.input(0, Input::Received { link, bytes });
    }
}

#[test]
fn opening_a_document_over_the_per_user_memory_limit_is_refused_and_retried() {
    let mut world = world(1, |it| it.user_bytes = 128 * KIB);
    let names: Vec<String> = (0..80).map(|number| format!("n{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let first = device(&mut world, "ada", &names[..40]);
    world.settle();
    let second = device(&mut world, "ada", &names[40..]);
    world.settle();
    assert!((48..=52).contains(&world.hosts[0].node.document_count()));
    assert!(was_told(&world, second, ErrorCode::LIMIT_MEMORY));
    let is_refused = |it: &&&str| world.hosts[second].node.is_refused(&name(it));
    let refused: Vec<&str> = names.iter().filter(is_refused).copied().collect();
    assert_eq!(refused.len(), 80 - world.hosts[0].node.document_count());
    world.type_text(second, refused[0], "kept");
    world.settle();
    assert!(!is_saved(&world, second, refused[0]));
    assert_another_user_can_write(&mut world);

    for document in &names[..40] {
        let effects = world.hosts[first].shut(world.now, &name(document));
        world.apply(first, effects);
    }
    world.run(Duration::from_secs(20));
    assert!(is_saved(&world, second, refused[0]));
}

#[test]
fn connections_are_limited_per_user() {
    let mut world = world(2, |it| it.user_bytes = 128 * KIB);
    for _ in 0..80 {
        device(&mut world, "ada", &[]);
        world.settle();
    }
    assert!((8..=10).contains(&world.hosts[0].node.links().count()));
    assert!(was_told(&world, 80, ErrorCode::LIMIT_MEMORY));
    assert_another_user_can_write(&mut world);
}

#[test]
fn presence_and_subscriptions_count_towards_the_user_memory_limit() {
    let mut world = world(3, |it| it.user_bytes = 128 * KIB);
    let names: Vec<String> = (0..40).map(|number| format!("n{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let (ada, eve) = (
        device(&mut world, "ada", &names),
        device(&mut world, "eve", &names),
    );
    world.settle();
    for document in names {
        let (document, state) = (name(document), Some(Arc::from(vec![1; 4_000])));
        world.input(ada, Input::Presence { document, state });
    }
    world.settle();
    assert!((7..=9).contains(&world.hosts[eve].present.len()));
    assert!(was_told(&world, ada, ErrorCode::LIMIT_MEMORY));

    for request in 0..60 {
        let subscribe = WorkspaceMessage::Subscribe {
            request,
            prefix: format!("p{request}").into(),
            key: 0,
            symbols: Vec::new(),
            cursor: Vec::new(),
            selection: None,
        };
        inject(&mut world, eve, &subscribe.encode());
    }
    let link = world.link_between(eve, 0).unwrap();
    assert!((15..=18).contains(&world.hosts[0].node.subscribed_prefixes(link).count()));
}

#[test]
fn client_that_sends_huge_version_vectors_is_disconnected() {
    let mut world = world(4, |it| it.user_bytes = 128 * KIB);
    let ada = device(&mut world, "ada", &["a", "b", "c"]);
    world.settle();
    let version: VersionVector = (100..2_100).map(|id| (ReplicaId::new(id), 1)).collect();
    for channel in 1..=3 {
        let version = version.clone();
        inject(&mut world, ada, &Message::Gap { channel, version }.encode());
    }
    assert_eq!(world.closes, [(4429, ErrorCode::RateLimited)]);
    assert_another_user_can_write(&mut world);
}

#[test]
fn decoded_document_size_limit_still_applies_after_a_restart() {
    let mut world = world(5, |it| it.decoded_bytes = 2_200_000);
    let ada = device(&mut world, "ada", &["frames"]);
    for frame in 0..3 {
        put(
            &mut world,
            ada,
            "frames",
            &frame.to_string(),
            vec![0; 250_000],
        );
        world.settle();
    }
    world.crash(0);
    world.connect_all();
    put(&mut world, ada, "frames", "fits", vec![0; 250_000]);
    world.settle();
    assert!(is_saved(&world, ada, "frames"));
    put(&mut world, ada, "frames", "too many", vec![0; 250_000]);
    world.settle();
    let error = world.hosts[ada].last_error.unwrap();
    assert_eq!(
        (error.code, error.value),
        (ErrorCode::LIMIT_DOCUMENT_SIZE, 2_200_000)
    );
    assert!(!is_saved(&world, ada, "frames"));
    assert_eq!(world.hosts[ada].docs[&name("frames")].map("m").len(), 5);
}

#[test]
fn writer_is_warned_once_at_75_percent_of_the_decoded_size_limit() {
    let mut world = world(8, |it| it.decoded_bytes = 2_200_000);
    let ada = device(&mut world, "ada", &["frames"]);
    for frame in 1..=10 {
        put(
            &mut world,
            ada,
            "frames",
            &frame.to_string(),
            vec![0; 100_000],
        );
        world.settle();
        assert!(is_saved(&world, ada, "frames"));
        let events = world.hosts[ada].events.iter();
        let warnings = events.filter(|it| {
            matches!(
                it,
                Event::NearLimit {
                    limit: 2_200_000,
                    ..
                }
            )
        });
        assert_eq!(warnings.count(), usize::from(frame >= 9), "frame {frame}");
    }
}

#[test]
fn delta_from_another_relay_is_stored_despite_the_decoded_size_limit() {
    let mut world = world(6, |it| it.decoded_bytes = 100 * KIB);
    let larger = world.relay();
    world.route(larger, 0, (LinkKind::Mesh, LinkKind::Down));
    let writer = world.client(&[larger], "frames");
    device(&mut world, "ada", &["frames"]);
    put(&mut world, writer, "frames", "blank", vec![0; 250_000]);
    world.run(Duration::from_secs(5));
    world.check_converged("frames");
    assert_eq!(
        world.saved(writer, writer, "frames", Level::Replicated),
        world.made(writer, "frames")
    );
}

#[test]
fn one_user_cannot_exhaust_the_document_index_memory() {
    let mut world = world(7, |it| it.index_bytes = 400 * KIB);
    let ada = device(&mut world, "ada", &[]);
    for number in 0..400 {
        let document = format!("n{number}");
        world.open(ada, &document);
        world.type_text(ada, &document, "x");
        world.settle();
    }
    assert!((130..=140).contains(&world.hosts[0].disk.len()));
    assert!(was_told(&world, ada, ErrorCode::QUOTA_DOCUMENTS));
    world.type_text(ada, "n0", "existing documents stay writable");
    assert_another_user_can_write(&mut world);
    assert!(is_saved(&world, ada, "n0"));
}

#[test]
fn client_refuses_a_delta_that_decompresses_beyond_the_limit() {
    let mut author = Doc::new(ReplicaId::new(99));
    let mut edit = author.edit(0);
    edit.map("m")
        .set("k", Value::Bytes(vec![0; 100_000]))
        .unwrap();
    let small = edit.commit_encoded();
    // Rewrite the delta's header to claim 300 MiB uncompressed. Pad the delta so that this claim stays within the
    // decoder's maximum compression ratio.
    let mut delta = vec![small[0], 0x80, 0x80, 0x80, 0x96, 0x01];
    delta.extend(&small[4..]);
    delta.resize(5 << 20, 0);
    assert_eq!(Delta::uncompressed_len(&delta), 300 << 20);

    let mut world = World::new(8);
    world.setup = |config| config.limits.message_bytes = 8 << 20;
    let relay = world.relay();
    let client = world.client(&[relay], "frames");
    world.connect_all();
    world.settle();
    let link = world.link_between(client, relay).unwrap();
    let (channel, delta) = (1, delta.into());
    let bytes = Message::Delta { channel, delta }.encode().to_vec();
    world.input(client, Input::Received { link, bytes });
    world.run(Duration::from_secs(60));
    let error = world.hosts[client].last_error.unwrap();
    assert_eq!(
        (error.code, error.value),
        (ErrorCode::LimitDelta, 512 << 20)
    );
    assert!(world.hosts[client].node.is_refused(&name("frames")));
    assert_eq!(
        (world.hosts[client].problems.len(), world.closes.len()),
        (1, 0)
    );
}

/// The sizes of the documents that the relay is loading for the links of these hosts.
fn loading_bytes(world: &World, hosts: &[usize]) -> Vec<u64> {
    let is_theirs = |link| {
        hosts
            .iter()
            .any(|&it| world.link_between(it, 0) == Some(link))
    };
    let loads = world.hosts[0].jobs.iter().filter_map(|job| match job {
        Job::Load { link, document, .. } if is_theirs(*link) => Some(document),
        _ => None,
    });
    loads.map(|it| world.hosts[0].node.size(it)).collect()
}

#[test]
fn large_transfers_queue_within_the_memory_limit_and_converge() {
    const DOCUMENTS: [&str; 4] = ["a", "b", "c", "d"];
    const USER_BYTES: u64 = 200 * KIB;
    for seed in 0..scaled(12, 300) as u64 {
        let mut world = world(seed, |it| {
            (it.user_bytes, it.transfer_bytes) = (USER_BYTES, 512 * KIB);
            it.decoded_bytes = 8 << 20;
        });
        world.lanes = seed % 2 == 1;
        let devices = ["ada", "ada", "ada", "bob", "bob"];
        let devices = devices.map(|user| device(&mut world, user, &DOCUMENTS));
        for step in 0..400 {
            let host = *world.random.pick(&devices);
            match world.random.below(100) {
                0..=2 => {
                    let document = *world.random.pick(&DOCUMENTS);
                    let bytes = noise(&mut world.random, 70_000);
                    put(&mut world, host, document, &step.to_string(), bytes);
                }
                3 if world.random.one_in(4) => world.crash(0),
                4 => world
                    .link_between(host, 0)
                    .into_iter()
                    .for_each(|it| world.cut(it)),
                5..=8 => world.connect_all(),
                9..=25 => world.work(host),
                26..=45 => world.work(0),
                _ => (0..4).for_each(|_| _ = world.deliver(false)),
            }
        }
        world.connect_all();
        world.run(Duration::from_secs(30));
        world.check_saved();
        for document in DOCUMENTS {
            world.check_converged(document);
        }

        let late = [(); 3].map(|()| device(&mut world, "eve", &DOCUMENTS));
        while world.deliver(false) {}
        let loading = loading_bytes(&world, &late);
        let loading: Vec<u64> = loading.into_iter().filter(|&it| it > 64 * KIB).collect();
        assert!(!loading.is_empty(), "seed {seed} wrote nothing large");
        assert!(
            loading.len() == 1 || loading.iter().sum::<u64>() <= USER_BYTES,
            "seed {seed}"
        );
        world.settle();
        for document in DOCUMENTS {
            world.check_converged(document);
        }
    }
}
