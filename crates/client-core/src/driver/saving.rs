//! Decides when the app's wait for a save fails, and uploads the changes that would end with the process.

use std::time::Duration;

use driftwood_sync::{DocumentName, Level};

use super::io::Shell;
use super::{Document, Driver, Error, State};
use crate::client::{Core, Timer};

/// How long a closing document or workspace waits for an upload that makes no progress.
pub(super) const CLOSE_UPLOAD_TIME: Duration = Duration::from_secs(5);

impl<S: Shell> Driver<S> {
    /// Repeats a failed write at once, because the app begins to wait for it. Pass the result to [`Self::write_failure_since`].
    pub fn begin_storage_wait(&self) -> u32 {
        let (shell, failures) = (self.shell(), self.core().storage.failures);
        if shell.write_failure().is_some() {
            shell.commit_now();
        }
        failures
    }

    /// Returns why storage has failed since [`Self::begin_storage_wait`]. A single failure does not count, because a browser
    /// can lose its connection to a working database.
    pub fn write_failure_since(&self, failures: u32) -> Option<S::Error> {
        let is_lasting = self.core().storage.keeps_failing_since(failures);
        self.shell().write_failure().filter(|_| is_lasting)
    }

    /// Returns why the login is refused, unless the token function may still end that.
    fn lasting_refusal(&self) -> Option<S::Error> {
        if self.connectivity().0 != State::Refused {
            return None;
        }
        let Some(due) = self.login_retry_deadline() else {
            return self.refusal();
        };
        self.set_deadline(Timer::Status, due);
        None
    }

    /// Returns the closed documents whose unsent changes exist only in memory, and that no open workspace looks after.
    fn volatile_unsent(&self, covers: &dyn Fn(&DocumentName) -> bool) -> Vec<DocumentName> {
        // A storage that is only late or failing gets the changes when it recovers.
        if !self.setup().memory && self.shell().may_connect() {
            return Vec::new();
        }
        self.kept_unsent(covers)
    }

    /// Returns the closed documents that are kept in memory for their unsent changes, and that no open workspace looks after.
    fn kept_unsent(&self, covers: &dyn Fn(&DocumentName) -> bool) -> Vec<DocumentName> {
        let kept = self.process.unsent_for(&self.setup());
        let mut names: Vec<_> = kept.into_iter().map(|(name, _)| name).collect();
        names.retain(|name| {
            covers(name)
                && self.document(name).is_none_or(|it| it.has_unsent())
                && !self.has_open_workspace_for(name)
        });
        names
    }

    /// Returns the documents that the app has closed, and whose changes are neither written nor acknowledged.
    fn unwritten_unsent(&self, covers: &dyn Fn(&DocumentName) -> bool) -> Vec<DocumentName> {
        let mut names =
            self.kept_unsent(&|it| covers(it) && self.core().storage.unwritten.contains(it));
        for document in self.documents() {
            let name = &document.name;
            let is_left = document.is_background() && !self.has_open_workspace_for(name);
            let is_unsent = document.has_unsent() || !self.options.settings.has_relay;
            if covers(name) && is_left && is_unsent && document.unsaved(Level::Local) > 0 {
                names.push(name.clone());
            }
        }
        names
    }

    /// Uploads the covered documents that were closed without storage. The caller must [hold](Self::retain) the client.
    ///
    /// It fails once the relay has refused them or the upload has stalled. The changes stay in memory, and the client keeps trying.
    pub async fn upload_volatile(
        &self,
        covers: &dyn Fn(&DocumentName) -> bool,
    ) -> Result<(), S::Error> {
        self.core_mut().lifetime.volatile_uploads += 1;
        let result = self.upload_kept(&|| self.volatile_unsent(covers)).await;
        self.core_mut().lifetime.volatile_uploads -= 1;
        let (names, refusal) = self.volatile_refused(covers);
        result.and(refusal.map_or(Ok(()), |it| Err(Error::Unsent(names, Some(it)).into())))
    }

    /// Returns the documents that have lost a commit to an entry which exists only in memory, and the first one's refusal.
    fn volatile_refused(
        &self,
        covers: &dyn Fn(&DocumentName) -> bool,
    ) -> (Vec<DocumentName>, Option<S::Error>) {
        let (all, mut names) = (&self.core().refused.set_aside, Vec::new());
        for (name, _) in self.process.refused(&self.setup()) {
            if covers(&name)
                && all.iter().any(|it| it.0 == name)
                && !self.has_open_workspace_for(&name)
                && !names.contains(&name)
            {
                names.push(name);
            }
        }
        let first = all.iter().rev().find(|it| Some(&it.0) == names.first());
        let refusal = first.map(|it| it.1.clone());
        (names, refusal)
    }

    /// Repeats the failed writes of the covered documents that are closed, and uploads those documents if that fails too.
    ///
    /// Returns the storage's failure if a change is neither stored nor acknowledged. It stays in memory, and the client keeps trying.
    pub(super) async fn save_unwritten(
        &self,
        covers: &dyn Fn(&DocumentName) -> bool,
    ) -> Result<(), S::Error> {
        let unsaved = || self.unwritten_unsent(covers);
        let failure = || (self.shell().write_failure()).filter(|_| !unsaved().is_empty());
        if failure().is_none() {
            return Ok(());
        }
        let failures = self.begin_storage_wait();
        while failure().is_some() && self.core().storage.failures == failures {
            self.next_event().await;
        }
        self.end_backoff();
        if self.may_reach_relay() {
            let _storage_is_the_cause = self.upload_kept(&unsaved).await;
        }
        failure().map_or(Ok(()), Err)
    }

    async fn upload_kept(&self, unsent: &dyn Fn() -> Vec<DocumentName>) -> Result<(), S::Error> {
        let (mut last, mut deadline) = (None, self.shell().now() + CLOSE_UPLOAD_TIME);
        loop {
            let names = unsent();
            let Some(first) = names.first() else {
                return Ok(());
            };
            let sending = names.iter().filter_map(|it| self.node().sending(it));
            let progress = Some((names.len(), sending.map(|it| it.0).sum::<u64>()));
            match std::mem::replace(&mut last, progress) {
                None => self.update(Core::upload),
                before if before != progress => deadline = self.shell().now() + CLOSE_UPLOAD_TIME,
                _ => {}
            }
            let mut refusal = self.lasting_refusal();
            if refusal.is_none() && names.iter().all(|it| self.core().is_refused(it)) {
                let refusals = self.core().refusals(first.as_str());
                let found = refusals.into_iter().find(|(name, _)| name == first);
                refusal = found.map(|(_, error)| error.into());
            }
            if refusal.is_some() || self.is_switched_off() || self.shell().now() >= deadline {
                return Err(Error::Unsent(names, refusal).into());
            }
            self.next_event_until(deadline).await;
        }
    }

    /// Asks the connected relays for everything that they have stored by now. Pass the result to [`Self::has_answer`].
    pub fn ask_relays(&self) -> u64 {
        self.update(Core::probe)
    }

    /// Returns whether the relays have answered [`Self::ask_relays`], or have disconnected since.
    pub fn has_answer(&self, probe: u64) -> bool {
        self.node().is_probe_answered(probe)
    }
}

impl<S: Shell> Document<S> {
    /// Returns why no relay can confirm a level, whatever the app or its user does.
    pub fn obstacle(&self, level: Level) -> Option<S::Error> {
        let error = self.client.node().replication_error(&self.name);
        error.filter(|_| level == Level::Replicated).map(Into::into)
    }

    /// Returns why the relays refuse the document's changes. A wait for their upload fails with it, and the client keeps trying.
    pub fn upload_refusal(&self) -> Option<S::Error> {
        if !self.is_open() {
            return None;
        }
        let abandoned = self.progress().abandoned;
        (self.client.lasting_refusal())
            .or_else(|| self.refusal())
            .or(abandoned.map(Into::into))
    }

    /// Returns whether the document has what the relays had stored at the time of [`Driver::ask_relays`], provided that it is synced.
    pub fn has_answer(&self, probe: u64) -> bool {
        // The answer can overtake the parts of a large delta.
        let node = self.client.node();
        node.is_probe_answered_for(&self.name, probe) && node.receiving(&self.name).is_none()
    }

    /// Returns whether [`Driver::upload_volatile`] has work for this closed document.
    pub fn has_volatile_changes(&self) -> bool {
        let covers = |it: &DocumentName| *it == self.name;
        !self.client.volatile_unsent(&covers).is_empty()
            || self.client.volatile_refused(&covers).1.is_some()
    }
}
