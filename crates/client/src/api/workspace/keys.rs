//! Resealing a workspace, and rotating its key.

use std::collections::BTreeSet;
use std::sync::Arc;

use driftwood_client_core::code;
use driftwood_sync::encryption::KeyId;
use driftwood_sync::{DocumentName, DocumentState, ErrorCode};
use futures_util::{StreamExt as _, stream};

use super::Workspace;
use crate::error::{Error, Result};
use crate::vault::{Vault, generate_key};

/// How many documents are open at a time.
const CONCURRENT_RESEALS: usize = 8;

impl Workspace {
    /// Waits for the relay's listing, and [reseals](crate::Document::reseal) every document. That includes the deleted and discarded ones,
    /// which stay so. It stays pending while offline.
    ///
    /// # Errors
    /// [`Error::Reseal`] for the first document that fails, after all others have been tried. `INVALID_ARGUMENT` if the workspace is
    /// not encrypted. Also if there is no relay, or it refuses the prefix.
    pub async fn reseal(&self) -> Result<()> {
        self.reseal_all(|_, _| {}).await
    }

    /// Generates a key, waits until `store_keys` has stored the new list, and then reseals every document under that key.
    /// `on_progress` gets the numbers of resealed and of all documents. It stays pending while offline.
    ///
    /// `store_keys` must fail if the stored list is not the new one without its first key, because this vault may be outdated.
    ///
    /// Returns the older keys. They can be dropped after one more [`reseal`](Self::reseal), once every device has the new list.
    ///
    /// # Errors
    /// Before the keys change: `INVALID_ARGUMENT` unless the prefix is the vault's scope, `KEY_MISSING` if the vault cannot read a
    /// document, or the error of `store_keys`. Afterwards those of [`reseal`](Self::reseal), which finishes the rotation.
    pub async fn rotate<E: From<Error>>(
        &self,
        vault: &Vault,
        store_keys: impl AsyncFnOnce(Vec<String>) -> Result<(), E>,
        on_progress: impl FnMut(usize, usize),
    ) -> Result<Vec<String>, E> {
        if vault.scope() != &*self.0.prefix {
            let message = "a rotation needs a workspace whose prefix is the vault's scope";
            return Err(Error::encryption(code::INVALID_ARGUMENT, message).into());
        }
        let own = vault.clone();
        (self.0.worker.call(move |engine| engine.add_vault(&own))).await?;
        self.check_keys().await?;
        let (older, old_id) = (vault.keys(), self.writing_key().await?);
        let keys = [vec![generate_key()], older.clone()].concat();
        store_keys(keys.clone()).await?;
        // A list that arrived meanwhile may be newer than this one.
        let is_unchanged = vault.keys() == older && self.writing_key().await? == old_id;
        if is_unchanged || vault.keys() == keys {
            vault.set_keys(&keys)?;
            self.reseal_all(on_progress).await?;
            if vault.keys().first() == keys.first() && self.writing_key().await? != old_id {
                return Ok(older);
            }
        }
        let message = "the keys were replaced during the rotation; keep them all, and reseal";
        Err(Error::encryption(code::KEY_MISSING, message).into())
    }

    async fn writing_key(&self) -> Result<Option<KeyId>> {
        let scope = DocumentName::new(&self.0.prefix)?;
        (self.0.worker)
            .call(move |engine| Ok(engine.node().key_id(&scope)))
            .await
    }

    /// Returns the sorted names of the documents that do not sync because of the keys. [`reseal`](crate::Document::reseal) repairs one whose
    /// changes this device has, and [`discard`](Self::discard) removes one without its key.
    ///
    /// # Errors
    /// If the repo is closed.
    pub async fn unreadable(&self) -> Result<Vec<DocumentName>> {
        let prefix = Arc::clone(&self.0.prefix);
        (self.0.worker)
            .call(move |engine| {
                let node = engine.node();
                let names = node.locked_documents().map(|it| it.0.clone());
                let is_unreadable = |it: &DocumentName| {
                    node.workspace_covers(&prefix, it.as_str())
                        && node.unreadable_version(it).is_some()
                };
                Ok(names.filter(is_unreadable).collect())
            })
            .await
    }

    /// Downloads every document, because an outdated list would displace a newer key from the app's storage.
    async fn check_keys(&self) -> Result<()> {
        self.wait_for_listing().await?;
        let names = self
            .names_in(&[DocumentState::Live, DocumentState::Deleted])
            .await?;
        let mut results = stream::iter(names)
            .map(|name| async move { self.open_local(name.as_str()).await?.synced().await })
            .buffer_unordered(CONCURRENT_RESEALS);
        while let Some(result) = results.next().await {
            if result
                .as_ref()
                .is_err_and(|it| it.code().is_some_and(ErrorCode::depends_on_keys))
            {
                return result;
            }
        }
        Ok(())
    }

    async fn wait_for_listing(&self) -> Result<()> {
        let prefix = Arc::clone(&self.0.prefix);
        (self
            .0
            .worker
            .wait_until(move |engine| engine.is_workspace_listed(&prefix)))
        .await
    }

    /// Includes the documents that appear meanwhile, because their writer may still have had the old key.
    async fn reseal_all(&self, mut on_progress: impl FnMut(usize, usize)) -> Result<()> {
        if !self.0.worker.coverage.is_in_scope(&self.0.prefix) {
            return Err(Error::encryption(
                code::INVALID_ARGUMENT,
                "a plain workspace cannot be resealed; use a prefix within a vault's scope",
            ));
        }
        let (mut seen, mut done, mut outcome) = (BTreeSet::new(), 0, Ok(()));
        loop {
            self.wait_for_listing().await?;
            let mut names = self
                .names_in(&[DocumentState::Live, DocumentState::Deleted])
                .await?;
            names.retain(|it| seen.insert(it.clone()));
            if names.is_empty() {
                return outcome;
            }
            let mut results = stream::iter(names)
                .map(|name| self.reseal_document(name))
                .buffer_unordered(CONCURRENT_RESEALS);
            while let Some(result) = results.next().await {
                done += usize::from(result.is_ok());
                on_progress(done, seen.len());
                outcome = outcome.and(result);
            }
        }
    }

    async fn reseal_document(&self, name: DocumentName) -> Result<()> {
        let result = async { self.open(name.as_str()).await?.reseal().await }.await;
        result.map_err(|cause| Error::Reseal {
            document: name,
            cause: Arc::new(cause),
        })
    }
}
