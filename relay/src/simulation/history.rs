//! The history task and the history routes of a simulated relay, without HTTP.

use driftwood_crdt::{Timeline, TimelineVersion};
use driftwood_sync::{Authors, DocumentName};
use tokio::sync::oneshot;

use super::Relay;
use crate::history::Cut;
use crate::pipeline::event_loop::stepping::Step;
use crate::pipeline::handle::Request;

impl Relay {
    /// Examines every history, as the history task does at start-up.
    ///
    /// # Errors
    /// If the store cannot list its documents.
    pub fn sweep_histories(&self) -> anyhow::Result<()> {
        let mut sweep = self.history.start_sweep();
        while !sweep.is_empty() {
            self.history.continue_sweep(&mut sweep)?;
        }
        Ok(())
    }

    /// Ends the versions of the documents whose editing has paused, and refills the documents that are behind their history.
    pub fn end_versions(&mut self) {
        for name in self.history.edits.due() {
            self.history.cut_or_warn(&name, Cut::IfPossible);
        }
        for name in self.history.refills.due() {
            if let Some(commit) = self.history.take_refill(&name) {
                let (answer, _) = oneshot::channel();
                self.step(Step::Request(Request::Commit { commit, answer }));
            }
        }
    }

    /// Returns a document's versions and authors, as a request to list them does.
    ///
    /// # Errors
    /// If the history or the document cannot be read.
    pub fn history(&self, name: &DocumentName) -> anyhow::Result<(Timeline, Authors)> {
        Ok((
            self.history.read(name, Cut::Final)?.timeline,
            self.history.authors(name)?,
        ))
    }

    /// Returns the versions that a request for one of them can get. It does not end the current version.
    ///
    /// # Errors
    /// As [`Self::history`].
    pub fn versions(&self, name: &DocumentName) -> anyhow::Result<Timeline> {
        Ok(self.history.read(name, Cut::IfErased)?.timeline)
    }

    /// Names a document's present version.
    ///
    /// # Errors
    /// If the history cannot be written or is full, or the version has another name.
    pub fn name_version(
        &self,
        name: &DocumentName,
        label: &str,
    ) -> anyhow::Result<TimelineVersion> {
        Ok(self.history.name(name, None, Some(label))?)
    }

    /// Drops the versions before the one with this ID.
    ///
    /// # Errors
    /// If the history cannot be written, or lacks that version.
    pub fn forget_versions(&self, name: &DocumentName, before: u64) -> anyhow::Result<usize> {
        Ok(self.history.forget(name, &format!("{before:016x}"))?)
    }
}
