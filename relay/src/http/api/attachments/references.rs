//! Decides which of a document's files a caller may list and download.
//!
//! A reader gets the files that the document refers to. A caller who may read the history also gets those of its versions. An admin
//! gets all, and so does every reader of a document that the relay cannot build, such as an encrypted one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_net::clock::monotonic;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, PurgeId, Right};

use super::{Call, Problem};
use crate::attachments::Sha256;
use crate::builds::{BuildError, Builds};
use crate::expiry::content;

/// The most hashes in the cache.
const CACHED_FILES_MAX: usize = 16 << 10;

/// A file that a search has found stays available for this many times the search's duration, even if the document changes. Otherwise
/// each part of a download would search a document that is being edited.
const REUSE_FACTOR: u32 = 10;
const REUSE_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Document,
    History,
}

struct Search {
    /// The digest of the document's version before the search.
    digest: u64,
    /// Whether each file was found.
    files: BTreeMap<Sha256, bool>,
    reusable_until: Duration,
}

/// The results of recent searches for references.
#[derive(Default)]
pub(crate) struct References(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    searches: BTreeMap<(PurgeId, Source), Search>,
    files: usize,
}

impl References {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns those of `files` that were not found, if a search of this version or a reusable one has covered them all.
    fn recall(
        &self,
        key: (PurgeId, Source),
        digest: Option<u64>,
        files: &BTreeSet<Sha256>,
    ) -> Option<BTreeSet<Sha256>> {
        let cache = self.cache();
        let search = cache.searches.get(&key)?;
        let is_current = digest == Some(search.digest);
        let mut missing = BTreeSet::new();
        for file in files {
            match search.files.get(file)? {
                true if is_current || monotonic() < search.reusable_until => {}
                false if is_current => drop(missing.insert(*file)),
                _ => return None,
            }
        }
        Some(missing)
    }

    fn remember(
        &self,
        key: (PurgeId, Source),
        (digest, begun): (u64, Duration),
        searched: &BTreeSet<Sha256>,
        missing: &BTreeSet<Sha256>,
    ) {
        let now = monotonic();
        let search = Search {
            digest,
            files: searched
                .iter()
                .map(|it| (*it, !missing.contains(it)))
                .collect(),
            reusable_until: now + (now.saturating_sub(begun) * REUSE_FACTOR).min(REUSE_TIME_MAX),
        };
        let mut cache = self.cache();
        if cache.files + searched.len() > CACHED_FILES_MAX {
            *cache = Cache::default();
        }
        cache.files += searched.len();
        let replaced = cache.searches.insert(key, search);
        cache.files -= replaced.map_or(0, |it| it.files.len());
    }

    /// Returns those of `files` that the document does not refer to. The same search covers `others`, for later requests. Blocks.
    fn outside_document(
        &self,
        (store, builds): (&dyn Store, &Builds),
        name: &DocumentName,
        files: &BTreeSet<Sha256>,
        others: Vec<Sha256>,
    ) -> Result<BTreeSet<Sha256>, Problem> {
        let key = (PurgeId::of(name), Source::Document);
        let digest = store.version(name)?.unwrap_or_default().digest();
        if let Some(missing) = self.recall(key, Some(digest), files) {
            return Ok(missing);
        }
        let searched: BTreeSet<_> = files.iter().copied().chain(others).collect();
        let begun = monotonic();
        let search = |doc: &_| content::unreferenced(doc, searched.clone());
        let missing = match builds.inspect(store, name, search) {
            Ok(missing) => missing.unwrap_or_default(),
            Err(BuildError::TooLarge(_) | BuildError::SetAside) => BTreeSet::new(),
            Err(BuildError::Store(error)) => return Err(error.into()),
        };
        self.remember(key, (digest, begun), &searched, &missing);
        Ok(&missing & files)
    }
}

impl Call<'_> {
    /// Returns those of a document's `files` that it does not refer to, unless the caller gets all files.
    pub(super) async fn unreferenced(
        &self,
        name: &DocumentName,
        files: BTreeSet<Sha256>,
    ) -> Result<BTreeSet<Sha256>, Problem> {
        let is_relay = self.caller.0.as_ref().is_some_and(|it| it.rights.relay);
        if files.is_empty()
            || is_relay
            || self.caller.may(name, Right::Admin)
            || self.state.encrypted.contains(name.as_str())
        {
            return Ok(BTreeSet::new());
        }
        let (references, others) = (
            Arc::clone(&self.api.references),
            self.attachments.hashes(name),
        );
        let (user, document) = (self.caller.principal().cloned(), name.clone());
        let missing = self.state.api.read(user, move |store, builds| {
            references.outside_document((store, builds), &document, &files, others)
        });
        let missing = missing.await?;
        if missing.is_empty() || self.caller.has(self.state, name, Right::Admin).await? {
            return Ok(BTreeSet::new());
        }
        Ok(missing)
    }

    /// Whether the caller may download a stored file.
    pub(super) async fn may_download(
        &self,
        name: &DocumentName,
        file: Sha256,
    ) -> Result<bool, Problem> {
        let files = self.unreferenced(name, [file].into()).await?;
        let history = &self.state.api.history;
        if files.is_empty() {
            return Ok(true);
        }
        if !history.settings.covers(name) || !self.caller.has_history(self.state, name).await? {
            return Ok(false);
        }
        // A history changes without its document, so a result is reused only for a time.
        let (key, references) = ((PurgeId::of(name), Source::History), &self.api.references);
        if references.recall(key, None, &files).is_some() {
            return Ok(true);
        }
        let (begun, searched) = (monotonic(), files.clone());
        let missing = if let Some(keeper) = &history.keeper {
            keeper.catch_up(history, name, files).await
        } else {
            let (history, name) = (Arc::clone(history), name.clone());
            let search = move |_: &dyn Store, _: &Builds| {
                Ok(content::outside_history(&history, &name, files))
            };
            self.state
                .api
                .read(self.caller.principal().cloned(), search)
                .await?
        };
        let missing = match missing {
            Ok(missing) => missing,
            // The versions of such a history cannot be read either.
            Err(error) if error.is_lasting() => return Ok(false),
            Err(_) => return Err(Problem::Busy),
        };
        references.remember(key, (0, begun), &searched, &missing);
        Ok(missing.is_empty())
    }
}
