//! The `Node` methods that tell a relay whether its peers may have changes that it lacks.

use crate::base::error::ErrorCode;
use crate::base::ids::DocumentName;
use crate::base::purge_record::RelayId;
use crate::base::time::Time;
use crate::node::Node;

/// A link to another relay. See [`Node::peer_links`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerLink {
    /// The peer's persistent ID, once it is known.
    pub relay: Option<RelayId>,
    /// Whether this relay initiated the connection.
    pub is_dialled: bool,
    /// Whether the relays have compared all their documents since they connected. The differing ones may still be syncing;
    /// see [`Node::awaits_peer`].
    pub is_compared: bool,
}

impl Node {
    /// Returns the links to other relays that have completed the handshake.
    pub fn peer_links(&self) -> Vec<PeerLink> {
        let links = || self.cx.mesh.iter().filter_map(|it| self.cx.links.get(it));
        // Of two links to one relay, only one carries the comparison.
        let is_compared = |remote| {
            let mut same = links().filter(|it| it.remote == remote);
            same.any(|it| it.exchange.as_ref().is_some_and(|it| it.is_compared))
        };
        let all = links().map(|link| PeerLink {
            relay: link.relay,
            is_dialled: link.dialled,
            is_compared: is_compared(link.remote),
        });
        all.collect()
    }

    /// Returns whether a linked relay has changes of a document that this one lacks, or has not yet stated its version.
    pub fn awaits_peer(&self, document: &DocumentName) -> bool {
        let documents = &self.cx.documents;
        let Some(document) = documents.key(document).and_then(|it| documents.get(it)) else {
            return false;
        };
        let mut peers = self.cx.mesh.iter().filter_map(|it| document.peers.get(it));
        peers.any(|peer| match &peer.theirs {
            Some(theirs) => !document.version.includes(&theirs.version()),
            None => peer.open_sent && peer.refused != Some(ErrorCode::Forbidden),
        })
    }

    /// Returns whether a message has arrived from each linked relay after the time in `since`, which the first call sets to the
    /// present. A broken link is only silent until it times out, whereas a working one carries a heartbeat.
    pub fn has_heard_peers(&self, since: &mut Option<Time>) -> bool {
        let since = *since.get_or_insert(self.cx.now);
        let mut links = self.cx.mesh.iter().filter_map(|it| self.cx.links.get(it));
        links.all(|link| link.heard > since)
    }

    /// Names a relay that was linked before this process started. New purges wait for its confirmation.
    pub fn remember_peer(&mut self, relay: RelayId) {
        self.purges.meet(relay);
    }

    /// States that this relay has no peer, so that its clients do not wait for [`Level::Replicated`](crate::Level::Replicated). That
    /// ends when another relay connects. Call it before the first connection. It has no effect on a shared store.
    pub fn expect_no_peers(&mut self) {
        self.cx.is_lone = !self.cx.is_shared();
    }

    /// Returns whether [`Self::take_callers`] has a result.
    pub fn has_callers(&self) -> bool {
        !self.cx.callers.is_empty()
    }

    /// Returns the relays that have connected to this one since the last call, including those that have left again.
    pub fn take_callers(&mut self) -> Vec<RelayId> {
        std::mem::take(&mut self.cx.callers)
    }

    /// Returns the value of [`Self::set_store_epoch`].
    pub fn store_epoch(&self) -> Option<u64> {
        self.cx.store_epoch
    }
}
