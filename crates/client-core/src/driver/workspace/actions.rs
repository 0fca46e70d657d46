//! Deletes, restores, recovers or stores a workspace's document, which is opened in the background if necessary.

use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::{Doc, VersionVector};
use driftwood_sync::deletion::Content as Kept;
use driftwood_sync::{DocumentName, ErrorCode, Time, expiry};

use super::Workspace;
use crate::driver::io::{Content as _, Shell};
use crate::driver::{Document, Error, State};
use crate::status::Goal;
use crate::workspace::{Action, Deletion, Knowledge, Purpose, Readiness, discard_unread};

/// How long a relay may stay silent before a task that needs its answer fails.
const ANSWER_TIME: Duration = Duration::from_secs(20);
/// The same for reading, and for editing a copy that is in memory only.
const BRIEF_ANSWER_TIME: Duration = Duration::from_secs(5);
/// How long after the start of a connection attempt a call waits to learn whether a name that is probably new exists.
const NEW_NAME_TIME: Duration = Duration::from_secs(2);

/// A task of [`Workspace::run`].
#[derive(Clone, Copy, Debug)]
pub enum Task {
    /// Stores a document that was closed before storage became available.
    Store,
    /// Stores the relay's copy if the use needs it. Fails if the use must not proceed.
    Prepare(Purpose),
    /// As `Prepare(Purpose::Edit)`, for a name that the app has just made up.
    Create,
    /// Fails if the relay refuses the document to the token of a server's caller.
    CheckAccess,
    /// Stores the relay's current changes.
    Exchange,
    /// Waits until a relay has the changes that the copy has now.
    Upload,
    /// Deletes or restores the document.
    Mark(Action, Kept),
    /// Brings back the content from before an expiry.
    Recover,
}

/// Tells whether the app has stopped waiting for a task.
type IsCancelled<'a> = &'a dyn Fn() -> bool;

impl<S: Shell> Workspace<S> {
    /// Runs a task, and waits until the document is stored. Returns whether the task has changed it. Once
    /// `is_cancelled` holds, it makes no change.
    pub async fn run(
        &self,
        name: &DocumentName,
        task: Task,
        is_cancelled: IsCancelled<'_>,
    ) -> Result<bool, S::Error> {
        if let Some(document) = self.client.document(name) {
            // This call may have opened it, and a later `open` cannot rely on the answer to that.
            document.state_mut().is_just_opened = false;
        }
        let needs_content = matches!(task, Task::Prepare(_) | Task::Mark(..) | Task::Recover);
        if needs_content {
            self.client.note_use(name);
        }
        if needs_content && (self.is_unknown_name(name) || self.client.is_listed_without_copy(name))
        {
            self.client.end_backoff();
        }
        let (purpose, is_new) = match task {
            Task::Prepare(purpose) => (purpose, false),
            Task::Create => (Purpose::Edit, self.is_unknown_name(name)),
            _ => return self.run_on_document(name, task, is_cancelled).await,
        };
        if !matches!(task, Task::Create) && self.is_unlisted(name) {
            self.refresh_listing().await;
        }
        if purpose == Purpose::Edit {
            self.check_open(is_cancelled)?;
            self.reread_if_empty(name).await;
            self.check_open(is_cancelled)?;
        }
        if !is_new && self.wait_before(name, purpose).is_some() {
            self.run_on_document(name, Task::Prepare(purpose), is_cancelled)
                .await?;
        }
        let refusal = self.client.core().edit_refusal(&self.prefix, name);
        match refusal.filter(|_| purpose == Purpose::Edit) {
            Some(error) if error.code == ErrorCode::Forbidden => {
                Err(Error::Forbidden(name.clone()).into())
            }
            Some(error) => Err(error.into()),
            None if purpose == Purpose::Edit && self.is_incomplete(name) => {
                Err(Error::Incomplete.into())
            }
            None if purpose == Purpose::Edit && self.lacks_download(name) => {
                Err(Error::NotDownloaded(name.clone()).into())
            }
            None => Ok(false),
        }
    }

    /// Merges the stored copy into an empty document that has been open since before a sync or a suspension. Another tab may have
    /// created the document meanwhile.
    async fn reread_if_empty(&self, name: &DocumentName) {
        let is_resuming = self.client.leased_id().is_none();
        let is_due = |it: &Rc<S::Content>| {
            self.client.options.has_outbox()
                && it.version().is_empty()
                && (is_resuming || it.progress().is_loaded)
        };
        if let Some(document) = self.client.document(name).filter(is_due) {
            document.merge_stored().await;
        }
    }

    /// Returns whether a listed document is open and empty. The listing can overtake the first delta of a synced document. It can
    /// also arrive during the wait for an unknown document, and a lost connection ends that wait.
    fn lacks_download(&self, name: &DocumentName) -> bool {
        let is_empty = |it: Rc<S::Content>| it.version().is_empty();
        self.client.document(name).is_some_and(is_empty)
            && self.client.core().knowledge(&self.prefix, name) == Knowledge::Listed
    }

    /// Returns whether an open document has neither its stored copy nor a relay's. A relay that has nothing of it is no substitute
    /// for a copy that has failed to load, whose changes may all be unsent.
    fn is_incomplete(&self, name: &DocumentName) -> bool {
        let lacks_copy = |it: Rc<S::Content>| {
            let may_hide_copy = self.is_persistent() && it.version().is_empty();
            !it.is_persistent() && (may_hide_copy || !it.progress().is_loaded)
        };
        (self.is_persistent() || self.is_unreadable())
            && self.client.document(name).is_some_and(lacks_copy)
    }

    fn is_read_only(&self, name: &DocumentName) -> bool {
        self.client.core().is_read_only(&self.prefix, name)
    }

    pub(super) fn is_unknown_name(&self, name: &DocumentName) -> bool {
        self.client.core().knowledge(&self.prefix, name) == Knowledge::Unknown
    }

    /// Returns from when a call takes an unknown name for a new one, while no relay has answered. That needs some evidence: an
    /// earlier listing that lacks the name, or a random ID in it.
    fn counts_as_new_from(&self, name: &DocumentName) -> Option<Time> {
        let client = &self.client;
        let is_probably_new = || self.has_listing() || has_random_id(name.as_str());
        let is_due = self.is_unknown_name(name) && is_probably_new();
        match client.connectivity().0 {
            State::Connecting if is_due && !client.awaits_token() => {
                Some(client.core().connection.connecting_since + NEW_NAME_TIME)
            }
            State::Offline
                if self.is_unknown_name(name) && client.login_retry_deadline().is_none() =>
            {
                Some(Time::default())
            }
            _ => None,
        }
    }

    pub(super) fn wait_before(&self, name: &DocumentName, purpose: Purpose) -> Option<Deletion> {
        let is_volatile = !self.is_stored();
        let is_new = || {
            self.counts_as_new_from(name)
                .is_some_and(|it| self.client.now() >= it)
        };
        match purpose {
            Purpose::Read if self.is_unknown_name(name) && !self.has_listing() => {
                return Some(Deletion::after_download(name.clone()));
            }
            _ if is_new() => return None,
            _ => {}
        }
        (self.client.core()).wait_before((&self.prefix, name), purpose, is_volatile)
    }

    async fn run_on_document(
        &self,
        name: &DocumentName,
        task: Task,
        is_cancelled: IsCancelled<'_>,
    ) -> Result<bool, S::Error> {
        let client = self.client.retain();
        client.core_mut().acquire(name, Goal::Upload);
        let result = loop {
            if let Some(result) = self.attempt(name, task, is_cancelled).await.transpose() {
                break result;
            }
        };
        client.note_written(name);
        client.update(|core| core.release(name));
        client.release();
        result
    }

    /// Tries the task once. Returns `None` if other code has closed the document meanwhile, so that the caller retries.
    async fn attempt(
        &self,
        name: &DocumentName,
        task: Task,
        is_cancelled: IsCancelled<'_>,
    ) -> Result<Option<bool>, S::Error> {
        self.check_open(is_cancelled)?;
        let (document, is_ours) = self.client.find_or_open(name).await?;
        let result = self.apply(&document, task, is_cancelled).await;
        if matches!(result, Ok(Some(true))) && document.is_background() && !self.is_stored() {
            // The process may end as soon as the call returns.
            document.wait_for_upload().await;
        }
        if is_ours && self.client.options.has_outbox() {
            document.close_background();
        }
        result
    }

    fn check_open(&self, is_cancelled: IsCancelled<'_>) -> Result<(), S::Error> {
        if self.state().has_ended || is_cancelled() {
            return Err(Error::WorkspaceClosed.into());
        }
        Ok(())
    }

    async fn apply(
        &self,
        document: &S::Content,
        task: Task,
        is_cancelled: IsCancelled<'_>,
    ) -> Result<Option<bool>, S::Error> {
        self.check_open(is_cancelled)?;
        if matches!(task, Task::CheckAccess) {
            document.check_access().await?;
            return Ok(document.is_open().then_some(false));
        }
        let name = &document.name;
        // A discard needs only the version of the relay's log, and not its content.
        let unreadable = || match task {
            Task::Mark(Action::Delete, Kept::Discarded) => {
                self.client.node().unreadable_version(name).cloned()
            }
            _ => None,
        };
        let wait = match task {
            Task::Store | Task::Create | Task::CheckAccess | Task::Upload => None,
            Task::Exchange => Some(Deletion::after_download(name.clone())),
            Task::Mark(action, _) => {
                let wait = Deletion::new(name.clone(), action, &document.version());
                // The relay may grant more than the listing shows.
                Some(wait.preferring_sync(self.is_read_only(name) || unreadable().is_some()))
            }
            Task::Prepare(purpose) => self.wait_before(name, purpose),
            Task::Recover => Some(Deletion::after_sync(name.clone())),
        };
        let mut has_changed = false;
        if let Some(wait) = wait {
            let waited = self
                .wait_until_ready(document, (task, &wait), is_cancelled)
                .await;
            let unread = unreadable();
            match unread {
                Some(_) => self.check_open(is_cancelled)?,
                None => waited?,
            }
            let mut copy = None;
            if matches!(task, Task::Recover) && document.is_open() {
                copy = document.read_expired().await?;
            }
            if !document.is_open() {
                return Ok(None);
            }
            if matches!(task, Task::Mark(..) | Task::Recover) {
                if self.is_read_only(name) {
                    return Err(Error::Forbidden(name.clone()).into());
                }
                has_changed = document.edit(task, copy, unread.as_ref())?;
                if unread.is_some() {
                    document.set_overwrites(false);
                }
            }
        }
        if matches!(task, Task::Upload) {
            self.wait_for_ack(document, is_cancelled).await?;
        }
        if matches!(task, Task::Recover) {
            document.settle_recoveries().await?;
        }
        if self.is_stored() {
            document.finish_storing().await?;
        }
        Ok(Some(has_changed))
    }

    /// Waits until a relay has the changes that a document has now.
    async fn wait_for_ack(
        &self,
        document: &S::Content,
        is_cancelled: IsCancelled<'_>,
    ) -> Result<(), S::Error> {
        document.commit();
        let version = document.version().clone();
        while document.has_unsent() && !document.progress().acks.relay.includes(&version) {
            self.check_open(is_cancelled)?;
            if !(document.is_open() && self.client.may_reach_relay())
                || document.refusal().is_some()
            {
                return Err(Error::NoAnswer(document.name.clone()).into());
            }
            self.client.next_event().await;
        }
        Ok(())
    }

    /// Waits until an action can be applied to the document, or the document is closed.
    async fn wait_until_ready(
        &self,
        document: &S::Content,
        (task, wait): (Task, &Deletion),
        is_cancelled: IsCancelled<'_>,
    ) -> Result<(), S::Error> {
        let (client, name) = (&self.client, &document.name);
        // An edit of an empty copy could overwrite the relay's content, so it waits even for a slow token function.
        let needs_content =
            matches!(task, Task::Prepare(Purpose::Edit)) && document.version().is_empty();
        let patience =
            (client.options.token_patience).filter(|_| client.has_token_source() && !needs_content);
        let mut deadline = patience.map(|it| client.now() + it);
        let is_brief = matches!(task, Task::Prepare(Purpose::Read));
        let has_volatile_copy =
            matches!(task, Task::Prepare(Purpose::Edit)) && !needs_content && !self.is_stored();
        let answer_time = if is_brief || has_volatile_copy {
            BRIEF_ANSWER_TIME
        } else {
            ANSWER_TIME
        };
        let mut answer = (client.now() + answer_time, None);
        let cuts = client.core().connection.cuts;
        loop {
            self.check_open(is_cancelled)?;
            if !document.is_open() {
                return Ok(());
            }
            deadline.take_if(|it| *it <= client.now());
            let is_ready_offline = client.core().readiness(wait, false) == Readiness::Ready;
            if !is_ready_offline || document.version().is_empty() {
                client.redial_if_cut(cuts);
            }
            let state = client.connectivity().0;
            let is_late = patience.is_some() && deadline.is_none() && state == State::Connecting;
            let needs_relay = !is_ready_offline || document.version().is_empty();
            let retry = client.login_retry_deadline().filter(|_| needs_relay);
            let may_connect =
                retry.is_some() || client.may_reach_relay() && !(is_late && is_ready_offline);
            let readiness = client.core().readiness(wait, may_connect);
            let awaits_rights =
                !is_brief && self.is_read_only(name) && client.core().awaits_rights();
            let awaits_content =
                matches!(task, Task::Prepare(_)) && may_connect && self.lacks_download(name);
            // An empty result would say that the document does not exist.
            let looks_missing = is_brief && self.lacks_download(name) && !self.is_unreadable();
            match readiness {
                Readiness::Ready if awaits_rights || awaits_content => {}
                Readiness::Ready if looks_missing => {
                    return Err(Error::NotDownloaded(name.clone()).into());
                }
                Readiness::Ready => return Ok(()),
                Readiness::Waiting => {}
                Readiness::Failed(error) => return Err(error.into()),
                Readiness::Offline => return Err(Error::NotDownloaded(name.clone()).into()),
            }
            let (now, first) = (client.now(), client.node().download_progress(name));
            let progress = first.or(client.node().receiving(name));
            if progress != answer.1 {
                answer = (now + answer_time, progress);
            }
            let may_be_new = needs_content || is_brief && self.has_listing();
            let new_from = self.counts_as_new_from(name).filter(|_| may_be_new);
            if new_from.is_some_and(|it| now >= it) {
                return Ok(());
            }
            if now >= answer.0 {
                let can_do_without = is_ready_offline && !needs_content && !looks_missing;
                return can_do_without
                    .then_some(())
                    .ok_or_else(|| Error::NoAnswer(name.clone()).into());
            }
            let due = [retry.or(deadline), new_from].into_iter().flatten();
            client.next_event_until(due.fold(answer.0, Time::min)).await;
        }
    }
}

/// Returns whether a name has 32 hexadecimal digits in a row, apart from the hyphens of a UUID.
fn has_random_id(name: &str) -> bool {
    let mut runs = name.split(|it: char| !it.is_ascii_hexdigit() && it != '-');
    runs.any(|run| run.bytes().filter(u8::is_ascii_hexdigit).count() >= 32)
}

impl<S: Shell> Document<S> {
    /// Returns whether there was anything to do. `copy` is the state to recover from, and `unread` the version of an unreadable
    /// log to discard.
    fn edit(
        &self,
        task: Task,
        mut copy: Option<Doc>,
        unread: Option<&VersionVector>,
    ) -> Result<bool, S::Error> {
        let (content, client) = (self.content(), &self.client);
        content.commit();
        if matches!(task, Task::Mark(Action::Restore, _)) && expiry::is_expired(&content.version())
        {
            return Err(Error::Expired(self.name.clone()).into());
        }
        if copy.is_some() || matches!(task, Task::Mark(_, Kept::Discarded)) {
            self.state_mut().remembers_ids = true;
            self.choose_id(&content);
        }
        let now_ms = client.system_time().as_millis();
        let offline_ms = (!client.node().is_synced(&self.name)).then_some(now_ms);
        content.change(&mut |doc| match (task, copy.take()) {
            (Task::Mark(action, kept), _) => match unread {
                Some(version) => discard_unread(doc, version, (now_ms, client.random())),
                None => action.delta(doc, kept, now_ms),
            },
            (_, Some(copy)) => expiry::recover_with(doc, copy, offline_ms),
            _ => Ok(None),
        })
    }

    /// Deletes duplicate recoveries, and recovered content that the copy from before the expiry had removed. It then removes that copy if
    /// nothing is left to recover.
    async fn settle_recoveries(&self) -> Result<(), S::Error> {
        let (content, workspace) = (self.content(), self.client.workspace_for(&self.name));
        let prefix = workspace.as_ref().map_or("", |it| &it.prefix);
        if !self.client.core().is_read_only(prefix, &self.name) {
            content.commit();
            content.change(&mut |doc| Ok(expiry::remove_duplicates(doc)))?;
            let Some(copy) = content.read_expired().await?.filter(|_| self.is_open()) else {
                return Ok(());
            };
            content.commit();
            content.change(&mut |doc| Ok(expiry::repeat_removals(doc, &copy)))?;
        }
        content.read_expired().await.map(drop)
    }

    /// Reports that the document is merging another device's recovery.
    pub fn on_recovery(&self) {
        let (client, name) = (self.client.retain(), self.name.clone());
        client.core_mut().acquire(&name, Goal::Upload);
        self.client.spawn(async move {
            // Storage reports its own failures, and `Task::Recover` repeats this work.
            if let Ok((document, _)) = client.find_or_open(&name).await
                && document.settle_recoveries().await.is_ok()
            {
                let _ = document.finish_storing().await;
            }
            client.update(|core| core.release(&name));
            client.release();
        });
    }
}
