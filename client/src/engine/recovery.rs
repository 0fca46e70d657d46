//! The work that follows another device's [recovery](driftwood_sync::expiry) of an expired document.

use driftwood_sync::{expiry, DocumentName, Right};

use super::Engine;
use crate::error::Result;
use crate::event::{authors, Change, Origin};

impl Engine {
    /// Deletes duplicate recoveries, and removes a copy that has nothing left to recover.
    pub(super) fn settle_recoveries(&mut self, name: &DocumentName) -> Result<()> {
        let Some(shared) = self.loaded(name) else {
            return Ok(());
        };
        let may_write = self.node().access(name) >= Some(Right::Write);
        // The replica's lock must not be held while the folder is opened.
        let copy = self.transaction()?.read_expired(name);
        let mut replica = shared.lock();
        replica.commit_abandoned();
        if let Some(delta) = expiry::remove_duplicates(&replica.doc).filter(|_| may_write) {
            let changes = replica.doc.merge(&delta)?;
            replica.queue(&delta);
            replica.changes.push(Change {
                document: name.clone(),
                origin: Origin::Local,
                authors: authors(delta.from(), delta.to()),
                changes,
            });
        }
        // `recover` reports a damaged copy.
        let is_spent = matches!(&copy, Ok(Some(copy)) if expiry::is_spent(&replica.doc, copy));
        drop(replica);
        self.collect_commits(name);
        if is_spent {
            self.transaction()?.remove_expired(name)?;
        }
        Ok(())
    }
}
