//! Outgoing links to the relays named by `--peer`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use driftwood_net::connection::{Close, Links, WeakLinks};
use driftwood_net::dialer::{Address, DialOptions, LinkState, QUIC_RETRY_INTERVAL, keep_connected};
use driftwood_net::tls::Trust;
use driftwood_sync::{Input, LinkKind, Node, RelayId, Token};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{ServeError, setup};
use crate::admin::known_peers;
use crate::attachments::replication::{Replicator, replicate};
use crate::history::keeper::Keeper;
use crate::pipeline::purge_status::PeerStates;
use crate::settings::history::HistorySettings;
use crate::settings::{Config, Options};
use crate::util::file_watch;

pub(super) struct Peers {
    addresses: Vec<Address>,
    trust: Option<Trust>,
    token_file: Option<PathBuf>,
}

impl Peers {
    pub(super) fn new(config: &Config) -> Result<Self, ServeError> {
        let addresses: Result<_, _> = config
            .peers
            .iter()
            .map(|peer| Address::parse(peer))
            .collect();
        let trust = config.peer_ca.as_deref().map(Trust::from_file).transpose();
        Ok(Self {
            addresses: addresses.map_err(ServeError::Peer)?,
            trust: trust.map_err(ServeError::PeerCa)?,
            token_file: config.peer_token.clone(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    pub(super) fn token(&self) -> Result<Option<Vec<u8>>, ServeError> {
        self.token_file.as_deref().map(read_token).transpose()
    }

    /// Parses the history flags, and creates the client for `--history-at`.
    pub(super) fn history(
        &self,
        options: &Options,
        relay: RelayId,
    ) -> Result<(HistorySettings, Option<Keeper>), ServeError> {
        let settings = setup::history(options)?;
        let keeper = settings
            .keeper
            .clone()
            .map(|it| Keeper::new(it, self.trust.clone(), self.token_file.clone(), relay));
        Ok((settings, keeper))
    }

    /// Spawns each peer's sync link and attachment replication, and a watcher for the token file.
    pub(super) fn connect(
        self,
        tasks: &mut JoinSet<()>,
        links: &Links,
        replicator: Option<&Arc<Replicator>>,
        states: &PeerStates,
        stop: &watch::Receiver<Option<Close>>,
    ) {
        for address in self.addresses {
            states.begin(address.to_string());
            let linked = watch::Sender::new(false);
            if let Some(replicator) = replicator {
                tasks.spawn(replicate(
                    Arc::clone(replicator),
                    address.clone(),
                    self.trust.clone(),
                    linked.subscribe(),
                ));
            }
            let options = DialOptions {
                kind: LinkKind::Mesh,
                trust: self.trust.clone(),
                quic_pause: QUIC_RETRY_INTERVAL,
            };
            let (peer, states) = (address.clone(), states.clone());
            let report = move |state| {
                linked.send_replace(matches!(state, LinkState::Online { .. }));
                log_peer_state(&peer, &state, &states);
            };
            tasks.spawn(keep_connected(
                address,
                options,
                links.clone(),
                stop.clone(),
                report,
            ));
        }
        if let Some(path) = self.token_file {
            let links = links.downgrade();
            tasks.spawn(file_watch::watch(vec![path.clone()], async move || {
                reload_token(&path, &links).await;
            }));
        }
    }
}

/// Tells the node which relays the data folder knows, and records the present `--peer` addresses there.
pub(super) fn recall(data: Option<&Path>, config: &Config, node: &mut Node) {
    let callers = data.map_or(Ok(Vec::new()), known_peers::callers);
    if config.peers.is_empty() && callers.as_ref().is_ok_and(Vec::is_empty) {
        node.expect_no_peers();
    }
    let Some(data) = data else { return };
    let callers = callers.map(|all| all.into_iter().for_each(|it| node.remember_peer(it)));
    // A relay must start on a full disk, and it replaces a damaged record.
    if let Err(error) = callers.and(known_peers::set_addresses(data, &config.peers)) {
        let error = format!("{error:#}");
        tracing::warn!(error, "a purge may not wait for peers that are offline");
    }
}

fn read_token(path: &Path) -> Result<Vec<u8>, ServeError> {
    let text = driftwood_net::secret::read(path).map_err(|error| ServeError::PeerToken {
        path: path.to_owned(),
        error,
    })?;
    Ok(text.into_bytes())
}

async fn reload_token(path: &Path, links: &WeakLinks) {
    match read_token(path) {
        Ok(token) => {
            tracing::info!("reloaded the peer token");
            let token = Token(token);
            links.send(Input::Token { token }).await;
        }
        Err(error) => {
            tracing::warn!(%error, "cannot reload the peer token; keeping the previous one");
        }
    }
}

fn log_peer_state(peer: &Address, state: &LinkState, peer_states: &PeerStates) {
    let name = peer.to_string();
    match state {
        LinkState::Connecting => {
            peer_states.begin(name);
            tracing::debug!(%peer, "connecting to peer");
        }
        LinkState::Online { over } => {
            peer_states.note(name, None);
            tracing::info!(%peer, %over, "linked");
        }
        LinkState::Offline {
            reason, retry_in, ..
        } => {
            // A dialer gives up only on the address of its own process.
            if retry_in.is_none() {
                peer_states.note_own(name.clone());
            }
            match (peer_states.note(name, Some(reason)), retry_in) {
                (_, None) => tracing::warn!(%peer, reason, "peer link failed permanently"),
                (true, _) => tracing::warn!(%peer, reason, "peer link is down; retrying"),
                (false, _) => tracing::debug!(%peer, reason, "peer link is still down"),
            }
        }
    }
}
