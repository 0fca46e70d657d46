//! Diagnostics for links between relays: `doctor` output and log messages.

use std::fs::{self, File};
use std::io::Read as _;
use std::net::TcpListener;
use std::process::Command;

use driftwood_sync::{ErrorCode, Hello, Message, NodeId, PROTOCOL_VERSION_MAX, Role};
use tempfile::TempDir;
use tokio_tungstenite::tungstenite::{self, protocol::CloseFrame};

use crate::operation::command;
use crate::support::Program;

#[test]
fn doctor_command_reports_whether_a_peer_accepts_the_token() {
    let folder = TempDir::new().expect("temporary folder");
    let path = |name: &str| {
        let path = folder.path().join(name);
        path.to_str().expect("utf-8").to_owned()
    };
    let data = folder.path().join("here");
    for team in ["ours", "theirs"] {
        let key = path(team);
        command(&data, &["token", "--new-key", "hs256", &key]).expect("a key");
        let token = ["token", "--key", &key, "--sub", "here", "--relay"];
        let (_, token) = command(&data, &token).expect("a token");
        fs::write(path(&format!("{team}.token")), token).expect("written");
    }
    let there = Program::start_with(
        &folder.path().join("there"),
        "127.0.0.1:0",
        &["--auth-key", &path("ours")],
    );
    let peer = format!("ws://{}", there.address);
    let doctor = |token: &str| {
        let (key, token) = (path("ours"), path(token));
        let flags = ["--auth-key", &key, "--peer-token", &token, "--peer", &peer];
        command(&data, &[&["doctor"], &flags[..]].concat()).expect("the command runs")
    };
    let (good, said) = doctor("ours.token");
    assert!(good && said.contains("accepts this relay"), "{said}");
    let (good, said) = doctor("theirs.token");
    assert!(!good && said.contains("refused --peer-token"), "{said}");
    there.kill();
    let (good, said) = doctor("ours.token");
    assert!(
        !good && said.contains(&format!("WRONG  --peer {peer}")),
        "{said}"
    );
}

/// Starts a relay that dials a mock peer, runs `answer` on the peer's listener, and returns the relay's log.
fn logged_about(answer: impl FnOnce(&TcpListener)) -> String {
    let folder = TempDir::new().expect("temporary folder");
    let log = folder.path().join("log");
    let peer = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = peer.local_addr().expect("bound");
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command
        .args([
            "--listen",
            "127.0.0.1:0",
            "--peer",
            &format!("ws://{address}"),
        ])
        .arg("--data")
        .arg(folder.path().join("data"))
        .stderr(File::create(&log).expect("made"));
    let program = Program::spawn(&mut command);
    answer(&peer);
    program.kill();
    fs::read_to_string(log).expect("written")
}

/// The relay redials every second or two. Logging each failed attempt would flood the log.
#[test]
fn an_unreachable_peer_is_logged_once() {
    let log = logged_about(|peer| {
        // The peer accepts each connection and closes it.
        for _ in 0..4 {
            let (mut call, _) = peer.accept().expect("it dials again");
            drop(call.read(&mut [0; 4096]));
        }
    });
    assert_eq!(log.matches("peer link is down").count(), 1, "{log}");
}

/// The peer accepts the connection before it checks the token. The log must not report the link as up and down again on
/// every retry.
#[test]
fn a_refused_peer_token_is_logged_once() {
    let log = logged_about(|peer| {
        // The relay also sends HTTP requests for attachments to this port. Skip those: they fail the WebSocket handshake.
        let calls = peer.incoming().map(|call| call.expect("it dials again"));
        let sockets = calls.filter_map(|call| tungstenite::accept(call).ok());
        for mut socket in sockets.take(2) {
            let refusal = CloseFrame {
                code: 4401.into(),
                reason: "UNAUTHENTICATED".into(),
            };
            socket.close(Some(refusal)).expect("closed");
            while socket.read().is_ok() {}
        }
    });
    assert!(log.contains("peer authentication failed"), "{log}");
    assert_eq!(log.matches("\"linked\"").count(), 1, "{log}");
    assert_eq!(log.matches("peer link is down").count(), 1, "{log}");
}

/// Sends a `Hello` for the versions up to `version`, and checks that the relay refuses it.
fn assert_refused<S: std::io::Read + std::io::Write>(
    mut socket: tungstenite::WebSocket<S>,
    role: Role,
    version: u64,
) {
    let hello = Message::Hello(Hello {
        version_min: 1,
        version_max: version,
        role,
        node: NodeId(7),
        token: None,
        agent: String::new(),
    });
    socket.send(hello.encode().to_vec().into()).expect("sent");
    let (mut messages, mut close) = (Vec::new(), None);
    while let Ok(frame) = socket.read() {
        match frame {
            tungstenite::Message::Binary(bytes) => {
                messages.push(Message::decode(&bytes).expect("a valid message"));
            }
            tungstenite::Message::Close(frame) => close = frame.map(|it| u16::from(it.code)),
            _ => {}
        }
    }
    let (code, about, value) = (ErrorCode::UnsupportedVersion, None, PROTOCOL_VERSION_MAX);
    assert_eq!(messages[1..], [Message::Error { code, about, value }]);
    assert_eq!(close, Some(4406));
}

#[test]
fn every_earlier_protocol_is_refused_and_logged_once() {
    let folder = TempDir::new().expect("temporary folder");
    let log = folder.path().join("log");
    let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
    command
        .args(["--listen", "127.0.0.1:0", "--data"])
        .arg(folder.path().join("data"))
        .stderr(File::create(&log).expect("made"));
    let relay = Program::spawn(&mut command);
    let url = format!("ws://{}/sync", relay.address);
    let mut lines = Vec::new();
    for version in 1..PROTOCOL_VERSION_MAX {
        for (role, side) in [(Role::Client, "a client"), (Role::Relay, "a peer relay")] {
            for _ in 0..2 {
                let stream = std::net::TcpStream::connect(relay.address).expect("it listens");
                assert_refused(
                    tungstenite::client(&url, stream).expect("a WebSocket").0,
                    role,
                    version,
                );
            }
            lines.push(format!("{side} is outdated (it speaks protocol {version})"));
        }
    }
    relay.kill();
    let log = fs::read_to_string(log).expect("written");
    for line in lines {
        assert_eq!(log.matches(&line).count(), 1, "{line}: {log}");
    }
}

#[test]
fn a_dialled_peer_of_an_earlier_protocol_is_refused_and_logged_once() {
    let log = logged_about(|peer| {
        let calls = peer.incoming().map(|call| call.expect("it dials again"));
        let sockets = calls.filter_map(|call| tungstenite::accept(call).ok());
        for socket in sockets.take(2) {
            assert_refused(socket, Role::Relay, PROTOCOL_VERSION_MAX - 1);
        }
    });
    assert_eq!(log.matches("upgrade that relay").count(), 1, "{log}");
    assert_eq!(log.matches("peer link is down").count(), 1, "{log}");
}
