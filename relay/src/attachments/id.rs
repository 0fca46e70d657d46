//! Identifiers of attachments and uploads.

use std::fmt;
use std::str::FromStr;

use driftwood_sync::DocumentName;
use ring::digest::{Context, Digest, SHA256, digest};
use serde::{Deserialize, Serialize};

use super::AttachmentError;

/// The size of an upload part. An interrupted upload resumes at a part boundary. The value equals nginx's default limit
/// for a request body.
pub(crate) const PART_BYTES: u64 = 1 << 20;

/// The minimum quota charge of a file, so that a quota also bounds the number of files.
const CHARGE_MIN: u64 = 4096;

const PEER: &str = "peer";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Sha256(pub(crate) [u8; 32]);

impl From<Digest> for Sha256 {
    fn from(digest: Digest) -> Self {
        Self(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

impl FromStr for Sha256 {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err("an attachment's name must be its SHA-256 as 64 hexadecimal digits");
        }
        Ok(Self(std::array::from_fn(|index| {
            u8::from_str_radix(&text[2 * index..][..2], 16).expect("checked above")
        })))
    }
}

impl TryFrom<String> for Sha256 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Sha256> for String {
    fn from(hash: Sha256) -> Self {
        hash.to_string()
    }
}

impl fmt::Display for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// One file of one document. Its JSON form is `[document, sha256, size]`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "(String, String, u64)", into = "(String, String, u64)")]
pub(crate) struct Attachment {
    pub(crate) document: DocumentName,
    pub(crate) sha256: Sha256,
    pub(crate) size: u64,
}

impl Attachment {
    /// The length of the part that starts at `offset`.
    pub(crate) fn part_len(&self, offset: u64) -> u64 {
        self.size.saturating_sub(offset).min(PART_BYTES)
    }

    /// The offset of the last part. An empty file has one empty part.
    pub(super) fn last_part(&self) -> u64 {
        self.size.saturating_sub(1) / PART_BYTES * PART_BYTES
    }

    /// Checks that the hash of the content equals the SHA-256 that identifies the attachment.
    pub(super) fn check_hash(&self, content: Context) -> Result<(), AttachmentError> {
        (self.sha256 == content.finish().into())
            .then_some(())
            .ok_or(AttachmentError::HashMismatch)
    }

    /// The bytes that the file counts towards quotas.
    pub(super) fn charge(&self) -> u64 {
        self.size.max(CHARGE_MIN)
    }
}

impl TryFrom<(String, String, u64)> for Attachment {
    type Error = String;

    fn try_from((document, sha256, size): (String, String, u64)) -> Result<Self, String> {
        let document = DocumentName::new(&document).map_err(|error| error.to_string())?;
        Ok(Self {
            document,
            sha256: sha256.parse()?,
            size,
        })
    }
}

impl From<Attachment> for (String, String, u64) {
    fn from(file: Attachment) -> Self {
        (
            file.document.to_string(),
            file.sha256.to_string(),
            file.size,
        )
    }
}

/// One user's upload of a file. Users do not share parts, so one cannot corrupt another's upload.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Upload {
    pub(crate) file: Attachment,
    /// A hash of the user ID, or [`PEER`].
    pub(super) uploader: String,
}

impl Upload {
    pub(crate) fn by_user(file: Attachment, user: &str) -> Self {
        let mut uploader = Sha256::from(digest(&SHA256, user.as_bytes())).to_string();
        uploader.truncate(32);
        Self { file, uploader }
    }

    /// Creates an upload that copies `file` from another relay.
    pub(crate) fn by_peer(file: Attachment) -> Self {
        Self {
            file,
            uploader: PEER.into(),
        }
    }

    pub(crate) fn is_from_peer(&self) -> bool {
        self.uploader == PEER
    }
}
