//! The history's part in a [restore](driftwood_sync::restore): it provides the past state, and keeps the state that is replaced.

use driftwood_crdt::Delta;
use driftwood_sync::DocumentName;
use driftwood_sync::restore::{self, Admission};

use super::error::Result;
use super::{Cut, History};

impl History {
    /// Returns the encoded document at a version, and the decoded size of the history.
    pub(crate) fn state_at(&self, name: &DocumentName, id: &str) -> Result<(Vec<u8>, u64)> {
        let loaded = self.read(name, Cut::IfErased)?;
        let state = loaded.timeline.at(loaded.find(id)?)?.encode_for_reading();
        Ok((state, loaded.timeline.decoded_bytes()))
    }

    /// Decides about an edit that restores the version `id`, from a state with this checksum. If it is admitted, the content that it
    /// replaces has become a version, and the caller commits it before it asks about another restore.
    pub(crate) fn admit_restore(
        &self,
        name: &DocumentName,
        (id, checksum): (&str, u32),
        edit: &Delta,
    ) -> Result<Admission> {
        let admission = restore::admission(&self.version(name)?, edit);
        if admission != Admission::Admitted {
            return Ok(admission);
        }
        let loaded = self.read(name, Cut::Final)?;
        // A discard since the client read the version has removed it.
        let past = loaded.timeline.at(loaded.find(id)?)?;
        // The edit may hold content that has been erased from the version since.
        if restore::checksum(&past.encode_for_reading()) != checksum {
            return Ok(Admission::Overtaken);
        }
        let is_kept = loaded.timeline.version().includes(edit.from());
        Ok(if is_kept { admission } else { Admission::Early })
    }
}
