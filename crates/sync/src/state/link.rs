//! A node's state for each connection.

use std::collections::VecDeque;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::algo::congestion::CongestionWindow;
use crate::algo::rate_limit::{RateScope, TokenBucket};
use crate::base::config::RELAY;
use crate::base::ids::{Channel, DocumentKey, DocumentName, NodeId};
use crate::base::limits::Limits;
use crate::base::memory::User;
use crate::base::purge_record::RelayId;
use crate::base::rights::{Right, Rights, Scope};
use crate::base::time::Time;
use crate::protocol::input::LinkKind;
use crate::state::link_access::LinkAccess;
use crate::state::liveness::{Check, Probes};
use crate::state::mesh_link::AntiEntropyState;

/// One connection.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Link {
    pub(crate) kind: LinkKind,
    /// Whether this node initiated the connection.
    pub(crate) dialled: bool,
    /// The peer's ID; `None` before its `Hello`.
    pub(crate) remote: Option<NodeId>,
    /// The persistent ID of a peer relay, once it is known.
    pub(crate) relay: Option<RelayId>,
    pub(crate) agent: String,
    /// Whether the handshake and login are complete.
    pub(crate) admitted: bool,
    /// The peer's identity and permissions; `None` if authentication is off.
    pub(crate) rights: Option<Rights>,
    /// The peer's address.
    pub(crate) address: Option<RateScope>,
    pub(crate) connected: Time,
    pub(crate) heard: Time,
    pub(crate) pinged: Option<Time>,
    /// Whether a timeout has been restarted since the last message.
    was_extended: bool,
    pub(crate) check: Check,
    pub(crate) probes: Probes,
    /// On a client, whether the relay has stated that it keeps the only copy of every document.
    pub(crate) is_lone_relay: bool,
    pub(crate) congested: Option<Time>,
    /// The congested document streams, and since when.
    pub(crate) crowded: BTreeMap<DocumentKey, Time>,
    /// The end of a pause that the peer requested.
    pub(crate) paused: Option<Time>,
    /// Whether this is a redundant second link to the same relay. Such a link answers requests but does not
    /// forward new changes.
    pub(crate) standby: bool,
    /// Maps the peer's channel numbers to this node's documents.
    pub(crate) channels: BTreeMap<Channel, DocumentKey>,
    /// The documents that keep sync state (a `Peer`) for this link.
    pub(crate) documents: BTreeSet<DocumentKey>,
    /// The documents that wait to be read from storage for this peer.
    pub(crate) queue: BTreeSet<DocumentKey>,
    /// The documents with an outgoing transfer.
    pub(crate) transfers: BTreeSet<DocumentKey>,
    /// The congestion window for large deltas, created with the first such transfer.
    pub(crate) flow: Option<Box<CongestionWindow>>,
    /// The number of running storage reads for this peer.
    pub(crate) loads: usize,
    /// The number of running storage reads whose documents the peer has since closed.
    pub(crate) abandoned: usize,
    /// The number of `Open` messages received since the link became congested.
    pub(crate) opened_unread: usize,
    /// The anti-entropy state. Set only on links between relays.
    pub(crate) exchange: Option<Box<AntiEntropyState>>,
    pub(crate) bucket: TokenBucket,
    /// When the relay asks again for deltas that it could not take, such as one that was refused with `CLOCK_AHEAD`.
    pub(crate) early: Option<Time>,
    /// The latest timestamp that was refused with `CLOCK_AHEAD`.
    pub(crate) refused_stamp: Time,
    /// The value of `refused_stamp` when the client last stated a time that is not too far ahead.
    pub(crate) excused_stamp: Time,
    pub(crate) access: Option<Box<LinkAccess>>,
    pub(crate) opens: Option<Box<OpenWindow>>,
    /// Whether the peer has ever answered `LIMIT_DOCUMENTS`.
    pub(crate) was_full: bool,
    /// Whether the peer has ever sent `LIMIT_MEMORY`.
    pub(crate) was_short_of_memory: bool,
    /// Whether the relay has answered a workspace subscription.
    pub(crate) has_listed: bool,
    /// The epoch that the relay has stated to this client.
    pub(crate) epoch: Option<u64>,
    /// Whether this node's token was replaced after it sent its `Hello` and before the peer's `Hello` arrived.
    pub(crate) token_is_stale: bool,
    /// When a client last sent a renewed token.
    pub(crate) renewed: Option<Time>,
    /// The end of the last pause that the peer was asked to make.
    pub(crate) throttled_until: Time,
    /// When the peer may be sent another `LIMIT_MEMORY`.
    pub(crate) next_memory_error: Time,
    /// Whether the client has asked for loans of replica IDs.
    pub(crate) borrows: bool,
}

impl Link {
    pub(crate) fn new(kind: LinkKind, now: Time, limits: &Limits) -> Self {
        Self {
            kind,
            dialled: matches!(kind, LinkKind::Up | LinkKind::Mesh),
            remote: None,
            relay: None,
            agent: String::new(),
            admitted: false,
            rights: None,
            address: None,
            connected: now,
            heard: now,
            pinged: None,
            was_extended: false,
            check: Check::default(),
            probes: Probes::default(),
            is_lone_relay: false,
            congested: None,
            crowded: BTreeMap::new(),
            paused: None,
            standby: false,
            channels: BTreeMap::new(),
            documents: BTreeSet::new(),
            queue: BTreeSet::new(),
            transfers: BTreeSet::new(),
            flow: None,
            loads: 0,
            abandoned: 0,
            opened_unread: 0,
            exchange: None,
            bucket: TokenBucket::new(now, limits.messages),
            early: None,
            refused_stamp: Time::default(),
            excused_stamp: Time::default(),
            access: None,
            opens: None,
            was_full: false,
            was_short_of_memory: false,
            has_listed: false,
            epoch: None,
            token_is_stale: false,
            renewed: None,
            throttled_until: now,
            next_memory_error: now,
            borrows: false,
        }
    }

    /// The user who is charged for this link's memory; `None` unless this node is a relay and the peer is a client.
    pub(crate) fn user(&self) -> Option<User> {
        let is_client = RELAY && self.kind == LinkKind::Down;
        is_client.then(|| self.rights.as_ref().map(|it| it.principal.clone()))
    }

    /// When the login expires.
    pub(crate) fn expires(&self) -> Option<Time> {
        self.rights.as_ref().and_then(|rights| rights.expires)
    }

    /// Whether sending document data must wait, because the link is congested or the peer requested a pause.
    pub(crate) fn is_busy(&self) -> bool {
        self.congested.is_some() || self.paused.is_some()
    }

    /// Whether sending this document's data must wait, because the link is busy or the document's stream is congested.
    pub(crate) fn is_busy_with(&self, key: DocumentKey) -> bool {
        self.is_busy() || self.is_stream_congested(key)
    }

    pub(crate) fn is_stream_congested(&self, key: DocumentKey) -> bool {
        RELAY && self.crowded.contains_key(&key)
    }

    /// Since when the link, or a document on it, has been congested.
    pub(crate) fn stuck_since(&self) -> Option<Time> {
        if !RELAY {
            return self.congested;
        }
        let crowded = self.crowded.values().copied();
        crowded.chain(self.congested).min()
    }

    /// The access that the peer's token grants to every name under a prefix.
    pub(crate) fn prefix_right(&self, prefix: &str) -> Option<Right> {
        let Some(rights) = self.rights.as_ref().filter(|it| !it.relay) else {
            return Some(Right::Write);
        };
        let covers =
            |scope: &Scope| matches!(scope, Scope::Prefix(outer) if prefix.starts_with(&**outer));
        rights
            .grants
            .iter()
            .filter(|it| covers(&it.scope))
            .map(|it| it.right)
            .max()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.admitted
    }

    /// Whether the link carries `Packed` messages, which only a client and its relay exchange.
    pub(crate) fn packs(&self) -> bool {
        self.is_ready() && matches!(self.kind, LinkKind::Up | LinkKind::Down)
    }

    pub(crate) fn is_mesh(&self) -> bool {
        RELAY && self.kind == LinkKind::Mesh
    }

    /// Whether this relay, and not its peer, starts set reconciliation. The lower node ID starts, because two
    /// relays with two links between them may disagree on which link is the active one.
    pub(crate) fn initiates(&self, own: NodeId) -> bool {
        self.remote.is_some_and(|remote| own < remote)
    }

    /// Whether new changes are forwarded on this link.
    pub(crate) fn pushes(&self) -> bool {
        self.is_ready() && !self.standby
    }

    /// Records that a message has arrived.
    pub(crate) fn hear(&mut self, now: Time) {
        (self.heard, self.pinged, self.was_extended) = (now, None, false);
    }

    /// Returns whether a timeout whose timer was late may restart. A client's link to a relay gets one restart, because all
    /// timers of a throttled tab are late.
    pub(crate) fn extend_timeout(&mut self) -> bool {
        self.kind != LinkKind::Up || !std::mem::replace(&mut self.was_extended, true)
    }

    /// When to send the next ping. The connecting side pings sooner than the accepting side, so one ping keeps
    /// both sides' timers from expiring.
    pub(crate) fn ping_due(&self, limits: &Limits) -> Time {
        let silence = match self.kind {
            LinkKind::Down => limits.ping_time * 2,
            _ => limits.ping_time,
        };
        self.heard + silence
    }

    pub(crate) fn deadline(&self, limits: &Limits) -> Time {
        if !self.is_ready() {
            return self.connected + limits.hello_time;
        }
        let alive = match self.pinged {
            Some(pinged) => pinged + limits.pong_time,
            None => self.ping_due(limits),
        };
        let others = [
            self.stuck_since()
                .map(|since| since + limits.congested_time),
            self.paused,
            self.early.filter(|_| RELAY),
            self.exchange.as_ref().and_then(|it| it.deadline()),
            self.expires(),
        ];
        others.into_iter().flatten().fold(alive, Time::min)
    }

    pub(crate) fn flow(&mut self) -> &mut CongestionWindow {
        self.flow.get_or_insert_default()
    }

    /// The longest delta that is sent in one message. A fast link allows more, which saves the round trip that
    /// starts a multi-part transfer.
    pub(crate) fn whole_bytes(&self, limits: &Limits) -> usize {
        let window = self.flow.as_ref().map_or(0, |flow| flow.window());
        let most = limits.message_bytes / 4;
        window
            .min(most)
            .min(4 * limits.chunk_bytes)
            .max(limits.chunk_bytes)
    }

    pub(crate) fn exchange(&mut self) -> &mut AntiEntropyState {
        self.exchange.get_or_insert_default()
    }

    /// Whether this is the active link to another relay, as opposed to a backup link to the same relay.
    pub(crate) fn is_mesh_primary(&self) -> bool {
        self.is_mesh() && !self.standby
    }

    /// The peer's effective access to a document.
    pub(crate) fn right(&self, name: &DocumentName) -> Option<Right> {
        let Some(rights) = &self.rights else {
            return Some(Right::Write);
        };
        let decided = self.access.as_ref().and_then(|it| *it.decided.get(name)?);
        rights.to(name).max(decided)
    }

    /// Whether the peer has at least this access to a document.
    pub(crate) fn may(&self, document: &DocumentName, right: Right) -> bool {
        !RELAY || self.rights.is_none() || self.right(document) >= Some(right)
    }
}

#[derive(Debug, Default)]
pub(crate) struct OpenWindow {
    pub(crate) in_flight: usize,
    pub(crate) waiting: VecDeque<DocumentKey>,
}
