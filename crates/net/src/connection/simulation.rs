//! Lets a simulated network take the place of a connection's writer task.

use driftwood_sync::Frame;
use futures_util::FutureExt as _;

use super::send_queue::Next;
use super::{Close, SendQueue, Transport};

#[doc(hidden)]
impl SendQueue {
    /// Creates the send queue of a simulated WebSocket.
    pub fn simulated(backlog_bytes_max: usize) -> Self {
        Self::new(backlog_bytes_max, Transport::WebSocket)
    }

    /// Moves the queued frames to `frames`. Returns whether that ended congestion, and the close frame if one follows.
    pub fn drain_into(&self, frames: &mut Vec<Frame>) -> (bool, Option<Close>) {
        let mut has_drained = false;
        loop {
            match self.next().now_or_never() {
                Some(Next::Frames(batch)) => {
                    has_drained |= self.sent(batch.iter().map(|(_, frame)| frame.len()).sum());
                    frames.extend(batch.into_iter().map(|(_, frame)| frame));
                }
                Some(Next::Close(close)) => return (has_drained, Some(close)),
                None => return (has_drained, None),
            }
        }
    }
}
