//! Sealed attachments. The store keeps them as the relay does, so the transfers and hashes concern only ciphertext.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _};

use driftwood_client_core::attachments::{FileId, Retry};
use driftwood_client_core::code;
use driftwood_client_core::vault::{FILE_FORMAT, FileKey, VaultError};

use super::AttachmentStore;
use crate::error::{Error, Result};

impl AttachmentStore {
    /// Decrypts a whole file into an unnamed one, which disappears when it is closed.
    pub(crate) fn decrypt(&self, sealed: File, key: &FileKey) -> Result<File> {
        let decrypt = || {
            let mut plain = tempfile::tempfile_in(&self.root)?;
            io::copy(&mut key.open(sealed), &mut plain)?;
            plain.rewind().map(|()| plain)
        };
        decrypt().map_err(|error| match error.kind() {
            ErrorKind::InvalidData => Error::attachment(VaultError::DamagedFile.code(), error),
            _ => Error::io("decrypt an attachment in", &self.root)(error),
        })
    }

    /// Checks a file of an encrypted document before its upload. It may date from a time when the document was plain.
    pub(crate) fn check_sealed(&self, file: &FileId) -> Result<()> {
        let Some((content, stored)) = self.open(file)? else {
            // Even the hash of an unchecked file must not be sent. The next attempt finds nothing to upload.
            return Err(Error::retriable(
                code::DISCARDED,
                "the file was discarded",
                Retry::WithBackoff,
            ));
        };
        let mut start = Vec::new();
        let read = content.take(1).read_to_end(&mut start);
        read.map_err(Error::io("read", &self.path(file, stored.state)))?;
        if start == [FILE_FORMAT] {
            return Ok(());
        }
        Err(Error::attachment(
            code::ATTACHMENT_MISSING,
            "the document is encrypted, but the file is not; discard the file and attach it again",
        ))
    }
}
