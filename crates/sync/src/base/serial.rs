//! Serial changes, which relays on a [shared store](crate::shared) commit one after another.
//!
//! A write over HTTP is computed from the stored document, so two concurrent ones could both insert the same text. Such a write uses a
//! replica ID with a fixed tag, and is stored only if it has seen every earlier change with that tag. The edits of sync clients merge
//! with it as usual, so a document in which users keep typing still accepts it. A [restore](crate::restore) is a serial change too.

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::deletion::{DIGEST_BITS, RESTORER_TAG, SERIAL_TAG, tag_of};

/// Every [encoded](VersionVector::encode) version with a serial change contains one of these. Another version rarely does.
pub const ENCODED_TAGS: [[u8; 3]; 2] = [encoded(SERIAL_TAG), encoded(RESTORER_TAG)];

const fn encoded(tag: u64) -> [u8; 3] {
    let [low, middle, high, ..] = tag.to_le_bytes();
    [low, middle, high]
}

/// Returns a replica ID for serial changes that a document at this version has not used.
pub fn replica_id(version: &VersionVector, mut random: u64) -> ReplicaId {
    loop {
        let id = ReplicaId::new(SERIAL_TAG << DIGEST_BITS | random & ((1 << DIGEST_BITS) - 1));
        if version.get(id) == 0 {
            return id;
        }
        random = random.wrapping_add(1);
    }
}

/// Whether a version has a serial change.
pub fn is_in(version: &VersionVector) -> bool {
    is_between(&VersionVector::new(), version)
}

/// Whether `after` has a serial change that `before` lacks.
pub fn is_between(before: &VersionVector, after: &VersionVector) -> bool {
    let mut new = after.difference(before);
    new.any(|(replica, _)| matches!(tag_of(replica), SERIAL_TAG | RESTORER_TAG))
}
