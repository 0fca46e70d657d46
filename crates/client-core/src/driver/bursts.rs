//! Sends a *burst* of edits, such as typing or a drag, before it is stored, and stores it in groups.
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
/// The longest that a write waits, and the longest that an edit waits without a relay's acknowledgement.
const HOLD_MAX: Duration = Duration::from_secs(1);
const UNACKNOWLEDGED_MAX: Duration = Duration::from_millis(250);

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
    /// When the queued writes must start.
    hold_end: Cell<Option<Time>>,
    /// When they must start if a relay has not acknowledged all edits.
    ack_due: Cell<Option<Time>>,
    /// The leased ID, if it must never return to the pool.
    barred: Cell<Option<ReplicaId>>,
    has_occurred: Cell<bool>,
}

impl<S: Shell> Driver<S> {
    /// Returns whether this client has ever begun a burst.
    pub fn has_sent_first(&self) -> bool {
        self.burst.has_occurred.get()
    }

    /// Returns whether changes are sent before they are stored. Those of a sibling tab are not covered by this client's ID.
    pub(super) fn sends_first(&self, shell: &S) -> bool {
        matches!(self.burst.phase.get(), Phase::Running(id) if self.leased_id() == Some(id))
            && shell.guarded_ids().is_empty()
    }

    fn allows_burst(&self, shell: &S) -> bool {
        shell.may_send_first()
            && self.has_relay_link()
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

    /// Starts the writes that a burst holds back, because something waits for them.
    pub fn store_now(&self) {
        if self.expire_hold() {
            self.pump();
        }
    }

    /// As [`Self::store_now`], once the running commands are done. Returns whether a burst is running.
    pub(super) fn expire_hold(&self) -> bool {
        let is_running = matches!(self.burst.phase.get(), Phase::Running(_));
        self.burst.hold_end.set(is_running.then(Time::default));
        is_running
    }

    /// Ends a burst if that is due, and queues the return of its ID behind its changes.
    pub(super) fn review_burst(&self, shell: &S) {
        let burst = &self.burst;
        if burst.phase.get() == Phase::Idle {
            return;
        }
        if !self.allows_burst(shell) || shell.now() >= burst.edits.get().1 + PAUSE_MAX {
            self.end_burst();
        }
        if let Phase::Ending(replica) = burst.phase.get() {
            burst.phase.set(Phase::Idle);
            let lease = self.current_lease();
            let lease = lease
                .as_ref()
                .filter(|it| it.replica == replica && !it.is_for_session());
            if let Some(lease) = lease.filter(|_| burst.barred.get() != Some(replica)) {
                shell.return_to_pool(lease);
            }
        }
    }

    /// Returns whether the queued writes can wait, and sets the timer for the burst's next step.
    pub(super) fn holds_writes(&self, shell: &S) -> bool {
        let (burst, timer) = (&self.burst, &self.timers.burst);
        let is_running = matches!(burst.phase.get(), Phase::Running(_));
        timer.set(is_running.then(|| burst.edits.get().1 + PAUSE_MAX));
        let now = shell.now();
        // Once the user has stopped, other users' changes are stored as they come.
        let is_typing = burst.hold_end.get().is_some() || now <= burst.edits.get().1 + GAP_MAX;
        if is_typing && self.sends_first(shell) && !shell.is_idle() {
            if burst.ack_due.get().is_some() && !self.documents().iter().any(|it| it.has_unsent()) {
                burst.ack_due.take();
            }
            let end = burst.hold_end.get().unwrap_or(now + HOLD_MAX);
            let due = burst.ack_due.get().map_or(end, |it| it.min(end));
            if now < due {
                burst.hold_end.set(Some(end));
                timer.set(Some(due));
                return true;
            }
            // The acknowledgements would otherwise get a transaction of their own.
            self.timers.acks.take();
            self.documents().iter().for_each(|it| it.store_acks());
        }
        burst.hold_end.take();
        burst.ack_due.take();
        false
    }

    /// Tells the waits that [`Document::awaits_disk`] has ended, because the storage has failed.
    pub(super) fn release_disk_waits(&self) {
        if self.has_sent_first() {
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
        // A reference must not reach the relay before its file is queued for upload, and erased content must leave the disk.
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
        if burst.ack_due.get().is_none() {
            burst.ack_due.set(Some(now + UNACKNOWLEDGED_MAX));
        }
        if count >= EDITS_MIN && burst.phase.get() == Phase::Idle {
            client.begin_burst();
        }
    }

    /// Returns whether a wait for a relay must also wait for the disk. Apps rely on that order while storage works.
    pub fn awaits_disk(&self, level: Level) -> bool {
        let client = &self.client;
        level != Level::Local
            && client.has_sent_first()
            && self.is_open()
            && self.is_stored()
            && client.is_intact()
            && client.write_failure().is_none()
    }
}
