//! A client whose storage is also written by another process.

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{Config, Input, LinkKind, Node, NodeId, Output, Role};

use crate::lone::{a_delta, hello_of, Relay, LINK};
use crate::world::name;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

/// Passes an input to the client, and delivers messages until both nodes are silent. The relay never reads its storage.
fn exchange(client: &mut Node, relay: &mut Relay, input: Input) {
    let mut inputs = std::collections::VecDeque::from([input]);
    while let Some(input) = inputs.pop_front() {
        for output in client.handle(relay.now, input).collect::<Vec<_>>() {
            let Output::Send { frame, .. } = output else {
                continue;
            };
            for answer in relay.receive(&frame) {
                if let Output::Send { link, frame, .. } = answer {
                    let bytes = frame.to_vec();
                    inputs.push_back(Input::Received { link, bytes });
                }
            }
        }
    }
}

#[test]
fn a_download_ends_when_another_process_has_stored_its_changes() {
    let (_, version) = Delta::span(&a_delta()).unwrap();
    let open = |version| Input::Open {
        document: name("a"),
        version,
        own: None,
    };
    let mut relay = Relay::strict();
    relay.input(open(version.clone()));
    let mut client = Node::new(Config::new(Role::Client, NodeId(2)));
    let kind = LinkKind::Up;
    for input in [
        open(VersionVector::new()),
        Input::Connected { link: LINK, kind },
        Input::Received {
            link: LINK,
            bytes: hello_of(Role::Relay, NodeId(1)).encode().to_vec(),
        },
    ] {
        exchange(&mut client, &mut relay, input);
    }
    assert!(!client.is_synced(&name("a")));
    for input in [open(version), Input::Tick] {
        exchange(&mut client, &mut relay, input);
    }
    assert!(client.is_synced(&name("a")));
}
