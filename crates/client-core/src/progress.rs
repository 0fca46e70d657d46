//! How far an open document is stored, uploaded and downloaded.

use std::mem::take;

use driftwood_crdt::VersionVector;
use driftwood_sync::{ErrorCode, Level, ProtocolError};

/// The versions of a document that relays have acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acks {
    /// Durable on at least one relay.
    pub relay: VersionVector,
    /// Durable on at least two.
    pub replicated: VersionVector,
    /// Acknowledged before a relay may have lost data. Other devices may have these changes, so a refusal never sets them aside.
    pub withdrawn: VersionVector,
}

impl Acks {
    /// Records that `version` is durable at a level.
    pub fn add(&mut self, level: Level, version: &VersionVector) {
        match level {
            Level::Local => {}
            Level::Relay => self.relay.merge(version),
            Level::Replicated => self.replicated.merge(version),
        }
        if !self.withdrawn.is_empty() && self.relay.includes(&self.withdrawn) {
            self.withdrawn = VersionVector::new();
        }
    }

    /// Adds the acknowledgements of another copy.
    pub fn merge(&mut self, other: &Self) {
        self.withdrawn.merge(&other.withdrawn);
        self.replicated.merge(&other.replicated);
        self.add(Level::Relay, &other.relay);
    }

    /// Makes all changes count as unsent, because a relay may have lost them.
    pub fn withdraw(&mut self) {
        self.withdrawn.merge(&take(&mut self.relay));
        self.replicated = VersionVector::new();
    }
}

/// Describes the copy of a document on this device.
#[derive(Clone, Debug, Default)]
pub struct LocalCopy {
    /// The copy's version.
    pub version: VersionVector,
    /// The acknowledgements that were stored with the copy.
    pub acks: Acks,
    /// Whether the copy exists only in memory.
    pub is_volatile: bool,
}

/// What a relay lets this client do with a document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// No relay has stated it.
    #[default]
    Unknown,
    /// Neither read nor write.
    None,
    /// Read only.
    Read,
    /// Read and write.
    Write,
}

/// Why a document cannot sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A relay or the protocol reported an error.
    Protocol(ProtocolError),
    /// The shell could not read or write its copy, and knows the cause.
    Storage,
}

impl Fault {
    pub(crate) fn is_forbidden(self) -> bool {
        matches!(self, Self::Protocol(error) if error.code == ErrorCode::Forbidden)
    }
}

/// Whether a deleted document needs an upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Upload {
    /// The document has changed since it was last encoded for a relay.
    #[default]
    Unknown,
    /// The relay has nothing of the document, and its content is discarded.
    Pointless,
    /// The upload has content, or the relay holds changes that it must delete.
    Needed,
}

/// The sync state of an open document.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// Every change that has been handed to storage.
    pub queued: VersionVector,
    /// The changes that are durable on this device.
    pub local: VersionVector,
    /// The changes that are durable on relays.
    pub acks: Acks,
    /// Whether the document exists only in memory.
    pub is_volatile: bool,
    /// Whether the document has a relay's content, from this session or an earlier one.
    pub is_loaded: bool,
    /// The access that a relay stated last.
    pub access: Access,
    /// The latest error, until the document recovers or a new connection starts.
    pub fault: Option<Fault>,
    /// The refusal of a document that the user has discarded, and of which the relay has nothing. There is then nothing to
    /// save and nothing to delete, so the document has no fault and no unsent changes until it changes again.
    pub abandoned: Option<ProtocolError>,
    pub(crate) upload: Upload,
    /// The changes that this device must upload. Those from a relay are left out.
    pub(crate) to_upload: VersionVector,
}

impl Progress {
    /// Adds a copy whose content the document now has.
    pub(crate) fn include(&mut self, copy: &LocalCopy, has_relay: bool) {
        let LocalCopy { version, acks, .. } = copy;
        if has_relay {
            let new = version.difference(&self.queued).collect();
            self.to_upload.merge(&new);
        }
        self.queued.merge(version);
        self.is_volatile = copy.is_volatile;
        if !copy.is_volatile {
            self.local.merge(version);
        }
        self.acks.merge(acks);
        self.is_loaded |= !acks.relay.is_empty() && version.includes(&acks.relay);
    }

    /// Forgets what an earlier upload has shown, because the document or the relay's copy has changed.
    pub(crate) fn reconsider_upload(&mut self) {
        self.upload = Upload::Unknown;
        // The node offers a changed document again after a quota's refusal, but not without the right to write.
        let refusal = self.abandoned.take();
        if let Some(error) = refusal.filter(|it| it.code == ErrorCode::Forbidden) {
            self.fault = Some(Fault::Protocol(error));
        }
    }

    pub(crate) fn is_purged(&self) -> bool {
        matches!(self.fault, Some(Fault::Protocol(error)) if error.code == ErrorCode::Purged)
    }

    /// Returns the version that is durable at a level.
    pub fn saved(&self, level: Level) -> &VersionVector {
        match level {
            Level::Local => &self.local,
            Level::Relay => &self.acks.relay,
            Level::Replicated => &self.acks.replicated,
        }
    }

    /// Returns the number of changes that this device must upload and no relay has acknowledged.
    pub fn unsent(&self) -> u64 {
        match self.abandoned {
            Some(_) => 0,
            None => self.to_upload.ahead_of(&self.acks.relay),
        }
    }

    /// Like [`Self::unsent`], but includes the edits in `version` that the shell has not reported yet.
    pub fn unsent_of(&self, version: &VersionVector) -> u64 {
        self.unsent() + version.ahead_of(&self.queued)
    }
}
