//! Database settings that are not part of the URL.

/// The number of connections that the `LISTEN`/`NOTIFY` [`Bus`](super::Bus) opens outside the pool.
const BUS_CONNECTIONS: u16 = 2;

/// Settings for [`Database::connect_with`](super::Database::connect_with). Start from the default and
/// assign fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DatabaseSettings {
    /// The maximum number of database connections, including two for the notification [`Bus`](super::Bus). At least
    /// 3; 12 by default.
    pub connections_max: u16,
    /// The server's storage makes commits durable even with `fsync = off`.
    pub ignore_fsync: bool,
    /// The server's storage replicates each commit before it returns, so no synchronous standby is needed.
    pub replicated_storage: bool,
}

impl Default for DatabaseSettings {
    fn default() -> Self {
        Self {
            connections_max: 12,
            ignore_fsync: false,
            replicated_storage: false,
        }
    }
}

impl DatabaseSettings {
    pub(super) fn pool_size(self) -> Result<usize, String> {
        match self.connections_max.saturating_sub(BUS_CONNECTIONS) {
            0 => Err(format!(
                "--database-connections must be at least {}, because notifications use {BUS_CONNECTIONS}",
                BUS_CONNECTIONS + 1
            )),
            size => Ok(size.into()),
        }
    }
}
