//! Gives a document the changes that only its history has.
//!
//! A history can be ahead of its document after a data folder was copied while the relay ran, or after a damaged document was reset.
//! Every new version would then show content that the document lacks. Dropping the later versions instead would lose their names.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, PurgeId};
use tokio::task::spawn_blocking;

use super::error::Result;
use super::{Cut, History};
use crate::pipeline::handle::{Commit, Handle};

/// The documents that were found to be behind their history.
#[derive(Default)]
pub(crate) struct Refills(Mutex<BTreeSet<DocumentName>>);

impl Refills {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<DocumentName>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compares the version of a history with that of its document.
    pub(super) fn note(&self, name: &DocumentName, recorded: &VersionVector, held: &VersionVector) {
        if !held.includes(recorded) {
            self.lock().insert(name.clone());
        }
    }

    pub(crate) fn due(&self) -> Vec<DocumentName> {
        self.lock().iter().cloned().collect()
    }
}

impl History {
    /// Commits the changes that a document was found to lack. After a failure, the next operation on the history tries again.
    pub(crate) async fn refill(self: &Arc<Self>, handle: &Handle, name: &DocumentName) {
        if !self.refills.lock().contains(name) {
            return;
        }
        let (this, document) = (Arc::clone(self), name.clone());
        let Ok(Some(commit)) = spawn_blocking(move || this.take_refill(&document)).await else {
            return;
        };
        let document = name.as_str();
        match handle.commit(commit).await {
            Some(Ok(())) => {
                tracing::warn!(
                    document,
                    "restored lost changes from the document's history"
                );
            }
            Some(Err(error)) => {
                tracing::warn!(document, %error, "cannot restore lost changes from the document's history");
            }
            None => {}
        }
    }

    /// Returns the change that brings a document up to its newest version. Blocks.
    pub(crate) fn take_refill(&self, name: &DocumentName) -> Option<Commit> {
        let commit = self.newest_state(name).inspect_err(|error| {
            tracing::warn!(document = name.as_str(), %error, "cannot read lost changes from the document's history");
        });
        self.refills.lock().remove(name);
        commit.ok().flatten()
    }

    fn newest_state(&self, name: &DocumentName) -> Result<Option<Commit>> {
        let loaded = self.read(name, Cut::IfErased)?;
        let (recorded, held) = (loaded.timeline.version(), self.version(name)?);
        let Some((replica, seq)) = recorded.difference(&held).next() else {
            return Ok(None);
        };
        // A history can outlive a purge that was lifted at once. Its content must not return to the new document.
        let id = PurgeId::of(name);
        if self.store.marks()?.iter().any(|it| it.id == id) {
            let first = loaded.timeline.versions()[0].changes();
            if !first.iter().any(|it| held.contains(it.start)) {
                return Ok(None);
            }
        }
        let newest = loaded.timeline.at(loaded.timeline.versions().len() - 1)?;
        Ok(Some(Commit {
            document: name.clone(),
            delta: newest.encode_whole().into(),
            principal: None,
            claims: None,
            last: Dot::new(replica, seq),
            only_at: None,
            serial_base: None,
        }))
    }
}
