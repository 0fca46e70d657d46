//! The configurable limits and timeouts of the protocol.

use std::time::Duration;

/// The parameters of a token bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The sustained rate.
    pub per_second: u64,
    /// The bucket size. A peer that exceeds it is asked to wait, and at twice this amount it is
    /// disconnected.
    pub burst: u64,
}

impl Rate {
    /// A rate with a burst of five seconds' worth.
    pub const fn of(per_second: u64) -> Self {
        Self {
            per_second,
            burst: per_second.saturating_mul(5),
        }
    }
}

/// A rate limit that several connections share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The allowed rate of messages that carry a delta or a part of one.
    pub changes: Rate,
    /// The rate of message bytes.
    pub bytes: Rate,
}

/// Size limits, rate limits and timeouts. The defaults are those of docs/reference/protocol.md; tests make
/// them smaller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest message. 1 MiB.
    pub message_bytes: usize,
    /// The longest message during the handshake. 16 KiB.
    pub hello_bytes: usize,
    /// The longest delta that is sent in one message. 64 KiB, which a 32 kbit/s link delivers within the
    /// heartbeat timeout. A fast link allows four times as much, up to a quarter of `message_bytes`.
    pub chunk_bytes: usize,
    /// The longest part of a large delta. 64 KiB.
    pub part_bytes: usize,
    /// The most unacknowledged bytes of one large delta. 512 KiB.
    pub window_bytes: usize,
    /// The longest delta, and the memory for incomplete deltas from one link. 64 MiB.
    /// One delta from a relay or another tab may be 16 times as long.
    pub delta_bytes: usize,
    /// The memory for incomplete deltas from all links. 256 MiB.
    pub assembly_bytes: usize,
    /// How long an interrupted transfer is kept. 5 min.
    pub assembly_time: Duration,
    /// The send queue size at which the I/O layer reports `Input::Congested`. 256 KiB.
    pub backlog_bytes: usize,
    /// Documents that one client may have open on a connection. 65,536.
    pub documents: usize,
    /// Documents that another relay may have open on a connection. 1,048,576.
    pub documents_mesh: usize,
    /// Replicas that may have written to one document. 32,768.
    pub replicas: usize,
    /// The largest presence state. 4 KiB.
    pub presence_bytes: usize,
    /// The most participants per document whose presence is kept. 1,024.
    pub presence_peers: usize,
    /// The most documents in one response to a change feed request between relays. 2,048.
    pub listed: usize,
    /// The document count from which relays use set reconciliation instead of full lists. 128.
    pub survey_min: usize,
    /// The most concurrent storage reads (`Output::Load`) for one link. 16.
    pub loads: usize,
    /// The message rate of one client connection. 10,000 a second, with a burst of 50,000.
    pub messages: Rate,
    /// The limit for all connections of one principal. 10,000 changes and 32 MiB a second.
    pub principal: RateLimit,
    /// The limit for all connections from one address. 50,000 changes and 128 MiB a second.
    pub address: RateLimit,
    /// The handshake timeout. 5 s.
    pub hello_time: Duration,
    /// The idle time before a ping, doubled on incoming links. 10 s.
    pub ping_time: Duration,
    /// The ping timeout. 10 s.
    pub pong_time: Duration,
    /// How long a link may stay congested. 60 s.
    pub congested_time: Duration,
    /// The interval at which a node renews its presence. 15 s.
    pub presence_time: Duration,
    /// The minimum interval between a node's presence updates is this time multiplied by the number of other
    /// participants. 4 ms, so each node receives at most 250 updates a second.
    pub presence_pause: Duration,
    /// The age at which a presence that was not renewed is dropped. 35 s.
    pub presence_expiry: Duration,
    /// The interval at which relays poll each other's change feed. 60 s.
    pub audit_time: Duration,
    /// The interval at which relays reconcile all documents. 1 h.
    pub survey_time: Duration,
    /// The longest delay of a batched acknowledgement. 500 ms.
    pub news_time: Duration,
    /// The delay after which a batched acknowledgement may be sent early, together with an outgoing delta. 250 ms.
    pub news_pause: Duration,
    /// The time after which an unanswered request for missing changes (`Gap`) is repeated. 5 s.
    pub gap_time: Duration,
    /// How long a relay refuses a document's changes after a storage failure. 10 s.
    pub store_retry_time: Duration,
    /// How far a timestamp may be ahead of the relay's clock. 2 days, so that a wrong time zone or date does not delay
    /// edits. The only advantage of a fast clock is that its writes win over concurrent ones.
    pub clock_ahead: Duration,
}

impl Limits {
    /// The longest delta that a link can carry.
    pub(crate) fn large_delta_bytes(&self) -> usize {
        self.delta_bytes.saturating_mul(16)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_bytes: 1 << 20,
            hello_bytes: 16 << 10,
            chunk_bytes: 64 << 10,
            part_bytes: 64 << 10,
            window_bytes: 512 << 10,
            delta_bytes: 64 << 20,
            assembly_bytes: 256 << 20,
            assembly_time: Duration::from_secs(300),
            backlog_bytes: 256 << 10,
            documents: 1 << 16,
            documents_mesh: 1 << 20,
            replicas: driftwood_crdt::limits::REPLICAS_MAX,
            presence_bytes: 4 << 10,
            presence_peers: 1_024,
            listed: 2_048,
            survey_min: 128,
            loads: 16,
            messages: Rate::of(10_000),
            principal: RateLimit {
                changes: Rate::of(10_000),
                bytes: Rate::of(32 << 20),
            },
            address: RateLimit {
                changes: Rate::of(50_000),
                bytes: Rate::of(128 << 20),
            },
            hello_time: Duration::from_secs(5),
            ping_time: Duration::from_secs(10),
            pong_time: Duration::from_secs(10),
            congested_time: Duration::from_secs(60),
            presence_time: Duration::from_secs(15),
            presence_pause: Duration::from_millis(4),
            presence_expiry: Duration::from_secs(35),
            audit_time: Duration::from_secs(60),
            survey_time: Duration::from_secs(3_600),
            news_time: Duration::from_millis(500),
            news_pause: Duration::from_millis(250),
            gap_time: Duration::from_secs(5),
            store_retry_time: Duration::from_secs(10),
            clock_ahead: Duration::from_hours(2 * 24),
        }
    }
}
