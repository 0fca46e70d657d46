//! The relays' common list of revoked users and tokens.

pub use driftwood_sync::RevocationEntry;
use driftwood_sync::Time;
use tokio_postgres::types::Type;

use super::{Database, Param, Result, SHORT, signed, unsigned};

fn saturating(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

impl Database {
    /// Durably stores token and user revocations, and deletes the expired ones. Each number is capped at `i64::MAX`.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn save_revocations(&self, entries: &[RevocationEntry], now: Time) -> Result<()> {
        // Two concurrent calls cannot deadlock: the insert locks rows in key order, and the delete skips locked rows.
        let sql = "with saved as (
                insert into driftwood.revocations as r (subject, value, expires_ms)
                select * from unnest($1, $2, $3) n(subject, value, expires_ms)
                where n.expires_ms >= $4 and not exists (
                    select from driftwood.revocations o where o.subject = n.subject and o.value >= n.value)
                order by subject
                on conflict (subject) do update set value = excluded.value, changed = now()
                where r.value < excluded.value
            ), expired as (
                delete from driftwood.revocations where subject in (
                    select subject from driftwood.revocations where expires_ms < $4 for update skip locked)
            ) select driftwood.durably()";
        let subjects: Vec<&[u8]> = entries.iter().map(|it| &it.subject[..]).collect();
        let values: Vec<i64> = entries.iter().map(|it| saturating(it.value)).collect();
        let expiries = entries.iter().map(|it| saturating(it.expires.as_millis()));
        let params: [Param<'_>; 4] = [
            (&subjects, Type::BYTEA_ARRAY),
            (&values, Type::INT8_ARRAY),
            (&expiries.collect::<Vec<_>>(), Type::INT8_ARRAY),
            (&signed(now.as_millis()), Type::INT8),
        ];
        self.query(sql, &params, SHORT).await.map(drop)
    }

    /// Returns the revocations that changed in the last `age_s` seconds, or all revocations if `age_s` is `None`.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn revocations(&self, age_s: Option<u64>) -> Result<Vec<RevocationEntry>> {
        let sql = "select subject, value, expires_ms from driftwood.revocations
            where changed > coalesce(now() - $1 * interval '1 second', '-infinity')";
        let age_s = age_s.map(saturating);
        let rows = self.query(sql, &[(&age_s, Type::INT8)], SHORT).await?;
        let entries = rows.iter().map(|row| RevocationEntry {
            subject: row.get("subject"),
            value: unsigned(row, "value"),
            expires: Time::from_millis(unsigned(row, "expires_ms")),
        });
        Ok(entries.collect())
    }
}
