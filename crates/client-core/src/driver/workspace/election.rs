//! Elects the tab that downloads a workspace. Downloads are idempotent, so a second leader only wastes work.

use std::rc::Rc;
use std::time::Duration;

use driftwood_sync::{ErrorCode, Keep, Time};

use super::{SyncState, Workspace};
use crate::driver::State;
use crate::driver::io::{Candidacy, Index as _, Shell};

/// How long a tab waits for a leader that stores nothing, such as a frozen tab.
const TAKEOVER_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Default, PartialEq, Eq)]
enum Stand {
    #[default]
    Out,
    /// It downloads without the lock.
    Alone,
    /// It competes with the tabs whose token has this identity.
    Among(String),
}

#[derive(Default)]
pub(super) struct Election {
    /// Which documents the workspace stores. `None` before the election starts, and once the workspace is closing.
    keep: Option<Keep>,
    stand: Stand,
    /// Whether a document could not be decrypted since the workspace was last synced.
    has_lacked_key: bool,
    /// When the lock is stolen, and the number of downloads that were pending at the last look.
    takeover: Option<(Time, usize)>,
}

impl<S: Shell> Workspace<S> {
    pub(super) fn run_election(self: &Rc<Self>, keep: Keep) {
        self.state_mut().election.keep = Some(keep);
        let workspace = self.clone();
        self.client.spawn(async move {
            while !workspace.has_ended() && workspace.state().election.keep.is_some() {
                let woken = workspace.progress.next();
                workspace.elect();
                workspace.watch_leader();
                woken.await;
            }
        });
    }

    /// Returns whether this tab downloads on behalf of all tabs.
    pub fn is_leader(&self) -> bool {
        self.state().leads.is_some()
    }

    /// Reports whether this tab holds the lock.
    pub fn on_lock(&self, is_held: bool) {
        if matches!(self.state().election.stand, Stand::Among(_)) {
            self.lead(is_held);
        }
    }

    /// Returns which documents the workspace stores.
    pub(super) fn keep(&self) -> Keep {
        (self.state().election.keep.or(self.state().leads)).unwrap_or(Keep::Opened)
    }

    pub(super) fn is_running(&self) -> bool {
        self.state().election.keep.is_some()
    }

    /// Returns the number of documents that this tab or the leader has yet to download.
    pub fn pending_downloads(&self) -> usize {
        let status = self.listing_status();
        if self.client.connectivity().0 != State::Online || status.error.is_some() {
            return 0;
        }
        status.pending + usize::from(!self.is_leader()) * self.lacking_copies()
    }

    /// Leaves the election permanently.
    pub(super) fn resign(&self) {
        if self.state_mut().election.keep.take().is_some() {
            self.take_stand(&Stand::Out);
        }
    }

    fn lead(&self, leads: bool) {
        let keep = self.state().election.keep.filter(|_| leads);
        if self.state().leads != keep {
            self.set_leading(keep);
            self.wake();
        }
    }

    /// Only a connected tab competes, so that one which is offline, refused or suspended holds up no other.
    fn elect(&self) {
        let client = &self.client;
        let refusal = self.listing_status().error.map(|it| it.code);
        let lacks_key = refusal
            .is_some_and(|it| it == ErrorCode::KEY_MISSING || it == ErrorCode::DECRYPTION_FAILED);
        if client.connectivity().0 != State::Online || refusal.is_some() && !lacks_key {
            return self.take_stand(&Stand::Out);
        }
        if lacks_key || self.state().election.has_lacked_key {
            self.state_mut().election.has_lacked_key =
                !matches!(self.sync_state(), SyncState::Synced);
        }
        // A tab that lacks a key frees the lock. Another tab may have the key, and must otherwise find the refusal itself.
        if self.state().election.has_lacked_key || !self.is_stored() {
            return self.take_stand(&Stand::Alone);
        }
        let identity = client.setup().identity().to_owned();
        self.take_stand(&Stand::Among(identity));
    }

    fn take_stand(&self, stand: &Stand) {
        if self.state().election.stand == *stand {
            return;
        }
        self.state_mut().election.stand = stand.clone();
        let leads = match stand {
            Stand::Among(_) => !self.index.compete(Candidacy::Queue),
            Stand::Out | Stand::Alone => {
                self.index.compete(Candidacy::Withdraw);
                *stand == Stand::Alone
            }
        };
        self.lead(leads);
    }

    fn watch_leader(&self) {
        let pending = if self.is_leader() {
            0
        } else {
            self.pending_downloads()
        };
        let before = self.state_mut().election.takeover.take();
        let due = match before {
            _ if pending == 0 => return,
            Some((due, before)) if pending >= before => due,
            _ => self.client.now() + TAKEOVER_TIME,
        };
        if self.is_due(due) {
            self.index.compete(Candidacy::Steal);
        } else {
            self.state_mut().election.takeover = Some((due, pending));
        }
    }
}
