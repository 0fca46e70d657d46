//! Decides whether a write against an earlier version, its *base*, may be merged into the present.
//!
//! A repeated request must not insert its text twice. A replica ID that is derived from the request would show that, but a document
//! has room for only 32,768 IDs, and linked relays could give one dot two meanings. These writes therefore share IDs with a fixed tag,
//! and each leaves a receipt. A write is refused if the present has another such write, after the base, whose receipt is lost.

use std::collections::BTreeMap;
use std::sync::Arc;

use driftwood_crdt::{Doc, Dot, ReplicaId, VersionVector};
use driftwood_net::random;
use driftwood_store::postgres::Receipt;
use driftwood_sync::{deletion, serial};
use ring::digest::{Context, SHA256};
use serde::Deserialize;

use super::{Problem, etag};

/// The bit of a [serial] replica ID that marks writes against a base.
const BASE_BIT: u64 = 1 << 39;

/// Why a base cannot be used.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum BaseGone {
    #[error(
        "the relay does not have this base; read the document again, and pass `hold=10m` to keep the base available"
    )]
    Missing,
    #[error("content was erased after this base; read the document again")]
    Erased,
    #[error("the document was deleted after this base; read it again")]
    Deleted,
    #[error(
        "the relay cannot tell whether a write after this base was this same request; read the document again"
    )]
    MaybeRepeated,
}

/// Returns the digest of a request's base, if it has one. It skips the changes, so it needs no memory for them.
pub(super) fn of_request(body: &str) -> Result<Option<u64>, Problem> {
    #[derive(Deserialize)]
    struct Head {
        // `null` is an error. It would come from a missing header, and the write must not go to the present then.
        #[serde(default, deserialize_with = "digest")]
        base: Option<u64>,
    }
    fn digest<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
        let tag = String::deserialize(input).ok();
        let problem = "`base` must be the ETag of an earlier read, as a string";
        let digest = tag.as_deref().and_then(etag::digest_of);
        digest
            .map(Some)
            .ok_or_else(|| serde::de::Error::custom(problem))
    }
    let head = serde_json::from_str::<Head>(body);
    Ok(head.map_err(|error| Problem::Bad(error.to_string()))?.base)
}

/// The hash by which a receipt names a user's request.
pub(super) fn request_hash(user: Option<&Arc<str>>, body: &str) -> u64 {
    let (mut hash, user) = (Context::new(&SHA256), user.map_or("", |it| it));
    hash.update(&(user.len() as u64).to_le_bytes());
    hash.update(user.as_bytes());
    hash.update(body.as_bytes());
    u64::from_le_bytes(
        *hash
            .finish()
            .as_ref()
            .first_chunk()
            .expect("a hash has 32 bytes"),
    )
}

/// Returns a new serial replica ID for writes with or without a base.
pub(super) fn replica_id(version: &VersionVector, has_base: bool) -> ReplicaId {
    serial::replica_id(
        version,
        random() & !BASE_BIT | (BASE_BIT * u64::from(has_base)),
    )
}

fn is_for_bases(replica: ReplicaId) -> bool {
    serial::replica_id(&VersionVector::new(), replica.get() | BASE_BIT) == replica
}

/// Checks that a write against `base` may be merged into `present`. The receipts must have been read after `present`.
pub(super) fn check(
    base: &VersionVector,
    present: &Doc,
    receipts: &[Receipt],
) -> Result<(), BaseGone> {
    let version = present.version();
    if !version.includes(base) {
        return Err(BaseGone::Missing);
    }
    // The script has read the erased content, so its changes could write it again.
    if present.has_erasures_since(base) {
        return Err(BaseGone::Erased);
    }
    // This covers discards and expiry. After an ordinary deletion, the write would take the document out of the trash.
    if deletion::adds_deletion(base, version) {
        return Err(BaseGone::Deleted);
    }
    let ends: BTreeMap<Dot, u64> = receipts.iter().map(|it| (it.first, it.last.seq)).collect();
    for (replica, last) in version.difference(base).filter(|it| is_for_bases(it.0)) {
        let mut seq = base.get(replica);
        while seq < last {
            seq = *ends
                .get(&Dot::new(replica, seq + 1))
                .ok_or(BaseGone::MaybeRepeated)?;
        }
    }
    Ok(())
}
