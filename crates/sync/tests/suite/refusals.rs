//! Protocol violations and exceeded limits, and the errors that the peer receives.

use std::collections::VecDeque;
use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{
    Channel, Config, ErrorCode, FeedEntry, FeedPage, Hello, Input, Level, LinkKind, Message, Node,
    NodeId, Output, PROTOCOL_VERSIONS, Rate, Role, Symbol, Symbols, Time,
};

use crate::lone::{LINK, Relay, a_delta, hello, hello_of, sent};
use crate::world::name;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

/// Asserts that the node sent this error and then closed the link with this close code.
fn assert_closed(outputs: &[Output], code: u16, reason: ErrorCode, value: u64) {
    let told = Message::Error {
        code: reason,
        about: None,
        value,
    };
    assert_eq!(sent(outputs).last(), Some(&told), "{outputs:?}");
    assert_eq!(
        outputs.last(),
        Some(&Output::Disconnect {
            link: LINK,
            code,
            reason
        })
    );
}

fn assert_refused(outputs: &[Output], code: ErrorCode, about: Channel, value: u64) {
    assert_eq!(
        sent(outputs),
        vec![Message::Error {
            code,
            about: Some(about),
            value
        }]
    );
    assert!(
        !outputs
            .iter()
            .any(|output| matches!(output, Output::Disconnect { .. }))
    );
}

#[test]
fn a_first_message_other_than_hello_closes_the_link() {
    let mut relay = Relay::strict();
    assert_closed(&relay.open(1, "notes"), 4401, ErrorCode::Unauthenticated, 0);
    assert!(!relay.is_up());
    assert!(
        relay.open(1, "notes").is_empty(),
        "messages on a closed link are ignored"
    );
}

#[test]
fn a_missing_hello_closes_the_link_at_the_deadline() {
    let mut relay = Relay::strict();
    relay.now = relay.now + Duration::from_secs(5);
    assert_eq!(relay.node.next_deadline(), Some(relay.now));
    assert_closed(&relay.input(Input::Tick), 4408, ErrorCode::Timeout, 0);
}

#[test]
fn a_client_reports_a_missing_hello_as_a_timeout() {
    for kind in [LinkKind::Up, LinkKind::Tab] {
        let mut node = Node::new(Config::new(Role::Client, NodeId(3)));
        let mut now = Time::from_millis(5_000);
        let connected = Input::Connected { link: LINK, kind };
        node.handle(now, connected).for_each(drop);
        // Skip 60 seconds, as if the browser tab was busy or the computer was asleep. The client could not read
        // messages in that time, so it must not time out yet.
        now = now + Duration::from_secs(60);
        assert_eq!(node.handle(now, Input::Tick).count(), 0);
        now = now + Duration::from_secs(5);
        assert_eq!(node.next_deadline(), Some(now));
        let outputs: Vec<_> = node.handle(now, Input::Tick).collect();
        assert_closed(&outputs, 4408, ErrorCode::Timeout, 0);
    }
}

#[test]
fn a_second_hello_closes_the_link() {
    let mut relay = Relay::greeted();
    assert_closed(&relay.say(&hello()), 4400, ErrorCode::BadFrame, 0);
}

#[test]
fn another_version_closes_the_link_and_names_the_outdated_side_once_an_hour() {
    let (own, mut relay) = (PROTOCOL_VERSIONS.1, Relay::strict());
    let mut refuse = |hello: &[u8], version: u64, pause: Duration| {
        relay.now = relay.now + pause;
        let (link, kind) = (LINK, LinkKind::Down);
        relay.input(Input::Connected { link, kind });
        let outputs = relay.receive(hello);
        let (code, about, value) = (ErrorCode::UnsupportedVersion, None, own);
        assert_eq!(sent(&outputs), [Message::Error { code, about, value }]);
        assert!(
            matches!(outputs[0], Output::Problem { error, .. } if (error.code, error.value) == (code, version))
        );
        assert!(matches!(
            outputs.last(),
            Some(Output::Disconnect { code: 4406, .. })
        ));
        assert!(!relay.is_up());
        let reports = relay.node.events().filter_map(|event| match event {
            driftwood_sync::Event::VersionRefused { mismatch, .. } => Some(mismatch.to_string()),
            _ => None,
        });
        reports.collect::<Vec<String>>()
    };
    let mut cases = vec![(vec![0x01, 90, 99, 1, 2, 4], 99, "this relay is outdated")];
    for version in 1..own {
        for (role, words) in [(0, "a client is outdated"), (1, "a peer relay is outdated")] {
            let hello = vec![0x01, 1, version as u8, role, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0];
            cases.push((hello, version, words));
        }
    }
    for (hello, version, words) in cases {
        for (seconds, count) in [(0, 1), (3_599, 0), (1, 1)] {
            let reports = refuse(&hello, version, Duration::from_secs(seconds));
            assert_eq!(reports.len(), count, "{reports:?}");
            assert!(
                reports.iter().all(|it| it.starts_with(words)),
                "{reports:?}"
            );
        }
    }
}

#[test]
fn text_and_malformed_frames_close_the_link() {
    assert_closed(
        &Relay::greeted().input(Input::ReceivedText { link: LINK }),
        4400,
        ErrorCode::BadFrame,
        0,
    );
    assert_closed(&Relay::greeted().receive(&[]), 4400, ErrorCode::BadFrame, 0);
    assert_closed(
        &Relay::greeted().receive(&[0x77]),
        4400,
        ErrorCode::BadFrame,
        0,
    );
    assert_closed(
        &Relay::greeted().receive(&[0x03]),
        4400,
        ErrorCode::BadFrame,
        1,
    );
    assert_closed(
        &Relay::greeted().receive(&[0x03, 1, 9]),
        4400,
        ErrorCode::BadFrame,
        2,
    );
}

#[test]
fn a_damaged_delta_is_reported_with_an_offset() {
    let mut relay = Relay::greeted();
    relay.open(300, "notes");
    let delta = a_delta();
    let cut = &delta[..delta.len() - 1];
    let message = Message::Delta {
        channel: 300,
        delta: cut.into(),
    };
    let outputs = relay.say(&message);
    let Some(Message::Error {
        code: ErrorCode::BadFrame,
        value,
        ..
    }) = sent(&outputs).pop()
    else {
        panic!("{outputs:?}")
    };
    assert!(value >= 3 && value <= message.encode().len() as u64);
    assert!(
        !outputs
            .iter()
            .any(|output| matches!(output, Output::Store { .. }))
    );
}

#[test]
fn a_truncated_delta_closes_the_link_and_is_not_stored() {
    let delta = a_delta();
    for end in 0..delta.len() {
        let mut relay = Relay::greeted();
        relay.open(1, "notes");
        let outputs = relay.say(&Message::Delta {
            channel: 1,
            delta: delta[..end].into(),
        });
        assert!(
            !relay.is_up()
                && !outputs
                    .iter()
                    .any(|output| matches!(output, Output::Store { .. }))
        );
    }
}

#[test]
fn an_oversized_message_closes_the_link() {
    let big = vec![0u8; (16 << 10) + 1];
    assert_closed(
        &Relay::strict().receive(&big),
        1009,
        ErrorCode::FrameTooLarge,
        16 << 10,
    );
    let bigger = vec![0u8; (1 << 20) + 1];
    assert_closed(
        &Relay::greeted().receive(&bigger),
        1009,
        ErrorCode::FrameTooLarge,
        1 << 20,
    );
}

#[test]
fn opening_more_documents_than_the_limit_is_refused() {
    let mut relay = Relay::with(|config| config.limits.documents = 256);
    relay.say(&hello());
    for channel in 0..256 {
        assert_eq!(sent(&relay.open(channel, &format!("d{channel}"))).len(), 1);
    }
    let outputs = relay.open(256, "one more");
    assert_refused(&outputs, ErrorCode::LimitDocuments, 256, 256);
    // Closing a document frees its slot.
    relay.say(&Message::Shut { channel: 7 });
    assert_eq!(sent(&relay.open(256, "one more")).len(), 1);
}

/// The relay's reply to an `Open` message can arrive after the client has closed the document. If that reply counted as an
/// open document, it would occupy a slot until the link closes.
#[test]
fn late_reply_for_a_closed_document_does_not_count_towards_the_open_document_limit() {
    let config = Config::new(Role::Client, NodeId(2));
    let mut client = Relay {
        node: Node::new(config),
        now: Time::from_millis(1_700_000_000_000),
    };
    client.input(Input::Connected {
        link: LINK,
        kind: LinkKind::Up,
    });
    client.say(&hello_of(Role::Relay, NodeId(1)));
    let open = |number: u64| Input::Open {
        document: name(&format!("d{number}")),
        version: VersionVector::new(),
        own: None,
    };
    for number in 0..=300 {
        client.input(open(number));
        client.input(Input::Shut {
            document: name(&format!("d{number}")),
        });
        assert!(client.open(number, &format!("d{number}")).is_empty());
    }
    client.input(open(301));
    assert!(
        sent(&client.open(301, "d301")).is_empty(),
        "the reply needs no response"
    );
    assert_eq!(client.node.links().count(), 1);
}

#[test]
fn using_one_channel_for_two_documents_closes_the_link() {
    let mut relay = Relay::greeted();
    relay.open(1, "a");
    assert_closed(&relay.open(1, "b"), 4400, ErrorCode::BadFrame, 0);
}

#[test]
fn duplicate_open_message_gets_no_second_reply() {
    let mut relay = Relay::greeted();
    assert_eq!(sent(&relay.open(1, "a")).len(), 1);
    assert!(sent(&relay.open(1, "a")).is_empty());
    assert_eq!(
        sent(&relay.open(2, "a")).len(),
        1,
        "a higher channel reopens the document while its `Shut` is in flight"
    );
    assert!(
        sent(&relay.open(1, "a")).is_empty(),
        "an `Open` on the older channel is stale"
    );
    let delta = Message::Delta {
        channel: 1,
        delta: a_delta().into(),
    };
    assert!(
        relay.say(&delta).is_empty(),
        "the old channel is no longer in use"
    );
    let delta = Message::Delta {
        channel: 2,
        delta: a_delta().into(),
    };
    assert!(matches!(relay.say(&delta)[..], [Output::Store { .. }]));
}

#[test]
fn unexpected_messages_from_a_client_are_ignored() {
    let mut relay = Relay::greeted();
    relay.open(1, "a");
    let version = VersionVector::from_iter([(ReplicaId::new(5), 9)]);
    let documents = vec![FeedEntry {
        number: 1,
        document: name("secret"),
        digest: 7,
    }];
    let messages = [
        Message::Since { after: 0 },
        Message::Changes(FeedPage {
            after: 0,
            upto: 1,
            more: false,
            documents,
        }),
        Message::Survey { from: 0, number: 0 },
        Message::Symbols(Symbols {
            secret: [1, 2],
            number: 1,
            from: 0,
            symbols: vec![Symbol::default()],
        }),
        Message::Unmatched {
            number: 9,
            head: 9,
            items: vec![],
        },
        Message::Ack {
            channel: 1,
            level: Level::Relay,
            version: version.clone(),
        },
        Message::Ack {
            channel: 1,
            level: Level::Replicated,
            version: version.clone(),
        },
        Message::Ack {
            channel: 99,
            level: Level::Relay,
            version: version.clone(),
        },
        Message::Gap {
            channel: 99,
            version,
        },
        Message::Shut { channel: 99 },
        Message::Delta {
            channel: 99,
            delta: a_delta().into(),
        },
        Message::Pong { number: 12 },
        Message::Error {
            code: ErrorCode::DotConflict,
            about: Some(1),
            value: 0,
        },
    ];
    for message in messages {
        let outputs = relay.say(&message);
        assert!(sent(&outputs).is_empty(), "{message:?}: {outputs:?}");
        assert!(relay.is_up());
    }
    assert!(relay.node.saved(&name("a"), Level::Replicated).is_empty());
    assert_eq!(relay.node.documents().count(), 1);
}

#[test]
fn oversized_presence_is_refused() {
    let mut relay = Relay::greeted();
    relay.open(4, "a");
    let state = Some(vec![0; 5_000].into());
    let outputs = relay.say(&Message::Presence {
        channel: 4,
        peer: NodeId(2),
        count: 1,
        state,
    });
    assert_refused(&outputs, ErrorCode::LimitPresence, 4, 4_096);
}

#[test]
fn a_client_over_the_rate_limit_is_warned_and_then_disconnected() {
    let mut relay = Relay::with(|config| {
        config.limits.messages = Rate {
            per_second: 10,
            burst: 100,
        };
    });
    relay.say(&hello());
    let mut told = Vec::new();
    for _ in 0..199 {
        for message in sent(&relay.say(&Message::Ping { number: 0 })) {
            if let Message::Error { code, value, .. } = message {
                told.push((code, value));
            }
        }
        assert!(relay.is_up());
    }
    assert_eq!(told.len(), 1);
    let (code, wait) = told[0];
    assert_eq!(code, ErrorCode::RateLimited);
    // A client that waits for the requested time may send again.
    relay.now = relay.now + Duration::from_millis(wait) + Duration::from_secs(20);
    for _ in 0..100 {
        relay.say(&Message::Ping { number: 0 });
    }
    assert!(relay.is_up());
    let mut last = Vec::new();
    while relay.is_up() {
        last = relay.say(&Message::Ping { number: 0 });
    }
    assert!(matches!(
        last.last(),
        Some(Output::Disconnect { code: 4429, .. })
    ));
}

#[test]
fn a_rate_limited_client_delays_its_uploads() {
    let mut node = Node::new(Config::new(Role::Client, NodeId(2)));
    let now = Time::from_millis(5_000);
    let mut doc = Doc::new(ReplicaId::new(5));
    let mut step = |now: Time, input: Input| node.handle(now, input).collect::<Vec<_>>();
    let (document, version) = (name("a"), VersionVector::new());
    let own = Some(ReplicaId::new(5));
    step(
        now,
        Input::Open {
            document: document.clone(),
            version: version.clone(),
            own,
        },
    );
    step(
        now,
        Input::Connected {
            link: LINK,
            kind: LinkKind::Up,
        },
    );
    let relay = Message::Hello(Hello {
        version_min: PROTOCOL_VERSIONS.0,
        version_max: PROTOCOL_VERSIONS.1,
        role: Role::Relay,
        node: NodeId(1),
        token: None,
        agent: "a newer one".into(),
    });
    let received = |message: &Message| Input::Received {
        link: LINK,
        bytes: message.encode().to_vec(),
    };
    step(now, received(&relay));
    step(
        now,
        received(&Message::Open {
            channel: 9,
            document: document.clone(),
            version,
            own: None,
        }),
    );
    let code = ErrorCode::RateLimited;
    step(
        now,
        received(&Message::Error {
            code,
            about: None,
            value: 2_000,
        }),
    );
    let mut edit = doc.edit(1_000);
    edit.text("body").insert(0, "hello").unwrap();
    let delta = edit.commit();
    let (version, bytes) = (doc.version().clone(), delta.encode());
    step(
        now,
        Input::Local {
            document: document.clone(),
            delta: bytes.into(),
        },
    );
    let outputs = step(now, Input::Flushed { document, version });
    assert!(sent(&outputs).is_empty());
    let later = now + Duration::from_secs(2);
    let outputs = step(later, Input::Tick);
    assert!(matches!(outputs[..], [Output::Load { .. }]), "{outputs:?}");
}

#[test]
fn client_detects_replica_id_reuse_before_uploading_if_the_relay_is_ahead() {
    let mut node = Node::new(Config::new(Role::Client, NodeId(2)));
    let now = Time::from_millis(5_000);
    let (own, document) = (ReplicaId::new(5), name("a"));
    let mut step = |input: Input| node.handle(now, input).collect::<Vec<_>>();
    let version = VersionVector::from_iter([(own, 3)]);
    step(Input::Open {
        document: document.clone(),
        version,
        own: Some(own),
    });
    step(Input::Connected {
        link: LINK,
        kind: LinkKind::Up,
    });
    let relay = hello_of(Role::Relay, NodeId(1));
    let received = |message: &Message| {
        let bytes = message.encode().to_vec();
        Input::Received { link: LINK, bytes }
    };
    step(received(&relay));
    let version = VersionVector::from_iter([(own, 4)]);
    let outputs = step(received(&Message::Open {
        channel: 9,
        document: document.clone(),
        version,
        own: None,
    }));
    assert_eq!(
        outputs,
        [Output::Forked {
            document,
            replica: own
        }]
    );
}

#[test]
fn two_tabs_with_the_same_replica_id_both_report_the_conflict() {
    let (now, own) = (Time::from_millis(5_000), ReplicaId::new(7));
    let document = name("notes");
    // A cloned device has the same replica ID and the same version.
    let version = VersionVector::from_iter([(own, 3)]);
    let mut nodes = [3, 4].map(|id| Node::new(Config::new(Role::Client, NodeId(id))));
    let open = |own| Input::Open {
        document: document.clone(),
        version: version.clone(),
        own: Some(own),
    };
    let mut inputs = VecDeque::new();
    for at in [0, 1] {
        let (link, kind) = (LINK, LinkKind::Tab);
        inputs.push_back((at, open(own)));
        inputs.push_back((at, Input::Connected { link, kind }));
    }
    let mut forked = [0, 0];
    while let Some((at, input)) = inputs.pop_front() {
        for output in nodes[at].handle(now, input) {
            match output {
                Output::Send { link, frame, .. } => {
                    let bytes = frame.to_vec();
                    inputs.push_back((1 - at, Input::Received { link, bytes }));
                }
                // Each client continues with a new replica ID.
                Output::Forked { replica, .. } => {
                    assert_eq!(replica, own);
                    forked[at] += 1;
                    inputs.push_back((at, open(ReplicaId::new(10 + at as u64))));
                }
                _ => {}
            }
        }
    }
    assert_eq!(forked, [1, 1]);
}

#[test]
fn a_peer_with_the_wrong_role_is_disconnected() {
    let mut node = Node::new(Config::new(Role::Client, NodeId(3)));
    let now = Time::from_millis(5_000);
    node.handle(
        now,
        Input::Connected {
            link: LINK,
            kind: LinkKind::Up,
        },
    )
    .for_each(drop);
    let bytes = hello().encode().to_vec();
    let outputs: Vec<_> = node
        .handle(now, Input::Received { link: LINK, bytes })
        .collect();
    assert_closed(&outputs, 4401, ErrorCode::Unauthenticated, 0);
}

#[test]
fn debug_output_of_config_and_node_hides_the_token() {
    let mut config = Config::new(Role::Client, NodeId(3));
    config.token = Some(b"sesame".to_vec());
    let shown = format!("{config:?} {:?}", Node::new(config.clone()));
    assert!(!shown.contains("sesame") && !shown.contains("115, 101"));
}

/// Returns the delta in which `replica` inserts `text`, after `before` earlier changes.
fn a_change(replica: u64, before: usize, text: &str) -> Message {
    let mut doc = Doc::new(ReplicaId::new(replica));
    let mut delta = Vec::new();
    for number in 0..=before {
        let mut edit = doc.edit(1_700_000_000_000);
        let text = if number == before { text } else { "x" };
        edit.text("body").insert(number, text).unwrap();
        delta = edit.commit().encode();
    }
    Message::Delta {
        channel: 1,
        delta: delta.into(),
    }
}

#[test]
fn a_known_dot_with_different_content_is_refused() {
    let mut relay = Relay::greeted();
    relay.open(1, "notes");
    let stores = |outputs: &[Output]| {
        let stores = outputs.iter();
        stores
            .filter(|it| matches!(it, Output::Store { .. }))
            .count()
    };
    assert_eq!(stores(&relay.say(&a_change(5, 0, "x"))), 1);
    assert_eq!(stores(&relay.say(&a_change(5, 1, "y"))), 1);
    // An exact duplicate is accepted. Different content under the same dot is a conflict.
    assert!(
        !sent(&relay.say(&a_change(5, 1, "y")))
            .iter()
            .any(|message| matches!(message, Message::Error { .. }))
    );
    assert_refused(
        &relay.say(&a_change(5, 1, "z")),
        ErrorCode::DotConflict,
        1,
        0,
    );
    // Later changes of that replica are refused too, but changes of other replicas are stored.
    let outputs = relay.say(&a_change(5, 2, "z"));
    assert_eq!(stores(&outputs), 0);
    assert_refused(&outputs, ErrorCode::DotConflict, 1, 0);
    assert_eq!(stores(&relay.say(&a_change(6, 0, "x"))), 1);
    // The client reopens with a new replica ID. It may then upload changes of the old ID again.
    relay.open(1, "notes");
    assert_eq!(stores(&relay.say(&a_change(7, 0, "x"))), 1);
    assert_eq!(stores(&relay.say(&a_change(5, 2, "z"))), 1);
}
