//! Listings that carry each document's fields.

use std::sync::Arc;
use std::time::Duration;

use driftwood_sync::{
    Event, FieldSelector, Input, Interest, Keep, Listing, ListingStatus, Rows, Summary, Token,
    WorkspaceMessage,
};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::devices::PREFIX;
use crate::world::{World, name};

const RELAY: usize = 0;
const ADA: usize = 1;
const BOB: usize = 2;

#[derive(Debug)]
struct Everything;

impl FieldSelector for Everything {
    fn describe(&self, _: &str) -> Option<String> {
        Some(r#"[["",["body"]]]"#.to_owned())
    }
}

/// Ada has written some notes, and the relay is about to read their fields for Bob.
fn subscribed(count: usize) -> World {
    let mut world = World::new(1);
    world.guarded = true;
    world.relay();
    world.call(RELAY, |node, now| {
        (node.set_field_selector(now, Some(Arc::new(Everything)))).collect()
    });
    world.device(&[RELAY], "ada", Keep::All);
    for number in 0..count {
        world.write(ADA, &format!("notes/{number}"), "text");
    }
    world.sync_all();
    world.device(&[RELAY], "bob read notes/", Keep::Opened);
    let interest = Interest {
        has_rows: true,
        ..Keep::Opened.into()
    };
    world.call(BOB, |node, now| {
        (node.open_workspace(now, PREFIX, interest, Listing::default())).collect()
    });
    world.connect_all();
    world.run(Duration::from_secs(1));
    world
}

/// Takes the relay's request for fields.
fn take_read(world: &mut World) -> Option<Event> {
    let events = &mut world.hosts[RELAY].events;
    let index = (events.iter()).position(|it| matches!(it, Event::ReadFields { .. }))?;
    Some(events.remove(index))
}

fn answer_and_run(world: &mut World, read: Event, text: &str, pause: Duration) {
    let Event::ReadFields {
        link,
        ticket,
        documents,
    } = read
    else {
        unreachable!("it is a result of take_read")
    };
    let fields = vec![Some(text.into()); documents.len()];
    world.call(RELAY, |node, now| {
        node.fields_read(now, link, ticket, &fields).collect()
    });
    world.run(pause);
}

fn answer(world: &mut World, read: Event, text: &str) {
    answer_and_run(world, read, text, Duration::from_secs(1));
}

fn rows(world: &World) -> Vec<&str> {
    let entries = world.hosts[BOB].node.workspace_entries(PREFIX);
    entries.filter_map(|it| Some(&**it.fields()?)).collect()
}

#[test]
fn pages_of_rows_follow_each_other_without_the_pause_between_pushes() {
    let (mut world, text) = (subscribed(100), "x".repeat(4_096));
    while let Some(read) = take_read(&mut world) {
        answer_and_run(&mut world, read, &text, Duration::from_millis(10));
    }
    world.run(Duration::from_secs(1));
    assert_eq!(rows(&world).len(), 100);
}

#[test]
fn large_fields_take_several_pages() {
    let (mut world, text, mut reads) = (subscribed(40), "x".repeat(4_096), 0);
    while let Some(read) = take_read(&mut world) {
        assert!(!world.status(BOB).listed);
        answer(&mut world, read, &text);
        reads += 1;
    }
    assert_eq!((reads, rows(&world)), (3, vec![&*text; 40]));
    assert!(world.status(BOB).is_synced());
}

#[test]
fn a_listing_completes_while_its_document_keeps_changing() {
    let mut world = subscribed(1);
    let read = take_read(&mut world).unwrap();
    world.write(ADA, "notes/0", "more");
    world.run(Duration::from_secs(1));
    answer(&mut world, read, "old");
    assert_eq!(
        (world.status(BOB).listed, rows(&world)),
        (true, vec!["old"])
    );

    world.call(BOB, |node, now| node.check_links(now).collect());
    world.run(Duration::from_secs(1));
    assert!(!world.status(BOB).is_synced());
    let read = take_read(&mut world).unwrap();
    answer(&mut world, read, "new");
    assert_eq!(rows(&world), ["new"]);
    assert!(world.status(BOB).is_synced());
}

#[test]
fn fields_that_are_read_after_access_has_ended_are_not_sent() {
    let mut world = subscribed(1);
    let read = take_read(&mut world).unwrap();
    let token = Token("bob read other/".into());
    world.input(BOB, Input::Token { token });
    world.run(Duration::from_secs(1));
    answer(&mut world, read, "secret");
    assert_eq!(rows(&world), [""; 0]);
}

#[test]
fn encodings_match_the_test_vectors() {
    let subscribe = WorkspaceMessage::Subscribe {
        request: 1,
        prefix: "n".into(),
        key: 2,
        symbols: Vec::new(),
        cursor: Vec::new(),
        selection: Some(7),
    };
    let listing = WorkspaceMessage::Listing {
        request: 1,
        status: ListingStatus::Complete,
        stale: Vec::new(),
        entries: vec![(name("n"), Summary::Missing)],
        deltas: Vec::new(),
        cursor: Vec::new(),
        checksum: None,
        rows: Some(Rows {
            selection: Some("[]".into()),
            fields: vec!["{}".into()],
        }),
    };
    let vectors = include_str!("../../../../tests/vectors/messages-v9.txt");
    for (label, message) in [("SubscribeRows ", subscribe), ("Rows ", listing)] {
        let hex = vectors
            .lines()
            .find_map(|it| it.strip_prefix(label))
            .unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<_> = (0..hex.len()).step_by(2).map(byte).collect();
        assert_eq!(*message.encode(), bytes);
        assert_eq!(WorkspaceMessage::decode(&bytes), Ok(Some(message)));
        assert!((0..bytes.len()).all(|end| WorkspaceMessage::decode(&bytes[..end]).is_err()));
    }
}
