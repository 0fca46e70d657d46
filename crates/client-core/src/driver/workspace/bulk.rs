//! Edits many documents with one function of the app.
//!
//! A closed document is edited as a [draft](crate::driver::drafts) if this device has all of it. The app opens each other one.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::Future;
use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_sync::{DocumentName, DocumentState, WorkspaceEntry};

use super::Workspace;
use crate::driver::Call;
use crate::driver::batches::Members;
use crate::driver::drafts::DRAFT_BYTES_MAX;
use crate::driver::io::{Content as _, Shell, StoredCopy};
use crate::workspace::Purpose;

/// The most documents that are edited and not stored yet.
const RUNNING_MAX: usize = 256;
/// The most of them that the app has open.
const OPEN_MAX: usize = 64;
/// The documents of one transaction. The app edits one batch while the storage writes the other.
const BATCH_DOCUMENTS: usize = RUNNING_MAX / 2;
/// The most copies that are read at once, and their size.
const READ_DOCUMENTS_MAX: usize = 512;
const READ_BYTES_MAX: u64 = 1 << 20;

/// Loads a draft for the app.
pub type LoadDraft<'a, S> =
    &'a mut dyn FnMut(<S as Shell>::Handle) -> Option<Rc<<S as Shell>::Content>>;

/// The app's side of [`Workspace::update`].
pub trait Editor<S: Shell>: 'static {
    /// Returns whether a document may be worth reading for [`Self::edit`].
    fn wants_draft(&self, name: &DocumentName) -> bool;

    /// Returns whether the app has just made up a name, so that no relay can have it.
    fn is_fresh(&self, name: &DocumentName) -> bool;

    /// Returns a pause if the edits have kept the thread busy for long.
    fn pause(&self) -> Option<impl Future<Output = ()>>;

    /// Loads a draft and runs the app's function on it, or does neither. It [opens](crate::driver::Document::keep_open) a draft that
    /// the function still needs, or that cannot [stay one](crate::driver::Document::stays_draft).
    fn edit(&self, name: &DocumentName, load: LoadDraft<'_, S>);

    /// Opens, edits and closes a document, or finishes one that [`Self::edit`] has opened. The app keeps any failure.
    async fn edit_open(&self, name: &DocumentName);

    /// Reports that a document has ended, with the failure of waiting for its turn or of storing its draft.
    fn on_ended(&self, name: &DocumentName, result: Result<(), S::Error>);
}

type Copies<S> =
    BTreeMap<DocumentName, Box<StoredCopy<<S as crate::driver::io::Storage>::Records>>>;

struct Update<S: Shell, E> {
    call: Rc<Call<S>>,
    editor: E,
    /// The number of documents that have been started and have not ended, and how many of them the app has open.
    running: Cell<usize>,
    open: Cell<usize>,
}

impl<S: Shell, E: Editor<S>> Update<S, E> {
    fn end(&self, name: &DocumentName, result: Result<(), S::Error>) {
        self.running.set(self.running.get() - 1);
        self.call.end_turn(name);
        self.editor.on_ended(name, result);
    }

    /// Ends the waiting documents that a function of the app has held up for too long. Returns whether there were any.
    fn fail_blocked(&self, waiting: &mut VecDeque<DocumentName>) -> bool {
        let (call, count) = (&self.call, waiting.len());
        if call.workspace.client.given_up_by(call.turn).is_some() {
            waiting.retain(|name| {
                let Err(error) = call.check_patience(name) else {
                    return true;
                };
                call.end_turn(name);
                self.editor.on_ended(name, Err(error));
                false
            });
        }
        waiting.len() < count
    }

    fn store(self: &Rc<Self>, batch: &mut Members<S>, has_more: bool) {
        if !batch.is_empty() {
            let update = self.clone();
            let on_stored = Rc::new(move |name: &DocumentName, result| update.end(name, result));
            (self.call.workspace.client).store_batch(std::mem::take(batch), has_more, on_stored);
        }
    }

    fn edit_open(self: &Rc<Self>, name: DocumentName) {
        let update = self.clone();
        self.open.set(self.open.get() + 1);
        self.call.workspace.client.spawn(async move {
            update.editor.edit_open(&name).await;
            update.open.set(update.open.get() - 1);
            update.end(&name, Ok(()));
        });
    }

    /// Waits until a whole batch fits, and another open document.
    async fn make_room(&self) {
        let has_room =
            || self.open.get() < OPEN_MAX && self.running.get() <= RUNNING_MAX - BATCH_DOCUMENTS;
        while !has_room() {
            self.call.workspace.client.next_event().await;
        }
    }

    async fn edit_all(self: &Rc<Self>, names: Vec<DocumentName>) {
        let (workspace, mut batch) = (&self.call.workspace, Vec::new());
        if (names.iter()).any(|it| workspace.is_unknown_name(it) && !self.editor.is_fresh(it)) {
            workspace.client.end_backoff();
        }
        let may_exist = |it: &DocumentName| {
            workspace.is_unlisted(it)
                && workspace.draft_digest(it).is_some()
                && !self.editor.is_fresh(it)
        };
        if names.iter().any(may_exist) {
            workspace.refresh_listing().await;
        }
        let removals = || workspace.client.core().storage.removals;
        let removals_before = removals();
        let mut copies = workspace.read_for_drafts(&names, &self.editor).await;
        let mut names = names.into_iter();
        while let Some(name) = names.next() {
            if self.running.get() >= RUNNING_MAX || self.open.get() >= OPEN_MAX {
                self.store(&mut batch, true);
                self.make_room().await;
            }
            if let Some(pause) = self.editor.pause() {
                self.store(&mut batch, true);
                pause.await;
            }
            self.running.set(self.running.get() + 1);
            let copy = copies
                .remove(&name)
                .filter(|_| removals() == removals_before);
            match copy.and_then(|it| workspace.edit_draft(&name, *it, &self.editor)) {
                Some(draft) if draft.has_draft_edits() => {
                    batch.push(workspace.client.add_to_batch(&draft));
                }
                Some(draft) => {
                    draft.discard_draft();
                    self.end(&name, Ok(()));
                }
                None => self.edit_open(name),
            }
            if batch.len() == BATCH_DOCUMENTS {
                self.store(&mut batch, names.len() > 0);
            }
        }
        self.store(&mut batch, false);
    }
}

impl<S: Shell> Workspace<S> {
    /// Edits each document of a call when its turn has come, and waits until all are stored or have failed.
    pub async fn update(call: Rc<Call<S>>, editor: impl Editor<S>) {
        let mut waiting = VecDeque::from(call.names.clone());
        let update = Rc::new(Update {
            call,
            editor,
            running: Cell::new(0),
            open: Cell::new(0),
        });
        let workspace = &update.call.workspace;
        while !waiting.is_empty() || update.running.get() > 0 {
            let names = workspace.take_ready(&update.call, &mut waiting);
            if !names.is_empty() {
                update.edit_all(names).await;
            } else if !update.fail_blocked(&mut waiting) {
                workspace.client.next_chance(update.call.turn).await;
            }
        }
    }

    fn take_ready(
        &self,
        call: &Call<S>,
        waiting: &mut VecDeque<DocumentName>,
    ) -> Vec<DocumentName> {
        let (mut ready, mut blocked, mut bytes) = (Vec::new(), Vec::new(), 0);
        while ready.len().max(blocked.len()) < READ_DOCUMENTS_MAX && bytes < READ_BYTES_MAX {
            let Some(name) = waiting.pop_front() else {
                break;
            };
            if call.has_turn(&name) {
                let node = self.client.node();
                let size = node
                    .workspace_entry(&self.prefix, &name)
                    .map_or(0, WorkspaceEntry::bytes);
                bytes += size.min(DRAFT_BYTES_MAX as u64);
                ready.push(name);
            } else {
                blocked.push(name);
            }
        }
        blocked
            .into_iter()
            .rev()
            .for_each(|it| waiting.push_front(it));
        ready
    }

    /// Returns the digest of a document's local copy, if the document can be edited without asking anyone.
    fn draft_digest(&self, name: &DocumentName) -> Option<u64> {
        let (client, core) = (&self.client, self.client.core());
        let is_free = self.is_stored()
            && !self.needs_scan()
            && self.user() == client.setup().owner()
            && client.may_draft()
            && client.is_at_rest(name)
            && !(core.is_held(name) || core.is_refused(name))
            && core.edit_refusal(&self.prefix, name).is_none()
            && self.wait_before(name, Purpose::Edit).is_none();
        match core.node().workspace_entry(&self.prefix, name) {
            _ if !is_free => None,
            Some(entry) if entry.state() != DocumentState::Absent => {
                let is_small = entry.bytes() <= DRAFT_BYTES_MAX as u64;
                let is_plain = entry.state() == DocumentState::Live && entry.is_stored();
                (is_small && is_plain).then(|| entry.digest())
            }
            _ => Some(VersionVector::new().digest()),
        }
    }

    /// Reads the copies that can become drafts. After a failure the documents are opened, which reports it.
    async fn read_for_drafts(&self, names: &[DocumentName], editor: &impl Editor<S>) -> Copies<S> {
        let (mut wanted, mut copies) = (BTreeSet::new(), Copies::<S>::new());
        for name in names {
            if self.draft_digest(name).is_some() && editor.wants_draft(name) {
                wanted.insert(name.clone());
            }
        }
        if !wanted.is_empty() {
            let owner = self.client.setup().owner();
            let wanted: Vec<_> = wanted.into_iter().collect();
            // A sibling tab's notice of a copy that it has just created may still be on its way.
            let may_exist = |it: &DocumentName| {
                !editor.is_fresh(it) && self.draft_digest(it) == Some(VersionVector::new().digest())
            };
            let is_exact = self.client.has_tab_link() && wanted.iter().any(may_exist);
            let read = self.client.read_all(&wanted, owner, is_exact).await;
            for (name, copy) in read.into_iter().flatten() {
                if self.client.prepare_check(&copy).await.is_ok() {
                    copies.insert(name, Box::new(copy));
                }
            }
        }
        copies
    }

    /// Lets the app edit a copy as a draft. Returns the draft, unless the app must open the document or has done so.
    fn edit_draft(
        &self,
        name: &DocumentName,
        copy: StoredCopy<S::Records>,
        editor: &impl Editor<S>,
    ) -> Option<Rc<S::Content>> {
        let (client, digest) = (&self.client, self.draft_digest(name)?);
        let is_usable = copy.bytes <= DRAFT_BYTES_MAX && copy.owner == client.setup().owner();
        let (mut copy, mut draft) = (is_usable.then_some(copy), None);
        editor.edit(name, &mut |handle| {
            let document = client
                .load(name.clone(), copy.take()?, false, Some(handle))
                .ok()?;
            // The index also knows of changes since the read, and of those in a guest copy.
            if document.version().digest() != digest || !document.stays_draft() {
                document.discard_draft();
                return None;
            }
            let listed = client
                .core()
                .current_entry(name)
                .and_then(WorkspaceEntry::listed_digest);
            if listed == Some(digest) {
                document.confirm_leased_id();
            }
            draft = Some(document);
            draft.clone()
        });
        draft.filter(|it| it.is_draft())
    }
}
