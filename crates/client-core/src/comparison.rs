//! Notices that a relay has lost data, and compares the stored documents with the relay's.
//!
//! A relay states the *epoch* of its store on each connection. A comparison starts if the epoch is new to this device, or if the
//! relay lacks acknowledged changes of any document. The second sign covers losses that a relay cannot detect.
//!
//! To compare a document, the client opens it and withdraws its acknowledgements. From then on it is an ordinary document with
//! unsent changes. Documents are opened in the order of their names, so one stored name tells a later session where to continue.

use std::mem::{replace, take};
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::{DocumentName, DocumentState, Keep, LinkId, Time};

use crate::command::{Command, Notice};
use crate::comparison_state::ComparisonState;
use crate::outbox::OutboxEntry;
use crate::scheduler::Scheduler;
use crate::session::Session;
use crate::workspace::Workspaces;

/// The progress is stored after this many documents.
const DOCUMENTS_PER_WRITE: usize = 256;

/// The pause after the shell has failed to read its storage.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A relay's statement about its store; see [`Event::RelayEpoch`](driftwood_sync::Event::RelayEpoch).
#[derive(Debug)]
pub(crate) struct Epoch {
    pub(crate) current: u64,
    pub(crate) earlier: Vec<u64>,
}

impl Epoch {
    /// Whether the store has everything that it acknowledged under `epoch`.
    fn continues(&self, epoch: u64) -> bool {
        self.current == epoch || self.earlier.contains(&epoch)
    }

    fn is_known(&self, state: &ComparisonState) -> bool {
        state.epochs.iter().any(|&it| self.continues(it))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// No command awaits an answer.
    #[default]
    Idle,
    /// The shell executes [`Command::ReadComparison`].
    Reading,
    /// The shell executes [`Command::ListCopies`].
    Listing,
    /// The documents wait for the listings of the workspaces, which may show that the relay has them.
    Filtering,
}

#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Comparison {
    /// The latest state, which storage may not have yet.
    state: Option<ComparisonState>,
    /// The epochs that relays have stated.
    epochs: Vec<(LinkId, Epoch)>,
    phase: Phase,
    is_read_due: bool,
    pub(crate) retry_at: Option<Time>,
    /// Whether the relay has lacked acknowledged changes of a document since the state was last read.
    has_seen_loss: bool,
    /// Whether a comparison has covered the newest link. Lost changes of a document are then no news.
    covers_link: bool,
    /// Whether the device had no state, so that the comparison is only a precaution.
    is_first: bool,
    /// Whether this session has listed the documents for the comparison in `state`, and it has not finished.
    is_running: bool,
    /// Whether storage had unwritten changes when the documents were listed. They are listed again once it recovers.
    is_incomplete: bool,
    /// See [`Core::open_all_copies`](crate::Core::open_all_copies).
    pub(crate) opens_all: bool,
    /// The documents that have yet to be opened.
    unopened: BTreeSet<DocumentName>,
    opened_since_write: usize,
    /// The documents whose acknowledgements were withdrawn, until a relay has all their changes. The shell stores an outbox entry
    /// for each, but that write may fail.
    unconfirmed: BTreeSet<DocumentName>,
    /// The documents that the newest link had [confirmed](Session::is_confirmed) when they closed, before the list arrived.
    confirmed: BTreeSet<DocumentName>,
}

impl Comparison {
    pub(crate) fn on_epoch(&mut self, link: LinkId, epoch: Epoch) {
        self.epochs.retain(|(other, _)| *other != link);
        self.epochs.push((link, epoch));
        (self.is_read_due, self.covers_link) = (true, false);
        self.confirmed = BTreeSet::new();
    }

    pub(crate) fn on_relay_version(
        &mut self,
        session: &mut Session,
        name: &DocumentName,
        version: &VersionVector,
    ) {
        session.check_received(name, version);
        if session.lacks_acknowledged(name, version) {
            self.withdraw(session, name);
            // Of several connected relays, one may merely lag behind the one that acknowledged the changes.
            if !self.covers_link && session.uplinks().count() == 1 {
                (self.has_seen_loss, self.is_read_due) = (true, true);
            }
        }
    }

    /// Returns whether a connection that has ended had another epoch.
    pub(crate) fn replaces_epoch(&self, session: &Session, epoch: &Epoch) -> bool {
        let mut all = self.epochs.iter();
        all.any(|(link, other)| !epoch.continues(other.current) && !session.has_link(*link))
    }

    /// Doubts the open documents if no state records the earlier epoch, because storage was failing. Another tab may store the new one.
    pub(crate) fn on_epoch_replaced(&mut self, session: &mut Session) {
        if self.state.is_none() {
            for name in session.names() {
                self.withdraw(session, &name);
            }
        }
    }

    pub(crate) fn withdraw(&mut self, session: &mut Session, name: &DocumentName) {
        // A copy that cannot be read opens in memory, and has yet to be compared.
        if !session.progress(name).is_some_and(|it| it.is_volatile) {
            self.opened_since_write += usize::from(self.unopened.remove(name));
        }
        if session.withdraw_acks(name) {
            self.unconfirmed.insert(name.clone());
        }
    }

    /// Returns whether a document's stored acknowledgements may be false.
    pub(crate) fn doubts(&self, name: &DocumentName) -> bool {
        self.unconfirmed.contains(name) || self.unopened.contains(name)
    }

    /// Returns whether the scheduler has been told to open a document that has not been opened since.
    pub(crate) fn is_queued(&self, name: &DocumentName) -> bool {
        self.phase != Phase::Filtering && self.unopened.contains(name)
    }

    /// The documents for which [`Self::doubts`] holds.
    pub(crate) fn doubted(&self) -> impl Iterator<Item = &DocumentName> {
        self.unconfirmed.iter().chain(&self.unopened)
    }

    pub(crate) fn on_opened(&mut self, session: &mut Session, name: &DocumentName) {
        let has_no_list = self.retry_at.is_some()
            && !self.is_running
            && self.state.as_ref().is_some_and(|it| it.is_pending(name));
        // An incomplete list may lack this document.
        if self.doubts(name) || ((self.is_incomplete || has_no_list) && !self.is_first) {
            self.unconfirmed.remove(name);
            self.withdraw(session, name);
        }
    }

    pub(crate) fn on_closing(&mut self, session: &Session, name: &DocumentName) {
        if (self.is_busy() || self.retry_at.is_some()) && session.is_confirmed(name) {
            self.confirmed.insert(name.clone());
        }
    }

    pub(crate) fn on_saved(&mut self, session: &Session, name: &DocumentName) {
        let is_sent = || session.progress(name).is_some_and(|it| it.unsent() == 0);
        if self.unconfirmed.contains(name) && is_sent() {
            self.unconfirmed.remove(name);
        }
    }

    /// Records that the relay has all changes of a closed document.
    pub(crate) fn on_uploaded(&mut self, name: &DocumentName) {
        self.unconfirmed.remove(name);
        self.opened_since_write += usize::from(self.unopened.remove(name));
    }

    pub(crate) fn on_purged(&mut self, session: &mut Session, name: &DocumentName) {
        self.unconfirmed.remove(name);
        session.reinstate_acks(name);
    }

    /// Puts the documents that wait for the comparison before the entries of the stored outbox.
    pub(crate) fn add_to_outbox(
        &self,
        scheduler: &Scheduler,
        mut stored: Vec<OutboxEntry>,
    ) -> Vec<OutboxEntry> {
        let unopened = self
            .unopened
            .iter()
            .filter(|_| self.phase != Phase::Filtering);
        let mut entries = Vec::new();
        for name in self.unconfirmed.iter().chain(unopened) {
            if !scheduler.is_followed(name) {
                entries.push(OutboxEntry {
                    document: name.clone(),
                    has_other_grants: false,
                });
            }
        }
        entries.append(&mut stored);
        entries
    }

    /// Returns whether it is still unknown which documents must be compared.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_read_due || self.phase != Phase::Idle
    }

    /// Decides from the stored state whether a comparison must start or continue.
    pub(crate) fn on_read(&mut self, session: &mut Session, stored: Option<ComparisonState>) {
        if self.phase != Phase::Reading {
            return;
        }
        self.phase = Phase::Idle;
        self.epochs
            .retain(|(link, _)| session.uplinks().any(|it| it == *link));
        if self.epochs.is_empty() {
            return;
        }
        let epochs: Vec<u64> = self.epochs.iter().map(|(_, it)| it.current).collect();
        let knows = |state: &ComparisonState| self.epochs.iter().all(|(_, it)| it.is_known(state));
        let is_first = self.state.is_none() && stored.is_none();
        let is_other_store = self.state.as_ref().is_some_and(|it| !knows(it));
        let stored = stored.filter(knows);
        let is_current =
            |state: &ComparisonState| epochs.iter().all(|it| state.epochs.contains(it));
        let mut needs_write = !stored.as_ref().is_some_and(is_current);
        if is_other_store || self.state.is_none() {
            // Another tab or an earlier session may have met this epoch already.
            (self.state, self.is_running, self.is_first) = (stored, false, false);
        }
        // Further acknowledgements come from the relay's current run, which a later snapshot must have too.
        for known in self.state.iter_mut().flat_map(|it| &mut it.epochs) {
            let mut stated = self.epochs.iter().map(|(_, it)| it);
            *known = (stated.find(|it| it.continues(*known))).map_or(*known, |it| it.current);
        }
        let has_seen_loss = take(&mut self.has_seen_loss);
        let must_start = self
            .state
            .as_ref()
            .is_none_or(|state| has_seen_loss && !is_other_store && state.resume_at.is_none());
        if must_start {
            let resume_at = Some(String::new());
            self.state = Some(ComparisonState { epochs, resume_at });
            (self.is_first, needs_write) = (is_first && !has_seen_loss, true);
        }
        if is_other_store || must_start && !self.is_first {
            self.covers_link = true;
            for name in session.names() {
                self.withdraw(session, &name);
            }
            session
                .commands
                .push_back(Command::Notify(Notice::RelayLostData));
        } else {
            self.is_first &= !has_seen_loss;
        }
        let Some(state) = self.state.clone() else {
            return;
        };
        if needs_write {
            self.store(session);
        }
        if state.resume_at.is_some() && !self.is_running {
            self.phase = Phase::Listing;
            let is_first = self.is_first;
            session
                .commands
                .push_back(Command::ListCopies { state, is_first });
        }
    }

    pub(crate) fn on_listed(
        &mut self,
        session: &mut Session,
        names: Vec<DocumentName>,
        is_complete: bool,
    ) {
        let Some(state) = self.state.as_ref().filter(|_| self.phase == Phase::Listing) else {
            return;
        };
        self.unopened = BTreeSet::new();
        for name in names {
            if state.is_pending(&name) {
                self.unopened.insert(name);
            }
        }
        // A new device has nothing to compare, and therefore nothing to report.
        let is_needed = !(self.is_first && self.unopened.is_empty());
        if is_needed && !replace(&mut self.covers_link, !self.is_first) {
            session
                .commands
                .push_back(Command::Notify(Notice::RelayLostData));
        }
        let confirmed = take(&mut self.confirmed);
        self.unopened.retain(|name| !confirmed.contains(name));
        (self.phase, self.is_running) = (Phase::Filtering, true);
        self.is_incomplete = !is_complete;
        for name in session.names() {
            self.on_opened(session, &name);
        }
    }

    pub(crate) fn on_failure(&mut self, session: &mut Session, now: Time) {
        let newest = self.epochs.last().map(|(_, epoch)| epoch);
        let is_other_store =
            (self.state.as_ref().zip(newest)).is_some_and(|(state, epoch)| !epoch.is_known(state));
        if self.phase == Phase::Reading && is_other_store {
            // The state in memory is enough to show the loss.
            return self.on_read(session, None);
        }
        if matches!(self.phase, Phase::Reading | Phase::Listing) {
            (self.phase, self.retry_at) = (Phase::Idle, Some(now + RETRY_DELAY));
        }
    }

    /// Repeats a failed read without waiting for its delay.
    pub(crate) fn retry_now(&mut self) {
        self.is_read_due |= self.retry_at.take().is_some();
    }

    /// Doubts a closed document whose changes were stored after an incomplete list. The next list has it, but a workspace may still
    /// show its older version, which the relay has.
    pub(crate) fn on_stored_late(
        &mut self,
        session: &mut Session,
        scheduler: &mut Scheduler,
        name: &DocumentName,
    ) {
        if self.is_incomplete && !self.is_first {
            self.unconfirmed.insert(name.clone());
            scheduler.mark_unsent(session, name);
        }
    }

    pub(crate) fn on_storage_recovered(&mut self) {
        if self.is_incomplete {
            (self.is_running, self.is_read_due) = (false, true);
        }
    }

    pub(crate) fn advance(
        &mut self,
        session: &mut Session,
        scheduler: &mut Scheduler,
        workspaces: &Workspaces,
        now: Time,
    ) {
        self.is_read_due |= self.retry_at.take_if(|due| now >= *due).is_some();
        if self.phase == Phase::Filtering
            && (self.unopened.is_empty() || !workspaces.is_listing(session))
        {
            self.phase = Phase::Idle;
            if !take(&mut self.opens_all) {
                self.unopened
                    .retain(|name| !is_settled_by_listing(session, workspaces, name));
            }
            for name in &self.unopened {
                scheduler.mark_unsent(session, name);
            }
            session
                .commands
                .push_back(Command::Notify(Notice::Workspace));
        }
        if self.phase != Phase::Idle {
            return;
        }
        self.store_progress(session);
        if take(&mut self.is_read_due) {
            self.phase = Phase::Reading;
            session.commands.push_back(Command::ReadComparison);
        }
    }

    fn store_progress(&mut self, session: &mut Session) {
        let is_due = self.is_running
            && !self.is_incomplete
            && (self.unopened.is_empty() || self.opened_since_write >= DOCUMENTS_PER_WRITE);
        if let Some(state) = self.state.as_mut().filter(|_| is_due) {
            let next = self.unopened.first();
            state.resume_at = next.map(|name| name.as_str().to_owned());
            (self.is_running, self.opened_since_write) = (next.is_some(), 0);
            self.store(session);
        }
    }

    /// A device's first comparison is stored only when it has finished. Otherwise a later session would take it for a loss.
    fn store(&self, session: &mut Session) {
        let state = self.state.clone();
        let state = state.filter(|it| !self.is_first || it.resume_at.is_none());
        session.commands.extend(state.map(Command::StoreComparison));
    }
}

/// Returns whether a workspace shows that the relay has a stored document, or that the document was purged.
fn is_settled_by_listing(session: &Session, workspaces: &Workspaces, name: &DocumentName) -> bool {
    let found = workspaces.find(session, name);
    found.is_some_and(|(entry, is_current)| match entry.state() {
        DocumentState::Purged => true,
        DocumentState::Forbidden | DocumentState::Absent => false,
        DocumentState::Live | DocumentState::Deleted => {
            is_current && entry.is_stored() && !entry.is_stale(Keep::All)
        }
    })
}
