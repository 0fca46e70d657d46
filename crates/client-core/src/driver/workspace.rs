//! Runs a workspace: its index of the local copies, its downloads and the app's calls.
//!
//! Every client subscribes to the listing itself. Of several clients on one storage only the leading one downloads, and the others
//! learn of the stored documents through [`Driver::on_copy_written`].

mod actions;
mod bulk;
mod downloads;
mod election;
mod eviction;
mod following;
mod index;
mod listing;
mod partial;
mod rights;
mod status;
mod updates;
mod waiting;

use std::cell::{Ref, RefCell, RefMut};
use std::future::Future;
use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, Interest, Keep, Listing, Scope, WorkspaceEntry};

pub use self::actions::Task;
pub use self::bulk::{Editor, LoadDraft};
pub use self::downloads::{Download, DownloadResult};
use self::election::Election;
use self::following::Following;
use self::index::Indexing;
use self::listing::StoredListing;
pub(crate) use self::listing::part_of;
pub use self::partial::Partial;
use self::partial::Rows;
pub use self::status::{Backlog, SyncState};
pub use self::waiting::SyncWait;
use super::io::{Event, FoundListing, HostEvent, Index as _, Shell, WorkspaceEvent};
use super::{Driver, Error, Owner, RemovalKind};
use crate::activity::Activity;
use crate::client::Core;
use crate::workspace::Knowledge;

/// The app's subscription to the documents under a prefix. Those of one client with the same prefix share one listing.
pub struct Workspace<S: Shell> {
    /// The client.
    pub client: Rc<S>,
    /// The prefix.
    pub prefix: String,
    /// The app's end.
    pub index: S::Index,
    state: RefCell<Subscription<S::Error>>,
    /// Resumes the loop.
    work: Activity,
    /// Resumes the tasks that watch the status.
    progress: Activity,
}

/// The state of a [`Workspace`].
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Subscription<E> {
    user: Owner,
    persistent: bool,
    has_ended: bool,
    is_wiped: bool,
    has_read_listing: bool,
    /// Whether the workspace started before it could read the storage, so that it learns of the local copies late.
    has_late_copies: bool,
    /// The listing while it is being read from storage. [`Workspace::start`] passes it to the protocol.
    staged: Option<BTreeMap<DocumentName, WorkspaceEntry>>,
    /// The rest of that listing.
    staged_rest: Listing,
    partial: Partial,
    rows: Rows,
    /// A hash of the grants that the listing's [rights] belong to.
    grants: Option<u64>,
    /// Which documents this client downloads, if it leads.
    leads: Option<Keep>,
    /// The number of the app's calls that have not ended.
    pub(super) calls: usize,
    election: Election,
    following: Following,
    indexing: Indexing,
    /// The number of failures of the loop, and the last one.
    failures: (u32, Option<E>),
    listing: StoredListing,
}

impl<S: Shell> Workspace<S> {
    /// Registers a workspace. It takes over one [hold](Driver::retain) on the client.
    pub fn new(client: Rc<S>, prefix: String, index: S::Index) -> Rc<Self> {
        let state = Subscription {
            user: client.setup().owner(),
            persistent: false,
            has_ended: false,
            is_wiped: false,
            has_read_listing: false,
            has_late_copies: false,
            staged: Some(BTreeMap::new()),
            staged_rest: Listing::default(),
            partial: Partial::default(),
            rows: Rows::default(),
            grants: None,
            leads: None,
            calls: 0,
            election: Election::default(),
            following: Following::default(),
            indexing: Indexing::default(),
            failures: (0, None),
            listing: StoredListing::default(),
        };
        let workspace = Rc::new(Self {
            client,
            prefix,
            index,
            state: RefCell::new(state),
            work: Activity::default(),
            progress: Activity::default(),
        });
        let open = &workspace.client.workspaces;
        open.borrow_mut().push(workspace.clone());
        workspace.report_loading(&mut workspace.client.core_mut());
        if let Some(refusal) = workspace.client.refusal() {
            workspace.index.tell(WorkspaceEvent::Error(refusal));
        }
        workspace
    }

    fn state(&self) -> Ref<'_, Subscription<S::Error>> {
        self.state.borrow()
    }

    pub(super) fn state_mut(&self) -> RefMut<'_, Subscription<S::Error>> {
        self.state.borrow_mut()
    }

    /// Returns the user whose stored copies the workspace lists, in addition to the guest copies.
    pub fn user(&self) -> Owner {
        self.state().user.clone()
    }

    /// Replaces that user, and returns the previous one.
    pub fn replace_user(&self, user: Owner) -> Owner {
        std::mem::replace(&mut self.state_mut().user, user)
    }

    /// Returns whether the listing has passed to the protocol.
    fn has_started(&self) -> bool {
        self.state().staged.is_none()
    }

    /// Tells the core which encrypted workspaces have yet to start, so that the outbox does not overtake their trial of the keys.
    fn report_loading(&self, core: &mut Core<S::Error>) {
        if is_reserved(&self.prefix) {
            let mut all = self.client.workspaces();
            all.retain(|it| is_reserved(&it.prefix) && !it.has_started() && !it.has_ended());
            core.expect_workspaces(all.iter().map(|it| it.prefix.as_str().into()).collect());
        }
    }

    /// Returns whether a name belongs to the workspace.
    pub fn covers(&self, name: &DocumentName) -> bool {
        self.client
            .node()
            .workspace_covers(&self.prefix, name.as_str())
    }

    /// Returns whether the relay lists a document, and nothing in the listing shows that a copy with this version has its download.
    /// It also answers while the stored listing is being loaded.
    pub fn may_lack_download(&self, name: &DocumentName, version: &VersionVector) -> bool {
        let (node, staged) = (self.client.node(), &self.state().staged);
        let entry =
            (node.workspace_entry(&self.prefix, name)).or_else(|| staged.as_ref()?.get(name));
        let listed = entry
            .filter(|it| !it.was_current())
            .and_then(WorkspaceEntry::listed_digest);
        listed.is_some_and(|it| it != version.digest())
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state().has_ended
    }

    pub(super) fn is_wiped(&self) -> bool {
        self.state().is_wiped
    }

    /// Returns whether the workspace has been connected to storage.
    pub fn is_persistent(&self) -> bool {
        self.state().persistent
    }

    /// Returns whether the workspace may read and write the storage.
    pub fn is_stored(&self) -> bool {
        self.is_persistent() && !self.state().has_ended && self.client.is_connected()
    }

    /// Returns whether this device may have stored documents that the workspace cannot read yet.
    pub fn is_unreadable(&self) -> bool {
        let client = &self.client;
        !self.is_persistent()
            && (client.is_connected() || client.open_failure().is_some_and(|it| !S::is_denial(&it)))
    }

    /// Connects to the storage if there is one. Returns whether a listing from an earlier session was loaded. After a failure, the
    /// client tries to reach the storage in the background.
    pub async fn attach(&self) -> Result<bool, S::Error> {
        let result = self.read_listing().await;
        result.inspect_err(|_| self.client.schedule_recovery())
    }

    async fn read_listing(&self) -> Result<bool, S::Error> {
        let client = &self.client;
        if !client.is_connected() {
            return client.open_failure().map_or(Ok(false), Err);
        }
        // Earlier removals must not close the workspace.
        client.apply_removals().await?;
        self.state_mut().persistent = true;
        let user = client.setup().owner();
        self.replace_user(user.clone());
        let stored = client.read_listing(&self.prefix, user).await?;
        // A listing is stored for the addresses that it came from.
        if stored.is_none() && client.options.has_outbox() {
            client.check_copies(&self.prefix).await?;
            self.end_doubts();
        }
        if !std::mem::replace(&mut self.state_mut().has_read_listing, true) && self.has_started() {
            // The workspace has started while the storage was failing. A relay does not list what it has purged.
            self.configure(stored.unwrap_or_default().listing.entries);
            self.state_mut().has_late_copies = true;
            return Ok(false);
        }
        let Some(FoundListing {
            mut listing,
            is_filled,
        }) = stored.filter(|_| !self.has_started())
        else {
            return Ok(false);
        };
        let state = &mut *self.state_mut();
        let staged = state.staged.insert(BTreeMap::new());
        for mut entry in std::mem::take(&mut listing.entries) {
            // The copy may have been removed since.
            entry.set_stored(&VersionVector::new());
            staged.insert(entry.name().clone(), entry);
        }
        state.listing.on_read(listing.selection.is_some());
        state.rows.is_filled =
            is_filled && (listing.selection.is_some() || !state.partial.has_rows);
        state.grants = Some(rights::take_grants(&mut listing.cursor));
        state.staged_rest = listing;
        Ok(true)
    }

    /// Records the version of a local copy, which is empty if there is none.
    pub fn set_stored(&self, name: &DocumentName, version: &VersionVector) {
        if let Some(staged) = &mut self.state_mut().staged {
            let entry = staged.entry(name.clone());
            return (entry.or_insert_with(|| WorkspaceEntry::new(name.clone())))
                .set_stored(version);
        }
        if self.has_ended() {
            // The listing may be another user's by now.
            return;
        }
        if version.is_empty() && self.has_unstored_purged_copy(name) {
            // Without a copy the listing would forget the purge, and show the document again once its write succeeds.
            return;
        }
        let is_late = self.state().has_late_copies && !version.is_empty() && self.is_unknown(name);
        let was_unread = self.client.core_mut().storage.unread.remove(name);
        if !(version.is_empty() || was_unread || self.state().has_late_copies) {
            self.spare_if_unlisted(name);
        }
        self.client.update(|core| {
            core.set_stored(name, version);
            // The relay's answer concerned an empty document, so the listing has not recorded a refusal.
            // The protocol would open a late copy only after a delay, during which the workspace would count as synced.
            if was_unread || is_late {
                core.refresh(name.clone());
            }
        });
    }

    /// Returns whether the relay's listing is complete, and the document is neither listed nor known to be stored.
    fn is_unknown(&self, name: &DocumentName) -> bool {
        let node = self.client.node();
        let status = node.workspace_status(&self.prefix);
        let entry = node.workspace_entry(&self.prefix, name);
        status.is_some_and(|it| it.listed)
            && entry.is_none_or(|it| !it.is_listed() && !it.is_stored())
    }

    /// Returns whether a document is listed as purged, and the client may keep changes of it that it has not stored yet.
    fn has_unstored_purged_copy(&self, name: &DocumentName) -> bool {
        let client = &self.client;
        client.core().is_listed_as_purged(name) && {
            let kept = client.process.unsent_for(&client.setup());
            client.write_failure().is_some() || kept.iter().any(|(other, _)| other == name)
        }
    }

    /// Subscribes to the relay's listing. Call it once, after [`Self::set_stored`] for each local copy.
    pub fn start(&self) {
        let staged = self.state_mut().staged.take();
        let staged = staged.filter(|_| !self.has_ended()).unwrap_or_default();
        self.configure(staged.into_values().collect());
        self.note_stored_listing();
        self.mark_all_rows();
        self.review_rights();
        // This workspace has not heard of the copies that were written while it loaded, and the other may close before it lists them.
        let is_behind = |it: &Rc<Self>| !std::ptr::eq(&raw const **it, self) && it.is_indexing();
        if self.sharing_listing().iter().any(is_behind) {
            self.rescan();
        }
    }

    /// Starts or stops downloading documents in this client.
    pub fn set_leading(&self, keep: Option<Keep>) {
        self.state_mut().leads = keep;
        if self.has_started() {
            self.configure(Vec::new());
        }
    }

    /// Passes every entry of the listing to the app.
    pub fn emit_entries(&self) {
        for entry in self.client.node().workspace_entries(&self.prefix) {
            self.index.tell(WorkspaceEvent::Entry(entry, None));
        }
    }

    /// Passes the changed entries to all workspaces that share the listing.
    pub fn emit_changes(&self) {
        let changes = self.client.core_mut().take_workspace_changes(&self.prefix);
        for workspace in self.sharing_listing() {
            for change in &changes {
                (workspace.index).tell(WorkspaceEvent::Entry(&change.entry, change.kind));
            }
            workspace.note_changes(&changes);
            workspace.mark_rows(changes.iter().map(|it| it.entry.name()));
        }
        if !changes.is_empty() {
            // A deletion may have made room for a refused upload, which the core retries when it next advances.
            self.client.advance();
        }
    }

    fn sharing_listing(&self) -> Vec<Rc<Self>> {
        let mut all = self.client.workspaces();
        all.retain(|it| it.prefix == self.prefix && it.has_started() && !it.has_ended());
        all
    }

    /// Opens, updates or closes the protocol's subscription to this prefix, to suit all workspaces that share it.
    fn configure(&self, entries: Vec<WorkspaceEntry>) {
        let sharing = self.sharing_listing();
        let keeps_all = sharing.iter().any(|it| it.state().leads == Some(Keep::All));
        let is_leading = sharing.iter().any(|it| it.state().leads.is_some());
        let interest = Interest {
            keep: if keeps_all { Keep::All } else { Keep::Opened },
            has_rows: sharing.iter().any(|it| it.has_rows()),
            downloads_kept: sharing.iter().any(|it| it.has_rows() && it.is_leader()),
        };
        // The Rust client follows closed documents without loading them, so it has nothing to gain.
        let takes_updates = is_leading
            && self.client.options.has_outbox()
            && sharing.iter().all(|it| it.is_persistent());
        self.client.update(|core| {
            if sharing.is_empty() {
                core.close_workspace(&self.prefix);
            } else {
                let rest = std::mem::take(&mut self.state_mut().staged_rest);
                let listing = Listing { entries, ..rest };
                core.open_workspace(&self.prefix, interest, is_leading, listing);
                core.set_takes_updates(&self.prefix, takes_updates);
            }
            self.report_loading(core);
        });
    }

    fn evict(&self, reason: Error<S::Error>) {
        self.state_mut().has_ended = true;
        self.state_mut().is_wiped = matches!(reason, Error::Wiped);
        // The next user's workspace may start before this one has closed.
        self.configure(Vec::new());
        self.index.tell(WorkspaceEvent::Ended(reason.into()));
        self.wake();
    }

    /// Reports that the listing or the status may have changed.
    pub fn wake(&self) {
        self.work.wake();
        self.on_progress();
    }

    fn on_progress(&self) {
        self.progress.wake();
        self.index.tell(WorkspaceEvent::Status);
    }

    /// Finds out whether a function of the app has itself called for the [`Self::finish`] that begins now, and so must not wait for it.
    pub fn blocks_function(self: Rc<Self>) -> impl Future<Output = bool> {
        let turn = self.client.take_turn(&[], true);
        async move {
            let client = &self.client;
            while self.state().calls > 0 && client.core().calls.passed_by(turn).is_none() {
                client.next_event().await;
            }
            self.state().calls > 0
        }
    }

    /// Waits for the calls that have been made, stores the caches, and [closes](Self::close) the workspace. It fails if
    /// the changes of a closed document can be neither stored nor [uploaded](Driver::upload_volatile).
    pub async fn finish(&self) -> Result<(), S::Error> {
        self.resign();
        while self.state().calls > 0 {
            self.client.next_event().await;
        }
        if !self.has_ended() && self.has_started() {
            self.store_caches(true).await;
        }
        let (client, is_evicted) = (self.client.retain(), self.has_ended());
        self.close();
        let covers = |name: &DocumentName| !is_evicted && self.covers(name);
        let written = client.save_unwritten(&covers).await;
        let result = written.and(client.upload_volatile(&covers).await);
        client.release();
        result
    }

    /// Ends the [doubts](super::provenance) about this prefix, unless a workspace still has it open.
    fn end_doubts(&self) {
        let client = &self.client;
        let is_open = (client.workspaces.borrow().iter()).any(|it| it.prefix == self.prefix);
        if !is_open && client.options.has_outbox() {
            client.end_doubts_of(&Scope::Prefix(self.prefix.as_str().into()));
        }
    }

    /// Unsubscribes, and releases the client. Call it once.
    pub fn close(&self) {
        let open = &self.client.workspaces;
        open.borrow_mut()
            .retain(|it| !std::ptr::eq(&raw const **it, self));
        self.state_mut().has_ended = true;
        self.resign();
        self.release_kept();
        self.configure(Vec::new());
        self.end_doubts();
        self.wake();
        self.client.activity.wake();
        self.client.release();
    }
}

impl<S: Shell> Driver<S> {
    /// Returns the open workspaces.
    pub fn workspaces(&self) -> Vec<Rc<Workspace<S>>> {
        self.workspaces.borrow().clone()
    }

    /// Returns a workspace whose prefix covers a document, preferably one for which this client downloads.
    pub fn workspace_for(&self, name: &DocumentName) -> Option<Rc<Workspace<S>>> {
        let all = self.workspaces.borrow();
        let covering = all.iter().filter(|it| it.covers(name));
        let rank = |it: &&Rc<Workspace<S>>| {
            let has_started = it.has_started();
            (!it.has_ended(), it.state().leads.is_some(), has_started)
        };
        covering.max_by_key(rank).cloned()
    }

    /// Returns whether a workspace covers a document, and has not ended.
    pub fn has_open_workspace_for(&self, name: &DocumentName) -> bool {
        self.workspace_for(name).is_some_and(|it| !it.has_ended())
    }

    /// Returns whether a workspace shows that the relay has a document, and that this device has none of it.
    pub(super) fn is_listed_without_copy(&self, name: &DocumentName) -> bool {
        self.workspace_for(name).is_some_and(|it| {
            matches!(
                self.core().knowledge(&it.prefix, name),
                Knowledge::Listed | Knowledge::Deleted { is_stored: false }
            )
        })
    }

    pub(super) fn wake_workspaces(&self) {
        for workspace in &*self.workspaces.borrow() {
            workspace.wake();
        }
    }

    /// Makes the workspaces compare their lists with the storage, because a change may have gone unannounced.
    pub fn rescan_workspaces(&self) {
        for workspace in self.workspaces() {
            workspace.rescan();
        }
    }

    pub(super) fn emit_on_workspaces(&self, event: &Event<S::Error>) {
        if let Event::Error(error) | Event::Storage(error) = event {
            for workspace in self.workspaces() {
                workspace.index.tell(WorkspaceEvent::Error(error.clone()));
            }
        }
        self.wake_workspaces();
    }

    pub(super) fn download_failed(&self, name: &DocumentName, cause: S::Error) {
        if let Some(workspace) = self.workspace_for(name) {
            let error = Error::DownloadFailed(name.clone(), cause);
            workspace.index.tell(WorkspaceEvent::Error(error.into()));
        }
    }

    /// Tells this client's workspaces that a local copy has changed.
    pub fn on_copy_written(&self, name: &str) {
        if let Ok(name) = DocumentName::new(name) {
            self.mark_dirty(&name);
        }
    }

    pub(super) fn mark_dirty(&self, name: &DocumentName) {
        for workspace in &*self.workspaces.borrow() {
            if workspace.covers(name) {
                workspace.mark_dirty(name);
            }
        }
    }

    /// Makes the workspaces reread a closed document's version. Their listing has that of the closed instance, and
    /// another client may have stored and announced a newer one already.
    pub(super) fn on_document_closed(&self, name: &DocumentName) {
        if !self.has_tab_link() {
            return;
        }
        for workspace in &*self.workspaces.borrow() {
            if workspace.is_stored() && workspace.covers(name) {
                workspace.mark_dirty(name);
            }
        }
    }

    /// As [`Self::on_copy_written`], for a change by this client, which other clients must hear of too.
    pub fn note_written(&self, name: &DocumentName) {
        self.mark_dirty(name);
        self.shell().on(HostEvent::Written(name));
    }

    pub(super) fn remove_from_workspaces(&self, kind: RemovalKind, persistent: bool) {
        for workspace in self.workspaces() {
            match kind {
                RemovalKind::Evict => {}
                RemovalKind::Wipe if workspace.is_persistent() != persistent => {}
                RemovalKind::Wipe => workspace.evict(Error::Wiped),
                RemovalKind::Destroy | RemovalKind::DiscardUnsent | RemovalKind::SetAside => {
                    workspace.rescan();
                }
            }
        }
    }

    /// A guest's workspace passes to the user who signs in. Another user's workspace is closed.
    pub(super) fn change_workspaces_user(&self, owner: &Owner) {
        for workspace in self.workspaces() {
            let previous = workspace.replace_user(owner.clone());
            if previous.is_some() && previous != *owner {
                self.shell().forget_memory(true);
                workspace.evict(Error::AccountChanged);
            }
        }
    }
}
