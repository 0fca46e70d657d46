//! A simulated computer that runs the real mirror on a folder and a store in memory.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use driftwood_client::DocumentName;

use super::memory::{Logs, MemoryFolder, MemoryStore};
use crate::batch::Batch;
use crate::mirror::{
    Files as _, Log, Message, Mirror, Outcome, Pass, Relay, Transfer, TransferKind,
    TransferResults, hash, incoming_path,
};

/// The content of all attachments, by hash.
pub(super) type Blobs = BTreeMap<String, Vec<u8>>;

pub(super) struct Computer {
    pub(super) folder: MemoryFolder,
    pub(super) store: MemoryStore,
    name: String,
    mirror: Option<Mirror>,
    log: Log,
    transfers: TransferResults,
    wanted: BTreeSet<DocumentName>,
    pub(super) now_ms: u64,
    pub(super) is_online: bool,
    /// Whether a mass deletion needs a confirmation.
    pub(super) is_guarded: bool,
    /// Every action that the mirror has reported, with its path and its target.
    pub(super) actions: Vec<(&'static str, String, Option<String>)>,
}

impl Computer {
    pub(super) fn new(number: u64, lacks_ids: bool) -> Self {
        let folder = MemoryFolder {
            lacks_ids,
            ..MemoryFolder::default()
        };
        Self {
            store: MemoryStore {
                lifetime: folder.lifetime.clone(),
                replica: (number + 1) << 16,
                ..MemoryStore::default()
            },
            name: number.to_string(),
            mirror: None,
            log: Log::default(),
            transfers: TransferResults::new(),
            wanted: BTreeSet::new(),
            now_ms: 1_800_000_000_000,
            is_online: true,
            is_guarded: false,
            actions: Vec::new(),
            folder,
        }
    }

    fn batch(&self) -> Result<Batch> {
        Batch::on(Box::new(self.store.clone()), self.now_ms)
    }

    pub(super) fn upload(&self, relay: &mut Logs) {
        if self.is_online {
            relay.receive(&self.store.logs.borrow());
        }
    }

    /// Scans the folder, after starting the mirror if it was killed.
    pub(super) fn scan(&mut self) -> Result<()> {
        let mut scan = || {
            if self.mirror.is_none() {
                let mut mirror = Mirror::open(
                    Box::new(self.folder.clone()),
                    self.batch()?,
                    &mut self.log,
                    self.now_ms,
                )?;
                mirror.tidy(false, self.now_ms)?;
                self.mirror = Some(mirror);
            }
            let mirror = self.mirror.as_mut().expect("the mirror was started above");
            mirror.scan(false, &mut self.log, self.now_ms).map(drop)
        };
        let result = scan();
        self.conclude(result)
    }

    /// Downloads from the relay and runs a pass. Returns whether the mirror has more to do.
    pub(super) fn sync(&mut self, relay: &Logs, blobs: &mut Blobs) -> Result<bool> {
        let Some(mut mirror) = self.mirror.take() else {
            return Ok(true);
        };
        let view = self.download(relay);
        let pass = Pass {
            relay: &view,
            purged: &BTreeSet::new(),
            transfers: &self.transfers,
            claimant: &self.name,
            allows_mass_deletion: !self.is_guarded,
            on_stored: &|| {},
            now_ms: self.now_ms,
            outcome: Outcome::default(),
        };
        let batch = self.batch()?;
        let mut is_busy = true;
        let result = mirror.sync(pass, batch, &mut self.log).and_then(|outcome| {
            is_busy = outcome.has_progressed
                || !outcome.transfers.is_empty()
                || mirror.has_changes()
                || mirror.next_scan_ms(self.now_ms).is_some();
            self.wanted.extend(outcome.wanted);
            outcome
                .transfers
                .iter()
                .try_for_each(|it| self.transfer(it, blobs))
        });
        self.mirror = Some(mirror);
        self.conclude(result).map(|()| is_busy)
    }

    fn download(&self, relay: &Logs) -> Relay {
        if !self.is_online {
            return Relay::Unreachable;
        }
        let mut logs = self.store.logs.borrow_mut();
        logs.receive(relay);
        let documents = logs
            .0
            .keys()
            .chain(&self.wanted)
            .cloned()
            .chain([crate::note::notebook()]);
        Relay::Connected(
            documents
                .filter(|it| relay.version(it) == logs.version(it))
                .collect(),
        )
    }

    fn transfer(&mut self, transfer: &Transfer, blobs: &mut Blobs) -> Result<()> {
        let wanted = transfer.reference.sha256();
        if transfer.kind == TransferKind::Download {
            return self
                .folder
                .write(&incoming_path(&transfer.document, wanted), &blobs[wanted]);
        }
        if let Some(bytes) = self
            .folder
            .read(&transfer.path)?
            .filter(|it| hash(it) == wanted)
        {
            blobs.insert(wanted.to_owned(), bytes);
            self.transfers.insert(transfer.key(), Ok(()));
        }
        Ok(())
    }

    /// Collects the messages, and ends the process if its lifetime is over. Any other error fails the story.
    fn conclude(&mut self, result: Result<()>) -> Result<()> {
        for message in self.log.messages.drain(..) {
            if let Message::Action { action, path, to } = message {
                self.actions.push((action, path, to));
            }
        }
        if !self.folder.lifetime.has_ended() {
            return result;
        }
        self.folder.lifetime.0.set(None);
        self.store.replica += u64::from(self.store.is_replica_retired.take());
        (self.mirror, self.log) = (None, Log::default());
        self.transfers.clear();
        Ok(())
    }

    /// Returns whether the mirror has read a file with this line.
    pub(super) fn has_read(&self, line: &str) -> bool {
        let disk = self.folder.disk.borrow();
        let mut bases = disk
            .nodes
            .keys()
            .filter(|it| it.starts_with(".driftwood/bases/"));
        bases.any(|it| disk.text(it).split(' ').any(|word| word == line))
    }

    pub(super) fn check_problems(&self) -> Result<()> {
        if self.log.has_problems() {
            bail!("mirror {} still skips a file", self.name);
        }
        Ok(())
    }

    pub(super) fn files(&self) -> BTreeMap<String, String> {
        let disk = self.folder.disk.borrow();
        disk.visible()
            .map(|it| (it.clone(), disk.text(it)))
            .collect()
    }
}
