//! Garbage collection of tombstones, across page loads.
//!
//! Tabs append deltas to a shared store without coordination, and a delta may reference any tombstone in its tab's memory.
//! A frozen tab cannot be detected. Three rules keep every stored record loadable:
//!
//! 1. A tab holds every tombstone of the records that it compacts, so compaction alone never drops one.
//! 2. A collection keeps the previous snapshot as a *backup* for [`BACKUP_MS`]. Loading decodes it only if a record needs it.
//! 3. A tab that has not seen its tombstones in the store for [`VERIFIED_MS`] writes a snapshot in the same transaction
//!    as its next delta. That period is shorter than a backup's life.
//!
//! Other devices need no protection: the sync protocol fetches missing tombstones from the sender.

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::gc::{self, Peers};
use driftwood_client_core::storage::changes::Rewrite;
use driftwood_client_core::storage::collection::Progress;
use driftwood_client_core::storage::layout::TOMBSTONES;
use driftwood_client_core::storage::loading::Loaded;
use driftwood_client_core::storage::record::{self, Format, Kind};
use driftwood_crdt::Doc;
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::{JsFuture, future_to_promise};

use crate::platform::host;
use crate::runtime::document::Document;
use crate::runtime::document::collector::VERIFIED_MS;

const HOUR_MS: u64 = 60 * 60 * 1_000;
const BACKUP_MS: u64 = 2 * VERIFIED_MS;

impl Document {
    /// Starts garbage collection if a check is due. Called after every change.
    pub(crate) fn collect_garbage_if_due(&self) {
        // A relay cannot supply the tombstones of an encrypted document, so every copy keeps them.
        if self.format == Format::Encrypted {
            return;
        }
        let collector = &self.collector;
        let (now_ms, due_ms) = (host::now_ms(), collector.due_ms.get());
        if now_ms < due_ms || collector.running.borrow().is_some() {
            return;
        }
        collector.due_ms.set(now_ms.saturating_add(HOUR_MS));
        if !self.is_persistent() {
            if due_ms > 0 {
                self.drop_tombstones(&mut self.doc.borrow_mut());
            }
        } else if let Some(document) = self.weak.upgrade() {
            collector
                .running
                .replace(Some(future_to_promise(async move {
                    // A storage failure is reported by the next write, and a later check tries again.
                    document.scan().await;
                    document.collector.running.take();
                    // If the app began to exchange deltas itself during the scan, run again to store that fact.
                    if document.collector.due_ms.get() == 0 {
                        document.collect_garbage_if_due();
                    }
                    Ok(JsValue::UNDEFINED)
                })));
        }
    }

    /// Completes a due collection, so that documents which are only open briefly are collected too.
    pub(crate) async fn finish_collection(&self) {
        self.collect_garbage_if_due();
        let running = || self.collector.running.borrow().clone();
        while let Some(scan) = running() {
            if JsFuture::from(scan).await.is_err() {
                return;
            }
        }
    }

    /// Drops the expired tombstones from a copy of this document, except those that undo needs. Returns whether there were any.
    fn drop_tombstones(&self, doc: &mut Doc) -> bool {
        gc::collect(doc, host::now_ms(), &self.undo.borrow().gc_roots())
    }

    /// Makes the document in memory and the stored copy hold the same tombstones. The changes of `loaded` must be merged already.
    pub(crate) fn reconcile_tombstones(&self, loaded: &mut Loaded) {
        let mut doc = self.doc.borrow_mut();
        // A whole state contains every ancestor, so this cannot fail.
        let _ = doc.restore_tombstones(&loaded.doc.whole());
        let stored = &mut loaded.doc;
        let is_complete = !loaded.backups.are_needed
            && stored.merge(&doc.delta_since(stored.version())).is_ok()
            && stored.restore_tombstones(&doc.whole()) == Ok(false);
        drop(doc);
        self.collector
            .backups
            .replace(std::mem::take(&mut loaded.backups.keys));
        if is_complete {
            self.collector.verified_ms.set(host::now_ms());
        } else if let Some(store) = self.own_store() {
            self.put_tombstones(&store);
            store.commit();
        }
    }

    /// Updates the tombstones' ages once a day, and attempts a collection once a week.
    async fn scan(&self) -> Option<()> {
        let store = self
            .client
            .store()
            .filter(|store| store.failure().is_none())?;
        let has_backup = !self.collector.backups.borrow().is_empty();
        let size = self.stored.borrow().bytes();
        if size < gc::STORED_BYTES_MIN && !has_backup || !self.is_open() {
            return None;
        }
        let id = store.copy_of(&self.name);
        // The stored state must not get ahead of the records that it describes.
        store.commit_now();
        let before = store
            .read_row(&id, TOMBSTONES)
            .await
            .ok()?
            .unwrap_or_default();
        let now_ms = host::now_ms();
        let mut progress = Progress::decode(&before).unwrap_or_default();
        progress.has_custom_transport |= self.collector.has_custom_transport.get();

        if progress
            .scan
            .is_due(now_ms, self.doc.borrow().version(), has_backup)
        {
            let settings = self.client.options().settings;
            let collects =
                progress
                    .scan
                    .begin(&mut self.doc.borrow_mut(), now_ms, has_backup, &settings);
            if collects {
                self.collect(&progress).await?;
            }
            progress.scan.finish(
                &mut self.doc.borrow_mut(),
                now_ms,
                &self.undo.borrow().gc_roots(),
            );
        }
        let after = progress.encode();
        if after != before && self.is_open() {
            store
                .write_best_effort(&self.name, Rewrite::Later, |it| {
                    it.set_row(TOMBSTONES, Some((*after).into()));
                })
                .await
                .ok()?;
        }
        Some(())
    }

    /// Deletes expired backups and drops expired tombstones, in one transaction. Waits for the last backup to expire first.
    async fn collect(&self, progress: &Progress) -> Option<()> {
        let has_live_backup = || {
            let backups = self.collector.backups.borrow();
            backups
                .iter()
                .any(|key| record::backup_expiry_ms(key) > Some(host::now_ms()))
        };
        if has_live_backup() {
            return Some(());
        }
        let has_closed_journal = self.has_closed_journal().await;
        self.merge_stored().await.then_some(())?;
        if has_live_backup() || self.stored.borrow().has_erased {
            return Some(());
        }
        self.commit();
        let expired = self.collector.backups.take();
        let mut changes: Vec<_> = expired.iter().map(|key| (key.clone(), None)).collect();
        let backup = self.doc.borrow().save();
        if self.should_collect(&backup, progress) {
            let key = record::backup_key(host::now_ms() + BACKUP_MS, &backup);
            changes.push((key.clone(), Some(record::encode(Kind::Snapshot, &backup))));
            self.collector.backups.borrow_mut().push(key);
            self.drop_tombstones(&mut self.doc.borrow_mut());
        }
        if !changes.is_empty() && !self.write_snapshot(changes, has_closed_journal).await {
            // The write failed and the old records remain. Restore their tombstones, or a later compaction would drop them.
            self.collector.backups.replace(expired);
            let backup = Doc::load(self.replica(), &backup).ok()?;
            self.doc
                .borrow_mut()
                .restore_tombstones(&backup.whole())
                .ok()?;
        }
        Some(())
    }

    /// Whether collection is safe for peers, and shrinks `snapshot` by a quarter. A smaller gain does not justify a backup.
    fn should_collect(&self, snapshot: &[u8], progress: &Progress) -> bool {
        let acknowledged = self.progress().acks.relay.clone();
        let peers = match (
            self.client.setup().relays.is_empty(),
            progress.has_custom_transport,
        ) {
            // The relay must have every tombstone that another tab may reference.
            (false, _) => Peers::Relay(&acknowledged),
            (true, true) => Peers::Custom,
            (true, false) => Peers::None,
        };
        gc::is_safe(peers, &progress.scan.version)
            && Doc::load(self.replica(), snapshot).is_ok_and(|mut trial| {
                trial.set_tombstone_ages(&progress.scan.ages).is_ok()
                    && self.drop_tombstones(&mut trial)
                    && trial.save().len() <= snapshot.len() / 4 * 3
            })
    }
}
