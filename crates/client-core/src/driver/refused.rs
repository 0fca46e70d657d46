//! Lists the work that relays have refused, until the app retries or drops it.

use std::rc::Rc;
use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, MergeError, SetAside, Value, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Reason};

use super::io::{Content as _, HostEvent, Record, Shell};
use super::set_aside::{Extent, Refusal};
use super::{Document, Driver, Error};
use crate::progress::{Access, Fault};
use crate::refused::{Action, BLOCKED, Entry};
use crate::status::Goal;

/// When the app gives blocked work up, this many commits are tried singly. The rest is then set aside as a whole.
const ROUNDS_MAX: usize = 16;

/// An entry of [`Driver::refused`].
#[derive(Clone, Debug, PartialEq)]
pub struct RefusedWork {
    /// The document.
    pub name: DocumentName,
    /// Identifies the entry within its document. It is [`BLOCKED`] while the work is still in the document.
    pub id: u64,
    /// When the refusal arrived, in milliseconds since 1970.
    pub time_ms: u64,
    /// The relay's error.
    pub code: ErrorCode,
    /// The rule's objection, or the explanation of the code.
    pub reason: Reason,
    /// What the work does besides its changes.
    pub action: Action,
    /// See [`SetAside::changes`].
    pub changes: Value,
}

impl RefusedWork {
    fn new(name: &DocumentName, entry: &Entry, work: &SetAside) -> Self {
        Self {
            name: name.clone(),
            id: entry.id,
            time_ms: entry.time_ms,
            code: entry.code,
            reason: entry.reason.clone(),
            action: entry.action,
            changes: work.changes().clone(),
        }
    }
}

/// The documents whose refused work is listed.
#[derive(Clone, Copy, Debug)]
pub enum Selection<'a> {
    /// One document.
    Name(&'a DocumentName),
    /// The documents of a workspace.
    Prefix(&'a str),
    /// All documents.
    All,
}

impl<S: Shell> Driver<S> {
    /// Lists the current user's refused work, oldest first. It needs no relay.
    pub async fn refused(&self, selection: Selection<'_>) -> Result<Vec<RefusedWork>, S::Error> {
        while !self.core().has_listed_refusals() {
            self.next_event().await;
        }
        let mut all = Vec::<RefusedWork>::new();
        for (name, entry) in self.entries(selection).await? {
            let work = if entry.id == BLOCKED {
                self.with_document(&name, async |it| it.blocked_work(&entry))
                    .await?
            } else {
                SetAside::decode(&entry.work).ok()
            };
            let index = all.partition_point(|it| it.time_ms <= entry.time_ms);
            work.inspect(|it| all.insert(index, RefusedWork::new(&name, &entry, it)));
        }
        Ok(all)
    }

    /// Writes an entry's changes again, as a new edit, and removes the entry. Blocked work is uploaded again at once.
    pub async fn retry_refused(&self, name: &DocumentName, id: u64) -> Result<(), S::Error> {
        let retry = async |document: Rc<S::Content>| {
            let mut later = self.entries(Selection::Name(name)).await?;
            let index = later.iter().position(|it| it.1.id == id);
            let entry = later
                .remove(index.ok_or_else(|| Error::NoRefusedWork(name.clone()))?)
                .1;
            later.retain(|it| it.1.id != BLOCKED && it.1.time_ms >= entry.time_ms);
            document.retry(&entry, later)?;
            self.finish_change(name).await
        };
        self.in_turn(async || {
            self.prepare_retry(name, id).await?;
            self.with_document(name, retry).await
        })
        .await
    }

    /// Runs the app's decisions about entries one at a time and in order, because a retry rewrites the later entries.
    async fn in_turn<T>(&self, decide: impl AsyncFnOnce() -> T) -> T {
        let turn = self.core().refused.decisions_made;
        self.core_mut().refused.decisions_made += 1;
        while self.core().refused.decisions_finished < turn {
            self.next_event().await;
        }
        let result = decide().await;
        self.core_mut().refused.decisions_finished = turn + 1;
        self.activity.wake();
        result
    }

    /// Deletes an entry. Blocked work is taken out of its document first.
    pub async fn drop_refused(&self, name: &DocumentName, id: u64) -> Result<(), S::Error> {
        let mut ids = vec![id];
        if id == BLOCKED {
            ids = self.set_aside_blocked(name).await?;
        }
        self.in_turn(async || {
            for id in ids {
                self.set_entry(name, id, None);
            }
            self.drop_orphaned_files(name).await?;
            self.finish_change(name).await
        })
        .await
    }

    /// Deletes the attachments that have outlasted their document's copy, once no entry needs them.
    async fn drop_orphaned_files(&self, name: &DocumentName) -> Result<(), S::Error> {
        let (shell, owner) = (self.shell(), self.setup().owner());
        let is_unused = |it: Rc<S::Content>| it.is_background() && it.version().is_empty();
        if shell.is_connected()
            && self.entries(Selection::Name(name)).await?.is_empty()
            && !shell.read(name, owner.clone()).await?.exists
            && self.document(name).is_none_or(is_unused)
        {
            shell.store_record(owner, Record::NoFiles(name));
            shell.on(HostEvent::UploadRound);
        }
        Ok(())
    }

    /// Takes the blocked work out of a document, so that its later edits can be uploaded. Returns the IDs of the new entries.
    pub async fn set_aside_blocked(&self, name: &DocumentName) -> Result<Vec<u64>, S::Error> {
        let earlier = self.entries(Selection::Name(name)).await?;
        self.with_document(name, async |it| it.give_up_blocked().await)
            .await?;
        let all = self
            .entries(Selection::Name(name))
            .await?
            .into_iter()
            .map(|it| it.1.id);
        Ok(all
            .filter(|id| *id != BLOCKED && earlier.iter().all(|it| it.1.id != *id))
            .collect())
    }

    /// Returns the number of commits that were set aside so far, for [`Self::check_set_aside`].
    pub fn set_aside_count(&self) -> usize {
        self.core().refused.set_aside.len()
    }

    /// Fails with the first refusal for which a commit of a covered document was set aside, after `count` earlier ones.
    pub fn check_set_aside(
        &self,
        count: usize,
        covers: &dyn Fn(&DocumentName) -> bool,
    ) -> Result<(), S::Error> {
        let all = &self.core().refused.set_aside;
        all[count..]
            .iter()
            .find(|it| covers(&it.0))
            .map_or(Ok(()), |it| Err(it.1.clone()))
    }

    async fn entries(
        &self,
        selection: Selection<'_>,
    ) -> Result<Vec<(DocumentName, Entry)>, S::Error> {
        let (shell, owner) = (self.shell(), self.setup().owner());
        let mut rows = Vec::new();
        if shell.is_connected() {
            rows = shell.read_refused(owner).await?;
        }
        rows.append(&mut self.process.refused(&self.setup()));
        rows.retain(|(name, _)| match selection {
            Selection::Name(only) => name == only,
            Selection::Prefix(prefix) => self.core().covers(prefix, name),
            Selection::All => true,
        });
        let decoded = rows
            .into_iter()
            .filter_map(|it| Some((it.0, Entry::decode(&it.1).ok()?)));
        Ok(decoded.collect())
    }

    pub(super) async fn entry(&self, name: &DocumentName, id: u64) -> Result<Entry, S::Error> {
        let mut entries = self.entries(Selection::Name(name)).await?.into_iter();
        let found = entries.find(|it| it.1.id == id).map(|it| it.1);
        Ok(found.ok_or_else(|| Error::NoRefusedWork(name.clone()))?)
    }

    /// Queues the deletion of an entry, or a stored document's new one.
    fn set_entry(&self, name: &DocumentName, id: u64, entry: Option<&[u8]>) {
        let (shell, setup) = (self.shell(), self.setup());
        self.process.set_refused(&setup, name, id, None);
        if shell.is_connected() {
            shell.store_record(setup.owner(), Record::Refused(name, id, entry));
        }
    }

    /// Waits until the queued change to a document's entries is durable.
    async fn finish_change(&self, name: &DocumentName) -> Result<(), S::Error> {
        let shell = self.shell();
        shell.commit_now();
        self.entries(Selection::Name(name)).await?;
        shell.on(HostEvent::Refused(name, None));
        shell.write_failure().map_or(Ok(()), Err)
    }

    /// Removes the blocked entry that an earlier instance of an uploaded document may have stored. Many uploads share one read.
    fn end_earlier_blocked(&self, name: &DocumentName, acknowledged: VersionVector) {
        self.core_mut()
            .refused
            .uploaded
            .push((name.clone(), acknowledged));
        if self.core().refused.uploaded.len() > 1 {
            return;
        }
        let client = self.retain();
        self.spawn(async move {
            let entries = client.entries(Selection::All).await.unwrap_or_default();
            let uploaded = std::mem::take(&mut client.core_mut().refused.uploaded);
            for (name, entry) in entries.iter().filter(|it| it.1.id == BLOCKED) {
                let version = VersionVector::decode(&entry.work).unwrap_or_default();
                if (uploaded.iter()).any(|it| it.0 == *name && it.1.includes(&version)) {
                    client.set_entry(name, BLOCKED, None);
                    client.commit();
                    client.on(HostEvent::Refused(name, None));
                }
            }
            client.release();
        });
    }

    pub(super) fn announce_entry(&self, name: &DocumentName, entry: &Entry) {
        let work = SetAside::decode(&entry.work).ok();
        let work = work.map(|it| RefusedWork::new(name, entry, &it));
        self.shell().on(HostEvent::Refused(name, work.as_ref()));
    }

    /// Keeps a document open, in the background if necessary, while a function runs.
    pub(super) async fn with_document<T>(
        &self,
        name: &DocumentName,
        act: impl AsyncFnOnce(Rc<S::Content>) -> Result<T, S::Error>,
    ) -> Result<T, S::Error> {
        let client = self.retain();
        self.core_mut().acquire(name, Goal::Upload);
        let result = match self.find_or_open(name).await {
            Ok((document, _)) => act(document).await,
            Err(error) => Err(error),
        };
        self.update(|core| core.release(name));
        client.release();
        result
    }
}

impl<S: Shell> Document<S> {
    fn retry(&self, entry: &Entry, later: Vec<(DocumentName, Entry)>) -> Result<(), S::Error> {
        let (client, content, name) = (&self.client, self.content(), &self.name);
        if entry.id == BLOCKED {
            client.update(|core| core.retry_upload(name, client.now()));
            return Ok(());
        }
        if !self.is_open() {
            return Err(Error::Closed.into());
        }
        let work = SetAside::decode(&entry.work).map_err(|_| Error::NoRefusedWork(name.clone()))?;
        content.commit();
        self.state_mut().remembers_ids = true;
        self.choose_id(&content);
        // A retry needs an ID that has not written yet.
        if content.version().get(self.ids.borrow().current()) > 0 {
            self.use_private_id();
        }
        let (replica, now_ms) = (
            self.ids.borrow().current(),
            client.system_time().as_millis(),
        );
        let mut write = |doc: &Doc| {
            let delta = work
                .retry(doc, replica, now_ms)
                .map_err(|error| match error {
                    MergeError::MissingAnchors { .. } => Error::RetryInDeleted(name.clone()).into(),
                    error => S::Error::from(error),
                })?;
            // The removal is queued first, so that one transaction has both.
            client.set_entry(name, entry.id, None);
            Ok(Some(delta).filter(|it| !it.is_empty()))
        };
        content.change(&mut write)?;
        for (_, mut other) in later {
            if let Ok(mut work) = SetAside::decode(&other.work)
                && self.read(|doc| work.follow_retry(doc, replica))?
            {
                other.work = work.encode();
                self.store_entry(other.id, Some(&other));
            }
        }
        content
            .change(&mut |doc| Ok(entry.action.delta(doc.version())))
            .map(drop)
    }

    pub(super) fn store_entry(&self, id: u64, entry: Option<&Entry>) {
        let (client, entry) = (&self.client, entry.map(Entry::encode));
        if self.is_stored() {
            client.set_entry(&self.name, id, entry.as_deref());
        } else {
            (client.process).set_refused(&client.setup(), &self.name, id, entry.as_deref());
        }
    }

    /// Removes the content that a stored delta erases from the document's entries.
    pub(super) fn erase_from_entries(&self, delta: &Arc<[u8]>) {
        let (client, document, delta) = (self.client.retain(), self.content(), delta.clone());
        self.client.spawn(async move {
            let entries = client.entries(Selection::Name(&document.name)).await;
            for (name, mut entry) in entries
                .into_iter()
                .flatten()
                .filter(|it| it.1.id != BLOCKED)
            {
                if let (Ok(mut work), Ok(delta)) =
                    (SetAside::decode(&entry.work), Delta::decode(&delta))
                    && work.forget_erased(&delta)
                {
                    entry.work = work.encode();
                    document.store_entry(entry.id, Some(&entry));
                    client.commit();
                    client.on(HostEvent::Refused(&name, None));
                }
            }
            client.release();
        });
    }

    /// Lists the unsent changes as refused, while they stay in the document.
    pub(super) fn list_as_blocked(&self, refusal: &Refusal) {
        let (client, code) = (&self.client, refusal.error.code);
        if !self.has_unsent() || self.state_mut().refusals.listed.replace(code) == Some(code) {
            return;
        }
        let entry = Entry {
            id: BLOCKED,
            time_ms: client.system_time().as_millis(),
            code,
            reason: refusal.reason.clone(),
            action: Action::between(&self.progress().acks.relay, &self.progress().queued),
            work: self.progress().to_upload.encode(),
        };
        let document = self.content();
        client.core_mut().refused.unlisted += 1;
        // The driver is executing a command, so the content cannot be read yet.
        client.spawn(async move {
            let client = &document.client;
            let earlier = client.entry(&document.name, BLOCKED).await.ok();
            let is_listed = earlier.is_some_and(|it| it.code == code && document.is_blocked(&it));
            if !is_listed && let Ok(Some(work)) = document.blocked_work(&entry) {
                document.store_entry(BLOCKED, Some(&entry));
                client.commit();
                let work = RefusedWork::new(&document.name, &entry, &work);
                client.on(HostEvent::Refused(&document.name, Some(&work)));
            }
            client.core_mut().refused.unlisted -= 1;
            client.activity.wake();
        });
    }

    /// Removes the blocked entry, once its changes are uploaded.
    pub(super) fn end_blocked(&self) {
        if self.has_unsent() {
            return;
        }
        let may_be_listed = std::mem::take(&mut self.state_mut().refusals.may_be_listed);
        if self.state_mut().refusals.listed.take().is_some() {
            self.store_entry(BLOCKED, None);
            self.client.on(HostEvent::Refused(&self.name, None));
        } else if may_be_listed {
            let acknowledged = self.progress().acks.relay.clone();
            self.client.end_earlier_blocked(&self.name, acknowledged);
        }
    }

    fn is_blocked(&self, entry: &Entry) -> bool {
        let version = VersionVector::decode(&entry.work).unwrap_or_default();
        let progress = self.progress();
        // A client without a relay counts nothing as unsent.
        (progress.unsent() > 0 || !self.client.options.settings.has_relay)
            && progress.queued.includes(&version)
            && !progress.acks.relay.includes(&version)
    }

    /// Returns the changes of a blocked entry, unless they were uploaded since.
    fn blocked_work(&self, entry: &Entry) -> Result<Option<SetAside>, S::Error> {
        let acknowledged = self.progress().acks.relay.clone();
        if !self.is_blocked(entry) {
            if VersionVector::decode(&entry.work).is_ok_and(|it| acknowledged.includes(&it)) {
                self.store_entry(BLOCKED, None);
            }
            return Ok(None);
        }
        self.read(|doc| Some(SetAside::of_copy(doc, &acknowledged)))
    }

    /// Sets aside each commit that the relay refuses, until it has accepted the others.
    async fn give_up_blocked(&self) -> Result<(), S::Error> {
        let client = &self.client;
        if !client.options.settings.has_relay {
            return Err(Error::NotSetAside(self.name.clone()).into());
        }
        let mut rounds = 0;
        while self.has_unsent() {
            if !self.is_open() {
                return Err(Error::Closed.into());
            }
            let (fault, access) = (self.progress().fault, self.progress().access);
            let is_refused = client.node().is_refused(&self.name) || access == Access::Read;
            let Some(Fault::Protocol(error)) =
                fault.filter(|_| is_refused && !self.state().refusals.is_running)
            else {
                if !client.may_reach_relay() {
                    return Err(Error::NotSetAside(self.name.clone()).into());
                }
                client.next_event().await;
                continue;
            };
            let extent = match error.code {
                ErrorCode::Purged => Extent::Copy,
                ErrorCode::Forbidden if access != Access::Read && access != Access::Write => {
                    Extent::Copy
                }
                ErrorCode::LIMIT_DOCUMENT_SIZE | ErrorCode::QUOTA_BYTES if rounds < ROUNDS_MAX => {
                    Extent::Commit
                }
                _ => Extent::Unsent,
            };
            rounds += 1;
            self.state_mut().refusals.is_running = true;
            let result = self.set_aside(&error.into(), extent).await;
            self.state_mut().refusals.is_running = false;
            self.handle_refusals();
            result?;
            if extent != Extent::Commit {
                break;
            }
        }
        Ok(())
    }
}
