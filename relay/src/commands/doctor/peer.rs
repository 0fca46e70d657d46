//! Checks that a peer is reachable and accepts this relay's token.

use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_net::connection::{GOING_AWAY, Links, SendQueues};
use driftwood_net::dialer::{Address, DialOptions, LinkState, QUIC_RETRY_INTERVAL, keep_connected};
use driftwood_net::tls::Trust;
use driftwood_net::{clock, random};
use driftwood_sync::{
    Config, DocumentName, ErrorCode, Input, LinkKind, Node, NodeId, Output, Role, VersionMismatch,
};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(10);

/// How long the connection may take to close.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(3);

/// A client without content, and the send queue of its connection.
struct Probe {
    node: Node,
    queues: SendQueues,
}

impl Probe {
    /// Passes an input to the node. Returns the peer's answer, once it has given one.
    fn handle(&mut self, input: Input) -> Option<Result<(), String>> {
        let mut answer = None;
        for output in self.node.handle(clock::now(), input) {
            match output {
                Output::Send {
                    link,
                    channel,
                    frame,
                } => drop(self.queues.send(link, channel, frame)),
                Output::Synced { .. } => answer = answer.or(Some(Ok(()))),
                Output::Problem { error, .. } => {
                    let why = if error.code == ErrorCode::Unauthenticated {
                        "the peer refused --peer-token; sign it with a key that the peer trusts"
                            .to_owned()
                    } else if error.code == ErrorCode::UnsupportedVersion {
                        let (own, peer, version) = (Role::Relay, Some(Role::Relay), error.value);
                        VersionMismatch { own, peer, version }.to_string()
                    } else {
                        error.to_string()
                    };
                    answer = answer.or(Some(Err(why)));
                }
                _ => {}
            }
        }
        answer
    }
}

/// Tests the connection to a peer by opening a document with a random name. The error is a message for the operator.
pub(super) async fn probe(
    peer: &str,
    token: Option<Vec<u8>>,
    trust: Option<Trust>,
) -> Result<(), String> {
    let address = Address::parse(peer).map_err(|error| error.to_string())?;
    let document = DocumentName::new(&format!("doctor/{:016x}", random()));
    let config = Config {
        token,
        ..Config::new(Role::Client, NodeId(random()))
    };
    let (links, mut events) = Links::new(config.limits.clone());
    let mut probe = Probe {
        node: Node::new(config),
        queues: SendQueues::default(),
    };
    probe.handle(Input::Open {
        document: document.map_err(|error| error.to_string())?,
        version: VersionVector::new(),
        own: None,
    });

    let options = DialOptions {
        kind: LinkKind::Up,
        trust,
        quic_pause: QUIC_RETRY_INTERVAL,
    };
    let (stop, stopped) = watch::channel(None);
    let (report, mut states) = mpsc::unbounded_channel();
    let report = move |state| drop(report.send(state));
    let links = links.for_relay(None);
    let dialer = tokio::spawn(keep_connected(address, options, links, stopped, report));
    let answer = timeout(TIMEOUT, async {
        loop {
            tokio::select! {
                // The peer's error message explains a disconnect, so it must be read first.
                biased;
                Some(event) = events.recv() => {
                    let (input, _permit) = probe.queues.apply(event);
                    if let Some(answer) = probe.handle(input) {
                        return answer;
                    }
                }
                state = states.recv() => match state {
                    Some(LinkState::Offline { reason, .. }) => return Err(reason),
                    Some(_) => {}
                    None => return Err("the connection ended".to_owned()),
                },
            }
        }
    });
    let answer = answer.await;
    stop.send_replace(Some(GOING_AWAY));
    // The answer is known, so a peer that does not complete the close handshake changes nothing.
    drop(timeout(CLOSE_TIME_MAX, dialer).await);
    answer.map_err(|_elapsed| "connection timed out".to_owned())?
}
