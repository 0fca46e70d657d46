//! The encoding of records, and reads of a document's log.

use std::collections::BTreeMap;
use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{DocumentLog, DocumentName, PurgeId};
use tokio_postgres::types::Type;

use super::{Database, LONG, Result, SHORT, StoreError};
use crate::checkpoint::catch_up::CatchUp;
use crate::checkpoint::missing::MissingDeltas;

pub(super) fn corrupt(document: &DocumentName, reason: &'static str) -> StoreError {
    StoreError::Corrupt {
        document: document.clone(),
        reason,
    }
}

/// Encodes deltas for the `deltas` column. Concatenating the values of consecutive rows gives a valid encoding too.
pub(super) fn pack(deltas: &[Arc<[u8]>]) -> Vec<u8> {
    let mut out = Writer::new();
    for delta in deltas {
        out.bytes(delta);
    }
    out.into_vec()
}

pub(super) fn unpack<'a>(document: &DocumentName, packed: &'a [u8]) -> Result<Vec<&'a [u8]>> {
    let (mut input, mut deltas) = (Reader::new(packed), Vec::new());
    while input.remaining() > 0 {
        let delta = input.bytes();
        deltas.push(delta.map_err(|_| corrupt(document, "a record's deltas are truncated"))?);
    }
    Ok(deltas)
}

/// Computes a document's version by joining the version vectors in `raises`, the concatenated column values of its records.
pub(super) fn join_versions(document: &DocumentName, raises: &[u8]) -> Result<VersionVector> {
    let (mut input, mut version) = (Reader::new(raises), VersionVector::new());
    while input.remaining() > 0 {
        let next = VersionVector::read(&mut input);
        version.merge(&next.map_err(|_| corrupt(document, "a record's version does not decode"))?);
    }
    Ok(version)
}

impl Database {
    /// Returns the first deltas that a reader at `since` lacks, as [`Store::load_some`](crate::Store::load_some).
    /// With `upto`, it stops before a record beyond that version, unless the record is the first.
    ///
    /// # Errors
    /// If the database is unavailable, or a record is corrupt.
    pub async fn load(
        &self,
        document: &DocumentName,
        since: &VersionVector,
        upto: Option<&VersionVector>,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>> {
        let id = &PurgeId::of(document).0[..];
        let Some(start) = self.first_missing(document, since).await? else {
            return Ok(Vec::new());
        };
        // A checkpoint may have been written since `first_missing` ran. That is harmless: the result then starts at
        // the checkpoint, which holds the whole state.
        let sql = "select raises, deltas from (
                select *, sum(octet_length(deltas)) over (order by seq) - octet_length(deltas) as before
                from driftwood.records where id = $1 and seq >= $2
            ) r where before < $3 order by seq";
        let limit = i64::try_from(bytes_max).unwrap_or(i64::MAX);
        let params = [
            (&id as _, Type::BYTEA),
            (&start as _, Type::INT8),
            (&limit as _, Type::INT8),
        ];
        let rows = self.query(sql, &params, LONG).await?;
        let mut missing = MissingDeltas::new(since, bytes_max);
        for (index, row) in rows.iter().enumerate() {
            let raises = join_versions(document, row.get(0))?;
            if index > 0 && upto.is_some_and(|upto| !upto.includes(&raises)) {
                break;
            }
            let deltas = unpack(document, row.get(1))?;
            for &delta in &deltas {
                if missing.is_full() {
                    break;
                }
                if deltas.len() == 1 {
                    missing.take(&raises, delta);
                } else {
                    let span = Delta::span(delta);
                    let (_, to) = span.map_err(|_| corrupt(document, "a delta does not decode"))?;
                    missing.take(&to, delta);
                }
            }
        }
        Ok(missing.deltas)
    }

    /// The sequence number of the first record that a reader may lack; `None` if the reader lacks nothing.
    async fn first_missing(
        &self,
        document: &DocumentName,
        since: &VersionVector,
    ) -> Result<Option<i64>> {
        if since.is_empty() {
            return Ok(Some(0));
        }
        let sql = "select seq, raises from driftwood.records where id = $1 order by seq";
        let id = &PurgeId::of(document).0[..];
        for row in self.query(sql, &[(&id, Type::BYTEA)], SHORT).await? {
            if !since.includes(&join_versions(document, row.get(1))?) {
                return Ok(Some(row.get(0)));
            }
        }
        Ok(None)
    }

    /// Reads whole documents, in the given order. Unknown and corrupt ones are left out. An encrypted document's
    /// first record may be a bundle.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn load_many(&self, documents: &[DocumentName]) -> Result<Vec<DocumentLog>> {
        let sql = "select id, string_agg(deltas, ''::bytea order by seq)
            from driftwood.records where id = any($1) group by id";
        let ids: Vec<PurgeId> = documents.iter().map(PurgeId::of).collect();
        let keys: Vec<&[u8]> = ids.iter().map(|id| &id.0[..]).collect();
        let rows = self.query(sql, &[(&keys, Type::BYTEA_ARRAY)], LONG).await?;
        let logs: BTreeMap<&[u8], &[u8]> = rows.iter().map(|it| (it.get(0), it.get(1))).collect();
        let read = |(name, id): (&DocumentName, &&[u8])| {
            let deltas = unpack(name, logs.get(id)?).ok()?.into_iter();
            let deltas = deltas.map(|it| Arc::from(CatchUp::read(it).delta));
            Some((name.clone(), deltas.collect()))
        };
        Ok(documents.iter().zip(&keys).filter_map(read).collect())
    }
}
