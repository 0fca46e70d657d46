//! Reports the attachment references in changes that were not sent when they were made.
//!
//! A relay frees a file to which nothing refers. If the reference was held up, by a lost connection or a refusal, the file may
//! be gone although its upload succeeded. The report precedes the changes.
//!
//! A full disk can keep the shell from recording the report, and then keeps it from storing the acknowledgement too. A later session
//! therefore repeats the report for the stored changes that the relay has, and that no stored acknowledgement covers.

use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Event};

use super::Session;
use crate::attachments::Written;
use crate::command::{Command, Notice};
use crate::progress::Access;

impl Session {
    /// Returns whether a relay at version `theirs` has changes that an earlier session may have sent without recording the report.
    pub(crate) fn must_repeat_report(
        &mut self,
        name: &DocumentName,
        theirs: &VersionVector,
    ) -> bool {
        let Some(document) = self.documents.get_mut(name) else {
            return false;
        };
        let progress = &document.progress;
        let was_sent = |acks: &VersionVector| {
            let mut stored = progress.to_upload.iter();
            stored.any(|(replica, seq)| seq.min(theirs.get(replica)) > acks.get(replica))
        };
        // The relay would refuse a reader's files.
        (document.unreported_since)
            .take_if(|acks| progress.access == Access::Read || !was_sent(acks));
        document.unreported_since.is_some()
    }

    /// Takes the version after which the references must be reported again; see [`Self::must_repeat_report`].
    pub(crate) fn take_unreported(&mut self, name: &DocumentName) -> Option<VersionVector> {
        self.documents.get_mut(name)?.unreported_since.take()
    }

    /// Examines deltas that reach a relay late.
    pub(crate) fn report_references(&mut self, name: &DocumentName, deltas: &[Arc<[u8]>]) {
        let mut written = Written::default();
        for delta in deltas {
            written.note(delta);
        }
        let hashes = written.hashes();
        if !hashes.is_empty() {
            let document = name.clone();
            let event = Event::LateReferences { document, hashes };
            self.commands
                .push_back(Command::Notify(Notice::Event(event)));
        }
    }
}
