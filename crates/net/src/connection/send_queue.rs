//! The send queue of one link. The task that owns the node fills it, and the connection drains it.
//!
//! Pushing never blocks, so a slow reader cannot stall the node. A push reports backpressure instead, and the
//! connection reports when the queue has drained. Frames are reference-counted, so a broadcast stores its bytes
//! once.
//!
//! On a relay, the queue also charges the link's buffers to its user, and closes the link if they do not fit.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use driftwood_sync::{Channel, ErrorCode, Frame, Message};
use futures_util::task::AtomicWaker;

use super::buffers::{BufferLimit, Charge};

/// Buffer memory is accounted in multiples of this size, rounded down, so that small messages need not lock the shared budget.
const CHARGE_STEP_BYTES: u64 = 8 << 10;

/// The memory overhead of a queued frame, in addition to its payload.
const FRAME_OVERHEAD_BYTES: usize = 96;

/// How long a client must wait before it reconnects after its buffers have exceeded the memory limit.
const RETRY_MS: u64 = 5_000;

/// The most frames in one write.
const GATHER_FRAMES: usize = 64;

/// The most bytes in one write, unless a single frame is longer.
const GATHER_BYTES: usize = 64 << 10;

/// One document's QUIC stream is congested when its backlog exceeds the connection's backlog limit divided by this number.
const DOCUMENT_PART: usize = 4;

/// The transport of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// WebSocket, with or without TLS.
    WebSocket,
    /// QUIC.
    Quic,
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WebSocket => "WebSocket",
            Self::Quic => "QUIC",
        })
    }
}

/// A queued frame, with the channel number of the document that it belongs to, if any.
pub(crate) type Queued = (Option<Channel>, Frame);

/// A link's send queue. Clones share it.
#[derive(Clone)]
pub struct SendQueue {
    shared: Arc<Shared>,
}

struct Shared {
    queue: Mutex<Queue>,
    writer: AtomicWaker,
    closer: AtomicWaker,
    backlog_bytes_max: usize,
    transport: Transport,
}

#[derive(Default)]
struct Queue {
    frames: VecDeque<Queued>,
    /// The size of the queued frames and those being written.
    bytes: usize,
    congested: bool,
    /// The backlog per document. Only QUIC has independent streams and uses this.
    documents: BTreeMap<Channel, ChannelBacklog>,
    close: Option<Close>,
    charge: Option<Charge>,
    /// The sizes of the largest received message and of the largest write so far. The transport keeps buffers of these sizes.
    read_peak: u64,
    write_peak: usize,
}

impl Queue {
    /// Updates the memory reserved for this connection's buffers. If that exceeds a limit, replaces the queued
    /// frames with an error, closes the connection and returns `false`.
    fn update_charge(&mut self) -> bool {
        let Some(charge) = &mut self.charge else {
            return true;
        };
        let queued = self.bytes + self.frames.len() * FRAME_OVERHEAD_BYTES;
        let bytes = self.read_peak + (self.write_peak + queued) as u64;
        let bytes = bytes - bytes % CHARGE_STEP_BYTES;
        if bytes == charge.bytes() {
            return true;
        }
        let Err(BufferLimit::User(limit) | BufferLimit::Total(limit)) = charge.resize(bytes) else {
            return true;
        };
        if self.close.is_none() {
            tracing::info!(
                limit,
                "closing a connection whose buffers exceed --user-memory or --memory"
            );
            let dropped = std::mem::take(&mut self.frames);
            self.bytes -= dropped.iter().map(|(_, frame)| frame.len()).sum::<usize>();
            for (code, value) in [
                (ErrorCode::LIMIT_MEMORY, limit),
                (ErrorCode::RateLimited, RETRY_MS),
            ] {
                let about = None;
                let frame = Message::Error { code, about, value }.encode();
                self.bytes += frame.len();
                self.frames.push_back((None, frame));
            }
            self.close = Some(Close {
                code: 4429,
                reason: ErrorCode::RateLimited.as_str(),
            });
        }
        false
    }
}

#[derive(Default)]
struct ChannelBacklog {
    bytes: usize,
    crowded: bool,
}

/// The backpressure that a push caused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backpressure {
    /// The push caused no new congestion.
    None,
    /// The link is congested.
    Congested,
    /// This document's stream is congested.
    ChannelCongested(Channel),
}

/// The close frame to send after all queued frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Close {
    /// The WebSocket close code.
    pub code: u16,
    /// A stable, machine-readable reason.
    pub reason: &'static str,
}

/// The close frame of a process that is shutting down.
pub const GOING_AWAY: Close = Close {
    code: 1001,
    reason: "GOING_AWAY",
};

/// The next write of a connection.
pub(crate) enum Next {
    /// Frames to write as one batch. Afterwards, call [`SendQueue::sent`] with their total length.
    Frames(Vec<Queued>),
    /// A close frame; nothing follows.
    Close(Close),
}

impl SendQueue {
    /// Creates a queue that is congested above `backlog_bytes_max`.
    pub(crate) fn new(backlog_bytes_max: usize, transport: Transport) -> Self {
        let shared = Shared {
            queue: Mutex::default(),
            writer: AtomicWaker::new(),
            closer: AtomicWaker::new(),
            backlog_bytes_max,
            transport,
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Queues a frame. Reports congestion once; the caller should then hold back document data until
    /// [`sent`](Self::sent) or `sent_on_channels` reports that the backlog has drained.
    pub(crate) fn push(&self, (channel, frame): Queued) -> Backpressure {
        let mut queue = self.queue();
        if queue.close.is_some() {
            return Backpressure::None;
        }
        let apart = channel.filter(|_| self.shared.transport == Transport::Quic);
        let document_bytes_max = self.shared.backlog_bytes_max / DOCUMENT_PART;
        let crowded = apart.is_some_and(|channel| {
            let waiting = queue.documents.entry(channel).or_default();
            waiting.bytes += frame.len();
            let crowded = !waiting.crowded && waiting.bytes > document_bytes_max;
            waiting.crowded |= crowded;
            crowded
        });
        let idle = queue.frames.is_empty();
        queue.bytes += frame.len();
        let write_bytes = queue.bytes.min(GATHER_BYTES + frame.len());
        queue.frames.push_back((channel, frame));
        queue.write_peak = queue.write_peak.max(write_bytes);
        if !queue.update_charge() {
            drop(queue);
            self.wake_for_close();
            return Backpressure::None;
        }
        let congested = !queue.congested && queue.bytes > self.shared.backlog_bytes_max;
        queue.congested |= congested;
        drop(queue);
        // If the queue was not empty, an earlier push has already woken the writer.
        if idle {
            self.shared.writer.wake();
        }
        match apart.filter(|_| crowded) {
            _ if congested => Backpressure::Congested,
            Some(channel) => Backpressure::ChannelCongested(channel),
            None => Backpressure::None,
        }
    }

    /// Closes the link once the queued frames are written. Later calls have no effect.
    pub(crate) fn close(&self, close: Close) {
        self.queue().close.get_or_insert(close);
        self.wake_for_close();
    }

    fn wake_for_close(&self) {
        self.shared.writer.wake();
        self.shared.closer.wake();
    }

    pub(crate) fn start_metering(&self, charge: Charge) {
        self.queue().charge = Some(charge);
    }

    /// Counts the connection's buffers towards this user's memory limit from now on. `None` exempts them from the limits.
    pub(crate) fn charge_to(&self, principal: Option<&Arc<str>>) {
        let mut queue = self.queue();
        let before = queue.charge.take().zip(principal);
        queue.charge = before.map(|(charge, principal)| charge.budget().charge(Some(principal)));
        self.settle(queue);
    }

    /// Reserves memory for a read buffer of `bytes`. If that exceeds a memory limit, closes the link and returns `false`.
    pub(crate) fn reserve_incoming(&self, bytes: u64) -> bool {
        let mut queue = self.queue();
        queue.read_peak = queue.read_peak.max(bytes);
        self.settle(queue)
    }

    fn settle(&self, mut queue: MutexGuard<'_, Queue>) -> bool {
        let fits = queue.update_charge();
        drop(queue);
        if !fits {
            self.wake_for_close();
        }
        fits
    }

    /// The queued bytes, and whether the link is congested.
    pub(crate) fn backlog(&self) -> (usize, bool) {
        let queue = self.queue();
        (queue.bytes, queue.congested)
    }

    pub(crate) fn transport(&self) -> Transport {
        self.shared.transport
    }

    /// Waits for something to write. To be called by one task only.
    pub(crate) fn next(&self) -> impl Future<Output = Next> + '_ {
        poll_fn(|context| {
            // Register first, so that a push after the check wakes this task.
            self.shared.writer.register(context.waker());
            self.take().map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// Takes queued frames without waiting.
    #[cfg(any(test, feature = "quic"))]
    pub(crate) fn ready(&self) -> Option<Vec<Queued>> {
        match self.take() {
            Some(Next::Frames(frames)) => Some(frames),
            _ => None,
        }
    }

    /// Waits until the link is to be closed. To be called by one task only.
    pub(crate) fn closing(&self) -> impl Future<Output = Close> + '_ {
        poll_fn(|context| {
            self.shared.closer.register(context.waker());
            self.queue().close.map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// Counts bytes as written. Returns `true` if the link was congested and its queue is now empty.
    pub(crate) fn sent(&self, bytes: usize) -> bool {
        let mut queue = self.queue();
        queue.bytes -= bytes;
        let drained = queue.congested && queue.bytes == 0;
        queue.congested &= !drained;
        self.settle(queue);
        drained
    }

    /// Counts bytes as written per document. Returns the congested channels that have drained.
    #[cfg(any(test, feature = "quic"))]
    pub(crate) fn sent_on_channels(&self, documents: &[(Channel, usize)]) -> Vec<Channel> {
        let mut queue = self.queue();
        let mut cleared = Vec::new();
        for &(channel, bytes) in documents {
            let Some(waiting) = queue.documents.get_mut(&channel) else {
                continue;
            };
            waiting.bytes -= bytes;
            if waiting.bytes == 0 {
                cleared.extend(waiting.crowded.then_some(channel));
                queue.documents.remove(&channel);
            }
        }
        cleared
    }

    fn take(&self) -> Option<Next> {
        let mut queue = self.queue();
        if queue.frames.len() <= GATHER_FRAMES && queue.bytes <= GATHER_BYTES {
            // Release the queue's allocation too, because most links are idle.
            let frames = std::mem::take(&mut queue.frames);
            return if frames.is_empty() {
                queue.close.map(Next::Close)
            } else {
                Some(Next::Frames(frames.into()))
            };
        }
        let mut gathered = Vec::new();
        let mut bytes = 0;
        while let Some((_, frame)) = queue.frames.front() {
            bytes += frame.len();
            if gathered.len() == GATHER_FRAMES || (bytes > GATHER_BYTES && !gathered.is_empty()) {
                break;
            }
            gathered.extend(queue.frames.pop_front());
        }
        if gathered.is_empty() {
            return queue.close.map(Next::Close);
        }
        Some(Next::Frames(gathered))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        // Poisoning is harmless: no critical section panics between two related writes.
        self.shared
            .queue
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: usize) -> Queued {
        (None, vec![0; bytes].into())
    }

    fn outbox(backlog_bytes_max: usize) -> SendQueue {
        SendQueue::new(backlog_bytes_max, Transport::WebSocket)
    }

    async fn frames(outbox: &SendQueue) -> usize {
        match outbox.next().await {
            Next::Frames(frames) => frames.len(),
            Next::Close(close) => panic!("{close:?}"),
        }
    }

    #[tokio::test]
    async fn congestion_and_draining_are_each_reported_once() {
        let outbox = outbox(100);
        assert_eq!(outbox.push(frame(60)), Backpressure::None);
        assert_eq!(outbox.push(frame(40)), Backpressure::None);
        assert_eq!(
            outbox.push(frame(1)),
            Backpressure::Congested,
            "over the limit"
        );
        assert_eq!(
            outbox.push(frame(1)),
            Backpressure::None,
            "already reported"
        );
        assert_eq!(frames(&outbox).await, 4);
        assert!(
            !outbox.sent(60),
            "frames that are being written still count"
        );
        assert!(outbox.sent(42));
        assert_eq!(outbox.push(frame(100)), Backpressure::None);
        assert_eq!(frames(&outbox).await, 1);
        assert!(
            !outbox.sent(100),
            "the link was not congested a second time"
        );
    }

    #[test]
    fn quic_reports_congestion_per_document() {
        let outbox = SendQueue::new(100, Transport::Quic);
        let about = |channel, bytes| (Some(channel), frame(bytes).1);
        assert_eq!(outbox.push(about(1, 25)), Backpressure::None);
        assert_eq!(outbox.push(about(1, 1)), Backpressure::ChannelCongested(1));
        assert_eq!(
            outbox.push(about(1, 1)),
            Backpressure::None,
            "already reported"
        );
        assert_eq!(outbox.push(about(2, 20)), Backpressure::None);
        assert_eq!(outbox.push(about(2, 54)), Backpressure::Congested);
        assert!(outbox.sent_on_channels(&[(1, 26), (2, 20)]).is_empty());
        assert_eq!(outbox.sent_on_channels(&[(1, 1), (2, 54)]), [1, 2]);
        assert_eq!(
            outbox.push(about(1, 20)),
            Backpressure::None,
            "a drained channel counts from zero"
        );
        assert_eq!(
            outbox.push(frame(5)),
            Backpressure::None,
            "a frame without a channel"
        );
        assert!(outbox.sent_on_channels(&[(1, 20)]).is_empty());
    }

    #[tokio::test]
    async fn write_batches_are_limited_in_frames_and_bytes() {
        let outbox = outbox(usize::MAX);
        for _ in 0..100 {
            outbox.push(frame(1));
        }
        assert_eq!(frames(&outbox).await, GATHER_FRAMES);
        assert_eq!(frames(&outbox).await, 100 - GATHER_FRAMES);
        for bytes in [GATHER_BYTES * 3, GATHER_BYTES - 1, 1, 1] {
            outbox.push(frame(bytes));
        }
        assert_eq!(frames(&outbox).await, 1, "a long frame is written alone");
        assert_eq!(frames(&outbox).await, 2);
        assert_eq!(frames(&outbox).await, 1);
    }

    #[tokio::test]
    async fn close_frame_follows_queued_frames_and_later_pushes_are_dropped() {
        let outbox = outbox(100);
        outbox.push(frame(1));
        let close = Close {
            code: 4400,
            reason: "BAD_FRAME",
        };
        outbox.close(close);
        outbox.close(Close {
            code: 1001,
            reason: "GOING_AWAY",
        });
        outbox.push(frame(1));
        assert_eq!(outbox.closing().await, close);
        assert_eq!(frames(&outbox).await, 1);
        assert!(matches!(outbox.next().await, Next::Close(said) if said == close));
    }

    #[tokio::test]
    async fn push_and_close_wake_waiting_tasks() {
        let outbox = outbox(100);
        let (writer, closer) = (outbox.clone(), outbox.clone());
        let writer = tokio::spawn(async move { frames(&writer).await });
        let closer = tokio::spawn(async move { closer.closing().await.code });
        tokio::task::yield_now().await;
        outbox.push(frame(1));
        assert_eq!(writer.await.expect("no panic"), 1);
        outbox.close(Close {
            code: 1000,
            reason: "DONE",
        });
        assert_eq!(closer.await.expect("no panic"), 1000);
    }
}
