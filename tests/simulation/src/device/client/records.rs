//! Writes, compacts and repairs the stored records of an open document, and collects its tombstones.

use std::rc::Rc;

use driftwood_client_core::driver::io::{Content as _, Host as _};
use driftwood_client_core::gc::{self, Peers};
use driftwood_client_core::storage::changes::{CopyChanges, Rewrite};
use driftwood_client_core::storage::collection::Progress;
use driftwood_client_core::storage::compaction::{self, KnownRecords, Snapshot};
use driftwood_client_core::storage::layout::TOMBSTONES;
use driftwood_client_core::storage::loading::Loaded;
use driftwood_client_core::storage::record::{self, Format, Kind};
use driftwood_client_core::storage::store::Store;
use driftwood_crdt::{Doc, VersionVector};

use super::Content;
use crate::device::Effect;
use crate::story::Profile;

/// The longest delay before a compaction.
const DELAY_MS: u64 = 2_000;
/// The delay after the compaction of an erasure has failed.
const AGAIN_MS: u64 = 30_000;

impl Content {
    /// Returns the store, if the document has a copy in it.
    pub(super) fn own_store(&self) -> Option<Rc<Store>> {
        self.client.store().filter(|_| self.is_persistent())
    }

    pub(super) fn queue(&self, change: impl FnOnce(&mut CopyChanges)) {
        self.client
            .store()
            .inspect(|it| it.queue(&self.name, change));
    }

    pub(super) fn put(&self, kind: Kind, span: (&VersionVector, &VersionVector), payload: &[u8]) {
        let (has_erasures, mut is_erasing) = (self.doc.borrow().has_erasures(), false);
        self.queue(|changes| {
            let record = (self.format, kind, payload);
            is_erasing = (self.known.borrow_mut()).put(changes, record, span, has_erasures);
            (self.client.host().disk).on_queued(self.user(), &self.name, span.1);
        });
        if is_erasing {
            self.note_erasure();
        }
    }

    /// Returns a snapshot and its version, unless the document is empty.
    pub(super) fn snapshot(&self) -> Option<(Vec<u8>, VersionVector)> {
        let doc = self.doc.borrow();
        let save = || doc.save_for(&self.progress().acks.relay);
        (!doc.version().is_empty()).then(|| (save(), doc.version().clone()))
    }

    /// Adopts the records of a copy whose changes the document has merged, and makes both hold the same tombstones.
    pub(super) fn adopt_records(&self, mut loaded: Loaded) {
        if loaded.has_erased {
            self.note_erasure();
        }
        let (mut doc, stored) = (self.doc.borrow_mut(), &mut loaded.doc);
        let _a_whole_state_has_every_ancestor = doc.restore_tombstones(&stored.whole());
        let is_complete = !loaded.backups.are_needed
            && stored.merge(&doc.delta_since(stored.version())).is_ok()
            && stored.restore_tombstones(&doc.whole()) == Ok(false);
        drop(doc);
        self.backups.replace(loaded.backups.keys);
        if let Some(store) = self.own_store().filter(|_| !is_complete)
            && let Some((snapshot, version)) = self.snapshot()
        {
            let record = (self.format, &*snapshot);
            self.queue(|it| (self.known.borrow_mut()).put_tombstones(it, record, &version));
            store.commit();
        }
        let mut known = self.known.borrow_mut();
        known.damaged.retain(|it| !loaded.merged.contains_key(it));
        known.records.append(&mut loaded.merged);
        if !self.is_persistent() {
            known.damaged = loaded.damaged;
        }
    }

    fn note_erasure(&self) {
        self.known.borrow_mut().has_erased = true;
        self.plan_compaction();
    }

    pub(super) fn needs_compaction(&self) -> bool {
        let (known, max) = (self.known.borrow(), self.client.host().disk.records_max());
        // With a low limit, the stories also reach snapshots that combine unsent commits.
        let awaits_upload = self.needs_single_commits() && known.may_await_upload();
        known.are_due() && !awaits_upload || known.records.len() > max.max(2 * known.refused_at)
    }

    pub(super) fn plan_compaction(&self) {
        let is_due = |it: &Self| {
            it.is_open() && it.is_stored() && (it.holds_removed_content() || it.needs_compaction())
        };
        if !is_due(self) || self.is_compaction_planned.replace(true) {
            return;
        }
        let (client, document) = (self.client.clone(), self.content());
        self.client.spawn_task(Box::pin(async move {
            let mut delay_ms = client.rng.within(0..=DELAY_MS);
            loop {
                let due = client.host().now + delay_ms;
                client.sleep_until(due).await;
                if is_due(&document) {
                    document.compact().await;
                }
                if !is_due(&document) || !document.holds_removed_content() {
                    return document.is_compaction_planned.set(false);
                }
                delay_ms =
                    [DELAY_MS, AGAIN_MS][usize::from(document.known.borrow().refused_at > 0)];
            }
        }));
    }

    /// Replaces the stored records with one snapshot.
    pub(super) async fn compact(&self) {
        if self.own_store().is_none_or(|it| it.failure().is_some()) {
            return;
        }
        let mut backups = Vec::new();
        if self.holds_removed_content() {
            // The records of other tabs may hold or reference the erased content, and so do the backups.
            if self.client.profile == Profile::Browser && !self.merge_stored().await {
                let mut known = self.known.borrow_mut();
                known.refused_at = known.records.len();
                return;
            }
            backups.extend(self.backups.take().into_iter().map(|key| (key, None)));
        }
        self.write_snapshot(backups).await;
    }

    async fn write_snapshot(&self, backups: Vec<(Rc<str>, Option<Vec<u8>>)>) -> bool {
        let (Some(store), Some((bytes, version))) = (self.own_store(), self.snapshot()) else {
            return false;
        };
        self.store_journal();
        let (client, name, user) = (&self.client, &self.name, self.user());
        let may_have_journal =
            client.profile == Profile::Browser && self.journal.borrow().is_none();
        let extension =
            may_have_journal.then(|| compaction::extend_journal(&store, name, self.format));
        let erasure = self.holds_removed_content().then(|| {
            let mut records = client.host().disk.past_records(name);
            records.push(self.format.encode(Kind::Snapshot, &bytes));
            Effect::Erased(user, name.clone(), version.clone(), records)
        });
        let snapshot = Snapshot {
            name,
            format: self.format,
            bytes,
            version,
            metadata: (self.progress().acks.clone(), self.ids.borrow().salt()),
            backups,
        };
        self.compactions.update(|it| it + 1);
        let is_written = KnownRecords::compact(&self.known, &store, snapshot).await;
        self.compactions.update(|it| it - 1);
        if is_written {
            (client.host().effects).push(erasure.unwrap_or(Effect::Compacted));
        }
        if let Some(extension) = extension {
            let _the_journal_combines_the_changes = extension.await;
        }
        is_written
    }

    /// After a sync with a relay, merges the records that lacked their predecessors, and lets a compaction delete the rest.
    pub(super) async fn repair_records(self: Rc<Self>) {
        self.client.commit_unless_failing();
        if self.merge_stored().await {
            self.known.borrow_mut().repaired = true;
            self.plan_compaction();
        }
    }

    /// Scans the tombstones of a document that was just opened, and drops the expired ones, if the core finds that due.
    pub(super) async fn collect_garbage(self: Rc<Self>) -> Option<()> {
        let (client, name) = (&self.client, &self.name);
        let store = self
            .own_store()
            .filter(|it| it.is_idle() && self.is_open())?;
        let contents = client.host().disk.contents();
        let now_ms = client.system_time().as_millis();
        let copy = contents.copies.get(&(self.user(), name.clone()))?;
        let is_current = copy.version == *self.version()
            && (copy.records.iter()).all(|it| self.has_record(&it.0));
        if !is_current || self.format == Format::Encrypted || self.holds_removed_content() {
            return None;
        }
        let key = store.copy_of(name).row(TOMBSTONES);
        let stored = contents.query(|view| Progress::decode(&view.row(key.clone())?.bytes()));
        let mut progress = stored.unwrap_or_default();
        (progress.scan.is_due(now_ms, &copy.version, false)).then_some(())?;
        let settings = client.options().settings;
        if (progress.scan).begin(&mut self.doc.borrow_mut(), now_ms, false, &settings)
            && gc::is_safe(Peers::Relay(&copy.acks.relay), &copy.version)
        {
            self.drop_tombstones(now_ms).await;
        }
        (progress.scan).finish(&mut self.doc.borrow_mut(), now_ms, &[]);
        let row = self.is_open().then(|| (*progress.encode()).into())?;
        let change = |it: &mut CopyChanges| it.set_row(TOMBSTONES, Some(row));
        (store.write_best_effort(name, Rewrite::Later, change).await).ok()
    }

    fn has_record(&self, key: &Rc<str>) -> bool {
        self.known.borrow().records.contains_key(key) || self.backups.borrow().contains(key)
    }

    async fn drop_tombstones(&self, now_ms: u64) {
        let backup = self.doc.borrow().save();
        if !gc::collect(&mut self.doc.borrow_mut(), now_ms, &[]) {
            return;
        }
        self.client.host().effects.push(Effect::Collected);
        let mut changes = Vec::new();
        if self.client.host().has_sibling {
            // The other tab may still reference the tombstones. Only an erasure deletes the backup here.
            let key = record::backup_key(u64::MAX, &backup);
            self.backups.borrow_mut().push(key.clone());
            changes.push((key, Some(record::encode(Kind::Snapshot, &backup))));
        }
        if !self.write_snapshot(changes).await {
            // The old records remain, and a later compaction must not drop their tombstones.
            let backup =
                Doc::load(self.doc.borrow().replica(), &backup).expect("it was just saved");
            let _it_has_every_ancestor = self.doc.borrow_mut().restore_tombstones(&backup.whole());
        }
    }
}
