//! Opens the storage, and retries in the background if it is slow or fails.
//!
//! Until it answers, documents work in memory under replica IDs of their own. Then the stored copy and the copy in memory
//! are merged.

use std::time::Duration;

use super::io::{Content as _, Event, Shell, Stage, Write};
use super::{Document, Driver};
use crate::client::Core;
use crate::progress::LocalCopy;

/// The extra time that a background attempt waits for the storage. It blocks nothing, so it can wait longer than `open` does.
const EXTRA_PATIENCE: Duration = Duration::from_secs(11);

impl<S: Shell> Driver<S> {
    /// Returns why the storage could not be opened.
    pub fn open_failure(&self) -> Option<S::Error> {
        self.core().storage.open_failure.clone()
    }

    pub(super) async fn connect_storage(&self, extra: Duration) -> Result<(), S::Error> {
        if let Err(error) = self.shell().open_storage(extra).await {
            if S::is_permanent(&error) {
                self.on_outdated(&error);
            }
            return Err(error);
        }
        if self.core_mut().storage.open_failure.take().is_some() {
            self.update(Core::storage_readable);
        }
        Ok(())
    }

    /// Schedules another attempt to reach storage, unless one is pending.
    pub(super) fn schedule_recovery(&self) {
        let shell = self.shell();
        if shell.may_connect() && self.core_mut().plan_recovery(shell.now()) {
            self.schedule_timer();
        }
    }

    /// Keeps the workspaces from counting as synced until the outbox has been read again.
    pub(super) fn on_read_failure(&self) {
        self.core_mut().storage.hides_unsent = true;
        self.schedule_recovery();
    }

    /// Tries to reach storage, and to store the documents that have worked in memory so far.
    pub(super) fn recover(&self) {
        let client = self.shell();
        self.spawn(async move {
            let delay = client.core().storage.recovery_delay;
            let mut result = client.connect_storage(EXTRA_PATIENCE + delay).await;
            for document in client.documents() {
                if result.is_ok() {
                    result = document.attach_storage().await;
                }
            }
            client.core_mut().storage.is_recovering = false;
            match result {
                Err(_) if client.outdated().is_some() => {}
                Err(error) if S::is_permanent(&error) => client.emit_all(&Event::Error(error)),
                Ok(()) if !client.documents().iter().any(|it| it.awaits_storage()) => {
                    client.store_user();
                    client.forget_memory(false);
                    client.rescan_workspaces();
                    client.update(Core::upload);
                }
                _ => client.schedule_recovery(),
            }
        });
    }
}

impl<S: Shell> Document<S> {
    /// Returns whether the document should be stored, and is not yet.
    pub(super) fn awaits_storage(&self) -> bool {
        !self.is_persistent() && !self.client.setup().memory && self.client.may_connect()
    }

    /// Returns whether the storage is open, and the document's copy could not be read.
    pub(super) fn is_unread(&self) -> bool {
        !self.is_persistent() && self.client.is_connected()
    }

    /// Merges the stored copy into a document that has worked in memory so far, and stores the result.
    pub async fn attach_storage(&self) -> Result<(), S::Error> {
        let (client, content) = (&self.client, self.content());
        let is_due = || self.is_open() && self.awaits_storage();
        if !is_due() {
            return Ok(());
        }
        let user = client.setup().owner();
        client.connect_storage(Duration::ZERO).await?;
        let (mut copy, failure) = client.read_own_copy(&self.name).await?;
        failure.map_or(Ok(()), Err)?;
        client.read_journal(&self.name, &mut copy).await?;
        if !is_due() || user != client.setup().owner() {
            return Ok(());
        }
        client.check_copy(&self.name, &copy, false)?;
        let replica = self.ids.borrow().current();
        let decoded = client.decode(replica, std::mem::take(&mut copy.records))?;
        content.merge_decoded(decoded.content)?;
        let acks = copy.acks();
        let salt = copy.metadata.map_or_else(|| client.random(), |it| it.1);
        let local = LocalCopy {
            version: decoded.version,
            acks,
            is_volatile: false,
        };
        client.core_mut().storage_readable();
        self.open_in_core(&local);
        self.ids.borrow_mut().set_salt(salt);
        self.state_mut().persistent = true;
        content.store(Write::Owner);
        self.store_snapshot();
        self.inherit_outbox(copy.outbox);
        self.mark_stored_unsent(&local.version);
        self.mark_all_unsent();
        // A relay may have acknowledged everything while the document was in memory.
        self.store_acks();
        content.store_journal();
        content.on(Stage::Syncing);
        client.flushed(&self.name, &local.version);
        content.emit(Event::StorageRecovered(true));
        content.on(Stage::Opened);
        Ok(())
    }
}
