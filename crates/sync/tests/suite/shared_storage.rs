//! A client whose storage is also written by another process.

use std::collections::VecDeque;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{Config, Input, LinkKind, Node, NodeId, Output, Role, Time};

use crate::lone::{LINK, a_delta};
use crate::world::name;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const RELAY: usize = 0;
const CLIENT: usize = 1;

/// Passes inputs to two nodes, and delivers their messages until both are silent. Neither reads its storage.
fn exchange<const N: usize>(nodes: &mut [Node; 2], inputs: [(usize, Input); N]) {
    let mut inputs = VecDeque::from(inputs);
    while let Some((node, input)) = inputs.pop_front() {
        for output in nodes[node].handle(Time::from_millis(1_700_000_000_000), input) {
            if let Output::Send { link, frame, .. } = output {
                let bytes = frame.to_vec();
                inputs.push_back((1 - node, Input::Received { link, bytes }));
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
    let connect = |kind| Input::Connected { link: LINK, kind };
    let mut nodes = [(Role::Relay, 1), (Role::Client, 2)]
        .map(|(role, id)| Node::new(Config::new(role, NodeId(id))));
    exchange(
        &mut nodes,
        [
            (RELAY, open(version.clone())),
            (CLIENT, open(VersionVector::new())),
            (RELAY, connect(LinkKind::Down)),
            (CLIENT, connect(LinkKind::Up)),
        ],
    );
    assert!(!nodes[CLIENT].is_synced(&name("a")));
    exchange(&mut nodes, [(CLIENT, open(version)), (CLIENT, Input::Tick)]);
    assert!(nodes[CLIENT].is_synced(&name("a")));
}
