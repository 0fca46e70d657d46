//! Opening and closing documents, and applying access decisions to them.
//!
//! Each side sends one `Open` message per link, and the second serves as the reply. A client remembers another
//! tab's `Open` message for a document that it has not opened itself, because that tab will not repeat it.

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::algo::timer::Alarm;
use crate::algo::version_patch::Base;
use crate::base::config::{RELAY, Role};
use crate::base::error::{Denial, ErrorCode};
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::rights::Right;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::relay::{access, idle, ownership, recovery};
use crate::replication::{
    acks, catch_up, fork_detection, incoming, opens, presence, transfer, uplink,
};
use crate::state::fingerprints::Fingerprints;
use crate::state::header_compression::HeaderTable;
use crate::state::link_access::ParkedOpen;
use crate::state::peer::SentAcks;
use crate::state::sealed_log::KeyCheck;

/// While its link is congested, a client may send this many `Open` messages, or twice its number of open documents
/// if that is more.
const UNREAD_OPENS_MIN: usize = 512;

impl Node {
    pub(super) fn open(
        &mut self,
        name: &DocumentName,
        version: &VersionVector,
        own: Option<ReplicaId>,
    ) {
        if self.purges.is_purged(name) {
            return;
        }
        let key = self
            .cx
            .documents
            .key(name)
            .unwrap_or_else(|| self.cx.documents.add(name.clone()));
        let document = self
            .cx
            .documents
            .get_mut(key)
            .expect("the document was found or added above");
        let again = std::mem::replace(&mut document.open, true);
        if !again && version.is_empty() && !self.workspaces.lists_as_purged(name) {
            // The purged copy has been removed, so this is a new document.
            self.cx.purge_epochs.remove(name);
        }
        document.version.merge(version);
        document.durable.merge(version);
        let new_id = document.own != own;
        document.own = own;
        self.admission.recount(&mut self.cx, key);
        self.feed.list(&mut self.cx, key);
        self.warn_of_replicas(key);
        if again && new_id {
            opens::reopen(&mut self.cx, key);
        }
        if again {
            // Another process may have stored the changes that a download waits for. The relay's deltas then add nothing.
            uplink::check_synced_soon(&mut self.cx, key);
        }
        let Some(document) = self.cx.documents.get(key) else {
            return;
        };
        if self.cx.config.role() == Role::Relay || again {
            let peers: Vec<LinkId> = document.peers.keys().copied().collect();
            for link in peers {
                catch_up::schedule(&mut self.cx, link, key);
            }
            return;
        }
        for link in self.cx.client_links() {
            opens::queue_open(&mut self.cx, link, key);
            self.begin(link, key);
        }
    }

    pub(super) fn shut(&mut self, name: &DocumentName) {
        let Some(key) = self.cx.documents.key(name) else {
            return;
        };
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        let peers: Vec<(LinkId, bool, bool)> = document
            .peers
            .iter()
            .map(|(&link, peer)| (link, peer.open_sent, peer.is_subscribed()))
            .collect();
        document.open = false;
        (document.version, document.relayed) = Default::default();
        for (link, open_sent, made_room) in peers {
            if open_sent {
                self.cx.outputs.send(link, &Message::Shut { channel: key });
            }
            self.leave(link, key);
            if made_room {
                opens::retry_over_limit(&mut self.cx, link);
            }
        }
        self.cx.timers.set(Alarm::Document(key), None);
        self.admission.resize(&mut self.cx, key, |_| 0);
        let removed = self.cx.documents.remove(key);
        if let Some((entry, document)) = removed.and_then(|it| Some((it.listed?, it))) {
            self.feed.unlist(&document.name, entry);
        }
    }

    /// Unsubscribes a client from a document, and keeps an equivalent `Open` message pending so that the
    /// subscription can resume later.
    pub(super) fn suspend(&mut self, link: LinkId, name: &DocumentName) {
        let peer = self
            .cx
            .documents
            .by_name(name)
            .and_then(|it| it.peers.get(&link));
        let open = peer.and_then(|peer| {
            let version = peer.theirs.as_ref().map(PeerVersion::version);
            let version = version.unwrap_or_default();
            Some(ParkedOpen::new(peer.their_channel?, version, peer.own))
        });
        if let Some(open) = open {
            self.on_shut(link, open.channel);
            access::park(&mut self.cx, link, name, open);
        }
    }

    pub(super) fn decide(&mut self, link: LinkId, name: &DocumentName, right: Option<Right>) {
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        let before = session.right(name);
        let is_repeat = session
            .access
            .get_or_insert_default()
            .decided
            .insert(name.clone(), right)
            == Some(right);
        if !is_repeat {
            self.access_changed(link, name, before);
        }
    }

    /// Applies a client's current access to a document that it has open, or whose `Open` message is still pending.
    pub(super) fn access_changed(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        before: Option<Right>,
    ) {
        if access::needs_decision(&self.cx, link, name) {
            self.suspend(link, name);
            return access::request_access(&mut self.cx, link, name);
        }
        let right = self.cx.links.get(&link).and_then(|it| it.right(name));
        let Some(channel) = self.cx.their_channel(link, name) else {
            return self.resume_parked(link, name, right);
        };
        if right.is_none() {
            access::forbid(&mut self.cx, link, name, channel, Denial::Revoked);
            if self.cx.defers_opens {
                self.suspend(link, name);
                self.cx
                    .link_access(link)
                    .map(|it| it.decided.insert(name.clone(), None));
            } else {
                self.on_shut(link, channel);
            }
        } else if right != before {
            access::send_status(&mut self.cx, link, name, channel);
            // Ask again for the changes that were refused under the lower access level.
            if let Some(key) = self.cx.documents.key(name).filter(|_| right > before) {
                self.cx.send_gap(link, key);
            }
        }
    }

    fn resume_parked(&mut self, link: LinkId, name: &DocumentName, right: Option<Right>) {
        let Some(access) = self.cx.link_access(link) else {
            return;
        };
        if right.is_none() {
            if let Some(channel) = access.parked_channel(name) {
                access::forbid(&mut self.cx, link, name, channel, Denial::Unspecified);
            }
        } else if let Some(open) = access.unpark(name) {
            self.on_open(link, name, open);
            access::forget_unless_open(&mut self.cx, link, name);
        }
    }

    /// Closes an empty document on all links if only relays still have it open. It first waits for the replies to this
    /// relay's `Open` messages. A reply is itself an `Open` message, so a late one would be mistaken for a new request.
    pub(super) fn close_if_abandoned(&mut self, key: DocumentKey) {
        let Some(document) = self
            .cx
            .documents
            .get(key)
            .filter(|_| idle::is_abandoned(&self.cx, key))
        else {
            return;
        };
        let mut peers = document.peers.values();
        if peers.any(|peer| peer.their_channel.is_none() && peer.refused.is_none()) {
            return idle::arm_if_abandoned(&mut self.cx, key);
        }
        for link in document.peers.keys().copied().collect::<Vec<LinkId>>() {
            self.cx.outputs.send(link, &Message::Shut { channel: key });
            self.leave(link, key);
        }
    }

    pub(super) fn on_open(&mut self, link: LinkId, name: &DocumentName, mut open: ParkedOpen) {
        let channel = open.channel;
        if self.is_outdated(link, channel, name) {
            return;
        }
        let limits = &self.cx.config.limits;
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        let known = self.cx.documents.key(name);
        let opened = known
            .and_then(|key| self.cx.documents.get(key))
            .is_some_and(|it| it.open);
        if session.kind == LinkKind::Up && !opened {
            // Ignore the relay's late reply to the `Open` message of a document that this client has since closed.
            // The relay will not send a `Shut` message for it.
            return;
        }
        let peer = known.and_then(|key| self.cx.documents.get(key)?.peers.get(&link));
        if peer.is_some_and(|it| it.is_shut) {
            // The reply has crossed this client's `Shut` message.
            return;
        }
        let taken = session.channels.get(&channel);
        if taken.is_some() && taken != known.as_ref() {
            return self.fail(link, ErrorCode::BadFrame, 0);
        }
        let max = if session.is_mesh() {
            limits.documents_mesh
        } else {
            limits.documents
        };
        let parked = session
            .access
            .as_mut()
            .filter(|_| RELAY)
            .map_or(0, |access| {
                // This `Open` message replaces a pending one for the same document, so access is checked again.
                if access.unpark(name).is_some() {
                    access.forget(name);
                }
                access.parked_count()
            });
        if taken.is_none() && session.channels.len() + parked >= max {
            return self
                .cx
                .refuse(link, name, channel, ErrorCode::LimitDocuments, max as u64);
        }
        let may_read = session.may(name, Right::Read);
        if access::needs_decision(&self.cx, link, name) {
            access::park(&mut self.cx, link, name, open);
            return access::request_access(&mut self.cx, link, name);
        }
        if !may_read {
            return access::forbid(&mut self.cx, link, name, channel, Denial::Unspecified);
        }
        if self.cx.is_shared() {
            let Some(repeated) = self.read_before_open(link, name, open) else {
                return;
            };
            open = repeated;
        }
        self.finish_open(link, name, open);
    }

    /// Checks an authorized `Open` message against the document's state.
    pub(super) fn finish_open(&mut self, link: LinkId, name: &DocumentName, mut open: ParkedOpen) {
        let (channel, own) = (open.channel, open.own);
        if self.is_purged(name) {
            return self.cx.refuse(link, name, channel, ErrorCode::Purged, 0);
        }
        if let (Some(key), Some(own)) = (self.cx.documents.key(name), own)
            && ownership::is_forged(&self.cx, link, key, own)
        {
            return self.forged(link, name, Some(channel));
        }
        if let Ok(base) = self.unpack_open(link, name, &mut open)
            && !self.upholds_purge(link, name, &open.version)
        {
            self.accept_open(link, name, open, base);
        }
    }

    /// Subscribes a peer whose `Open` message has passed the checks. `base` is the one that the message offers for packing.
    fn accept_open(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        open: ParkedOpen,
        base: Option<Base>,
    ) {
        let (channel, version, own) = (open.channel, open.version, open.own);
        let known = self.cx.documents.key(name);
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        // Each `Open` message gets a reply that may be large, so limit the number of `Open` messages that a client may
        // send while it is not reading the replies.
        if RELAY && session.kind == LinkKind::Down && session.congested.is_some() {
            session.opened_unread += 1;
            if session.opened_unread > UNREAD_OPENS_MIN.max(2 * session.channels.len()) {
                return self.fail(link, ErrorCode::RateLimited, 0);
            }
        }
        let key = known.unwrap_or_else(|| self.cx.documents.add(name.clone()));
        let document = self
            .cx
            .documents
            .get_mut(key)
            .expect("the document was found or added above");
        document.open |= self.cx.config.role() == Role::Relay;
        let peer = document.peers.entry(link).or_default();
        session.documents.insert(key);
        // A relay's base changes only with its own `Open` message.
        if session.kind == LinkKind::Up || !peer.open_sent {
            peer.set_base(base);
        }
        let previous = peer.their_channel.replace(channel);
        if previous != Some(channel) {
            previous.map(|previous| session.channels.remove(&previous));
            peer.headers_received = HeaderTable::default();
        }
        // The peer may have forgotten the delta headers (replica ID and minute) that it received earlier, so send them
        // in full again instead of omitting them.
        peer.headers_sent = HeaderTable::default();
        session.channels.insert(channel, key);
        if session.is_mesh() && !document.version.includes(&version) {
            // Do not request the missing changes with a `Gap` message. The other relay sends them anyway once it has
            // our reply.
            peer.gap = Some(self.cx.now);
        }
        let is_lost = RELAY
            && document.lost
            && !session.is_mesh()
            && document.version.is_empty()
            && version.is_empty();
        if self.cx.watches_relays && session.kind == LinkKind::Up {
            let (document, version) = (name.clone(), version.clone());
            self.cx
                .events
                .push(Event::RelayVersion { document, version });
        }
        peer.target = Some(version.clone());
        peer.theirs = Some(version.into());
        if peer.own != own {
            peer.own = own;
            peer.told = SentAcks::default();
        }
        peer.conflict = None;
        peer.synced = false;
        peer.undeliverable = false;
        let is_retry = RELAY && std::mem::take(&mut peer.owes_gap);
        let is_open = document.open;
        transfer::end_transfer(&mut self.cx, link, key);
        if is_open {
            if previous.is_none() || !is_lost {
                access::send_status(&mut self.cx, link, name, channel);
            }
            if is_lost {
                self.cx.reject(link, key, ErrorCode::UNDELIVERABLE, 0);
            }
            if RELAY && previous.is_none() {
                self.loans.lend(&mut self.cx, link, key, channel);
            }
            opens::open_once(&mut self.cx, link, key);
            if is_retry {
                self.cx.send_gap(link, key);
            }
            self.begin(link, key);
        }
    }

    /// Whether an `Open` message was overtaken by a newer one for the same document. Channel numbers only
    /// increase, so a higher channel implicitly closes the previous one, and an `Open` message with a lower
    /// channel is outdated.
    fn is_outdated(&mut self, link: LinkId, channel: Channel, name: &DocumentName) -> bool {
        if !RELAY {
            // A client build has no transport that reorders messages.
            return false;
        }
        if let Some(parked) = self
            .cx
            .link_access(link)
            .and_then(|it| it.parked_channel(name))
        {
            return channel < parked;
        }
        let document = self.cx.documents.by_name(name);
        let peer = document.and_then(|document| document.peers.get(&link));
        let Some(before) = peer.and_then(|peer| peer.their_channel) else {
            return false;
        };
        if before < channel {
            self.on_shut(link, before);
        }
        channel < before
    }

    /// Starts syncing once both sides have opened the document.
    fn begin(&mut self, link: LinkId, key: DocumentKey) {
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        let Some(peer) = document.peers.get_mut(&link) else {
            return;
        };
        let Some(theirs) = peer.theirs.as_ref().map(PeerVersion::version) else {
            return;
        };
        // Check whether this node and the peer write under the same replica ID. Their versions would reveal this only
        // once one side is ahead. Browser builds skip this check, because a resumed tab briefly declares its old ID.
        let shared = RELAY && peer.own.is_some() && peer.own == document.own;
        acks::owe_for_open(&mut self.cx, link, key, &theirs);
        if shared {
            fork_detection::forked(&mut self.cx, key);
        }
        fork_detection::check_fork(&mut self.cx, key, &theirs);
        recovery::store_notes(&mut self.cx, key);
        if let Some(log) = self.cx.sealed_log(link, key) {
            (log.is_verified, log.key_check, log.overwrites) = (false, KeyCheck::Due, false);
        }
        uplink::check_synced(&mut self.cx, key);
        presence::send_presences(&mut self.cx, link, key);
        if let Some(relayed) = self.cx.documents.get(key).map(|it| it.relayed.clone()) {
            acks::note_relayed(&mut self.cx, key, &relayed);
        }
        catch_up::schedule(&mut self.cx, link, key);
    }

    pub(super) fn on_shut(&mut self, link: LinkId, channel: Channel) {
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        // An unknown channel means that both sides closed the document at the same time, or that its `Open`
        // message is still pending.
        if let Some(key) = session.channels.remove(&channel) {
            let refused = self.cx.peer_mut(link, key).and_then(|it| it.refused);
            self.leave(link, key);
            if refused == Some(ErrorCode::Purged) && self.cx.is_uplink(link) {
                opens::keep_refused(&mut self.cx, link, key, ErrorCode::Purged);
            }
        } else if let Some(access) = self.cx.link_access(link) {
            access.shut(channel);
        }
    }

    /// Unsubscribes a link from a document.
    pub(super) fn leave(&mut self, link: LinkId, key: DocumentKey) {
        if let Some(session) = self.cx.links.get_mut(&link) {
            if let Some(document) = self.cx.documents.get(key) {
                if let Some(channel) = document.peers.get(&link).and_then(|it| it.their_channel) {
                    session.channels.remove(&channel);
                }
                if let Some(access) = session.access.as_mut().filter(|_| RELAY) {
                    access.forget(&document.name);
                }
            }
            session.documents.remove(&key);
            session.queue.remove(&key);
            if RELAY {
                session.crowded.remove(&key);
            }
        }
        self.remove_peer(link, key);
    }

    /// Drops a peer's state, and the document too if it is idle.
    pub(super) fn remove_peer(&mut self, link: LinkId, key: DocumentKey) {
        let Some(name) = self
            .cx
            .documents
            .get(key)
            .map(|document| document.name.clone())
        else {
            return;
        };
        transfer::end_transfer(&mut self.cx, link, key);
        incoming::transfers_lost(&mut self.cx, &mut self.reassembly, link, &name, key);
        presence::presence_lost(&mut self.cx, link, key);
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        if let Some(peer) = document.peers.remove(&link) {
            match self
                .cx
                .links
                .get_mut(&link)
                .filter(|_| peer.loading.is_some())
            {
                // The running storage read counts towards the link's limit until it is answered. Otherwise a
                // client could start any number of reads by closing and reopening the document.
                Some(session) if RELAY && self.cx.config.role() == Role::Relay => {
                    session.abandoned += 1;
                }
                Some(session) => session.loads -= 1,
                None => {}
            }
        }
        if document.peers.is_empty() {
            document.fingerprints = Fingerprints::default();
        }
        if document.is_idle(self.cx.config.role()) {
            self.cx.timers.set(Alarm::Document(key), None);
            self.admission.resize(&mut self.cx, key, |_| 0);
            self.cx.documents.remove(key);
        }
        idle::arm_if_abandoned(&mut self.cx, key);
    }

    /// Closes a link that uses another principal's replica ID. An honest client then takes a new ID.
    pub(super) fn forged(&mut self, link: LinkId, name: &DocumentName, about: Option<Channel>) {
        let code = ErrorCode::ForgedReplica;
        self.cx.outputs.problem(Some(name), Some(link), code, 0);
        self.end(link, code, about, 0);
    }
}
