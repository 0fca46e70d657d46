//! The entry point: a data folder with background sync.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use driftwood_sync::{DocumentName, Keep, Level};

use super::document::Wait;
use super::{Document, Options, RefusedEntry, Workspace};
use crate::engine::worker::Worker;
use crate::engine::{Engine, Listed};
use crate::error::{Error, Result};
use crate::event::{Event, Subscribers, Subscription};
use crate::status::Status;
use crate::storage::Storage;
use crate::vault::Vault;

/// A folder of documents that syncs with a relay in the background.
///
/// Clones share one connection and one replica ID. The futures work on any executor. Dropping the last clone and the
/// last document blocks until all edits are stored; call [`close`](Self::close) to see whether that succeeded.
#[derive(Clone)]
pub struct Repo {
    worker: Arc<Worker>,
    storage: Storage,
}

impl Repo {
    /// Opens or creates a data folder with default options. This call blocks on the disk.
    ///
    /// If the folder has no other user, it also spends up to about 250 ms on garbage collection.
    ///
    /// # Errors
    /// If the folder cannot be read or written.
    pub fn open(folder: impl AsRef<Path>) -> Result<Self> {
        Self::open_with(folder, Options::default())
    }

    /// Like [`open`](Self::open), with options.
    ///
    /// # Errors
    /// If the folder cannot be read or written.
    pub fn open_with(folder: impl AsRef<Path>, options: Options) -> Result<Self> {
        let storage = Storage::open(folder)?;
        // Ignore a failed collection: a full disk or one damaged document must not prevent reading. Either is reported when it
        // affects the app.
        let _ = storage.collect_garbage();
        Self::with_storage(storage, options)
    }

    /// Starts a repo on an open folder, without garbage collection.
    ///
    /// # Errors
    /// If the folder cannot be read or written.
    pub fn with_storage(mut storage: Storage, options: Options) -> Result<Self> {
        storage.coverage = storage
            .coverage
            .with_plain_prefixes(&options.0.plain_prefixes);
        // The app may begin a transaction before the engine's thread has started.
        for vault in &options.0.vaults {
            storage.coverage.set_keys(&vault.current());
        }
        let worker = Worker::spawn(&storage, options.0)?;
        Ok(Self {
            worker: Arc::new(worker),
            storage,
        })
    }

    /// Returns the data folder, for listing documents and for bulk access.
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// Starts syncing with a relay, in place of any previous one. It does not wait for the network.
    ///
    /// The URL starts with `ws://`, `wss://`, `http://`, `https://` or `quic://`, and may have a proxy's path.
    /// QUIC needs the `quic` feature and falls back to `wss://`.
    /// The repo reconnects with exponential backoff.
    ///
    /// # Errors
    /// If the URL is malformed.
    pub async fn connect(&self, url: &str) -> Result<()> {
        let url = url.to_owned();
        self.worker.call(move |engine| engine.connect(&url)).await
    }

    /// Stops syncing until the next [`connect`](Self::connect).
    pub fn disconnect(&self) {
        self.worker.send(Engine::disconnect);
    }

    /// Replaces the authentication token, and reconnects if the relay refused the previous one.
    pub fn set_token(&self, token: impl Into<String>) {
        let token = token.into();
        self.worker.send(|engine| engine.set_token(token));
    }

    /// Like [`Options::vault`], for a running repo. Documents that lacked their keys are retried at once.
    ///
    /// # Errors
    /// If the repo is closed. `DECRYPTION_FAILED` if a plain document in the scope is open; the vault is then not added.
    pub async fn add_vault(&self, vault: &Vault) -> Result<()> {
        let vault = vault.clone();
        self.worker
            .call(move |engine| engine.add_vault(&vault))
            .await?;
        self.worker.wait_until(|_| Ok(true)).await
    }

    /// Opens a document. If this device has nothing of it, the call waits for its first download, so [`connect`](Self::connect) first.
    ///
    /// If the repo is offline or refused, or the relay is silent for two seconds, it returns an empty document that is not
    /// [`loaded`](crate::DocumentStatus::loaded). A stored document opens without the network.
    ///
    /// # Errors
    /// If the name is not 1 to 256 bytes long, or the stored copy cannot be read. `KEY_MISSING` if the name contains `.e2ee/`
    /// and no [`Vault`] covers it.
    pub async fn doc(&self, name: impl AsRef<str>) -> Result<Document> {
        let name = DocumentName::new(name.as_ref())?;
        Document::open(&self.worker, name, Wait::ForDownload).await
    }

    /// Like [`doc`](Self::doc), but never waits for the network. Use it for a name that you have just made up, or to show the
    /// download's progress. The document syncs like any other.
    ///
    /// # Errors
    /// As for [`doc`](Self::doc).
    pub async fn local_doc(&self, name: impl AsRef<str>) -> Result<Document> {
        let name = DocumentName::new(name.as_ref())?;
        Document::open(&self.worker, name, Wait::Never).await
    }

    /// Opens the workspace of all documents whose names start with `prefix`, and downloads them in the background.
    /// Without a stored list, it waits for the relay's as [`doc`](Self::doc) waits for a document.
    /// If the prefix lacks `.e2ee/`, the workspace omits encrypted documents.
    ///
    /// # Errors
    /// `KEY_MISSING` if the prefix contains `.e2ee/` and no [`Vault`] covers it. Also if it exceeds 256 bytes or the folder cannot be read.
    pub async fn workspace(&self, prefix: &str) -> Result<Workspace> {
        self.workspace_with(prefix, Keep::All).await
    }

    /// Like [`workspace`](Self::workspace). [`Keep::Opened`] lists every name, but updates only stored documents.
    /// If one prefix is opened in both modes, [`Keep::All`] applies.
    ///
    /// # Errors
    /// As for [`workspace`](Self::workspace).
    pub async fn workspace_with(&self, prefix: &str, keep: Keep) -> Result<Workspace> {
        Workspace::subscribe(&self.worker, prefix, keep, Wait::ForDownload).await
    }

    /// Like [`workspace_with`](Self::workspace_with), but never waits for the network.
    ///
    /// # Errors
    /// As for [`workspace`](Self::workspace).
    pub async fn local_workspace(&self, prefix: &str, keep: Keep) -> Result<Workspace> {
        Workspace::subscribe(&self.worker, prefix, keep, Wait::Never).await
    }

    /// Syncs documents in the background without keeping their content in memory.
    /// [`synced`](Self::synced) waits until they are saved at `level`, and at least on the relay.
    pub fn track(&self, names: impl IntoIterator<Item = DocumentName>, level: Level) {
        let (names, level) = (Vec::from_iter(names), level.max(Level::Relay));
        self.worker.send(move |engine| {
            for name in &names {
                engine.track(name, level);
            }
            engine.attachments.rescan();
        });
    }

    /// Waits until all open and background documents are downloaded and uploaded, and the relay has their attachments.
    /// It stays pending while offline.
    ///
    /// # Errors
    /// If there is no relay, the login is refused or storage fails. If a document is refused, the others finish
    /// first, and [`status`](Self::status) names it. Purged documents are skipped. [`Error::Refused`] if an edit has
    /// left its document during the wait.
    pub async fn synced(&self) -> Result<()> {
        let start = |it: &mut Engine| Ok((it.ask_relay(), it.set_aside_count()));
        let (probe, set_aside) = self.worker.call(start).await?;
        let is_synced = move |it: &Engine| Ok(it.is_repo_synced()? && it.has_answer(probe));
        self.worker.wait_until(is_synced).await?;
        (self
            .worker
            .call(move |it| it.check_set_aside(set_aside, None)))
        .await
    }

    /// Lists the work that a relay has refused, oldest first. It works offline, and includes documents that are not open.
    ///
    /// # Errors
    /// If the data folder cannot be read.
    pub async fn refused(&self) -> Result<Vec<RefusedEntry>> {
        RefusedEntry::list(&self.worker, Listed::All).await
    }

    /// Returns the connection state and the progress of each document, in O(documents).
    ///
    /// # Errors
    /// If the repo is closed.
    pub async fn status(&self) -> Result<Status> {
        self.worker.poll(|engine| Ok(Some(engine.status()))).await
    }

    /// Picks up what a [`Transaction`](crate::storage::Transaction) has stored now, instead of within 200 ms. It does not wait.
    pub fn refresh(&self) {
        // The engine checks the data folder after each command.
        self.worker.send(|_| {});
    }

    /// Subscribes to future events. Subscribe before connecting to receive all of them.
    pub fn events(&self) -> Subscription<Event> {
        let (subscriber, subscription) = Subscribers::channel();
        self.worker.send(|engine| engine.events.extend(subscriber));
        subscription
    }

    /// Stores all edits and closes the repo and its clones. Open documents stay readable.
    ///
    /// Queued messages get up to three seconds to leave. Unacknowledged changes are uploaded on the next run.
    ///
    /// # Errors
    /// If the edits could not be stored, or the repo is already closed.
    pub async fn close(&self) -> Result<()> {
        self.worker.close().await.map_err(|_| Error::Closed)?
    }
}

impl fmt::Debug for Repo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Repo").field(&self.storage.path()).finish()
    }
}
