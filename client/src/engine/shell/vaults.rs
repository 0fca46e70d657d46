//! Passes the keys of a repo's vaults to the driver.

use std::sync::Arc;

use driftwood_client_core::vault::Keys;

use super::Shell;
use crate::coverage::Coverage;
use crate::engine::cache::Report;
use crate::error::{Error, Result};
use crate::vault::{KeySignal, Vault};

pub(in crate::engine) struct Vaults {
    pub(in crate::engine) coverage: Coverage,
    pub(in crate::engine) signal: Arc<KeySignal>,
}

impl Vaults {
    pub(super) fn new(coverage: Coverage) -> Self {
        Self {
            coverage,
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
    }

    fn install(&self, keys: Arc<Keys>) {
        let scope = keys.scope().to_owned();
        self.set_cipher(&scope, keys);
        self.report(Report::UploadRound);
    }
}
