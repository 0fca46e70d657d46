//! Which reserved names have a vault, and which are declared plain. A repo shares this with its handles and its storage.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_client_core::vault::Keys;
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, KeyUse};

use crate::error::{Error, Result};

/// Clones share the keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Coverage {
    pub(crate) plain_prefixes: Arc<[String]>,
    /// The keys that the driver has, by scope.
    keys: Arc<Mutex<BTreeMap<String, Arc<Keys>>>>,
    pending_history: Arc<Mutex<Vec<KeyUse>>>,
}

impl Coverage {
    /// Returns a coverage with further plain prefixes, and without keys.
    pub(crate) fn with_plain_prefixes(&self, prefixes: &[String]) -> Self {
        Self {
            plain_prefixes: [&self.plain_prefixes, prefixes].concat().into(),
            ..Self::default()
        }
    }

    /// Replaces the keys of their scope.
    pub(crate) fn set_keys(&self, keys: &Arc<Keys>) {
        self.keys()
            .insert(keys.scope().to_owned(), Arc::clone(keys));
    }

    /// Returns the entries of the key history that must be stored before any encrypted copy is written.
    pub(crate) fn pending_history(&self) -> MutexGuard<'_, Vec<KeyUse>> {
        self.pending_history
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Agrees with [`Node::is_encrypted`](driftwood_sync::Node::is_encrypted).
    pub(crate) fn is_encrypted(&self, name: &DocumentName) -> bool {
        !self.is_plain(name.as_str())
    }

    /// Returns whether a name starts with the scope of a vault.
    pub(crate) fn is_in_scope(&self, name: &str) -> bool {
        self.keys().keys().any(|scope| name.starts_with(scope))
    }

    /// Fails if a document is encrypted and no key covers it.
    pub(crate) fn check_document(&self, name: &DocumentName) -> Result<()> {
        self.check(name.as_str(), Keys::covers)
    }

    /// Fails if the documents under a prefix are encrypted and no key covers them all.
    pub(crate) fn check_prefix(&self, prefix: &str) -> Result<()> {
        self.check(prefix, Keys::covers_prefix)
    }

    fn check(&self, name: &str, covers: fn(&Keys, &str) -> bool) -> Result<()> {
        if self.is_plain(name) || self.keys().values().any(|keys| covers(keys, name)) {
            return Ok(());
        }
        Err(Error::no_vault(name))
    }

    pub(crate) fn is_plain(&self, name: &str) -> bool {
        let is_declared = self.plain_prefixes.iter().any(|it| name.starts_with(it));
        !is_reserved(name) || (is_declared && !self.is_in_scope(name))
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Keys>>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
