//! Notifications and the streams that deliver them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use driftwood_crdt::{Changes, HiddenEdit, ReplicaId, VersionVector};
use driftwood_sync::{ChangeKind, DocumentName, ErrorCode, PeerId};
use tokio::sync::mpsc;

use crate::error::Error;
use crate::refused::RefusedWork;
use crate::status::Connection;

/// The source of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// A document handle of this repo.
    Local,
    /// Another repo or transaction on the same data folder.
    Storage,
    /// The relay.
    Relay,
    /// The content was replaced, because a [refused](Event::Refused) commit has left the document. The patches start from an empty
    /// document, so rebuild any view or clone of the content.
    Refusal,
}

/// A change to an open document. It is reported once it is durable on this device.
#[derive(Clone, Debug)]
pub struct Change {
    /// The document.
    pub document: DocumentName,
    /// The source of the change.
    pub origin: Origin,
    /// The replicas that wrote the change.
    pub authors: Vec<ReplicaId>,
    /// The affected containers, with their patches.
    pub changes: Changes,
}

/// A change to the listing of a [`Workspace`](crate::Workspace), or to one of its documents.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkspaceChange {
    /// The document.
    pub document: DocumentName,
    /// The kind of change.
    pub kind: ChangeKind,
}

/// Lists the replicas that advanced between two versions.
pub(crate) fn authors(before: &VersionVector, after: &VersionVector) -> Vec<ReplicaId> {
    after
        .difference(before)
        .map(|(replica, _)| replica)
        .collect()
}

/// A notification from [`Repo::events`](crate::Repo::events).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The connection state changed.
    Connection(Connection),
    /// New content was stored for a document, which may be open or syncing in the background.
    Stored(DocumentName),
    /// A relay has removed a deleted document's content, and an edit that it had not seen lists the document again. See
    /// [`Workspace::recover`](crate::Workspace::recover).
    Expired(DocumentName),
    /// Another device has deleted a container concurrently with this device's edit inside it, and the deletion has won. Each such
    /// container is reported once. [`Doc::hidden_edits`](driftwood_crdt::Doc::hidden_edits) lists it until a week after the deletion.
    EditHidden {
        /// The document, which may be open or syncing in the background.
        document: DocumentName,
        /// The container's path and the hidden content.
        edit: HiddenEdit,
    },
    /// A relay has refused some changes, which [`Repo::refused`](crate::Repo::refused) now lists.
    Refused(RefusedWork),
    /// A document's download state, durability level or upload progress changed.
    Status(DocumentName),
    /// A peer updated its presence.
    Presence {
        /// The document.
        document: DocumentName,
        /// The peer.
        peer: PeerId,
        /// The new state, or `None` if the peer left.
        state: Option<Arc<[u8]>>,
    },
    /// A document reached 75 % of a limit. Each limit is reported once.
    NearLimit {
        /// The document.
        document: DocumentName,
        /// The error that exceeding the limit would cause.
        code: ErrorCode,
        /// The amount in use.
        used: u64,
        /// The limit.
        limit: u64,
    },
    /// The repo switched to another replica ID.
    ReplicaChanged {
        /// The new ID.
        replica: ReplicaId,
        /// The document in which a clone of this device used the old ID, if that was the reason.
        forked: Option<DocumentName>,
    },
    /// Background work failed. Storage operations are retried, and local edits are kept.
    Error {
        /// The affected document, if there is only one.
        document: Option<DocumentName>,
        /// The failure.
        error: Error,
    },
}

/// A stream of notifications that ends when its source closes.
///
/// No item is dropped, so the queue grows until you read it. Drop a subscription that you no longer need.
#[derive(Debug)]
pub struct Subscription<T>(mpsc::UnboundedReceiver<T>);

impl<T> Subscription<T> {
    /// Waits for the next item. This method is cancel safe.
    pub async fn next(&mut self) -> Option<T> {
        self.0.recv().await
    }

    /// Returns the next item if one is queued.
    pub fn try_next(&mut self) -> Option<T> {
        self.0.try_recv().ok()
    }
}

impl<T> futures_core::Stream for Subscription<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_recv(context)
    }
}

/// The sending ends of any number of subscriptions.
pub(crate) struct Subscribers<T>(Vec<mpsc::UnboundedSender<T>>);

impl<T> Default for Subscribers<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Clone> Subscribers<T> {
    pub(crate) fn channel() -> (Self, Subscription<T>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self(vec![sender]), Subscription(receiver))
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn send(&mut self, item: &T) {
        self.0.retain(|sender| sender.send(item.clone()).is_ok());
    }
}
