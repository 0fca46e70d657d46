//! Lets the outbox and the offline switch outlast a client.
//!
//! A client without open documents ends while no relay can be reached, so that it holds no storage and no process. If it leaves
//! unsent changes, the shell starts another after a delay, which only uploads them.

use std::time::Duration;

use super::io::Shell;
use super::{Driver, Setup, State};
use crate::client::Core;

const DELAY_MIN: Duration = Duration::from_secs(2);
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The start of a client that only uploads the outbox; see [`Driver::upload_outbox`].
#[derive(Clone, Copy, Debug)]
pub struct Restart {
    /// The time from the end of the previous client.
    pub delay: Duration,
    pub(super) has_unsent_files: bool,
}

impl<S: Shell> Driver<S> {
    /// Reports that attachments stay unsent because no relay can be reached. That holds until the next upload round.
    pub fn note_unsent_files(&self) {
        self.lifetime.has_unsent_files.set(true);
    }

    /// Starts an upload round if anything is unsent. For a setup with a [`Restart`], call it after [`Self::start`], and then release the client.
    pub async fn upload_outbox(&self) {
        self.observe_outbox(true).await;
        if self.has_uploads() {
            self.dial_relays();
            self.update(Core::upload);
        }
    }

    fn has_uploads(&self) -> bool {
        self.lifetime.has_unsent_files.get() || self.core().has_due_uploads()
    }

    /// Looks for the unsent changes of earlier sessions, because only a connected client runs upload rounds.
    pub(super) fn on_first_attempt_failed(&self) {
        let is_due = self.options.has_outbox() && !(self.is_suspended() || self.is_switched_off());
        if is_due && self.setup.borrow().may_restart() && !self.has_uploads() {
            let client = self.shell();
            self.spawn(async move {
                client.started().await;
                if !client.has_ended() {
                    client.retain().observe_outbox(true).await;
                    client.release();
                }
            });
        }
    }

    /// Returns the setup of the client that must follow this one.
    pub(super) fn next_setup(&self) -> Option<Setup> {
        let may_log_in = self.connectivity().0 != State::Refused || self.shell().has_token_source();
        let setup = self.setup.borrow();
        let restart = Restart {
            delay: (setup.restart).map_or(DELAY_MIN, |it| DELAY_MAX.min(it.delay * 2)),
            has_unsent_files: self.lifetime.has_unsent_files.get(),
        };
        let is_due = self.options.has_outbox() && setup.may_restart() && self.has_uploads();
        // The next client would get the keys, but not what this one has learned about them.
        let is_held =
            self.core().has_held_uploads() || restart.has_unsent_files && self.node().doubts_keys();
        let may_upload = may_log_in && !self.is_switched_off() && !is_held;
        (is_due && may_upload).then(|| Setup {
            restart: Some(restart),
            awaits_login: false,
            ..setup.clone()
        })
    }
}

impl Setup {
    fn may_restart(&self) -> bool {
        !(self.relays.is_empty() || self.isolated || self.scope.is_some())
    }

    /// Returns whether two clients have one outbox and one offline switch. They may differ in their grants.
    pub fn is_same_account(&self, other: &Self) -> bool {
        (&self.database, self.memory, &self.scope) == (&other.database, other.memory, &other.scope)
            && self.relays == other.relays
            && self.owner() == other.owner()
    }
}
