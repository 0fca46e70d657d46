//! Sends a burst of edits before it is stored. Its writes start as early as any others.

use driftwood_crdt::ReplicaId;
use driftwood_sync::{Level, deletion};

use super::io::{Event, Shell};
use super::{Document, Driver};
use crate::attachments::Written;

impl<S: Shell> Driver<S> {
    /// Returns whether changes are sent before they are stored.
    pub(super) fn sends_first(&self) -> bool {
        self.core().burst.sends_first(self.leased_id())
    }

    fn allows_burst(&self, shell: &S) -> bool {
        shell.may_send_first()
            && self.has_links()
            && !self.is_suspended()
            && shell.is_intact()
            && shell.write_failure().is_none()
    }

    fn begin_burst(&self, replica: ReplicaId) {
        let (client, suspensions) = (self.shell(), self.suspensions());
        self.spawn(async move {
            let has_left = client.retire(replica).await;
            let was_suspended = suspensions != client.suspensions();
            client.update(|core| core.burst.on_withdrawal(replica, has_left, was_suspended));
        });
    }

    /// Returns to storing each change before it is sent.
    pub(super) fn end_burst(&self) {
        self.core_mut().burst.end();
    }

    /// Keeps the end of a burst from returning the leased ID to the pool.
    pub(super) fn bar_leased_id(&self) {
        self.core_mut().burst.barred = self.leased_id();
    }

    /// Ends a burst if that is due, and queues the return of its ID behind its changes.
    pub(super) fn review_burst(&self, shell: &S) {
        let is_allowed = !self.core().burst.is_idle() && self.allows_burst(shell);
        let allowed_at = is_allowed.then(|| shell.now());
        let returned = self.core_mut().review_burst(allowed_at);
        if let Some(lease) = &*self.current_lease()
            && returned == Some(lease.replica)
            && !lease.is_for_session()
        {
            shell.return_to_pool(lease);
        }
    }

    /// Tells the waits that [`Document::awaits_disk`] has ended, because the storage has failed.
    pub(super) fn release_disk_waits(&self) {
        if self.core().burst.has_occurred {
            self.emit_all(&Event::Status);
        }
    }
}

impl<S: Shell> Document<S> {
    /// Counts a local change before it is submitted.
    pub(super) fn note_edit(&self, delta: &[u8]) {
        let client = &self.client;
        if self.is_background() || !self.is_stored() || !client.allows_burst(client) {
            return;
        }
        // A reference must not reach the relay before its file is queued for upload, and an erasure is stored first.
        let mut written = Written::default();
        written.note(delta);
        if !written.is_empty() || deletion::removes_stored_content(delta) {
            return client.end_burst();
        }
        let (now, leased) = (client.now(), client.leased_id());
        let replica = client.core_mut().burst.on_edit(now, leased);
        if let Some(replica) = replica {
            client.begin_burst(replica);
        }
    }

    /// Returns whether a wait for a relay must also wait for the disk. Apps rely on that order while storage works.
    pub fn awaits_disk(&self, level: Level) -> bool {
        let client = &self.client;
        level != Level::Local
            && client.core().burst.has_occurred
            && self.is_open()
            && self.is_stored()
            && client.is_intact()
            && client.write_failure().is_none()
    }
}
