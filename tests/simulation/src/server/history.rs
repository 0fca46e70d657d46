//! The history of a relay's machine: the names that users were given, and live backups.

use std::collections::BTreeSet;
use std::sync::Arc;

use driftwood_crdt::{Doc, Timeline};
use driftwood_relay::config::Options;
use driftwood_relay::simulation::{AttachmentFolder, LiveBackup};
use driftwood_store::{SimulatedDisk, Store};
use driftwood_sync::DocumentName;

use super::{Server, Versions};
use crate::story::Setup;

/// The `--memory` of a story with little memory.
const LITTLE_MEMORY: &str = "18MiB";

/// An erasure leaves new backups when the next version ends, which takes at most ten times `--history-idle`.
pub(crate) const ERASURE_MS: u64 = 10_000;

/// A version that the relay has confirmed as named.
#[derive(Clone)]
pub(crate) struct Named {
    pub(crate) document: DocumentName,
    pub(crate) id: u64,
    pub(crate) label: String,
    /// The document when it was named.
    pub(crate) state: Doc,
}

struct Running {
    backup: LiveBackup,
    frame_ms: u64,
    due: u64,
    /// The names that the relay had confirmed when the backup began.
    names: Vec<Named>,
    overdue: Versions,
}

/// A document in a backup.
pub(crate) struct BackedUp {
    pub(crate) name: DocumentName,
    pub(crate) log: Vec<Arc<[u8]>>,
    pub(crate) history: Option<Timeline>,
}

/// A finished backup.
pub(crate) struct Backup {
    pub(crate) documents: Vec<BackedUp>,
    /// The changes that the relay had held for [`ERASURE_MS`] when the backup began.
    pub(crate) overdue: Versions,
}

#[derive(Default)]
pub(crate) struct Histories {
    pub(crate) names: Vec<Named>,
    /// The names that the last backup must have.
    backed_up: Vec<Named>,
    running: Option<Running>,
    /// Each time at which the running relay's documents changed, with their versions.
    arrivals: Vec<(u64, Versions)>,
    /// Whether a full disk may have made a checkpoint fail.
    was_full: bool,
    /// Whether the histories were ever newer than the documents.
    pub(crate) were_ahead: bool,
}

pub(super) fn configure(options: &mut Options, setup: &Setup) {
    if setup.has_history {
        options.history.push("*".into());
        options.history_idle = Some("1s".into());
        options.history_keep = Some("all=10s,5s=forever".into());
    }
    options.memory = setup.has_little_memory.then(|| LITTLE_MEMORY.into());
}

impl Histories {
    pub(super) fn next_wake(&self) -> Option<u64> {
        self.running.as_ref().map(|it| it.due)
    }

    /// Records that the relay's process has ended.
    pub(super) fn stop(&mut self) {
        (self.running, self.arrivals) = (None, Vec::new());
    }

    pub(super) fn back_up(&mut self) {
        self.backed_up = self.names.clone();
    }

    pub(super) fn restore(&mut self) {
        self.stop();
        self.names = self.backed_up.clone();
    }

    /// Ends the promise for the versions of a document that have none of these IDs.
    pub(crate) fn forget(&mut self, document: &DocumentName, kept: &BTreeSet<u64>) {
        let running = self.running.as_mut().map(|it| &mut it.names);
        for names in running.into_iter().chain([&mut self.names]) {
            names.retain(|it| it.document != *document || kept.contains(&it.id));
        }
    }
}

impl Server {
    /// Does the start-up work of the history task and the checkpoint thread.
    pub(super) fn start_histories(&mut self) {
        if let Some(process) = self.process.as_mut().filter(|_| self.setup.has_history) {
            process.relay.sweep_histories().expect("the log is intact");
            process.relay.retry_checkpoints();
            process.relay.end_versions();
        }
    }

    /// Does the work that is due for the histories. Call it after the store's work.
    pub(super) fn keep_histories(&mut self, now: u64) {
        let Some(process) = self.process.as_mut().filter(|_| self.setup.has_history) else {
            return;
        };
        let (histories, is_full) = (&mut self.histories, now < self.full_until);
        if is_full {
            histories.arrivals.clear();
        } else if histories
            .arrivals
            .last()
            .is_none_or(|it| it.1.0 != self.holds.0)
        {
            histories.arrivals.push((now, self.holds.clone()));
        }
        if std::mem::replace(&mut histories.was_full, is_full) && !is_full {
            process.relay.retry_checkpoints();
        }
    }

    /// Starts a backup that takes `frame_ms` for each frame, in place of one that is running.
    pub(crate) fn begin_backup(&mut self, now: u64, frame_ms: u64) {
        let Some(process) = &mut self.process else {
            return;
        };
        process.relay.end_versions();
        let mut arrivals = self.histories.arrivals.iter();
        let overdue = arrivals.rfind(|(time, _)| time + ERASURE_MS <= now);
        self.histories.running = Some(Running {
            backup: LiveBackup::begin(&process.relay, process.store.clone(), &self.files.folder),
            frame_ms,
            due: now,
            names: self.histories.names.clone(),
            overdue: overdue.map_or_default(|it| it.1.clone()),
        });
    }

    /// Writes the backup's frames that are due. A finished backup becomes the one that the next restore uses.
    pub(crate) fn continue_backup(&mut self, now: u64) -> Option<Backup> {
        let running = self.histories.running.as_mut()?;
        let result = loop {
            if running.due > now {
                return None;
            }
            running.due = now + running.frame_ms;
            if let Some(result) = running.backup.step() {
                break result;
            }
        };
        let Running { names, overdue, .. } = self.histories.running.take()?;
        let file = result.expect("the backup succeeds");
        let disk = SimulatedDisk::default();
        let store = disk.open().expect("an empty log opens");
        let folder = AttachmentFolder::restore(&file, &store).expect("the backup is intact");
        let documents = store.documents().expect("the log is intact").into_iter();
        let documents = documents.map(|it| BackedUp {
            log: store.load(&it.name).expect("the log is intact"),
            history: folder
                .stored_history(&it.name)
                .expect("the history is intact"),
            name: it.name,
        });
        let documents = documents.collect();
        drop(store);
        (self.backup, self.files.backup) = (disk, folder);
        self.histories.backed_up = names;
        self.backup_knows_peer = false;
        Some(Backup { documents, overdue })
    }

    /// Restores the last backup but keeps the histories, like a copy of the data folder that has reached them last.
    pub(crate) fn restore_documents(&mut self, now: u64) {
        let (newer, names) = (self.files.folder.copy(), self.histories.names.clone());
        self.restore(now);
        self.files.folder.copy_histories(&newer);
        let is_kept = |old: &Named| names.iter().any(|it| it.label == old.label);
        self.histories.names.retain(is_kept);
        self.histories.were_ahead = true;
    }
}
