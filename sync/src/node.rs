//! [`Node`]: the state machine that a relay, a tab and a terminal share.

pub(crate) mod access;
pub(crate) mod connection;
pub(crate) mod idle;
pub(crate) mod ingest;
pub(crate) mod login;
pub(crate) mod storage;
pub(crate) mod subscribe;

use std::sync::Arc;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::algo::rate_limit::RateLimiter;
use crate::algo::reassembly::Reassembly;
use crate::algo::timer::{Alarm, Timers};
use crate::base::config::{Config, Role, RELAY};
use crate::base::error::Denial;
use crate::base::ids::{DocumentKey, DocumentName, LinkId, NodeId};
use crate::base::purge_record::RelayId;
use crate::base::time::Time;
use crate::protocol::event::Event;
use crate::protocol::input::{Input, LinkKind};
use crate::protocol::message::Message;
use crate::protocol::output::{Level, Output};
use crate::relay::admission::Admission;
use crate::relay::change_feed::Feed;
use crate::relay::notice::Notices;
use crate::relay::purge::Purges;
use crate::state::document::{Documents, Peer};
use crate::state::frame_cache::FrameCache;
use crate::state::link::Link;
use crate::state::outbox::Outbox;

/// One participant: any number of documents on any number of links.
///
/// It holds versions and timers, never the content of a document, and does nothing by itself: the
/// shell calls [`Node::handle`] with what happened, carries out the outputs, and sends
/// [`Input::Tick`] when [`Node::next_deadline`] has come. See the crate's front page for an example.
#[derive(Debug)]
pub struct Node {
    pub(crate) config: Config,
    pub(crate) now: Time,
    pub(crate) documents: Documents,
    pub(crate) feed: Feed,
    pub(crate) known: Purges,
    /// In boxes, as documents are.
    pub(crate) links: BTreeMap<LinkId, Box<Link>>,
    /// Those of them that lead to other relays and are ready; few beside those to clients.
    pub(crate) mesh: BTreeSet<LinkId>,
    pub(crate) timers: Timers,
    pub(crate) assembly: Reassembly,
    pub(crate) meters: RateLimiter,
    pub(crate) frames: FrameCache,
    pub(crate) outbox: Outbox,
    pub(crate) events: Vec<Event>,
    pub(crate) admission: Admission,
    pub(crate) notices: Notices,
    pub(crate) defers_opens: bool,
}

/// What a node knows about one of its links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkInfo {
    /// Its number.
    pub link: LinkId,
    /// What it leads to.
    pub kind: LinkKind,
    /// The process at the other end, once its hello came.
    pub node: Option<NodeId>,
    /// Whether it takes part in a document, or has refused to: a relay that does not take a token says hello before.
    pub answered: bool,
    /// What the other end calls itself; empty before its hello.
    pub agent: String,
    /// Who is there, where one has to log in.
    pub principal: Option<Arc<str>>,
    /// Which relay it is, once another relay has said so.
    pub relay: Option<RelayId>,
    /// Whether document data waits, because the link is congested or the peer asked for a pause.
    pub busy: bool,
}

impl Node {
    /// A node without documents or links.
    ///
    /// # Panics
    /// When it is to be a relay and the feature `relay` is not there.
    pub fn new(config: Config) -> Self {
        assert!(
            RELAY || config.role == Role::Client,
            "Role::Relay requires the `relay` feature"
        );
        Self {
            config,
            now: Time::default(),
            documents: Documents::default(),
            feed: Feed::default(),
            known: Purges::default(),
            links: BTreeMap::new(),
            mesh: BTreeSet::new(),
            timers: Timers::default(),
            assembly: Reassembly::default(),
            meters: RateLimiter::default(),
            frames: FrameCache::default(),
            outbox: Outbox::default(),
            events: Vec::new(),
            admission: Admission::default(),
            notices: Notices::default(),
            defers_opens: false,
        }
    }

    /// Takes in what happened and says what to do. All of it is to be done, in order, before the
    /// next call; what the caller leaves in the iterator is lost.
    pub fn handle(&mut self, now: Time, input: Input) -> impl Iterator<Item = Output> + '_ {
        self.start_call(now);
        self.react(input);
        self.outbox.drain()
    }

    /// Takes the events of the last call that returned outputs. The next such call discards them.
    pub fn events(&mut self) -> impl Iterator<Item = Event> + '_ {
        self.events.drain(..)
    }

    pub(crate) fn start_call(&mut self, now: Time) {
        self.now = self.now.max(now);
        self.events.clear();
    }

    pub(crate) fn peer_mut(&mut self, link: LinkId, key: DocumentKey) -> Option<&mut Peer> {
        Some(self.documents.get_mut(key)?.peers.get_mut(&link)?)
    }

    pub(crate) fn knows_control(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|it| it.knows_control())
    }

    fn react(&mut self, input: Input) {
        match input {
            Input::Open {
                document,
                version,
                own,
            } => self.open(&document, &version, own),
            Input::Shut { document } => self.shut(&document),
            Input::Mark { mark } => self.restore_mark(mark),
            Input::Purge { document, lift } => self.ask_purge(&document, lift),
            Input::Purged { ids } => self.purged(&ids),
            Input::Connected { link, kind } => self.connected(link, kind),
            Input::Address { link, address } => self.called_from(link, address),
            Input::Admitted { link, rights } => self.admitted(link, rights),
            Input::Denied { link } => self.denied(link, Denial::Unspecified),
            Input::Token { token } => self.show(&token),
            Input::Bound {
                document,
                replica,
                principal,
            } => self.bound(&document, replica, principal),
            Input::Disconnected { link } => self.disconnected(link),
            Input::Received { link, bytes } => self.received(link, &bytes),
            Input::ReceivedText { link } => self.fail_text(link),
            Input::Local { document, delta } => self.local(&document, delta),
            Input::Flushed { document, version } => self.flushed(&document, &version),
            Input::StoreFailed { document, code } => self.store_failed(&document, code),
            Input::Lost { document } => self.lost(&document),
            Input::Loaded {
                link,
                document,
                deltas,
            } => self.loaded(link, &document, &deltas),
            Input::Refused {
                document,
                link,
                code,
                version,
                anchors,
            } => {
                self.refused(&document, link, code, version, anchors);
            }
            Input::Presence { document, state } => self.announce(&document, state),
            Input::Congested { link } => self.congested(link),
            Input::Drained { link } => self.drained(link),
            Input::Crowded { link, channel } => self.crowded(link, channel),
            Input::Cleared { link, channel } => self.cleared(link, channel),
            Input::Tick => self.tick(),
        }
    }

    /// The next moment at which something is due without any other input.
    pub fn next_deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    /// What is held of a document; none when it is not open.
    pub fn version(&self, document: &DocumentName) -> Option<&VersionVector> {
        let document = self.documents.by_name(document)?;
        document.open.then_some(&document.version)
    }

    /// How much of a document is saved at a level, as far as is known here. On a relay
    /// [`Level::Local`] and [`Level::Relay`] are the same.
    pub fn saved(&self, document: &DocumentName, level: Level) -> VersionVector {
        let document = self.documents.by_name(document);
        document.map_or_else(VersionVector::new, |document| {
            document.saved_version(self.config.role(), level)
        })
    }

    /// What of this is not known to be saved at a level. O(`version`), however many replicas have written.
    pub fn unsaved(
        &self,
        document: &DocumentName,
        level: Level,
        version: &VersionVector,
    ) -> VersionVector {
        let (document, role) = (self.documents.by_name(document), self.config.role());
        let saved = |replica| document.map_or(0, |it| it.saved(role, level, replica));
        let unsaved = version
            .iter()
            .filter(|&(replica, seq)| saved(replica) < seq);
        unsaved.collect()
    }

    /// Whether a relay refuses a document, or what was written in it, and no other takes it.
    pub fn is_refused(&self, document: &DocumentName) -> bool {
        let document = self.documents.by_name(document);
        let peers = document.into_iter().flat_map(|it| &it.peers);
        let mut up = peers.filter(|&(&link, _)| {
            let link = self.links.get(&link);
            link.is_some_and(|link| link.kind == LinkKind::Up)
        });
        up.clone().any(|(_, peer)| peer.refused.is_some())
            && up.all(|(_, peer)| peer.theirs.is_none())
    }

    /// How much has come of a large delta for this document, and how much there is, in bytes; none
    /// when none is on its way.
    pub fn receiving(&self, document: &DocumentName) -> Option<(u64, u64)> {
        self.assembly.progress(document)
    }

    /// How much has left of a large delta of this document, and how much there is, in bytes; none when none is on its way. No
    /// more leaves than the link carries in a few seconds beyond what has arrived.
    pub fn sending(&self, document: &DocumentName) -> Option<(u64, u64)> {
        let peers = self.documents.by_name(document)?.peers.values();
        let transfers = peers.filter_map(|peer| peer.transfer.as_ref());
        transfers.map(|transfer| transfer.progress()).max()
    }

    /// The documents that are open, in order of name.
    pub fn documents(&self) -> impl Iterator<Item = &DocumentName> + '_ {
        let all = self.documents.all();
        all.filter(|document| document.open)
            .map(|document| &document.name)
    }

    /// How many documents are known; a relay has all of them open.
    pub fn document_count(&self) -> usize {
        self.documents.len()
    }

    /// The links that are up, in order of number.
    pub fn links(&self) -> impl Iterator<Item = LinkInfo> + '_ {
        self.links.iter().map(|(&link, session)| LinkInfo {
            link,
            kind: session.kind,
            node: session.remote,
            answered: session.channels.len() > 0
                || session.documents.keys().any(|key| self.refuses(link, key)),
            agent: session.agent.clone(),
            principal: session
                .rights
                .as_ref()
                .map(|rights| rights.principal.clone()),
            relay: session.relay,
            busy: session.is_busy(),
        })
    }

    /// Whether the other side will not take part in a document.
    fn refuses(&self, link: LinkId, key: DocumentKey) -> bool {
        let peer = self.documents.get(key).and_then(|it| it.peers.get(&link));
        peer.is_some_and(|peer| peer.refused.is_some())
    }

    /// How the node was set up.
    pub fn config(&self) -> &Config {
        &self.config
    }

    fn open(&mut self, name: &DocumentName, version: &VersionVector, own: Option<ReplicaId>) {
        if self.is_purged(name) {
            return;
        }
        let key = self
            .documents
            .key(name)
            .unwrap_or_else(|| self.documents.add(name.clone()));
        let document = self.documents.get_mut(key).expect("just found or made");
        let again = std::mem::replace(&mut document.open, true);
        document.version.merge(version);
        document.durable.merge(version);
        let new_id = document.own != own;
        document.own = own;
        self.list(key);
        self.warn_of_replicas(key);
        if again && new_id {
            self.introduce_again(key);
        }
        let Some(document) = self.documents.get(key) else {
            return;
        };
        if self.config.role() == Role::Relay || again {
            let peers: Vec<LinkId> = document.peers.keys().copied().collect();
            for link in peers {
                self.catch_up(link, key);
            }
            return;
        }
        for link in self.client_links() {
            self.queue_open(link, key);
            self.begin(link, key);
        }
    }

    fn shut(&mut self, name: &DocumentName) {
        let Some(key) = self.documents.key(name) else {
            return;
        };
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let peers: Vec<(LinkId, bool, bool)> = document
            .peers
            .iter()
            .map(|(&link, peer)| (link, peer.introduced, peer.takes_part()))
            .collect();
        document.open = false;
        document.version = VersionVector::new();
        for (link, introduced, made_room) in peers {
            if introduced {
                self.outbox.send(link, &Message::Shut { channel: key });
            }
            self.leave(link, key);
            if made_room {
                self.use_room(link);
            }
        }
        self.timers.set(Alarm::Document(key), None);
        self.resize(key, |_| 0);
        let removed = self.documents.remove(key);
        if let Some((entry, document)) = removed.and_then(|it| Some((it.listed?, it))) {
            self.unlist(&document.name, entry);
        }
    }

    fn tick(&mut self) {
        while let Some(alarm) = self.timers.pop_due(self.now) {
            match alarm {
                Alarm::Link(link) => self.link_alarm(link),
                Alarm::Document(key) => self.document_alarm(key),
                Alarm::Reassembly => self.assembly_alarm(),
            }
        }
    }
}
