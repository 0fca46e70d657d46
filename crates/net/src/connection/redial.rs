//! State that a client keeps across reconnects to one relay.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use driftwood_sync::{ErrorCode, Message};

use super::TokenSource;

const ERROR_TAG: u8 = 0x07;

/// The longest wait that a relay can impose, in milliseconds.
const WAIT_MS_MAX: u64 = 60_000;

pub(crate) struct RedialState {
    pub(crate) tokens: Option<TokenSource>,
    wait_ms: AtomicU64,
}

impl RedialState {
    pub(crate) fn new(tokens: Option<TokenSource>) -> Self {
        Self {
            tokens,
            wait_ms: AtomicU64::new(0),
        }
    }

    /// Records the relay's retry delay if `frame` is a `RATE_LIMITED` error. The error is decoded here, because the
    /// client may start to reconnect before the sync `Node` has processed the message.
    pub(crate) fn observe(&self, frame: &[u8]) {
        if frame.first() != Some(&ERROR_TAG) {
            return;
        }
        if let Ok(Message::Error {
            code: ErrorCode::RateLimited,
            value,
            ..
        }) = Message::decode(frame)
        {
            self.wait_ms
                .store(value.min(WAIT_MS_MAX), Ordering::Relaxed);
        }
    }

    /// The reconnect delay that the relay requested most recently.
    pub(crate) fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms.load(Ordering::Relaxed))
    }
}
