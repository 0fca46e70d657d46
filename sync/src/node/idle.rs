//! Documents that relays opened to each other for a presence, and in which nobody ever wrote.
//!
//! Else relays shut only what is purged, and each of these would be kept for as long as their link is up.

use crate::algo::timer::Alarm;
use crate::base::config::RELAY;
use crate::base::ids::{DocumentKey, LinkId};
use crate::node::Node;
use crate::protocol::message::Message;

impl Node {
    /// Whether nothing is in a document, here or elsewhere, and nobody but other relays.
    fn is_deserted(&self, key: DocumentKey) -> bool {
        let Some(document) = self.documents.get(key).filter(|_| RELAY) else {
            return false;
        };
        document.version.is_empty()
            && document.failed_until.is_none()
            && document.presences.deadline().is_none()
            && document.peers.iter().all(|(link, peer)| {
                let mut theirs = peer.theirs.iter();
                self.mesh.contains(link) && theirs.all(|theirs| theirs.version().is_empty())
            })
    }

    /// Has a document that is deserted looked at again in a while.
    pub(crate) fn arm_if_deserted(&mut self, key: DocumentKey) {
        if self.is_deserted(key) {
            let then = self.now + self.config.limits.presence_expiry;
            self.timers.set(Alarm::Document(key), Some(then));
        }
    }

    /// Shuts a document that is deserted, on all links. Not while an answer to our open is under way: it would be taken for a
    /// question, and so would the answer to that.
    pub(crate) fn shut_if_deserted(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get(key).filter(|_| self.is_deserted(key)) else {
            return;
        };
        let mut peers = document.peers.values();
        if peers.any(|peer| peer.their_channel.is_none() && peer.refused.is_none()) {
            return self.arm_if_deserted(key);
        }
        for link in document.peers.keys().copied().collect::<Vec<LinkId>>() {
            self.outbox.send(link, &Message::Shut { channel: key });
            self.leave(link, key);
        }
    }
}
