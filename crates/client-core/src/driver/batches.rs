//! Stores and uploads [drafts](super::drafts) in batches.
//!
//! A batch of edits is one transaction, and then one message, which the batches of a bulk edit share. A document that the relay
//! declines, or does not acknowledge in time, is opened in the background.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, DocumentUpload};

use super::drafts::DRAFT_BYTES_MAX;
use super::io::{Content as _, HostEvent, Shell, Stage};
use super::{Driver, Error, Removal};
use crate::status::Goal;

/// The most drafts in memory. Further edits are left to the outbox.
const DRAFTS_MAX: usize = 512;
/// The most documents in one message.
const UPLOAD_DOCUMENTS_MAX: usize = 64;
/// A stored batch of a bulk edit waits for the next one while fewer documents and bytes than this are waiting, and at most this long.
const SHARED_DOCUMENTS: usize = 128;
const SHARED_BYTES: usize = 32 << 10;
const SHARING_TIME: Duration = Duration::from_millis(250);
/// How long a batch of edits waits for the relay.
const EDITS_PATIENCE: Duration = Duration::from_secs(1);
/// How long documents from the outbox wait.
const OUTBOX_PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Storing,
    Uploading,
    Ended,
    Removed,
}

/// A document of a batch. It may have been opened since.
pub(super) struct Member<S: Shell> {
    document: Rc<S::Content>,
    /// The version that is stored and uploaded.
    version: VersionVector,
    upload: Option<DocumentUpload>,
    is_edited: bool,
    phase: Cell<Phase>,
    /// Whether it was opened before its edits were durable, and is held until they are.
    is_held: Cell<bool>,
}

impl<S: Shell> Member<S> {
    /// The approximate length of its part of a message.
    fn upload_bytes(&self) -> usize {
        let bytes =
            |it: &DocumentUpload| it.name.as_str().len() + 10 * it.since.len() + it.delta.len();
        self.upload.as_ref().map_or(0, bytes)
    }
}

pub(super) type Members<S> = Vec<Rc<Member<S>>>;
type Answer = Option<Vec<(DocumentName, u64)>>;

pub(super) struct Batches<S: Shell> {
    members: BTreeMap<DocumentName, Rc<Member<S>>>,
    /// The documents from the outbox that the next message carries.
    collected: Members<S>,
    /// The documents of stored batches that wait for a later one.
    sharing: Members<S>,
    answers: BTreeMap<u64, Answer>,
    last_ticket: u64,
}

impl<S: Shell> Default for Batches<S> {
    fn default() -> Self {
        Self {
            members: BTreeMap::new(),
            collected: Vec::new(),
            sharing: Vec::new(),
            answers: BTreeMap::new(),
            last_ticket: 0,
        }
    }
}

impl<S: Shell> Batches<S> {
    pub(super) fn has(&self, name: &DocumentName) -> bool {
        self.members.contains_key(name)
    }

    /// Returns the closed documents whose edits a batch uploads, in order.
    pub(super) fn uploading_edits(&self) -> Vec<DocumentName> {
        let mut names = self.edited();
        names.retain(|name| self.get(name).is_some_and(|it| it.upload.is_some()));
        names
    }

    /// Returns the closed documents whose edits are being stored or uploaded.
    pub(super) fn edited(&self) -> Vec<DocumentName> {
        let edited = self
            .members
            .iter()
            .filter(|(_, it)| it.is_edited && it.document.is_draft());
        edited.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether a selected document is being stored, or with `or_uploaded` is in a batch at all.
    pub(super) fn is_busy(
        &self,
        selects: &dyn Fn(&DocumentName) -> bool,
        or_uploaded: bool,
    ) -> bool {
        let is_busy = |it: &Member<S>| or_uploaded || it.phase.get() == Phase::Storing;
        (self.members.iter()).any(|(name, it)| is_busy(it) && selects(name))
    }

    pub(super) fn on_answer(&mut self, ticket: u64, documents: &[(DocumentName, u64)]) {
        if let Some(answer) = self.answers.get_mut(&ticket) {
            *answer = Some(documents.to_vec());
        }
    }

    /// Returns the ticket of a new message, whose answer is awaited from now on.
    fn next_ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.answers.insert(self.last_ticket, None);
        self.last_ticket
    }

    fn add(&mut self, document: Rc<S::Content>, upload: Option<DocumentUpload>) -> Rc<Member<S>> {
        let (is_edited, version) = (document.has_draft_edits(), document.version().clone());
        let member = Rc::new(Member::<S> {
            document,
            version,
            upload,
            is_edited,
            phase: Cell::new(if is_edited {
                Phase::Storing
            } else {
                Phase::Uploading
            }),
            is_held: Cell::new(false),
        });
        let name = member.document.name.clone();
        self.members.insert(name, member.clone());
        member
    }

    fn get(&self, name: &DocumentName) -> Option<Rc<Member<S>>> {
        self.members.get(name).cloned()
    }
}

/// Receives the result of storing each document of a batch.
pub(super) type OnStored<S> = Rc<dyn Fn(&DocumentName, Result<(), <S as super::io::Host>::Error>)>;

impl<S: Shell> Driver<S> {
    /// Returns whether drafts can be stored now.
    pub(super) fn may_draft(&self) -> bool {
        let shell = self.shell();
        self.options.has_outbox()
            && !self.is_suspended()
            && self.leased_id().is_some()
            && shell.is_connected()
            && shell.is_intact()
            && shell.write_failure().is_none()
    }

    /// Returns whether a document's stored copy is all that this client has of it.
    pub(super) fn is_at_rest(&self, name: &DocumentName) -> bool {
        self.document(name).is_none()
            && !self.batches.borrow().has(name)
            && !self.process.has_retained(&self.setup(), name)
    }

    fn may_upload_draft(&self) -> bool {
        self.is_reachable()
            && self.node().can_upload()
            && self.batches.borrow().members.len() < DRAFTS_MAX
    }

    /// Makes a draft that the app has edited a member of the next batch. The caller passes that to [`Self::store_batch`] before it waits.
    pub(super) fn add_to_batch(&self, document: &Rc<S::Content>) -> Rc<Member<S>> {
        document.state_mut().is_background = true;
        let upload = self.may_upload_draft().then(|| document.draft_upload());
        self.batches
            .borrow_mut()
            .add(document.clone(), upload.flatten())
    }

    /// Stores the edits of some drafts in one transaction, and then uploads them. `has_more` is whether another batch follows.
    pub(super) fn store_batch(&self, members: Members<S>, has_more: bool, on_stored: OnStored<S>) {
        let (client, has_relay) = (self.retain(), self.options.settings.has_relay);
        for member in members.iter().filter(|it| it.document.is_draft()) {
            member.document.store_draft();
            if has_relay {
                member.document.store_outbox_entry();
            }
        }
        let has_uploads = (members.iter()).any(|it| it.document.is_draft() && it.upload.is_some());
        client.commit();
        let failures = self.core().storage.failures;
        self.spawn(async move {
            client.wait_for_batch(&members, failures, &on_stored).await;
            if has_uploads {
                client.upload_edits(members, has_more).await;
            }
            client.release();
        });
    }

    async fn wait_for_batch(&self, members: &Members<S>, failures: u32, on_stored: &OnStored<S>) {
        let shell = self.shell();
        let is_storing = || members.iter().any(|it| it.phase.get() == Phase::Storing);
        let mut failure = None;
        // Storage does not report the writes of a user who has signed out.
        while is_storing() && failure.is_none() && !(shell.is_idle() && shell.is_intact()) {
            self.next_event().await;
            failure = (shell.write_failure()).filter(|_| self.core().storage.failures > failures);
        }
        self.pump();
        for member in members {
            let name = &member.document.name;
            let result = match member.phase.get() {
                Phase::Storing => {
                    self.open_member(member);
                    self.end_member(member, Phase::Ended);
                    failure.clone().map_or(Ok(()), Err)
                }
                Phase::Removed => Err(Error::Destroyed.into()),
                Phase::Uploading | Phase::Ended => Ok(()),
            };
            if member.is_held.take() {
                self.update(|core| core.release(name));
            }
            on_stored(name, result);
        }
        self.activity.wake();
    }

    /// Continues with a batch's document if its edits are durable now.
    pub(super) fn on_draft_flushed(&self, name: &DocumentName, version: &VersionVector) {
        let Some(member) = self.member(name) else {
            return;
        };
        let document = &member.document;
        // A flush has only the version entries that it has raised.
        let mut stored = document.progress().local.clone();
        stored.merge(version);
        if member.phase.get() != Phase::Storing || !stored.includes(&member.version) {
            return;
        }
        if !document.is_draft() {
            return self.end_member(&member, Phase::Ended);
        }
        document.on_draft_stored();
        self.core_mut().edited_closed(name, &member.version);
        document.on(Stage::DraftStored);
        self.on_document_closed(name);
        if self.has_tab_link() {
            self.shell().on(HostEvent::EditedClosed(name));
        }
        if member.upload.is_some() {
            return member.phase.set(Phase::Uploading);
        }
        self.end_member(&member, Phase::Ended);
        if self.options.settings.has_relay {
            self.core_mut().mark_closed_unsent(name);
        }
    }

    /// Uploads a stored batch, in one message with its neighbours. Returns when none of its documents waits for the relay.
    async fn upload_edits(&self, members: Members<S>, has_more: bool) {
        let shell = self.shell();
        let is_waiting = |it: &Rc<Member<S>>| it.phase.get() == Phase::Uploading;
        let is_unsent = || {
            self.batches
                .borrow()
                .sharing
                .iter()
                .any(|it| Rc::ptr_eq(it, &members[0]))
        };
        self.batches
            .borrow_mut()
            .sharing
            .extend(members.iter().cloned());
        let bytes: usize = self
            .batches
            .borrow()
            .sharing
            .iter()
            .map(|it| it.upload_bytes())
            .sum();
        if has_more
            && bytes < SHARED_BYTES
            && self.batches.borrow().sharing.len() < SHARED_DOCUMENTS
        {
            let due = shell.now() + SHARING_TIME;
            while is_unsent() && shell.now() < due {
                self.next_event_until(due).await;
            }
        }
        if is_unsent() {
            let shared = std::mem::take(&mut self.batches.borrow_mut().sharing);
            self.upload_batch(shared, EDITS_PATIENCE).await;
            self.activity.wake();
        }
        while members.iter().any(is_waiting) {
            self.next_event().await;
        }
    }

    async fn upload_batch(&self, mut members: Members<S>, patience: Duration) {
        let is_waiting = |it: &Rc<Member<S>>| it.phase.get() == Phase::Uploading;
        let ticket = self.batches.borrow_mut().next_ticket();
        let (shell, uploads) = (self.shell(), members.iter().filter(|it| is_waiting(it)));
        let uploads = uploads.filter_map(|it| it.upload.clone()).collect();

        self.update(|core| core.upload_closed(ticket, uploads));
        let due = shell.now() + patience;
        let is_unanswered = || self.batches.borrow().answers.get(&ticket) == Some(&None);
        while is_unanswered() && members.iter().any(is_waiting) && shell.now() < due {
            self.next_event_until(due).await;
        }
        let answer = self.batches.borrow_mut().answers.remove(&ticket).flatten();
        members.retain(is_waiting);
        for member in &members {
            let name = &member.document.name;
            let digest = answer.iter().flatten().find(|it| it.0 == *name);
            // A workspace that waits for a download needs the relay's other changes too.
            let is_enough =
                |digest| digest == member.version.digest() || !self.core().is_refreshing(name);
            if is_waiting(member) && digest.is_some_and(|it| is_enough(it.1)) {
                member.document.on_draft_uploaded();
                self.end_member(member, Phase::Ended);
            } else if is_waiting(member) {
                self.open_member(member);
            }
        }
        self.wake_workspaces();
        self.pump();
    }

    /// Uploads a closed document together with others, or else opens it. Returns the document if this call has opened it at once.
    pub(super) async fn upload_or_open(
        &self,
        name: &DocumentName,
    ) -> Result<Option<Rc<S::Content>>, S::Error> {
        let is_possible = || self.may_draft() && self.may_upload_draft() && self.is_at_rest(name);
        let opened = |(document, is_new): (_, bool)| is_new.then_some(document);
        if !is_possible() {
            return self.find_or_open(name).await.map(opened);
        }
        let (copy, failure) = self.find_copy(name).await?;
        let has_upload = !copy.outbox.is_empty() || self.core().doubts(name);
        if !(has_upload && copy.bytes <= DRAFT_BYTES_MAX && failure.is_none() && is_possible()) {
            let result = self.open_found(name.clone(), (copy, failure), None);
            return self.or_open(name, result).map(opened);
        }
        let document = self.load(name.clone(), copy, false, None)?;
        let Some(upload) = document.draft_upload() else {
            document.activate(None);
            return Ok(Some(document));
        };
        let member = self.batches.borrow_mut().add(document, Some(upload));
        self.collect(member.clone());
        while member.phase.get() == Phase::Uploading {
            self.next_event().await;
        }
        Ok(None)
    }

    /// Documents that were read in one transaction arrive here before the spawned task runs.
    fn collect(&self, member: Rc<Member<S>>) {
        self.batches.borrow_mut().collected.push(member);
        if self.batches.borrow().collected.len() % UPLOAD_DOCUMENTS_MAX == 1 {
            let client = self.retain();
            self.spawn(async move {
                let mut members = std::mem::take(&mut client.batches.borrow_mut().collected);
                let rest = members.split_off(members.len().min(UPLOAD_DOCUMENTS_MAX));
                client.batches.borrow_mut().collected = rest;
                client.upload_batch(members, OUTBOX_PATIENCE).await;
                client.release();
            });
        }
    }

    fn end_member(&self, member: &Member<S>, phase: Phase) {
        member.phase.set(phase);
        self.batches
            .borrow_mut()
            .members
            .remove(&member.document.name);
        member.document.discard_draft();
    }

    fn member(&self, name: &DocumentName) -> Option<Rc<Member<S>>> {
        self.batches.borrow().get(name)
    }

    fn members(&self) -> Members<S> {
        self.batches.borrow().members.values().cloned().collect()
    }

    /// Opens a batch's document in the background.
    fn open_member(&self, member: &Member<S>) {
        let document = &member.document;
        if !document.is_draft() {
            return;
        }
        let is_storing = member.phase.get() == Phase::Storing;
        member.is_held.set(is_storing);
        self.core_mut().acquire(&document.name, Goal::Upload);
        document.activate(None);
        if !is_storing {
            if member.is_edited && document.has_unsent() {
                // Another tab may have deleted the entries that were read with the copy.
                document.store_outbox_entry();
            }
            self.end_member(member, Phase::Ended);
            self.update(|core| core.release(&document.name));
        }
    }

    /// Opens a document in the background if it is a draft of a batch.
    pub(super) fn open_draft(&self, name: &DocumentName) {
        if let Some(member) = self.member(name) {
            self.open_member(&member);
        }
    }

    /// Does that for all drafts, because the storage, the page or the user is changing.
    pub(super) fn open_drafts(&self) {
        for member in self.members() {
            self.open_member(&member);
        }
    }

    pub(super) fn remove_drafts(&self, removal: &dyn Removal) {
        for member in self.members() {
            let document = &member.document;
            if removal.covers(&document.name, document.owner().as_deref()) {
                if document.is_draft() {
                    // Nothing is left to upload.
                    self.core_mut().uploaded_closed(&document.name);
                }
                self.end_member(&member, Phase::Removed);
            }
        }
    }
}
