//! Queries over ranges of names: workspace listings, quota usage and document metadata.

use std::collections::BTreeSet;

use driftwood_sync::shared::QuotaUsage;
use driftwood_sync::{DocumentName, PurgeId, Scope, Summary, deletion};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::expiry::IS_RELEASED;
use super::log::join_versions;
use super::{Database, LONG, Param, Result, SHORT, unsigned};
use crate::store::Stored;

/// A subquery that concatenates the version vector entries of all records of document `d`. Their join is its version.
pub(super) const RAISES: &str =
    "(select string_agg(raises, ''::bytea) from driftwood.records r where r.id = d.id)";

/// The half-open range of the names with a prefix. UTF-8 never contains the byte 0xff.
pub(super) fn bounds(prefix: &str) -> (Vec<u8>, Vec<u8>) {
    (prefix.into(), [prefix.as_bytes(), &[0xff]].concat())
}

/// The `name` column; `None` for a purged document.
pub(super) fn name(row: &Row) -> Option<DocumentName> {
    let bytes = row.get::<_, Option<&[u8]>>("name")?;
    DocumentName::new(std::str::from_utf8(bytes).ok()?).ok()
}

pub(super) fn names(rows: &[Row]) -> Vec<DocumentName> {
    rows.iter().filter_map(name).collect()
}

fn raises(row: &Row) -> &[u8] {
    row.get::<_, Option<&[u8]>>("raises").unwrap_or_default()
}

impl Database {
    /// Lists the documents that match the given names and prefixes, as requested by
    /// [`Node::take_listing`](driftwood_sync::Node::take_listing).
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn list(&self, scopes: &[Scope]) -> Result<Vec<(DocumentName, Summary)>> {
        let (mut singles, mut starts, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        for scope in scopes {
            match scope {
                Scope::Name(name) => singles.extend(DocumentName::new(name)),
                Scope::Prefix(prefix) => {
                    let (start, end) = bounds(prefix);
                    starts.push(start);
                    ends.push(end);
                }
            }
        }
        let ids: Vec<Vec<u8>> = singles.iter().map(|it| PurgeId::of(it).0.into()).collect();
        let singles: Vec<&[u8]> = singles.iter().map(|it| it.as_str().as_bytes()).collect();
        let columns = format!(
            "d.purges, d.bytes, d.digest, d.deleted, case when d.digest is null or d.deleted then {RAISES} end as raises"
        );
        // `offset 0` keeps the planner from joining with a scan of the whole table.
        let sql = format!(
            "select s.name, {columns} from unnest($1, $2) s(id, name) join driftwood.documents d using (id)
            union all
            select d.name, {columns} from unnest($3, $4) p(first, stop), lateral (
                select * from driftwood.documents where name >= first and name < stop offset 0) d"
        );
        let params: [Param<'_>; 4] = [
            (&ids, Type::BYTEA_ARRAY),
            (&singles, Type::BYTEA_ARRAY),
            (&starts, Type::BYTEA_ARRAY),
            (&ends, Type::BYTEA_ARRAY),
        ];
        let rows = self.query(&sql, &params, LONG).await?;
        Ok(rows.iter().filter_map(summary).collect())
    }

    pub(super) async fn usage(&self, prefixes: BTreeSet<&str>) -> Result<Vec<QuotaUsage>> {
        if prefixes.is_empty() {
            return Ok(Vec::new());
        }
        let sql = format!(
            "select u.* from unnest($1, $2) with ordinality p(first, stop, position), lateral (
                select coalesce(sum(bytes), 0)::bigint as bytes, count(*) as documents
                from driftwood.documents where name >= first and name < stop and not {IS_RELEASED}
            ) u order by position"
        );
        let (starts, ends): (Vec<_>, Vec<_>) = prefixes.iter().map(|it| bounds(it)).unzip();
        let params: [Param<'_>; 2] = [(&starts, Type::BYTEA_ARRAY), (&ends, Type::BYTEA_ARRAY)];
        let rows = self.query(&sql, &params, LONG).await?;
        let usage = prefixes
            .into_iter()
            .zip(rows)
            .map(|(prefix, row)| QuotaUsage {
                prefix: prefix.into(),
                bytes: unsigned(&row, "bytes"),
                documents: unsigned(&row, "documents"),
            });
        Ok(usage.collect())
    }

    /// Up to `max` names in ascending order, starting at `from`.
    pub(super) async fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>> {
        let sql = "select name from driftwood.documents where name >= $1 and bytes > 0 order by name limit $2";
        let (from, max) = (from.as_bytes(), i64::try_from(max).unwrap_or(i64::MAX));
        let params: [Param<'_>; 2] = [(&from, Type::BYTEA), (&max, Type::INT8)];
        Ok(names(&self.query(sql, &params, SHORT).await?))
    }

    /// Returns the metadata of the given documents, sorted by name. Documents that do not exist are left out.
    pub(super) async fn describe(&self, documents: &[DocumentName]) -> Result<Vec<Stored>> {
        let sql = format!(
            "select name, bytes, {RAISES} as raises from driftwood.documents d
            where id = any($1) and bytes > 0 order by name"
        );
        let ids: Vec<Vec<u8>> = documents
            .iter()
            .map(|it| PurgeId::of(it).0.into())
            .collect();
        let rows = self.query(&sql, &[(&ids, Type::BYTEA_ARRAY)], LONG).await?;
        let stored = |row: &Row| {
            let name = name(row)?;
            let version = join_versions(&name, raises(row));
            Some(Stored {
                name,
                damaged: version.is_err(),
                version: version.unwrap_or_default(),
                bytes: unsigned(row, "bytes"),
                healing: false,
            })
        };
        Ok(rows.iter().filter_map(stored).collect())
    }
}

/// Converts a row to a document's name and listing summary. Returns `None` for an empty or corrupt document.
fn summary(row: &Row) -> Option<(DocumentName, Summary)> {
    let (name, bytes) = (name(row)?, unsigned(row, "bytes"));
    if unsigned(row, "purges") % 2 == 1 {
        return Some((name, Summary::Purged));
    }
    let (digest, deleted) = if let Some(digest) = row.get::<_, Option<i64>>("digest") {
        (digest.cast_unsigned(), row.get("deleted"))
    } else {
        let version = join_versions(&name, raises(row)).ok()?;
        (version.digest(), deletion::is_deleted(&version))
    };
    let is_discarded =
        deleted && join_versions(&name, raises(row)).is_ok_and(|it| deletion::is_discarded(&it));
    let summary = Summary::Stored {
        digest,
        bytes: if is_discarded { 0 } else { bytes },
        deleted,
        read_only: false,
    };
    (bytes > 0).then_some((name, summary))
}
