//! TODO

use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName};
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::protocol::event::Event;
use crate::protocol::output::Level;
use crate::state::header_compression::HeaderTable;
use crate::state::outgoing::Transfer;

/// A document on one link.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Peer {
    /// Their number of the document, once they opened it.
    pub(crate) their_channel: Option<Channel>,
    /// The replica under which they write.
    pub(crate) own: Option<ReplicaId>,
    /// Whether we sent our open.
    pub(crate) open_sent: bool,
    /// What they hold, as far as we know or have sent it; none until they open.
    pub(crate) theirs: Option<PeerVersion>,
    /// Why they did not take it, if they ever said so; it counts while there is nothing in `theirs`.
    pub(crate) refused: Option<ErrorCode>,
    /// What they held when they opened, until we hold it too.
    pub(crate) target: Option<VersionVector>,
    /// Whether a load for them is under way.
    pub(crate) loading: Option<Loading>,
    /// A large delta on its way to them; rare, and so in a box.
    pub(crate) transfer: Option<Box<Transfer>>,
    /// Whether the last load brought nothing: more may come with the next flush.
    pub(crate) stalled: bool,
    /// What they have dropped and need again, until it is loaded for them.
    pub(crate) anchors: Vec<Dot>,
    /// What we have dropped and asked them for, the latest last.
    pub(crate) asked: Vec<Dot>,
    /// A replica that they and somebody else write under.
    pub(crate) conflict: Option<ReplicaId>,
    /// What others wrote and have not handed in, on which hangs what they brought; rare, and so in a box.
    pub(crate) withheld: Option<Box<VersionVector>>,
    /// When they were told of a gap that they have not filled.
    pub(crate) gap: Option<Time>,
    /// Whose steps were sent to them last, and came from them.
    pub(crate) headers_sent: HeaderTable,
    pub(crate) headers_received: HeaderTable,
    /// Acknowledgements that they wait for.
    pub(crate) owed_relay: PendingAcks,
    pub(crate) owed_replicated: PendingAcks,
    /// How far they were told that what they wrote is saved, here and on two relays.
    pub(crate) told: SentAcks,
    /// Whether `target` was reached and the peer still sends updates.
    pub(crate) synced: bool,
    /// Whether a repeated Open is a retry, to be answered with a Gap.
    pub(crate) owes_gap: bool,
    /// Whether the next delta is too large for the peer. Loading stops until the peer asks again.
    pub(crate) undeliverable: bool,
    /// One bit for each storage limit that the peer has been warned of.
    pub(crate) warned: u8,
    /// Only on a client's links to relays.
    pub(crate) subscription: Option<Box<UplinkState>>,
}

impl Peer {
    /// Whether both sides opened the document on this link.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.open_sent && self.theirs.is_some()
    }

    /// Whether something in `sendable` is missing there, and nothing is being done about it.
    pub(crate) fn needs(&self, sendable: &VersionVector) -> bool {
        let busy = self.loading.is_some() || self.transfer.is_some() || self.undeliverable;
        let theirs = self.theirs.as_ref().filter(|_| self.open_sent && !busy);
        theirs.is_some_and(|theirs| !theirs.includes(sendable))
    }

    /// Whether they hold less of a replica than this.
    pub(crate) fn lacks(&self, replica: ReplicaId, seq: u64) -> bool {
        let theirs = self.theirs.as_ref();
        theirs.is_some_and(|theirs| theirs.get(replica) < seq)
    }

    /// Whether they may be told of a gap: not twice in this time.
    pub(crate) fn may_report(&self, now: Time, gap_time: Duration) -> bool {
        self.gap.is_none_or(|at| now >= at + gap_time)
    }

    /// They hold this as well.
    pub(crate) fn learn(&mut self, version: &VersionVector) {
        if let Some(theirs) = &mut self.theirs {
            theirs.merge(version);
        }
    }

    /// This was sent to them. A relay waits to hear when it is safe here; a reader can wait.
    pub(crate) fn sent(&mut self, to: &VersionVector, mesh: bool) {
        self.learn(to);
        if mesh {
            self.owed_relay.note(to.iter());
        }
    }
}

/// A load that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loading {
    /// It will bring all that is durable.
    Fresh,
    /// More has become durable, and it may be without that.
    Outdated,
}

/// How far an author was told that its own replica is saved.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct SentAcks {
    relay: u64,
    replicated: u64,
}

impl SentAcks {
    /// The author of `own` was told this.
    pub(crate) fn note(&mut self, own: ReplicaId, level: Level, version: &VersionVector) {
        let told = self.of(level);
        *told = version.get(own).max(*told);
    }

    /// Whether there is nothing but what that author was told.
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

/// What somebody is to be told about: of each replica, how far, and how far they were told.
#[derive(Debug, Default)]
pub(crate) struct PendingAcks {
    pub(super) replicas: BTreeMap<ReplicaId, PendingAck>,
}

impl PendingAcks {
    /// Whether there is nothing.
    pub(crate) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// They want to know when `version` is saved, even if it is already.
    pub(crate) fn note(&mut self, version: impl IntoIterator<Item = (ReplicaId, u64)>) {
        for (replica, want) in version {
            let claim = self
                .replicas
                .entry(replica)
                .or_insert(PendingAck { want, told: 0 });
            claim.want = claim.want.max(want);
        }
    }

    /// What is news to them in what is saved now; what they wanted in full is forgotten.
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
    pub(crate) right: Option<Right>,
    pub(crate) download: Download,
    /// Set from `UNDELIVERABLE` until the next Status.
    pub(crate) undeliverable: bool,
    pub(crate) refused_at: Time,
    pub(crate) retry_delay: Duration,
    pub(crate) retry_at: Option<Time>,
}

impl UplinkState {
    /// Ends the initial download. Returns the last progress event, if there were earlier ones.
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
    /// Of the deltas that have arrived whole.
    pub(crate) complete: u64,
    /// The same plus the parts of the current delta.
    pub(crate) received: u64,
    pub(crate) total: u64,
    pub(crate) reported: u64,
}
