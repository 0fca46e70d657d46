//! The commands `backup` and `restore` for a simulated relay.
//!
//! A backup blocks, so it runs on its own thread. That thread and the caller take turns, which keeps a run deterministic.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

use driftwood_crdt::Timeline;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, PurgeId};

use super::{AttachmentFolder, Relay};
use crate::admin::backup;
use crate::admin::revocations::RevocationStore;
use crate::history::shelf::Head;

type BackupThread = JoinHandle<anyhow::Result<Vec<u8>>>;

/// The length of each field of a frame's header.
const HEADER_FIELD_BYTES: usize = 4;

/// A buffer that stops the backup after each frame, as a slow disk would.
struct SlowFile {
    bytes: Vec<u8>,
    paused: Sender<()>,
    resumed: Receiver<()>,
}

impl Write for SlowFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        if bytes.len() != HEADER_FIELD_BYTES {
            self.paused.send(()).map_err(io::Error::other)?;
            self.resumed.recv().map_err(io::Error::other)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A backup of a running relay. Dropping it abandons the backup.
pub struct LiveBackup {
    paused: Receiver<()>,
    running: Option<(Sender<()>, BackupThread)>,
}

impl LiveBackup {
    /// Starts a backup, which pauses after its first line.
    pub fn begin(relay: &Relay, store: Arc<dyn Store>, folder: &AttachmentFolder) -> Self {
        let ((pause, paused), (resume, resumed)) = (channel(), channel());
        let (files, shelf) = (folder.store(), folder.shelf.clone());
        let builds = Arc::clone(&relay.builds);
        let thread = thread::spawn(move || {
            let mut out = SlowFile {
                bytes: Vec::new(),
                paused: pause,
                resumed,
            };
            let (revocations, stop) = (RevocationStore::None, AtomicBool::new(false));
            backup::write(
                (&*store, &builds),
                (&files, &shelf),
                (revocations, backup::Start::default()),
                &mut out,
                &stop,
            )?;
            Ok(out.bytes)
        });
        // If the thread has ended, the next step reports why.
        let _ = paused.recv();
        let running = Some((resume, thread));
        Self { paused, running }
    }

    /// Writes the next frame. Returns the whole file after the last one.
    ///
    /// # Panics
    /// If the backup has panicked.
    pub fn step(&mut self) -> Option<anyhow::Result<Vec<u8>>> {
        let (resume, _) = self.running.as_ref()?;
        if resume.send(()).is_ok() && self.paused.recv().is_ok() {
            return None;
        }
        let (_, thread) = self.running.take()?;
        Some(thread.join().expect("the backup does not panic"))
    }
}

impl Drop for LiveBackup {
    fn drop(&mut self) {
        if let Some((resume, thread)) = self.running.take() {
            drop(resume);
            let _abandoned = thread.join();
        }
    }
}

impl AttachmentFolder {
    /// Restores a backup into an empty store and a new folder.
    ///
    /// # Errors
    /// If the backup is damaged.
    pub fn restore(file: &[u8], store: &dyn Store) -> anyhow::Result<Self> {
        backup::verify(file, u64::MAX)?;
        let folder = Self::default();
        let target = (&folder.store(), &folder.shelf);
        backup::restore(file, store, target, RevocationStore::None)?;
        Ok(folder)
    }

    /// Returns a document's history as it is stored.
    ///
    /// # Errors
    /// If the history is damaged.
    pub fn stored_history(&self, name: &DocumentName) -> anyhow::Result<Option<Timeline>> {
        let bytes = self.shelf.read(PurgeId::of(name))?;
        Ok(bytes
            .map(|it| Head::decode(&it))
            .transpose()?
            .map(|it| it.1))
    }

    /// Replaces the histories with copies of those in another folder.
    pub fn copy_histories(&mut self, from: &Self) {
        self.shelf = from.shelf.fork();
    }
}
