//! A relay that speaks another protocol version.

use std::net::TcpListener;

use anyhow::Result;
use driftwood_client::{Connection, ErrorCode, Event, Level, Repo};
use driftwood_sync::{Hello, Message, NodeId, PROTOCOL_VERSION_MAX, Role};
use tokio_tungstenite::tungstenite;

use crate::support::{Relay, body, prepend, run};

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
fn a_refused_version_is_reported_once_and_the_edits_reach_the_next_relay() -> Result<()> {
    for (version, side, remedy) in [
        (
            PROTOCOL_VERSION_MAX - 1,
            "the relay is outdated",
            "upgrade the relay",
        ),
        (
            PROTOCOL_VERSION_MAX + 1,
            "this app is outdated",
            "upgrade the app",
        ),
    ] {
        run(async |dir| {
            let mut relay = Relay::start(dir).await?;
            relay.stop().await?;
            let listener = TcpListener::bind(&relay.config.listen)?;
            let refusing = tokio::task::spawn_blocking(move || refuse(&listener, version, 3));

            let repo = Repo::open(dir.join("a"))?;
            let (trip, _other) = (repo.doc("trip").await?, repo.doc("other").await?);
            prepend(&trip, "Boots")?;
            let mut events = repo.events();
            repo.connect(&relay.url()).await?;
            refusing.await?;
            let error = trip
                .saved(Level::Relay)
                .await
                .expect_err("the relay refuses");
            assert_eq!(error.code(), Some(ErrorCode::UnsupportedVersion));
            let message = error.to_string();
            assert!(
                message.starts_with(side) && message.contains(remedy),
                "{message}"
            );

            relay.restart().await?;
            let (mut refusals, mut errors) = (0, 0);
            loop {
                match events.next().await.expect("the stream is open") {
                    Event::Connection(Connection::Refused(_)) => refusals += 1,
                    Event::Connection(Connection::Online(_)) if refusals > 0 => break,
                    Event::Error { .. } => errors += 1,
                    _ => {}
                }
            }
            assert_eq!((refusals, errors), (1, 0));
            trip.saved(Level::Relay).await?;
            let copy = relay.repo("b").await?.doc("trip").await?;
            copy.synced().await?;
            assert_eq!(body(&copy), "Boots");
            Ok(())
        })?;
    }
    Ok(())
}
