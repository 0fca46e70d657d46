//! Tracks which documents a sync covers, and records each document's result when it finishes or fails.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use driftwood_client::{DocumentName, DocumentStatus, Error, ErrorCode, Level, Repo, Status};

use super::summary::{State, Summary};
use crate::names::{Names, NoteName};
use crate::note::{listed, notebook};
use crate::problem::{explain, refuser};

pub(super) struct Progress {
    /// The names on the command line. Empty means all documents.
    typed: Vec<NoteName>,
    /// The documents that the note names on the command line refer to.
    requested: BTreeSet<DocumentName>,
    /// The notes that were deleted before the sync began.
    deleted: BTreeSet<DocumentName>,
    level: Level,
    /// Whether the notebook (the list of notes) has finished syncing. Until then, more notes may appear, and the
    /// requested names may resolve to other documents.
    has_notebook: bool,
    pub(super) documents: BTreeMap<DocumentName, Summary>,
}

impl Progress {
    pub(super) fn start(repo: &Repo, names: &[NoteName], level: Level) -> Result<Self> {
        let known = Names::read(&repo.storage().transaction()?);
        let deleted = known.recorded.keys().filter(|it| !known.contains(it));
        let mut progress = Self {
            deleted: deleted.cloned().collect(),
            typed: names.to_vec(),
            requested: names.iter().map(|it| it.document.clone()).collect(),
            level,
            has_notebook: false,
            documents: BTreeMap::new(),
        };
        let stored = repo
            .storage()
            .transaction()?
            .documents()?
            .into_iter()
            .map(|it| it.name);
        progress.add(repo, vec![notebook()]);
        progress.add(
            repo,
            stored
                .filter(|name| names.is_empty() || names.iter().any(|it| it.document == *name))
                .collect(),
        );
        Ok(progress)
    }

    fn add(&mut self, repo: &Repo, names: Vec<DocumentName>) {
        for name in &names {
            self.documents.entry(name.clone()).or_default();
        }
        repo.track(names, self.level);
    }

    pub(super) fn pending(&self) -> usize {
        self.documents
            .values()
            .filter(|it| it.state == State::Pending)
            .count()
    }

    pub(super) fn update(&mut self, repo: &Repo, status: &Status) -> Result<()> {
        for (name, status) in &status.documents {
            if self
                .documents
                .get(name)
                .is_some_and(|it| it.state == State::Pending)
            {
                let sent = if status.error.is_some() {
                    0
                } else {
                    status.sent
                };
                let summary = Summary {
                    received: status.received,
                    sent,
                    state: self.state(name, status),
                };
                self.documents.insert(name.clone(), summary);
            }
        }
        let list = status.documents.get(&notebook());
        let Some(list) = list.filter(|it| !self.has_notebook && it.is_settled(Level::Relay)) else {
            return Ok(());
        };
        self.has_notebook = true;
        let mut names = Vec::new();
        if !self.typed.is_empty() {
            crate::names::resolve(repo.storage(), &mut self.typed)?;
            names.extend(self.typed.iter().map(|it| it.document.clone()));
            self.requested.extend(names.iter().cloned());
        } else if !matches!(list.error, Some(Error::Damaged { .. })) {
            names.extend(listed(&repo.storage().transaction()?.read(&notebook())?).into_keys());
        }
        self.add(repo, names);
        Ok(())
    }

    /// Marks each requested document as pending if its sync never started.
    pub(super) fn finish(&mut self) {
        for name in self.requested.iter().filter(|_| !self.has_notebook) {
            self.documents.entry(name.clone()).or_default();
        }
    }

    fn state(&self, name: &DocumentName, status: &DocumentStatus) -> State {
        let requested = self.requested.contains(name);
        match &status.error {
            _ if !status.is_settled(self.level) => State::Pending,
            None if status.changes == 0 && (requested || *name != notebook()) => {
                State::Missing { requested }
            }
            None => State::Done,
            // Deleting a note that exceeds a quota or a size limit is the remedy, so it must not fail every later sync.
            Some(error)
                if error.is_over_capacity() && !requested && self.deleted.contains(name) =>
            {
                State::Skipped(format!(
                    "it is deleted, and the relay has no room for it ({error})"
                ))
            }
            Some(Error::Protocol(error)) => {
                let mut reason = explain(*error);
                if error.code == ErrorCode::Forbidden && status.synced {
                    // The download succeeded, so the refusal concerns the upload.
                    reason += "; to upload changes made with another token, use that token or one with `admin` access";
                }
                // A purged document must not fail every later sync of all documents.
                if requested || (self.requested.is_empty() && error.code != ErrorCode::Purged) {
                    State::Failed(format!("rejected by {}: {reason}", refuser(*error)))
                } else {
                    State::Skipped(reason)
                }
            }
            Some(Error::Damaged { .. }) => State::Failed(format!(
                "the local copy is damaged; run `driftwood forget {name} --unsynced`, then sync to download the relay's copy"
            )),
            Some(error) => State::Failed(error.to_string()),
        }
    }
}

/// Returns a progress measure that grows as a sync advances.
pub(super) fn work_done(status: &Status) -> u64 {
    let each = status.documents.values().map(|it| {
        let level = it.saved.map_or(0, |level| level as u64);
        it.changes.saturating_sub(it.unsent) + it.partial_bytes + level + u64::from(it.synced)
    });
    each.fold(0, u64::saturating_add)
}
