//! Examines one document, and frees what is due in it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, Context as _, Result};
use driftwood_crdt::{Delta, Dot, VersionVector};
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::{expiry, DocumentName, ErrorCode, PurgeId};

use super::notes::{Deleted, Note, Unused};
use super::{content, now_ms, Parts, Sweeper};
use crate::attachments::{Attachment, Sha256};
use crate::pipeline::handle::Commit;

/// The files of a discarded document stay this long, because a concurrent edit may still refer to them.
const RELEASED_TIME: Duration = Duration::from_secs(86_400);

/// A freed file is not copied from other relays for this long, or for its retention period if that is longer.
const FREED_TIME: Duration = Duration::from_secs(30 * 86_400);

/// The results of merging a document.
#[derive(Default)]
struct Findings {
    unreferenced: BTreeSet<Sha256>,
    /// The delta that expires the document, or marks it as discarded if it is deleted and empty.
    change: Option<Delta>,
    /// Whether the log is a single record.
    is_compact: bool,
}

fn after(since_ms: u64, period: Duration) -> u64 {
    since_ms.saturating_add(period.as_millis() as u64)
}

fn fingerprint(digest: u64, history: Option<u32>, files: &[(Attachment, bool)]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (digest, history).hash(&mut hasher);
    for (file, _) in files {
        file.sha256.0.hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns the note of a deleted document. Its period restarts if its version has changed.
fn deleted(digest: u64, earlier: Option<Deleted>, period: Duration) -> Deleted {
    let earlier = earlier.filter(|it| it.digest == digest);
    let since_ms = earlier.map_or_else(now_ms, |it| it.since_ms);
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
) -> Option<Unused> {
    let is_released = is_discarded || earlier.is_some_and(|it| it.is_released);
    let periods = [period, is_released.then_some(RELEASED_TIME)];
    let period = periods.into_iter().flatten().min()?;
    let earlier = earlier.filter(|it| it.is_released == is_released);
    let since_ms = earlier.map_or_else(now_ms, |it| it.since_ms);
    Some(Unused {
        size: file.size,
        is_released,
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
        let examine = |_| Ok(Self::find(&store.load(name)?, version, files, expires));
        self.builds.maintain(store, name, None, examine)?
    }

    fn find(
        log: &[Arc<[u8]>],
        version: &VersionVector,
        files: BTreeSet<Sha256>,
        expires: bool,
    ) -> Result<Option<Findings>> {
        let mut doc = driftwood_store::empty_document();
        for delta in log {
            doc.merge_without_events(delta)?;
        }
        if doc.version() != version {
            return Ok(None);
        }
        let unreferenced = content::unreferenced(&doc, files);
        let change = match (deletion::is_deleted(version), doc.root().is_empty()) {
            (true, true) => deletion::delete_with(version, Content::Discarded, false),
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
            database.release_discarded(name)?;
        }
        Ok(())
    }
}

impl Sweeper {
    /// Brings a document's note up to date, and acts on it. Released files that have been unused since `early_ms` go at once.
    pub(super) async fn visit(&mut self, name: &DocumentName, early_ms: Option<u64>) -> Result<()> {
        let id = PurgeId::of(name);
        let stored = self.blocking(name, move |parts, name| {
            parts.notebook.reload(Some(id));
            Ok(parts.store.document(name)?)
        });
        let stored = stored.await?;
        if stored.as_ref().is_some_and(|it| it.damaged || it.healing) {
            return Ok(());
        }
        let version = stored.map(|it| it.version).unwrap_or_default();
        let (periods, now, digest) = (self.retention.of(name), now_ms(), version.digest());
        let is_deleted = deletion::is_deleted(&version);
        let is_discarded = deletion::is_discarded(&version);
        let before = self.parts.notebook.read(|all| all.get(&id).cloned());
        let before = before.unwrap_or_default();
        let has_unused = is_discarded || periods.attachments.is_some() || !before.unused.is_empty();
        let attachments = self.attachments.clone();
        let files = attachments.as_ref().map(|it| it.take_files(name));
        let files = files.filter(|_| has_unused).unwrap_or_default();

        let history = self.history_checksum(name, !files.is_empty()).await?;
        let fingerprint = fingerprint(digest, history, &files);
        // A database lists a discarded document only until it is compacted and released.
        let is_shared = self.parts.notebook.database().is_some();
        let is_due = before.next_ms().is_some_and(|it| it <= now)
            || early_ms.is_some()
            || files.iter().any(|(_, is_renewed)| *is_renewed)
            || is_discarded && is_shared;
        if self.seen.remove(&id) == Some(fingerprint) && !is_due {
            self.seen.insert(id, fingerprint);
            self.timers
                .extend(before.next_ms().map(|it| (name.clone(), it)));
            return Ok(());
        }

        let mut note = Note::default();
        if is_deleted && !is_discarded {
            let period = periods.deleted;
            note.deleted = period.map(|it| deleted(digest, before.deleted, it));
        }
        let hashes = files.iter().map(|(it, _)| it.sha256);
        let hashes: BTreeSet<Sha256> = hashes.chain(before.freed.keys().copied()).collect();
        if !is_deleted && hashes.is_empty() {
            self.record(name, note).await;
            return Ok(());
        }
        // A client could claim a discard and keep the content, which would then escape its quota.
        let expires = is_discarded || note.deleted.is_some_and(|it| it.due_ms <= now);
        let at = version.clone();
        let findings = self.blocking(name, move |parts, name| {
            parts.examine(name, &at, hashes, expires)
        });
        let Some(mut findings) = findings.await? else {
            let retry = after(now, self.interval.min(Duration::from_secs(60)));
            self.timers.insert(name.clone(), retry);
            return Ok(());
        };
        if let Some(change) = &findings.change {
            // The commit makes the document due again.
            return self.commit(name, change, version).await;
        }

        if !is_discarded {
            findings.unreferenced = self.outside_history(name, findings.unreferenced).await?;
        }
        let mut freed = before.freed.keys();
        let is_wanted_again = freed.any(|it| !findings.unreferenced.contains(it));
        let is_absent = |hash: &Sha256| files.iter().all(|(it, _)| it.sha256 != *hash);
        note.freed = before.freed.clone();
        note.freed.retain(|hash, until| {
            *until > now && findings.unreferenced.contains(hash) && is_absent(hash)
        });
        for (file, is_renewed) in &files {
            let earlier = before.unused.get(&file.sha256).filter(|_| !is_renewed);
            let entry = unused(file, earlier, is_discarded, periods.attachments);
            let Some(mut entry) = entry.filter(|_| findings.unreferenced.contains(&file.sha256))
            else {
                continue;
            };
            let is_early = entry.is_released && Some(entry.since_ms) <= early_ms;
            if let Some(attachments) = attachments
                .as_ref()
                .filter(|_| is_early || entry.due_ms <= now)
            {
                if attachments.free(file, digest).await? {
                    tracing::info!(document = name.as_str(), sha256 = %file.sha256, "deleted an unused attachment");
                    let period = periods.attachments.unwrap_or_default().max(FREED_TIME);
                    note.freed.insert(file.sha256, after(now, period));
                    continue;
                }
                // The document or the file has just changed, so the next visit decides.
                entry.due_ms = after(now, Duration::from_secs(1));
            }
            note.unused.insert(file.sha256, entry);
        }
        self.record(name, note).await;
        if let Some(attachments) = attachments.filter(|_| is_wanted_again) {
            attachments.compare_again();
        }
        if is_discarded && (!findings.is_compact || is_shared) {
            self.blocking(name, Parts::compact).await?;
            self.handle.resized(name.clone()).await;
        }
        self.seen.insert(id, fingerprint);
        Ok(())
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
    async fn outside_history(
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
        match note.next_ms() {
            Some(time) => self.timers.insert(name.clone(), time),
            None => self.timers.remove(name),
        };
        if let Some(attachments) = &self.attachments {
            attachments
                .set_unused(PurgeId::of(name), note.disuse())
                .await;
        }
        self.parts.notebook.set(PurgeId::of(name), note);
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
            last: Dot::new(replica, seq),
            only_at: Some(at),
        };
        match self.handle.commit(commit).await {
            Some(Ok(())) => tracing::info!(document = name.as_str(), "freed a deleted document"),
            // Another change came first.
            Some(Err(error)) if error.code == ErrorCode::Gap => self.handle.due.add(name),
            Some(Err(error)) => return Err(anyhow!("{error}")),
            None => return Err(anyhow!("the store is unavailable")),
        }
        Ok(())
    }
}
