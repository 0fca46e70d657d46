//! State that a client keeps across reconnects to one relay.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_sync::{ErrorCode, Message};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::TokenSource;

const ERROR_TAG: u8 = 0x07;

/// The longest wait that a relay can impose, in milliseconds.
const WAIT_MS_MAX: u64 = 60_000;

pub(crate) struct RedialState {
    pub(crate) tokens: Option<TokenSource>,
    wait_ms: AtomicU64,
    /// From when the backoff delay may be skipped, while the dialer waits for its end.
    skippable_from: Mutex<Option<Instant>>,
    skipped: Notify,
    /// The number of steps that all attempts have completed.
    pub(crate) steps: AtomicU32,
}

impl RedialState {
    pub(crate) fn new(tokens: Option<TokenSource>) -> Self {
        Self {
            tokens,
            wait_ms: AtomicU64::new(0),
            skippable_from: Mutex::new(None),
            skipped: Notify::new(),
            steps: AtomicU32::new(0),
        }
    }

    fn skippable_from(&self) -> MutexGuard<'_, Option<Instant>> {
        (self.skippable_from.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a backoff delay. The future resolves at `due`, or when [`Self::dial_early`] is called from `skippable_from` on.
    pub(crate) fn back_off(
        &self,
        skippable_from: Instant,
        due: Instant,
    ) -> impl std::future::Future<Output = ()> + '_ {
        let skipped = self.skipped.notified();
        *self.skippable_from() = Some(skippable_from);
        async move {
            tokio::select! {
                () = sleep_until(due) => {}
                () = skipped => {}
            }
            self.skippable_from().take();
        }
    }

    /// See [`Links::dial_early`](super::Links::dial_early).
    pub(crate) fn dial_early(&self, skips_delay: bool) -> bool {
        let mut from = self.skippable_from();
        if (from.take_if(|it| skips_delay && Instant::now() >= *it)).is_some() {
            self.skipped.notify_waiters();
        }
        from.is_none()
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
