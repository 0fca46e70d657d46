//! A relay that speaks another protocol version.

use std::net::TcpListener;
use std::thread;

use driftwood_sync::{Hello, Message, NodeId, PROTOCOL_VERSION_MAX, Role};
use tokio_tungstenite::tungstenite;

use crate::support::Device;

/// Plays a relay that speaks only `version`, for this many connections.
fn refuse(listener: &TcpListener, version: u64, connections: usize) {
    let hello = Message::Hello(Hello {
        version_min: version,
        version_max: version,
        role: Role::Relay,
        node: NodeId(7),
        token: None,
        agent: String::new(),
    });
    let calls = listener.incoming().map(|call| call.expect("a connection"));
    let sockets = calls.filter_map(|call| tungstenite::accept(call).ok());
    for mut socket in sockets.take(connections) {
        socket.send(hello.encode().to_vec().into()).expect("sent");
        while socket.read().is_ok() {}
    }
}

#[test]
fn sync_names_the_outdated_side_once_and_keeps_the_note() {
    for (version, remedy) in [
        (PROTOCOL_VERSION_MAX - 1, "upgrade the relay"),
        (PROTOCOL_VERSION_MAX + 1, "upgrade the app"),
    ] {
        let device = Device::new();
        device.run(&["new", "trip", "--text", "Boots\n"]);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("ws://{}", listener.local_addr().expect("bound"));
        let relay = thread::spawn(move || refuse(&listener, version, 1));
        let errors = device.fails(3, &["sync", "--relay", &url]);
        assert_eq!(errors.matches(remedy).count(), 1, "{errors}");
        relay.join().expect("the relay ends");
        assert_eq!(device.body("trip"), "Boots\n");
    }
}
