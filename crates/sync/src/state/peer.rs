//! A node's state for one document on one link.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::algo::version_patch::{Base, Patch};
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName};
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::protocol::event::Event;
use crate::protocol::output::Level;
use crate::protocol::packed::PackedVersion;
use crate::state::header_compression::HeaderTable;
use crate::state::outgoing::Transfer;
use crate::state::sealed_log::SealedLog;

/// A version vector with more entries is packed; see `replication::packing`.
pub(crate) const PLAIN_ENTRIES_MAX: usize = 256;

/// The sync state of one document on one link.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Peer {
    /// The peer's channel, once it has opened the document.
    pub(crate) their_channel: Option<Channel>,
    /// The peer's declared replica ID.
    pub(crate) own: Option<ReplicaId>,
    pub(crate) open_sent: bool,
    /// Whether this client has closed the document on the link because its keys have failed, and has not opened it again.
    pub(crate) is_shut: bool,
    /// The peer's version, including the deltas sent to it; `None` before its `Open` message and after a refusal.
    pub(crate) theirs: Option<PeerVersion>,
    /// The error with which the peer last refused the document. It applies while `theirs` is `None`.
    pub(crate) refused: Option<ErrorCode>,
    /// The version that the peer declared in its `Open` message. It is cleared once this node has caught up to it.
    pub(crate) target: Option<VersionVector>,
    /// The state of the running storage read for this peer, if any.
    pub(crate) loading: Option<Loading>,
    /// A large delta that is being sent.
    pub(crate) transfer: Option<Box<Transfer>>,
    /// Whether the last storage read for this peer returned nothing. The next flush retries it.
    pub(crate) stalled: bool,
    /// The tombstones that the peer has requested.
    pub(crate) anchors: Vec<Dot>,
    /// The tombstones requested from the peer, oldest first.
    pub(crate) asked: Vec<Dot>,
    /// A replica ID under which this peer sent a conflicting change, which means that two writers use that ID.
    pub(crate) conflict: Option<ReplicaId>,
    /// If this peer's delta was refused because it contained other users' new changes, the version of those changes.
    /// `ownership::request_withheld` uses it to decide when to request the delta again.
    pub(crate) withheld: Option<Box<VersionVector>>,
    /// Whether the relay has recorded this client's claim that the store lacks some of its own changes; see
    /// `relay::recovery`.
    pub(crate) has_testified: bool,
    /// When the last unanswered `Gap` request was sent.
    pub(crate) gap: Option<Time>,
    /// The header compression tables of both directions.
    pub(crate) headers_sent: HeaderTable,
    pub(crate) headers_received: HeaderTable,
    /// The acknowledgements that the peer awaits.
    pub(crate) owed_relay: PendingAcks,
    pub(crate) owed_replicated: PendingAcks,
    /// The highest sequence number of the peer's own replica that this node has acknowledged, for each durability `Level`.
    pub(crate) told: SentAcks,
    /// Whether this node has caught up to the version in the peer's `Open` message, and the peer still sends updates.
    pub(crate) synced: bool,
    /// Whether the peer's next `Open` message retries a refused upload. If so, this node answers with a `Gap`
    /// request so that the peer sends its changes again.
    pub(crate) owes_gap: bool,
    /// Whether the next delta is too large for the peer. Storage reads for the peer stop until it requests the changes
    /// again.
    pub(crate) undeliverable: bool,
    /// One bit for each storage limit that the peer has been warned of.
    pub(crate) warned: u8,
    /// Whether the relay has told the client that the relay's store is not replicated.
    pub(crate) single_copy: bool,
    /// The client's access, download progress and upload retries for this document. Set only on a client's links
    /// to relays.
    pub(crate) subscription: Option<Box<UplinkState>>,
    /// Set only for a document with a large version vector.
    pub(crate) packing: Option<Box<Packing>>,
    /// Set only on a client's link to a relay, for an encrypted document.
    pub(crate) sealed: Option<Box<SealedLog>>,
}

/// The version vectors to which packed ones refer.
#[derive(Debug, Default)]
pub(crate) struct Packing {
    /// The base that the relay's last `Open` message has set.
    pub(crate) base: Option<Base>,
    /// On a client, the version of which its `Open` messages carry a sketch.
    pub(crate) sketched: Option<Base>,
    /// On a client, how often the relay could not unpack an `Open` message.
    pub(crate) restated: u8,
}

impl Peer {
    pub(crate) fn base(&self) -> Option<&Base> {
        self.packing.as_ref()?.base.as_ref()
    }

    pub(crate) fn set_base(&mut self, base: Option<Base>) {
        if base.is_some() || self.packing.is_some() {
            let packing = self.packing.get_or_insert_default();
            (packing.base, packing.restated) = (base, 0);
        }
    }

    /// Packs a version vector for this peer, if that makes it much smaller.
    pub(crate) fn pack(&self, version: &VersionVector) -> Option<PackedVersion> {
        let base = self.base().filter(|_| version.len() > PLAIN_ENTRIES_MAX)?;
        let patch = Patch::between(&base.version(), version);
        (patch.len() < version.len() / 2).then_some(PackedVersion {
            base: base.digest,
            patch,
        })
    }

    pub(crate) fn withdrawal(&self) -> Option<&Withdrawal> {
        self.subscription.as_ref()?.withdrawal.as_ref()
    }

    /// Whether both sides opened the document on this link.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.open_sent && self.theirs.is_some()
    }

    /// Whether the peer lacks changes in `sendable`, and no storage read or large-delta transfer is running for it.
    pub(crate) fn needs(&self, sendable: &VersionVector) -> bool {
        let busy = self.loading.is_some() || self.transfer.is_some() || self.undeliverable;
        let theirs = self.theirs.as_ref().filter(|_| self.open_sent && !busy);
        theirs.is_some_and(|theirs| !theirs.includes(sendable))
    }

    /// The number of version entries and dots that this state holds.
    pub(crate) fn entries(&self) -> usize {
        self.theirs.as_ref().map_or(0, PeerVersion::own_len)
            + self.target.as_ref().map_or(0, VersionVector::len)
            + self.withheld.as_ref().map_or(0, |it| it.len())
            + self.base().map_or(0, Base::entries)
            + self.anchors.len()
            + self.owed_relay.replicas.len()
            + self.owed_replicated.replicas.len()
    }

    /// Whether the peer lacks this dot.
    pub(crate) fn lacks(&self, replica: ReplicaId, seq: u64) -> bool {
        let theirs = self.theirs.as_ref();
        theirs.is_some_and(|theirs| theirs.get(replica) < seq)
    }

    /// Whether the last `Gap` request is at least `gap_time` old.
    pub(crate) fn may_report(&self, now: Time, gap_time: Duration) -> bool {
        self.gap.is_none_or(|at| now >= at + gap_time)
    }

    /// Records that the peer has all changes in `version`.
    pub(crate) fn learn(&mut self, version: &VersionVector) {
        if let Some(theirs) = &mut self.theirs {
            theirs.merge(version);
        }
    }

    /// Records that a delta was sent to the peer. If the peer is a relay (`mesh`), it is also owed an
    /// acknowledgement as soon as the delta is durable.
    pub(crate) fn sent(&mut self, to: &VersionVector, mesh: bool) {
        self.learn(to);
        if mesh {
            self.owed_relay.note(to.iter());
        }
    }
}

/// Whether a running storage read still covers the document's durable version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loading {
    /// The storage read covers the current durable version.
    Fresh,
    /// After the storage read started, more changes became durable or the peer asked for earlier ones.
    Outdated,
}

/// The highest sequence number of the peer's own replica that this node has acknowledged, for each durability `Level`.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct SentAcks {
    relay: u64,
    replicated: u64,
}

impl SentAcks {
    /// Records a sent acknowledgement.
    pub(crate) fn note(&mut self, own: ReplicaId, level: Level, version: &VersionVector) {
        let told = self.of(level);
        *told = version.get(own).max(*told);
    }

    /// Whether an acknowledgement of `version` would be redundant.
    pub(crate) fn has(&mut self, own: ReplicaId, level: Level, version: &VersionVector) -> bool {
        let told = *self.of(level);
        version
            .iter()
            .all(|(replica, seq)| replica == own && seq <= told)
    }

    fn of(&mut self, level: Level) -> &mut u64 {
        match level {
            Level::Replicated => &mut self.replicated,
            _ => &mut self.relay,
        }
    }
}

/// The acknowledgements that the peer awaits.
#[derive(Debug, Default)]
pub(crate) struct PendingAcks {
    pub(super) replicas: BTreeMap<ReplicaId, PendingAck>,
}

impl PendingAcks {
    pub(crate) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Records that the peer awaits an acknowledgement for each replica up to the given sequence number, even if those
    /// changes are already saved.
    pub(crate) fn note(&mut self, version: impl IntoIterator<Item = (ReplicaId, u64)>) {
        for (replica, want) in version {
            let claim = self
                .replicas
                .entry(replica)
                .or_insert(PendingAck { want, told: 0 });
            claim.want = claim.want.max(want);
        }
    }

    /// Returns the version to acknowledge now: the replicas whose `saved` sequence number has grown since their last
    /// acknowledgement. Stops tracking the replicas that are fully acknowledged.
    pub(crate) fn take_due(&mut self, saved: impl Fn(ReplicaId) -> u64) -> VersionVector {
        let mut news = VersionVector::new();
        self.replicas.retain(|&replica, claim| {
            let now = saved(replica);
            if now > claim.told {
                news.advance(replica, now);
                claim.told = now;
            }
            now < claim.want
        });
        news
    }
}

#[derive(Debug)]
pub(super) struct PendingAck {
    want: u64,
    told: u64,
}

#[derive(Debug, Default)]
pub(crate) struct UplinkState {
    /// What the relay has acknowledged on this link, at the levels `Relay` and `Replicated`.
    pub(crate) acknowledged: [VersionVector; 2],
    pub(crate) right: Option<Right>,
    pub(crate) download: Download,
    /// Whether the relay has sent an `UNDELIVERABLE` error for the document, and no `Status` message since.
    pub(crate) undeliverable: bool,
    pub(crate) refused_at: Time,
    pub(crate) retry_delay: Duration,
    pub(crate) retry_at: Option<Time>,
    /// Set while the upload rests because the client withdraws a change.
    pub(crate) withdrawal: Option<Withdrawal>,
    /// The newest delta of each writer that the relay has sent and not acknowledged, with the version that it reaches.
    pub(crate) unacknowledged: Vec<(VersionVector, Arc<[u8]>)>,
    /// When the client may next request an acknowledgement, and its own sequence number at the last request. After a change
    /// of its own, it may do so at once.
    pub(crate) next_ack_request: (Time, u64),
}

/// How far a withdrawal has come on one link.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Withdrawal {
    Asked,
    /// The relay has answered with this version.
    Answered(VersionVector),
    /// The relay sends the whole document, which has reached this version.
    Downloading(VersionVector),
}

impl UplinkState {
    /// Ends the initial download. Returns a final progress event, unless no progress was reported during the download.
    pub(crate) fn finish_download(&mut self, name: &DocumentName) -> Option<Event> {
        let Download {
            received, reported, ..
        } = std::mem::take(&mut self.download);
        (reported > 0).then(|| Event::Progress {
            document: name.clone(),
            received,
            total: received,
        })
    }
}

/// Byte counts of the initial download.
#[derive(Debug, Default)]
pub(crate) struct Download {
    /// The total length of the deltas that have arrived completely.
    pub(crate) complete: u64,
    /// `complete` plus the received parts of the current delta.
    pub(crate) received: u64,
    pub(crate) total: u64,
    pub(crate) reported: u64,
}
