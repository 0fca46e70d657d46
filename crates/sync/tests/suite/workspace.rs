//! Workspace listings, downloads, rights and deletion.

use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::deletion::{clear, delete, is_deleted, restore};
use driftwood_sync::{
    ChangeKind, Config, DocumentState, ErrorCode, Event, Input, Keep, LinkKind, Listing,
    ListingStatus, Node, NodeId, Output, Right, Role, Shares, Summary, Symbol, Time, Token,
    WorkspaceEntry, WorkspaceMessage,
};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::devices::PREFIX;
use crate::world::{World, name, scaled};

const RELAY: usize = 0;
const ADA: usize = 1;
const BOB: usize = 2;
const NOTE: &str = "notes/a/1";
const LISTING_TAG: u8 = 0x1b;

/// Returns a simulation in which Ada has written one document, and Bob has subscribed to the workspace with `token`.
fn shared_note(token: &str, keep: Keep) -> World {
    let mut world = World::new(1);
    world.guarded = true;
    world.relay();
    if token == "guest" {
        world.hosts[RELAY].node.defer_opens();
    }
    world.device(&[RELAY], "ada", Keep::All);
    world.write(ADA, NOTE, "text");
    world.sync_all();
    world.device(&[RELAY], token, keep);
    world.sync_all();
    world
}

fn last_change(world: &World, host: usize) -> ChangeKind {
    world.hosts[host].device.changes.last().unwrap().1
}

fn log_in(world: &mut World, host: usize, token: &str) {
    world.input(
        host,
        Input::Token {
            token: Token(token.into()),
        },
    );
}

#[test]
fn first_sync_opens_no_documents_and_reconnects_transfer_only_differences() {
    let count = scaled(1_500, 10_000);
    let note = |number: usize| format!("notes/{number:036}");
    let mut world = World::new(1);
    let mut text = || {
        (0..2_048)
            .map(|_| char::from(b'!' + world.random.below(90) as u8))
            .collect::<String>()
    };
    let mut doc = Doc::new(ReplicaId::new(99));
    let mut log = Vec::new();
    for text in [text(), "more".into()] {
        let mut edit = doc.edit(1_700_000_000_000);
        edit.text("body").insert(0, &text).unwrap();
        log.push(edit.commit().encode().into());
    }
    let client = world.device(&[], "ada", Keep::All);
    let mut changed = 0;
    for (more, bytes_max) in [(0, count * 2_400), (10, 5_000), (0, 2_000), (200, 100_000)] {
        changed += more;
        let relay = world.relay();
        for number in 0..count {
            world.hosts[relay].put(
                name(&note(number)),
                log[..=usize::from(number < changed)].to_vec(),
            );
        }
        world.restart(relay);
        for number in 0..count {
            world.hosts[relay]
                .node
                .set_size(&name(&note(number)), 2_100);
        }
        world.restart(client);
        world.routes.clear();
        world.route(client, relay, (LinkKind::Up, LinkKind::Down));
        world.bytes = 0;
        world.sync_all();
        let status = world.status(client);
        assert!(status.is_synced(), "{status:?}");
        assert_eq!(
            (status.documents, status.stored, status.stored_bytes),
            (count, count, count as u64 * 2_100)
        );
        assert_eq!(world.hosts[client].device.refreshes, changed);
        assert_eq!(world.hosts[client].node.document_count(), 0);
        assert_eq!(world.hosts[client].problems, []);
        assert_eq!(
            world.hosts[client].canonical(&name(&note(3))),
            world.hosts[relay].canonical(&name(&note(3)))
        );
        println!("{count} notes, {more} changed: {} bytes", world.bytes);
        assert!(world.bytes < bytes_max);
    }
}

#[test]
fn listing_updates_are_batched_and_pause_while_the_link_is_congested() {
    let mut world = shared_note("bob", Keep::Opened);
    assert_eq!(
        (world.status(BOB).documents, world.status(BOB).stored),
        (1, 0)
    );
    world.call(ADA, |node, now| node.close_workspace(now, PREFIX).collect());
    world.delivered.clear();
    for _ in 0..100 {
        world.write(ADA, NOTE, "x");
        world.run(Duration::from_millis(10));
    }
    world.sync_all();
    assert_eq!(world.delivered[&LISTING_TAG], 5);
    assert_eq!(last_change(&world, BOB), ChangeKind::Changed);
    let link = world.link_between(BOB, RELAY).unwrap();
    world.input(RELAY, Input::Congested { link });
    world.write(ADA, "notes/new", "x");
    world.sync_all();
    assert_eq!(world.names(BOB), [NOTE]);
    world.input(RELAY, Input::Drained { link });
    world.sync_all();
    assert_eq!(world.names(BOB), [NOTE, "notes/new"]);
}

#[test]
fn offline_edit_restores_a_deleted_document_with_all_its_content() {
    let mut world = shared_note("bob", Keep::All);
    world.cut(world.link_between(BOB, RELAY).unwrap());
    world.write(BOB, NOTE, "new ");
    world.mark(ADA, NOTE, delete);
    world.serve_for(1);
    assert_eq!(last_change(&world, ADA), ChangeKind::Deleted);
    world.sync_all();
    assert_eq!(last_change(&world, ADA), ChangeKind::Restored);
    world.open(ADA, NOTE);
    assert_eq!(world.text(ADA, NOTE), "new text");
}

#[test]
fn concurrent_deletions_by_two_users_converge_and_can_be_undone() {
    for ada_edits_first in [false, true] {
        let mut world = shared_note("bob", Keep::All);
        world.cut_all();
        if ada_edits_first {
            world.write(ADA, NOTE, "x");
        }
        for (marker, live) in [(delete as fn(&_) -> _, 0), (restore, 1), (delete, 0)] {
            world.mark(ADA, NOTE, marker);
            world.mark(BOB, NOTE, marker);
            world.sync_all();
            world.restart(RELAY);
            let newcomer = world.device(&[RELAY], "cy", Keep::Opened);
            world.sync_all();
            for host in [ADA, BOB, newcomer] {
                assert_eq!(world.names(host).len(), live);
                assert_eq!(world.hosts[host].problems, []);
            }
        }
    }
}

#[test]
fn read_only_user_cannot_delete_a_document() {
    let mut world = shared_note("bob read notes/", Keep::All);
    assert!(
        world.hosts[BOB]
            .node
            .workspace_entry(PREFIX, &name(NOTE))
            .unwrap()
            .is_read_only()
    );
    world.mark(BOB, NOTE, delete);
    world.sync_all();
    assert_eq!(
        world.hosts[BOB].last_error.unwrap().code,
        ErrorCode::Forbidden
    );
    assert!(!is_deleted(&world.hosts[RELAY].durable(&name(NOTE))));
}

#[test]
fn cleared_and_deleted_document_starts_empty_when_edited_again() {
    let mut doc = Doc::new(ReplicaId::new(1));
    assert!(delete(doc.version()).is_none());
    let mut edit = doc.edit(1);
    edit.text("body").insert(0, "old").unwrap();
    edit.mix_kinds();
    edit.map("body").text("title").insert(0, "old").unwrap();
    edit.list("list").push(1).unwrap();
    edit.set("set").add(1).unwrap();
    edit.counter("counter").add(1).unwrap();
    edit.tree("tree").create(None, 0).unwrap();
    let mut other = Doc::new(ReplicaId::new(2));
    other.merge(&edit.commit()).unwrap();
    clear(&mut doc, 2).unwrap();
    other
        .merge(&driftwood_crdt::Delta::decode(&doc.edit(2).commit().encode()).unwrap())
        .unwrap();
    other.merge(&delete(doc.version()).unwrap()).unwrap();
    let mut loaded = Doc::load(ReplicaId::new(3), &other.save()).unwrap();
    assert!(is_deleted(loaded.version()) && loaded.root().is_empty());
    loaded.edit(3).text("body").insert(0, "new").unwrap();
    assert!(!is_deleted(loaded.version()));
    assert_eq!(loaded.text("body").to_string(), "new");
}

#[test]
fn purge_is_reported_to_connected_and_reconnecting_clients() {
    let mut world = shared_note("bob", Keep::All);
    world.cut(world.link_between(BOB, RELAY).unwrap());
    world.input(
        RELAY,
        Input::Purge {
            document: name(NOTE),
            lift: false,
        },
    );
    world.sync_all();
    for host in [ADA, BOB] {
        assert_eq!(last_change(&world, host), ChangeKind::Purged);
        assert!(world.names(host).is_empty() && world.status(host).is_synced());
    }
}

#[test]
fn client_reuploads_a_document_that_the_relay_lost() {
    let mut world = shared_note("bob", Keep::Opened);
    world.hosts[RELAY].disk.clear();
    world.restart(RELAY);
    world.sync_all();
    assert_eq!(last_change(&world, ADA), ChangeKind::Created);
    assert_eq!(world.names(BOB), [NOTE]);
}

#[test]
fn unauthorized_documents_are_not_listed_and_cannot_be_fetched() {
    let mut world = shared_note("bob write notes/b/", Keep::All);
    let link = world.link_between(BOB, RELAY).unwrap();
    world.call(ADA, |node, now| node.close_workspace(now, PREFIX).collect());
    world.delivered.clear();
    world.write(ADA, NOTE, "x");
    world.sync_all();
    assert!(!world.delivered.contains_key(&LISTING_TAG));
    let bytes = WorkspaceMessage::Fetch {
        request: 1,
        names: vec![name(NOTE)],
    }
    .encode()
    .to_vec();
    world.input(RELAY, Input::Received { link, bytes });
    assert_eq!(
        world.hosts[RELAY].events,
        [Event::Read {
            link,
            documents: Vec::new()
        }]
    );
    for (token, change) in [
        ("bob", ChangeKind::Changed),
        ("bob write notes/b/", ChangeKind::Removed),
    ] {
        log_in(&mut world, BOB, token);
        world.sync_all();
        assert_eq!(last_change(&world, BOB), change);
        assert!(world.status(BOB).is_synced());
    }
}

#[test]
fn download_omits_a_document_whose_access_ends_during_the_read() {
    for (token, expected) in [("bob read notes/a/", 1), ("bob read notes/b/", 0)] {
        let mut world = shared_note("bob", Keep::Opened);
        let link = world.link_between(BOB, RELAY).unwrap();
        let send = |world: &mut World, message: WorkspaceMessage| {
            let bytes = message.encode().to_vec();
            world.input(RELAY, Input::Received { link, bytes });
        };
        let (request, names) = (1, vec![name(NOTE)]);
        send(&mut world, WorkspaceMessage::Fetch { request, names });
        log_in(&mut world, BOB, token);
        world.run(Duration::from_secs(1));
        // New rights restart the subscription. Reusing its request number keeps the pending read valid.
        let subscribe = WorkspaceMessage::Subscribe {
            request,
            prefix: PREFIX.into(),
            key: 0,
            symbols: Vec::new(),
            cursor: Vec::new(),
            selection: None,
        };
        send(&mut world, subscribe);

        let relay = &mut world.hosts[RELAY];
        let logs = vec![relay.durable_log(name(NOTE))];
        let outputs = relay.node.documents_read(world.now, link, logs);
        let counts = outputs.filter_map(|output| match output {
            Output::Send { frame, .. } => match WorkspaceMessage::decode(&frame).unwrap()? {
                WorkspaceMessage::Documents { documents, .. } => Some(documents.len()),
                _ => None,
            },
            _ => None,
        });
        assert_eq!(counts.collect::<Vec<_>>(), [expected], "{token}");
    }
}

#[test]
fn document_list_reflects_decisions_of_the_authorization_endpoint() {
    let mut world = shared_note("guest", Keep::All);
    let link = world.link_between(BOB, RELAY).unwrap();
    let error = |world: &World| world.status(BOB).error.map(|it| it.code);
    assert_eq!(error(&world), Some(ErrorCode::Forbidden));
    for right in [Some(Right::Read), None, Some(Right::Write)] {
        world.call(RELAY, |node, now| {
            node.set_workspace_access(now, link, PREFIX, right)
                .collect()
        });
        world.sync_all();
        assert_eq!(world.status(BOB).stored, usize::from(right.is_some()));
        assert_eq!(error(&world).is_none(), right.is_some());
    }
    world.call(RELAY, |node, now| {
        node.workspace_access_unavailable(now, link, PREFIX)
            .collect()
    });
    world.write(ADA, "notes/new", "x");
    world.sync_all();
    assert_eq!(error(&world), Some(ErrorCode::ACCESS_UNAVAILABLE));
    assert_eq!(world.names(BOB), [NOTE]);
}

/// Tells the relay which documents are shared with Bob one by one.
fn share(world: &mut World, shares: &[(&str, Right)]) {
    let link = world.link_between(BOB, RELAY).unwrap();
    let shares: Shares = shares
        .iter()
        .map(|&(it, right)| (name(it), right))
        .collect();
    world.call(RELAY, |node, now| {
        node.set_workspace_shares(now, link, PREFIX, None, Some(shares.clone()))
            .collect()
    });
    world.sync_all();
}

fn decide(world: &mut World, document: &str, right: Option<Right>) {
    let link = world.link_between(BOB, RELAY).unwrap();
    world.call(RELAY, |node, now| {
        node.set_access(now, link, &name(document), right).collect()
    });
    world.sync_all();
}

#[test]
fn guest_lists_and_fetches_only_the_documents_that_are_shared_one_by_one() {
    let mut world = shared_note("guest", Keep::All);
    share(&mut world, &[]);
    assert!(world.status(BOB).is_synced() && world.names(BOB).is_empty());

    share(
        &mut world,
        &[(NOTE, Right::Read), ("notes/later", Right::Write)],
    );
    assert_eq!(world.names(BOB), [NOTE]);
    world.delivered.clear();
    world.call(ADA, |node, now| node.close_workspace(now, PREFIX).collect());
    world.write(ADA, "notes/private", "x");
    world.sync_all();
    assert!(!world.delivered.contains_key(&LISTING_TAG));

    world.write(ADA, "notes/later", "x");
    world.sync_all();
    assert_eq!(world.names(BOB), [NOTE, "notes/later"]);
    assert_eq!(world.status(BOB).stored, 2);
    let entries = world.hosts[BOB].node.workspace_entries(PREFIX);
    let read_only: Vec<bool> = entries.map(WorkspaceEntry::is_read_only).collect();
    assert_eq!(read_only, [true, false]);

    let link = world.link_between(BOB, RELAY).unwrap();
    for request in 1..10 {
        let names = vec![name("notes/private"), name(NOTE)];
        let bytes = WorkspaceMessage::Fetch { request, names }.encode().to_vec();
        world.input(RELAY, Input::Received { link, bytes });
    }
    let documents = vec![name(NOTE)];
    let read = Event::Read { link, documents };
    assert_eq!(world.hosts[RELAY].events, [read]);
}

#[test]
fn unshared_open_document_leaves_the_list_whichever_decision_arrives_first() {
    for is_listing_first in [true, false] {
        let mut world = shared_note("guest", Keep::All);
        share(&mut world, &[(NOTE, Right::Read)]);
        world.open(BOB, NOTE);
        world.sync_all();
        decide(&mut world, NOTE, Some(Right::Read));
        if is_listing_first {
            share(&mut world, &[]);
        }
        decide(&mut world, NOTE, None);
        share(&mut world, &[]);
        assert_eq!(last_change(&world, BOB), ChangeKind::Removed);
        assert!(world.names(BOB).is_empty());
    }
}

/// Makes the relay ask its endpoint again about Bob's listing, or else about his open documents.
fn recheck(world: &mut World, is_listing: bool) {
    let Some(link) = world.link_between(BOB, RELAY) else {
        return;
    };
    let relay = &mut world.hosts[RELAY];
    if is_listing {
        let prefix = PREFIX.into();
        relay
            .events
            .push(Event::WorkspaceAccessRequest { link, prefix });
    } else {
        for document in relay.node.open_documents(link) {
            relay.events.push(Event::AccessRequest { link, document });
        }
    }
}

#[test]
fn guest_ends_with_exactly_its_shares_despite_disconnects_crashes_and_late_rechecks() {
    let notes = ["notes/0", "notes/1", "notes/2", "notes/3", "notes/4"];
    for seed in 0..scaled(100, 1_000) as u64 {
        let mut world = World::new(seed);
        (world.guarded, world.lanes) = (true, seed % 2 == 1);
        world.relay();
        world.hosts[RELAY].node.defer_opens();
        world.hosts[RELAY].device.shares = Some(Shares::from_iter([]));
        world.device(&[RELAY], "ada", Keep::All);
        world.device(&[RELAY], "guest", Keep::All);
        let mut shared = Vec::new();
        for _ in 0..1_000 {
            let (note, host) = (*world.random.pick(&notes), world.random.below(3));
            match world.random.below(200) {
                0..=3 => world.write(ADA, note, "x"),
                4..=7 => {
                    shared = notes.to_vec();
                    shared.retain(|_| world.random.below(2) == 0);
                    let rights = shared.iter().map(|it| (name(it), Right::Read));
                    world.hosts[RELAY].device.shares = Some(rights.collect());
                }
                8..=15 => recheck(&mut world, host > 0),
                16 if !world.hosts[BOB].docs.contains_key(note) => world.open(BOB, note),
                17 => world.restart(BOB),
                18 => world.cut_all(),
                19..=29 => world.connect_all(),
                30..=39 => world.pass(Duration::from_millis(100)),
                40..=79 => drop(world.serve(host)),
                80..=109 => world.work(host),
                _ => drop(world.deliver(false)),
            }
        }
        for is_listing in [seed % 4 < 2, seed % 4 >= 2] {
            recheck(&mut world, is_listing);
            world.sync_all();
        }
        // A copy that the listing lacks, but that could be opened, is checked again after a delay.
        world.serve_for(30);
        shared.retain(|it| !world.hosts[RELAY].durable(&name(it)).is_empty());
        assert_eq!(world.names(BOB), shared, "seed {seed}");
        for note in shared.into_iter().map(name) {
            let [stored, expected] = [BOB, RELAY].map(|host| world.hosts[host].durable(&note));
            assert_eq!(stored, expected, "seed {seed}, {note}");
        }
    }
}

#[test]
fn a_failed_download_is_reported_and_retried() {
    let mut world = shared_note("bob", Keep::All);
    world.hosts[BOB].device.disk_is_full = true;
    world.hosts[BOB].disk.clear();
    world.call(BOB, |node, now| {
        node.workspace_stored(now, &name(NOTE), &VersionVector::new())
            .collect()
    });
    world.sync_all();
    assert_eq!((world.status(BOB).failed, world.status(BOB).stored), (1, 0));
    world.hosts[BOB].device.disk_is_full = false;
    world.serve_for(6);
    assert_eq!((world.status(BOB).failed, world.status(BOB).stored), (0, 1));
}

#[test]
fn workspace_over_the_subscription_limit_syncs_when_another_closes() {
    let mut world = shared_note("bob", Keep::All);
    for number in 1..=64 {
        world.call(BOB, |node, now| {
            node.open_workspace(
                now,
                &number.to_string(),
                Keep::All.into(),
                Listing::default(),
            )
            .collect()
        });
    }
    world.sync_all();
    let last = |world: &World| world.hosts[BOB].node.workspace_status("64").unwrap();
    assert_eq!(
        last(&world).error.unwrap().code,
        ErrorCode::LIMIT_WORKSPACES
    );
    world.call(BOB, |node, now| node.close_workspace(now, "1").collect());
    world.sync_all();
    assert!(last(&world).is_synced());
}

#[test]
fn a_refused_subscription_is_requested_again_and_keeps_its_error_meanwhile() {
    let mut world = shared_note("bob", Keep::All);
    let link = world.link_between(BOB, RELAY).unwrap();
    // The relay refuses the first request, and never announces that the cause has ended.
    let refusal = WorkspaceMessage::Listing {
        request: 1,
        status: ListingStatus::Unavailable,
        stale: Vec::new(),
        entries: Vec::new(),
        deltas: Vec::new(),
        cursor: Vec::new(),
        checksum: None,
        rows: None,
    };
    let bytes = refusal.encode().to_vec();
    world.input(BOB, Input::Received { link, bytes });
    world.serve_for(20);
    assert_eq!(
        world.status(BOB).error.unwrap().code,
        ErrorCode::ACCESS_UNAVAILABLE
    );
    world.serve_for(20);
    assert!(world.status(BOB).is_synced());
}

#[test]
fn workspace_encodings_match_the_test_vectors() {
    let request = 1;
    let summary = Summary::Stored {
        digest: 2,
        bytes: 300,
        deleted: true,
        read_only: false,
    };
    let messages = [
        WorkspaceMessage::Subscribe {
            request,
            prefix: "n".into(),
            key: 2,
            symbols: vec![Symbol { sum: 3, check: 4 }],
            cursor: vec![5],
            selection: None,
        },
        WorkspaceMessage::PushDeltas {
            request,
            is_on: true,
        },
        WorkspaceMessage::Unsubscribe { request },
        WorkspaceMessage::Listing {
            request,
            status: ListingStatus::Complete,
            stale: vec![7],
            entries: vec![(name("n"), summary), (name("no"), Summary::Purged)],
            deltas: vec![(0, vec![b"hi"[..].into()])],
            cursor: vec![5],
            checksum: Some(6),
            rows: None,
        },
        WorkspaceMessage::Fetch {
            request,
            names: vec![name("n")],
        },
        WorkspaceMessage::Documents {
            request,
            documents: vec![(name("n"), vec![b"hi"[..].into()])],
        },
    ];
    let mut vectors = include_str!("../../../../tests/vectors/messages-v4.txt")
        .lines()
        .skip(1)
        .map(|line| {
            let (_, hex) = line.split_once(' ').unwrap();
            (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
                .collect::<Vec<u8>>()
        });
    for message in messages {
        let mut bytes = vectors.next().unwrap();
        assert_eq!(*message.encode(), bytes);
        assert_eq!(WorkspaceMessage::decode(&bytes), Ok(Some(message)));
        assert!((0..bytes.len()).all(|end| WorkspaceMessage::decode(&bytes[..end]).is_err()));
        bytes.push(0);
        assert!(WorkspaceMessage::decode(&bytes).is_err());
    }
    let bytes = vectors.next().unwrap();
    let entry = WorkspaceEntry::decode(name("n"), &bytes).unwrap();
    assert_eq!(
        (entry.state(), entry.digest(), entry.bytes()),
        (DocumentState::Live, 9, 300)
    );
    assert_eq!(entry.encode(), bytes);
    assert!((0..bytes.len()).all(|end| WorkspaceEntry::decode(name("n"), &bytes[..end]).is_err()));
    let version = VersionVector::from_iter([(ReplicaId::new(1), 3)]);
    assert_eq!(delete(&version).unwrap().encode(), vectors.next().unwrap());
}

/// `Host` checks every listing and download against the receiver's rights as it is sent.
#[test]
fn a_download_that_is_stored_after_access_has_ended_is_not_listed() {
    let mut world = shared_note("bob read notes/", Keep::All);
    world.write(ADA, "notes/a/2", "text");
    // Bob receives the new document, but does not store it yet.
    let is_fetched = |event: &_| matches!(event, Event::Fetched { .. });
    for _ in 0..3 {
        world.run(Duration::from_secs(1));
        world.serve(RELAY);
    }
    assert!(world.hosts[BOB].events.iter().any(is_fetched));
    log_in(&mut world, BOB, "bob read other/");
    world.run(Duration::from_secs(1));
    world.call(BOB, |node, _| {
        node.take_workspace_changes(PREFIX);
        Vec::new()
    });
    world.serve_for(1);
    assert!(!world.hosts[BOB].durable(&name("notes/a/2")).is_empty());
    assert_eq!(world.names(BOB), [""; 0]);
}

#[test]
fn workspaces_converge_despite_disconnects_crashes_access_changes_and_deletions() {
    const TOKENS: [&str; 4] = [
        "dee read notes/a/",
        "dee read notes/b/",
        "dee read notes/",
        "dee read other/",
    ];
    for seed in 0..scaled(30, 1_000) as u64 {
        let mut world = World::new(seed);
        (world.guarded, world.lanes) = (true, seed % 2 == 1);
        let (first, second) = (world.relay(), world.relay());
        world.route(first, second, (LinkKind::Mesh, LinkKind::Down));
        let writers = [
            world.device(&[first], "ada", Keep::All),
            world.device(&[second], "bob", Keep::All),
            world.device(&[second], "cy", Keep::Opened),
        ];
        world.take_updates(writers[seed as usize % 3]);
        let mut token = TOKENS[0];
        let reader = world.device(&[first, second], token, Keep::All);
        // Every fifth seed creates enough documents for the listing to use set reconciliation.
        let notes: Vec<String> = (0..if seed % 5 == 0 { 140 } else { 8 })
            .map(|n| format!("notes/{}/{n}", ["a", "b"][n % 2]))
            .collect();
        for note in &notes[4..] {
            world.write(writers[0], note, "seed");
        }
        world.sync_all();
        for _ in 0..1_500 {
            let (writer, host) = (
                *world.random.pick(&writers),
                world.random.below(world.hosts.len()),
            );
            let note = world.random.pick(&notes[..8]);
            match world.random.below(200) {
                0..=3 => world.write(writer, note, "x"),
                4..=6 => world.mark(writer, note, delete),
                7 => world.mark(writer, note, restore),
                8 => world.restart(host),
                9 => {
                    token = *world.random.pick(&TOKENS);
                    log_in(&mut world, reader, token);
                }
                10..=11 if !world.links().is_empty() => {
                    let links = world.links();
                    let link = *world.random.pick(&links);
                    world.cut(link);
                }
                12..=17 => world.connect_all(),
                18..=29 => world.pass(Duration::from_millis(100)),
                30..=69 => drop(world.serve(host)),
                70..=109 => world.work(host),
                _ => drop(world.deliver(false)),
            }
        }
        for _ in 0..3 {
            world.connect_all();
            world.serve_for(25);
        }
        let is_live = |note: &&str| {
            let version = world.hosts[first].durable(&name(note));
            !version.is_empty() && !is_deleted(&version)
        };
        let mut live: Vec<&str> = notes.iter().map(String::as_str).filter(is_live).collect();
        live.sort_unstable();
        for host in writers.into_iter().chain([reader]) {
            let scope = if host == reader {
                token.rsplit(' ').next().unwrap()
            } else {
                ""
            };
            let expected: Vec<&str> = live
                .iter()
                .copied()
                .filter(|it| it.starts_with(scope))
                .collect();
            assert_eq!(world.names(host), expected, "seed {seed}, host {host}");
            let status = world.status(host);
            assert_eq!(
                (status.is_synced(), status.documents),
                (scope != "other/", expected.len()),
                "seed {seed}: {status:?}"
            );
            for note in notes
                .iter()
                .filter(|it| it.starts_with(scope))
                .map(|it| name(it))
            {
                let stored = world.hosts[host].durable(&note);
                let is_deleted = is_deleted(&world.hosts[first].durable(&note));
                if host != writers[2] && !is_deleted || !stored.is_empty() {
                    assert_eq!(
                        stored,
                        world.hosts[first].durable(&note),
                        "seed {seed}, host {host}, {note}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_purge_is_taken_over_from_a_listing_that_is_read_late() {
    let mut world = shared_note("bob", Keep::All);
    let (document, lift) = (name(NOTE), false);
    world.input(RELAY, Input::Purge { document, lift });
    world.sync_all();
    let entries: Vec<_> = world.hosts[BOB]
        .node
        .workspace_entries(PREFIX)
        .cloned()
        .collect();
    let (mut node, now) = (
        Node::new(Config::new(Role::Client, NodeId(9))),
        Time::default(),
    );
    for entries in [Vec::new(), entries] {
        let stored = Listing {
            entries,
            ..Listing::default()
        };
        node.open_workspace(now, PREFIX, Keep::All.into(), stored)
            .for_each(drop);
    }
    let state = node
        .workspace_entry(PREFIX, &name(NOTE))
        .map(WorkspaceEntry::state);
    assert_eq!(state, Some(DocumentState::Purged));
}
