//! References to attachments, and the settings and progress of their transfers.

use std::fmt;
use std::sync::Arc;

use driftwood_client_core::attachments::{key_secret, reference_key};
use driftwood_client_core::code;
use driftwood_client_core::transfers::Wait;
use driftwood_client_core::vault::FileKey;
use driftwood_crdt::{Item, Value};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// The largest integer that JavaScript's numbers hold exactly.
const SIZE_MAX: u64 = (1 << 53) - 1;

/// Identifies an attachment within its document.
///
/// It converts to and from the plain value `{ sha256, size, type, name?, key? }`, which the npm package also uses. Store it
/// in a map, list or embed of that document.
///
/// The reference of an encrypted document's file includes that file's key, so keep it as secret as the document. Its hash and
/// size describe the ciphertext.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Unchecked", into = "Unchecked")]
pub struct AttachmentRef {
    sha256: String,
    size: u64,
    media_type: String,
    name: Option<String>,
    pub(crate) key: Option<FileKey>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename(serialize = "AttachmentRef"))]
struct Unchecked {
    sha256: String,
    size: u64,
    #[serde(rename = "type", default)]
    media_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<UncheckedKey>,
}

/// An app may use the field `key` for something else.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum UncheckedKey {
    Text(String),
    #[serde(skip_serializing)]
    Other(IgnoredAny),
}

impl From<AttachmentRef> for Unchecked {
    fn from(reference: AttachmentRef) -> Self {
        Self {
            key: reference.key().map(UncheckedKey::Text),
            sha256: reference.sha256,
            size: reference.size,
            media_type: reference.media_type,
            name: reference.name,
        }
    }
}

impl AttachmentRef {
    /// Creates a reference without a media type or a name.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` unless `sha256` is 64 lowercase hexadecimal digits and `size` is below 2⁵³.
    pub fn new(sha256: impl Into<String>, size: u64) -> Result<Self> {
        let sha256 = sha256.into();
        if !is_sha256(&sha256) || size > SIZE_MAX {
            return Err(invalid());
        }
        Ok(Self {
            sha256,
            size,
            media_type: String::new(),
            name: None,
            key: None,
        })
    }

    /// Sets the media type, such as `image/png`.
    #[must_use]
    pub fn with_media_type(mut self, media_type: impl Into<String>) -> Self {
        self.media_type = media_type.into();
        self
    }

    /// Sets the file name.
    #[must_use]
    pub fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the key of a sealed file, such as the parameter `key` of a picture's `attachment:` URL.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` unless the key belongs to this file.
    pub fn with_key(mut self, key: &str) -> Result<Self> {
        let problem = "the attachment's key is malformed or belongs to another file; use the one in its reference";
        self.key = Some(
            key_secret(key, &self.sha256)
                .and_then(FileKey::parse)
                .ok_or_else(|| Error::attachment(code::INVALID_ARGUMENT, problem))?,
        );
        Ok(self)
    }

    /// Returns the SHA-256 hash of the content, in lowercase hexadecimal.
    pub fn sha256(&self) -> &str {
        &self.sha256
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the media type, or `""`. Any writer can choose it, so check it before you display the content.
    pub fn media_type(&self) -> &str {
        &self.media_type
    }

    /// Returns the file name. Any writer can choose it, so never use it as a path.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the key of a sealed file.
    pub fn key(&self) -> Option<String> {
        Some(reference_key(&self.key.as_ref()?.encode(), &self.sha256))
    }
}

pub(crate) fn is_sha256(text: &str) -> bool {
    text.len() == 64
        && text
            .bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

fn invalid() -> Error {
    Error::attachment(
        code::INVALID_ARGUMENT,
        "expected an attachment reference with a sha256 and a size, as `Document::attach` returns it",
    )
}

impl TryFrom<Unchecked> for AttachmentRef {
    type Error = Error;

    fn try_from(
        Unchecked {
            sha256,
            size,
            media_type,
            name,
            key,
        }: Unchecked,
    ) -> Result<Self> {
        Ok(Self {
            media_type,
            name,
            key: match key {
                Some(UncheckedKey::Text(text)) => {
                    key_secret(&text, &sha256).and_then(FileKey::parse)
                }
                _ => None,
            },
            ..Self::new(sha256, size)?
        })
    }
}

/// A `type` or `name` that is not a string is ignored, as are a malformed `key` and other fields.
impl TryFrom<&Value> for AttachmentRef {
    type Error = Error;

    fn try_from(value: &Value) -> Result<Self> {
        let map = value.as_map().ok_or_else(invalid)?;
        let text = |key| Some(map.get(key)?.as_str()?.to_owned());
        let size = map.get("size").and_then(|it| it.as_int()?.try_into().ok());
        Self::try_from(Unchecked {
            sha256: text("sha256").ok_or_else(invalid)?,
            size: size.ok_or_else(invalid)?,
            media_type: text("type").unwrap_or_default(),
            name: text("name"),
            key: text("key").map(UncheckedKey::Text),
        })
    }
}

impl TryFrom<Item> for AttachmentRef {
    type Error = Error;

    fn try_from(item: Item) -> Result<Self> {
        item.as_value().ok_or_else(invalid)?.try_into()
    }
}

impl From<AttachmentRef> for Value {
    fn from(reference: AttachmentRef) -> Self {
        let key = reference.key().map(|key| ("key", Self::String(key)));
        let fields = [
            ("sha256", Self::String(reference.sha256)),
            ("size", Self::Int(reference.size.cast_signed())),
            ("type", Self::String(reference.media_type)),
        ];
        let name = reference.name.map(|name| ("name", Self::String(name)));
        let fields = fields.into_iter().chain(name).chain(key);
        Self::Map(fields.map(|(key, value)| (key.to_owned(), value)).collect())
    }
}

impl From<&AttachmentRef> for Value {
    fn from(reference: &AttachmentRef) -> Self {
        reference.clone().into()
    }
}

/// The progress of uploads or downloads, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferProgress {
    /// The part of `total` that has been transferred.
    pub transferred: u64,
    /// The size of the files.
    pub total: u64,
}

/// Settings for downloading attachments.
#[derive(Clone, Default)]
#[must_use]
pub struct DownloadOptions {
    pub(crate) wait: Option<Wait>,
    on_progress: Option<Arc<dyn Fn(TransferProgress) + Send + Sync>>,
}

impl DownloadOptions {
    /// Sets whether to wait for a connection and for the author's upload. Otherwise the download fails with `OFFLINE` or
    /// `ATTACHMENT_MISSING`. By default it waits for both, but a prefetch waits only about 20 seconds for the upload.
    pub fn wait(mut self, enabled: bool) -> Self {
        self.wait = Some(if enabled { Wait::Forever } else { Wait::Never });
        self
    }

    /// Sets a callback for each downloaded part. It runs on the repo's network thread, so it must not block.
    pub fn on_progress(
        mut self,
        callback: impl Fn(TransferProgress) + Send + Sync + 'static,
    ) -> Self {
        self.on_progress = Some(Arc::new(callback));
        self
    }

    pub(crate) fn report(&self, transferred: u64, total: u64) {
        if let Some(callback) = &self.on_progress {
            callback(TransferProgress { transferred, total });
        }
    }
}

impl fmt::Debug for DownloadOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DownloadOptions")
            .field("wait", &self.wait)
            .finish_non_exhaustive()
    }
}
