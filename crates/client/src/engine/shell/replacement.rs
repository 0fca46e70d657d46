//! Moves a document to the stored copy from which this process or another has set a refused commit aside.

use std::rc::Rc;

use driftwood_client_core::driver::io::Replacement;
use driftwood_client_core::driver::io::StoredCopy;
use driftwood_sync::DocumentName;

use super::Shell;
use crate::engine::cache::{External, Report};
use crate::error::{Error, Result};

impl Shell {
    /// Brings a cached document up to date with the data folder. It must not be called from within the driver's commands.
    pub(in crate::engine) fn refresh(&self, name: &DocumentName) -> Result<External> {
        if self.follow_replacement(name)? {
            return Ok(External::Replaced);
        }
        self.cache.borrow_mut().refresh(name)
    }

    /// Returns whether the stored copy was replaced.
    fn follow_replacement(&self, name: &DocumentName) -> Result<bool> {
        let mut cache = self.cache.borrow_mut();
        let Some((salt, refusals)) = cache.replacement(name)? else {
            return Ok(false);
        };
        let Some(document) = self.document(name) else {
            cache.entries.remove(name);
            let copy = cache.entry(name)?.copy();
            drop(cache);
            self.copy_removed(name, &copy);
            return Ok(true);
        };
        let (shared, copy) = (cache.replica(name)?, cache.read_new_copy(name)?);
        drop(cache);
        // The driver replays the edits so far. A later one must wait for the new copy.
        let _pause = shared.pause();
        self.on_copy_replaced(Replacement {
            name: name.clone(),
            copy: StoredCopy {
                exists: !copy.version.is_empty(),
                metadata: Some((copy.acks, refusals.salt)),
                records: (copy.version.clone(), copy.version),
                ..StoredCopy::default()
            },
            plans: refusals.plans_since(salt).map(Rc::from).collect(),
            entries: refusals.entries.into_values().collect(),
        });
        // The driver has closed the document if it could not move it.
        if self.cache.borrow_mut().restart(name).is_some() {
            self.report(Report::Failed(name.clone(), Error::Closed));
        }
        self.cache.borrow_mut().entry(name)?.is_replaying = false;
        let unconfirmed = &mut shared.lock().unconfirmed;
        let refusal = unconfirmed.dots().find_map(|it| document.locate(it).err());
        if refusal.is_some() {
            unconfirmed.edits.clear();
            unconfirmed.refusal = refusal;
        }
        Ok(true)
    }
}
