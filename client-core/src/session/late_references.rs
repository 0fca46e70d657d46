//! Reports the attachment references in changes that were not sent when they were made.
//!
//! A relay frees a file to which nothing refers. If the reference was held up, by a lost connection or a refusal, the file may
//! be gone although its upload succeeded. The report precedes the changes, so it cannot be lost once they are acknowledged.

use std::sync::Arc;

use driftwood_sync::{DocumentName, Event, LinkId, LinkKind};

use super::Session;
use crate::attachments::Written;
use crate::command::{Command, Notice};

impl Session {
    /// Examines the deltas that bring a peer up to date.
    pub(super) fn report_references(
        &mut self,
        name: &DocumentName,
        link: LinkId,
        deltas: &[Arc<[u8]>],
    ) {
        if self.link_kind(link) != Some(LinkKind::Up) {
            return;
        }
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
