//! Runs the driver's operations on refused work, and tells waits of the refusals that concern them.

use driftwood_client_core::driver::Selection;
use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Level};

use super::{Engine, RunningTask};
use crate::error::{Error, Result};
use crate::refused::RefusedWork;
use crate::replica::{SharedReplica, Unconfirmed};

/// The documents whose refused work is listed.
pub(crate) enum Listed {
    All,
    Workspace(String),
    Document(DocumentName),
}

/// What the app does with an entry.
#[derive(Clone, Copy)]
pub(crate) enum Decision {
    Retry,
    Drop,
    SetAside,
}

impl Engine {
    pub(crate) fn start_listing_refused(
        &mut self,
        listed: Listed,
    ) -> Result<RunningTask<Vec<RefusedWork>>> {
        self.lock_and_refresh()?;
        let shell = self.shell.clone();
        Ok(RunningTask::spawn(&self.shell.tasks, async move |_| {
            let selection = match &listed {
                Listed::All | Listed::Workspace(_) => Selection::All,
                Listed::Document(name) => Selection::Name(name),
            };
            let mut all = shell.refused(selection).await?;
            if let Listed::Workspace(prefix) = &listed {
                all.retain(|it| shell.node().workspace_covers(prefix, it.name.as_str()));
            }
            Ok(all.into_iter().map(RefusedWork::new).collect())
        }))
    }

    /// The folder stays locked from the read of an entry until its retry is stored, so two processes cannot both retry it.
    pub(crate) fn start_decision(
        &mut self,
        (name, id): (DocumentName, u64),
        decision: Decision,
    ) -> Result<RunningTask<()>> {
        self.documents.touch(&name);
        self.lock_and_refresh()?;
        let (shell, replica) = (self.shell.clone(), self.loaded(&name));
        Ok(RunningTask::spawn(&self.shell.tasks, async move |_| {
            match decision {
                Decision::Retry => {
                    // Only this step waits for the relay.
                    shell.prepare_retry(&name, id).await?;
                    // A retry needs an unused replica ID, and another thread's edit would use it first.
                    let _pause = replica.as_ref().map(SharedReplica::pause);
                    shell.retry_refused(&name, id).await?;
                }
                Decision::Drop => shell.drop_refused(&name, id).await?,
                Decision::SetAside => _ = shell.set_aside_blocked(&name).await?,
            }
            // The app knows of the refusal, so its next wait need not report it.
            replica.inspect(|it| it.lock().unconfirmed.refusal = None);
            Ok(())
        }))
    }

    pub(crate) fn set_aside_count(&self) -> usize {
        self.shell.set_aside_count()
    }

    /// Fails if a commit was set aside after `count` earlier ones, in a workspace or with `None` in any document.
    pub(crate) fn check_set_aside(&self, count: usize, workspace: Option<&str>) -> Result<()> {
        self.shell.check_set_aside(count, &|name| {
            workspace.is_none_or(|it| self.node().workspace_covers(it, name.as_str()))
        })
    }

    /// Moves a wait to its document's new copy, if a refusal has replaced the copy that had `version`.
    ///
    /// # Errors
    /// The refusal of one of the wait's edits. A wait without edits of its own answers for the whole version.
    pub(crate) fn follow_refusals(
        &self,
        name: &DocumentName,
        level: Level,
        version: &mut VersionVector,
        own: &Unconfirmed,
    ) -> Result<()> {
        own.refusal.clone().map_or(Ok(()), Err)?;
        let document = self.shell.document(name);
        // A revocation replaces the copy even if it has no work to set aside.
        let is_whole = (document.as_ref()).is_none_or(|it| it.check_version(version).is_ok());
        if self.set_aside_count() == 0 && is_whole {
            return Ok(());
        }
        let (document, replica) = document.zip(self.loaded(name)).ok_or(Error::Closed)?;
        let current = replica.lock().doc.version().clone();
        if current.includes(version) {
            return Ok(());
        }
        if level > Level::Local && own.edits.is_empty() {
            document.check_version(version)?;
        }
        own.dots()
            .try_for_each(|it| document.locate(it).map(drop))?;
        *version = current;
        Ok(())
    }
}
