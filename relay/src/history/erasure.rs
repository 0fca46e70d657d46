//! Removes erased content from a history without recording a version: from one that has stopped, and from the copy in a backup.

use std::sync::Arc;

use driftwood_crdt::Delta;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, PurgeId, deletion};

use super::error::{HistoryError, Result};
use super::shelf::Head;
use super::{ATTEMPTS, History, discard, limits};
use crate::builds::{Builds, Needs, sealed_log};

/// Returns a stored history without the content that its document has erased since, or `None` if it holds no such content.
pub(crate) fn redacted(
    store: &dyn Store,
    builds: &Builds,
    bytes: &[u8],
) -> Result<Option<Vec<u8>>> {
    let (head, timeline) = Head::decode(bytes)?;
    let (name, recorded) = (&head.name, timeline.version());
    if recorded.includes(&store.version(name)?.unwrap_or_default()) {
        return Ok(None);
    }
    let is_pending = |record: &Arc<[u8]>| {
        Delta::is_erasing(record) && Delta::span(record).is_ok_and(|it| !recorded.includes(&it.1))
    };
    // The relay cannot see what a document erases once it is encrypted.
    if !store.load_since(name, &recorded)?.iter().any(is_pending)
        || sealed_log::is_stored(store, name)?
    {
        return Ok(None);
    }
    // The alternative is to delete the history, so a redaction accepts any that can be merged. That leaves room for a lowered `--memory`.
    if head.decoded_bytes > builds.merged_max() {
        limits::check_memory(builds, head.decoded_bytes)?;
    }
    let needs = Needs {
        memory: &|size| limits::memory(head.decoded_bytes, size).min(builds.budget()),
        ..Needs::default()
    };
    let build = builds.load(store, name, needs)?;
    let doc = limits::merge(name, &build.log)?;
    let mut news = build.log;
    news.retain(|it| Delta::span(it).is_ok_and(|it| !recorded.includes(&it.1)));
    let (timeline, is_changed) = timeline.redact(doc, &news)?;
    Ok(is_changed.then(|| Head::encode(name, &timeline, head.due_ms, head.schedule)))
}

impl History {
    /// Applies the document's erasures and discards to a history that cannot be extended. Deletes the history if that can never succeed. The caller
    /// holds the document's lock.
    pub(super) fn erase(&self, name: &DocumentName) -> Result<()> {
        match self.rewrite(name) {
            Err(error) if error.is_lasting() && self.has_recent_erasure(name)? => {
                self.shelf.remove(PurgeId::of(name))?;
                let stopped = &self.builds.stopped_histories;
                stopped.note_deletion(name, &error.to_string());
                // A new history starts with the present.
                self.edits.on_committed(name);
                Ok(())
            }
            result => result,
        }
    }

    fn rewrite(&self, name: &DocumentName) -> Result<()> {
        let id = PurgeId::of(name);
        for _ in 0..ATTEMPTS {
            let (ticket, _) = self.shelf.head(id)?;
            let Some(bytes) = self.shelf.read(id)? else {
                return Ok(());
            };
            let recorded = Head::decode(&bytes)?.1.version();
            if discard::is_in(&self.store.load(name)?, &recorded) {
                self.edits.on_committed(name);
                return self.shelf.remove(id);
            }
            let Some(bytes) = redacted(&*self.store, &self.builds, &bytes)? else {
                return Ok(());
            };
            // The history must lose nothing to an erasure that a crash could still take from the document.
            self.store.flush()?;
            if self.shelf.write(name, ticket, &bytes)? {
                return Ok(());
            }
        }
        Err(HistoryError::Contended)
    }

    /// Whether the log has an erasure or a discard that no checkpoint has processed. Each earlier one has had its cut.
    fn has_recent_erasure(&self, name: &DocumentName) -> Result<bool> {
        let log = self.store.load(name)?;
        Ok(log
            .iter()
            .skip(1)
            .any(|it| deletion::removes_stored_content(it)))
    }
}
