//! Families of replica IDs.
//!
//! A device may write a document under several IDs while it is offline, but a connection declares only one. The IDs of one device
//! therefore share their top bits, by which a relay recognizes the others. This affects only [authorship](crate::Authorship), never rights.

use driftwood_crdt::ReplicaId;

/// The bits that differ within a family.
const OWN_BITS: u32 = 44;

/// Returns an ID in the family of `relative`, with the low bits of `random`.
pub fn member(relative: ReplicaId, random: ReplicaId) -> ReplicaId {
    let mask = (1 << OWN_BITS) - 1;
    ReplicaId::new(relative.get() & !mask | random.get() & mask)
}

/// Whether two IDs belong to one family. Small IDs have none, because apps and imports choose them.
pub fn are_related(a: ReplicaId, b: ReplicaId) -> bool {
    let [a, b] = [a, b].map(|id| id.get() >> OWN_BITS);
    a == b && a != 0
}
