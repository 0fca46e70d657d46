//! The folder's [key history](driftwood_sync::Node::key_history). Each entry is the name of an empty file in `keys/`, so
//! processes add entries without a lock.

use std::fs;
use std::io::{self, ErrorKind};

use driftwood_store::{make_folder, sync_folder};
use driftwood_sync::KeyUse;

use super::Storage;
use crate::error::{Error, Result};

const FOLDER: &str = "keys";

impl Storage {
    pub(crate) fn read_key_history(&self) -> Result<Vec<KeyUse>> {
        let folder = self.folder.join(FOLDER);
        let read = || -> io::Result<_> {
            let mut entries = Vec::new();
            for file in fs::read_dir(&folder)? {
                entries.extend(file?.file_name().to_str().and_then(KeyUse::parse));
            }
            Ok(entries)
        };
        match read() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            result => result.map_err(Error::io("read", &folder)),
        }
    }

    /// Makes the pending entries durable. After a failure they stay pending.
    pub(crate) fn store_key_history(&self) -> Result<()> {
        let mut pending = self.coverage.pending_history();
        if pending.is_empty() {
            return Ok(());
        }
        let folder = self.folder.join(FOLDER);
        let write = || {
            make_folder(&folder)?;
            sync_folder(&self.folder)?;
            for entry in &*pending {
                fs::write(folder.join(entry.to_string()), "")?;
            }
            sync_folder(&folder)
        };
        write().map_err(Error::io("write", &folder))?;
        pending.clear();
        Ok(())
    }
}
