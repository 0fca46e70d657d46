//! The store as the core's transfers use it.

use std::sync::Arc;

use driftwood_client_core::attachments::{FileId, FileState, OutboxEntry, StoredFile};
use driftwood_client_core::transfers::{Answer, Change, Records, Work};
use driftwood_sync::DocumentName;

use super::AttachmentStore;
use super::content::has_hash;
use crate::error::{Error, Result};

impl Records<Error> for Arc<AttachmentStore> {
    fn files(&self, document: &DocumentName) -> Result<Vec<StoredFile>> {
        AttachmentStore::files(self, document)
    }

    fn outbox(&self, found: &mut Vec<OutboxEntry>) -> Result<()> {
        let mut unsent = Vec::new();
        let result = self.unsent(&mut unsent);
        found.extend(
            unsent
                .into_iter()
                .map(|(document, StoredFile { sha256, .. })| OutboxEntry {
                    file: FileId { document, sha256 },
                    // A folder belongs to one user, and a repo has one token for all documents.
                    has_other_grants: false,
                }),
        );
        result
    }

    fn carry(&mut self, file: &FileId, size: u64) -> Result<()> {
        AttachmentStore::carry(self, file, size)
    }

    fn change(&mut self, file: &FileId, change: Change) -> Result<()> {
        match change {
            Change::State(state) => self.set_state(file, state),
            Change::Reference(reference) => self.set_reference(file, reference),
            Change::EndWant(_) => self.end_want(file),
        }
    }

    fn abandon_if_removed(&mut self, file: &FileId) -> Result<bool> {
        AttachmentStore::abandon_if_removed(self, file)
    }

    fn requeue(&mut self, document: &DocumentName, hashes: &[Arc<str>]) -> Result<bool> {
        self.mark_unsent(document, hashes)
    }

    fn requeue_all(&mut self, skips: &dyn Fn(&DocumentName) -> bool) -> Result<()> {
        self.mark_all_unsent(skips)
    }
}

impl AttachmentStore {
    pub(crate) fn perform(&self, work: Work) -> Result<Answer> {
        let done = |()| Answer::Done;
        match work {
            Work::Claim(file) => match self.wanted(&file)? {
                Some(wanted) => Ok(Answer::File(Some(wanted))),
                None => self.perform(Work::Describe(file)),
            },
            Work::WasWanted(file) => self.was_wanted(&file).map(Answer::Flag),
            Work::Describe(file) => Ok(Answer::File(self.open(&file)?.map(|it| it.1))),
            Work::Verify(file) => {
                let content = self.open(&file)?;
                Ok(Answer::Flag(
                    content.is_some_and(|mut it| has_hash(&mut it.0, &file.sha256)),
                ))
            }
            Work::Read {
                file,
                offset,
                length,
            } => self.read_unsent(&file, offset, length).map(Answer::Part),
            Work::Received { file, size } => self.received(&file, size).map(Answer::Length),
            Work::Append {
                file,
                size,
                offset,
                part,
            } => self.append(&file, size, offset, &part).map(done),
            Work::Complete { file, size } => self.complete(&file, size).map(Answer::Flag),
            Work::DeletePartial { file, size } => self.delete_partial(&file, size).map(done),
            Work::Delete(file) => self
                .delete(&file.document, |it| it == &*file.sha256, true)
                .map(done),
            Work::Evict {
                document,
                kept,
                requeues,
            } => {
                for sha256 in kept.iter().filter(|_| requeues).cloned() {
                    let document = document.clone();
                    self.set_state(&FileId { document, sha256 }, FileState::Unsent)?;
                }
                let is_selected = |sha256: &str| kept.iter().all(|it| &**it != sha256);
                self.delete(&document, is_selected, true).map(done)
            }
        }
    }
}
