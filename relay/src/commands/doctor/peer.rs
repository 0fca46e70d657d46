//! Checks that a peer is reachable and accepts this relay's token.

use std::sync::Arc;
use std::time::Duration;

use driftwood_client::driver::{Client, Host, LinkState, Notice, Refusal};
use driftwood_crdt::{Dot, VersionVector};
use driftwood_net::random;
use driftwood_net::tls::Trust;
use driftwood_sync::{Config, DocumentName, ErrorCode, Input, LinkId, NodeId, Role};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A client without documents that records the outcome of its connection.
#[derive(Default)]
struct Probe {
    answer: Option<Result<(), String>>,
    /// Whether the connection was established. If so, the peer's error message can still arrive after the disconnect.
    is_online: bool,
}

impl Host for Probe {
    fn merge(&mut self, _: &DocumentName, _: &Arc<[u8]>, _: LinkId) -> Result<(), Refusal> {
        Ok(())
    }

    fn append(
        &mut self,
        _: &DocumentName,
        _: &Arc<[u8]>,
        _: &VersionVector,
    ) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn load(
        &mut self,
        _: &DocumentName,
        _: &VersionVector,
        _: &[Dot],
    ) -> Result<Vec<Arc<[u8]>>, ErrorCode> {
        Ok(Vec::new())
    }

    fn notice(&mut self, notice: Notice) {
        let found = match notice {
            Notice::Synced { .. } => Ok(()),
            Notice::Problem { error, .. } if error.code == ErrorCode::Unauthenticated => Err(
                "the peer refused --peer-token; sign it with a key that the peer trusts".to_owned(),
            ),
            Notice::Problem { error, .. } => Err(error.to_string()),
            Notice::Link {
                state: LinkState::Offline { reason, .. },
                ..
            } if !self.is_online => Err(reason),
            Notice::Link {
                state: LinkState::Online { .. },
                ..
            } => {
                self.is_online = true;
                return;
            }
            _ => return,
        };
        self.answer.get_or_insert(found);
    }
}

/// Tests the connection to a peer by opening a document with a random name. The error is a message for the operator.
pub(super) async fn probe(
    peer: &str,
    token: Option<Vec<u8>>,
    trust: Option<Trust>,
) -> Result<(), String> {
    let config = Config {
        token,
        ..Config::new(Role::Client, NodeId(random()))
    };
    let mut client = Client::new(config, Probe::default());
    if let Some(trust) = trust {
        client.set_trust(trust);
    }
    let document = DocumentName::new(&format!("doctor/{:016x}", random()));
    client.handle(Input::Open {
        document: document.map_err(|error| error.to_string())?,
        version: VersionVector::new(),
        own: None,
    });
    client.dial(peer).map_err(|error| error.to_string())?;
    let answered = tokio::time::timeout(TIMEOUT, async {
        while client.host().answer.is_none() {
            client.step().await;
        }
    });
    let answered = answered.await;
    let found = client.close().await.answer;
    answered.map_err(|_elapsed| "connection timed out".to_owned())?;
    found.unwrap_or(Ok(()))
}
