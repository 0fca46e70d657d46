//! Lists the work that a relay has refused, and retries or drops it.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use crate::engine::worker::Worker;
use crate::engine::{Decision, Listed};
use crate::error::Result;
use crate::refused::RefusedWork;

/// An entry of [`Repo::refused`](crate::Repo::refused). It dereferences to its [`RefusedWork`], and keeps the repo open.
///
/// ```no_run
/// # async fn example(repo: driftwood_client::Repo) -> driftwood_client::Result<()> {
/// for entry in repo.refused().await? {
///     eprintln!("{}: {}", entry.name, entry.message);
///     entry.discard().await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct RefusedEntry {
    work: RefusedWork,
    worker: Arc<Worker>,
}

impl RefusedEntry {
    pub(super) async fn list(worker: &Arc<Worker>, listed: Listed) -> Result<Vec<Self>> {
        let all = worker.run(|it| it.start_listing_refused(listed)).await?;
        let entry = |work| Self {
            work,
            worker: Arc::clone(worker),
        };
        Ok(all.into_iter().map(entry).collect())
    }

    /// Writes the changes again as a new edit, and removes the entry. It works offline, and returns once the edit is stored.
    /// If the work is still [applied](RefusedWork::applied), this only repeats its upload. After a loss of access, it downloads
    /// the document first, and fails if the relay refuses that or is unreachable.
    ///
    /// # Errors
    /// [`NoRefusedWork`](crate::Error::NoRefusedWork) if the entry is gone, or
    /// [`RetryInDeleted`](crate::Error::RetryInDeleted). Also if storage fails.
    pub async fn retry(&self) -> Result<()> {
        self.decide(Decision::Retry).await
    }

    /// Deletes the entry with its changes. Work that is still applied is [set aside](Self::set_aside) first.
    ///
    /// # Errors
    /// As for [`set_aside`](Self::set_aside).
    pub async fn discard(&self) -> Result<()> {
        self.decide(Decision::Drop).await
    }

    /// Takes [applied](RefusedWork::applied) work out of its document, so that the later edits can be uploaded. New entries then
    /// replace this one. It does nothing for other work.
    ///
    /// # Errors
    /// [`NotSetAside`](crate::Error::NotSetAside) if the relay is unreachable. Also if storage fails.
    pub async fn set_aside(&self) -> Result<()> {
        if !self.applied {
            return Ok(());
        }
        self.decide(Decision::SetAside).await
    }

    async fn decide(&self, decision: Decision) -> Result<()> {
        let entry = (self.name.clone(), self.id);
        (self
            .worker
            .run(move |it| it.start_decision(entry, decision)))
        .await
    }
}

impl Deref for RefusedEntry {
    type Target = RefusedWork;

    fn deref(&self) -> &RefusedWork {
        &self.work
    }
}

impl fmt::Debug for RefusedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.work.fmt(f)
    }
}
