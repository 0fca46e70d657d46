//! Purge records: the tombstones of permanently deleted documents.
//!
//! A record holds only a hash of the name. The hash is unkeyed, because a key would be stored beside it;
//! a record lets its holder confirm a guessed name, and reveals nothing else about the name.
//!
//! Records merge like a CRDT. The record with the higher `count` wins, and records with equal counts merge their
//! relay sets. Counts follow the wall clock, so the later of two concurrent commands wins.

use std::fmt;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::ids::DocumentName;
use crate::base::time::Time;

/// The most relays that one purge record lists.
pub(crate) const RELAYS_MAX: usize = 256;

/// Identifies a purged document: the first 16 bytes of the SHA-256 of `driftwood document`, a zero byte
/// and the name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PurgeId(pub [u8; 16]);

impl PurgeId {
    /// The ID for a document name.
    #[cfg(feature = "relay")]
    pub fn of(document: &DocumentName) -> Self {
        use sha2::{Digest as _, Sha256};

        let mut hasher = Sha256::new_with_prefix(b"driftwood document\0");
        hasher.update(document.as_str());
        let hash: [u8; 32] = hasher.finalize().into();
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        Self(id)
    }

    /// A stub, because a client build has no purge records.
    #[cfg(not(feature = "relay"))]
    pub(crate) fn of(_: &DocumentName) -> Self {
        Self([0; 16])
    }
}

impl fmt::Display for PurgeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for PurgeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PurgeId({self})")
    }
}

/// A relay's persistent ID, drawn when its data folder is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RelayId(pub u64);

impl fmt::Display for RelayId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Records that a document was purged, or that the purge was lifted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeRecord {
    /// The hash of the document's name.
    pub id: PurgeId,
    /// A counter that increases with each command. It is an odd number while the document is purged, and an even
    /// number after the purge was lifted (undone).
    pub count: u64,
    /// When the operator issued the purge, or lifted it.
    pub time: Time,
    /// The relay on which the operator issued or lifted the purge.
    pub by: RelayId,
    /// The known relays, and whether each has finished executing the purge or its reversal.
    pub relays: BTreeMap<RelayId, bool>,
}

impl PurgeRecord {
    /// The `count` for a new record that reverses the record with the given `count`: it purges the document, or undoes
    /// the purge. Pass 0 if there is no record yet.
    pub fn count_after(count: u64, now: Time) -> u64 {
        let next = count + 1;
        next.max(2 * now.as_millis() + next % 2)
    }

    /// Whether the purge is in force.
    pub fn is_purged(&self) -> bool {
        self.count % 2 == 1
    }

    /// Whether all known relays have finished executing the purge or its reversal.
    pub fn is_done(&self) -> bool {
        self.relays.values().all(|done| *done)
    }

    /// Merges another record of the same document, and returns whether this one changed.
    pub fn merge(&mut self, other: &Self) -> bool {
        if other.count < self.count {
            return false;
        }
        if other.count > self.count {
            *self = other.clone();
            return true;
        }
        let before = self.clone();
        // Both records have the same count, so keep the time and relay of the earlier command.
        (self.time, self.by) = (self.time, self.by).min((other.time, other.by));
        for (&relay, &done) in &other.relays {
            self.note(relay, done);
        }
        *self != before
    }

    /// Adds a relay to the record. With `done`, also records that the relay has executed the purge or its reversal.
    pub fn note(&mut self, relay: RelayId, done: bool) {
        *self.relays.entry(relay).or_insert(false) |= done;
        if self.relays.len() > RELAYS_MAX {
            let last = self.relays.keys().next_back().copied();
            last.map(|last| self.relays.remove(&last));
        }
    }
}
