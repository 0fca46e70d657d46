//! What the driver asks of an open document.

use std::cell::Ref;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::MergeRefusal;
use driftwood_client_core::attachments::Written;
use driftwood_client_core::code;
use driftwood_client_core::driver::io::{Content, Event as DriverEvent, MakeChange, Stage, Write};
use driftwood_client_core::storage::loading::{Backups, Loaded, Records, corrupt};
use driftwood_client_core::storage::record;
use driftwood_crdt::{Doc, Dot, Journal, ReplicaId, VersionVector};

use crate::platform::error::Failure;
use crate::runtime::client::{Client, encryption, stashing};
use crate::runtime::document::sink::Event;
use crate::runtime::document::{Decoded, Document};
use crate::runtime::workspace::copies;

/// A larger document is closed and loaded again for its upload, because hundreds of continued uploads can be in memory.
const CONTINUED_UPLOAD_BYTES_MAX: usize = 32 << 10;

impl Content<Client> for Document {
    #[inline]
    fn version(&self) -> Ref<'_, VersionVector> {
        Ref::map(self.doc.borrow(), Doc::version)
    }

    fn commit(&self) {
        self.commit_edits();
    }

    fn set_replica(&self, replica: ReplicaId) {
        if replica != self.replica() {
            let rest = self.doc.borrow_mut().set_replica(replica);
            debug_assert!(rest.is_empty(), "everything was committed");
        }
    }

    fn merge_remote(&self, delta: &Arc<[u8]>) -> Result<(), MergeRefusal> {
        if !self.merge_keystroke(delta) {
            self.merge_bytes(delta)?;
        }
        if self.is_persistent() && self.written.borrow().is_some() {
            let mut merged = Written::default();
            merged.note(delta);
            self.has_merged_hashes
                .set(self.has_merged_hashes.get() || !merged.is_empty());
        }
        Ok(())
    }

    fn with_doc<T>(&self, ask: impl FnOnce(&mut Doc) -> T) -> Option<T> {
        Some(ask(&mut self.doc.borrow_mut()))
    }

    fn merge_decoded(&self, decoded: Box<Decoded>) -> Result<(), Failure> {
        let damaged = decoded.loaded.damaged.clone();
        self.commit_edits();
        let adds_versions =
            decoded.journal.is_some() || !self.version().includes(decoded.loaded.doc.version());
        let own = adds_versions.then(|| self.journal.borrow().clone());
        if !self.merge_loaded(decoded.loaded) {
            let message = "the stored copy cannot be merged with the copy in memory";
            return Err(Failure::new(code::STORE_CORRUPT, message));
        }
        if !self.is_persistent() {
            self.stored.borrow_mut().damaged = damaged;
        }
        match own.flatten() {
            None => Ok(()),
            own => self.start_journal(decoded.journal.as_deref(), own, &decoded.records),
        }
    }

    fn merge_retained(&self, state: &[u8]) -> Result<(), Failure> {
        encryption::check(&self.client, &self.name, None)?;
        Ok(self.import(state)?)
    }

    fn change(&self, make: MakeChange<'_, Failure>) -> Result<bool, Failure> {
        let Some(delta) = make(&self.doc.borrow())? else {
            return Ok(false);
        };
        // Merging the delta yields the change events.
        self.prepare_for_expiry(delta.to());
        let changes = self.doc.borrow_mut().merge(&delta)?;
        if delta.erases() {
            self.forget_erased();
        }
        self.emit_changes(&changes);
        self.submit(&delta);
        Ok(true)
    }

    fn export(&self, since: &VersionVector, anchors: &[Dot]) -> (VersionVector, Vec<Arc<[u8]>>) {
        let doc = self.doc.borrow();
        let missing = doc.delta_with_anchors(since, anchors);
        let deltas = Vec::from_iter((!missing.is_empty()).then(|| missing.encode().into()));
        (doc.version().clone(), deltas)
    }

    fn encode_whole(&self) -> Vec<u8> {
        self.doc.borrow().encode_whole()
    }

    fn replace(&self, state: Option<&[u8]>) -> bool {
        self.undo.borrow_mut().clear();
        if !self.is_persistent() {
            // Closing does not overwrite the workspace's copy if the document ends up empty.
            self.client.memory_copies.borrow_mut().remove(&self.name);
        }
        let mut empty = Doc::new(self.replica());
        empty.keep_tombstones(self.format == record::Format::Encrypted);
        let old = self.doc.replace(empty);
        (self.observation.borrow_mut()).note_replacement(&self.handles.borrow(), &old);
        drop(old);
        self.stored.take();
        self.reported.take();
        let had_journal = self.journal.take().is_some();
        let is_merged = state.is_some_and(|it| self.merge_bytes(it).is_ok());
        if had_journal {
            self.journal.replace(Some(Journal::new(&self.doc.borrow())));
        }
        is_merged
    }

    fn restart(&self, mut decoded: Box<Decoded>) -> Result<(), Failure> {
        let had_journal = self.journal.take().is_some();
        let (journal, records) = (decoded.journal.take(), std::mem::take(&mut decoded.records));
        self.replace(None);
        self.collector.backups.take();
        self.merge_decoded(decoded)?;
        if had_journal {
            self.start_journal(journal.as_deref(), None, &records)?;
        }
        Ok(())
    }

    fn copy_for_upload(&self) -> Option<Box<Decoded>> {
        let mut stored = self.stored.borrow().clone();
        if stored.bytes() > CONTINUED_UPLOAD_BYTES_MAX || self.compacting.get() {
            return None;
        }
        let loaded = Loaded {
            doc: self.doc.borrow().clone(),
            format: Some(self.format),
            merged: std::mem::take(&mut stored.records),
            damaged: std::mem::take(&mut stored.damaged),
            has_erased: stored.has_erased,
            backups: Backups {
                keys: self.collector.backups.take(),
                are_needed: false,
            },
        };
        let verified_ms = Some(self.collector.verified_ms.get());
        Some(Box::new(Decoded {
            loaded,
            stored,
            verified_ms,
            journal: None,
            records: Records::new(),
        }))
    }

    fn store(&self, write: Write<'_>) {
        let (Some(store), name) = (self.client.store(), self.name.clone()) else {
            return;
        };
        match write {
            Write::Delta { delta, from, to } => {
                self.put(&store, record::Kind::Delta, (from, to), delta);
            }
            Write::Snapshot => self.put_snapshot(&store),
            Write::Metadata { is_first, .. } => store.queue(&name, |changes| {
                if is_first {
                    changes.note_whole();
                }
                changes.set_metadata(&self.progress().acks, self.ids.borrow().salt());
            }),
            Write::Outbox(key, entry) => store.queue(&name, |it| it.set_outbox_entry(key, entry)),
            Write::Origin(origin) => store.queue(&name, |it| it.set_origin(origin)),
            Write::Owner => store.set_owner(&name, self.owner()),
        }
    }

    fn store_journal(&self) -> u64 {
        self.put_journal();
        let store = self.own_store().filter(|_| self.journal.borrow().is_some());
        store.map_or(0, |it| it.queued())
    }

    fn is_entry_queued(&self, key: &Rc<str>) -> bool {
        self.own_store()
            .is_some_and(|it| it.is_entry_queued(&self.name, key))
    }

    fn has_unmerged_changes(&self) -> bool {
        let stored = self.stored.borrow();
        stored
            .damaged
            .iter()
            .any(|key| key.starts_with(record::AWAITS_RELAY))
    }

    fn holds_removed_content(&self) -> bool {
        self.stored.borrow().has_erased
    }

    async fn tidy(&self) {
        self.finish_collection().await;
        // A background document closes before its compaction timer fires.
        let is_due = self.is_background()
            && self.is_open()
            && self.needs_compaction()
            && !self.awaits_upload();
        if is_due || self.stored.borrow().has_erased {
            self.replace_records().await;
        }
    }

    async fn read_expired(&self) -> Result<Option<Doc>, Failure> {
        self.expired_copy().await
    }

    fn emit(&self, event: DriverEvent<Failure>) {
        self.tell(match event {
            DriverEvent::Status => Event::Status,
            DriverEvent::Storage(failure) => Event::Storage(failure),
            DriverEvent::StorageRecovered(was_in_memory) => {
                let message = if was_in_memory {
                    "storage is available; the stored copy was merged"
                } else {
                    "storage works again, and all pending changes are stored"
                };
                Event::Storage(Failure::new(code::STORAGE_RECOVERED, message))
            }
            DriverEvent::Error(failure) => Event::Error(failure),
            DriverEvent::Evicted(failure) => Event::Evicted(failure),
            DriverEvent::EditHidden(edit) => return self.warn_of_hidden_edit(&edit),
            DriverEvent::Resetting => Event::Resetting(false),
            DriverEvent::Restarting => Event::Resetting(true),
            DriverEvent::Identity(identity) => Event::Identity(identity),
        });
    }

    fn on(&self, stage: Stage) {
        match stage {
            Stage::Syncing => encryption::declare(self),
            Stage::Opened => self.on_opened(),
            Stage::Stored => self.schedule_compaction(),
            Stage::Synced => self.content().repair(),
            Stage::Closing => self.on_closing(),
            Stage::ClosingUnstored => stashing::on_closing(self),
            Stage::DraftStored => copies::describe_to_workspaces(self),
            Stage::Revoked => self.client.forget_copies(&|name, _| *name == self.name),
            Stage::Detached => self.compaction.cancel(),
        }
    }
}

impl Document {
    fn on_opened(&self) {
        self.collector.start();
        stashing::restore(self);
        let damage = corrupt(&self.stored.borrow().damaged);
        if let Some(error) = damage.or_else(|| self.own_store()?.database().damage()) {
            self.tell(Event::Storage(error.into()));
        }
        if std::mem::take(&mut self.stored.borrow_mut().has_erased) {
            self.note_erasure();
        }
        self.schedule_compaction();
    }

    fn on_closing(&self) {
        // A client that opens the document next must read the remote changes and acknowledgements that arrived meanwhile.
        if !self.is_background() && self.own_store().is_some_and(|it| it.has_queued(&self.name)) {
            self.client.commit_unless_failing();
        }
        copies::on_closing(self);
    }
}
