//! Frees the space of discarded documents, and under `--expire` that of deleted documents and unused attachments.
//!
//! One task examines a document when it is deleted or restored, when one of its periods ends, and in a periodic pass over the store.
//! Every step can be repeated, and several relays may take it at once.

pub(crate) mod content;
pub(crate) mod notes;
mod visit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use driftwood_net::clock;
use driftwood_store::Store;
use driftwood_sync::{deletion, DocumentName, PurgeId};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::notes::{Note, Notebook};
use crate::attachments::Attachments;
use crate::builds::Builds;
use crate::history::History;
use crate::pipeline::handle::Handle;
use crate::settings::expiry::Retention;

/// The longest time between two passes. There are at least four within the shortest retention period.
const PASS_INTERVAL_MAX: Duration = Duration::from_secs(86_400);

/// The longest wait for the first pass. A relay that was down catches up with its peers and clients meanwhile.
const START_DELAY: Duration = Duration::from_secs(10 * 60);

/// The longest sleep. On a shared database, the notes of other relays are read at this interval.
const WAKE_INTERVAL: Duration = Duration::from_secs(30);

/// The files of discarded documents count towards no quota, so the oldest go early when all of them together exceed this.
const RELEASED_BYTES_MAX: u64 = 1 << 30;

const PAGE_DOCUMENTS: usize = 256;

/// The shared state of the blocking steps.
pub(crate) struct Parts {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) builds: Arc<Builds>,
    pub(crate) notebook: Arc<Notebook>,
    pub(crate) history: Arc<History>,
}

pub(crate) struct Sweeper {
    parts: Arc<Parts>,
    retention: Retention,
    handle: Handle,
    attachments: Option<Arc<Attachments>>,
    interval: Duration,
    next_pass_ms: u64,
    /// When each document must be examined again.
    timers: BTreeMap<DocumentName, u64>,
    /// A hash of the version and the files that each document had when it was last examined.
    seen: BTreeMap<PurgeId, u64>,
    /// The documents whose notes have been applied to their attachments.
    applied: BTreeSet<PurgeId>,
}

fn now_ms() -> u64 {
    clock::system().as_millis()
}

impl Parts {
    /// Lists the deleted documents that may have something to free. Blocks.
    fn deleted(&self) -> Result<Vec<DocumentName>> {
        let (mut found, mut from) = (Vec::new(), String::new());
        loop {
            let names = match self.notebook.database() {
                Some(database) => database.maybe_deleted(&from, PAGE_DOCUMENTS)?,
                None => self.store.names(&from, PAGE_DOCUMENTS)?,
            };
            let Some(last) = names.last() else {
                return Ok(found);
            };
            from = format!("{last}\0");
            let stored = self.store.describe(&names)?.into_iter();
            found.extend(
                stored
                    .filter(|it| deletion::is_deleted(&it.version))
                    .map(|it| it.name),
            );
        }
    }
}

impl Sweeper {
    pub(crate) fn new(
        parts: Parts,
        retention: Retention,
        handle: Handle,
        attachments: Option<Arc<Attachments>>,
    ) -> Self {
        let interval = retention.shortest().map_or(PASS_INTERVAL_MAX, |it| it / 4);
        let interval = interval.min(PASS_INTERVAL_MAX);
        Self {
            parts: Arc::new(parts),
            retention,
            handle,
            attachments,
            interval,
            next_pass_ms: now_ms() + interval.min(START_DELAY).as_millis() as u64,
            timers: BTreeMap::new(),
            seen: BTreeMap::new(),
            applied: BTreeSet::new(),
        }
    }

    /// Never returns.
    pub(crate) async fn run(mut self) {
        self.apply_notes().await;
        let mut reloaded = tokio::time::Instant::now();
        loop {
            let pause = Duration::from_millis(self.next_ms().saturating_sub(now_ms()));
            let _ = timeout(pause.min(WAKE_INTERVAL), self.handle.due.wait()).await;
            let is_shared = self.attachments.is_some() && self.parts.notebook.database().is_some();
            if is_shared && reloaded.elapsed() >= WAKE_INTERVAL {
                reloaded = tokio::time::Instant::now();
                let notebook = Arc::clone(&self.parts.notebook);
                let _ = spawn_blocking(move || notebook.reload(None)).await;
                self.apply_notes().await;
            }
            self.step().await;
        }
    }

    /// When [`Self::step`] next has work.
    pub(crate) fn next_ms(&self) -> u64 {
        if !self.handle.due.is_empty() {
            return 0;
        }
        self.timers
            .values()
            .fold(self.next_pass_ms, |next, &it| next.min(it))
    }

    /// Examines the documents that are due.
    pub(crate) async fn step(&mut self) {
        let (now, mut names) = (now_ms(), self.handle.due.take());
        self.timers.retain(|name, time| {
            names.extend((*time <= now).then(|| name.clone()));
            *time > now
        });
        // The second condition holds after the clock was set back.
        let interval_ms = self.interval.as_millis() as u64;
        if now >= self.next_pass_ms || now + interval_ms < self.next_pass_ms {
            match self.list().await {
                Ok(all) => names.extend(all),
                Err(error) => tracing::warn!(%error, "cannot list the documents that may expire"),
            }
            self.next_pass_ms = now_ms() + interval_ms;
        }
        if names.is_empty() {
            return;
        }
        for name in &names {
            self.try_visit(name, None).await;
            // A long pass must not delay a discard.
            for name in self.handle.due.take() {
                self.try_visit(&name, None).await;
            }
        }
        self.limit_released().await;
        let notebook = Arc::clone(&self.parts.notebook);
        let _ = spawn_blocking(move || notebook.save()).await;
    }

    /// Lists the documents of a pass, and drops the notes of all others.
    async fn list(&mut self) -> Result<BTreeSet<DocumentName>> {
        let parts = Arc::clone(&self.parts);
        let deleted = spawn_blocking(move || {
            parts.notebook.reload(None);
            parts.deleted()
        });
        let mut names = BTreeSet::from_iter(deleted.await??);
        names.extend(self.attachments.iter().flat_map(|it| it.documents()));
        let ids: BTreeSet<PurgeId> = names.iter().map(PurgeId::of).collect();
        self.seen.retain(|id, _| ids.contains(id));
        let notebook = &self.parts.notebook;
        let others: Vec<_> = notebook.read(|all| {
            let others = all.iter().filter(|(id, _)| !ids.contains(id));
            others.map(|(&id, note)| (id, note.clone())).collect()
        });
        for (id, mut note) in others {
            // A relay on a shared database may not have listed the bucket yet.
            let is_shared = notebook.database().is_some();
            note.unused.retain(|_, it| {
                is_shared && it.due_ms + PASS_INTERVAL_MAX.as_millis() as u64 > now_ms()
            });
            note.freed.retain(|_, until| *until > now_ms());
            notebook.set(
                id,
                Note {
                    deleted: None,
                    ..note
                },
            );
        }
        self.apply_notes().await;
        Ok(names)
    }

    /// Tells the attachments which files are unused.
    async fn apply_notes(&mut self) {
        let Some(attachments) = &self.attachments else {
            return;
        };
        let mut all: BTreeMap<_, _> = self.parts.notebook.read(|all| {
            let files = all.iter().map(|(&id, note)| (id, note.disuse()));
            files.filter(|(_, it)| !it.is_empty()).collect()
        });
        for id in std::mem::replace(&mut self.applied, all.keys().copied().collect()) {
            all.entry(id).or_default();
        }
        for (id, files) in all {
            attachments.set_unused(id, files).await;
        }
    }

    /// Deletes the oldest files of discarded documents, if those take too much space.
    async fn limit_released(&mut self) {
        let mut released: Vec<(u64, u64, PurgeId)> = self.parts.notebook.read(|all| {
            let files = all
                .iter()
                .flat_map(|(&id, note)| note.unused.values().map(move |it| (id, it)));
            let files = files.filter(|(_, it)| it.is_released);
            files.map(|(id, it)| (it.since_ms, it.size, id)).collect()
        });
        released.sort_unstable();
        let mut bytes = 0u64;
        while let Some(&(_, size, _)) = released.last() {
            bytes = bytes.saturating_add(size);
            if bytes > RELEASED_BYTES_MAX {
                break;
            }
            released.pop();
        }
        let Some(&(early_ms, ..)) = released.last() else {
            return;
        };
        let ids: BTreeSet<PurgeId> = released.into_iter().map(|(.., id)| id).collect();
        let names = self.attachments.as_ref().map(|it| it.documents());
        for name in names.unwrap_or_default() {
            if ids.contains(&PurgeId::of(&name)) {
                self.try_visit(&name, Some(early_ms)).await;
            }
        }
    }

    /// The next pass repeats a visit that fails.
    async fn try_visit(&mut self, name: &DocumentName, early_ms: Option<u64>) {
        if let Err(error) = self.visit(name, early_ms).await {
            tracing::warn!(document = name.as_str(), %error, "cannot check what may expire in a document");
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        name: &DocumentName,
        work: impl FnOnce(&Parts, &DocumentName) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (parts, name) = (Arc::clone(&self.parts), name.clone());
        spawn_blocking(move || work(&parts, &name)).await?
    }
}
