//! Opens and closes documents.

use std::rc::Rc;

use driftwood_crdt::Doc;
use driftwood_sync::{DocumentName, Input, Level};

use super::drafts::Draft;
use super::io::{Content as _, Event, Shell, Stage, StoredCopy, Write};

use super::saving::CLOSE_UPLOAD_TIME;
use super::{Document, Driver, Error};
use crate::identity::{Identity, Opening, Trust, salted};
use crate::origin::marks_empty_copy;
use crate::progress::LocalCopy;
use crate::status::Goal;

impl<S: Shell> Driver<S> {
    /// Opens a document for the app, or without a handle for the client's own work. The app must not have it open.
    pub async fn open(
        &self,
        name: DocumentName,
        handle: Option<S::Handle>,
    ) -> Result<Rc<S::Content>, S::Error> {
        let workspace = (self.workspace_for(&name)).filter(|it| !it.has_ended());
        let (copy, failure) = self.find_copy(&name).await?;
        // The document would otherwise download its content to a device whose user has just signed out.
        if handle.is_some() && workspace.is_some_and(|it| it.is_wiped()) {
            return Err(Error::Wiped.into());
        }
        self.open_found(name, (copy, failure), handle)
    }

    pub(super) fn open_found(
        &self,
        name: DocumentName,
        (copy, failure): (StoredCopy<S::Records>, Option<S::Error>),
        handle: Option<S::Handle>,
    ) -> Result<Rc<S::Content>, S::Error> {
        self.open_draft(&name);
        let replaced = self.document(&name);
        match &replaced {
            Some(open) if open.is_background() && handle.is_some() => open.close_background(),
            Some(_) => return Err(Error::AlreadyOpen.into()),
            None => {}
        }
        let is_first = replaced.is_none() && handle.is_some();
        let document = self.load(name, copy, failure.is_some(), handle)?;
        document.state_mut().is_just_opened = is_first;
        document.activate(failure);
        // The background document may have changed since the read began.
        if let Some(newer) = replaced.filter(|it| !document.version().includes(&it.version())) {
            // After a failure, the changes still arrive with their write.
            let _ = document.merge_retained(&newer.encode_whole());
            document.commit();
        }
        Ok(document)
    }

    /// Returns the current user's stored copy, and the failure that keeps the document in memory, if there is one.
    pub(super) async fn find_copy(
        &self,
        name: &DocumentName,
    ) -> Result<(StoredCopy<S::Records>, Option<S::Error>), S::Error> {
        let shell = self.shell();
        loop {
            let owner = self.setup().owner();
            if !shell.is_connected() {
                let copy = shell.read_memory(name);
                return Ok((StoredCopy { owner, ..copy }, self.open_failure()));
            }
            let read = self.read_own_copy(name).await;
            if owner == self.setup().owner() {
                return match read {
                    Err(cause) if self.options.outlives_storage => {
                        let empty = StoredCopy {
                            owner,
                            ..StoredCopy::default()
                        };
                        Ok((empty, Some(Error::Unreadable(cause).into())))
                    }
                    read => read,
                };
            }
            if owner.is_some() {
                return Err(Error::AccountChanged.into());
            }
        }
    }

    /// Builds a [draft](super::drafts) from a stored copy. With `has_failed`, it exists only in memory.
    pub(super) fn load(
        &self,
        name: DocumentName,
        mut copy: StoredCopy<S::Records>,
        has_failed: bool,
        handle: Option<S::Handle>,
    ) -> Result<Rc<S::Content>, S::Error> {
        let (shell, lease) = (self.shell(), self.leased_id());
        let persistent = shell.is_connected() && !has_failed;
        let has_metadata = copy.metadata.is_some();
        let salt = (copy.metadata.as_ref()).map_or_else(|| shell.random(), |it| it.1);
        let replica = lease.map_or_else(|| self.random_id(), |it| salted(it, salt));
        let decoded = shell.decode(replica, std::mem::take(&mut copy.records))?;

        let is_foreign = persistent && self.check_copy(&name, &copy, handle.is_none())?;
        let has_old_acks = persistent && self.has_old_acks(&name, &copy);

        let setup = self.setup();
        let previous = self.process.take_ids(&setup, copy.owner.as_deref(), &name);
        // A copy without metadata gets a new salt, so its salted replica ID cannot have been used before.
        let is_unique =
            !has_metadata || self.current_lease().as_ref().is_none_or(|it| it.is_unique);
        let has_relay = !setup.relays.is_empty();
        drop(setup);
        let acks = copy.acks();
        let opening = Opening {
            lease,
            trust: if is_unique {
                Trust::Always
            } else {
                shell.trust().for_copy(has_relay, !acks.relay.is_empty())
            },
            salt,
            version: &decoded.version,
            is_volatile: !persistent,
            is_damaged: decoded.is_damaged,
        };
        let remembers_ids = handle.is_some() || previous.is_some();
        let ids = Identity::open(&opening, &previous.unwrap_or_default(), &|| {
            self.random_id()
        });
        let replica = ids.current();

        let document = self.create_document(name, ids, decoded.content, handle);
        document.set_replica(replica);
        // Loading has repeated the merges of earlier sessions, which have reported these edits.
        document.with_doc(Doc::take_newly_hidden);
        document.state_mut().persistent = persistent;
        document.state_mut().remembers_ids = remembers_ids;
        document.state_mut().copy.has_metadata = has_metadata;
        let mark = copy.origin.take_if(|it| marks_empty_copy(it));
        document.state_mut().has_synced_empty = mark.is_some();
        let is_unchanged_download = !self.options.has_outbox()
            && (self.core()).has_closed_unreadable(&document.name, &decoded.version);
        let draft = Draft {
            is_received: copy.is_received() || is_unchanged_download,
            is_plain: decoded.is_plain && !is_foreign && !has_old_acks,
            has_old_acks,
            deltas: Vec::new(),
            copy: LocalCopy {
                version: decoded.version,
                acks,
                is_volatile: !persistent,
            },
        };
        let has_upload = self.options.settings.has_relay && !draft.is_received;
        (document.last_progress.borrow_mut()).include(&draft.copy, has_upload);
        document.state_mut().refusals.may_be_listed = document.has_unsent();
        document.state_mut().draft = Some(draft);
        document.state_mut().copy.owner = copy.owner;
        if persistent {
            document.store(Write::Owner);
            document.inherit_outbox(copy.outbox);
            document.state_mut().copy.origin = copy.origin;
        }
        Ok(document)
    }

    fn create_document(
        &self,
        name: DocumentName,
        ids: Identity,
        decoded: S::Decoded,
        handle: Option<S::Handle>,
    ) -> Rc<S::Content> {
        Rc::new_cyclic(|me| {
            let document = Document::new(self.shell(), me.clone(), name, ids, handle.is_none());
            self.shell().create(me, document, decoded, handle)
        })
    }

    /// Returns an open document, and whether this call has opened it. The caller must hold it in the core.
    pub(super) async fn find_or_open(
        &self,
        name: &DocumentName,
    ) -> Result<(Rc<S::Content>, bool), S::Error> {
        self.open_draft(name);
        if let Some(document) = self.document(name) {
            return Ok((document, false));
        }
        self.or_open(name, self.open(name.clone(), None).await)
    }

    /// Completes [`Self::find_or_open`].
    pub(super) fn or_open(
        &self,
        name: &DocumentName,
        opened: Result<Rc<S::Content>, S::Error>,
    ) -> Result<(Rc<S::Content>, bool), S::Error> {
        match opened {
            Ok(document) => Ok((document, true)),
            // Other code may have opened the document during the read.
            Err(error) => self.document(name).map(|it| (it, false)).ok_or(error),
        }
    }

    /// Keeps a document open for one of the app's handles, until [`Core::release`](crate::Core::release).
    pub fn hold(&self, name: &DocumentName) {
        self.update(|core| core.acquire(name, Goal::Confirm(Level::Relay)));
    }

    /// Opens a [held](Self::hold) document, which any number of the app's handles share with background sync.
    pub async fn share(&self, name: &DocumentName) -> Result<Rc<S::Content>, S::Error> {
        let (document, is_new) = self.find_or_open(name).await?;
        document.state_mut().is_just_opened = is_new;
        if !is_new {
            document.announce();
            self.follow_if_selected(name, &LocalCopy::default());
        }
        Ok(document)
    }
}

impl<S: Shell> Document<S> {
    /// Turns a draft into an open document. `failure` is what keeps it in memory.
    pub(super) fn activate(&self, failure: Option<S::Error>) {
        let (client, content) = (&self.client, self.content());
        let Some(draft) = self.state_mut().draft.take() else {
            return;
        };
        self.attach(&draft.copy, draft.is_received);
        if self.state().has_synced_empty && !client.is_listed_without_copy(&self.name) {
            client.core_mut().mark_loaded(&self.name);
        }
        if self.is_persistent() && !draft.is_received {
            self.mark_stored_unsent(&draft.copy.version);
        }
        if draft.has_old_acks {
            client.core_mut().withdraw_acks(&self.name);
        }
        client.follow_if_selected(&self.name, &draft.copy);
        content.on(Stage::Syncing);
        client.pump();
        for delta in draft.deltas {
            self.submit_local(delta);
        }
        self.restore_retained();
        self.repair_soon();
        if let Some(failure) = failure {
            content.emit(Event::Storage(failure));
            client.schedule_recovery();
        }
        if let Some(refusal) = client.refusal() {
            content.emit(Event::Error(refusal));
        }
        if !self.is_background() {
            client.note_use(&self.name);
        }
        content.on(Stage::Opened);
    }

    /// Starts syncing the document with the next pump. See [`StoredCopy::is_received`] for the flag.
    pub(super) fn attach(&self, copy: &LocalCopy, is_received: bool) {
        self.register();
        let replica = Some(self.ids.borrow().current());
        (self.client.core_mut()).open_with(&self.name, (copy, is_received), replica);
        if !self.is_background() {
            self.client.core_mut().acquire(&self.name, Goal::Upload);
        }
    }

    fn register(&self) {
        self.state_mut().is_open = true;
        let mut documents = self.client.documents.borrow_mut();
        documents.insert(self.name.clone(), self.content());
    }

    /// Stores the pending changes of a document that the app has opened, closes it, and [releases](Driver::release) the client.
    pub async fn close(&self) -> Result<(), S::Error> {
        let (client, content) = (&self.client, self.content());
        content.commit();
        client.update(|core| core.release_deferred(&self.name));
        if self.unsaved(Level::Local) > 0 {
            // Closing is the last chance to store the document. An event has already reported why that may fail.
            let _ = self.attach_storage().await;
        }
        let (is_stored, mut result) = (self.is_stored(), Ok(()));
        if is_stored {
            result = self.wait_until_stored().await;
        }
        let is_unstored = !is_stored || result.is_err();
        if is_unstored {
            self.wait_for_upload().await;
        }
        if self.is_open() {
            self.store_acks();
            self.remember_ids();
            client.note_use(&self.name);
            content.on(Stage::Closing);
            let is_kept = is_unstored || self.may_lack_outbox_entry();
            if is_kept {
                self.keep_in_memory();
            }
            if is_kept || !self.continue_in_background() {
                self.detach();
            }
        }
        client.release();
        result
    }

    /// Leaves the upload of a stored document that the app is closing to a background document, if the core agrees.
    ///
    /// This instance keeps its own content, because the app can still read a closed document, which must not change.
    fn continue_in_background(&self) -> bool {
        let (client, name, content) = (&self.client, &self.name, self.content());
        let continues = client.core_mut().continue_upload(name);
        let Some(decoded) = continues.then(|| content.copy_for_upload()).flatten() else {
            return false;
        };
        content.on(Stage::Detached);
        let progress = self.progress().clone();
        self.last_progress.replace(progress);
        self.state_mut().is_open = false;
        let next = client.create_document(name.clone(), self.ids.borrow().clone(), decoded, None);
        next.set_replica(self.ids.borrow().current());
        self.state_mut().hand_over(&mut next.state_mut());
        next.register();
        client.update(|core| {
            core.handle(Input::Presence {
                document: name.clone(),
                state: None,
            });
            core.release(name);
        });
        true
    }

    /// Waits until the document is uploaded or refused, the connection is lost, or the upload stalls.
    pub(super) async fn wait_for_upload(&self) {
        let client = &self.client;
        let (mut last, mut deadline) = (None, client.now() + CLOSE_UPLOAD_TIME);
        while client.may_reach_relay()
            && self.is_open()
            && self.has_unsent()
            && self.refusal().is_none()
        {
            let progress = client.node().sending(&self.name);
            if progress != last {
                (last, deadline) = (progress, client.now() + CLOSE_UPLOAD_TIME);
            }
            if client.now() >= deadline {
                return;
            }
            client.next_event_until(deadline).await;
        }
    }

    /// Stops syncing the document, if it is still open.
    pub fn detach(&self) {
        let (client, content) = (&self.client, self.content());
        content.on(Stage::Detached);
        if !std::mem::take(&mut self.state_mut().is_open) {
            return;
        }
        client.documents.borrow_mut().remove(&self.name);
        if client.node().awaits_download(&self.name) {
            client.core_mut().answers.abandon();
        }
        client.core_mut().storage.closings += 1;
        if self.is_unread() {
            client.core_mut().storage.unread.insert(self.name.clone());
            client.on_read_failure();
        }
        client.update(|core| {
            if let Some(last) = self.ids.borrow_mut().take_loan() {
                core.return_replica_id(&self.name, last);
            }
            self.last_progress
                .replace(core.close(&self.name).unwrap_or_default());
            if !self.is_background() {
                core.release(&self.name);
            }
        });
        client.end_doubt_of_document(&self.name);
        client.on_document_closed(&self.name);
    }
}
