//! The failures of vaults, and of calls that lack one.

use std::fmt::Display;

use driftwood_client_core::code;
use driftwood_client_core::vault::VaultError;
use driftwood_sync::DocumentName;

use super::Error;

/// A vault is missing, or an operation on it has failed. A refusal during sync is an [`Error::Protocol`] instead.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message} ({code})")]
pub struct EncryptionError {
    code: &'static str,
    pub(super) message: String,
}

impl EncryptionError {
    /// Returns the stable code: `INVALID_ARGUMENT`, `WRONG_PASSPHRASE` or `KEY_MISSING` as in the npm package, or `UNAVAILABLE`
    /// if the operating system supplies no random bytes.
    pub fn code(&self) -> &str {
        self.code
    }
}

impl Error {
    pub(crate) fn encryption(code: &'static str, message: impl Display) -> Self {
        Self::Encryption(EncryptionError {
            code,
            message: message.to_string(),
        })
    }

    pub(crate) fn no_vault(name: &str) -> Self {
        Self::encryption(
            code::KEY_MISSING,
            format_args!(
                "`{name}` contains `.e2ee/`, so it is encrypted, and no vault covers it; use an app that has its vault, or for an existing plain document set `Options::plain_prefix` (--plain-prefix in the CLI)"
            ),
        )
    }

    pub(crate) fn stored_as_encrypted(name: &DocumentName) -> Self {
        Self::encryption(
            code::KEY_MISSING,
            format_args!(
                "`{name}` was stored as an encrypted document, so a plain prefix must not cover it; narrow the prefix, or add the document's vault"
            ),
        )
    }

    pub(crate) fn stored_as_plain(name: &DocumentName) -> Self {
        Self::encryption(
            code::DECRYPTION_FAILED,
            format_args!(
                "`{name}` is not encrypted on this device, so a vault must not cover it; open it with a plain prefix and without the vault"
            ),
        )
    }
}

impl From<VaultError> for Error {
    fn from(error: VaultError) -> Self {
        Self::encryption(error.code(), error)
    }
}
