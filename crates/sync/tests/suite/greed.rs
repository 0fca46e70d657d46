//! Tests of amplification attacks, in which a client's small requests would cause much work for the relay.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{Input, LinkId, LinkKind, Message, NodeId, Output, Role};

use crate::lone::{LINK, Relay, a_delta, hello_of, sent};
use crate::world::name;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

#[test]
fn client_that_floods_open_messages_on_a_congested_link_is_disconnected() {
    let mut relay = Relay::greeted();
    relay.open(1, "notes");
    let (channel, peer, count, state) = (1, NodeId(2), 1, Some(Arc::from(&b"here"[..])));
    relay.say(&Message::Presence {
        channel,
        peer,
        count,
        state,
    });

    let (link, kind) = (LinkId(2), LinkKind::Down);
    relay.input(Input::Connected { link, kind });
    let say = |relay: &mut Relay, message: &Message| {
        let bytes = message.encode().to_vec();
        sent(&relay.input(Input::Received { link, bytes }))
    };
    say(&mut relay, &hello_of(Role::Client, NodeId(3)));
    let open = Message::Open {
        channel,
        document: name("notes"),
        version: VersionVector::new(),
        own: None,
    };
    let is_presence = |message: &Message| matches!(message, Message::Presence { .. });
    assert!(say(&mut relay, &open).iter().any(is_presence));
    relay.input(Input::Congested { link });
    for _ in 0..512 {
        assert_eq!(say(&mut relay, &open), []);
    }
    say(&mut relay, &open);
    assert_eq!(relay.node.links().count(), 1);
}

#[test]
fn reopening_a_document_does_not_bypass_the_concurrent_load_limit() {
    let mut relay = Relay::greeted();
    let (document, own) = (name("notes"), None);
    let (_, version) = Delta::span(&a_delta()).unwrap();
    relay.input(Input::Open {
        document,
        version,
        own,
    });
    let loads = |outputs: Vec<Output>| {
        outputs
            .iter()
            .filter(|it| matches!(it, Output::Load { .. }))
            .count()
    };
    let mut asked = 0;
    for channel in 1..100 {
        asked += loads(relay.open(channel, "notes"));
        relay.say(&Message::Shut { channel });
    }
    assert_eq!(asked, 16);
    assert_eq!(loads(relay.open(100, "notes")), 0);
    let mut answer = |deltas| {
        let (link, document) = (LINK, name("notes"));
        relay.input(Input::Loaded {
            link,
            document,
            deltas,
        })
    };
    assert_eq!(loads(answer(Vec::new())), 1);
    // The relay cannot match a finished load to a particular `Open`, so complete all pending loads.
    (1..16).for_each(|_| drop(answer(Vec::new())));
    let last = sent(&answer(vec![a_delta().into()]));
    assert!(matches!(last[..], [Message::Delta { .. }]), "{last:?}");
}
