//! Searches all documents for the files of discarded ones.
//!
//! An app may keep a file in one document and refer to it from another. Only a rule with `attachments` states that it does not.
//! An encrypted document cannot be searched, so it keeps only its own files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use driftwood_store::Stored;
use driftwood_sync::{DocumentName, PurgeId, deletion};
use tokio::task::spawn_blocking;

use super::{PAGE_DOCUMENTS, Parts, Sweeper, content};
use crate::attachments::Sha256;
use crate::builds::sealed_log;

/// The first round reads all documents, and each later one those that have changed meanwhile.
const ROUNDS: usize = 3;

impl Parts {
    /// Returns the files whose hashes occur nowhere in a document. Blocks.
    fn absent_from(
        &self,
        name: &DocumentName,
        files: BTreeSet<Sha256>,
    ) -> Result<BTreeSet<Sha256>> {
        let store = &*self.store;
        let search = |_| Ok(content::unreferenced(&store.merged(name)?, files));
        Ok(self.builds.maintain(store, name, None, search)?)
    }
}

impl Sweeper {
    /// Returns those of `files` to which no document or version refers, unless that document has its own copy. O(size of the store).
    pub(super) async fn search_all(
        &mut self,
        mut files: BTreeSet<Sha256>,
    ) -> Result<BTreeSet<Sha256>> {
        let mut searched = BTreeMap::new();
        for _ in 0..ROUNDS {
            let (mut from, mut is_settled) = (String::new(), true);
            while let Some(page) = self.page(&mut from).await?.filter(|_| !files.is_empty()) {
                for stored in page {
                    let digest = stored.version.digest();
                    if searched.insert(PurgeId::of(&stored.name), digest) != Some(digest) {
                        is_settled = false;
                        let result = self.search(&stored, &mut files).await;
                        result.with_context(|| format!("cannot search `{}`", stored.name))?;
                        self.keep_time().await;
                    }
                }
            }
            if is_settled {
                break;
            }
        }
        Ok(files)
    }

    /// Returns the documents from this name on, and advances it.
    async fn page(&self, from: &mut String) -> Result<Option<Vec<Stored>>> {
        let (store, first) = (Arc::clone(&self.parts.store), from.clone());
        let read = spawn_blocking(move || {
            let names = store.names(&first, PAGE_DOCUMENTS)?;
            store.describe(&names).map(|it| (names, it))
        });
        let (names, page) = read.await??;
        Ok(names.last().map(|last| {
            *from = format!("{last}\0");
            page
        }))
    }

    /// Removes from `files` those that a document needs.
    async fn search(&self, stored: &Stored, files: &mut BTreeSet<Sha256>) -> Result<()> {
        let name = &stored.name;
        ensure!(!stored.damaged && !stored.healing, "it is damaged");
        if self.evidence.awaits_peer(name).await {
            bail!("a peer has changes that have not arrived");
        }
        if deletion::is_discarded(&stored.version) {
            return Ok(());
        }
        let own = self.attachments.iter().flat_map(|it| it.hashes(name));
        let own: BTreeSet<Sha256> = own.collect();
        let lacking = &*files - &own;
        if lacking.is_empty() {
            return Ok(());
        }
        let is_encrypted = self.retention.encrypted.contains(name.as_str());
        let absent = self.blocking(name, move |parts, name| {
            if sealed_log::is_stored(&*parts.store, name)? {
                return Ok(lacking);
            }
            ensure!(
                !is_encrypted
                    || !parts.thins_histories()
                    || parts.history.checksum(name)?.is_none(),
                "its history cannot be read without --plain-prefix"
            );
            parts.absent_from(name, lacking)
        });
        let absent = self.outside_history(name, absent.await?).await?;
        files.retain(|it| own.contains(it) || absent.contains(it));
        Ok(())
    }
}
