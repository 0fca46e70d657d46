//! Sends a *burst* of edits, such as typing or a drag, before it is stored. Its writes start as early as any others.
//!
//! A crash can then lose changes that peers know, and the next holder of the replica ID would reuse their dots. The ID therefore leaves
//! the pool before the first early send, and returns only together with the last change of the burst. A crash in between uses it up.

use std::cell::Cell;
use std::time::Duration;

use driftwood_crdt::ReplicaId;
use driftwood_sync::{Level, Time, deletion};

use super::io::{Event, Shell};
use super::{Document, Driver};
use crate::attachments::Written;

/// A burst begins after this many edits, with at most [`GAP_MAX`] between them. Single edits would not repay its two writes to the pool.
const EDITS_MIN: u8 = 3;
const GAP_MAX: Duration = Duration::from_millis(500);
/// It ends after this time without an edit.
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    /// The ID is leaving the pool.
    Starting,
    /// The same, but the burst has ended meanwhile.
    Cancelled,
    Running(ReplicaId),
    /// The ID is about to return to the pool.
    Ending(ReplicaId),
}

#[derive(Default)]
pub(super) struct Burst {
    phase: Cell<Phase>,
    /// The number of edits in quick succession, and the time of the last.
    edits: Cell<(u8, Time)>,
    /// The leased ID, if it must never return to the pool.
    barred: Cell<Option<ReplicaId>>,
    has_occurred: Cell<bool>,
}

impl<S: Shell> Driver<S> {
    /// Returns whether changes are sent before they are stored.
    pub(super) fn sends_first(&self) -> bool {
        matches!(self.burst.phase.get(), Phase::Running(id) if self.leased_id() == Some(id))
    }

    fn allows_burst(&self, shell: &S) -> bool {
        shell.may_send_first()
            && self.has_links()
            && !self.is_suspended()
            && shell.is_intact()
            && shell.write_failure().is_none()
    }

    fn begin_burst(&self) {
        let Some(replica) = self.leased_id() else {
            return;
        };
        let (client, suspensions) = (self.shell(), self.lifetime.suspensions.get());
        self.burst.phase.set(Phase::Starting);
        self.burst.has_occurred.set(true);
        self.spawn(async move {
            let is_withdrawn = client.retire(replica).await;
            client.burst.phase.set(match client.burst.phase.get() {
                // Another tab may have held the ID meanwhile.
                _ if suspensions != client.lifetime.suspensions.get() => Phase::Idle,
                Phase::Starting if is_withdrawn => Phase::Running(replica),
                _ => Phase::Ending(replica),
            });
            client.pump();
        });
    }

    /// Returns to storing each change before it is sent.
    pub(super) fn end_burst(&self) {
        let burst = &self.burst;
        burst.edits.take();
        burst.phase.set(match burst.phase.get() {
            Phase::Starting => Phase::Cancelled,
            Phase::Running(replica) => Phase::Ending(replica),
            other => other,
        });
    }

    /// Keeps the end of a burst from returning the leased ID to the pool.
    pub(super) fn bar_leased_id(&self) {
        self.burst.barred.set(self.leased_id());
    }

    /// Ends a burst if that is due, and queues the return of its ID behind its changes.
    pub(super) fn review_burst(&self, shell: &S) {
        let burst = &self.burst;
        self.timers.burst.take();
        if burst.phase.get() == Phase::Idle {
            return;
        }
        let end = burst.edits.get().1 + PAUSE_MAX;
        if self.allows_burst(shell) && shell.now() < end {
            self.timers.burst.set(Some(end));
        } else {
            self.end_burst();
        }
        if let Phase::Ending(replica) = burst.phase.get() {
            burst.phase.set(Phase::Idle);
            self.timers.burst.take();
            let lease = self.current_lease();
            let lease = lease
                .as_ref()
                .filter(|it| it.replica == replica && !it.is_for_session());
            if let Some(lease) = lease.filter(|_| burst.barred.get() != Some(replica)) {
                shell.return_to_pool(lease);
            }
        }
    }

    /// Tells the waits that [`Document::awaits_disk`] has ended, because the storage has failed.
    pub(super) fn release_disk_waits(&self) {
        if self.burst.has_occurred.get() {
            self.emit_all(&Event::Status);
        }
    }
}

impl<S: Shell> Document<S> {
    /// Counts a local change before it is submitted.
    pub(super) fn note_edit(&self, delta: &[u8]) {
        let (client, burst) = (&self.client, &self.client.burst);
        if self.is_background() || !self.is_stored() || !client.allows_burst(client) {
            return;
        }
        // A reference must not reach the relay before its file is queued for upload, and an erasure is stored first.
        let mut written = Written::default();
        written.note(delta);
        if !written.is_empty() || deletion::removes_stored_content(delta) {
            return client.end_burst();
        }
        let (now, (count, last)) = (client.now(), burst.edits.get());
        let count = if now <= last + GAP_MAX {
            count.saturating_add(1)
        } else {
            1
        };
        burst.edits.set((count, now));
        if count >= EDITS_MIN && burst.phase.get() == Phase::Idle {
            client.begin_burst();
        }
    }

    /// Returns whether a wait for a relay must also wait for the disk. Apps rely on that order while storage works.
    pub fn awaits_disk(&self, level: Level) -> bool {
        let client = &self.client;
        level != Level::Local
            && client.burst.has_occurred.get()
            && self.is_open()
            && self.is_stored()
            && client.is_intact()
            && client.write_failure().is_none()
    }
}
