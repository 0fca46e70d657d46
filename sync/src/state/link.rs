//! What a node knows about one connection.

use std::collections::VecDeque;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::algo::congestion::CongestionWindow;
use crate::algo::rate_limit::{RateScope, TokenBucket};
use crate::algo::small_map::SmallMap;
use crate::base::config::RELAY;
use crate::base::ids::{Channel, DocumentKey, DocumentName, NodeId};
use crate::base::limits::Limits;
use crate::base::purge_record::RelayId;
use crate::base::rights::{Right, Rights, Scope};
use crate::base::time::Time;
use crate::protocol::control::VERSION_OF_CONTROL;
use crate::protocol::input::LinkKind;
use crate::protocol::message::VERSION_OF_NEXT;
use crate::state::link_access::LinkAccess;
use crate::state::mesh_link::AntiEntropyState;

/// How many times `Limits::delta_bytes` a whole document may have in protocol version 3.
const LARGE_DELTA_FACTOR: usize = 16;

/// One connection.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Link {
    pub(crate) kind: LinkKind,
    /// Whether the link is our doing.
    pub(crate) dialled: bool,
    /// Who is there; none until their hello.
    pub(crate) remote: Option<NodeId>,
    /// The newest version of the protocol that they speak; 0 until their hello.
    pub(crate) version: u64,
    /// Which relay it is, once they said so.
    pub(crate) relay: Option<RelayId>,
    pub(crate) agent: String,
    /// Whether they may go on after their hello.
    pub(crate) admitted: bool,
    /// What they may do; everything, where nobody has to log in.
    pub(crate) rights: Option<Rights>,
    /// Where they call from.
    pub(crate) address: Option<RateScope>,
    pub(crate) connected: Time,
    pub(crate) heard: Time,
    pub(crate) pinged: Option<Time>,
    pub(crate) congested: Option<Time>,
    /// Documents of which too much waits to be sent, and since when.
    pub(crate) crowded: BTreeMap<DocumentKey, Time>,
    /// They asked for silence until then.
    pub(crate) paused: Option<Time>,
    /// Another link leads to the same relay: this one answers, and pushes nothing.
    pub(crate) standby: bool,
    /// Their numbers of documents.
    pub(crate) channels: SmallMap<Channel, DocumentKey>,
    /// Documents that have a party on this link.
    pub(crate) documents: SmallMap<DocumentKey, ()>,
    /// Documents to load something for, when there is room.
    pub(crate) queue: BTreeSet<DocumentKey>,
    /// Documents of which a large delta is being sent to them.
    pub(crate) transfers: BTreeSet<DocumentKey>,
    /// Once one was sent; most links never see any.
    pub(crate) flow: Option<Box<CongestionWindow>>,
    /// Loads under way.
    pub(crate) loads: usize,
    /// How many of them are for documents that were shut since.
    pub(crate) abandoned: usize,
    /// How often they have opened a document since the link is congested.
    pub(crate) opened_unread: usize,
    /// With another relay; few links have one.
    pub(crate) exchange: Option<Box<AntiEntropyState>>,
    pub(crate) bucket: TokenBucket,
    /// They brought what is stamped too far ahead to be taken before then.
    pub(crate) early: Option<Time>,
    pub(crate) access: Option<Box<LinkAccess>>,
    pub(crate) opens: Option<Box<OpenWindow>>,
    /// Whether the peer has ever answered `LIMIT_DOCUMENTS`.
    pub(crate) was_full: bool,
    /// Whether the relay has answered a workspace subscription.
    pub(crate) has_listed: bool,
    /// Whether our token changed between our hello and theirs.
    pub(crate) token_is_stale: bool,
    /// The end of the last pause that the peer was asked to make.
    pub(crate) throttled_until: Time,
}

impl Link {
    pub(crate) fn new(kind: LinkKind, now: Time, limits: &Limits) -> Self {
        Self {
            kind,
            dialled: matches!(kind, LinkKind::Up | LinkKind::Mesh),
            remote: None,
            version: 0,
            relay: None,
            agent: String::new(),
            admitted: false,
            rights: None,
            address: None,
            connected: now,
            heard: now,
            pinged: None,
            congested: None,
            crowded: BTreeMap::new(),
            paused: None,
            standby: false,
            channels: SmallMap::None,
            documents: SmallMap::None,
            queue: BTreeSet::new(),
            transfers: BTreeSet::new(),
            flow: None,
            loads: 0,
            abandoned: 0,
            opened_unread: 0,
            exchange: None,
            bucket: TokenBucket::new(now, limits.messages),
            early: None,
            access: None,
            opens: None,
            was_full: false,
            has_listed: false,
            token_is_stale: false,
            throttled_until: now,
        }
    }

    /// When their login ends.
    pub(crate) fn expires(&self) -> Option<Time> {
        self.rights.as_ref().and_then(|rights| rights.expires)
    }

    /// Whether document data has to wait.
    pub(crate) fn is_busy(&self) -> bool {
        self.congested.is_some() || self.paused.is_some()
    }

    /// Whether data of this document has to wait.
    pub(crate) fn is_busy_with(&self, key: DocumentKey) -> bool {
        self.is_busy() || self.is_stream_congested(key)
    }

    /// Whether too much of this document waits to be sent.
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

    /// Whether a step may go to them without its signature.
    pub(crate) fn compresses_headers(&self) -> bool {
        self.version >= VERSION_OF_NEXT
    }

    pub(crate) fn knows_control(&self) -> bool {
        self.version >= VERSION_OF_CONTROL
    }

    /// The longest delta that the peer's protocol version can carry.
    pub(crate) fn delta_bytes(&self, limits: &Limits) -> usize {
        let factor = if self.knows_control() {
            LARGE_DELTA_FACTOR
        } else {
            1
        };
        limits.delta_bytes.saturating_mul(factor)
    }

    pub(crate) fn is_mesh(&self) -> bool {
        RELAY && self.kind == LinkKind::Mesh
    }

    /// Whether we are the one of two relays who begins to compare. Each side may see another one of two
    /// links as the first, so it goes by their numbers.
    pub(crate) fn initiates(&self, own: NodeId) -> bool {
        self.remote.is_some_and(|remote| own < remote)
    }

    /// Whether this is where news for that relay goes.
    pub(crate) fn pushes(&self) -> bool {
        self.is_ready() && !self.standby
    }

    /// The side that dialled asks first, so that one ping does for both.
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

    /// What is under way of large deltas.
    pub(crate) fn flow(&mut self) -> &mut CongestionWindow {
        self.flow.get_or_insert_default()
    }

    /// The longest delta that is sent as one message. An offer costs a round trip, which a link is spared that has shown to be quick.
    pub(crate) fn whole_bytes(&self, limits: &Limits) -> usize {
        let window = self.flow.as_ref().map_or(0, |flow| flow.window());
        let most = limits.message_bytes / 4;
        window
            .min(most)
            .min(4 * limits.chunk_bytes)
            .max(limits.chunk_bytes)
    }

    /// What is compared with the other relay.
    pub(crate) fn exchange(&mut self) -> &mut AntiEntropyState {
        self.exchange.get_or_insert_default()
    }

    /// Whether another link to the same relay should take over when this one ends.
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

    /// Whether they may go so far with a document.
    pub(crate) fn may(&self, document: &DocumentName, right: Right) -> bool {
        !RELAY || self.rights.is_none() || self.right(document) >= Some(right)
    }
}

#[derive(Debug, Default)]
pub(crate) struct OpenWindow {
    pub(crate) in_flight: usize,
    pub(crate) waiting: VecDeque<DocumentKey>,
}
