//! Notifications that accompany a node's outputs.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Dot, VersionVector};

use crate::base::error::{ErrorCode, Reason};
use crate::base::ids::{DocumentName, LinkId};
use crate::base::protocol_version::VersionMismatch;
use crate::base::revocation::RevocationEntry;
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::protocol::shared::Broadcast;

/// A notification from [`Node::events`](crate::Node::events).
///
/// A relay's I/O layer must answer [`Event::Read`] to serve workspace downloads. Other events need an answer only
/// after [`Node::defer_opens`](crate::Node::defer_opens), [`Node::set_capacity`](crate::Node::set_capacity),
/// [`Node::share_store`](crate::Node::share_store) or [`Node::open_workspace`](crate::Node::open_workspace).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A relay stated or changed this client's access to a document.
    Access {
        /// The document.
        document: DocumentName,
        /// The link to the relay.
        link: LinkId,
        /// The access level; `None` means no access.
        right: Option<Right>,
    },
    /// The initial download of a document from a relay advanced.
    Progress {
        /// The document.
        document: DocumentName,
        /// Bytes received so far.
        received: u64,
        /// The estimated total in bytes. The last event has `total == received`.
        total: u64,
    },
    /// A document has reached 75 % of a limit.
    NearLimit {
        /// The document.
        document: DocumentName,
        /// The error that exceeding the limit would cause.
        code: ErrorCode,
        /// The amount in use, in the limit's unit.
        used: u64,
        /// The limit.
        limit: u64,
    },
    /// The result of [`Node::replication_error`](crate::Node::replication_error) may have changed.
    Replication {
        /// The document.
        document: DocumentName,
    },
    /// The relay asked for a pause. If the link closes, do not reconnect sooner: see
    /// [`Backoff::at_least`](crate::Backoff::at_least).
    RetryAfter {
        /// The link to the relay.
        link: LinkId,
        /// How long to wait; at most a minute.
        wait: Duration,
    },
    /// A relay has stated the epoch of its store. Emitted once per link, after [`Node::watch_relays`](crate::Node::watch_relays).
    RelayEpoch {
        /// The link to the relay.
        link: LinkId,
        /// An opaque number for the store's [epoch](crate::Node::set_store_epoch) and its current [run](crate::Node::set_store_runs).
        epoch: u64,
        /// Earlier values of `epoch`, under which the store has lost nothing.
        earlier: Vec<u64>,
    },
    /// A relay has stated its version of an open document. Emitted after [`Node::watch_relays`](crate::Node::watch_relays).
    RelayVersion {
        /// The document.
        document: DocumentName,
        /// The version in the relay's `Open` message.
        version: VersionVector,
    },
    /// A client's `Open` message waits for [`Node::set_access`](crate::Node::set_access). Relays only.
    AccessRequest {
        /// The link to the client.
        link: LinkId,
        /// The document.
        document: DocumentName,
    },
    /// Another relay called [`Node::publish`](crate::Node::publish). Relays only.
    Notice {
        /// The published bytes.
        payload: Arc<[u8]>,
    },
    /// A linked relay sent revocations that this relay lacked. Store and enforce them. Relays only.
    Revocations {
        /// The revocations that this relay lacked, or had with a lower `value`.
        entries: Vec<RevocationEntry>,
    },
    /// A delta may exceed a size limit, depending on how much content it deletes and how much of it is already stored.
    /// Compute how much it would grow the document, and answer with [`Node::measured`](crate::Node::measured). Relays
    /// only.
    Measure {
        /// The document.
        document: DocumentName,
        /// The delta, which has not been stored.
        delta: Arc<[u8]>,
    },
    /// A delta may refer to tombstones that the document's log lacks. Merge it into a copy of the document, and answer with
    /// [`Node::anchors_checked`](crate::Node::anchors_checked). Only after [`Node::check_anchors`](crate::Node::check_anchors).
    CheckAnchors {
        /// The document.
        document: DocumentName,
        /// The delta, which has not been stored.
        delta: Arc<[u8]>,
    },
    /// A relay has lent a replica ID to this client, which may write under it once the document has exactly the changes up to `last`.
    /// Pass it to [`Node::return_replica_id`](crate::Node::return_replica_id) when it is no longer needed.
    Lent {
        /// The document.
        document: DocumentName,
        /// The last change under the ID.
        last: Dot,
    },
    /// The status or the entries of a workspace may have changed.
    Workspace {
        /// The workspace's prefix.
        prefix: Arc<str>,
    },
    /// Whole documents arrived for a workspace. Store their deltas, then call
    /// [`Node::workspace_stored`](crate::Node::workspace_stored) and
    /// [`Node::workspace_job_done`](crate::Node::workspace_job_done) for each. Treat a document that is
    /// stored or open by now as an [`Event::Refresh`].
    Fetched {
        /// About 64 KiB of documents.
        documents: Vec<FetchedDocument>,
    },
    /// A relay has pushed changes of closed copies, after [`Node::fetch_workspace_updates`](crate::Node::fetch_workspace_updates).
    /// Store or open each document, and report it as for [`Event::Fetched`].
    Pushed {
        /// The documents.
        documents: Vec<DocumentUpdate>,
    },
    /// A call of [`Node::upload`](crate::Node::upload) has ended.
    Uploaded {
        /// The argument of that call.
        ticket: u64,
        /// The documents whose changes are durable on a relay, each with the digest of that relay's version. The others must be opened.
        documents: Vec<(DocumentName, u64)>,
    },
    /// A workspace needs a document synced. Open it, wait until it is synced and flushed, close it, and call
    /// [`Node::workspace_job_done`](crate::Node::workspace_job_done).
    Refresh {
        /// The document.
        document: DocumentName,
    },
    /// A subscription waits for [`Node::set_workspace_access`](crate::Node::set_workspace_access). Relays only.
    WorkspaceAccessRequest {
        /// The link to the client.
        link: LinkId,
        /// The subscribed prefix.
        prefix: Arc<str>,
    },
    /// A client fetches whole documents. Answer with [`Node::documents_read`](crate::Node::documents_read). Relays only.
    Read {
        /// The link to the client.
        link: LinkId,
        /// The documents; possibly none.
        documents: Vec<DocumentName>,
    },
    /// A client's listing needs the fields of some documents. Answer with [`Node::fields_read`](crate::Node::fields_read). Only a relay
    /// with a [selector](crate::Node::set_field_selector) asks.
    ReadFields {
        /// The link to the client.
        link: LinkId,
        /// Identifies the request.
        ticket: u64,
        /// The documents, each with the digest of the oldest version whose fields will do.
        documents: Vec<(DocumentName, u64)>,
    },
    /// A client catches up on a listing from a cursor. Answer with [`Node::changed_found`](crate::Node::changed_found). Only a relay with
    /// [change numbers](crate::Node::set_change_head) asks.
    FindChanged {
        /// The link to the client.
        link: LinkId,
        /// Identifies the request.
        ticket: u64,
        /// The cursor's change number.
        after: u64,
        /// The documents of the listing, each with its digest.
        documents: Vec<(DocumentName, u64)>,
    },
    /// A message that the I/O layer must pass to the other relays that share this relay's store.
    Broadcast(Broadcast),
    /// Deltas that this relay accepted are durable in the shared store.
    Committed {
        /// The document.
        document: DocumentName,
        /// The version entries that the deltas raise.
        version: VersionVector,
        /// When each delta was accepted.
        accepted: Vec<Time>,
    },
    /// A change from [`Node::commit`](crate::Node::commit) was not stored.
    Rejected {
        /// The document.
        document: DocumentName,
        /// The version entries that the change would have raised.
        version: VersionVector,
        /// Why the change was not stored: `GAP` if the document has advanced, `PURGED` if it was purged,
        /// `LIMIT_REPLICAS` if it has too many replica IDs, or `TIMEOUT` if the store has lost changes that this one
        /// depends on.
        code: ErrorCode,
    },
    /// This relay has refused a peer's protocol version. Refused peers keep redialling, so equal mismatches are reported once an hour.
    VersionRefused {
        /// The link, which is closed.
        link: LinkId,
        /// Which side is outdated.
        mismatch: VersionMismatch,
    },
    /// Answers [`Node::confirm_next_login`](crate::Node::confirm_next_login).
    LoginAccepted {
        /// The link to the relay.
        link: LinkId,
    },
    /// Answers [`Node::refresh`](crate::Node::refresh).
    Refreshed {
        /// The ticket that was passed to `Node::refresh`.
        ticket: u64,
    },
    /// The shared store has lost committed records, as after a failover to a lagging standby. The node asks
    /// its clients for the changes.
    RecordsLost {
        /// The document.
        document: DocumentName,
    },
    /// [`Node::liveness`](crate::Node::liveness) may have changed. The end of a connection can change it too.
    Liveness,
    /// The client core is about to send changes late that may refer to attachments, which the relay may have freed meanwhile.
    /// The shell must queue the stored files with these hashes again. A node does not emit this event itself.
    LateReferences {
        /// The document.
        document: DocumentName,
        /// SHA-256 hashes in hexadecimal. Some may be other data.
        hashes: Vec<Arc<str>>,
    },
    /// A relay's rules have refused an upload. An [`ErrorCode::RULE_REFUSED`] follows.
    Refusal {
        /// The document.
        document: DocumentName,
        /// The version entries that the refused delta would have raised.
        to: VersionVector,
        /// The rule's objection.
        reason: Reason,
    },
    /// All relays have answered [`Node::withdraw`](crate::Node::withdraw).
    Withdrawn {
        /// The document.
        document: DocumentName,
        /// The changes that at least one of them has.
        version: VersionVector,
    },
    /// A part of the download that [`Node::download_again`](crate::Node::download_again) has started.
    Downloaded {
        /// The document.
        document: DocumentName,
        /// The next delta. The first starts at the empty version.
        delta: Arc<[u8]>,
    },
    /// A relay keeps a state of an encrypted document that has crossed an erasure or a discard. A writer should
    /// [reseal](crate::deletion::reseal) the document.
    ErasureCrossed {
        /// The document.
        document: DocumentName,
        /// The version of the two states. A reseal beyond it has already replaced them.
        version: VersionVector,
    },
}

/// A downloaded document, as delivered by [`Event::Fetched`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedDocument {
    /// The document's name.
    pub name: DocumentName,
    /// The version that results from merging `deltas`. It is durable on the relay.
    pub version: VersionVector,
    /// Encoded deltas from the empty version, in merge order.
    pub deltas: Vec<Arc<[u8]>>,
}

/// Changes for a closed copy. The I/O layer stores them only if merging them gives the copy a version with this digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentUpdate {
    /// The document's name.
    pub name: DocumentName,
    /// The digest of a version that is durable on the relay.
    pub digest: u64,
    /// Encoded deltas, in merge order.
    pub deltas: Vec<Arc<[u8]>>,
}
