//! The ways in which the clients differ on purpose.

use std::time::Duration;

use crate::settings::Settings;

/// Which stored documents stay in sync without being open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Follow {
    /// None. A stored outbox lists those with unsent changes.
    Never,
    /// Those of open workspaces, and those that the app names.
    Selected,
    /// All.
    All,
}

/// The settings of a client.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Options {
    /// The settings of the core.
    pub settings: Settings,
    /// See [`Follow`].
    pub follow: Follow,
    /// Whether the shell advances the client once for many events.
    pub works_in_turns: bool,
    /// Whether documents stay usable while storage fails. They then open in memory, and their changes are sent unstored.
    pub outlives_storage: bool,
    /// Whether the client fails to start if its storage cannot be opened.
    pub needs_storage_to_start: bool,
    /// Whether all documents are written under the leased replica ID, so that a fork in one replaces it in all.
    pub shares_replica_id: bool,
    /// Whether an open connection counts as online. Otherwise the relay must have answered.
    pub is_online_when_connected: bool,
    /// Whether a refused login is reported only if a newer token cannot be on its way, and then stands until a relay accepts one.
    /// The client stops dialling if no token function can end the refusal.
    pub confirms_refusals: bool,
    /// How long a token function may delay an action on a workspace's document that can do without the relay.
    pub token_patience: Option<Duration>,
    /// How long acknowledgements wait to be stored together.
    pub acks_delay: Duration,
    /// The longest delay between two attempts of a failed write.
    pub write_retry_max: Duration,
}

impl Options {
    /// The options of the npm package.
    pub const BROWSER: Self = Self {
        settings: Settings::BROWSER,
        follow: Follow::Never,
        works_in_turns: false,
        outlives_storage: true,
        needs_storage_to_start: false,
        shares_replica_id: false,
        is_online_when_connected: false,
        confirms_refusals: false,
        token_patience: None,
        acks_delay: Duration::from_secs(1),
        write_retry_max: Duration::from_secs(30),
    };

    /// The options of `driftwood-client`.
    pub const NATIVE: Self = Self {
        settings: Settings::NATIVE,
        follow: Follow::All,
        works_in_turns: true,
        outlives_storage: false,
        needs_storage_to_start: true,
        shares_replica_id: true,
        is_online_when_connected: true,
        confirms_refusals: true,
        token_patience: Some(Duration::from_secs(2)),
        acks_delay: Duration::ZERO,
        write_retry_max: Duration::from_secs(2),
    };

    pub(crate) fn has_outbox(&self) -> bool {
        self.follow == Follow::Never
    }
}
