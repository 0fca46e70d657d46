//! Examines one document, and frees what is due in it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use driftwood_crdt::{Delta, Dot, VersionVector};
use driftwood_net::clock::monotonic;
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::encryption::DISCARDED_BYTES_MAX;
use driftwood_sync::{DocumentName, ErrorCode, PurgeId, expiry};

use super::notes::{Deleted, FREED_TIME, Note, Unused};
use super::{Parts, Sweeper, content};
use crate::attachments::{Attachment, Sha256};
use crate::builds::sealed_log;
use crate::pipeline::handle::Commit;
use crate::settings::expiry::Periods;

/// The files of a discarded document stay this long, because a concurrent edit may still refer to them.
const RELEASED_TIME: Duration = Duration::from_hours(24);

/// The result of a search of all documents: whether one of them refers to each file.
pub(super) type Search = BTreeMap<Sha256, bool>;

/// The stored state of a document during a visit.
struct Visit<'a> {
    name: &'a DocumentName,
    version: VersionVector,
    periods: Periods,
    files: Vec<Attachment>,
    search: Option<&'a Search>,
}

/// The results of merging a document.
#[derive(Default)]
struct Findings {
    unreferenced: BTreeSet<Sha256>,
    /// The delta that expires the document, or marks it as discarded if it is deleted and empty.
    change: Option<Delta>,
    /// Whether the log is a single record.
    is_compact: bool,
}

impl Findings {
    /// The relay never changes an encrypted document, and assumes that it refers to all its files until it is discarded.
    fn of_encrypted(version: &VersionVector, mut files: BTreeSet<Sha256>) -> Self {
        if !deletion::is_discarded(version) {
            files.clear();
        }
        Self {
            unreferenced: files,
            ..Self::default()
        }
    }
}

fn after(since_ms: u64, period: Duration) -> u64 {
    since_ms.saturating_add(period.as_millis() as u64)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the note of a deleted document. Its period restarts if its version has changed.
fn deleted(digest: u64, earlier: Option<Deleted>, period: Duration, start_ms: u64) -> Deleted {
    let earlier = earlier.filter(|it| it.digest == digest);
    let since_ms = earlier.map_or(start_ms, |it| it.since_ms);
    Deleted {
        digest,
        since_ms,
        due_ms: after(since_ms, period),
    }
}

/// Returns the note of a file that its document does not refer to, unless the file is kept for ever.
fn unused(
    file: &Attachment,
    earlier: Option<&Unused>,
    is_discarded: bool,
    period: Option<Duration>,
    start_ms: u64,
) -> Option<Unused> {
    let is_released = is_discarded || earlier.is_some_and(|it| it.is_released);
    let periods = [period, is_released.then_some(RELEASED_TIME)];
    let period = periods.into_iter().flatten().min()?;
    let earlier = earlier.filter(|it| it.is_released == is_released);
    let since_ms = earlier.map_or(start_ms, |it| it.since_ms);
    Some(Unused {
        size: file.size,
        is_released,
        is_borrowed: earlier.is_some_and(|it| it.is_borrowed),
        since_ms,
        due_ms: after(since_ms, period),
    })
}

impl Parts {
    /// Returns `None` if the document has left `version`. Blocks.
    fn examine(
        &self,
        name: &DocumentName,
        version: &VersionVector,
        files: BTreeSet<Sha256>,
        expires: bool,
    ) -> Result<Option<Findings>> {
        let store = &*self.store;
        let examine = |_| Ok(self.find(name, &store.load(name)?, version, files, expires));
        self.builds.maintain(store, name, None, examine)?
    }

    fn find(
        &self,
        name: &DocumentName,
        log: &[Arc<[u8]>],
        version: &VersionVector,
        files: BTreeSet<Sha256>,
        expires: bool,
    ) -> Result<Option<Findings>> {
        if sealed_log::is_sealed(log) {
            return Ok(Some(Findings::of_encrypted(version, files)));
        }
        let mut doc = driftwood_store::empty_document();
        for delta in log {
            doc.merge_without_events(delta)?;
        }
        if doc.version() != version {
            return Ok(None);
        }
        let unreferenced = content::unreferenced(&doc, files);
        let change = match (deletion::is_deleted(version), doc.root().is_empty()) {
            // Clients of 0.1.1 discard without a marker. But a note that was emptied and deleted looks the same, and its history must stay.
            (true, true) if expires || !self.history.settings.covers(name) => {
                deletion::delete_with(version, Content::Discarded, false)
            }
            (true, false) if expires => Some(expiry::expire(doc)?),
            _ => None,
        };
        Ok(Some(Findings {
            unreferenced,
            change,
            is_compact: log.len() == 1,
        }))
    }

    /// Removes a discarded document's content from its log. Blocks.
    fn compact(&self, name: &DocumentName) -> Result<()> {
        let store = &*self.store;
        self.builds
            .checkpoint(store, name, || store.compact(name))?;
        if let Some(database) = self.notebook.database() {
            let bytes = store.document(name)?.map_or(0, |it| it.bytes);
            if bytes <= DISCARDED_BYTES_MAX || !sealed_log::is_stored(store, name)? {
                database.release_discarded(name)?;
            }
        }
        Ok(())
    }
}

impl Sweeper {
    /// Brings a document's note up to date, and acts on it.
    pub(super) async fn visit(
        &mut self,
        name: &DocumentName,
        search: Option<&Search>,
    ) -> Result<()> {
        let id = PurgeId::of(name);
        let stored = self.blocking(name, move |parts, name| {
            parts.notebook.reload(Some(id));
            Ok(parts.store.document(name)?)
        });
        let stored = stored.await?;
        if stored.as_ref().is_some_and(|it| it.damaged || it.healing) {
            return Ok(());
        }
        let version = stored.map_or_default(|it| it.version);
        let (periods, is_discarded) = (self.periods(name), deletion::is_discarded(&version));
        let before = self.parts.notebook.read(|all| all.get(&id).cloned());
        let mut before = before.unwrap_or_default();
        let has_unused = is_discarded || periods.attachments.is_some() || !before.unused.is_empty();
        let files = self.attachments.as_ref().map(|it| it.take_files(name));
        let files = files.filter(|_| has_unused).unwrap_or_default();
        // This is recorded at once, because the visit may fail.
        let mut is_renewed = false;
        for (file, _) in files.iter().filter(|it| it.1) {
            is_renewed |= before.unused.remove(&file.sha256).is_some();
        }
        if is_renewed {
            self.parts.notebook.set(id, before.clone());
        }
        let files: Vec<_> = files.into_iter().map(|it| it.0).collect();

        let history = self.history_checksum(name, !files.is_empty()).await?;
        let hashes: Vec<_> = files.iter().map(|it| it.sha256.0).collect();
        let state = hash((version.digest(), history, hashes, periods));
        let fingerprint = hash((state, before.is_empty()));
        let (clock, now) = self.evidence.time();
        let hold = self.evidence.hold();
        let has_ended = before.clock == clock && before.deadlines().any(|it| it <= now);
        if !has_ended {
            self.evidence.due_since.remove(name);
        } else if hold.is_some() {
            self.postpone(hold.clone());
        }
        // A database lists a discarded document only until it is compacted and released.
        let is_due = has_ended && hold.is_none()
            || before.clock != clock && !before.is_empty()
            || before.freed.values().any(|&it| it <= now)
            || is_renewed
            || is_discarded && self.parts.notebook.database().is_some();
        if self.seen.remove(&id) == Some(fingerprint) && !is_due {
            self.seen.insert(id, fingerprint);
            self.timers
                .extend(before.next_ms(now).map(|it| (name.clone(), it)));
            return Ok(());
        }
        let visit = Visit {
            name,
            version,
            periods,
            files,
            search,
        };
        if self.update(visit, before).await? {
            let has_no_note = self.parts.notebook.read(|all| !all.contains_key(&id));
            self.seen.insert(id, hash((state, has_no_note)));
        }
        Ok(())
    }

    /// Merges the document, and frees what is due. Returns `false` if another visit follows soon.
    async fn update(&mut self, visit: Visit<'_>, before: Note) -> Result<bool> {
        let (name, version) = (visit.name, &visit.version);
        let is_deleted = deletion::is_deleted(version);
        let is_discarded = deletion::is_discarded(version);
        let hashes = visit.files.iter().map(|it| it.sha256);
        let hashes: BTreeSet<Sha256> = hashes.chain(before.freed.keys().copied()).collect();
        let is_encrypted = self.retention.encrypted.contains(name.as_str());
        let period = visit.periods.deleted;
        let period = period.filter(|_| is_deleted && !is_discarded && !is_encrypted);
        if period.is_some() || !hashes.is_empty() {
            self.refresh(true).await?;
        }
        let ((clock, now), start) = (self.evidence.time(), self.evidence.start_ms());
        let before = before.on_clock(clock, start);
        let mut note = Note {
            clock,
            deleted: period.map(|it| deleted(version.digest(), before.deleted, it, start)),
            ..Note::default()
        };
        if !is_deleted && hashes.is_empty() {
            self.record(name, note).await;
            return Ok(true);
        }
        let has_ended = note.deleted.is_some_and(|it| it.due_ms <= now);
        // A client could claim a discard and keep the content, which would then escape its quota.
        let expires = is_discarded || has_ended && self.may_free(name, clock).await?;
        let at = version.clone();
        let findings = self.blocking(name, move |parts, name| {
            if is_encrypted {
                return Ok(Some(Findings::of_encrypted(&at, hashes)));
            }
            parts.examine(name, &at, hashes, expires)
        });
        let Some(mut findings) = findings.await? else {
            self.retries.insert(name.clone());
            return Ok(false);
        };
        if let Some(change) = &findings.change {
            // The merge may have taken long, so the evidence is read again. The commit makes the document due again.
            if !(has_ended && expires) || self.may_free(name, clock).await? {
                self.commit(name, change, version.clone()).await?;
            }
            return Ok(false);
        }

        if !is_discarded {
            findings.unreferenced = self.outside_history(name, findings.unreferenced).await?;
        }
        let unreferenced = &findings.unreferenced;
        let is_wanted_again = before.freed.keys().any(|it| !unreferenced.contains(it));
        let is_absent = |hash: &Sha256| visit.files.iter().all(|it| it.sha256 != *hash);
        note.freed = before.freed.clone();
        note.freed
            .retain(|hash, until| *until > now && unreferenced.contains(hash) && is_absent(hash));
        for file in visit
            .files
            .iter()
            .filter(|it| unreferenced.contains(&it.sha256))
        {
            let (earlier, period) = (before.unused.get(&file.sha256), visit.periods.attachments);
            let Some(mut entry) = unused(file, earlier, is_discarded, period, start) else {
                continue;
            };
            if entry.due_ms <= now && self.free(&visit, file, &mut entry, clock).await? {
                let period = period.unwrap_or_default().max(FREED_TIME);
                note.freed.insert(file.sha256, after(now, period));
            } else {
                note.unused.insert(file.sha256, entry);
            }
        }
        self.record(name, note).await;
        if let Some(attachments) = self.attachments.as_ref().filter(|_| is_wanted_again) {
            attachments.compare_again();
        }
        if is_discarded && (!findings.is_compact || self.parts.notebook.database().is_some()) {
            self.blocking(name, Parts::compact).await?;
            self.handle.resized(name.clone()).await;
        }
        Ok(true)
    }

    /// Deletes a file whose period has ended, unless it may still be needed. Returns whether it did.
    async fn free(
        &mut self,
        visit: &Visit<'_>,
        file: &Attachment,
        entry: &mut Unused,
        clock: u64,
    ) -> Result<bool> {
        let (name, attachments) = (visit.name, self.attachments.clone());
        if !self.may_free(name, clock).await? {
            return Ok(false);
        }
        if visit.periods.attachments.is_none() {
            match visit.search.and_then(|it| it.get(&file.sha256)) {
                None => {
                    let files = self.unsearched.entry(name.clone()).or_default();
                    files.insert(file.sha256);
                    return Ok(false);
                }
                // A file whose last reference has just gone gets a whole period.
                Some(&is_borrowed) if is_borrowed || entry.is_borrowed => {
                    entry.is_borrowed = is_borrowed;
                    entry.restart(self.evidence.start_ms());
                    return Ok(false);
                }
                Some(_) => {}
            }
        }
        let attachments = attachments.context("the relay has no attachments")?;
        let is_freed = attachments.free(file, visit.version.digest()).await?;
        if is_freed {
            tracing::info!(document = name.as_str(), sha256 = %file.sha256, "deleted an unused attachment");
        } else {
            // The document or the file has just changed.
            self.retries.insert(name.clone());
        }
        Ok(is_freed)
    }

    /// Returns whether a period that has ended on the clock with this ID may take effect now.
    async fn may_free(&mut self, name: &DocumentName, clock: u64) -> Result<bool> {
        self.refresh(true).await?;
        if let Some(reason) = self.evidence.hold() {
            self.postpone(Some(reason));
            return Ok(false);
        }
        if monotonic() < self.caught_up {
            // The first pass visits the document again.
            return Ok(false);
        }
        let may_free = self.evidence.time().0 == clock
            && self.evidence.has_heard_peers(name).await
            && !self.evidence.awaits_peer(name).await;
        if !may_free {
            self.retries.insert(name.clone());
        }
        Ok(may_free)
    }

    /// Returns a number that changes whenever the document's history may have released a file.
    async fn history_checksum(&self, name: &DocumentName, has_files: bool) -> Result<Option<u32>> {
        let history = &self.parts.history;
        if !has_files || !history.settings.covers(name) {
            return Ok(None);
        }
        if history.keeper.is_some() {
            // Only the keeper knows, so every pass asks it.
            return Ok(Some(driftwood_net::random() as u32));
        }
        self.blocking(name, |parts, name| Ok(parts.history.checksum(name)?))
            .await
    }

    /// Returns those of `files` to which no version of the document refers.
    pub(super) async fn outside_history(
        &self,
        name: &DocumentName,
        files: BTreeSet<Sha256>,
    ) -> Result<BTreeSet<Sha256>> {
        let history = &self.parts.history;
        if files.is_empty() || !history.settings.covers(name) {
            return Ok(files);
        }
        if let Some(keeper) = &history.keeper {
            return Ok(keeper.catch_up(history, name, files).await?);
        }
        self.blocking(name, |parts, name| {
            Ok(content::outside_history(&parts.history, name, files)?)
        })
        .await
    }

    async fn record(&mut self, name: &DocumentName, note: Note) {
        match note.next_ms(self.evidence.time().1) {
            Some(time) => self.timers.insert(name.clone(), time),
            None => self.timers.remove(name),
        };
        let id = PurgeId::of(name);
        if let Some(attachments) = &self.attachments {
            let files = note.disuse(|it| self.charged.contains(&(id, it)));
            attachments.set_unused(id, files).await;
        }
        self.parts.notebook.set(id, note);
    }

    async fn commit(&self, name: &DocumentName, change: &Delta, at: VersionVector) -> Result<()> {
        let (replica, seq) = change
            .to()
            .difference(&at)
            .next()
            .context("the change is empty")?;
        let commit = Commit {
            document: name.clone(),
            delta: change.encode().into(),
            principal: None,
            claims: None,
            last: Dot::new(replica, seq),
            only_at: Some(at),
            serial_base: None,
        };
        match self.handle.commit(commit).await {
            Some(Ok(())) => tracing::info!(document = name.as_str(), "freed a deleted document"),
            // Another change came first.
            Some(Err(it)) if it.error.code == ErrorCode::Gap => self.handle.due.add(name),
            Some(Err(error)) => return Err(anyhow!("{error}")),
            None => return Err(anyhow!("the store is unavailable")),
        }
        Ok(())
    }
}
