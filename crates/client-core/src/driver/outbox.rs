//! Stores a document's acknowledgements, its origin and its outbox entry.
//!
//! An outbox entry marks a copy with changes that no relay has acknowledged, and is written in the same transaction as the change.
//! Entries have random keys and are never updated. A client deletes only entries whose changes it holds, so it cannot clear the
//! entry of another tab's unsent edit.

use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{ErrorCode, Level};

use super::io::{Content as _, Event, Shell, Write};
use super::{Document, Driver};
use crate::account::Destination;
use crate::client::Timer;
use crate::origin::{EDITED, EMPTY, has_local_changes};
use crate::progress::{Access, Acks, Fault};

impl<S: Shell> Driver<S> {
    /// Stores what relays have acknowledged of the open documents.
    pub fn store_acks(&self) {
        for document in self.documents() {
            document.store_acks();
        }
        self.shell().commit();
    }
}

impl<S: Shell> Document<S> {
    /// Queues a delta or a snapshot. A copy's first record is written together with its metadata.
    pub(super) fn store_record(&self, record: Write<'_>) {
        self.content().store(record);
        if !self.state().copy.has_metadata {
            self.store_metadata();
        } else if !self.client.options.settings.has_relay {
            self.mark_origin();
        } else if self.state().copy.origin.is_none() {
            self.store_origin();
        }
    }

    /// Shows a later client with a relay that the copy has changes without an outbox entry; see [`StoredCopy::is_received`].
    ///
    /// [`StoredCopy::is_received`]: super::io::StoredCopy::is_received
    fn mark_origin(&self) {
        let origin = self.state().copy.origin.clone();
        if !has_local_changes(origin.as_ref(), &self.progress().acks) {
            self.set_origin(Destination {
                grants: EDITED.to_owned(),
                ..origin.unwrap_or_default()
            });
        }
    }

    /// Records that the app's document has synced, if it has no content whose acknowledgements would show that.
    pub(super) fn mark_if_empty(&self) {
        let content = self.content();
        let is_due = self.client.options.has_outbox()
            && self.is_stored()
            && !(self.is_background() || self.state().copy.has_metadata)
            && content.version().is_empty();
        if is_due && !std::mem::replace(&mut self.state_mut().has_synced_empty, true) {
            content.store(Write::Origin(&Destination {
                grants: EMPTY.to_owned(),
                ..self.client.setup().origin()
            }));
        }
    }

    /// Queues the whole document, because the storage may have lost its records.
    pub fn store_snapshot(&self) {
        let content = self.content();
        content.commit();
        self.state_mut().copy.has_metadata = false;
        self.state_mut().copy.origin = None;
        if !content.version().is_empty() {
            self.store_record(Write::Snapshot);
        }
    }

    /// Queues the acknowledgements and the salt.
    pub fn store_metadata(&self) {
        let write = {
            let copy = &mut self.state_mut().copy;
            copy.acks_due = false;
            Write::Metadata {
                is_first: !std::mem::replace(&mut copy.has_metadata, true),
                is_withdrawal: std::mem::take(&mut copy.has_withdrawal),
            }
        };
        self.content().store(write);
        self.store_origin();
    }

    /// Queues the new acknowledgements, and the deletion of the outbox entries if they cover all changes.
    pub(super) fn store_acks(&self) {
        if !self.is_stored() {
            return;
        }
        if self.state().copy.acks_due {
            self.store_metadata();
        }
        if self.has_any_entry() && !self.has_unsent() && !self.content().has_unmerged_changes() {
            self.delete_outbox_entries();
        }
    }

    pub(super) fn on_acks_changed(&self) {
        let (client, delay) = (&self.client, self.client.options.acks_delay);
        if self.is_persistent() && !std::mem::replace(&mut self.state_mut().copy.acks_due, true) {
            if delay.is_zero() {
                self.store_acks();
            } else if client.core().timers.get(Timer::Acks).is_none() {
                client.set_deadline(Timer::Acks, client.now() + delay);
            }
        }
        self.forget_safe_commits();
        self.end_blocked();
        self.content().emit(Event::Status);
        client.wake_workspaces();
    }

    /// Marks the document as unsent. Its remaining acknowledgements are stored with the next batch, when the relay has usually
    /// renewed them.
    pub(super) fn on_acks_withdrawn(&self) {
        // Another tab may have deleted this tab's entry when it got the acknowledgement.
        if self.has_unsent() {
            self.store_outbox_entry();
        }
        self.state_mut().copy.has_withdrawal = true;
        self.on_acks_changed();
    }

    pub(super) fn has_outbox_entry(&self) -> bool {
        !self.state().copy.outbox.is_empty()
    }

    /// Returns whether the stored outbox may not show the unsent changes, although they are stored. A copy from a release without
    /// an outbox gets its entry only when it is opened, and that write can fail.
    pub(super) fn may_lack_outbox_entry(&self) -> bool {
        self.client.write_failure().is_some() && self.has_outbox_entry() && self.has_unsent()
    }

    pub(super) fn has_any_entry(&self) -> bool {
        self.has_outbox_entry() || !self.state().copy.foreign_entries.is_empty()
    }

    /// Returns whether the app's document has acknowledgements only from the storage or a tab, and the relay denies the access
    /// that could check them.
    pub(super) fn has_unverifiable_acks(&self) -> bool {
        let progress = self.progress();
        self.client.options.has_outbox()
            && !self.is_background()
            && !self.state().has_synced
            && progress.access == Access::None
            && !progress.acks.relay.is_empty()
    }

    /// Withdraws unverifiable acknowledgements if a stored copy with outbox entries shows that another tab has withdrawn them.
    pub(super) fn follow_withdrawal(&self, stored: &Acks, version: &VersionVector) {
        let own = self.progress().acks.relay.clone();
        // This tab may have stored its acknowledgements again since. The entries then have no other explanation.
        let is_withdrawn =
            !stored.relay.includes(&own) || own.includes(version) && !self.has_outbox_entry();
        if is_withdrawn && self.has_unverifiable_acks() {
            self.client.core_mut().withdraw_acks(&self.name);
        }
    }

    pub(super) fn delete_outbox_entries(&self) {
        let mut keys = std::mem::take(&mut self.state_mut().copy.outbox);
        keys.append(&mut self.state_mut().copy.foreign_entries);
        self.delete_entries(keys);
    }

    fn delete_entries(&self, keys: Vec<Rc<str>>) {
        for key in keys {
            self.content().store(Write::Outbox(&key, None));
        }
    }

    /// Queues an outbox entry. Call it before the storage commits the changes that it stands for.
    pub(super) fn store_outbox_entry(&self) {
        let content = self.content();
        if (self.state().copy.outbox.last()).is_some_and(|it| content.is_entry_queued(it)) {
            return;
        }
        if let Some(key) = self.queue_outbox_entry() {
            // Another tab may have read the older entries, and deletes them after uploading only the older changes.
            let older = std::mem::replace(&mut self.state_mut().copy.outbox, vec![key]);
            self.delete_entries(older);
        }
    }

    /// Queues an outbox entry for which no document is responsible yet, and returns its key.
    pub(super) fn queue_outbox_entry(&self) -> Option<Rc<str>> {
        let client = &self.client;
        (client.options.has_outbox() && self.is_stored()).then(|| {
            let key = client.random().to_string().into();
            let destination = client.setup().destination();
            self.content()
                .store(Write::Outbox(&key, Some(&destination)));
            key
        })
    }

    /// Records that everything in the document needs uploading, unless a relay has acknowledged it.
    pub(super) fn mark_all_unsent(&self) {
        let content = self.content();
        let is_unsent = (self.client.core_mut()).mark_unsent(&self.name, &content.version());
        if is_unsent {
            self.store_outbox_entry();
        }
    }

    /// Takes responsibility for the outbox entries that were read with a stored copy, so that this client deletes them after the upload.
    /// Any relay's acknowledgement ends an entry, whichever address that names.
    pub(super) fn inherit_outbox(&self, entries: Vec<(Rc<str>, Destination)>) {
        for (key, destination) in entries {
            let copy = &mut self.state_mut().copy;
            let keys = if self.client.setup().uploads(&destination) {
                &mut copy.outbox
            } else {
                &mut copy.foreign_entries
            };
            if self.client.options.settings.has_relay && !keys.contains(&key) {
                keys.insert(0, key);
            }
        }
    }

    /// Records that a stored copy at `version` needs uploading, unless a relay has acknowledged it.
    pub(super) fn mark_stored_unsent(&self, version: &VersionVector) {
        let is_unsent = self.client.core_mut().mark_unsent(&self.name, version);
        if is_unsent && !self.has_outbox_entry() {
            // The changes were stored in a batch, without a relay, or by a release that had no outbox.
            self.store_outbox_entry();
        }
    }

    /// Queues the relays that the copy belongs to, if they have changed. A purged copy belongs to none, so that it is not uploaded
    /// to a relay that has lost its purge record.
    pub(super) fn store_origin(&self) {
        let (client, name) = (&self.client, &self.name);
        let has_origin = client.options.has_outbox() && client.options.settings.has_relay;
        if !(has_origin && self.is_stored() && self.state().copy.has_metadata) {
            return;
        }
        if let Some(relays) = client.core().provenance.home_of(name) {
            // The outbox entries of further edits name this client's relays, and must not make those the copy's home.
            if self.state().copy.origin.is_none() {
                self.set_origin(Destination {
                    relays,
                    ..client.setup().origin()
                });
            }
            return;
        }
        let node = client.node();
        let origin = match self.progress().fault {
            Some(Fault::Protocol(error)) if error.code == ErrorCode::Purged => {
                Destination::default()
            }
            _ if node.is_synced(name) || !node.saved(name, Level::Relay).is_empty() => {
                client.setup().origin()
            }
            _ if self.progress().abandoned.is_some() => client.setup().origin(),
            // Everything in the copy has come from a relay. Without an origin, a later client would take it for local changes.
            _ if self.state().copy.origin.is_none() && !self.has_unsent() => {
                client.setup().origin()
            }
            _ => return,
        };
        self.set_origin(origin);
    }

    pub(super) fn set_origin(&self, origin: Destination) {
        if self.state().copy.origin.as_ref() != Some(&origin) {
            self.content().store(Write::Origin(&origin));
            self.state_mut().copy.origin = Some(origin);
        }
    }
}
