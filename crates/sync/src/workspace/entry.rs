//! What a client knows about one document of a workspace, and its stored form.

use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, VersionVector};

use crate::base::deletion;
use crate::base::hash::{HashKey, siphash};
use crate::base::ids::DocumentName;
use crate::protocol::workspace::Summary;

const FORMAT: u8 = 1;

/// The format of an entry whose local copy is discarded. It has the same layout.
const FORMAT_OF_DISCARDED: u8 = 2;

/// The formats 3 and 4 are the formats 1 and 2, followed by the epoch of the relay that has purged the document.
const FORMAT_OFFSET_OF_PURGED: u8 = 2;

/// The state of a document in a workspace's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentState {
    /// The document exists, on this device or on the relay.
    Live,
    /// The document is [deleted](crate::deletion) and can be restored.
    Deleted,
    /// The relay has purged the document, and this device still has a copy.
    Purged,
    /// The user has no access to the document, and this device still has a copy.
    Forbidden,
    /// The document is neither listed nor stored. The I/O layer deletes its persisted entry.
    Absent,
}

impl DocumentState {
    /// The variant's name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Deleted => "deleted",
            Self::Purged => "purged",
            Self::Forbidden => "forbidden",
            Self::Absent => "absent",
        }
    }
}

/// What happened to a document of a workspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// The document appeared.
    Created,
    /// The document's content changed, or became available on this device.
    Changed,
    /// The document was deleted.
    Deleted,
    /// The document was deleted and is live again: restored, re-created, or edited concurrently.
    Restored,
    /// The document was purged (permanently deleted).
    Purged,
    /// The user lost access to the document, or the relay no longer lists it.
    Removed,
}

impl ChangeKind {
    /// The variant's name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Deleted => "deleted",
            Self::Restored => "restored",
            Self::Purged => "purged",
            Self::Removed => "removed",
        }
    }
}

/// An entry that has changed. See [`Node::take_workspace_changes`](crate::Node::take_workspace_changes).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkspaceChange {
    /// The current entry, to be persisted.
    pub entry: WorkspaceEntry,
    /// What to tell the application, if anything.
    pub kind: Option<ChangeKind>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LocalCopy {
    digest: u64,
    deleted: bool,
    discarded: bool,
}

/// One document in a workspace's index. Apart from the name and the fields, its size is constant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkspaceEntry {
    name: DocumentName,
    pub(super) local: Option<LocalCopy>,
    pub(super) remote: Summary,
    /// Whether the relay refused access to the document. This is ignored while the document is in the relay's listing.
    pub(super) forbidden: bool,
    /// If the document is purged, the epoch of the relay that said so.
    pub(super) purge_epoch: Option<u64>,
    pub(super) fields: Option<Arc<str>>,
    /// Whether the local copy has ever equalled the listed version. Otherwise it may be only an edit that preceded the download.
    was_current: bool,
}

impl WorkspaceEntry {
    /// An entry for a document that is neither listed nor stored.
    pub fn new(name: DocumentName) -> Self {
        Self {
            name,
            local: None,
            remote: Summary::Missing,
            forbidden: false,
            purge_epoch: None,
            fields: None,
            was_current: false,
        }
    }

    /// The document's full name, including the prefix.
    pub fn name(&self) -> &DocumentName {
        &self.name
    }

    /// The document's state. If this device has a copy, that copy determines whether the document counts as deleted,
    /// because it may hold changes that the relay lacks.
    pub fn state(&self) -> DocumentState {
        match (self.local, self.remote) {
            (None, Summary::Missing | Summary::Purged) => DocumentState::Absent,
            (Some(_), Summary::Purged) => DocumentState::Purged,
            (Some(_), Summary::Missing) if self.forbidden => DocumentState::Forbidden,
            (Some(LocalCopy { deleted: true, .. }), _)
            | (None, Summary::Stored { deleted: true, .. }) => DocumentState::Deleted,
            _ => DocumentState::Live,
        }
    }

    /// Whether the document is deleted and has no content to restore, because it was discarded or has expired. With a relay of 0.1.2
    /// or earlier, only a local copy can show that.
    pub fn is_discarded(&self) -> bool {
        let listed = match self.remote {
            Summary::Stored {
                digest,
                bytes: 0,
                deleted: true,
                ..
            } => Some(digest),
            _ => None,
        };
        let is_discarded = |it: LocalCopy| it.discarded || listed == Some(it.digest);
        self.state() == DocumentState::Deleted && self.local.map_or(listed.is_some(), is_discarded)
    }

    /// Whether this device has a copy.
    pub fn is_stored(&self) -> bool {
        self.local.is_some()
    }

    /// Whether the relay's listing has the document.
    pub fn is_listed(&self) -> bool {
        matches!(self.remote, Summary::Stored { .. })
    }

    /// Whether the listing grants only read access. An authorization endpoint may grant more when the
    /// document is opened; see [`Node::access`](crate::Node::access).
    pub fn is_read_only(&self) -> bool {
        matches!(
            self.remote,
            Summary::Stored {
                read_only: true,
                ..
            }
        )
    }

    /// The size on the relay when the document was last listed, or 0.
    pub fn bytes(&self) -> u64 {
        match self.remote {
            Summary::Stored { bytes, .. } => bytes,
            _ => 0,
        }
    }

    /// The digest of the stored version, or else of the relay's. It changes whenever the content does.
    pub fn digest(&self) -> u64 {
        match (self.local, self.remote) {
            (Some(LocalCopy { digest, .. }), _) | (None, Summary::Stored { digest, .. }) => digest,
            _ => 0,
        }
    }

    /// Replaces the digest in the relay's listing, if that has the document. A stored listing can thus leave out a digest that it
    /// can derive. A wrong one only costs traffic.
    pub fn set_listed_digest(&mut self, listed: u64) {
        if let Summary::Stored { digest, .. } = &mut self.remote {
            *digest = listed;
        }
    }

    /// The [fields](crate::Rows::fields) of the listed version, if this device has them.
    pub fn fields(&self) -> Option<&Arc<str>> {
        self.fields.as_ref()
    }

    /// The fields to persist. There are none while a downloaded copy differs from the listed one, because it may have erased them.
    pub fn stored_fields(&self) -> Option<&Arc<str>> {
        self.fields()
            .filter(|_| !(self.was_current && self.is_stale(Keep::Opened)))
    }

    /// Restores the [persisted fields](Self::stored_fields), and whether the local copy equalled their version.
    pub fn set_fields(&mut self, fields: &str, was_current: bool) {
        self.fields = self.is_listed().then(|| fields.into());
        self.was_current = was_current;
    }

    /// Whether the local copy has ever equalled the listed version.
    pub fn was_current(&self) -> bool {
        self.was_current
    }

    /// Call it after each change of the local or the listed version.
    pub(super) fn note_versions(&mut self) {
        self.was_current = (self.local)
            .is_some_and(|it| self.was_current || self.listed_digest() == Some(it.digest));
    }

    /// Records the version that this device stores. The empty version means no copy.
    pub fn set_stored(&mut self, version: &VersionVector) {
        self.local = (!version.is_empty()).then(|| LocalCopy {
            digest: version.digest(),
            deleted: deletion::is_deleted(version),
            discarded: deletion::is_discarded(version),
        });
    }

    /// Encodes everything but the name and the fields, in about 20 bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        let is_discarded = self.local.is_some_and(|it| it.discarded);
        let format = if is_discarded {
            FORMAT_OF_DISCARDED
        } else {
            FORMAT
        };
        out.byte(format + self.purge_epoch.map_or(0, |_| FORMAT_OFFSET_OF_PURGED));
        let local = self.local.map_or(0, |it| 1 + u8::from(it.deleted));
        out.byte(local << 1 | u8::from(self.forbidden));
        if let Some(local) = self.local {
            out.u64_le(local.digest);
        }
        self.remote.write(&mut out);
        if let Some(epoch) = self.purge_epoch {
            out.u64_le(epoch);
        }
        out.into_vec()
    }

    /// Decodes the result of [`encode`](Self::encode).
    ///
    /// # Errors
    /// If the bytes are malformed or of a newer format. The entry can then be dropped, because the index is a cache.
    pub fn decode(name: DocumentName, bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let format = input.byte()?;
        let has_epoch = format > FORMAT_OFFSET_OF_PURGED;
        let format = format
            - if has_epoch {
                FORMAT_OFFSET_OF_PURGED
            } else {
                0
            };
        let ((format @ FORMAT, flags @ 0..=5) | (format @ FORMAT_OF_DISCARDED, flags @ 4..=5)) =
            (format, input.byte()?)
        else {
            return Err(input.error("unknown workspace entry format"));
        };
        let local = match flags >> 1 {
            0 => None,
            state => Some(LocalCopy {
                digest: input.u64_le()?,
                deleted: state == 2,
                discarded: format == FORMAT_OF_DISCARDED,
            }),
        };
        let remote = Summary::read(&mut input)?;
        let purge_epoch = has_epoch.then(|| input.u64_le()).transpose()?;
        input.finish()?;
        Ok(Self {
            name,
            local,
            remote,
            forbidden: flags & 1 != 0,
            purge_epoch,
            fields: None,
            was_current: false,
        })
    }

    /// Whether the local copy differs from the relay's and must be synced. This includes a copy that the relay
    /// does not list, because opening it either uploads it or reveals why it is not listed.
    pub fn is_stale(&self, keep: Keep) -> bool {
        match (self.local, self.remote) {
            (None, Summary::Stored { deleted, .. }) => keep == Keep::All && !deleted,
            (Some(local), Summary::Stored { digest, .. }) => local.digest != digest,
            (Some(_), Summary::Missing) => !self.forbidden,
            _ => false,
        }
    }

    /// The digest of the version in the relay's listing.
    pub fn listed_digest(&self) -> Option<u64> {
        match self.remote {
            Summary::Stored { digest, .. } => Some(digest),
            _ => None,
        }
    }

    /// This entry's part of [`WorkspaceStatus::outline`](crate::WorkspaceStatus::outline).
    pub(super) fn outline(&self) -> u64 {
        let state = self.state();
        let is_discarded_by_relay =
            self.is_discarded() && self.local.is_none_or(|it| !it.discarded);
        let flags = u64::from(self.is_read_only()) << 1 | u64::from(is_discarded_by_relay);
        // The persisted form also says whether the copy is current.
        let key = HashKey([(!self.is_stale(Keep::All)).into(), 1]);
        let hash = |it: &Arc<str>| key.item(&self.name, siphash([0, 0], 0, it.as_bytes()));
        let standing = match state {
            DocumentState::Absent => 0,
            DocumentState::Live | DocumentState::Deleted if self.is_stored() && flags == 0 => 0,
            _ => HashKey([state as u64, flags]).item(&self.name, self.purge_epoch.unwrap_or(0)),
        };
        standing ^ self.stored_fields().map_or(0, hash)
    }

    pub(super) fn change_since(&self, before: &Self) -> Option<ChangeKind> {
        use DocumentState::{Absent, Deleted, Forbidden, Live, Purged};
        Some(match (before.state(), self.state()) {
            (Live, Live) if self.digest() == before.digest() && self.local == before.local => {
                return None;
            }
            (Live, Live) => ChangeKind::Changed,
            (Deleted, Live) => ChangeKind::Restored,
            (_, Live) => ChangeKind::Created,
            (Live, Deleted) => ChangeKind::Deleted,
            (Live | Deleted | Forbidden, _) if self.remote == Summary::Purged => ChangeKind::Purged,
            (Live | Deleted, Absent | Forbidden | Purged) => ChangeKind::Removed,
            _ => return None,
        })
    }
}

/// Which documents of a workspace a client stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// Every document that is not deleted is downloaded, and all stored ones are kept current.
    All,
    /// Only documents that are already stored are kept current.
    Opened,
}
