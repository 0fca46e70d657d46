//! Message-by-message tests of how a node acknowledges changes and loads them from its store.

use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{
    Config, Hello, Input, Level, LinkId, LinkKind, Message, Node, NodeId, Output,
    PROTOCOL_VERSIONS, Role, Time,
};

use crate::lone::{LINK, Relay, hello, hello_of, sent};
use crate::world::name;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

/// Returns the versions that were acknowledged at `Level::Relay`.
fn acks(outputs: &[Output]) -> Vec<VersionVector> {
    let acks = sent(outputs)
        .into_iter()
        .filter_map(|message| match message {
            Message::Ack {
                level: Level::Relay,
                version,
                ..
            } => Some(version),
            _ => None,
        });
    acks.collect()
}

fn loads(outputs: &[Output]) -> usize {
    outputs
        .iter()
        .filter(|output| matches!(output, Output::Load { .. }))
        .count()
}

/// Returns two consecutive deltas, and the version after each.
fn two_deltas() -> ([Message; 2], [VersionVector; 2]) {
    let mut doc = Doc::new(ReplicaId::new(5));
    let mut type_text = || {
        let mut edit = doc.edit(1_000);
        edit.text("body").insert(0, "hello").unwrap();
        let delta = edit.commit();
        (
            Message::Delta {
                channel: 1,
                delta: delta.encode().into(),
            },
            doc.version().clone(),
        )
    };
    let (first, second) = (type_text(), type_text());
    ([first.0, second.0], [first.1, second.1])
}

fn flush(relay: &mut Relay, version: &VersionVector) -> Vec<Output> {
    relay.input(Input::Flushed {
        document: name("a"),
        version: version.clone(),
    })
}

#[test]
fn only_flushed_changes_are_acknowledged() {
    let (deltas, versions) = two_deltas();
    let mut relay = Relay::greeted();
    relay.open(1, "a");
    for delta in &deltas {
        assert!(acks(&relay.say(delta)).is_empty());
    }
    for version in &versions {
        assert_eq!(
            acks(&flush(&mut relay, version)),
            std::slice::from_ref(version)
        );
    }
    assert!(acks(&flush(&mut relay, &versions[1])).is_empty());
}

#[test]
fn duplicate_delta_is_acknowledged_only_after_the_original_is_flushed() {
    let (deltas, versions) = two_deltas();
    let mut relay = Relay::greeted();
    relay.open(1, "a");
    relay.say(&deltas[0]);
    assert!(
        relay.say(&deltas[0]).is_empty(),
        "neither stored again nor acknowledged"
    );
    flush(&mut relay, &versions[0]);
    let outputs = relay.say(&deltas[0]);
    assert_eq!(acks(&outputs), versions[..1]);
    assert_eq!(outputs.len(), 1);
}

#[test]
fn store_read_that_returns_nothing_is_retried_after_the_next_flush() {
    let (deltas, versions) = two_deltas();
    let mut relay = Relay::greeted();
    relay.open(1, "a");
    relay.say(&deltas[0]);
    let gap = Message::Gap {
        channel: 1,
        version: VersionVector::new(),
    };
    assert_eq!(loads(&relay.say(&gap)), 1);
    assert_eq!(loads(&relay.say(&gap)), 0, "a load is already pending");
    let nothing = Input::Loaded {
        link: LINK,
        document: name("a"),
        deltas: Vec::new(),
    };
    assert!(relay.input(nothing).is_empty());
    assert_eq!(loads(&flush(&mut relay, &versions[0])), 1);
}

#[test]
fn store_read_for_a_closed_document_frees_its_concurrency_slot_when_it_finishes() {
    let (_, versions) = two_deltas();
    let mut relay = Relay::greeted();
    let opened = Input::Open {
        document: name("a"),
        version: versions[0].clone(),
        own: None,
    };
    relay.input(opened);
    for _ in 0..40 {
        assert_eq!(loads(&relay.open(1, "a")), 1);
        relay.say(&Message::Shut { channel: 1 });
        relay.input(Input::Loaded {
            link: LINK,
            document: name("a"),
            deltas: Vec::new(),
        });
    }
}

#[test]
fn concurrent_loads_are_limited_per_link() {
    let (_, versions) = two_deltas();
    let mut relay = Relay::greeted();
    let names: Vec<String> = (0..40).map(|number| format!("d{number}")).collect();
    for document in &names {
        let (document, version) = (name(document), versions[0].clone());
        relay.input(Input::Open {
            document,
            version,
            own: None,
        });
    }
    let mut asked = 0;
    for (channel, document) in names.iter().enumerate() {
        asked += loads(&relay.open(channel as u64, document));
    }
    assert_eq!(asked, 16);
    for document in &names {
        let (document, deltas) = (name(document), Vec::new());
        asked += loads(&relay.input(Input::Loaded {
            link: LINK,
            document,
            deltas,
        }));
    }
    assert_eq!(asked, 40);
}

/// The sequence number acknowledged for the old replica ID must not suppress acks for the new one.
#[test]
fn a_client_that_changes_its_replica_id_gets_acks_for_the_new_id() {
    let (deltas, versions) = two_deltas();
    let mut relay = Relay::greeted();
    let open = |version: &VersionVector, own| Message::Open {
        channel: 1,
        document: name("a"),
        version: version.clone(),
        own: Some(ReplicaId::new(own)),
    };
    relay.say(&open(&VersionVector::new(), 5));
    for delta in &deltas {
        relay.say(delta);
    }
    flush(&mut relay, &versions[1]);
    let later = |relay: &mut Relay| {
        relay.now = relay.now + Duration::from_secs(5);
        relay.input(Input::Tick)
    };
    later(&mut relay);
    relay.say(&open(&versions[1], 7));

    // Another client forwards the change that the first client made under its new replica ID, 7.
    let (link, kind) = (LinkId(2), LinkKind::Down);
    relay.input(Input::Connected { link, kind });
    let Message::Hello(mut other) = hello() else {
        unreachable!()
    };
    other.node = NodeId(4);
    let mut doc = Doc::new(ReplicaId::new(7));
    let mut edit = doc.edit(1_000);
    edit.text("title").insert(0, "abc").unwrap();
    let delta = edit.commit().encode().into();
    let delta = Message::Delta { channel: 1, delta };
    for message in [Message::Hello(other), open(&VersionVector::new(), 8), delta] {
        let bytes = message.encode().to_vec();
        relay.input(Input::Received { link, bytes });
    }
    flush(&mut relay, doc.version());
    let told = later(&mut relay);
    let is_to_them =
        |output: &&Output| matches!(output, Output::Send { link, .. } if *link == LINK);
    let told: Vec<Output> = told.iter().filter(is_to_them).cloned().collect();
    assert_eq!(acks(&told), [doc.version().clone()]);
}

#[test]
fn saved_event_is_emitted_even_if_a_tab_acked_the_document_while_it_was_closed() {
    let mut node = Node::new(Config::new(Role::Client, NodeId(3)));
    let mut input = |input| -> Vec<Output> {
        let outputs = node.handle(Time::from_millis(5_000), input);
        outputs.collect()
    };
    let version = VersionVector::from_iter([(ReplicaId::new(5), 3)]);
    let of_relay = Message::Hello(Hello {
        version_min: PROTOCOL_VERSIONS.0,
        version_max: PROTOCOL_VERSIONS.1,
        role: Role::Relay,
        node: NodeId(9),
        token: None,
        agent: String::new(),
    });
    let ack = Message::Ack {
        channel: 1,
        level: Level::Relay,
        version: version.clone(),
    };
    let (document, own) = (name("a"), None);
    let open = Message::Open {
        channel: 1,
        document: document.clone(),
        version: version.clone(),
        own,
    };
    let mut told = Vec::new();
    for (link, kind, hello) in [
        (LINK, LinkKind::Tab, hello()),
        (LinkId(2), LinkKind::Up, of_relay),
    ] {
        input(Input::Connected { link, kind });
        for message in [&hello, &open, &ack] {
            let bytes = message.encode().to_vec();
            told = input(Input::Received { link, bytes });
        }
        if kind == LinkKind::Tab {
            assert_eq!(told, [], "the document is not open");
            let (document, version) = (document.clone(), version.clone());
            input(Input::Open {
                document,
                version,
                own,
            });
        }
    }
    let saved =
        |output: &Output| matches!(output, Output::Saved { version: it, .. } if *it == version);
    assert!(told.iter().any(saved), "{told:?}");
}

#[test]
fn a_client_is_synced_when_its_own_storage_supplies_the_missing_changes() {
    let mut client = Node::new(Config::new(Role::Client, NodeId(2)));
    let (document, version) = (
        name("trip"),
        VersionVector::from_iter([(ReplicaId::new(7), 1)]),
    );
    let received = |message: Message| Input::Received {
        link: LINK,
        bytes: message.encode().to_vec(),
    };
    for input in [
        Input::Connected {
            link: LINK,
            kind: LinkKind::Up,
        },
        Input::Open {
            document: document.clone(),
            version: VersionVector::new(),
            own: None,
        },
        received(hello_of(Role::Relay, NodeId(1))),
        received(Message::Open {
            channel: 1,
            document: document.clone(),
            version: version.clone(),
            own: None,
        }),
        Input::Flushed {
            document: document.clone(),
            version,
        },
    ] {
        assert!(!client.is_synced(&document));
        client
            .handle(Time::from_millis(1_700_000_000_000), input)
            .for_each(drop);
    }
    assert!(client.is_synced(&document));
}
