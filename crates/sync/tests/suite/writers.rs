//! Tests of header compression. A `Next` message is a single-operation delta without its header, which holds the
//! replica ID and the minute of the timestamp.

use std::time::Duration;

use driftwood_crdt::codec::OpHeader;
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{Input, LinkId, LinkKind, Message, NodeId, Output, Role};

use crate::lone::{LINK, Relay, hello_of, sent};
use crate::world::{World, name};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const READER: LinkId = LinkId(2);

/// A replica that appends to its own copy of a text.
struct Typist(Doc);

impl Typist {
    fn new(id: u64) -> Self {
        Self(Doc::new(ReplicaId::new(id)))
    }

    fn keystroke(&mut self) -> Vec<u8> {
        let len = self.0.text("body").len();
        let mut edit = self.0.edit(1_700_000_000_000);
        edit.text("body").insert(len, "x").unwrap();
        edit.commit_encoded()
    }
}

fn signed(step: &[u8]) -> Message {
    let delta = step.into();
    Message::Delta { channel: 1, delta }
}

fn unsigned(step: &[u8]) -> Message {
    let step = OpHeader::strip(step).unwrap().into();
    Message::Next { channel: 1, step }
}

fn stored(outputs: &[Output]) -> Vec<&[u8]> {
    let deltas = outputs.iter().filter_map(|output| match output {
        Output::Store { delta, .. } => Some(&delta[..]),
        _ => None,
    });
    deltas.collect()
}

fn tell(relay: &mut Relay, link: LinkId, message: &Message) -> Vec<Output> {
    let bytes = message.encode().to_vec();
    relay.input(Input::Received { link, bytes })
}

/// Returns a relay with a writer and a reader.
fn relay_with_reader() -> Relay {
    let mut relay = Relay::strict();
    let (link, kind) = (READER, LinkKind::Down);
    relay.input(Input::Connected { link, kind });
    for link in [LINK, READER] {
        let hello = hello_of(Role::Client, NodeId(10 + link.0));
        tell(&mut relay, link, &hello);
        let open = Message::Open {
            channel: 1,
            document: name("notes"),
            version: VersionVector::new(),
            own: None,
        };
        tell(&mut relay, link, &open);
    }
    relay
}

#[test]
fn a_keystroke_takes_ten_bytes_to_upload_and_ten_to_forward() {
    let mut world = World::new(1);
    let relay = world.relay();
    let [anna, ben] = [(); 2].map(|()| world.client(&[relay], "notes"));
    world.connect_all();
    // Make the sequence numbers three bytes long, as they are after much editing.
    world.type_text(anna, "notes", &"long ago ".repeat(2_000));
    world.settle();
    let keystroke = |world: &mut World| {
        world.delta_bytes = 0;
        world.type_text(anna, "notes", "x");
        world.work(anna);
        while world.deliver(false) {}
        world.delta_bytes / 2
    };
    for _ in 0..3 {
        world.pass(Duration::from_secs(60));
        world.settle();
        assert!(
            keystroke(&mut world) >= 20,
            "the first keystroke of a minute has a full header"
        );
        for _ in 0..50 {
            assert_eq!(keystroke(&mut world), 10);
        }
    }
    world.settle();
    assert_eq!(world.text(ben, "notes").matches('x').count(), 153);
    world.check_converged("notes");
}

#[test]
fn relay_restores_omitted_delta_headers_for_storage() {
    let (mut relay, mut anna) = (relay_with_reader(), Typist::new(5));
    let (first, next) = (anna.keystroke(), anna.keystroke());
    assert_eq!(sent(&relay.say(&signed(&first))), [signed(&first)]);
    let outputs = relay.say(&unsigned(&next));
    assert_eq!(stored(&outputs), [&next]);
    assert_eq!(sent(&outputs), [unsigned(&next)]);
}

#[test]
fn delta_is_requested_again_if_its_omitted_header_cannot_be_restored() {
    let (mut relay, mut anna) = (relay_with_reader(), Typist::new(5));
    let steps = [(); 3].map(|()| anna.keystroke());
    relay.say(&signed(&steps[0]));
    // The second keystroke reaches the relay on another link. The relay therefore cannot restore the omitted header of the
    // third keystroke, which arrives on the writer's link.
    tell(&mut relay, READER, &signed(&steps[1]));
    let outputs = relay.say(&unsigned(&steps[2]));
    assert!(stored(&outputs).is_empty());
    assert!(matches!(sent(&outputs)[..], [Message::Gap { .. }]));
    assert_eq!(stored(&relay.say(&signed(&steps[2]))), [&steps[2]]);
}

#[test]
fn first_delta_after_a_resend_request_has_a_full_header() {
    let (mut relay, mut anna) = (relay_with_reader(), Typist::new(5));
    relay.say(&signed(&anna.keystroke()));
    let version = anna.0.version().clone();
    tell(
        &mut relay,
        READER,
        &Message::Gap {
            channel: 1,
            version,
        },
    );
    let next = anna.keystroke();
    assert_eq!(sent(&relay.say(&unsigned(&next))), [signed(&next)]);
}

#[test]
fn header_compression_distinguishes_replica_ids_with_the_same_low_byte() {
    let mut relay = relay_with_reader();
    let [mut anna, mut ben] = [0x105, 0x205].map(Typist::new);
    relay.say(&signed(&anna.keystroke()));
    relay.say(&signed(&ben.keystroke()));
    let (hers, his) = (anna.keystroke(), ben.keystroke());
    assert_eq!(unsigned(&hers), unsigned(&his));
    assert_eq!(sent(&relay.say(&signed(&hers))), [signed(&hers)]);
    let outputs = relay.say(&unsigned(&his));
    assert_eq!(stored(&outputs), [&his]);
    assert_eq!(sent(&outputs), [unsigned(&his)]);
}

#[test]
fn header_compression_tracks_up_to_sixteen_writers() {
    for (count, as_sent) in [(16, unsigned as fn(&[u8]) -> Message), (17, signed)] {
        let mut relay = relay_with_reader();
        let mut all: Vec<Typist> = (1..=count).map(Typist::new).collect();
        for typist in &mut all {
            relay.say(&signed(&typist.keystroke()));
        }
        for step in all.iter_mut().map(Typist::keystroke) {
            let outputs = relay.say(&as_sent(&step));
            assert_eq!(stored(&outputs), [&step]);
            assert_eq!(sent(&outputs), [as_sent(&step)]);
        }
    }
}
