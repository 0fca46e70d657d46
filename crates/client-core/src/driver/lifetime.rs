//! Starts, suspends and resumes a client, and shuts it down when its last hold is released.
//!
//! A page in the back/forward cache must hold no lock or connection, so another tab may use its replica ID meanwhile. A suspended
//! client therefore stores its changes and gives up the ID. On resuming it leases an ID and rereads the stored copies before it
//! writes under that ID. Edits in between use a private ID.

use std::rc::Rc;
use std::time::Duration;

use super::io::{Content as _, HostEvent, Shell};

use super::{Driver, Lease, State};
use crate::client::Core;

impl<S: Shell> Driver<S> {
    /// Dials the relays, opens the storage and leases a replica ID. After a failure, the client has shut down.
    pub async fn start(&self) -> Result<(), S::Error> {
        let shell = self.shell();
        self.inherit_switch();
        let restart = self.setup().restart;
        match restart {
            Some(restart) => self.core_mut().lifetime.has_unsent_files = restart.has_unsent_files,
            // Dial first, so that the relay's handshake runs while the storage is being opened.
            None => self.dial_relays(),
        }
        let is_stored = !self.setup().memory;
        if is_stored {
            match self.connect_storage(Duration::ZERO).await {
                Ok(()) => self.store_user(),
                // A wrong path or a damaged folder must not look like an empty document.
                Err(error) if self.options.needs_storage_to_start || S::is_permanent(&error) => {
                    self.end();
                    return Err(error);
                }
                Err(error) => self.core_mut().storage.open_failure = Some(error),
            }
        }
        let lease = if restart.is_some() {
            // The app's next client should find its replica ID free.
            Lease::for_session(self.random_id())
        } else if shell.is_connected() {
            shell.lease(None).await
        } else {
            self.update(Core::borrow_replica_ids);
            Lease::for_session(self.random_id())
        };
        self.set_lease(Some(lease));
        self.core_mut().lifetime.has_started = true;
        self.activity.wake();
        Ok(())
    }

    /// Waits until the client has opened its storage, or has failed to.
    pub(super) async fn started(&self) {
        while !self.core().lifetime.has_started && !self.has_ended() {
            self.next_event().await;
        }
    }

    /// Keeps the client running until [`Self::release`].
    pub fn retain(&self) -> Rc<S> {
        self.core_mut().lifetime.holders += 1;
        self.shell()
    }

    /// Drops one hold on the client. The last one shuts it down.
    pub fn release(&self) {
        if self.core_mut().lifetime.release() {
            self.end();
        }
    }

    /// Returns whether the client has shut down.
    pub fn has_ended(&self) -> bool {
        self.core().lifetime.has_ended
    }

    /// Returns whether the client is suspended or has shut down.
    pub fn is_suspended(&self) -> bool {
        self.core().lifetime.is_suspended
    }

    /// Returns how often the client has been suspended.
    pub(super) fn suspensions(&self) -> u32 {
        self.core().lifetime.suspensions
    }

    /// Keeps the connection open for background work, even without open documents.
    pub(super) fn hold_for_background_work(&self) {
        let change = self.core_mut().review_background_hold();
        if change == Some(true) {
            self.retain();
        } else if change == Some(false) {
            let client = self.shell();
            self.spawn(async move { client.release() });
        }
    }

    /// Reports that attachments stay unsent because no relay can be reached. That holds until the next upload round.
    pub fn note_unsent_files(&self) {
        self.core_mut().lifetime.has_unsent_files = true;
    }

    /// Starts an upload round if anything is unsent. For a setup with a [`Restart`](super::Restart), call it after [`Self::start`], and then
    /// release the client.
    pub async fn upload_outbox(&self) {
        self.observe_outbox(true).await;
        if self.core().has_uploads() {
            self.dial_relays();
            self.update(Core::upload);
        }
    }

    /// Looks for the unsent changes of earlier sessions, because only a connected client runs upload rounds.
    pub(super) fn on_first_attempt_failed(&self) {
        if !self.is_suspended() && self.core().may_restart() && !self.core().has_uploads() {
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

    fn end(&self) {
        let may_log_in = self.connectivity().0 != State::Refused || self.shell().has_token_source();
        let next = self
            .core()
            .next_setup()
            .filter(|_| may_log_in)
            .map(Box::new);
        self.end_burst();
        self.review_burst(&self.shell());
        self.shell().commit();
        if self.options.has_outbox() {
            // A read of the outbox must find the last writes, which would otherwise wait for a running transaction.
            self.commit_unless_failing();
        }
        self.core_mut().lifetime.has_ended = true;
        self.return_ids();
        self.disconnect_relays();
        self.shell().on(HostEvent::End(next));
        self.process.end_scope(&self.setup());
        self.core_mut().lifetime.is_suspended = true;
        self.schedule_timer();
        self.settle_suspension();
    }

    /// Starts to store everything, stops writing under the leased ID, and disconnects from the relays.
    pub fn suspend(&self) {
        let shell = self.shell();
        self.open_drafts();
        for document in self.documents() {
            document.commit();
            document.store_journal();
        }
        self.end_burst();
        self.review_burst(&shell);
        self.store_acks();
        // The next client to lease this replica ID must read the changes that were made under it.
        shell.commit_now();
        self.core_mut().lifetime.is_suspended = true;
        self.core_mut().lifetime.suspensions += 1;
        shell.on(HostEvent::UnstorableChange);
        self.expire_lease();
        self.return_ids();
        self.disconnect_relays();
        self.settle_suspension();
    }

    /// Releases the replica ID once all of its changes are stored.
    pub(super) fn settle_suspension(&self) {
        let shell = self.shell();
        if self.is_suspended() && shell.is_idle() {
            self.set_lease(None);
            if self.has_ended() {
                shell.close_storage();
            }
        }
    }

    /// Undoes [`Self::suspend`]. The shell must keep other clients from the previous ID if changes under it are still unstored.
    pub fn resume(&self) {
        let client = self.shell();
        self.core_mut().lifetime.is_suspended = false;
        // Space may have been freed, and the next scheduled retry of a failed write may be far off.
        client.commit_now();
        client.rejoin_tabs();
        // The notices of other tabs have not reached this one.
        self.rescan_workspaces();
        self.set_lease(None);
        self.spawn(async move {
            let first = client.documents().into_iter().next();
            let wanted = first.map(|it| it.salted(it.ids.borrow().current()));
            client.renew_lease(wanted).await;
        });
    }
}
