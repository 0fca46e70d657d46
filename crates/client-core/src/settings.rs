//! The values in which the shells differ.

use std::time::Duration;

/// The settings of a [`Core`](crate::Core).
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Whether changes are meant to reach a relay. If not, none counts as unsent.
    pub has_relay: bool,
    /// The most closed documents that are being synced at one time.
    pub window: usize,
    /// Replaces `window` once the relay has answered. A refused client therefore reads few documents in vain.
    pub wide_window: usize,
    /// Whether a deletion waits for the relay's version even if this device has a copy of the document.
    pub deletes_after_sync: bool,
    /// The least time between two renewals of a token, in case the app fails or returns a cached token.
    pub renewal_pause: Duration,
    /// The least time between two attempts to collect a document's tombstones.
    pub collection_pause: Duration,
}

impl Settings {
    /// The settings of `driftwood-client`. Its windows are wide, because each costs a transaction and loads no content.
    pub const NATIVE: Self = Self {
        has_relay: true,
        window: 200,
        wide_window: 2_000,
        deletes_after_sync: true,
        renewal_pause: Duration::from_millis(500),
        collection_pause: Duration::ZERO,
    };

    /// The settings of the npm package. Its window is narrow, because it holds each of those documents in memory.
    pub const BROWSER: Self = Self {
        has_relay: true,
        window: 16,
        wide_window: 32,
        deletes_after_sync: false,
        renewal_pause: Duration::from_secs(1),
        collection_pause: Duration::from_hours(7 * 24),
    };
}
