//! Notifications that accompany a node's outputs.

use std::sync::Arc;
use std::time::Duration;

use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentName, LinkId};
use crate::base::rights::Right;

/// A notification from [`Node::events`](crate::Node::events).
///
/// A shell may ignore every event except those that it asked for with
/// [`Node::defer_opens`](crate::Node::defer_opens) or [`Node::set_capacity`](crate::Node::set_capacity).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A relay stated or changed this client's access to a document. Needs protocol version 3.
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
        /// Estimated bytes in all. The last event has `total == received`.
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
    /// The relay asked for a pause. If the link closes, do not reconnect sooner: see
    /// [`Backoff::at_least`](crate::Backoff::at_least).
    RetryAfter {
        /// The link to the relay.
        link: LinkId,
        /// How long to wait; at most a minute.
        wait: Duration,
    },
    /// A client's Open waits for [`Node::set_access`](crate::Node::set_access). Relays only.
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
    /// A delta may exceed a size limit, depending on how much it deletes or repeats. Answer with
    /// [`Node::measured`](crate::Node::measured). Relays only.
    Measure {
        /// The document.
        document: DocumentName,
        /// The delta, which has not been stored.
        delta: Arc<[u8]>,
    },
}
