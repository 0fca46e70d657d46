//! The documents that a client's keys fail for, and what that says about the keys.

use std::time::Duration;

use driftwood_crdt::VersionVector;

use crate::base::encryption::KeyId;
use crate::base::error::{ProtocolError, Reporter};
use crate::base::ids::{DocumentName, LinkId};
use crate::base::time::Time;
use crate::state::keyring::Refusal;

/// The bounds of the pause before a log that has changed is downloaded again.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How a record under an unknown key relates to this device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// The device has nothing of the document. Either its own key or the writer's is wrong.
    Stray,
    /// The device has the record's changes, so it has lost the key or was given another.
    Copy,
    /// The record continues what the device has read, so its writer has a newer key.
    Rotation,
}

/// The uploads that a vault must not seal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    #[default]
    Nothing,
    /// Those to an empty log, which has no record to check the key against.
    NewDocuments,
    Everything,
}

#[derive(Debug)]
pub(crate) struct UnknownKey {
    pub(crate) id: KeyId,
    /// The scope of the vault that lacks it.
    pub(crate) scope: DocumentName,
    /// `None` for a deleted document, which anyone may have discarded without its key.
    pub(crate) doubt: Option<Doubt>,
}

/// Why a document does not sync with a relay.
#[derive(Debug)]
pub(crate) struct Lock {
    pub(crate) refusal: Refusal,
    pub(crate) link: LinkId,
    /// The version of the relay's log, if it is unreadable.
    pub(crate) version: Option<VersionVector>,
    pub(crate) key: Option<UnknownKey>,
    /// Whether the key is unknown and a listing still shows that version, so that a download would fail again.
    pub(crate) is_unchanged: bool,
    pub(crate) retry_at: Time,
    pause: Duration,
}

impl Lock {
    pub(crate) fn new(refusal: Refusal, link: LinkId, now: Time, earlier: Option<&Self>) -> Self {
        let pause = earlier.map_or(PAUSE_MIN, |it| PAUSE_MAX.min(2 * it.pause));
        Self {
            refusal,
            link,
            version: None,
            key: None,
            is_unchanged: false,
            retry_at: now + pause,
            pause,
        }
    }

    pub(crate) fn error(&self) -> ProtocolError {
        let (code, value) = self.refusal;
        ProtocolError {
            code,
            value,
            reporter: Reporter::Here,
        }
    }
}
