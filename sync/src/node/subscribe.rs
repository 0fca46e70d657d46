//! Who takes part in what: opening a document on a link, and leaving it.
//!
//! Each side opens once and so names its channel; whoever opens second thereby answers. A client
//! remembers what siblings opened although it has not, since they will not open again when it does.

use std::sync::Arc;

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::algo::timer::Alarm;
use crate::base::config::{Role, RELAY};
use crate::base::error::{Denial, ErrorCode};
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::rights::Right;
use crate::node::access::ParkedOpen;
use crate::node::Node;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::replication::fork_detection::Fingerprints;
use crate::state::document::{Document, SentAcks};
use crate::state::header_compression::HeaderTable;

/// A congested client may send this many Opens, or twice as many as it has documents open.
const UNREAD_OPENS_MIN: usize = 512;

impl Node {
    /// Sends our open, once, and with it what a relay has saved.
    pub(crate) fn introduce(&mut self, link: LinkId, key: DocumentKey) {
        let (Some(session), Some(document)) =
            (self.links.get_mut(&link), self.documents.get_mut(key))
        else {
            return;
        };
        let peer = document.peers.entry(link).or_default();
        session.documents.insert(key, ());
        if std::mem::replace(&mut peer.introduced, true) {
            return;
        }
        let open = open(key, document);
        self.outbox.send(link, &open);
        self.send_first_acks(link, key);
    }

    /// Repeats our Open on one link.
    pub(crate) fn send_open(&mut self, link: LinkId, key: DocumentKey) {
        if let Some(document) = self.documents.get(key) {
            self.outbox.send(link, &open(key, document));
        }
    }

    /// States anew what is held here and who writes it.
    pub(crate) fn introduce_again(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        let open = open(key, document).encode();
        let peers = document.peers.iter();
        for (&link, _) in peers.filter(|(_, peer)| peer.introduced) {
            self.outbox.send_frame(link, Some(key), Arc::clone(&open));
        }
    }

    pub(crate) fn on_open(
        &mut self,
        link: LinkId,
        channel: Channel,
        name: &DocumentName,
        version: VersionVector,
        own: Option<ReplicaId>,
    ) {
        if self.is_outdated(link, channel, name) {
            return;
        }
        let limits = &self.config.limits;
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        let known = self.documents.key(name);
        let opened = known
            .and_then(|key| self.documents.get(key))
            .is_some_and(|it| it.open);
        if session.kind == LinkKind::Up && !opened {
            // A relay answers. We have shut the document since, and no Shut of theirs will follow.
            return;
        }
        let taken = session.channels.get(channel);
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
                // This Open replaces a parked one, and is decided afresh.
                if access.unpark(name).is_some() {
                    access.forget(name);
                }
                access.parked_count()
            });
        if taken.is_none() && session.channels.len() + parked >= max {
            return self.refuse(link, name, channel, ErrorCode::LimitDocuments, max as u64);
        }
        let may_read = session.may(name, Right::Read);
        if self.needs_decision(link, name) {
            self.park(
                link,
                name,
                ParkedOpen {
                    channel,
                    version,
                    own,
                },
            );
            return self.request_access(link, name);
        }
        if !may_read {
            return self.forbid(link, name, channel, Denial::Unspecified);
        }
        if self.is_purged(name) {
            return self.refuse(link, name, channel, ErrorCode::Purged, 0);
        }
        if let (Some(key), Some(own)) = (known, own) {
            if self.is_forged(link, key, own) {
                return self.forged(link, name, Some(channel));
            }
        }
        self.accept_open(link, channel, name, version, own);
    }

    /// Subscribes a peer whose Open has passed the checks.
    fn accept_open(
        &mut self,
        link: LinkId,
        channel: Channel,
        name: &DocumentName,
        version: VersionVector,
        own: Option<ReplicaId>,
    ) {
        let known = self.documents.key(name);
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        // Each is answered, with versions that may be long. Nobody has so many to open who reads what comes.
        if RELAY && session.kind == LinkKind::Down && session.congested.is_some() {
            session.opened_unread += 1;
            if session.opened_unread > UNREAD_OPENS_MIN.max(2 * session.channels.len()) {
                return self.fail(link, ErrorCode::RateLimited, 0);
            }
        }
        let key = known.unwrap_or_else(|| self.documents.add(name.clone()));
        let document = self.documents.get_mut(key).expect("just found or made");
        document.open |= self.config.role() == Role::Relay;
        let peer = document.peers.entry(link).or_default();
        session.documents.insert(key, ());
        let previous = peer.their_channel.replace(channel);
        if previous != Some(channel) {
            previous.map(|previous| session.channels.remove(previous));
            peer.heard = HeaderTable::default();
        }
        // They may have begun anew.
        peer.said = HeaderTable::default();
        session.channels.insert(channel, key);
        if session.is_mesh() && !document.version.includes(&version) {
            // They send it when they have our answer, unasked.
            peer.gap = Some(self.now);
        }
        let is_lost = RELAY
            && document.lost
            && !session.is_mesh()
            && document.version.is_empty()
            && version.is_empty();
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
        self.end_transfer(link, key);
        if is_open {
            if previous.is_none() || !is_lost {
                self.send_status(link, name, channel);
            }
            if is_lost {
                let code = if self.knows_control(link) {
                    ErrorCode::UNDELIVERABLE
                } else {
                    ErrorCode::StoreCorrupt
                };
                self.reject(link, key, code, 0);
            }
            self.introduce(link, key);
            if is_retry {
                self.send_gap(link, key);
            }
            self.begin(link, key);
        }
    }

    /// Numbers are given in ascending order. So under a higher one than before they have shut the document
    /// and opened it anew, and their Shut is under way beside this; and what was sent before a Shut that
    /// is here already has nothing new, for the Open that followed it said what they hold.
    fn is_outdated(&mut self, link: LinkId, channel: Channel, name: &DocumentName) -> bool {
        if !RELAY {
            // Over a WebSocket everything is in order.
            return false;
        }
        if let Some(parked) = self
            .link_access(link)
            .and_then(|it| it.parked_channel(name))
        {
            return channel < parked;
        }
        let document = self.documents.by_name(name);
        let peer = document.and_then(|document| document.peers.get(&link));
        let Some(before) = peer.and_then(|peer| peer.their_channel) else {
            return false;
        };
        if before < channel {
            self.on_shut(link, before);
        }
        channel < before
    }

    /// Both sides have opened: brings the other one up to date.
    pub(crate) fn begin(&mut self, link: LinkId, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let Some(peer) = document.peers.get_mut(&link) else {
            return;
        };
        let Some(theirs) = peer.theirs.as_ref().map(PeerVersion::version) else {
            return;
        };
        // Two who write under one id: as long as neither is ahead, versions do not tell. Tabs in a browser lock their ids,
        // and one that was put away says its old one before it has a new one: there it means nothing.
        let shared = RELAY && peer.own.is_some() && peer.own == document.own;
        self.note_open(link, key, &theirs);
        if shared {
            self.forked(key);
        }
        self.check_fork(key, &theirs);
        self.check_synced(key);
        self.send_presences(link, key);
        self.catch_up(link, key);
    }

    pub(crate) fn on_shut(&mut self, link: LinkId, channel: Channel) {
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        // A channel that we do not know was shut on our side already: the messages crossed.
        if let Some(key) = session.channels.remove(channel) {
            self.leave(link, key);
        } else if let Some(access) = self.link_access(link) {
            access.shut(channel);
        }
    }

    /// Forgets a document on a link.
    pub(crate) fn leave(&mut self, link: LinkId, key: DocumentKey) {
        if let Some(session) = self.links.get_mut(&link) {
            if let Some(document) = self.documents.get(key) {
                if let Some(channel) = document.peers.get(&link).and_then(|it| it.their_channel) {
                    session.channels.remove(channel);
                }
                if let Some(access) = session.access.as_mut().filter(|_| RELAY) {
                    access.forget(&document.name);
                }
            }
            session.documents.remove(key);
            session.queue.remove(&key);
            if RELAY {
                session.crowded.remove(&key);
            }
        }
        self.remove_party(link, key);
    }

    /// The other side will not take part in this document.
    pub(crate) fn refused_there(&mut self, link: LinkId, key: DocumentKey, code: ErrorCode) {
        if let Some(document) = self.documents.get_mut(key) {
            if let Some(peer) = document.peers.get_mut(&link) {
                peer.refused = Some(code);
                peer.theirs = None;
            }
        }
        if let Some(session) = self.links.get_mut(&link) {
            session.was_full |= code == ErrorCode::LimitDocuments;
        }
        self.end_transfer(link, key);
    }

    /// A document was shut: one for which there was no room is opened in its place.
    pub(crate) fn use_room(&mut self, link: LinkId) {
        let Some(session) = self.links.get(&link).filter(|it| it.was_full) else {
            return;
        };
        for key in session.documents.clone().keys() {
            let document = self.documents.get_mut(key);
            let peer = document.and_then(|document| document.peers.get_mut(&link));
            if let Some(peer) = peer.filter(|it| it.refused == Some(ErrorCode::LimitDocuments)) {
                peer.refused = None;
                peer.introduced = false;
                return self.introduce(link, key);
            }
        }
    }

    /// Says that a document will not be opened here.
    pub(crate) fn refuse(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        channel: Channel,
        code: ErrorCode,
        value: u64,
    ) {
        self.outbox.problem(Some(name), Some(link), code, value);
        let key = self.documents.key(name);
        self.outbox
            .send_error(link, key, (code, Some(channel), value));
    }

    pub(crate) fn check_fork(&mut self, key: DocumentKey, theirs: &VersionVector) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        if document
            .own
            .is_some_and(|own| theirs.get(own) > document.version.get(own))
        {
            self.forked(key);
        }
    }

    /// The own id was used twice: says so once, until the host opens under another one.
    pub(crate) fn forked(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        if let Some(replica) = document.own.take() {
            self.outbox.push(Output::Forked {
                document: document.name.clone(),
                replica,
            });
        }
    }

    /// A client's host may still refuse the delta that completes a download. `Synced` therefore waits for
    /// the flush, or for the next tick if storage is slower.
    pub(crate) fn check_synced_soon(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let mut targets = document.peers.values().filter_map(|it| it.target.as_ref());
        if targets.any(|target| document.version.includes(target)) {
            document.synced_due = Some(self.now);
            self.arm_document(key);
        }
    }

    pub(crate) fn check_synced(&mut self, key: DocumentKey) {
        let Some(Document {
            name,
            version,
            peers,
            ..
        }) = self.documents.get_mut(key)
        else {
            return;
        };
        for (&link, peer) in peers {
            if peer
                .subscription
                .as_ref()
                .is_some_and(|it| it.undeliverable)
            {
                continue;
            }
            if peer
                .target
                .take_if(|target| version.includes(target))
                .is_some()
            {
                peer.synced = true;
                self.events.extend(
                    peer.subscription
                        .as_mut()
                        .and_then(|it| it.finish_download(name)),
                );
                self.outbox.push(Output::Synced {
                    document: name.clone(),
                    link,
                });
            }
        }
    }

    /// Forgets a document on a link, and the document if nothing speaks for keeping it.
    pub(crate) fn remove_party(&mut self, link: LinkId, key: DocumentKey) {
        let Some(name) = self
            .documents
            .get(key)
            .map(|document| document.name.clone())
        else {
            return;
        };
        self.end_transfer(link, key);
        self.transfers_lost(link, &name, key);
        self.presence_lost(link, key);
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        if let Some(peer) = document.peers.remove(&link) {
            match self.links.get_mut(&link).filter(|_| peer.loading.is_some()) {
                // It counts until it is answered: else who opens and shuts could have any number under way.
                Some(session) if RELAY && self.config.role() == Role::Relay => {
                    session.abandoned += 1;
                }
                Some(session) => session.loads -= 1,
                None => {}
            }
        }
        if document.peers.is_empty() {
            document.steps = Fingerprints::default();
        }
        if document.is_idle(self.config.role()) {
            self.timers.set(Alarm::Document(key), None);
            self.resize(key, |_| 0);
            self.documents.remove(key);
        }
        self.arm_if_deserted(key);
    }

    /// Our number of the document that the peer calls `channel`. An unknown one is nothing bad: it
    /// was shut while the message was under way.
    pub(crate) fn key_of(&self, link: LinkId, channel: Channel) -> Option<DocumentKey> {
        self.links.get(&link)?.channels.get(channel).copied()
    }

    pub(crate) fn introduce_to_mesh(&mut self, key: DocumentKey) {
        if !RELAY {
            return;
        }
        let pushes = |link| self.links.get(link).is_some_and(|link| link.pushes());
        let links = self.mesh.iter().filter(|&link| pushes(link));
        for link in links.copied().collect::<Vec<LinkId>>() {
            self.introduce(link, key);
        }
    }

    /// Links on which a client opens its documents.
    pub(crate) fn client_links(&self) -> Vec<LinkId> {
        let ready = self.links.iter().filter(|(_, link)| link.is_ready());
        ready
            .filter(|(_, link)| link.kind != LinkKind::Mesh)
            .map(|(&link, _)| link)
            .collect()
    }
}

fn open(key: DocumentKey, document: &Document) -> Message {
    Message::Open {
        channel: key,
        document: document.name.clone(),
        version: document.version.clone(),
        own: document.own,
    }
}
