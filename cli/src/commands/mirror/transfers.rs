//! Copies attachments between the mirrored folder and the data folder in the background. The repo uploads and downloads them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use driftwood_client::{DownloadOptions, Repo};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::Instant;

use crate::folder::Folder;
use crate::mirror::{Transfer, TransferKey, TransferKind, TransferResults, incoming_path};
use crate::note;

const CONCURRENT_MAX: usize = 8;
/// The pause before the first retry. It doubles with each attempt, at most eight times.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A download fails while its author is still uploading, so only a later failure is reported.
const QUIET_ATTEMPTS: u32 = 4;

pub(super) struct Transfers {
    repo: Repo,
    folder: Folder,
    pub(super) results: TransferResults,
    tasks: JoinSet<(TransferKey, Result<()>)>,
    running: BTreeSet<TransferKey>,
    /// How often each requested transfer has been started, and when it may start again.
    attempts: BTreeMap<TransferKey, (u32, Instant)>,
    slots: Arc<Semaphore>,
}

impl Transfers {
    pub(super) fn new(repo: Repo, folder: Folder) -> Self {
        Self {
            repo,
            folder,
            results: TransferResults::new(),
            tasks: JoinSet::new(),
            running: BTreeSet::new(),
            attempts: BTreeMap::new(),
            slots: Arc::new(Semaphore::new(CONCURRENT_MAX)),
        }
    }

    /// Starts the transfers that a pass has requested, and forgets those that it no longer needs.
    pub(super) fn request(&mut self, transfers: Vec<Transfer>, is_online: bool) {
        let mut previous = std::mem::take(&mut self.attempts);
        for transfer in transfers {
            let key = transfer.key();
            let mut attempts = previous.remove(&key).unwrap_or((0, Instant::now()));
            if transfer.kind != TransferKind::Upload && !is_online {
                continue;
            }
            if attempts.1 <= Instant::now() && self.running.insert(key.clone()) {
                attempts.0 += 1;
                let task = run(self.repo.clone(), self.folder.clone(), transfer);
                let (slots, key) = (Arc::clone(&self.slots), key.clone());
                self.tasks.spawn(async move {
                    let _slot = slots.acquire().await;
                    (key, task.await)
                });
            }
            self.attempts.insert(key, attempts);
        }
        self.results
            .retain(|key, result| result.is_ok() || self.attempts.contains_key(key));
    }

    /// Waits until a transfer ends or a retry is due. This method is cancel safe.
    pub(super) async fn changed(&mut self) {
        let waiting = self
            .attempts
            .iter()
            .filter(|(key, _)| !self.running.contains(*key));
        let retry = waiting.map(|(_, (_, due))| *due).min();
        tokio::select! {
            Some(ended) = self.tasks.join_next() => self.finish(ended.expect("a transfer does not panic")),
            () = tokio::time::sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {}
            else => std::future::pending().await,
        }
    }

    /// Collects the transfers that have ended, and returns whether there were any.
    pub(super) fn has_changed(&mut self) -> bool {
        let running = self.running.len();
        while let Some(ended) = self.tasks.try_join_next() {
            self.finish(ended.expect("a transfer does not panic"));
        }
        self.running.len() < running
    }

    fn finish(&mut self, (key, result): (TransferKey, Result<()>)) {
        self.running.remove(&key);
        let mut is_quiet = false;
        if let Some((attempts, due)) = self.attempts.get_mut(&key) {
            *due = Instant::now() + RETRY_DELAY * (1 << attempts.saturating_sub(1).min(8));
            is_quiet = *attempts <= QUIET_ATTEMPTS;
        }
        if result.is_ok() || !is_quiet {
            self.results
                .insert(key, result.map_err(|error| format!("{error:#}")));
        }
    }

    /// Returns whether a transfer is running, or will be retried before its failure is reported.
    pub(super) fn is_busy(&self) -> bool {
        !self.running.is_empty()
            || self
                .attempts
                .values()
                .any(|(attempts, _)| *attempts <= QUIET_ATTEMPTS)
    }
}

async fn run(repo: Repo, folder: Folder, transfer: Transfer) -> Result<()> {
    let Transfer {
        document,
        path,
        reference,
        kind,
    } = transfer;
    let doc = repo.local_doc(&document).await?;
    if kind == TransferKind::Download {
        let content = doc
            .attachment_with(&reference, DownloadOptions::default().wait(false))
            .await?;
        let target = incoming_path(&document, reference.sha256());
        spawn_blocking(move || folder.write_from(&target, content)).await??;
        // The mirrored folder has the content now, so the data folder needs no copy.
        return Ok(doc.evict_attachments().await?);
    }
    if matches!(kind, TransferKind::Refill(_)) {
        // A version that was replaced or erased meanwhile must not return to the relay.
        let is_current = doc
            .read(note::attachment)
            .is_some_and(|it| it.sha256() == reference.sha256());
        if !is_current || doc.relay_has_attachment(&reference).await? {
            return Ok(());
        }
    }
    let attached = doc.attach_file(folder.resolve(&path)?).await?;
    ensure!(
        attached.sha256() == reference.sha256(),
        "the file changed while it was copied"
    );
    Ok(())
}
