//! A broken promise, with the circumstances that tell one fault from another.

use std::fmt::{self, Display, Formatter};

use driftwood_sync::{DocumentName, ErrorCode, Level};

use crate::device::Code;
use crate::story::DeviceSetup;

/// A guarantee that the simulation checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// What was saved on a device reaches every device, unless its user discarded it.
    NothingIsLost,
    /// When faults stop, that happens in a bounded time and without reopening anything, or an error names the document and the cause.
    NothingIsStuck,
    /// No status claims more than the relay holds.
    StatusIsTrue,
    /// No dot is reused, nothing deleted returns without an edit, and nothing crosses from one account to another.
    CopiesAgree,
    /// A named version reads as it did when it was named, apart from erased content, until it is forgotten or its document is discarded.
    NamedVersionsStay,
    /// Erased content is in no version, and in no backup that begins after the next version has ended.
    ErasedContentGoes,
    /// A destroyed or wiped copy is not stored again, and a purged or revoked document leaves the listings for good.
    RemovalsLast,
    /// Nothing expires unless it has really been deleted, or unreferenced, for the whole period.
    NothingExpiresEarly,
    /// A relay gets only sealed deltas of an encrypted document.
    RelaysCannotRead,
    /// A workspace's calls on one name take effect in the order in which they were made, also across `close()`.
    CallsKeepTheirOrder,
    /// `synced()` settles while other devices keep writing.
    WaitsEnd,
    /// A device that has made no edit has nothing unsent, unless its relay has lost data.
    ReadersHaveNothingUnsent,
    /// No relay holds what its rules forbid, and each commit is either accepted once or listed as refused.
    RulesHold,
}

/// A statement that a client makes to its app.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// `saved()`, or the status, confirms this level.
    Saved(Level),
    /// `unsent()` leaves the document out.
    NotUnsent,
    /// `synced()` succeeds.
    Synced,
}

/// Why a relay lacks changes that a device has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// It held all of them before a restore or a wipe.
    Forgotten,
    /// The first release stored the ones that it never held.
    FirstRelease,
    /// Some have never reached it.
    NeverReceived,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The claim covers changes that the relay lacks.
    FalseClaim(Claim, Lack),
    /// The claim covers a file that the relay lacks.
    FalseFileClaim(Claim, Lack),
    /// The relay lacks a file. The error is the one that the app got.
    FileNotUploaded(Lack, Option<Code>),
    /// The client has not noticed that the user copied or removed the reference to a file.
    ReferenceIgnored,
    /// The client still waits for a file that the relay has, or that the user has removed.
    FileNeverSaved,
    /// The download of a file that the relay has does not succeed.
    FileNotDownloaded,
    /// A document refers to a file that no relay has ever had, and no app was told.
    ReferenceWithoutFile,
    /// As `StaleRefusal`, for a file.
    StaleFileRefusal(ErrorCode),
    /// Changes are reported as saved on the device, and are not.
    NotStored,
    /// An edit has stayed only in memory for longer than promised.
    StoredLate,
    /// The document is reported as synced, and lacks changes that the relay had when the connection began.
    SyncedTooEarly,
    /// `open` has resolved with a loaded document that lacks changes which the relay had when the call was made.
    LoadedTooEarly,
    /// The document is reported as synced on a connection that ended while the device slept.
    SyncedAfterSleep,
    /// `saved()` still waits a second after the relay has all changes.
    SlowAcknowledgement,
    /// An edit got another replica ID than the document showed before.
    ReplicaIdChanged,
    /// The journal lacks a version that the device had.
    JournalGap,
    /// The relay lacks changes. The error is the one that the app got.
    NotUploaded(Lack, Option<ErrorCode>),
    NotDownloaded,
    /// The client reports remaining work, although there is none.
    NeverSynced,
    /// A document that is in sync keeps its error.
    LingeringError,
    /// The client still reports a refused login, although it has a connection with a valid token.
    LingeringLoginRefusal,
    /// The linked relays hold different changes.
    NotReplicated,
    /// The refusal's cause had ended, and only a new connection retried the upload.
    StaleRefusal(ErrorCode),
    /// The refusal remains after the user has discarded a document that the relay never accepted.
    RefusedAfterDiscard(ErrorCode),
    /// A relay has expired a live document, or deleted a file that the document refers to.
    FreedInUse,
    /// A relay has freed something this many milliseconds after it came into disuse, or after the relay was restored.
    FreedEarly(u64),
    /// A relay has freed something in a document of which its known peer had further changes.
    FreedUnheard,
    /// The copy from before an expiry does not bring the content back.
    NotRecovered(String),
    /// A relay's history lacks the present, has a wrong version, or names a wrong author.
    WrongHistory(String),
    /// A named version is gone, or has another name or other content.
    NamedVersionChanged(String),
    ErasedContentStays(String),
    /// A destroyed or wiped change is stored again without a relay's help, or a signed-out app has stored a document.
    RemovedCopyReturns,
    /// A part of a copy is still stored when its removal has committed.
    RemovedCopyStays(String),
    /// A workspace lists a purged document, or a relay has got it back.
    PurgedDocumentReturns,
    /// A purged document counts as unsent, although the relay had all its changes or the app was not told of the purge.
    PurgedButUnsent,
    /// A workspace lists a document to which the user has no access.
    RevokedButListed,
    /// A device keeps the copy of such a document.
    RevokedCopyStays,
    /// A device has removed the copy of a user who has always had access.
    RevokedWithoutCause,
    /// A bulk edit saw an existing document as empty.
    UpdatedAsEmpty,
    /// A document that the app has just opened lacks changes that the client had.
    OpenedBehind,
    /// A call has taken effect after a later one, has missed the change of an earlier one, or was ended by `close()`.
    OutOfOrder,
    /// A call has failed because its document is not downloaded, although the client was online throughout.
    SkippedDownload,
    /// `synced()` stays pending while another device keeps writing.
    EndlessWait,
    /// The document counts as unsent on a device that has only read.
    UnsentWithoutEdit,
    DotReused,
    /// A relay has a change that is not stored, and its replica ID is in the pool. A crash could lead to a reused dot.
    DotReusable,
    /// A relay has received a plain delta of an encrypted document.
    PlainUpload,
    /// A sealed log cannot be decrypted or merged.
    UnreadableLog(String),
    /// The text is not the one that the version stands for.
    WrongContent(String),
    /// The workspace lists a deleted document, or hides a live one.
    WrongListing,
    /// A user has changes of the other user that no relay gave them.
    CrossedAccounts,
    /// A relay holds a change that its rules forbid.
    RuleBroken,
    /// The insertion of this letter is neither on a relay nor listed as refused.
    RefusedWorkLost(char),
    /// The insertion of this letter is listed as refused twice, or although a relay has accepted it.
    RefusedWorkDoubled(char),
    /// An evicted copy had something that no relay has.
    EvictedWork,
    /// A copy that the app does not keep stays beyond the limit of the cache.
    NotEvicted,
    /// A workspace's row differs from the relay's document.
    WrongRow(String),
    /// The run ended with a panic, or never came to rest.
    Crash(String),
}

/// A broken promise.
#[derive(Clone, Debug)]
pub struct Violation {
    pub(crate) kind: Kind,
    /// The device's index and setup, unless a relay is at fault.
    pub(crate) device: Option<(usize, DeviceSetup)>,
    pub(crate) document: Option<DocumentName>,
    /// Whether the app had the document open.
    pub(crate) is_open: bool,
    /// The time since the story began.
    pub(crate) at_ms: u64,
}

impl Violation {
    /// Returns the promise that was broken.
    pub fn promise(&self) -> Promise {
        match self.kind {
            Kind::NotStored
            | Kind::StoredLate
            | Kind::EvictedWork
            | Kind::JournalGap
            | Kind::ReferenceWithoutFile
            | Kind::NotRecovered(_)
            | Kind::UnreadableLog(_)
            | Kind::Crash(_) => Promise::NothingIsLost,
            Kind::RuleBroken | Kind::RefusedWorkLost(_) | Kind::RefusedWorkDoubled(_) => {
                Promise::RulesHold
            }
            Kind::OutOfOrder => Promise::CallsKeepTheirOrder,
            Kind::EndlessWait => Promise::WaitsEnd,
            Kind::UnsentWithoutEdit => Promise::ReadersHaveNothingUnsent,
            Kind::PlainUpload => Promise::RelaysCannotRead,
            Kind::FreedInUse | Kind::FreedEarly(_) | Kind::FreedUnheard => {
                Promise::NothingExpiresEarly
            }
            Kind::NotUploaded(..)
            | Kind::SkippedDownload
            | Kind::FileNotUploaded(..)
            | Kind::FileNeverSaved
            | Kind::FileNotDownloaded
            | Kind::ReferenceIgnored
            | Kind::StaleFileRefusal(_)
            | Kind::NotDownloaded
            | Kind::NotEvicted
            | Kind::NeverSynced
            | Kind::LingeringError
            | Kind::LingeringLoginRefusal
            | Kind::NotReplicated
            | Kind::PurgedButUnsent
            | Kind::StaleRefusal(_)
            | Kind::RefusedAfterDiscard(_)
            | Kind::SlowAcknowledgement => Promise::NothingIsStuck,
            Kind::FalseClaim(..)
            | Kind::FalseFileClaim(..)
            | Kind::SyncedTooEarly
            | Kind::LoadedTooEarly
            | Kind::SyncedAfterSleep
            | Kind::WrongHistory(_)
            | Kind::ReplicaIdChanged => Promise::StatusIsTrue,
            Kind::DotReused
            | Kind::DotReusable
            | Kind::WrongContent(_)
            | Kind::WrongListing
            | Kind::WrongRow(_)
            | Kind::UpdatedAsEmpty
            | Kind::OpenedBehind
            | Kind::CrossedAccounts => Promise::CopiesAgree,
            Kind::RemovedCopyReturns
            | Kind::RemovedCopyStays(_)
            | Kind::PurgedDocumentReturns
            | Kind::RevokedCopyStays
            | Kind::RevokedWithoutCause
            | Kind::RevokedButListed => Promise::RemovalsLast,
            Kind::NamedVersionChanged(_) => Promise::NamedVersionsStay,
            Kind::ErasedContentStays(_) => Promise::ErasedContentGoes,
        }
    }
}

impl Display for Violation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} is broken: {:?}", self.promise(), self.kind)?;
        if let Some((index, setup)) = &self.device {
            write!(f, ", on device {index} ({:?})", setup.profile)?;
        }
        if let Some(document) = &self.document {
            let state = if self.is_open { "open" } else { "closed" };
            write!(f, ", in the {state} document {document}")?;
        }
        write!(f, ", after {} ms", self.at_ms)
    }
}
