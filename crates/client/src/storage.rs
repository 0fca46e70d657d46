//! Blocking access to a data folder, without a network or a background thread.
//!
//! Use it for short-lived tools, and to read or write many documents with one fsync. A [`Repo`](crate::Repo) on the
//! same folder picks up the changes and uploads them.
//!
//! ```text
//! store/        the log of every document
//! attachments/  the attached files, with a lock and a format version of their own
//! replicas/     one file per replica ID, locked while the ID is in use
//! ledger.json   the last relay, and each document's modification time and acknowledgements
//! tombstones/   the age of each document's unreferenced tombstones
//! journals/     the history of each document whose journal was opened
//! expired/      the copy of each document that a relay expired while it had unseen edits
//! refused/      the refused work of each document, and how its copy was replaced
//! erased/       a marker for each document whose erased content may still be in the log's files
//! plain/        a marker for each document that is plain although its name contains `.e2ee/`
//! workspaces/   the last known listing of each workspace
//! running       a shared lock, held by every `Storage`
//! lock          an exclusive lock, held by a `Transaction`
//! ```
//!
//! Several processes can share a folder, because the log is open only during a transaction, or briefly after it with
//! [`Storage::with_log_kept_open`].

pub(crate) mod attachments;
mod encryption;
mod erased;
mod expired;
mod files;
mod gc;
mod journal;
mod key_history;
mod lock;
mod open_log;
mod redo;
mod refused;
mod replica_pool;
mod sync_state;
mod transaction;
mod workspace_index;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

pub use driftwood_store::{StoreError, Stored, make_folder};

pub(crate) use self::redo::Record;
pub(crate) use self::refused::{EntryChanges, Refusals};
pub use self::replica_pool::Lease;
pub(crate) use self::sync_state::SyncState;
pub use self::transaction::Transaction;
use crate::coverage::Coverage;
use crate::error::{Error, Result};

/// A data folder. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Storage {
    folder: PathBuf,
    label: Arc<str>,
    running: gc::RunningLock,
    keeper: Option<Arc<open_log::LogKeeper>>,
    pub(crate) coverage: Coverage,
}

/// An opaque value that changes whenever a transaction writes to the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision(Option<(SystemTime, u64)>);

impl Storage {
    /// Opens a data folder. A missing folder is created, readable only by the current user.
    ///
    /// # Errors
    /// If the folder cannot be created or belongs to a relay.
    pub fn open(folder: impl AsRef<Path>) -> Result<Self> {
        let folder = folder.as_ref();
        let folder = std::path::absolute(folder).map_err(Error::io("resolve the path", folder))?;
        if folder.join("FORMAT").exists() {
            return Err(Error::RelayFolder(folder));
        }
        for path in [&folder, &folder.join("replicas")] {
            make_folder(path).map_err(Error::io("create the folder", path))?;
        }
        let running = gc::RunningLock::take(&folder.join("running"));
        Ok(Self {
            folder,
            label: "driftwood-client".into(),
            running,
            keeper: None,
            coverage: Coverage::default(),
        })
    }

    /// Sets the program name that other processes see in [`Error::Busy`].
    #[must_use]
    pub fn with_label(mut self, label: &str) -> Self {
        self.label = label.into();
        self
    }

    /// Lets transactions of this value and its clones share one opening of the log, if they follow each other closely.
    ///
    /// Opening costs time for each stored document, so this helps a process that uses transactions beside a repo on a large
    /// folder. The folder stays locked for up to 300 ms after a transaction, and for about a second while they keep coming.
    #[must_use]
    pub fn with_log_kept_open(mut self) -> Self {
        self.keeper = Some(Arc::default());
        self
    }

    /// Like [`Options::plain_prefix`](crate::Options::plain_prefix), for the transactions and repos that use the result.
    #[must_use]
    pub fn with_plain_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.coverage = self.coverage.with_plain_prefixes(&[prefix.into()]);
        self
    }

    /// Returns the folder's absolute path.
    pub fn path(&self) -> &Path {
        &self.folder
    }

    /// Reads the sync state without the folder's lock. The file is replaced atomically.
    pub(crate) fn read_sync_state(&self) -> SyncState {
        SyncState::read(&self.sync_state_path())
    }

    /// Locks the folder and opens its log. Keep the transaction short, and do not await a repo during it.
    ///
    /// # Errors
    /// If the folder stays locked for five seconds or the log cannot be opened.
    pub fn transaction(&self) -> Result<Transaction> {
        Transaction::begin(self)
    }

    /// Returns the current revision, at the cost of one `stat` call.
    pub fn revision(&self) -> Revision {
        let metadata = fs::metadata(self.sync_state_path()).ok();
        Revision(metadata.and_then(|it| Some((it.modified().ok()?, replica_pool::inode(&it)))))
    }

    fn replicas(&self) -> PathBuf {
        self.folder.join("replicas")
    }

    fn sync_state_path(&self) -> PathBuf {
        self.folder.join("ledger.json")
    }

    fn check<T>(&self, result: Result<T, StoreError>) -> Result<T> {
        result.map_err(|error| match error {
            StoreError::Corrupt { document, reason } => Error::Damaged {
                document,
                reason: reason.to_owned(),
            },
            error => Error::Store {
                path: self.folder.clone(),
                cause: Arc::new(error),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::{Doc, ReplicaId};
    use driftwood_sync::DocumentName;

    use super::*;

    #[cfg(unix)]
    #[test]
    fn a_new_data_folder_is_accessible_only_to_its_owner() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let data = folder.path().join("share/notes");
        let storage = Storage::open(&data).expect("the data folder opens");
        drop(storage.transaction().expect("the lock is free"));
        for part in ["", "store", "replicas"] {
            let meta = fs::metadata(data.join(part)).expect("the folder exists");
            assert_eq!(meta.permissions().mode() & 0o777, 0o700, "{part}");
        }
    }

    #[test]
    fn a_document_loads_if_an_edit_was_stored_after_its_container_was_erased() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let storage = Storage::open(folder.path()).expect("the data folder opens");
        let name = DocumentName::new("trip").expect("the name is valid");
        let [mut here, mut there] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        let write = |doc: &mut Doc, at, text| {
            let mut edit = doc.edit(1);
            let mut map = edit.map("notes");
            map.text("n")
                .insert(at, text)
                .expect("the offset is within the text");
            edit.commit()
        };
        let made = write(&mut there, 0, "Hello");
        here.merge(&made).expect("the delta merges");
        let mut edit = there.edit(2);
        edit.map("notes").erase("n").expect("the key exists");
        let erased = edit.commit();
        let edited = write(&mut here, 5, "!");
        let mut store = storage.transaction().expect("the lock is free");
        for delta in [made, erased, edited] {
            store
                .append(&name, &delta)
                .expect("the delta can be appended");
        }
        let doc = store.read(&name).expect("the stored data can be read");
        assert_eq!(doc.hidden_edits()[0].content, "!".into());
    }
}
