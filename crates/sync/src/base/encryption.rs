//! End-to-end encryption: which documents are encrypted, and the interface to their keys.
//!
//! A client *seals* deltas and presence on its links to relays. Its I/O layer and its sibling tabs see only plain deltas. The
//! name alone decides whether a document is encrypted, so no relay can downgrade it.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;

use crate::base::ids::DocumentName;

/// A document is encrypted if its name contains this string.
pub const MARKER: &str = ".e2ee/";

/// A discarded encrypted document leaves its quotas only up to this size, because a relay cannot check that its content is gone.
pub const DISCARDED_BYTES_MAX: u64 = 64 << 10;

/// The largest presence state of an encrypted document. Padded and sealed, it fits the protocol's 4 KiB.
pub const PRESENCE_BYTES_MAX: usize = 3_900;

/// Whether a name or prefix contains [`MARKER`].
pub fn is_reserved(name: &str) -> bool {
    let mut windows = name.as_bytes().windows(MARKER.len());
    windows.any(|it| it == MARKER.as_bytes())
}

/// Tells a document's keys apart. It is public, and differs for each document.
pub type KeyId = [u8; 6];

/// The kind of sealed data. Each kind has its own key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A delta.
    Delta,
    /// A presence state.
    Presence,
}

/// Why [`Cipher::open`] has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// No key has this ID.
    UnknownKey,
    /// The ciphertext or the associated data is not authentic.
    Invalid,
}

/// Authenticated encryption under a fixed list of keys. Its `Debug` output must not show them.
pub trait Cipher: Debug + Send + Sync + RefUnwindSafe {
    /// Returns the ID of the key that writes a document, or `None` if no key covers the name.
    fn key_id(&self, document: &DocumentName) -> Option<KeyId>;

    /// Whether a key with this ID covers a document.
    fn has_key(&self, document: &DocumentName, key: KeyId) -> bool;

    /// Identifies the generated keys in their order, whatever the scope. It omits the keys that were shared for one document.
    fn fingerprints(&self) -> Vec<KeyId>;

    /// Whether the app has set this list again to take a rotation back. A retired first key may then write.
    fn takes_back(&self) -> bool {
        false
    }

    /// Encrypts with the writing key. Returns a new random nonce of 24 bytes, the ciphertext and a tag of 16 bytes, or `None`
    /// without a key or randomness.
    fn seal(
        &self,
        document: &DocumentName,
        purpose: Purpose,
        associated: &[u8],
        plain: &[u8],
    ) -> Option<Vec<u8>>;

    /// Reverses [`Self::seal`].
    ///
    /// # Errors
    /// If the key is unknown, or the input is not authentic.
    fn open(
        &self,
        document: &DocumentName,
        purpose: Purpose,
        key: KeyId,
        associated: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, OpenError>;
}
