//! Downloads: large documents, progress, and when a client counts as synced.

use std::time::Duration;

use driftwood_sync::{Capacity, Control, ErrorCode, Event, Input, LinkKind, Right};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::world::{World, name};

/// Returns a simulation whose relay (host 0) stores one delta of about `letters` bytes. The delta size limit is 20,000 bytes.
fn relay_with(letters: usize) -> World {
    let mut world = World::new(1);
    world.setup = |it| (it.limits.delta_bytes, it.limits.assembly_bytes) = (20_000, 40_000);
    let relay = world.relay();
    let writer = world.client(&[], "album");
    let text: String = (0..letters)
        .map(|_| char::from(b'!' + world.random.below(94) as u8))
        .collect();
    world.type_text(writer, "album", &text);
    let document = name("album");
    let delta = world.hosts[writer].docs[&document].encode_whole().into();
    world.input(
        relay,
        Input::Open {
            document: document.clone(),
            version: driftwood_crdt::VersionVector::new(),
            own: None,
        },
    );
    world.input(relay, Input::Local { document, delta });
    world.settle();
    world
}

#[test]
fn stored_document_above_the_size_limits_still_syncs_to_new_relays_and_clients() {
    let mut world = relay_with(300_000);
    let peer = world.relay();
    world.hosts[peer]
        .node
        .set_capacity(Capacity::default().with_document_bytes(100));
    world.route(peer, 0, (LinkKind::Mesh, LinkKind::Down));
    world.connect_all();
    world.settle();
    let reader = world.client(&[peer], "album");
    world.connect_all();
    world.settle();
    world.check_converged("album");
    assert!(world.hosts[reader].node.is_synced(&name("album")));

    let size = world.hosts[peer].node.size(&name("album"));
    let progress: Vec<(u64, u64)> = world.hosts[reader]
        .events
        .iter()
        .filter_map(|event| match event {
            Event::Progress {
                received, total, ..
            } => Some((*received, *total)),
            _ => None,
        })
        .collect();
    assert!(progress.len() > 3 && progress.is_sorted(), "{progress:?}");
    assert!(progress.iter().all(|it| it.1 == size));
    assert_eq!(progress.last(), Some(&(size, size)));
}

#[test]
fn document_too_large_to_send_reports_an_error_and_never_counts_as_synced() {
    let mut world = relay_with(500_000);
    let reader = world.client(&[0], "album");
    world.connect_all();
    world.run(Duration::from_secs(60));
    let error = world.hosts[reader].last_error.unwrap();
    assert_eq!(
        (error.code, error.value),
        (ErrorCode::UNDELIVERABLE, 320_000)
    );
    assert_eq!(world.hosts[reader].synced, []);
    assert_eq!(world.hosts[0].loads, 4, "at 0, 5, 15 and 35 seconds");
}

#[test]
fn synced_event_requires_a_successful_merge_but_not_a_successful_disk_write() {
    let mut world = relay_with(10);
    let [refusing, full] = [(); 2].map(|()| world.client(&[0], "album"));
    world.hosts[refusing].refuses = true;
    world.hosts[full].broken = Some(ErrorCode::StorageFull);
    world.connect_all();
    world.run(Duration::from_secs(1));
    assert_eq!(
        [refusing, full].map(|it| world.hosts[it].synced.len()),
        [0, 1]
    );
}

#[test]
fn relay_and_client_warn_once_at_75_percent_of_the_replica_limit() {
    let mut world = World::new(1);
    world.setup = |it| it.limits.replicas = 8;
    let relay = world.relay();
    let warning = Event::NearLimit {
        document: name("a"),
        code: ErrorCode::LimitReplicas,
        used: 6,
        limit: 8,
    };
    for replicas in 1..=8 {
        let writer = world.client(&[relay], "a");
        world.type_text(writer, "a", "x");
        world.connect_all();
        world.settle();
        let expected = usize::from(replicas >= 6);
        assert_eq!(
            world.hosts[1]
                .events
                .iter()
                .filter(|it| **it == warning)
                .count(),
            expected
        );
        assert_eq!(
            world.hosts[relay].node.documents_near_limits(),
            (expected, 0)
        );
    }
}

#[test]
fn control_messages_match_test_vectors_and_reject_wrong_lengths() {
    let messages = [
        Control::Status {
            about: 1,
            right: Some(Right::Write),
            bytes: 300,
        },
        Control::Warning {
            about: 1,
            code: ErrorCode::QUOTA_BYTES,
            used: 75,
            limit: 100,
        },
        Control::Notice {
            id: 7,
            ttl_ms: 300,
            payload: b"hi"[..].into(),
        },
    ];
    let mut vectors = include_str!("../../../../tests/vectors/messages-v3.txt")
        .lines()
        .skip(1);
    for message in messages {
        let (_, hex) = vectors.next().unwrap().split_once(' ').unwrap();
        let mut bytes: Vec<u8> = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect();
        assert_eq!(*message.encode(), bytes);
        assert_eq!(Control::decode(&bytes), Ok(Some(message)));
        assert!((0..bytes.len()).all(|end| Control::decode(&bytes[..end]).is_err()));
        bytes.push(0);
        assert!(Control::decode(&bytes).is_err());
    }
}

#[test]
fn the_epoch_message_matches_its_test_vectors() {
    let bare = include_str!("../../../../tests/vectors/messages-v5.txt");
    let with_runs = include_str!("../../../../tests/vectors/messages-v9.txt");
    for (runs, vectors) in [(vec![], bare), (vec![9, 10], with_runs)] {
        let epoch = 0x0102_0304_0506_0708;
        let message = Control::Epoch { epoch, runs };
        let bytes = message.encode();
        let hex = bytes
            .iter()
            .fold(String::new(), |hex, it| hex + &format!("{it:02x}"));
        assert_eq!(vectors.lines().nth(1), Some(&*format!("Epoch {hex}")));
        assert_eq!(Control::decode(&bytes), Ok(Some(message)));
        let mut within_a_number = (0..bytes.len()).filter(|&end| end < 9 || end % 8 != 1);
        assert!(within_a_number.all(|end| Control::decode(&bytes[..end]).is_err()));
    }
}

#[test]
fn a_corrupt_document_is_not_mistaken_for_an_empty_one() {
    let mut world = World::new(1);
    let relay = world.relay();
    world.hosts[relay].node.set_lost(&name("album"));
    let reader = world.client(&[relay], "album");
    world.connect_all();
    world.run(Duration::from_secs(20));
    assert_eq!(
        world.hosts[reader].last_error.unwrap().code,
        ErrorCode::UNDELIVERABLE
    );
    assert_eq!(world.hosts[reader].synced, []);
    let holder = world.client(&[relay], "album");
    world.type_text(holder, "album", "a copy");
    world.connect_all();
    world.run(Duration::from_secs(20));
    assert_eq!(world.text(reader, "album"), "a copy");
    assert!(world.hosts[reader].node.is_synced(&name("album")));
}
