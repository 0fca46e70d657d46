//! Edits many documents of a workspace, of which only a few are in memory at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use driftwood_crdt::{Edit, EditError};
use driftwood_sync::{DocumentName, Level};
use futures_util::future::join_all;

use super::{Document, Workspace};
use crate::error::{Error, Result, UpdateResult};

/// The most documents that one update has open. They share their storage transactions and messages.
const OPEN_DOCUMENTS_MAX: usize = 64;

/// The progress of [`Workspace::update_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateProgress {
    /// The number of documents that are stored or have failed.
    pub done: usize,
    /// The number of distinct names.
    pub total: usize,
}

impl Workspace {
    /// Calls `edit` once for each document, and returns when the edits are stored locally. [`synced`](Self::synced) waits for
    /// their upload. Dropping the future stops the update, and keeps the edits made so far.
    ///
    /// Each document's edit is atomic, but the update is not: a document whose edit fails is unchanged, and the others are edited.
    /// A document that this device lacks is downloaded first. While offline, it fails with [`Error::NotFound`] if it is listed or
    /// deleted. A document that is known to be read-only, revoked or purged fails too.
    ///
    /// ```no_run
    /// # async fn example(issues: driftwood_client::Workspace) -> driftwood_client::Result<()> {
    /// let names = issues.names().await?;
    /// issues.update(&names, |edit, _| edit.map("meta").set("state", "closed")).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Update`] with the whole result, if any document has failed.
    pub async fn update<T>(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
        edit: impl FnMut(&mut Edit<'_>, &DocumentName) -> Result<T, EditError>,
    ) -> Result<UpdateResult> {
        self.update_with(names, edit, |_| ()).await
    }

    /// Like [`update`](Self::update), and calls `on_progress` each time a document is stored or has failed.
    ///
    /// # Errors
    /// As for [`update`](Self::update).
    pub async fn update_with<T>(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
        mut edit: impl FnMut(&mut Edit<'_>, &DocumentName) -> Result<T, EditError>,
        mut on_progress: impl FnMut(UpdateProgress),
    ) -> Result<UpdateResult> {
        let (names, mut result) = (distinct(names), UpdateResult::default());
        let _turn = self.turn(&names).await;
        for group in names.chunks(OPEN_DOCUMENTS_MAX) {
            let mut opening = Vec::new();
            for name in group {
                opening.push(self.open_for_edit(name));
            }
            let mut storing = Vec::new();
            for opened in join_all(opening).await {
                storing.push(store(opened.and_then(|document| {
                    document.edit(|pending| edit(pending, document.name()))?;
                    Ok(document)
                })));
            }
            for (stored, name) in join_all(storing).await.into_iter().zip(group) {
                match stored {
                    Ok((name, Ok(()))) => result.updated.push(name),
                    Ok((document, Err(error))) => {
                        result.edited.push(document);
                        result.failed.push((name.clone(), error));
                    }
                    Err(error) => result.failed.push((name.clone(), error)),
                }
                on_progress(UpdateProgress {
                    done: result.updated.len() + result.failed.len(),
                    total: names.len(),
                });
            }
        }
        if result.failed.is_empty() {
            return Ok(result);
        }
        Err(Error::Update(Arc::new(result)))
    }
}

fn distinct(names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let names = names.into_iter().map(|name| name.as_ref().to_owned());
    names.filter(|name| seen.insert(name.clone())).collect()
}

/// Returns an edited document's name, and the result of storing it.
async fn store(edited: Result<Document>) -> Result<(DocumentName, Result<()>)> {
    let document = edited?;
    Ok((document.name().clone(), document.saved(Level::Local).await))
}
