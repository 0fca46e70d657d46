//! Starts, suspends and resumes a client, and shuts it down when its last hold is released.
//!
//! A page in the back/forward cache must hold no lock or connection, so another tab may use its replica ID meanwhile. A suspended
//! client therefore stores its changes and gives up the ID. On resuming it leases an ID and rereads the stored copies before it
//! writes under that ID. Edits in between use a private ID.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::DocumentName;

use super::io::{Content as _, HostEvent, Shell};
use super::retained::RECENT_IDS;
use super::{Driver, Lease};
use crate::client::Core;

#[derive(Default)]
pub(super) struct Lifetime {
    /// The number of holds on the client, such as documents that are open or being opened.
    holders: Cell<usize>,
    /// Whether background uploads or downloads have one of the holds.
    works_in_background: Cell<bool>,
    has_started: Cell<bool>,
    is_suspended: Cell<bool>,
    /// How often the client has been suspended.
    pub(super) suspensions: Cell<u32>,
    has_ended: Cell<bool>,
    /// The number of running calls of [`Driver::upload_volatile`].
    pub(super) volatile_uploads: Cell<usize>,
    /// See [`Driver::note_unsent_files`].
    pub(super) has_unsent_files: Cell<bool>,
    /// The documents that were closed without being stored. Their replica IDs go back to the relay when the client ends.
    closed_in_memory: RefCell<BTreeSet<DocumentName>>,
}

impl Lifetime {
    pub(super) fn add_closed_in_memory(&self, name: DocumentName) {
        let mut names = self.closed_in_memory.borrow_mut();
        if names.len() >= 2 * RECENT_IDS {
            names.pop_first();
        }
        names.insert(name);
    }

    pub(super) fn pop_closed_in_memory(&self) -> Option<DocumentName> {
        self.closed_in_memory.borrow_mut().pop_first()
    }
}

impl<S: Shell> Driver<S> {
    /// Dials the relays, opens the storage and leases a replica ID. After a failure, the client has shut down.
    pub async fn start(&self) -> Result<(), S::Error> {
        let shell = self.shell();
        self.inherit_switch();
        let restart = self.setup.borrow().restart;
        match restart {
            Some(restart) => self.lifetime.has_unsent_files.set(restart.has_unsent_files),
            // Dial first, so that the relay's handshake runs while the storage is being opened.
            None => self.dial_relays(),
        }
        let is_stored = !self.setup.borrow().memory;
        if is_stored {
            match self.connect_storage(Duration::ZERO).await {
                Ok(()) => self.store_user(),
                // A wrong path or a damaged folder must not look like an empty document.
                Err(error) if self.options.needs_storage_to_start || S::is_permanent(&error) => {
                    self.end();
                    return Err(error);
                }
                Err(error) => drop(self.storage.open_failure.replace(Some(error))),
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
        self.lifetime.has_started.set(true);
        self.activity.wake();
        Ok(())
    }

    /// Waits until the client has opened its storage, or has failed to.
    pub(super) async fn started(&self) {
        while !self.lifetime.has_started.get() && !self.has_ended() {
            self.next_event().await;
        }
    }

    /// Keeps the client running until [`Self::release`].
    pub fn retain(&self) -> Rc<S> {
        let holders = &self.lifetime.holders;
        holders.set(holders.get() + 1);
        self.shell()
    }

    /// Drops one hold on the client. The last one shuts it down.
    pub fn release(&self) {
        let holders = &self.lifetime.holders;
        holders.set(holders.get() - 1);
        if holders.get() == 0 {
            self.end();
        }
    }

    /// Returns whether the client has shut down.
    pub fn has_ended(&self) -> bool {
        self.lifetime.has_ended.get()
    }

    /// Returns whether the client is suspended or has shut down.
    pub fn is_suspended(&self) -> bool {
        self.lifetime.is_suspended.get()
    }

    /// Keeps the connection open for background work, even without open documents. A client that follows its documents runs
    /// until its shell ends it.
    pub(super) fn hold_for_background_work(&self) {
        let is_needed = self.options.has_outbox()
            && !self.has_ended()
            && self.may_reach_relay()
            && self.core().has_background_work();
        if self.lifetime.works_in_background.replace(is_needed) == is_needed {
            return;
        }
        if is_needed {
            self.retain();
        } else {
            let client = self.shell();
            self.spawn(async move { client.release() });
        }
    }

    fn end(&self) {
        let next = self.next_setup().map(Box::new);
        self.end_burst();
        self.review_burst(&self.shell());
        self.shell().commit();
        if self.options.has_outbox() {
            // A read of the outbox must find the last writes, which would otherwise wait for a running transaction.
            self.commit_unless_failing();
        }
        self.lifetime.has_ended.set(true);
        self.return_ids();
        self.disconnect_relays();
        self.shell().on(HostEvent::End(next));
        self.process.end_scope(&self.setup.borrow());
        self.lifetime.is_suspended.set(true);
        self.schedule_timer();
        self.settle_suspension();
    }

    /// Starts to store everything, stops writing under the leased ID, and disconnects from the relays.
    pub fn suspend(&self) {
        let (shell, lifetime) = (self.shell(), &self.lifetime);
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
        lifetime.is_suspended.set(true);
        lifetime.suspensions.set(lifetime.suspensions.get() + 1);
        shell.on(HostEvent::UnstorableChange);
        if let Some(lease) = self.storage.lease.take() {
            self.storage.expired_lease.replace(Some(lease));
        }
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
        self.lifetime.is_suspended.set(false);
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
