//! Decides how long a client runs, and whether another must follow it.
//!
//! A client without open documents ends while no relay can be reached, so that it holds no storage and no process. If it leaves
//! unsent changes, the shell starts another after a delay, which only uploads them.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::DocumentName;

use super::Core;
use crate::setup::{Restart, Setup};

const RESTART_DELAY_MIN: Duration = Duration::from_secs(2);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);

/// The replica IDs of at least this many closed documents are remembered, and of at most twice as many. Forgetting them can cost a
/// document one more ID, as a restart can.
pub(crate) const RECENT_IDS: usize = 2_048;

#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Lifetime {
    /// The number of holds on the client, such as documents that are open or being opened.
    pub(crate) holders: usize,
    /// Whether background uploads or downloads have one of the holds.
    works_in_background: bool,
    pub(crate) has_started: bool,
    /// Whether the client is suspended or has shut down.
    pub(crate) is_suspended: bool,
    /// How often the client has been suspended.
    pub(crate) suspensions: u32,
    pub(crate) has_ended: bool,
    /// The number of waits for the upload of changes that exist only in memory.
    pub(crate) volatile_uploads: usize,
    /// Whether attachments have stayed unsent since the last upload round, because no relay could be reached.
    pub(crate) has_unsent_files: bool,
    /// The documents that were closed without being stored. Their replica IDs go back to the relay when the client ends.
    closed_in_memory: BTreeSet<DocumentName>,
}

impl Lifetime {
    /// Drops one hold, and returns whether it was the last.
    pub(crate) fn release(&mut self) -> bool {
        self.holders -= 1;
        self.holders == 0
    }

    pub(crate) fn add_closed_in_memory(&mut self, name: DocumentName) {
        if self.closed_in_memory.len() >= 2 * RECENT_IDS {
            self.closed_in_memory.pop_first();
        }
        self.closed_in_memory.insert(name);
    }

    pub(crate) fn pop_closed_in_memory(&mut self) -> Option<DocumentName> {
        self.closed_in_memory.pop_first()
    }
}

impl<E> Core<E> {
    /// Returns whether background work needs a hold on the client, if that has changed. A client that follows its documents runs
    /// until its shell ends it.
    pub(crate) fn review_background_hold(&mut self) -> Option<bool> {
        let is_needed = self.options.has_outbox()
            && !self.lifetime.has_ended
            && self.may_reach_relay()
            && self.has_background_work();
        let was_needed = std::mem::replace(&mut self.lifetime.works_in_background, is_needed);
        (is_needed != was_needed).then_some(is_needed)
    }

    /// Returns whether an upload round would have anything to do.
    pub(crate) fn has_uploads(&self) -> bool {
        let mut closed = self.scheduler.outbox.closed.values();
        self.lifetime.has_unsent_files || closed.any(|it| it.refusal.is_none())
    }

    /// Returns whether this client can leave its outbox to another.
    pub(crate) fn may_restart(&self) -> bool {
        let setup = &self.setup;
        self.options.has_outbox()
            && !(setup.relays.is_empty() || setup.isolated || setup.scope.is_some())
            && !self.connection.is_switched_off
    }

    /// Returns the setup of the client that must follow this one, provided that it can log in.
    pub(crate) fn next_setup(&self) -> Option<Setup> {
        let (node, has_unsent_files) = (self.node(), self.lifetime.has_unsent_files);
        let delay = (self.setup.restart)
            .map_or(RESTART_DELAY_MIN, |it| RESTART_DELAY_MAX.min(it.delay * 2));
        // The next client would get the keys, but not what this one has learned about them.
        let is_held = (self.scheduler.outbox.closed.keys()).any(|it| node.doubts_keys_of(it))
            || has_unsent_files && node.doubts_keys();
        (self.may_restart() && self.has_uploads() && !is_held).then(|| Setup {
            restart: Some(Restart {
                delay,
                has_unsent_files,
            }),
            awaits_login: false,
            ..Setup::clone(&self.setup)
        })
    }
}
