//! Per-document access on a relay: deferred Opens, and rights that change while a client is connected.
//!
//! A client's access is the greater of what its token grants and what the shell decides. An Open
//! without a decision is *parked*: the client is not subscribed, so it can neither read nor write.
//! A refused Open stays parked too, so that a later grant reaches the client without a reconnect.

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::base::config::RELAY;
use crate::base::error::{Denial, ErrorCode};
use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::output::Output;
use crate::state::link::Link;

/// The shell's decisions and the parked Opens of one link.
#[derive(Debug, Default)]
pub(crate) struct LinkAccess {
    /// Kept for as long as the document is open or parked.
    decided: BTreeMap<DocumentName, Option<Right>>,
    parked: BTreeMap<DocumentName, ParkedOpen>,
    parked_names: BTreeMap<Channel, DocumentName>,
    /// The version vector entries of all parked Opens.
    parked_entries: usize,
}

/// Bounds the memory of one link's parked version vectors to 16 MiB.
const PARKED_ENTRIES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct ParkedOpen {
    pub(crate) channel: Channel,
    pub(crate) version: VersionVector,
    pub(crate) own: Option<ReplicaId>,
}

impl LinkAccess {
    fn park(&mut self, name: &DocumentName, mut open: ParkedOpen) {
        self.unpark(name);
        self.shut(open.channel);
        if self.parked_entries + open.version.len() > PARKED_ENTRIES_MAX {
            // Understating a version is safe: the client receives changes that it already has.
            open.version = VersionVector::new();
        }
        self.parked_entries += open.version.len();
        self.parked_names.insert(open.channel, name.clone());
        self.parked.insert(name.clone(), open);
    }

    pub(crate) fn unpark(&mut self, name: &DocumentName) -> Option<ParkedOpen> {
        let open = self.parked.remove(name)?;
        self.parked_names.remove(&open.channel);
        self.parked_entries -= open.version.len();
        Some(open)
    }

    /// Drops the Open that is parked under a channel, if there is one.
    pub(crate) fn shut(&mut self, channel: Channel) {
        if let Some(name) = self.parked_names.get(&channel).cloned() {
            self.unpark(&name);
            self.forget(&name);
        }
    }

    pub(crate) fn forget(&mut self, name: &DocumentName) {
        self.decided.remove(name);
    }

    pub(crate) fn parked_count(&self) -> usize {
        self.parked.len()
    }

    pub(crate) fn parked_channel(&self, name: &DocumentName) -> Option<Channel> {
        Some(self.parked.get(name)?.channel)
    }
}

impl Link {
    /// The peer's effective access to a document.
    pub(crate) fn right(&self, name: &DocumentName) -> Option<Right> {
        let Some(rights) = &self.rights else {
            return Some(Right::Write);
        };
        let decided = self.access.as_ref().and_then(|it| *it.decided.get(name)?);
        rights.to(name).max(decided)
    }
}

impl Node {
    /// Makes this relay ask its shell about every Open for which the client's token grants less than
    /// write access. The Open waits, without delaying other documents, until the shell answers the
    /// [`Event::AccessRequest`] with [`Node::set_access`].
    pub fn defer_opens(&mut self) {
        self.defers_opens = true;
    }

    /// Sets the access that a client has to a document in addition to its token's grants. This resumes
    /// or refuses a waiting Open, and upgrades, downgrades or closes an open document. It does nothing
    /// unless [`Node::has_open`].
    pub fn set_access(
        &mut self,
        now: Time,
        link: LinkId,
        document: &DocumentName,
        right: Option<Right>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.start_call(now);
        if self.has_open(link, document) {
            self.decide(link, document, right);
        }
        self.outbox.drain()
    }

    /// Fails closed: suspends a client's document until the next [`Node::set_access`], and sends the
    /// client [`ErrorCode::ACCESS_UNAVAILABLE`].
    pub fn access_unavailable(
        &mut self,
        now: Time,
        link: LinkId,
        document: &DocumentName,
    ) -> impl Iterator<Item = Output> + '_ {
        self.start_call(now);
        let key = self.documents.key(document);
        self.suspend(link, document);
        if let Some(access) = self.link_access(link) {
            access.forget(document);
            if let Some(channel) = access.parked_channel(document) {
                let code = ErrorCode::ACCESS_UNAVAILABLE;
                self.outbox.problem(Some(document), Some(link), code, 0);
                self.outbox.send_error(link, key, (code, Some(channel), 0));
            }
        }
        self.outbox.drain()
    }

    /// Whether a client has a document open, or has asked for it and is waiting or was refused.
    pub fn has_open(&self, link: LinkId, document: &DocumentName) -> bool {
        let access = self.links.get(&link).and_then(|it| it.access.as_ref());
        access.is_some_and(|it| it.parked.contains_key(document))
            || self.their_channel(link, document).is_some()
    }

    /// The documents for which [`Node::has_open`] is true.
    pub fn open_documents(&self, link: LinkId) -> Vec<DocumentName> {
        let Some(session) = self.links.get(&link) else {
            return Vec::new();
        };
        let open = session
            .channels
            .iter()
            .filter_map(|(_, &key)| self.documents.get(key));
        let parked = session.access.iter().flat_map(|it| it.parked.keys());
        open.map(|it| &it.name).chain(parked).cloned().collect()
    }

    pub(crate) fn link_access(&mut self, link: LinkId) -> Option<&mut LinkAccess> {
        self.links
            .get_mut(&link)
            .filter(|_| RELAY)?
            .access
            .as_deref_mut()
    }

    fn their_channel(&self, link: LinkId, name: &DocumentName) -> Option<Channel> {
        self.documents
            .by_name(name)?
            .peers
            .get(&link)?
            .their_channel
    }

    /// Whether the shell has yet to decide on this client's access.
    pub(crate) fn needs_decision(&self, link: LinkId, name: &DocumentName) -> bool {
        let session = self.links.get(&link).filter(|_| RELAY && self.defers_opens);
        session.is_some_and(|session| {
            let decided = session
                .access
                .as_ref()
                .is_some_and(|it| it.decided.contains_key(name));
            !decided && !session.may(name, Right::Write)
        })
    }

    pub(crate) fn request_access(&mut self, link: LinkId, name: &DocumentName) {
        self.events.push(Event::AccessRequest {
            link,
            document: name.clone(),
        });
    }

    pub(crate) fn park(&mut self, link: LinkId, name: &DocumentName, open: ParkedOpen) {
        if let Some(session) = self.links.get_mut(&link) {
            session.access.get_or_insert_default().park(name, open);
        }
    }

    /// Unsubscribes a client from a document and parks an equivalent Open.
    fn suspend(&mut self, link: LinkId, name: &DocumentName) {
        let peer = self
            .documents
            .by_name(name)
            .and_then(|it| it.peers.get(&link));
        let open = peer.and_then(|peer| {
            Some(ParkedOpen {
                channel: peer.their_channel?,
                version: peer
                    .theirs
                    .as_ref()
                    .map(PeerVersion::version)
                    .unwrap_or_default(),
                own: peer.own,
            })
        });
        if let Some(open) = open {
            self.on_shut(link, open.channel);
            self.park(link, name, open);
        }
    }

    fn decide(&mut self, link: LinkId, name: &DocumentName, right: Option<Right>) {
        let Some(session) = self.links.get_mut(&link) else {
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

    /// Applies a client's current access to a document that is open or parked.
    pub(crate) fn access_changed(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        before: Option<Right>,
    ) {
        if self.needs_decision(link, name) {
            self.suspend(link, name);
            return self.request_access(link, name);
        }
        let right = self.links.get(&link).and_then(|it| it.right(name));
        let Some(channel) = self.their_channel(link, name) else {
            return self.resume_parked(link, name, right);
        };
        if right.is_none() {
            self.forbid(link, name, channel, Denial::Revoked);
            if self.defers_opens {
                self.suspend(link, name);
                self.link_access(link)
                    .map(|it| it.decided.insert(name.clone(), None));
            } else {
                self.on_shut(link, channel);
            }
        } else if right != before {
            self.send_status(link, name, channel);
            // Ask again for the changes that were refused under the lower access level.
            if let Some(key) = self.documents.key(name).filter(|_| right > before) {
                self.send_gap(link, key);
            }
        }
    }

    fn resume_parked(&mut self, link: LinkId, name: &DocumentName, right: Option<Right>) {
        let Some(access) = self.link_access(link) else {
            return;
        };
        if right.is_none() {
            if let Some(channel) = access.parked_channel(name) {
                self.forbid(link, name, channel, Denial::Unspecified);
            }
        } else if let Some(open) = access.unpark(name) {
            self.on_open(link, open.channel, name, open.version, open.own);
            if !self.has_open(link, name) {
                if let Some(access) = self.link_access(link) {
                    access.forget(name);
                }
            }
        }
    }

    /// Tells a client that it has no access to a document.
    pub(crate) fn forbid(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        channel: Channel,
        reason: Denial,
    ) {
        self.send_status(link, name, channel);
        self.refuse(link, name, channel, ErrorCode::Forbidden, reason as u64);
    }

    pub(crate) fn send_status(&mut self, link: LinkId, name: &DocumentName, about: Channel) {
        let session = self.links.get(&link).filter(|_| RELAY);
        let Some(session) = session.filter(|it| it.kind == LinkKind::Down && it.knows_control())
        else {
            return;
        };
        let right = session.right(name);
        let bytes = right.map_or(0, |_| self.size(name));
        let status = Control::Status {
            about,
            right,
            bytes,
        };
        self.outbox
            .send_frame(link, self.documents.key(name), status.encode());
    }
}
