//! Reports which relays have confirmed a purge, as text or JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError};

use driftwood_net::connection::SendQueues;
use driftwood_net::dialer::Address;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, LinkKind, Node, PurgeId, PurgeRecord, RelayId};
use serde_json::json;

/// `true` to lift a purge, `false` to purge.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lift(pub(crate) bool);

/// The progress of a purge, or of lifting one.
#[derive(Debug, Clone)]
pub(crate) struct PurgeStatus {
    /// `false` if the purge was lifted.
    pub(crate) purged: bool,
    relays: Vec<Relay>,
    /// Peers whose relay ID is not known yet.
    unreached: Vec<String>,
}

#[derive(Debug, Clone)]
struct Relay {
    id: RelayId,
    done: bool,
    place: String,
}

/// The configured peers, each with the reason why it is offline, if it is, and the addresses that lead to this relay itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerStates(
    Arc<Mutex<BTreeMap<String, Option<String>>>>,
    Arc<Mutex<BTreeSet<String>>>,
);

impl PeerStates {
    /// Registers a peer as offline until its first connection.
    pub(crate) fn begin(&self, peer: String) {
        let mut peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        peers.entry(peer).or_insert_with(|| Some(String::new()));
    }

    /// Records why a peer is offline, or `None` if it is online. Returns whether that state changed.
    pub(crate) fn note(&self, peer: String, away: Option<&str>) -> bool {
        let away = away.map(str::to_owned);
        let mut peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        peers.insert(peer, away.clone()) != Some(away)
    }

    /// Records that an address leads to this relay itself.
    pub(crate) fn note_own(&self, peer: String) {
        let mut own = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        own.insert(peer);
    }

    /// Returns the peers whose changes this relay may lack, given the number of dialled links that have been compared.
    pub(crate) fn unheard(&self, compared: usize) -> Vec<String> {
        let mut peers = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let own = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|peer, _| !own.contains(peer));
        if peers.values().any(Option::is_some) {
            peers.retain(|_, away| away.is_some());
        } else if compared >= peers.len() {
            peers.clear();
        }
        peers.into_keys().collect()
    }

    fn away(&self) -> Vec<String> {
        let peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        let away = peers
            .iter()
            .filter(|(peer, away)| away.is_some() && !own.contains(*peer));
        away.map(|(peer, _)| peer.clone()).collect()
    }
}

impl PurgeStatus {
    /// Returns the purge status as seen by a running relay.
    pub(crate) fn of(
        node: &Node,
        mark: &PurgeRecord,
        links: &SendQueues,
        peer_states: &PeerStates,
    ) -> Self {
        let own = node.config().relay;
        let mut places = BTreeMap::from([(own, "this relay".to_owned())]);
        let mut unreached = peer_states.away();
        for link in node.links().filter(|link| link.kind == LinkKind::Mesh) {
            let place = links.address(link.link);
            let place = place.map_or("linked".to_owned(), |address| format!("linked, {address}"));
            match link.relay {
                // The peer runs on a copy of this folder and shares its relay ID, so the purge record does not track it.
                Some(relay) if relay == own => {}
                Some(relay) => drop(places.insert(relay, place)),
                None => unreached.push(place),
            }
        }
        Self::new(mark, &places, unreached)
    }

    /// Returns the purge status as recorded in a stopped relay's data folder.
    pub(crate) fn offline(mark: &PurgeRecord, own: RelayId, peers: &[String]) -> Self {
        let places = BTreeMap::from([(own, "this folder".to_owned())]);
        Self::new(mark, &places, peers.to_vec())
    }

    /// Returns the purge status for a shared database, where no relay has to confirm.
    pub(crate) fn in_database(mark: &PurgeRecord) -> Self {
        Self::new(mark, &BTreeMap::new(), Vec::new())
    }

    fn new(mark: &PurgeRecord, places: &BTreeMap<RelayId, String>, unreached: Vec<String>) -> Self {
        let relays = mark.relays.iter().map(|(&id, &done)| Relay {
            id,
            done,
            place: places.get(&id).map_or("not linked", |it| it).to_owned(),
        });
        Self {
            purged: mark.is_purged(),
            relays: relays.collect(),
            unreached,
        }
    }

    /// Stops waiting for decommissioned relays, given by ID or peer address.
    pub(crate) fn exclude(&mut self, gone: &[String]) {
        let is_gone = |relay: &Relay| gone.contains(&relay.id.to_string());
        self.relays.retain(|relay| relay.done || !is_gone(relay));
        let normal =
            |it: &String| Address::parse(it).map_or_else(|_| it.clone(), |it| it.to_string());
        let gone: Vec<_> = gone.iter().map(normal).collect();
        self.unreached.retain(|peer| !gone.contains(&normal(peer)));
    }

    /// Fails while a relay that is not `gone` has yet to confirm the purge. A lift replaces the purge record, so that relay would keep
    /// the document and replicate it again.
    pub(crate) fn check_lift(mut self, gone: &[String]) -> anyhow::Result<()> {
        self.exclude(gone);
        let pending = self.relays.iter().filter(|relay| !relay.done);
        let pending = pending.map(|relay| relay.id.to_string());
        let pending: Vec<_> = pending.chain(self.unreached).collect();
        anyhow::ensure!(
            !self.purged || pending.is_empty(),
            "the purge was not lifted, because these relays may still have the document: {}; \
             run this command again when all relays are online, or exclude each with --gone",
            pending.join(", ")
        );
        Ok(())
    }

    /// Whether all known relays have confirmed.
    pub(crate) fn is_done(&self) -> bool {
        self.unreached.is_empty() && self.relays.iter().all(|relay| relay.done)
    }

    pub(crate) fn print(&self, out: &mut dyn Write) -> std::io::Result<()> {
        let done = if self.purged { "purged" } else { "lifted" };
        for relay in &self.relays {
            let state = if relay.done { done } else { "not reached yet" };
            writeln!(out, "{state:<16} relay {}  {}", relay.id, relay.place)?;
        }
        for peer in &self.unreached {
            writeln!(out, "{:<16} {peer}", "not reached yet")?;
        }
        Ok(())
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        let relays = self.relays.iter().map(|relay| {
            json!({ "relay": relay.id.to_string(), "done": relay.done, "place": relay.place })
        });
        let relays: Vec<_> = relays.collect();
        json!({
            "purged": self.purged,
            "done": self.is_done(),
            "relays": relays,
            "unreached": self.unreached,
        })
    }
}

/// Warns if the document never existed, because its name may be misspelt.
pub(crate) fn warn_if_unknown(
    store: &dyn Store,
    name: &DocumentName,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let id = PurgeId::of(name);
    let is_unknown = matches!(store.version(name), Ok(None));
    if is_unknown && !store.marks()?.iter().any(|mark| mark.id == id) {
        writeln!(
            out,
            "this relay has never had a document `{name}`; if that is misspelt, `--lift` allows the name again"
        )?;
    }
    Ok(())
}
