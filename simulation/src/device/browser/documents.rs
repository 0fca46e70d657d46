//! Opens, edits and closes the documents of a tab.

use std::mem::{replace, take};
use std::sync::Arc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::identity::{Identity, Opening, Trust};
use driftwood_client_core::{journal, Core, Goal, LocalCopy};
use driftwood_crdt::{Delta, Doc, Journal, MergeError, VersionVector};
use driftwood_sync::deletion::Content;
use driftwood_sync::{DocumentName, Input};

use super::Browser;
use crate::content::Edit;
use crate::device::disk::Write;
use crate::device::{Effect, Host};
use crate::story::User;

/// How long `close()` waits for the upload of a document that cannot be stored.
const CLOSE_UPLOAD_MS: u64 = 5_000;

/// A document that was closed with unsent changes while storage failed.
pub(super) struct Retained {
    pub(super) name: DocumentName,
    pub(super) destination: Destination,
    state: Delta,
}

/// Why a document is being closed.
#[derive(Clone, Copy)]
pub(super) enum Closing {
    /// The app has closed it. It stays open until this time at most.
    ByApp(u64),
    ByCore,
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Document {
    name: DocumentName,
    pub(super) owner: User,
    pub(super) doc: Doc,
    pub(super) ids: Identity,
    pub(super) journal: Option<Journal>,
    /// Whether the app has opened it, rather than the core or the workspace.
    pub(super) is_held: bool,
    pub(super) closing: Option<Closing>,
    /// Whether the next open must learn which replica IDs were used.
    remembers_ids: bool,
    has_stored_salt: bool,
    has_outbox_entry: bool,
    pub(super) has_new_acks: bool,
}

impl Document {
    pub(super) fn close_deadline(&self) -> Option<u64> {
        match self.closing? {
            Closing::ByApp(deadline) => Some(deadline),
            Closing::ByCore => None,
        }
    }

    fn put(&self, host: &mut Host, write: Write) {
        host.disk.put(self.owner, &self.name, write);
    }

    pub(super) fn merge(&mut self, host: &mut Host, delta: &Delta) -> Result<(), MergeError> {
        host.prepare_for_expiry(self.owner, &self.name, &self.doc, delta.to());
        self.doc.merge(delta)?;
        self.record(host, delta);
        Ok(())
    }

    /// Records a delta that the document has applied.
    fn record(&mut self, host: &mut Host, delta: &Delta) {
        let (name, version) = (self.name.clone(), self.doc.version().clone());
        host.effects.push(Effect::Reached(name, version));
        let journal = self.journal.as_mut();
        if journal.is_some_and(|it| journal::record(it, delta, &self.doc)) {
            self.store_journal(host);
        }
    }

    fn store_journal(&self, host: &mut Host) {
        if let Some(journal) = &self.journal {
            self.put(host, Write::Journal(journal.to_bytes()));
        }
    }

    fn store_salt(&mut self, host: &mut Host) {
        if !replace(&mut self.has_stored_salt, true) {
            self.put(host, Write::Salt(self.ids.salt()));
        }
    }

    pub(super) fn store_outbox_entry(&mut self, host: &mut Host, destination: Destination) {
        self.has_outbox_entry = true;
        self.put(host, Write::Outbox(Some(destination)));
    }

    /// Queues a delta, and an outbox entry if it has a destination.
    pub(super) fn store(
        &mut self,
        host: &mut Host,
        delta: Arc<[u8]>,
        to: VersionVector,
        destination: Option<Destination>,
    ) {
        self.store_salt(host);
        self.put(host, Write::Delta(delta, to));
        if let Some(destination) = destination {
            self.store_outbox_entry(host, destination);
        }
    }

    /// Queues the new acknowledgements, and the removal of the outbox entry if they cover it.
    pub(super) fn store_acks(&mut self, host: &mut Host, core: &Core) {
        let progress = core.progress(&self.name).expect("the document is open");
        if take(&mut self.has_new_acks) {
            self.store_salt(host);
            self.put(host, Write::Acks(progress.acks.clone()));
        }
        if progress.unsent() == 0 && take(&mut self.has_outbox_entry) {
            self.put(host, Write::Outbox(None));
        }
    }
}

impl Browser {
    /// Reads a document and starts syncing it. If `is_held`, it replaces one that is open in the background.
    pub(super) fn load(&mut self, host: &mut Host, name: &DocumentName, is_held: bool) {
        if !self.is_failing() && !host.disk.is_idle() {
            self.commit(host);
        }
        if self.documents.contains_key(name) {
            self.detach(host, name);
            // The app's `open()` waits for its own `close()`, and so reads the journal that this has queued.
            if !self.is_failing() {
                self.commit(host);
            }
        }
        let owner = self.login.user;
        let copy = host.disk.copy(owner, name).cloned().unwrap_or_default();
        let salt = copy.salt.unwrap_or_else(|| host.rng.next());
        let mut doc = copy.load(self.leased_id(salt));
        let is_unique = copy.salt.is_none() || self.lease.is_unique;
        let opening = Opening {
            lease: Some(self.lease.replica),
            trust: if is_unique {
                Trust::Always
            } else {
                Trust::WithManyIds
            },
            salt,
            version: &copy.version,
            is_volatile: false,
            is_damaged: false,
        };
        let previous = self.previous_ids.remove(&(owner, name.clone()));
        let (remembers_ids, previous) =
            (is_held || previous.is_some(), previous.unwrap_or_default());
        let ids = Identity::open(&opening, &previous, &|| host.rng.replica());
        let _nothing_uncommitted = doc.set_replica(ids.current());
        host.collect_garbage(name, &mut doc);
        let local = LocalCopy {
            version: copy.version.clone(),
            acks: copy.acks.clone(),
            is_volatile: false,
        };
        self.core.open(name, &local, Some(ids.current()));
        if is_held {
            self.core.acquire(name, Goal::Upload);
        }
        // Only the app's `open()` has the option that keeps a journal.
        let resume = || {
            journal::resume(copy.journal.as_deref(), &copy.log(), &doc)
                .expect("a known format")
                .0
        };
        let document = Document {
            name: name.clone(),
            owner,
            journal: (is_held && host.setup.has_journal).then(resume),
            doc,
            ids,
            is_held,
            closing: None,
            remembers_ids,
            has_stored_salt: copy.salt.is_some(),
            has_outbox_entry: false,
            has_new_acks: false,
        };
        if copy.journal.is_none() {
            document.store_journal(host);
        }
        self.documents.insert(name.clone(), document);
        self.inherit_outbox(host, name);
        self.pump(host);
        self.restore_retained(host, name);
    }

    fn inherit_outbox(&mut self, host: &mut Host, name: &DocumentName) {
        let destination = self.destination();
        let document = self.documents.get_mut(name).expect("the document is open");
        let Some(copy) = host.disk.copy(document.owner, name) else {
            return;
        };
        document.has_outbox_entry |= copy.outbox.is_some();
        if self.core.mark_unsent(name, &copy.version) && !document.has_outbox_entry {
            document.store_outbox_entry(host, destination);
        }
    }

    fn restore_retained(&mut self, host: &mut Host, name: &DocumentName) {
        let connection = self.destination();
        for retained in take(&mut self.retained) {
            let is_own = retained.name == *name && retained.destination.is_for(&connection);
            match self.documents.get_mut(name).filter(|_| is_own) {
                Some(document) => {
                    let merged = document.merge(host, &retained.state);
                    merged.expect("a whole state can be merged");
                    let (document, delta) = (name.clone(), retained.state.encode().into());
                    self.core.handle(Input::Local { document, delta });
                }
                None => self.retained.push(retained),
            }
        }
        self.pump(host);
    }

    /// Handles changes that a transaction has made durable.
    pub(super) fn flushed(
        &mut self,
        host: &mut Host,
        name: &DocumentName,
        version: &VersionVector,
    ) {
        self.storage.written.insert(name.clone());
        let Some(document) = self.documents.get_mut(name) else {
            return;
        };
        let mut version = version.clone();
        if !document.doc.version().includes(&version) {
            // The document was closed while these changes could not be stored, and was opened again without them.
            let copy = host
                .disk
                .copy(document.owner, name)
                .expect("it was just stored");
            let stored = copy.load(document.doc.replica());
            let merged = document.merge(host, &stored.whole());
            merged.expect("a whole state can be merged");
            version.clone_from(stored.version());
            self.inherit_outbox(host, name);
        }
        self.core.stored(name, &version);
        self.pump(host);
    }

    pub(super) fn is_stored(&self, name: &DocumentName) -> bool {
        let progress = self.core.progress(name).expect("the document is open");
        progress.local.includes(self.documents[name].doc.version())
    }

    /// Makes a document write under its current ID, and declares that ID.
    pub(super) fn announce(&mut self, host: &mut Host, name: &DocumentName) {
        let Document { doc, ids, .. } = self.documents.get_mut(name).expect("the document is open");
        let _nothing_uncommitted = doc.set_replica(ids.current());
        self.core.set_replica(name, ids.current());
        self.pump(host);
    }

    pub(super) fn apply_edit(&mut self, host: &mut Host, name: &DocumentName, edit: Edit) {
        let document = self.documents.get_mut(name).expect("the document is open");
        let needs_id = !matches!(edit, Edit::Mark(_, Content::Kept, _));
        document.remembers_ids |= needs_id;
        let (lease, version) = (Some(self.lease.replica), document.doc.version());
        if needs_id
            && document
                .ids
                .before_edit(lease, version, &|| host.rng.replica())
        {
            self.announce(host, name);
        }
        let document = self.documents.get_mut(name).expect("the document is open");
        if let Some(delta) = host.edit(name, &mut document.doc, edit) {
            document.record(host, &delta);
            self.submit(host, name, &delta);
        }
    }

    fn submit(&mut self, host: &mut Host, name: &DocumentName, delta: &Delta) {
        let (document, delta) = (name.clone(), delta.encode().into());
        self.core.handle(Input::Local { document, delta });
        self.pump(host);
    }

    pub(super) fn begin_closing(&mut self, host: &mut Host, name: &DocumentName) {
        let document = self.documents.get_mut(name).expect("the document is open");
        document.closing = Some(Closing::ByApp(host.now + CLOSE_UPLOAD_MS));
        if self.is_failing() {
            self.commit(host);
        }
    }

    pub(super) fn unload(&mut self, host: &mut Host, name: &DocumentName, goal: Goal) {
        match self.documents.get_mut(name) {
            Some(_) if goal == Goal::Upload => self.detach(host, name),
            Some(document) => document.closing = Some(Closing::ByCore),
            None => {}
        }
    }

    /// Ends the first closing that need not wait. Returns whether there was one.
    pub(super) fn continue_closing(&mut self, host: &mut Host) -> bool {
        let is_done = |(name, document): &(&DocumentName, &Document)| match document.closing {
            None => false,
            Some(_) if self.is_stored(name) => true,
            Some(Closing::ByCore) => self.is_failing(),
            Some(Closing::ByApp(deadline)) => {
                let is_uploading = self.may_reach_relay()
                    && self
                        .core
                        .status(name)
                        .is_some_and(|it| !it.is_settled(Goal::Upload));
                self.is_failing() && !is_uploading || host.now >= deadline
            }
        };
        let Some(name) = self.documents.iter().find(is_done).map(|it| it.0.clone()) else {
            return false;
        };
        let document = self.documents.get_mut(&name).expect("it was just found");
        if let Some(Closing::ByCore) = document.closing.take() {
            if !self.core.is_unloading(&name) {
                return true;
            }
            if !self.is_stored(&name) {
                self.core.fail(&name);
                // The error that the app gets for this names the document.
                self.errors
                    .entry(name.clone())
                    .and_modify(|(code, told)| *told = Some(*code));
            }
            self.storage.written.insert(name.clone());
        } else if self.is_stored(&name) && self.core.continue_upload(&name) {
            self.move_to_background(host, &name);
            return true;
        }
        self.detach(host, &name);
        true
    }

    /// Leaves a document that the app has closed to the core.
    fn move_to_background(&mut self, host: &mut Host, name: &DocumentName) {
        let document = self.documents.get_mut(name).expect("the document is open");
        document.store_journal(host);
        document.store_acks(host, &self.core);
        (document.journal, document.is_held) = (None, false);
        self.core.release(name);
        self.storage.wakes_workspace = true;
        self.pump(host);
    }

    /// Closes a document at once. Unsent changes that storage lacks are kept in memory.
    pub(super) fn detach(&mut self, host: &mut Host, name: &DocumentName) {
        let is_stored = self.is_stored(name);
        let mut document = self.documents.remove(name).expect("the document is open");
        document.store_journal(host);
        document.store_acks(host, &self.core);
        let progress = self.core.close(name).expect("the document is open");
        if !is_stored && progress.unsent() > 0 {
            self.retained.push(Retained {
                name: name.clone(),
                destination: self.destination(),
                state: document.doc.whole(),
            });
        }
        if document.remembers_ids {
            let previous = document.ids.close(document.doc.version(), true);
            self.previous_ids
                .insert((document.owner, name.clone()), previous);
        }
        if document.is_held {
            self.core.release(name);
        }
        self.storage.wakes_workspace = true;
        self.pump(host);
    }
}
