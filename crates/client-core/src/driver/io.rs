//! What the driver needs from a shell.
//!
//! A method with a default serves a feature that only some shells have, such as sibling tabs or a stored outbox.

#![allow(unused_variables, reason = "the names document the default methods")]

use std::cell::Ref;
use std::future::Future;
use std::ops::{Deref, Range};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{
    Delta, Doc, Dot, EditError, HiddenEdit, MergeError, ReplicaId, VersionVector,
};
use driftwood_sync::{
    ChangeKind, Channel, DocumentName, ErrorCode, Frame, LinkId, Listing, ProtocolError, Time,
    WorkspaceEntry,
};

use super::{Document, Driver, Error, Lease, Login, Owner, RefusedWork, Setup, Workspace};
use crate::account::Destination;
use crate::command::Notice;
use crate::comparison_state::ComparisonState;
use crate::identity::Trust;
pub use crate::origin::{CopyOrigin, KnownRelays};
use crate::problem::MergeRefusal;
use crate::progress::Acks;
use crate::refused::{NewCopy, Plan, StoredCommits};

/// A client's environment, and the types of its open documents and workspaces.
pub trait Shell: Network + Storage + Deref<Target = Driver<Self>> {
    /// An open document.
    type Content: Content<Self>;
    /// The app's end of a document that it has opened.
    type Handle;
    /// The app's end of a workspace.
    type Index: Index<Self>;

    /// Builds an open document around the driver's state. It must not call the driver.
    fn create(
        &self,
        me: &Weak<Self::Content>,
        document: Document<Self>,
        decoded: Self::Decoded,
        handle: Option<Self::Handle>,
    ) -> Self::Content;
}

/// Time, randomness, tasks, tokens and events.
pub trait Host: Sized + 'static {
    /// The error that the app sees.
    type Error: Clone
        + From<Error<Self::Error>>
        + From<ProtocolError>
        + From<EditError>
        + From<MergeError>;

    /// Returns the time for the protocol, which never decreases.
    fn now(&self) -> Time;

    /// Returns the time of the system clock.
    fn system_time(&self) -> Time;

    /// Returns 64 random bits.
    fn random(&self) -> u64;

    /// Calls [`Driver::on_timer`] at a time, instead of the one that was set before.
    fn set_timer(&self, due: Option<Time>);

    /// Runs a future in the background. It must not be polled during this call.
    fn spawn_task(&self, task: Pin<Box<dyn Future<Output = ()>>>);

    /// Returns whether the app has a function that supplies tokens.
    fn has_token_source(&self) -> bool;

    /// Calls that function. `None` means that its answer is reported elsewhere.
    async fn request_login(&self) -> Result<Option<Login>, Self::Error>;

    /// Notifies the shell.
    fn on(&self, event: HostEvent<'_>);
}

/// A notification for the shell.
pub enum HostEvent<'a> {
    /// A notice of the core, after the driver has acted on it.
    Notice(Notice),
    /// The client retries its uploads, so those of attachments are due too.
    UploadRound,
    /// The stored copy of a document has changed.
    Written(&'a DocumentName),
    /// A closed document was edited or evicted, so a sibling tab that has it open must reread it.
    EditedClosed(&'a DocumentName),
    /// Something has changed while the client is suspended or [outdated](super::Driver::outdated), so its storage may never get it.
    UnstorableChange,
    /// All documents have moved to another replica ID. The name is that of the document that showed a fork.
    LeaseReplaced(Option<DocumentName>),
    /// The [refused work](Driver::refused) of a document has changed, so other tabs must read it again. A new entry is included.
    Refused(&'a DocumentName, Option<&'a RefusedWork>),
    /// The client has shut down. If it leaves unsent changes, the shell starts one with this setup after [`Restart::delay`], unless
    /// the app starts a client of the [same account](Setup::is_same_account) first.
    ///
    /// [`Restart::delay`]: super::Restart::delay
    End(Option<Box<Setup>>),
}

/// The links to relays and sibling tabs. A relay is identified by its index in [`Setup::relays`].
///
/// The shell reports their events to [`Driver::connected`], [`Driver::input`] and [`Driver::disconnected`].
pub trait Network: Host {
    /// Sends a message.
    fn send(&self, link: LinkId, channel: Option<Channel>, frame: Frame);

    /// Sends the messages that [`Self::send`] has collected.
    fn flush_links(&self) {}

    /// Closes a link. The shell dials its relay again after a delay.
    fn disconnect(&self, link: LinkId, code: u16, reason: ErrorCode);

    /// Starts to keep a connection to each relay, unless it does already. Before each attempt it calls [`Driver::dialling`].
    fn dial(&self);

    /// Makes the attempt that [`Driver::dialling`] has announced.
    fn connect(&self, relay: usize) {}

    /// Returns whether a [first attempt](Self::is_first_attempt) is announced, and waits for [`Self::connect`].
    fn is_attempt_due(&self) -> bool {
        false
    }

    /// Makes the next attempt early, because there is a new token.
    fn redial(&self) {}

    /// Makes the attempt that is in progress count as a [first](Self::is_first_attempt) one, and returns whether there is one. With
    /// `skips_delay`, it starts one unless the relay has asked for a pause. Its failure does not postpone the next regular attempt.
    fn dial_early(&self, skips_delay: bool) -> bool;

    /// Returns a number that changes with each step of an attempt before its link opens, if the host shows those steps.
    fn handshake_steps(&self) -> u32 {
        0
    }

    /// Closes the connections to the relays, and stops dialling.
    fn hang_up(&self);

    /// Returns whether a relay is being dialled, and no attempt or connection has failed since [`Self::dial`] or [`Self::dial_early`].
    fn is_first_attempt(&self) -> bool;

    /// Ends the links to other tabs, and makes new ones once this tab knows of all removals.
    fn rejoin_tabs(&self) {}
}

/// A copy as it is stored after one or more replacements.
pub struct Replacement<R> {
    /// The document.
    pub name: DocumentName,
    /// The copy.
    pub copy: StoredCopy<R>,
    /// The encoded [plans](Plan), oldest first.
    pub plans: Vec<Rc<[u8]>>,
    /// The copy's encoded [entries](crate::refused::Entry).
    pub entries: Vec<Vec<u8>>,
}

/// One owner's stored copy of a document.
#[derive(Clone, Default)]
pub struct StoredCopy<R> {
    /// The owner.
    pub owner: Owner,
    /// Whether anything is stored.
    pub exists: bool,
    /// The acknowledgements and the salt, unless they are missing or damaged.
    pub metadata: Option<(Acks, u64)>,
    /// The size of the records.
    pub bytes: usize,
    /// The outbox entries with their keys.
    pub outbox: Vec<(Rc<str>, Destination)>,
    /// The relays that the copy was last synced with.
    pub origin: Option<Destination>,
    /// The content, for [`Storage::decode`].
    pub records: R,
}

impl<R> StoredCopy<R> {
    /// Returns the acknowledgements.
    pub fn acks(&self) -> Acks {
        self.metadata.clone().unwrap_or_default().0
    }

    /// Returns whether every unacknowledged change has come from a relay. Once a copy has an origin, each other change is stored with
    /// an outbox entry, or by a client without a relay that marks the origin.
    pub(super) fn is_received(&self) -> bool {
        let is_unmarked = |it: &Destination| !it.is_local() && it.grants.is_empty();
        self.outbox.is_empty() && self.origin.as_ref().is_some_and(is_unmarked)
    }
}

/// A document that the stored outbox lists.
pub struct OutboxRow {
    /// The document.
    pub name: DocumentName,
    /// Where its changes go.
    pub destination: Destination,
}

/// A write that needs no open document.
pub enum Record<'a> {
    /// The state of the comparison with the current user's relays.
    Comparison(ComparisonState),
    /// This client's relays may have the copies that belong to the relays with these addresses. It holds for all owners.
    Related(&'a str),
    /// An outbox entry with its key.
    Outbox(&'a DocumentName, &'a Rc<str>, &'a Destination),
    /// An encoded [entry of refused work](crate::refused::Entry) with its ID, or with `None` its deletion. It must become durable
    /// together with the deltas that are queued right after it.
    Refused(&'a DocumentName, u64, Option<&'a [u8]>),
    /// The deletion of the attachments of a document that has neither a copy nor refused work.
    NoFiles(&'a DocumentName),
    /// The time at which the app last used a document, for [`Storage::evict`].
    Used(&'a DocumentName, Time),
}

/// The result of [`Storage::read_listing`].
#[derive(Default)]
pub struct FoundListing {
    /// The listing.
    pub listing: Listing,
    /// See [`Workspace::is_filled`].
    pub is_filled: bool,
}

/// A copy that a workspace no longer needs.
#[derive(Clone)]
pub struct Evictable {
    /// The document.
    pub name: DocumentName,
    /// The digest of the relay's version. A copy with any other version stays.
    pub digest: u64,
    /// Its size.
    pub bytes: u64,
    /// Whether it stays unless it was [used](Record::Used) since it was stored.
    pub needs_use: bool,
}

/// The result of [`Storage::evict`].
#[derive(Default)]
pub struct Evicted {
    /// The documents whose copies were removed.
    pub names: Vec<DocumentName>,
    /// Whether a later attempt can remove more, such as a copy that was used a moment ago.
    pub has_more: bool,
}

/// The result of [`Storage::find`].
#[derive(Default)]
pub struct Found<R> {
    /// The copy of the owner that was asked for.
    pub own: StoredCopy<R>,
    /// Whether that owner is a user, and there is a guest copy too.
    pub has_guest_copy: bool,
}

/// The result of [`Storage::decode`].
pub struct Decoded<D> {
    /// The content.
    pub content: D,
    /// Its version.
    pub version: VersionVector,
    /// Whether some records could not be read.
    pub is_damaged: bool,
    /// Whether the copy needs no repair or compaction, which only an open document does.
    pub is_plain: bool,
}

/// The stored documents. Writes are queued with [`Content::store`], and become durable in order.
///
/// A failed write stays queued. The shell reports the results to [`Driver::on_storage_event`].
pub trait Storage: Host {
    /// A stored document's content as it is read. The default is that of a missing document.
    type Records: Default;
    /// A stored document's content after decoding.
    type Decoded;
    /// What keeps other clients from a leased replica ID.
    type Lock;

    /// Returns whether the storage is open. Until then, documents work in memory.
    fn is_connected(&self) -> bool {
        true
    }

    /// Returns whether storage may become available.
    fn may_connect(&self) -> bool {
        true
    }

    /// Opens the storage, unless it is open. It may wait `extra` longer than usual.
    async fn open_storage(&self, extra: Duration) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Closes the storage of a client that has shut down and written everything.
    fn close_storage(&self) {}

    /// Returns whether an error rules out further attempts, because a later release has written the data.
    fn is_permanent(error: &Self::Error) -> bool {
        false
    }

    /// Returns whether an error of [`Self::open_storage`] shows that the host has no storage for this app, and thus no copies.
    fn is_denial(error: &Self::Error) -> bool {
        false
    }

    /// Starts to write the queue soon, unless a write has failed.
    fn commit(&self);

    /// Starts to write the queue now. Later reads see those writes.
    fn commit_now(&self);

    /// Returns why the last write failed, until one succeeds.
    fn write_failure(&self) -> Option<Self::Error>;

    /// Returns whether nothing is queued or being written.
    fn is_idle(&self) -> bool;

    /// Returns whether the storage is known to hold what it has reported as durable.
    fn is_intact(&self) -> bool {
        true
    }

    /// Returns whether the writes up to a result of [`Content::store_journal`] are durable.
    fn has_written(&self, mark: u64) -> bool {
        true
    }

    /// Reads an owner's copy after its queued writes, and looks for a guest copy.
    async fn find(
        &self,
        name: &DocumentName,
        owner: Owner,
    ) -> Result<Found<Self::Records>, Self::Error>;

    /// Reads an owner's copy.
    async fn read(
        &self,
        name: &DocumentName,
        owner: Owner,
    ) -> Result<StoredCopy<Self::Records>, Self::Error> {
        Ok(self.find(name, owner).await?.own)
    }

    /// Reads many copies of an owner after the queued writes. Unless `is_exact`, they may lack another client's latest changes.
    async fn read_all(
        &self,
        names: &[DocumentName],
        owner: Owner,
        is_exact: bool,
    ) -> Result<Vec<(DocumentName, StoredCopy<Self::Records>)>, Self::Error> {
        Ok(Vec::new())
    }

    /// Returns the copy that a workspace without storage keeps in memory.
    fn read_memory(&self, name: &DocumentName) -> StoredCopy<Self::Records> {
        StoredCopy::default()
    }

    /// Drops those copies, because storage has become available or another user has signed in.
    fn forget_memory(&self, is_new_user: bool) {}

    /// Adds the journal to a copy, for a document that has recorded one in memory.
    async fn read_journal(
        &self,
        name: &DocumentName,
        copy: &mut StoredCopy<Self::Records>,
    ) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Moves changes that wait outside the storage into their copies. Returns whether that succeeded.
    async fn complete_copies(&self) -> bool {
        true
    }

    /// Adds the records of another copy.
    fn combine(records: &mut Self::Records, other: Self::Records) {}

    /// Decodes a copy, which will be edited under this replica ID.
    fn decode(
        &self,
        replica: ReplicaId,
        records: Self::Records,
    ) -> Result<Decoded<Self::Decoded>, Self::Error>;

    /// Starts to move a guest copy to a user. The future waits for that.
    fn adopt(
        &self,
        name: &DocumentName,
        user: Rc<str>,
    ) -> impl Future<Output = Result<(), Self::Error>> + 'static {
        async { Ok(()) }
    }

    /// Starts to store the signed-in user for the calls of a sign-out. The future returns whether that succeeded.
    fn remember_user(&self, user: &str) -> impl Future<Output = bool> + 'static {
        async { true }
    }

    /// Reads the outbox entries of a user and of the guest. Unless `is_exact`, they may lack another client's latest changes.
    async fn read_outbox(
        &self,
        user: Owner,
        is_exact: bool,
    ) -> Result<Vec<OutboxRow>, Self::Error> {
        Ok(Vec::new())
    }

    /// Returns the outbox entries that wait for [`Self::complete_copies`].
    fn unstored_outbox(&self, user: Option<&str>) -> Vec<(DocumentName, Destination)> {
        Vec::new()
    }

    /// Reads the state of the comparison with the current user's relays.
    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Self::Error>;

    /// Queues a record for an owner.
    fn store_record(&self, owner: Owner, record: Record<'_>);

    /// Lists the copies to compare; see [`Command::ListCopies`](crate::Command::ListCopies).
    async fn list_copies(
        &self,
        state: &ComparisonState,
        is_first: bool,
    ) -> Result<Vec<DocumentName>, Self::Error>;

    /// Reads which relays the copies of the current user and of the guest may belong to.
    async fn read_known_relays(&self) -> Result<KnownRelays, Self::Error> {
        Ok(KnownRelays::default())
    }

    /// Records the grants of the current token, for [`Self::has_other_grants`].
    async fn record_grants(&self) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Returns whether the current user's copies may have been stored under other grants than the current token's.
    async fn has_other_grants(&self) -> Result<bool, Self::Error> {
        Ok(true)
    }

    /// Lists the copies of the current user and of the guest whose names start with a prefix.
    async fn list_origins(&self, prefix: &str) -> Result<Vec<CopyOrigin>, Self::Error> {
        Ok(Vec::new())
    }

    /// Reads the records of a copy after its queued writes. It may leave out those that `since` includes.
    async fn read_commits(
        &self,
        name: &DocumentName,
        owner: Owner,
        since: &VersionVector,
    ) -> Result<StoredCommits, Self::Error> {
        Ok(StoredCommits::default())
    }

    /// Replaces a copy, deletes its [blocked entry](crate::refused::BLOCKED), [renumbers](NewCopy::renumber) the
    /// others and adds the new one, all or nothing. Every client that has the copy open must call [`Driver::on_copy_replaced`]
    /// before it stores to it again, and this one before this returns.
    ///
    /// A [revocation](Plan::is_revocation) also deletes the journal, the expired copy, and the attachments that are neither unsent
    /// nor [mentioned](crate::refused::mentions) by an entry.
    ///
    /// Returns `false`, with nothing written, if the copy has changes that the plan does not know.
    async fn replace_copy(&self, copy: NewCopy) -> Result<bool, Self::Error> {
        Ok(false)
    }

    /// Returns the plans of a copy's replacements, oldest first, if another tab or a closed document may still hold the old copy.
    fn plans(&self, name: &DocumentName, owner: Option<&str>) -> Vec<Plan> {
        Vec::new()
    }

    /// Reads the entries of [`Record::Refused`] of a user and of the guest, after the queued writes.
    async fn read_refused(&self, user: Owner) -> Result<Vec<(DocumentName, Vec<u8>)>, Self::Error> {
        Ok(Vec::new())
    }

    /// Applies the removals by other clients.
    async fn apply_removals(&self) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Removes the least recently used of some copies, until they add up to `bytes`. It leaves those that were used
    /// within `recent`, and those with anything that a relay lacks. Clients learn of it as of a [`Removal::evicts`](super::Removal::evicts).
    async fn evict(
        &self,
        owner: Owner,
        copies: Vec<Evictable>,
        (bytes, recent): (u64, Range<Time>),
    ) -> Result<Evicted, Self::Error> {
        Ok(Evicted::default())
    }

    /// Reads the stored listing of a workspace.
    async fn read_listing(
        &self,
        prefix: &str,
        user: Owner,
    ) -> Result<Option<FoundListing>, Self::Error>;

    /// Leases `wanted` if it is free, and otherwise another replica ID.
    async fn lease(&self, wanted: Option<ReplicaId>) -> Lease<Self::Lock>;

    /// Returns when a pooled ID that is not [unique](Lease::is_unique) may write without a relay's confirmation.
    fn trust(&self) -> Trust {
        Trust::WithManyIds
    }

    /// Removes an ID from the pool, and cancels its queued return. Returns whether that succeeded.
    async fn retire(&self, replica: ReplicaId) -> bool;

    /// Returns whether a burst of edits may be sent before it is stored.
    fn may_send_first(&self) -> bool {
        false
    }

    /// Queues the return of a retired ID to the pool. It must not become durable without the writes that are queued or running.
    fn return_to_pool(&self, lease: &Lease<Self::Lock>) {}

    /// Retires an ID without the storage, which has failed in this way and may be hanging. Returns whether it did.
    fn retire_without_storage(&self, replica: ReplicaId, failure: &Self::Error) -> bool {
        false
    }
}

/// A write to the stored copy of an open document.
#[derive(Clone, Copy)]
pub enum Write<'a> {
    /// Appends an encoded delta.
    Delta {
        /// The delta.
        delta: &'a Arc<[u8]>,
        /// The version that it depends on.
        from: &'a VersionVector,
        /// The version entries that it raises.
        to: &'a VersionVector,
    },
    /// Appends the whole document, because the copy may lack earlier records.
    Snapshot,
    /// Writes the document's acknowledgements and salt.
    Metadata {
        /// Whether the queued records are the whole copy.
        is_first: bool,
        /// Whether some of the stored acknowledgements are no longer true.
        is_withdrawal: bool,
    },
    /// Writes the outbox entry with this key, or with `None` deletes it.
    Outbox(&'a Rc<str>, Option<&'a Destination>),
    /// Writes [`StoredCopy::origin`].
    Origin(&'a Destination),
    /// Directs all further writes to the copy of the document's current owner.
    Owner,
}

/// A notification for the app's end of a document.
#[derive(Clone)]
pub enum Event<E> {
    /// The status may have changed.
    Status,
    /// Storage has failed.
    Storage(E),
    /// Storage works again. The flag is whether the document has worked in memory so far.
    StorageRecovered(bool),
    /// An error that does not concern storage.
    Error(E),
    /// The document was closed without the app asking for it.
    Evicted(E),
    /// A concurrent deletion has hidden an edit of this device. The app must learn of it even if the document is closed.
    EditHidden(HiddenEdit),
    /// The document is about to be emptied, because its unsent changes are discarded.
    Resetting,
    /// The document is about to be emptied and filled again, without a refused commit. Waits for other changes go on.
    Restarting,
    /// The token was replaced by one with this [`Login::identity`].
    Identity(String),
}

/// A point in the life of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It is about to sync, so other tabs must learn whether it is encrypted.
    Syncing,
    /// It has been opened, or has been connected to its stored copy.
    Opened,
    /// More changes are durable.
    Stored,
    /// It has a relay's changes.
    Synced,
    /// It is about to be closed in the ordinary way.
    Closing,
    /// It is about to be closed with changes that may not be stored.
    ClosingUnstored,
    /// It was edited without being opened, and the edits are durable.
    DraftStored,
    /// Its copy was removed, because the user may no longer read it.
    Revoked,
    /// It has stopped syncing.
    Detached,
}

/// Computes a change from a document's content. It is called once.
pub type MakeChange<'a, E> = &'a mut dyn FnMut(&Doc) -> Result<Option<Delta>, E>;

/// The content of an open document, and the app's end of it.
pub trait Content<S: Shell>: Deref<Target = Document<S>> + 'static {
    /// Returns the version, including uncommitted edits.
    fn version(&self) -> Ref<'_, VersionVector>;

    /// Commits the pending edits, and passes their delta to the protocol.
    fn commit(&self);

    /// Makes later edits use this replica ID. There are no pending edits.
    fn set_replica(&self, replica: ReplicaId);

    /// Merges a peer's delta, with [`Doc::merge_as_writer`].
    fn merge_remote(&self, delta: &Arc<[u8]>) -> Result<(), MergeRefusal>;

    /// Asks the content what earlier merges have left to do, unless it is not in memory. `ask` must not edit it.
    fn with_doc<T>(&self, ask: impl FnOnce(&mut Doc) -> T) -> Option<T>;

    /// Merges a stored copy.
    fn merge_decoded(&self, decoded: S::Decoded) -> Result<(), S::Error>;

    /// Merges a result of [`Self::encode_whole`], which the next commit stores and sends.
    fn merge_retained(&self, state: &[u8]) -> Result<(), S::Error> {
        Ok(())
    }

    /// Computes a change, merges it and passes it to the protocol. Returns whether there was one.
    fn change(&self, make: MakeChange<'_, S::Error>) -> Result<bool, S::Error>;

    /// Encodes the changes that a peer lacks. Also returns the version that must be durable before they are sent.
    fn export(&self, since: &VersionVector, anchors: &[Dot]) -> (VersionVector, Vec<Arc<[u8]>>);

    /// Encodes the document as one delta, to keep it in memory; see [`Options::outlives_storage`](super::Options::outlives_storage).
    fn encode_whole(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Replaces the content with an encoded state, or with nothing. Returns whether the state was merged.
    fn replace(&self, state: Option<&[u8]>) -> bool {
        false
    }

    /// Replaces the content with a copy that [`Storage::replace_copy`] has written.
    fn restart(&self, decoded: S::Decoded) -> Result<(), S::Error> {
        self.replace(None);
        self.merge_decoded(decoded)
    }

    /// Returns the content for a background document that finishes the upload, unless it is too large to keep.
    fn copy_for_upload(&self) -> Option<S::Decoded> {
        None
    }

    /// Queues a write.
    fn store(&self, write: Write<'_>);

    /// Queues the journal, if there is one. Returns a mark for [`Storage::has_written`].
    fn store_journal(&self) -> u64 {
        0
    }

    /// Returns whether the outbox entry with this key is queued, and will be written with the next transaction.
    fn is_entry_queued(&self, key: &Rc<str>) -> bool {
        false
    }

    /// Returns whether the copy has stored changes that can only be merged after a download.
    fn has_unmerged_changes(&self) -> bool {
        false
    }

    /// Returns whether the stored copy still has content that was erased or discarded, which [`Self::tidy`] removes.
    fn holds_removed_content(&self) -> bool {
        false
    }

    /// Does the maintenance of the stored copy that must not wait for a later session.
    async fn tidy(&self) {}

    /// Reads the copy from before the document's expiry. One that has nothing left to recover is removed instead.
    async fn read_expired(&self) -> Result<Option<Doc>, S::Error>;

    /// Notifies the app.
    fn emit(&self, event: Event<S::Error>);

    /// Notifies the shell.
    fn on(&self, stage: Stage) {}
}

/// A notification for the app's end of a workspace.
pub enum WorkspaceEvent<'a, E> {
    /// The listing or the status may have changed.
    Status,
    /// An entry of the listing has changed.
    Entry(&'a WorkspaceEntry, Option<ChangeKind>),
    /// A local copy has changed, in this client or another. With `None`, any copy may have appeared or disappeared.
    Written(Option<&'a str>),
    /// An error has occurred.
    Error(E),
    /// An error has ended the workspace, which must now be closed.
    Ended(E),
}

/// A request about the lock of the tab that downloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Candidacy {
    /// Releases the lock, or stops waiting for it.
    Withdraw,
    /// Waits for the lock.
    Queue,
    /// Takes the lock from its holder, which then waits for it again.
    Steal,
}

/// The app's end of a workspace, with the rows that it derives from the local copies. [`Workspace::run_loop`] runs one of the
/// asynchronous methods at a time, except for [`Self::store_caches`].
pub trait Index<S: Shell>: 'static {
    /// Notifies the app. It must not call the driver.
    fn tell(&self, event: WorkspaceEvent<'_, S::Error>);

    /// Updates the rows of some documents, or with `None` of all. It reports each version to [`Workspace::set_stored`].
    async fn update(
        &self,
        workspace: &Workspace<S>,
        names: Option<&[DocumentName]>,
    ) -> Result<(), S::Error> {
        Ok(())
    }

    /// Derives the rows of some documents from their [fields](WorkspaceEntry::fields) or their local copies, and reports to
    /// [`Workspace::set_kept`] which of them to keep. Only a workspace that [has rows](super::Partial::has_rows) calls it.
    async fn choose(
        &self,
        workspace: &Workspace<S>,
        names: &[DocumentName],
    ) -> Result<(), S::Error> {
        Ok(())
    }

    /// Stores some of the waiting downloads, and returns whether there were any.
    async fn store_downloads(&self, workspace: &Workspace<S>) -> Result<bool, S::Error> {
        Ok(false)
    }

    /// Stores the shell's own caches, and the listing if that is asked for. Returns whether the listing was stored.
    async fn store_caches(&self, workspace: &Workspace<S>, with_listing: bool) -> bool {
        false
    }

    /// Replaces the previous request, and later reports to [`Workspace::on_lock`]. Returns `false` if there are no locks.
    fn compete(&self, candidacy: Candidacy) -> bool {
        false
    }

    /// Returns whether attachments are being transferred.
    fn has_transfers(&self) -> bool {
        false
    }
}
