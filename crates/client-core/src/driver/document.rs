//! The driver's state of an open document, and the status that the app sees.

use std::cell::{Ref, RefCell, RefMut};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, ErrorCode, Input, Level};

use super::drafts::Draft;
use super::io::{Content as _, Event, Shell};
use super::replacement::Outcome;
use super::set_aside::Refusals;
use super::{Owner, State};
use crate::account::Destination;
use crate::command::Command;
use crate::identity::Identity;
use crate::progress::{Access, Fault, LocalCopy, Progress};

/// The storage and sync state of an open document. The shell's [`Content`](super::io::Content) owns it.
pub struct Document<S: Shell> {
    /// The name.
    pub name: DocumentName,
    /// The client.
    pub client: Rc<S>,
    /// The replica IDs.
    pub ids: RefCell<Identity>,
    content: Weak<S::Content>,
    state: RefCell<Instance<S::Error>>,
    /// The core's progress when the document was closed.
    pub(super) last_progress: RefCell<Progress>,
}

/// The state of an open document's stored copy. A background document takes it over to finish the upload.
#[derive(Default)]
pub(super) struct CopyState {
    /// The user whose copy this is.
    pub(super) owner: Owner,
    /// Whether the copy's metadata is stored or queued.
    pub(super) has_metadata: bool,
    /// Whether the acknowledgements have changed since they were queued.
    pub(super) acks_due: bool,
    /// Whether that change has withdrawn some.
    pub(super) has_withdrawal: bool,
    /// The keys of the stored outbox entries whose changes this document contains.
    pub(super) outbox: Vec<Rc<str>>,
    /// The keys of such entries for other relays. Only an acknowledgement ends them, and this client needs an entry of its own too.
    pub(super) foreign_entries: Vec<Rc<str>>,
    /// The origin that this client last read or wrote.
    pub(super) origin: Option<Destination>,
}

/// The state of one instance of a document, from its loading until it is closed.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Instance<E> {
    pub(super) copy: CopyState,
    /// Whether the document is stored on this device, rather than only in memory.
    pub(super) persistent: bool,
    /// Whether the document is open without a [`Shell::Handle`].
    pub(super) is_background: bool,
    /// What opening the document needs, until it is opened.
    pub(super) draft: Option<Draft>,
    pub(super) is_open: bool,
    /// Whether the next open in this process must learn which replica IDs were used. A background document rarely writes.
    pub(super) remembers_ids: bool,
    /// Whether the app waited for a sync before its first edit. If not, a borrowed ID would come too late, so the process keeps its own.
    pub(super) can_borrow_id: bool,
    /// Whether the document has synced with a relay since it was opened.
    pub(super) has_synced: bool,
    /// Whether the storage says that the document has synced while it was empty.
    pub(super) has_synced_empty: bool,
    /// Whether the app's call has opened the document just now, so that a relay's first answer is newer than that call.
    pub(super) is_just_opened: bool,
    /// Whether a merge has called for a [repair](super::repair) that has not been made yet.
    pub(super) needs_repair: bool,
    /// Whether that repair is scheduled.
    pub(super) is_repairing: bool,
    /// The system time of the last search for [old hidden edits](super::hidden_edits).
    pub(super) hidden_search_ms: u64,
    /// The relay's state, while the unsent changes are being discarded.
    pub(super) replacement: Option<Vec<u8>>,
    /// The exports to relays that wait, while that state is being downloaded.
    pub(super) held_exports: Option<Vec<Command>>,
    pub(super) refusals: Refusals,
    /// What each refusal has done to this instance's changes, oldest first.
    pub(super) outcomes: Vec<Outcome<E>>,
}

impl<E> Instance<E> {
    /// Leaves the responsibility for the stored copy to another instance.
    pub(super) fn hand_over(&mut self, next: &mut Self) {
        next.copy = std::mem::take(&mut self.copy);
        self.copy.owner.clone_from(&next.copy.owner);
        self.copy.has_metadata = next.copy.has_metadata;
        next.refusals.may_be_listed = std::mem::take(&mut self.refusals.may_be_listed);
    }
}

/// A document's connection and sync state.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct DocumentStatus<E> {
    /// The state of the connection, or [`State::Refused`] if the relay refuses this document.
    pub state: State,
    /// Whether the app has [switched the connections off](super::Driver::set_offline).
    pub switched_off: bool,
    /// The number of connected relays and tabs.
    pub peers: usize,
    /// Whether all changes are saved locally, on a relay, and on two relays.
    pub saved: [bool; 3],
    /// The number of changes to upload, or to store if there is no relay.
    pub unsaved: u64,
    /// Whether edits are stored: the document is [persistent](Document::is_persistent), and the client is not [outdated](super::Driver::outdated).
    pub persistent: bool,
    /// Whether the document has the connected relay's changes.
    pub synced: bool,
    /// Whether it has had a relay's changes, in this session or an earlier one.
    pub loaded: bool,
    /// The user's access.
    pub access: Access,
    /// The changes that a running download has received, and their total.
    pub progress: Option<(u64, u64)>,
    /// Why the state is [`State::Refused`].
    pub refusal: Option<E>,
}

impl<S: Shell> Document<S> {
    pub(super) fn new(
        client: Rc<S>,
        content: Weak<S::Content>,
        name: DocumentName,
        ids: Identity,
        is_background: bool,
    ) -> Self {
        let state = Instance {
            copy: CopyState::default(),
            persistent: true,
            is_background,
            draft: None,
            is_open: false,
            remembers_ids: true,
            can_borrow_id: false,
            has_synced: false,
            has_synced_empty: false,
            is_just_opened: false,
            needs_repair: false,
            is_repairing: false,
            hidden_search_ms: 0,
            replacement: None,
            held_exports: None,
            refusals: Refusals::default(),
            outcomes: Vec::new(),
        };
        Self {
            name,
            client,
            ids: RefCell::new(ids),
            content,
            state: RefCell::new(state),
            last_progress: RefCell::default(),
        }
    }

    pub(super) fn state(&self) -> Ref<'_, Instance<S::Error>> {
        self.state.borrow()
    }

    pub(super) fn state_mut(&self) -> RefMut<'_, Instance<S::Error>> {
        self.state.borrow_mut()
    }

    /// Returns the user whose copy this is.
    pub fn owner(&self) -> Owner {
        self.state().copy.owner.clone()
    }

    /// Returns whether the document is stored on this device, rather than only in memory.
    pub fn is_persistent(&self) -> bool {
        self.state().persistent
    }

    /// Keeps all further changes from the stored copy.
    pub fn stop_storing(&self) {
        self.state_mut().persistent = false;
    }

    /// Returns the shell's document that owns this state.
    pub fn content(&self) -> Rc<S::Content> {
        self.content.upgrade().expect("the content owns its state")
    }

    /// Returns whether this instance of the document still syncs.
    pub fn is_open(&self) -> bool {
        self.state().is_open
    }

    /// Returns whether the document is open only for the client's own work.
    pub fn is_background(&self) -> bool {
        self.state().is_background
    }

    /// Returns whether the document has a stored copy that the client can write to.
    pub fn is_stored(&self) -> bool {
        self.is_persistent() && self.client.is_connected()
    }

    /// Returns whether the stored copy exists, or its first records are queued.
    pub fn has_metadata(&self) -> bool {
        self.state().copy.has_metadata
    }

    /// Returns how far the document is stored and synced.
    pub fn progress(&self) -> Ref<'_, Progress> {
        if !self.is_open() {
            return self.last_progress.borrow();
        }
        Ref::map(self.client.core(), |core| {
            core.progress(&self.name)
                .expect("the core has every open document")
        })
    }

    /// Registers the document with the core. If it is registered already, reports a copy that was merged into it.
    pub fn open_in_core(&self, copy: &LocalCopy) {
        let replica = self.ids.borrow().current();
        self.client.core_mut().open(&self.name, copy, Some(replica));
    }

    /// Passes a local delta to the protocol, which stores and then sends it.
    pub fn submit_local(&self, delta: Arc<[u8]>) {
        if let Some(draft) = &mut self.state_mut().draft {
            return draft.deltas.push(delta);
        }
        self.note_edit(&delta);
        let document = self.name.clone();
        self.client.input(Input::Local { document, delta });
    }

    /// Returns whether a local delta need not be encoded, because the document is not stored, and has neither a peer nor a relay.
    /// A relay may need the commits one by one.
    pub fn is_alone(&self) -> bool {
        !(self.is_persistent() || self.client.options.settings.has_relay || self.client.has_links())
    }

    /// Reports the new version of a document that [is alone](Self::is_alone).
    pub fn submit_version(&self) {
        let (client, content) = (&self.client, self.content());
        client.core_mut().applied(&self.name, &content.version());
        content.emit(Event::Status);
        client.note_written(&self.name);
        // Only workspaces act on the version. Otherwise the report stays queued, ahead of the next input.
        let is_awaited = !client.workspaces.borrow().is_empty();
        if is_awaited || client.is_suspended() || client.core().has_backlog() {
            client.pump();
        }
    }

    /// Returns whether nothing counts as saved at a level, because the stored copy may have been deleted, or the relay has purged its own.
    pub fn is_in_doubt(&self, level: Level) -> bool {
        if level == Level::Local {
            return self.is_open() && !self.client.is_intact();
        }
        self.progress().is_purged()
    }

    /// Returns whether a version is saved at a level.
    pub fn is_version_saved(&self, level: Level, version: &VersionVector) -> bool {
        let successor = self.successor(version).filter(|_| level == Level::Local);
        let version = successor.as_ref().unwrap_or(version);
        version.is_empty()
            || !self.is_in_doubt(level) && self.progress().saved(level).includes(version)
    }

    /// Returns how many changes are not saved at a level.
    pub fn unsaved(&self, level: Level) -> u64 {
        let content = self.content();
        let version = content.version();
        if self.is_in_doubt(level) {
            return version.ahead_of(&VersionVector::new());
        }
        version.ahead_of(self.progress().saved(level))
    }

    /// Returns how many changes this device still has to upload, including the uncommitted edits.
    pub fn unsent(&self) -> u64 {
        self.progress().unsent_of(&self.content().version())
    }

    /// Returns whether committed changes remain to be uploaded.
    pub fn has_unsent(&self) -> bool {
        self.progress().unsent() > 0
    }

    /// Returns why the connected relays refuse this document or its changes, if they do.
    pub fn refusal(&self) -> Option<S::Error> {
        let Some(Fault::Protocol(error)) = self.progress().fault else {
            return None;
        };
        if error.code == ErrorCode::Forbidden && self.client.core().awaits_rights() {
            return None;
        }
        let node = self.client.node();
        let awaits_access = error.code == ErrorCode::ACCESS_UNAVAILABLE
            && self.client.has_relay_link()
            && !node.is_synced(&self.name);
        // The node keeps sending after this refusal.
        let awaits_clock = error.code == ErrorCode::ClockAhead
            && self.client.has_relay_link()
            && self.progress().unsent() > 0;
        (awaits_access || awaits_clock || node.is_refused(&self.name)).then(|| error.into())
    }

    /// Returns the status.
    pub fn status(&self) -> DocumentStatus<S::Error> {
        // A closed document emits no further status, so its status must not follow the connection.
        let is_closed = !self.is_open() && self.state().draft.is_none();
        let (state, peers) = match self.client.connectivity() {
            (State::Local, _) if is_closed => (State::Local, 0),
            _ if is_closed => (State::Offline, 0),
            connectivity => connectivity,
        };
        let is_connecting = state == State::Connecting;
        let refusal = match state {
            _ if is_closed => None,
            State::Refused => self.client.refusal(),
            _ => self.refusal(),
        };
        let state = refusal.as_ref().map_or(state, |_| State::Refused);
        let (is_local, node) = (state == State::Local, self.client.node());
        let synced = if is_local {
            !self.awaits_storage()
        } else {
            !(is_connecting || is_closed) && node.is_synced(&self.name)
        };
        let progress = self.progress();
        let loaded = synced || progress.is_loaded;
        // A document that is still to be downloaded has nothing unsent, but must not look saved.
        let is_settled = loaded || is_local || state == State::Offline;
        let unstored = self.unsaved(Level::Local);
        let is_saved = |level| is_settled && self.unsaved(level) == 0;
        DocumentStatus {
            state,
            switched_off: !is_closed && self.client.is_switched_off(),
            peers,
            saved: [
                unstored == 0,
                is_saved(Level::Relay),
                is_saved(Level::Replicated),
            ],
            unsaved: if is_local { unstored } else { self.unsent() },
            persistent: self.is_persistent() && self.client.outdated().is_none(),
            synced,
            loaded,
            access: if is_local {
                Access::Write
            } else {
                progress.access
            },
            progress: node.download_progress(&self.name).filter(|_| !is_closed),
            refusal,
        }
    }
}
