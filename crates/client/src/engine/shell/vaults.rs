//! Passes the keys of a repo's vaults to the driver.

use std::cell::Cell;
use std::sync::Arc;

use driftwood_client_core::vault::Keys;

use super::Shell;
use crate::coverage::Coverage;
use crate::engine::cache::Report;
use crate::error::{Error, Result};
use crate::storage::Storage;
use crate::vault::{KeySignal, Vault};

pub(in crate::engine) struct Vaults {
    pub(in crate::engine) coverage: Coverage,
    pub(in crate::engine) signal: Arc<KeySignal>,
    storage: Storage,
    /// The number of entries of the key history that the storage has been given.
    recorded: Cell<usize>,
}

impl Vaults {
    pub(super) fn new(storage: &Storage) -> Self {
        Self {
            coverage: storage.coverage.clone(),
            storage: storage.clone(),
            recorded: Cell::new(0),
            signal: Arc::default(),
        }
    }
}

impl Shell {
    /// Fails if a plain document in a scope is in memory, where the checks of the storage cannot keep it from being sealed.
    pub(in crate::engine) fn check_scope(&self, scope: &str) -> Result<()> {
        let cache = self.cache.borrow();
        let plain = cache.entries.iter().find(|(name, entry)| {
            entry.replica.is_some()
                && name.as_str().starts_with(scope)
                && !self.vaults.coverage.is_encrypted(name)
        });
        plain.map_or(Ok(()), |(name, _)| Err(Error::stored_as_plain(name)))
    }

    pub(in crate::engine) fn add_vault(&self, vault: &Vault) {
        vault.subscribe(&self.vaults.signal);
        self.update_keys();
    }

    /// Installs the keys that have changed.
    ///
    /// The app's threads edit while the engine works, so a queued command could come too late for an edit that follows
    /// [`Vault::set_keys`]. Call this after reading changes and before the driver may send them.
    pub(in crate::engine) fn update_keys(&self) {
        for keys in self.vaults.signal.take() {
            self.vaults.coverage.set_keys(&keys);
            self.install(keys);
        }
        self.store_key_history();
    }

    /// Merges the key history of earlier and other processes. Call it after reading a document or a listing.
    pub(super) fn read_key_history(&self, name: &str) -> Result<()> {
        if self.vaults.coverage.is_in_scope(name) {
            self.merge_key_history(&self.vaults.storage.read_key_history()?, true);
            self.store_key_history();
        }
        Ok(())
    }

    fn store_key_history(&self) {
        let (
            node,
            Vaults {
                storage, recorded, ..
            },
        ) = (self.node(), &self.vaults);
        let history = node.key_history();
        let new = &history[recorded.replace(history.len())..];
        if !new.is_empty() {
            storage.coverage.pending_history().extend(new);
            let _retried_by_the_next_write = storage.store_key_history();
        }
    }

    fn install(&self, keys: Arc<Keys>) {
        let scope = keys.scope().to_owned();
        self.set_cipher(&scope, keys);
        self.report(Report::UploadRound);
    }
}
