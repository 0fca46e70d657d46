//! [`Node`]: the public API, and the handlers that coordinate several of its components.

mod anchors;
mod connection;
mod encryption;
mod epoch;
mod ingest;
mod memory;
mod packed;
mod peers;
mod purge;
mod shared;
mod subscribe;
mod uploads;
mod verdicts;
mod withdrawal;

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, ReplicaId, VersionVector};

pub use self::anchors::AnchorCheck;
pub use self::peers::PeerLink;
use crate::algo::rate_limit::RateLimiter;
use crate::algo::reassembly::Reassembly;
use crate::algo::timer::Alarm;
use crate::base::capacity::Capacity;
use crate::base::config::{Config, RELAY, Role};
use crate::base::error::{Denial, ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{DocumentKey, DocumentName, LinkId, NodeId};
use crate::base::memory::Growth;
use crate::base::purge_record::{PurgeRecord, RelayId};
use crate::base::revocation::RevocationEntry;
use crate::base::rights::Right;
use crate::base::shares::Shares;
use crate::base::time::Time;
use crate::protocol::control::NOTICE_BYTES_MAX;
use crate::protocol::event::Event;
use crate::protocol::input::{Input, LinkKind};
use crate::protocol::output::{Level, Output};
use crate::protocol::shared::Broadcast;
use crate::protocol::workspace::{DocumentLog, DocumentUpload};
use crate::relay::admission::{Admission, Arrival};
use crate::relay::anchors::Anchors;
use crate::relay::change_feed::Feed;
use crate::relay::listing_access::PrefixAccess;
use crate::relay::listings::{FieldSelector, Listings};
use crate::relay::loans::Loans;
use crate::relay::mismatches::Mismatches;
use crate::relay::notice::Notices;
use crate::relay::purge::Purges;
use crate::relay::revocations::Revocations;
use crate::relay::state_budget::{ENTRY_BYTES, StateBudget};
use crate::relay::verdicts::Verdicts;
use crate::relay::withdrawals::Withdrawals;
use crate::relay::{access, anti_entropy, ownership, recovery};
use crate::replication::{ack_requests, acks, catch_up, incoming, opens, presence, uplink};
use crate::state::context::Context;
use crate::state::liveness::Liveness;
use crate::workspace::Workspaces;
use crate::workspace::entry::{WorkspaceChange, WorkspaceEntry};
use crate::workspace::index::WorkspaceStatus;
use crate::workspace::subscription::{Interest, Listing};
use crate::workspace::uploads::{self as outgoing, Uploads};

/// A client or relay, with any number of documents and links.
///
/// The I/O layer calls [`Node::handle`] for each input, executes the outputs, and sends [`Input::Tick`] at
/// [`Node::next_deadline`]. The crate documentation has an example.
#[derive(Debug)]
pub struct Node {
    pub(crate) cx: Context,
    reassembly: Reassembly,
    rate_limiter: RateLimiter,
    admission: Admission,
    anchors: Anchors,
    verdicts: Verdicts,
    loans: Loans,
    /// Tracks the memory of each user's connections. Set only on a relay that limits its memory.
    state_budget: Option<Box<StateBudget>>,
    feed: Feed,
    purges: Purges,
    notices: Notices,
    mismatches: Mismatches,
    revocations: Revocations,
    withdrawals: Withdrawals,
    listings: Listings,
    workspaces: Workspaces,
    uploads: Uploads,
    incoming_uploads: BTreeMap<LinkId, uploads::Requests>,
}

/// The state of one link. See [`Node::links`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkInfo {
    /// The link.
    pub link: LinkId,
    /// The kind of peer.
    pub kind: LinkKind,
    /// The peer's ID, once its `Hello` has arrived.
    pub node: Option<NodeId>,
    /// Whether the peer has accepted or refused a document or workspace. This shows that the login succeeded,
    /// which the peer's `Hello` does not.
    pub answered: bool,
    /// The peer's program name and version; empty before its `Hello`.
    pub agent: String,
    /// The authenticated user, if authentication is on.
    pub principal: Option<Arc<str>>,
    /// The persistent ID of a peer relay, once it is known.
    pub relay: Option<RelayId>,
    /// Whether sending of document data is suspended, because the link is congested or the peer asked for a pause.
    pub busy: bool,
}

impl Node {
    /// Creates a node without documents or links.
    ///
    /// # Panics
    /// If the role is `Relay` and the `relay` feature is off.
    pub fn new(config: Config) -> Self {
        assert!(
            RELAY || config.role == Role::Client,
            "Role::Relay requires the `relay` feature"
        );
        Self {
            cx: Context::new(config),
            reassembly: Reassembly::default(),
            rate_limiter: RateLimiter::default(),
            admission: Admission::default(),
            anchors: Anchors::default(),
            verdicts: Verdicts::default(),
            loans: Loans::default(),
            state_budget: None,
            feed: Feed::default(),
            purges: Purges::default(),
            notices: Notices::default(),
            mismatches: Mismatches::default(),
            revocations: Revocations::default(),
            withdrawals: Withdrawals::default(),
            listings: Listings::default(),
            workspaces: Workspaces::default(),
            uploads: Uploads::default(),
            incoming_uploads: BTreeMap::default(),
        }
    }

    /// Processes one input. The I/O layer must execute all outputs, in order, before the next call. Outputs left
    /// in the iterator are lost.
    pub fn handle(&mut self, now: Time, input: Input) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.dispatch_input(input);
        self.finish_call()
    }

    /// On a client, asks the relays to acknowledge the changes that they have sent as soon as those are durable, instead of
    /// with their next batch. It has no effect without write access. Unless the client has made a change since the last
    /// request, it asks at most once per [`Limits::news_pause`](crate::Limits::news_pause).
    pub fn request_ack(
        &mut self,
        now: Time,
        document: &DocumentName,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let Some(key) = self.cx.documents.key(document) {
            ack_requests::request(&mut self.cx, key);
        }
        self.finish_call()
    }

    /// Takes the events produced by the last method call that returned outputs. The next such call discards any
    /// events that were not taken.
    pub fn events(&mut self) -> impl Iterator<Item = Event> + '_ {
        self.cx.events.drain(..)
    }

    /// When the I/O layer must next send [`Input::Tick`].
    pub fn next_deadline(&self) -> Option<Time> {
        self.cx.timers.next()
    }

    /// A document's version, including changes that are not yet durable; `None` if it is not open.
    pub fn version(&self, document: &DocumentName) -> Option<&VersionVector> {
        let document = self.cx.documents.by_name(document)?;
        document.open.then_some(&document.version)
    }

    /// The version that is known to be saved at a durability level. On a relay, [`Level::Local`] equals
    /// [`Level::Relay`].
    pub fn saved(&self, document: &DocumentName, level: Level) -> VersionVector {
        let document = self.cx.documents.by_name(document);
        document.map_or_else(VersionVector::new, |document| {
            document.saved_version(self.cx.config.role(), level)
        })
    }

    /// The entries of `version` that are not known to be saved at a durability level. O(entries of `version`).
    pub fn unsaved(
        &self,
        document: &DocumentName,
        level: Level,
        version: &VersionVector,
    ) -> VersionVector {
        let (document, role) = (self.cx.documents.by_name(document), self.cx.config.role());
        let saved = |replica| document.map_or(0, |it| it.saved(role, level, replica));
        let unsaved = version
            .iter()
            .filter(|&(replica, seq)| saved(replica) < seq);
        unsaved.collect()
    }

    /// Records that the changes of an open document up to `version` have come from a relay, in an earlier session or to another tab.
    /// The sibling tabs that get them from this client then do not take them for its edits.
    pub fn note_relayed(
        &mut self,
        now: Time,
        document: &DocumentName,
        version: &VersionVector,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let Some(key) = self.cx.documents.key(document) {
            acks::note_relayed(&mut self.cx, key, version);
        }
        self.finish_call()
    }

    /// Whether this client or a sibling tab has received a change from a relay, since the document was opened.
    pub fn is_relayed(&self, document: &DocumentName, (replica, seq): (ReplicaId, u64)) -> bool {
        let document = self.cx.documents.by_name(document);
        document.is_some_and(|it| it.relayed.get(replica) >= seq)
    }

    /// Whether a relay refuses the document or its changes, and no other relay accepts them.
    pub fn is_refused(&self, document: &DocumentName) -> bool {
        let document = self.cx.documents.by_name(document);
        let peers = document.into_iter().flat_map(|it| &it.peers);
        let mut up = peers.filter(|&(&link, _)| {
            let link = self.cx.links.get(&link);
            link.is_some_and(|link| link.kind == LinkKind::Up)
        });
        up.clone().any(|(_, peer)| peer.refused.is_some())
            && up.all(|(_, peer)| peer.theirs.is_none())
    }

    /// [`ErrorCode::NOT_REPLICATED`], if every relay that has the document open has reported that its changes
    /// cannot reach [`Level::Replicated`].
    pub fn replication_error(&self, document: &DocumentName) -> Option<ProtocolError> {
        let peers = &self.cx.documents.by_name(document)?.peers;
        let mut up = peers.iter().filter(|&(&link, _)| self.cx.is_uplink(link));
        let is_lone = |link| self.cx.links.get(link).is_some_and(|it| it.is_lone_relay);
        let is_refused =
            up.clone().next().is_some() && up.all(|(link, peer)| peer.single_copy || is_lone(link));
        is_refused.then_some(ProtocolError {
            code: ErrorCode::NOT_REPLICATED,
            value: 0,
            reporter: Reporter::Peer,
        })
    }

    /// The received and total bytes of an incoming large delta, if there is one.
    pub fn receiving(&self, document: &DocumentName) -> Option<(u64, u64)> {
        self.reassembly.progress(document)
    }

    /// The sent and total bytes of an outgoing large delta, if there is one. The count is at most a few
    /// seconds ahead of delivery.
    pub fn sending(&self, document: &DocumentName) -> Option<(u64, u64)> {
        let peers = self.cx.documents.by_name(document)?.peers.values();
        let transfers = peers.filter_map(|peer| peer.transfer.as_ref());
        transfers.map(|transfer| transfer.progress()).max()
    }

    /// The open documents, in name order.
    pub fn documents(&self) -> impl Iterator<Item = &DocumentName> + '_ {
        let all = self.cx.documents.all();
        all.filter(|document| document.open)
            .map(|document| &document.name)
    }

    /// The number of documents that the node tracks.
    pub fn document_count(&self) -> usize {
        self.cx.documents.len()
    }

    /// The connected links, in ID order.
    pub fn links(&self) -> impl Iterator<Item = LinkInfo> + '_ {
        self.cx.links.iter().map(|(&link, session)| LinkInfo {
            link,
            kind: session.kind,
            node: session.remote,
            answered: session.has_listed
                || !session.channels.is_empty()
                || session
                    .documents
                    .iter()
                    .any(|&key| uplink::refuses(&self.cx, link, key)),
            agent: session.agent.clone(),
            principal: session
                .rights
                .as_ref()
                .map(|rights| rights.principal.clone()),
            relay: session.relay,
            busy: session.is_busy(),
        })
    }

    /// The node's settings.
    pub fn config(&self) -> &Config {
        &self.cx.config
    }

    /// Makes this client emit [`Event::LoginAccepted`] for the next connection that a relay admits. Otherwise only an answer
    /// about a document or a workspace shows that.
    pub fn confirm_next_login(&mut self) {
        self.cx.confirms_login = true;
    }

    /// Tells a relay that has answered `CLOCK_AHEAD` the time on this device's system clock. If that time is not too far ahead,
    /// the relay requests the refused changes again and accepts them.
    pub fn state_time(
        &mut self,
        now: Time,
        link: LinkId,
        system_time: Time,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if self.cx.is_uplink(link) {
            let statement = (ErrorCode::ClockAhead, None, system_time.as_millis());
            self.cx.outputs.send_error(link, None, statement);
        }
        self.finish_call()
    }

    /// Moves the next attempt of an upload that a quota or a size limit has refused. A change to the document brings it forward.
    pub fn retry_upload_at(&mut self, document: &DocumentName, at: Time) {
        if let Some(key) = self.cx.documents.key(document) {
            uplink::move_retry(&mut self.cx, key, at);
        }
    }

    /// Makes this relay ask its I/O layer about every `Open` message for which the client's token grants less than
    /// write access. The `Open` message waits, without delaying other documents, until the I/O layer answers the
    /// [`Event::AccessRequest`] with [`Node::set_access`].
    pub fn defer_opens(&mut self) {
        self.cx.defers_opens = true;
    }

    /// Sets the access that a client has to a document in addition to its token's grants. This resumes or refuses
    /// a waiting `Open` message, and upgrades, downgrades or closes an open document. It does nothing unless
    /// [`Node::has_open`].
    pub fn set_access(
        &mut self,
        now: Time,
        link: LinkId,
        document: &DocumentName,
        right: Option<Right>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if access::has_open(&self.cx, link, document) {
            self.decide(link, document, right);
        }
        self.finish_call()
    }

    /// Reports that the I/O layer cannot check a client's access right now. The node suspends the client's subscription
    /// to the document until the next [`Node::set_access`], and sends the client [`ErrorCode::ACCESS_UNAVAILABLE`].
    pub fn access_unavailable(
        &mut self,
        now: Time,
        link: LinkId,
        document: &DocumentName,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let key = self.cx.documents.key(document);
        self.suspend(link, document);
        if let Some(access) = self.cx.link_access(link) {
            access.forget(document);
            if let Some(channel) = access.parked_channel(document) {
                let code = ErrorCode::ACCESS_UNAVAILABLE;
                self.cx.outputs.problem(Some(document), Some(link), code, 0);
                self.cx
                    .outputs
                    .send_error(link, key, (code, Some(channel), 0));
            }
        }
        self.finish_call()
    }

    /// Closes a link with `UNAUTHENTICATED` and tells the peer why. This may also answer
    /// [`Output::Login`], in place of [`Input::Denied`].
    pub fn deny(
        &mut self,
        now: Time,
        link: LinkId,
        reason: Denial,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.denied(link, reason);
        self.finish_call()
    }

    /// Tells a relay at start-up that its copy of a document is corrupt. Until a peer or client uploads
    /// the document again, clients without a copy get an error instead of an empty document.
    pub fn set_lost(&mut self, document: &DocumentName) {
        let key = self
            .cx
            .documents
            .key(document)
            .unwrap_or_else(|| self.cx.documents.add(document.clone()));
        if let Some(document) = self.cx.documents.get_mut(key) {
            document.lost = true;
        }
    }

    /// Tells a relay that its store was found at `detected` to be a restored copy, which may lack acknowledged
    /// changes. Until [`RECOVERY_PERIOD`](crate::RECOVERY_PERIOD) after that time, writers may upload each other's
    /// changes. Repeat the call after a restart, and give all relays on a shared store the same time.
    pub fn store_rolled_back(
        &mut self,
        now: Time,
        detected: Time,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if self.cx.rollback < Some(detected) {
            self.cx.rollback = Some(detected);
            for key in self.cx.documents.open().collect::<Vec<DocumentKey>>() {
                recovery::store_notes(&mut self.cx, key);
                ownership::request_withheld(&mut self.cx, key);
            }
        }
        self.finish_call()
    }

    /// Corrects a document's stored size, at start-up and after compaction.
    pub fn set_size(&mut self, document: &DocumentName, bytes: u64) {
        if let Some(key) = self.cx.documents.key(document) {
            self.admission.resize(&mut self.cx, key, |_| bytes);
        }
    }

    /// Answers [`Event::Measure`]: merging the delta would grow the compacted document by `growth` bytes. If the I/O
    /// layer cannot compute the growth, it passes the delta's length.
    pub fn measured(
        &mut self,
        now: Time,
        document: &DocumentName,
        growth: u64,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let (bytes, decoded_bytes) = (growth, 0);
        let growth = Growth {
            bytes,
            decoded_bytes,
        };
        self.release_held(document, Some(Arrival::Measured(growth)));
        self.finish_call()
    }

    /// Sends `payload` to every relay that is linked, directly or not, now or within ten minutes.
    /// Each reports it once as [`Event::Notice`]. `id` must be a fresh random number.
    ///
    /// A payload above [`NOTICE_BYTES_MAX`] yields an [`Output::Problem`] instead.
    pub fn publish(
        &mut self,
        now: Time,
        id: u64,
        payload: &[u8],
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if payload.len() > NOTICE_BYTES_MAX {
            self.cx.outputs.problem(
                None,
                None,
                ErrorCode::FrameTooLarge,
                NOTICE_BYTES_MAX as u64,
            );
        } else if self.cx.is_shared() {
            let payload = payload.into();
            self.cx.broadcast(|| Broadcast::Notice { payload });
        } else {
            self.notices
                .flood(&mut self.cx, None, id, Duration::MAX, payload.into());
        }
        self.finish_call()
    }

    /// Adds entries to the list of revocations, which reaches every relay that is linked now or later, directly or
    /// not. Each reports the entries that it lacked as [`Event::Revocations`]. Pass the stored entries at start-up.
    ///
    /// A subject above 2 KiB yields an [`Output::Problem`] instead. A relay on a shared store has no links to other
    /// relays, and ignores the call.
    pub fn add_revocations(
        &mut self,
        now: Time,
        entries: Vec<RevocationEntry>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if RELAY && !self.cx.is_shared() {
            self.revocations.merge(&mut self.cx, None, entries);
        }
        self.finish_call()
    }

    /// The highest access that a connected relay has stated for a document. `None` if there is no
    /// access or no connection.
    pub fn access(&self, document: &DocumentName) -> Option<Right> {
        uplink::relay_peers(&self.cx, document)
            .filter_map(|it| it.subscription.as_ref()?.right)
            .max()
    }

    /// Whether every connected relay denies reading an open document.
    pub fn is_denied(&self, document: &DocumentName) -> bool {
        uplink::is_denied(&self.cx, document)
    }

    /// The bytes received and the estimated total, while the initial download from a relay runs.
    pub fn download_progress(&self, document: &DocumentName) -> Option<(u64, u64)> {
        let loading = uplink::relay_peers(&self.cx, document).filter(|it| it.target.is_some());
        let downloads = loading.filter_map(|it| Some(&it.subscription.as_ref()?.download));
        downloads
            .filter(|it| it.total > 0)
            .map(|it| (it.received, it.total))
            .max()
    }

    /// Whether a client has a document open, or has asked for it and is waiting or was refused.
    pub fn has_open(&self, link: LinkId, document: &DocumentName) -> bool {
        access::has_open(&self.cx, link, document)
    }

    /// The documents for which [`Node::has_open`] is true.
    pub fn open_documents(&self, link: LinkId) -> Vec<DocumentName> {
        access::open_documents(&self.cx, link)
    }

    /// Limits what clients may store on this relay. Without this call there is no limit. The I/O layer must report
    /// stored sizes with [`Node::set_size`] and answer [`Event::Measure`]. O(documents).
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.admission.set_capacity(&self.cx, capacity);
    }

    /// The limits given to [`Node::set_capacity`].
    pub fn capacity(&self) -> Option<&Capacity> {
        self.admission.capacity()
    }

    /// A document's stored size on a relay: the last [`Node::set_size`] plus the deltas stored since.
    pub fn size(&self, document: &DocumentName) -> u64 {
        self.cx.size(document)
    }

    /// Checks that a write by the relay itself fits the storage limits. Call it before [`Input::Local`]. `growth` is
    /// the delta's length, or the number of bytes by which the delta grows the compacted document.
    ///
    /// # Errors
    /// The limit that the write would exceed.
    pub fn admit(
        &mut self,
        document: &DocumentName,
        delta: &Delta,
        growth: u64,
    ) -> Result<(), ProtocolError> {
        let (bytes, decoded_bytes) = (growth, 0);
        let growth = Growth {
            bytes,
            decoded_bytes,
        };
        self.admission.admit(&mut self.cx, document, delta, growth)
    }

    /// Returns the documents to compact before retrying a write that would grow `document` by `growth` bytes. These are
    /// the documents that count towards a limit that the write would exceed. A document is returned again only after it
    /// has changed.
    pub fn take_compactable(&mut self, document: &DocumentName, growth: u64) -> Vec<DocumentName> {
        self.admission
            .take_compactable(&mut self.cx, document, growth)
    }

    /// The numbers of documents that have reached 75 % of the replica limit and of the size limit. O(documents).
    pub fn documents_near_limits(&self) -> (usize, usize) {
        self.admission.documents_near_limits(&self.cx)
    }

    /// The document's purge record, if it was ever purged. O(name length + log(number of purge records)).
    pub fn purge_record(&self, document: &DocumentName) -> Option<&PurgeRecord> {
        self.purges.purge_record(document)
    }

    /// Whether a document is refused because it was purged.
    pub fn is_purged(&self, document: &DocumentName) -> bool {
        let known = self.cx.documents.by_name(document);
        let cursor = known.and_then(|it| it.tracking()?.cursor);
        cursor.is_some_and(|it| it.is_purged()) || self.purges.is_purged(document)
    }

    /// How far this client can rely on its connections at the time `now`. If the node has not been called for longer than its
    /// heartbeat allows, its next call checks them.
    pub fn liveness(&self, now: Time) -> Liveness {
        self.cx.liveness(now)
    }

    /// Makes this client check its connections, because it may have slept too briefly for its clock to show that.
    pub fn check_links(&mut self, now: Time) -> impl Iterator<Item = Output> + '_ {
        self.cx.events.clear();
        self.cx.advance_clock(now, true);
        self.finish_call()
    }

    /// Asks each connected relay for an answer, which follows the changes and the workspace news that it has by then. `number` must
    /// exceed that of the previous probe. [`Event::Liveness`] reports the answers.
    pub fn probe(&mut self, now: Time, number: u64) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.cx.probe(number);
        self.finish_call()
    }

    /// Whether each relay that was asked by a [probe](Self::probe) has answered or disconnected.
    pub fn is_probe_answered(&self, number: u64) -> bool {
        self.cx.is_probe_answered(number)
    }

    /// As [`Self::is_probe_answered`], but the answer of one relay with which the document is synced suffices.
    pub fn is_probe_answered_for(&self, document: &DocumentName, number: u64) -> bool {
        let document = self.cx.documents.by_name(document);
        let mut peers = document.into_iter().flat_map(|it| &it.peers);
        self.is_probe_answered(number)
            || peers.any(|(&link, peer)| peer.synced && self.cx.has_answered_probe(link, number))
    }

    /// Whether this client holds everything that a connected relay had when it opened the document. After a pause, it may
    /// lack later changes; see [`Node::liveness`].
    pub fn is_synced(&self, document: &DocumentName) -> bool {
        uplink::is_synced(&self.cx, document)
    }

    /// Whether this client or a sibling tab has a document open.
    pub fn is_in_use(&self, document: &DocumentName) -> bool {
        self.cx.documents.by_name(document).is_some()
    }

    /// Whether one of the connected relays has neither delivered nor refused an open document. That relay may have
    /// newer changes than the relays that have answered.
    pub fn awaits_download(&self, document: &DocumentName) -> bool {
        uplink::awaits_download(&self.cx, document)
    }

    /// Sets the total size of a document's attachments on a relay. It counts towards quotas, but not
    /// towards the document size limit. The document need not exist. Call [`Node::set_capacity`] first.
    pub fn set_attachment_bytes(&mut self, document: &DocumentName, bytes: u64) {
        self.admission
            .set_attachment_bytes(&self.cx, document, bytes);
    }

    /// Checks whether a document's attachments may grow by `growth` bytes.
    ///
    /// # Errors
    /// `PURGED`, or the quota that would be exceeded.
    pub fn admit_attachment(
        &self,
        document: &DocumentName,
        growth: u64,
    ) -> Result<(), ProtocolError> {
        let refusal = if self.is_purged(document) {
            Some((ErrorCode::Purged, 0))
        } else {
            self.admission.exceeded_quota(&self.cx, document, growth)
        };
        refusal.map_or(Ok(()), |(code, value)| {
            Err(ProtocolError {
                code,
                value,
                reporter: Reporter::Here,
            })
        })
    }

    /// Makes a client follow the documents whose names start with `prefix`. `stored` is the listing that the I/O
    /// layer has persisted. If the workspace is already open, only `interest` and the entries of purged documents are applied.
    ///
    /// The I/O layer must then handle [`Event::Workspace`], [`Event::Fetched`] and [`Event::Refresh`].
    pub fn open_workspace(
        &mut self,
        now: Time,
        prefix: &str,
        interest: Interest,
        stored: Listing,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        (self.workspaces).open(&mut self.cx, prefix, interest, stored);
        self.finish_call()
    }

    /// Sets for some documents of a workspace whether they are *kept*, which [`Interest::downloads_kept`] downloads.
    pub fn keep_workspace_documents(
        &mut self,
        now: Time,
        prefix: &str,
        choices: &[(DocumentName, bool)],
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let Some(workspace) = self.workspaces.get_mut(prefix) {
            workspace.set_kept(choices);
        }
        self.finish_call()
    }

    /// Whether a document is [kept](Self::keep_workspace_documents).
    pub fn workspace_keeps(&self, prefix: &str, document: &DocumentName) -> bool {
        (self.workspaces.get(prefix)).is_some_and(|it| it.index.is_kept(document))
    }

    /// The [selection](Listing::selection) that a workspace's fields follow.
    pub fn workspace_selection(&self, prefix: &str) -> Option<&Arc<str>> {
        self.workspaces.get(prefix)?.selection.as_ref()
    }

    /// Sets whether an open workspace also fetches small documents whose local copy is behind the relay's, instead of asking the
    /// I/O layer to open each. They arrive in [`Event::Fetched`] or [`Event::Pushed`], and must be merged into their copies.
    pub fn fetch_workspace_updates(
        &mut self,
        now: Time,
        prefix: &str,
        fetches: bool,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let Some(workspace) = self.workspaces.get_mut(prefix) {
            workspace.set_fetches_updates(fetches);
        }
        self.finish_call()
    }

    /// Takes back jobs of [`Event::Refresh`] that the I/O layer has not started, and plans their downloads again.
    pub fn requeue_workspace_jobs(
        &mut self,
        now: Time,
        documents: &[DocumentName],
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        for name in documents {
            self.workspaces.requeue_job(&self.cx, name);
        }
        self.finish_call()
    }

    /// Stops following a prefix, and drops its index and any changes that were not taken.
    pub fn close_workspace(
        &mut self,
        now: Time,
        prefix: &str,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.workspaces.close(&mut self.cx, prefix);
        self.finish_call()
    }

    /// Requests refused listings again after [`Input::Token`], or every listing if `all` is set. Each is unknown until the relay answers.
    pub fn relist_workspaces(&mut self, now: Time, all: bool) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.workspaces.relist(all);
        self.finish_call()
    }

    /// Forgets which documents of a workspace are read-only or forbidden, because the token has other grants now. Call it only while no
    /// relay is connected. The next listing states the rights again.
    pub fn forget_workspace_rights(
        &mut self,
        now: Time,
        prefix: &str,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let Some(workspace) = self.workspaces.get_mut(prefix) {
            workspace.forget_rights();
        }
        self.finish_call()
    }

    /// Reports which version of a closed workspace document is durably stored on this device. The empty version
    /// means that the copy was removed. The node tracks open documents itself.
    pub fn workspace_stored(
        &mut self,
        now: Time,
        document: &DocumentName,
        version: &VersionVector,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.workspaces.set_stored(&self.cx, document, version);
        self.finish_call()
    }

    /// As [`Self::workspace_stored`], after a local edit that the I/O layer uploads itself. It starts no download.
    pub fn workspace_edited(
        &mut self,
        now: Time,
        document: &DocumentName,
        version: &VersionVector,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.workspaces.set_edited(&self.cx, document, version);
        self.finish_call()
    }

    /// Whether a relay is connected, which [`Self::upload`] needs.
    pub fn can_upload(&self) -> bool {
        outgoing::link(&self.cx).is_some()
    }

    /// Sends durable changes of closed documents to one relay, in one message. [`Event::Uploaded`] reports the result.
    /// The message must fit [`Limits::message_bytes`](crate::Limits::message_bytes), and may have 512 documents.
    pub fn upload(
        &mut self,
        now: Time,
        ticket: u64,
        documents: Vec<DocumentUpload>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.uploads.add(ticket, documents);
        self.finish_call()
    }

    /// Reports that the I/O layer has finished the job of storing or syncing one document of [`Event::Fetched`] or
    /// [`Event::Refresh`]. A failed job is retried after a delay that doubles from 5 seconds to 5 minutes.
    pub fn workspace_job_done(
        &mut self,
        now: Time,
        document: &DocumentName,
        ok: bool,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.workspaces.job_done(&self.cx, document, ok);
        self.finish_call()
    }

    /// The counts and progress of a workspace; `None` if it is not open.
    pub fn workspace_status(&self, prefix: &str) -> Option<WorkspaceStatus> {
        Some(self.workspaces.get(prefix)?.status(&self.cx))
    }

    /// Opaque bytes to persist with a workspace's entries, which let a relay send only the entries that have changed since. A
    /// cursor that is missing, or does not belong to those entries, costs only traffic.
    pub fn workspace_cursor(&self, prefix: &str) -> &[u8] {
        self.workspaces.get(prefix).map_or(&[], |it| &it.cursor)
    }

    /// The entries of a workspace in name order, including deleted documents.
    pub fn workspace_entries(&self, prefix: &str) -> impl Iterator<Item = &WorkspaceEntry> {
        self.workspaces
            .get(prefix)
            .into_iter()
            .flat_map(|it| it.index.entries())
    }

    /// The entry for one document in the workspace (the followed set of documents) with this prefix.
    pub fn workspace_entry(
        &self,
        prefix: &str,
        document: &DocumentName,
    ) -> Option<&WorkspaceEntry> {
        self.workspaces.get(prefix)?.index.get(document)
    }

    /// Whether [`Self::take_workspace_changes`] has any.
    pub fn has_workspace_changes(&self, prefix: &str) -> bool {
        (self.workspaces.get(prefix)).is_some_and(|it| it.index.has_changes())
    }

    /// Takes the entries that have changed since the last call, one per name. The I/O layer persists them at its
    /// own pace; a lost update only causes extra traffic.
    pub fn take_workspace_changes(&mut self, prefix: &str) -> Vec<WorkspaceChange> {
        self.workspaces
            .get_mut(prefix)
            .map_or_else(Vec::new, |it| it.index.take_changes())
    }

    /// The prefixes that a client has subscribed to on this relay, including refused ones.
    pub fn subscribed_prefixes(&self, link: LinkId) -> impl Iterator<Item = &str> {
        self.listings.prefixes(link)
    }

    /// Answers [`Event::WorkspaceAccessRequest`], or revises the answer: the client has `right` to every
    /// document under the prefix, in addition to its token's grants.
    pub fn set_workspace_access(
        &mut self,
        now: Time,
        link: LinkId,
        prefix: &str,
        right: Option<Right>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.set_workspace_shares(now, link, prefix, right, None)
    }

    /// As [`Node::set_workspace_access`], and the client may also list and download the documents in `shares`. Opening one
    /// still needs [`Node::set_access`]. With empty shares, a client without any right gets an empty listing instead of a refusal.
    pub fn set_workspace_shares(
        &mut self,
        now: Time,
        link: LinkId,
        prefix: &str,
        right: Option<Right>,
        shares: Option<Shares>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let access = PrefixAccess::Decided(right, shares);
        self.listings.set_access(&mut self.cx, link, prefix, access);
        self.finish_call()
    }

    /// Reports that the I/O layer cannot check a client's access to a workspace right now. The node suspends the
    /// subscription until the next [`Node::set_workspace_access`], unless the client's token covers the whole prefix.
    pub fn workspace_access_unavailable(
        &mut self,
        now: Time,
        link: LinkId,
        prefix: &str,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.listings
            .set_access(&mut self.cx, link, prefix, PrefixAccess::Unavailable);
        self.finish_call()
    }

    /// Answers [`Event::Read`] with durable documents, in the requested order. A document that is left out,
    /// or has more than [`FETCH_DELTAS_MAX`](crate::FETCH_DELTAS_MAX) deltas, is opened by the client instead.
    pub fn documents_read(
        &mut self,
        now: Time,
        link: LinkId,
        documents: Vec<DocumentLog>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.listings.send_documents(&mut self.cx, link, documents);
        self.listings.resume(&mut self.cx, &self.purges, link);
        self.finish_call()
    }

    /// Sets which fields a relay lists for clients that ask for rows. The I/O layer must then answer [`Event::ReadFields`].
    pub fn set_field_selector(
        &mut self,
        now: Time,
        selector: Option<Arc<dyn FieldSelector>>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.listings.set_selector(&mut self.cx, selector);
        self.finish_call()
    }

    /// Sets the highest number that a relay's I/O layer has given to a change, and the secret key for the cursors of listings. A cursor
    /// is valid wherever the key is the same. The I/O layer must then answer [`Event::FindChanged`].
    pub fn set_change_head(&mut self, key: [u64; 2], head: u64) {
        self.cx.change_head = Some((key, head));
    }

    /// Answers [`Event::FindChanged`] with the documents whose digest has a higher number than the cursor, or none yet. A wrong answer
    /// costs only traffic.
    pub fn changed_found(
        &mut self,
        now: Time,
        link: LinkId,
        ticket: u64,
        documents: Vec<DocumentName>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.listings.queue_changed(link, ticket, documents);
        self.listings.resume(&mut self.cx, &self.purges, link);
        self.finish_call()
    }

    /// Answers [`Event::ReadFields`] with each document's fields as a JSON object, in the requested order.
    pub fn fields_read(
        &mut self,
        now: Time,
        link: LinkId,
        ticket: u64,
        fields: &[Option<Arc<str>>],
    ) -> impl Iterator<Item = Output> + use<'_> {
        self.cx.start_call(now);
        (self.listings).send_rows(&mut self.cx, (link, ticket), fields);
        self.listings.resume(&mut self.cx, &self.purges, link);
        self.finish_call()
    }

    /// Finishes a call into the node: applies its effects to the workspaces, and returns its outputs.
    fn finish_call(&mut self) -> impl Iterator<Item = Output> + '_ {
        if RELAY {
            self.queue_changed_entries();
            self.advance_uploads();
            self.queue_changed_entries();
            self.settle_budgets();
        }
        self.workspaces.advance(&mut self.cx);
        self.uploads.advance(&mut self.cx);
        self.cx.outputs.drain()
    }

    fn queue_changed_entries(&mut self) {
        for (name, before) in self.feed.take_changed() {
            self.listings.document_changed(&mut self.cx, &name, before);
        }
    }

    fn dispatch_input(&mut self, input: Input) {
        match input {
            Input::Open {
                document,
                version,
                own,
            } => {
                // The copy may be older than the one that the indexes know, and then needs a download.
                let was_open = (self.cx.documents.by_name(&document)).is_some_and(|it| it.open);
                if !was_open && !version.is_empty() {
                    self.workspaces.set_stored(&self.cx, &document, &version);
                }
                self.open(&document, &version, own);
                self.workspaces.document_saved(&self.cx, &document);
            }
            Input::Shut { document } => {
                self.shut(&document);
                self.workspaces.document_closed(&mut self.cx, &document);
            }
            Input::Mark { mark } => self.purges.restore(&mut self.cx, mark),
            Input::Purge { document, lift } => self.request_purge(&document, lift),
            Input::Purged { ids } => self.purged(&ids),
            Input::Connected { link, kind } => self.connected(link, kind),
            Input::Address { link, address } => self.set_address(link, address),
            Input::Admitted { link, rights } => self.admitted(link, rights),
            Input::Denied { link } => self.denied(link, Denial::Unspecified),
            Input::Token { token } => self.renew_token(&token),
            Input::Bound {
                document,
                replica,
                principal,
            } => ownership::bind(&mut self.cx, &document, replica, principal),
            Input::Disconnected { link } => self.disconnected(link),
            Input::Received { link, bytes } => self.received(link, &bytes),
            Input::ReceivedText { link } => self.fail_text(link),
            Input::Local { document, delta } => self.local(&document, delta),
            Input::Flushed { document, version } => {
                self.flushed(&document, &version);
                self.workspaces.document_saved(&self.cx, &document);
            }
            Input::StoreFailed { document, code } => self.store_failed(&document, code),
            Input::Lost { document } => self.lost(&document),
            Input::Loaded {
                link,
                document,
                deltas,
            } => self.loaded(link, &document, deltas),
            Input::Refused {
                document,
                link,
                code,
                version,
                anchors,
            } => {
                self.refused(&document, link, code, version, anchors);
            }
            Input::Presence { document, state } => {
                presence::announce(&mut self.cx, &document, state);
            }
            Input::Congested { link } => self.congested(link),
            Input::Drained { link } => self.drained(link),
            Input::Crowded { link, channel } => self.crowded(link, channel),
            Input::Cleared { link, channel } => self.cleared(link, channel),
            Input::Tick => self.tick(),
        }
    }

    fn loaded(&mut self, link: LinkId, name: &DocumentName, deltas: Vec<Arc<[u8]>>) {
        if let Some(budget) = self.cx.download_budget() {
            budget.finish_load(link);
        }
        if self.cx.is_shared() {
            self.read_before_sending(link, name, deltas);
        } else {
            catch_up::loaded(&mut self.cx, link, name, &deltas);
            anti_entropy::send_feed(&mut self.cx, &self.feed, link);
        }
        // Charge the user's memory budget for the peer's version vector, which has grown by at most the document's
        // number of entries.
        let document = self.cx.documents.by_name(name).filter(|_| RELAY);
        let entries = document.map_or(0, |it| it.version.len());
        self.add_state(link, ENTRY_BYTES * entries as u64);
    }

    fn tick(&mut self) {
        while let Some(alarm) = self.cx.timers.pop_due(self.cx.now) {
            match alarm {
                Alarm::Listing(link) => self.listings.resume(&mut self.cx, &self.purges, link),
                Alarm::Poll if RELAY => self.poll_store(),
                // Nothing to do here: `finish_call` starts the download retries that are due.
                Alarm::Downloads | Alarm::Poll => {}
                Alarm::Link(link) => self.link_alarm(link),
                Alarm::Document(key) => self.document_alarm(key),
                Alarm::Reassembly => incoming::assembly_alarm(&mut self.cx, &mut self.reassembly),
            }
        }
    }

    /// Runs a document's due timers.
    fn document_alarm(&mut self, key: DocumentKey) {
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        // Only a relay suspends a document after a storage failure.
        let due = document.failed_until.take_if(|until| self.cx.now >= *until);
        if document.synced_due.take().is_some() {
            uplink::check_synced(&mut self.cx, key);
        }
        if self.cx.config.role() == Role::Client {
            uplink::retry_due(&mut self.cx, key);
        }
        if RELAY && due.is_some() {
            catch_up::report_rollback(&mut self.cx, key);
            // Also open the document on the other relays, which may have the changes that this relay failed to store.
            opens::open_to_mesh(&mut self.cx, key);
        }
        presence::renew_presences(&mut self.cx, key);
        acks::send_batch(&mut self.cx, key);
        self.cx.arm_document(key);
        self.close_if_abandoned(key);
    }
}
