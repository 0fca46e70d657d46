//! The entries of the relays' common list of revocations.

use crate::base::time::Time;

/// One entry of the list of revoked users and tokens. The I/O layer defines the meaning of its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationEntry {
    /// The key that identifies the revoked user or token.
    pub subject: Vec<u8>,
    /// Of two entries with the same subject, the one with the higher value wins.
    pub value: u64,
    /// When the entry may be deleted.
    pub expires: Time,
}
