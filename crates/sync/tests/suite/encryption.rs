//! A relay's handling of sealed deltas, for which it needs no key.

use driftwood_crdt::codec::sealed::Sealed;
use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{ErrorCode, Input, LinkId, LinkKind, Message, NodeId, Output, Role, Scope};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::lone::{Relay, a_delta, hello_of};
use crate::world::name;

const NAME: &str = "team.e2ee/plan";

fn sealed_delta() -> Vec<u8> {
    let mut record = Sealed::header_of(&Delta::decode(&a_delta()).unwrap(), true, 7);
    record.extend([0xaa; 72]);
    record
}

fn upload(relay: &mut Relay, delta: Vec<u8>) -> Vec<Output> {
    relay.say(&hello_of(Role::Client, NodeId(2)));
    relay.open(1, NAME);
    relay.say(&Message::Delta {
        channel: 1,
        delta: delta.into(),
    })
}

fn problem(outputs: &[Output]) -> Option<ErrorCode> {
    outputs.iter().find_map(|it| match it {
        Output::Problem { error, .. } => Some(error.code),
        _ => None,
    })
}

#[test]
fn a_relay_stores_only_the_form_that_the_name_requires() {
    for (is_plain_name, is_sealed) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut relay = Relay::strict();
        if is_plain_name {
            relay.node.allow_plain(Scope::Prefix("team".into()));
        }
        let outputs = upload(
            &mut relay,
            if is_sealed { sealed_delta() } else { a_delta() },
        );
        let is_stored = outputs.iter().any(|it| matches!(it, Output::Store { .. }));
        assert_eq!(is_stored, is_plain_name != is_sealed);
        assert_eq!(
            problem(&outputs),
            (!is_stored).then_some(ErrorCode::ENCRYPTION_UNSUPPORTED)
        );
        assert!(relay.is_up());
    }
}

#[test]
fn a_record_that_ends_before_its_ciphertext_is_malformed() {
    let record = sealed_delta();
    for len in 1..=record.len() - 32 {
        let outputs = upload(&mut Relay::strict(), record[..len].to_vec());
        assert_eq!(problem(&outputs), Some(ErrorCode::BadFrame), "{len} bytes");
    }
}

#[test]
fn a_linked_relay_hears_of_an_encrypted_document() {
    let (mut relay, link) = (Relay::strict(), LinkId(2));
    let from_peer = |message: Message| Input::Received {
        link,
        bytes: message.encode().to_vec(),
    };
    relay.input(Input::Connected {
        link,
        kind: LinkKind::Down,
    });
    relay.input(from_peer(hello_of(Role::Relay, NodeId(3))));
    let mut outputs = upload(&mut relay, sealed_delta());
    outputs.extend(relay.input(Input::Flushed {
        document: name(NAME),
        version: Delta::span(&a_delta()).unwrap().1,
    }));
    outputs.extend(relay.input(from_peer(Message::Since { after: 0 })));
    let is_told = outputs.iter().any(|it| {
            matches!(it, Output::Send { link: to, frame, .. } if *to == link && String::from_utf8_lossy(frame).contains(NAME))
        });
    assert!(is_told);

    let open = Message::Open {
        channel: 1,
        document: name(NAME),
        version: VersionVector::new(),
        own: None,
    };
    assert_eq!(problem(&relay.input(from_peer(open))), None);
}
