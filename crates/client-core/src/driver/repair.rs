//! Repeats erasures and deletions in the copies that other replicas have made concurrently, and removes old hidden edits; see
//! [`Edit::repair_copies`].
//!
//! It happens here and not in an editor binding, because offline edits usually sync while no editor is open.
//!
//! [`Edit::repair_copies`]: driftwood_crdt::Edit::repair_copies

use driftwood_crdt::{Delta, Doc, Dot, EditError};
use driftwood_sync::deletion;

use super::Document;
use super::io::{Content as _, Event, Shell};
use crate::progress::Access;
use crate::status::Goal;

fn repair_delta(doc: &Doc, now_ms: u64) -> Result<Option<Delta>, EditError> {
    if !doc.needs_repair() && !doc.has_old_hidden_edits(now_ms) {
        return Ok(None);
    }
    let mut repaired = doc.clone();
    repaired.edit(now_ms).repair_copies()?;
    repaired.commit_without_delta();
    Ok(Some(repaired.delta_since(doc.version())))
}

impl<S: Shell> Document<S> {
    /// A relay would refuse a reader's edit, and all later ones with it. An edit also lists a deleted document again, so the repair waits
    /// for a running download, which may bring a deletion.
    ///
    /// `has_merged` is whether a peer's changes have just arrived, which is all that a client without a relay knows of them.
    fn must_repair(&self, has_merged: bool) -> bool {
        let (client, content) = (&self.client, self.content());
        let is_current = if client.options.settings.has_relay {
            self.state().has_synced
                && client.has_relay_link()
                && client.node().is_synced(&self.name)
        } else {
            has_merged
        };
        if content.with_doc(Doc::newly_needs_repair) == Some(true)
            || is_current && self.finds_old_hidden_edits() && self.status().access == Access::Write
        {
            self.state_mut().needs_repair = true;
        }
        self.state().needs_repair
            && !self.state().refusals.has_refused_repair
            && self.is_open()
            && self.status().access == Access::Write
            && (!client.has_relay_link() || client.node().is_synced(&self.name))
            && !deletion::is_deleted(&content.version())
    }

    /// Completes a merge: reports the edits that it has hidden, and repairs the document, outside undo, if that is due and allowed. The
    /// driver must not be running.
    pub fn repair_copies(&self) {
        self.report_hidden_edits();
        if !self.must_repair(true) {
            return;
        }
        let (content, now_ms) = (self.content(), self.client.system_time().as_millis());
        self.state_mut().needs_repair = false;
        content.commit();
        self.state_mut().remembers_ids = true;
        self.choose_id(&content);
        let replica = self.ids.borrow().current();
        let seq = content.version().get(replica) + 1;
        let result = content.change(&mut |doc| Ok(repair_delta(doc, now_ms)?));
        match result {
            Ok(true) => self.state_mut().refusals.last_repair = Some(Dot { replica, seq }),
            Ok(false) => {}
            Err(error) => content.emit(Event::Error(error)),
        }
    }

    /// Schedules [`Self::repair_copies`], and keeps a background document open for it.
    pub(super) fn repair_soon(&self) {
        self.report_hidden_edits();
        if !self.must_repair(false) || std::mem::replace(&mut self.state_mut().is_repairing, true) {
            return;
        }
        let (client, document) = (self.client.retain(), self.content());
        client.core_mut().acquire(&self.name, Goal::Upload);
        self.client.spawn(async move {
            document.state_mut().is_repairing = false;
            document.repair_copies();
            client.update(|core| core.release(&document.name));
            client.release();
        });
    }
}
