//! The settings of the running relays. Their rows are in the unlogged table `expiry`, under IDs that no document has, so they need no
//! schema revision. A row's text begins with the Unix time at which it lapses, by the database's clock.

use driftwood_sync::RelayId;
use tokio_postgres::types::Type;

use super::{Param, PostgresStore, Result, SHORT};

/// The time at which a relay's row lapses, or null for any other row.
const END: &str = "case when octet_length(id) = 14 then split_part(note, ' ', 1)::bigint end";

impl PostgresStore {
    /// Stores a relay's settings for this many seconds, and deletes those that have lapsed.
    ///
    /// # Errors
    /// If the database is unavailable, or its schema is older than revision 3.
    pub fn announce_relay(&self, relay: RelayId, settings: &str, seconds: u32) -> Result<()> {
        let sql = format!(
            "with lapsed as (delete from driftwood.expiry
                where id between 'relay ' and 'relay!' and id <> $1 and {END} < extract(epoch from now()))
            insert into driftwood.expiry values ($1, (floor(extract(epoch from now()))::bigint + $2) || ' ' || $3)
            on conflict (id) do update set note = excluded.note"
        );
        let (id, seconds) = (
            [b"relay ", &relay.0.to_be_bytes()[..]].concat(),
            i64::from(seconds),
        );
        let params: [Param<'_>; 3] = [
            (&id, Type::BYTEA),
            (&seconds, Type::INT8),
            (&settings, Type::TEXT),
        ];
        self.run(self.database.query(&sql, &params, SHORT))
            .map(drop)
    }

    /// Returns the settings of [`announce_relay`](Self::announce_relay) that have not lapsed.
    ///
    /// # Errors
    /// As [`announce_relay`](Self::announce_relay).
    pub fn running_relays(&self) -> Result<Vec<String>> {
        let sql = format!(
            "select substr(note, strpos(note, ' ') + 1) from driftwood.expiry
            where id between 'relay ' and 'relay!' and {END} >= extract(epoch from now())"
        );
        let rows = self.run(self.database.query(&sql, &[], SHORT))?;
        Ok(rows.iter().map(|it| it.get(0)).collect())
    }
}
