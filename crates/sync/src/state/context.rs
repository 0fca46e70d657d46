//! The state that a node passes to each of its components, with the lookups and replies that all of them need.

use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::algo::timer::{Alarm, Timers};
use crate::base::capacity::Charge;
use crate::base::config::{Config, RELAY, Role};
use crate::base::error::{ErrorCode, Reason};
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::{MemoryLimits, User};
use crate::base::purge_record::RelayId;
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::protocol::control::{Control, PATHS_MAX};
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::packed::Packed;
use crate::protocol::shared::Broadcast;
use crate::state::document::Documents;
use crate::state::download_budget::DownloadBudget;
use crate::state::frame_cache::FrameCache;
use crate::state::keyring::Keyring;
use crate::state::link::Link;
use crate::state::link_access::LinkAccess;
use crate::state::outputs::Outputs;
use crate::state::peer::Peer;
use crate::state::sealed_log::SealedLog;
use crate::state::shared::SharedStore;

/// A node's settings, clock, links, documents and pending outputs.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) now: Time,
    pub(crate) documents: Documents,
    /// Boxed, because a B-tree that grows at its end leaves half of its slots empty.
    pub(crate) links: BTreeMap<LinkId, Box<Link>>,
    /// The links to other relays that have completed the handshake.
    pub(crate) mesh: BTreeSet<LinkId>,
    /// The relays that have connected to this one, until the shell takes them.
    pub(crate) callers: Vec<RelayId>,
    pub(crate) keyring: Keyring,
    pub(crate) timers: Timers,
    pub(crate) frames: FrameCache,
    pub(crate) outputs: Outputs,
    pub(crate) events: Vec<Event>,
    /// Whether an `Open` message that the client's token does not fully permit waits for an access decision from the I/O
    /// layer.
    pub(crate) defers_opens: bool,
    /// Whether a client asks each relay that it connects to for a sign that the login was accepted.
    pub(crate) confirms_login: bool,
    /// Whether a client asks its relays for loans of replica IDs.
    pub(crate) borrows: bool,
    /// Set on a relay that shares its store with others.
    pub(crate) shared: Option<Box<SharedStore>>,
    /// See [`Node::expect_no_peers`](crate::Node::expect_no_peers).
    pub(crate) is_lone: bool,
    /// The number of the latest [probe](crate::Node::probe).
    pub(crate) last_probe: u64,
    /// The prefixes of the documents whose uploaders a relay records.
    pub(crate) credited: Vec<Arc<str>>,
    /// The user who made the relay's next local change.
    pub(crate) local_user: Option<Arc<str>>,
    /// When a relay's store was last found to be rolled back.
    pub(crate) rollback: Option<Time>,
    /// The epoch that a relay states to its clients.
    pub(crate) store_epoch: Option<u64>,
    /// The arguments of `Node::set_change_head`.
    pub(crate) change_head: Option<([u64; 2], u64)>,
    /// The runs that a relay states with its epoch.
    pub(crate) store_runs: Vec<u64>,
    /// Whether a client emits `Event::RelayEpoch` and `Event::RelayVersion`.
    pub(crate) watches_relays: bool,
    /// The documents that a client knows to be purged, each with the epoch of the relay that said so. A relay with that epoch accepts
    /// the document only if the purge was lifted. Any other relay may have lost its purge record.
    pub(crate) purge_epochs: BTreeMap<DocumentName, u64>,
    /// The memory limits. This field and `download_budget` are set only on a relay that limits its memory.
    pub(crate) memory: Option<MemoryLimits>,
    pub(crate) download_budget: Option<Box<DownloadBudget>>,
}

impl Context {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            config,
            now: Time::default(),
            documents: Documents::default(),
            links: BTreeMap::new(),
            mesh: BTreeSet::new(),
            callers: Vec::new(),
            keyring: Keyring::default(),
            timers: Timers::default(),
            frames: FrameCache::default(),
            outputs: Outputs::default(),
            events: Vec::new(),
            defers_opens: false,
            credited: Vec::new(),
            local_user: None,
            confirms_login: false,
            borrows: false,
            shared: None,
            is_lone: false,
            last_probe: 0,
            rollback: None,
            store_epoch: None,
            change_head: None,
            store_runs: Vec::new(),
            watches_relays: false,
            purge_epochs: BTreeMap::new(),
            memory: None,
            download_budget: None,
        }
    }

    pub(crate) fn memory(&self) -> Option<MemoryLimits> {
        self.memory.filter(|_| RELAY)
    }

    pub(crate) fn download_budget(&mut self) -> Option<&mut DownloadBudget> {
        self.download_budget.as_deref_mut().filter(|_| RELAY)
    }

    /// The user who is charged for a link's memory; `None` unless this node is a relay and the peer is a client.
    pub(crate) fn user(&self, link: LinkId) -> Option<User> {
        self.links.get(&link)?.user()
    }

    pub(crate) fn is_shared(&self) -> bool {
        RELAY && self.shared.is_some()
    }

    /// Sends a message to the other relays on a shared store, if there is one.
    pub(crate) fn broadcast(&mut self, message: impl FnOnce() -> Broadcast) {
        if self.is_shared() {
            self.events.push(Event::Broadcast(message()));
        }
    }

    pub(crate) fn start_call(&mut self, now: Time) {
        self.events.clear();
        self.advance_clock(now, false);
    }

    pub(crate) fn peer_mut(&mut self, link: LinkId, key: DocumentKey) -> Option<&mut Peer> {
        Some(self.documents.get_mut(key)?.peers.get_mut(&link)?)
    }

    pub(crate) fn is_encrypted(&self, key: DocumentKey) -> bool {
        let document = self.documents.get(key);
        document.is_some_and(|it| self.keyring.is_encrypted(it.name.as_str()))
    }

    /// The relay's log, if this node is a client and the document is encrypted.
    pub(crate) fn sealed_log(&mut self, link: LinkId, key: DocumentKey) -> Option<&mut SealedLog> {
        let seals = self.is_uplink(link) && self.is_encrypted(key);
        let peer = self.peer_mut(link, key).filter(|_| seals)?;
        Some(peer.sealed.get_or_insert_default())
    }

    pub(crate) fn link_access(&mut self, link: LinkId) -> Option<&mut LinkAccess> {
        self.links
            .get_mut(&link)
            .filter(|_| RELAY)?
            .access
            .as_deref_mut()
    }

    pub(crate) fn their_channel(&self, link: LinkId, name: &DocumentName) -> Option<Channel> {
        self.documents
            .by_name(name)?
            .peers
            .get(&link)?
            .their_channel
    }

    pub(crate) fn arm_link(&mut self, link: LinkId) {
        let deadline = self
            .links
            .get(&link)
            .map(|session| session.deadline(&self.config.limits));
        self.timers.set(Alarm::Link(link), deadline);
    }

    /// Refuses a delta without closing the link.
    pub(crate) fn reject(&mut self, link: LinkId, key: DocumentKey, code: ErrorCode, value: u64) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        let about = document
            .peers
            .get(&link)
            .and_then(|peer| peer.their_channel);
        self.outputs
            .problem(Some(&document.name), Some(link), code, value);
        self.outputs
            .send_error(link, Some(key), (code, about, value));
    }

    pub(crate) fn may_write(&self, link: LinkId, key: DocumentKey) -> bool {
        match (self.links.get(&link), self.documents.get(key)) {
            (Some(session), Some(document)) if RELAY => session.may(&document.name, Right::Write),
            _ => true,
        }
    }

    pub(crate) fn arm_document(&mut self, key: DocumentKey) {
        let deadline = self.documents.get(key).and_then(|document| {
            let presence = document.presences.deadline();
            let peers = document
                .peers
                .values()
                .take_while(|_| self.config.role() == Role::Client);
            let retry = peers
                .filter_map(|it| it.subscription.as_ref()?.retry_at)
                .min();
            [
                document.failed_until,
                document.ack_batch_due,
                document.synced_due,
                presence,
                retry,
            ]
            .into_iter()
            .flatten()
            .min()
        });
        self.timers.set(Alarm::Document(key), deadline);
    }

    /// Refuses an `Open` message.
    pub(crate) fn refuse(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        channel: Channel,
        code: ErrorCode,
        value: u64,
    ) {
        self.outputs.problem(Some(name), Some(link), code, value);
        let key = self.documents.key(name);
        self.outputs
            .send_error(link, key, (code, Some(channel), value));
    }

    /// The document on a peer's channel. An unknown channel is not an error, because the message may have been in
    /// flight when this node closed the document.
    pub(crate) fn key_of(&self, link: LinkId, channel: Channel) -> Option<DocumentKey> {
        self.links.get(&link)?.channels.get(&channel).copied()
    }

    /// Links on which a client opens its documents.
    pub(crate) fn client_links(&self) -> Vec<LinkId> {
        let ready = self.links.iter().filter(|(_, link)| link.is_ready());
        ready
            .filter(|(_, link)| link.kind != LinkKind::Mesh)
            .map(|(&link, _)| link)
            .collect()
    }

    pub(crate) fn size(&self, document: &DocumentName) -> u64 {
        self.documents
            .by_name(document)
            .map_or(0, |it| it.size.bytes)
    }

    pub(crate) fn charge(&self, document: &DocumentName) -> Charge {
        let document = self.documents.by_name(document);
        document.map_or_else(Charge::default, |it| it.size.charge())
    }

    /// Sends an error that the client may retry by repeating its `Open` message.
    pub(crate) fn reject_for_now(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        code: ErrorCode,
        limit: u64,
    ) {
        let now = self.now;
        if let Some(peer) = self.peer_mut(link, key) {
            peer.owes_gap = true;
            // Suppress the next `Gap` request. The deltas in flight depend on the refused delta, so they would trigger a
            // request that only fetches the refused delta again.
            peer.gap = Some(now);
        }
        self.reject(link, key, code, limit);
    }

    /// Refuses a client's delta that reaches the version `to`, because it breaks a rule.
    pub(crate) fn refuse_delta(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        to: &VersionVector,
        reason: &Reason,
    ) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        if let Some(about) = document.peers.get(&link).and_then(|it| it.their_channel) {
            let (to, mut reason) = (to.difference(&document.version).collect(), reason.clone());
            reason.paths.truncate(PATHS_MAX);
            let frame = Control::Refusal { about, to, reason }.encode();
            self.outputs.send_frame(link, Some(key), frame);
        }
        self.reject_for_now(link, key, ErrorCode::RULE_REFUSED, 0);
    }

    /// The link, if it leads to another relay.
    pub(crate) fn mesh_link(&mut self, link: LinkId) -> Option<&mut Link> {
        let session = self.links.get_mut(&link).filter(|_| RELAY)?;
        session.is_mesh().then_some(session)
    }

    /// Requests the missing changes from a peer with a `Gap` message, unless one was sent recently and nothing has
    /// arrived since.
    pub(crate) fn report_gap(&mut self, link: LinkId, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let Some(peer) = document.peers.get_mut(&link) else {
            return;
        };
        if peer.may_report(self.now, self.config.limits.gap_time) {
            peer.gap = Some(self.now);
            self.send_gap(link, key);
        }
    }

    /// Requests the changes after the local version.
    pub(crate) fn send_gap(&mut self, link: LinkId, key: DocumentKey) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        let (channel, version) = (key, document.version.clone());
        let frame = match document.peers.get(&link).and_then(|it| it.pack(&version)) {
            Some(packed) => Packed::Gap(channel, packed).encode(),
            None => Message::Gap { channel, version }.encode(),
        };
        self.outputs.send_frame(link, Some(key), frame);
    }

    pub(crate) fn clear_gap(&mut self, link: LinkId, key: DocumentKey) {
        let peer = self
            .documents
            .get_mut(key)
            .and_then(|document| document.peers.get_mut(&link));
        if let Some(peer) = peer {
            peer.gap = None;
        }
    }

    pub(crate) fn is_uplink(&self, link: LinkId) -> bool {
        self.links
            .get(&link)
            .is_some_and(|it| it.kind == LinkKind::Up)
    }
}
