//! Lists a row for each document, and lets the app choose from those rows which documents the device keeps.

use std::sync::Arc;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_sync::{DocumentName, Time, WorkspaceEntry};

use super::Workspace;
use crate::driver::io::{Index as _, Shell};

/// The most rows that the app gets at once.
const ROWS_PER_CHOICE: usize = 512;

/// The settings of a workspace that holds only some of its documents.
#[derive(Clone, Copy, Debug, Default)]
pub struct Partial {
    /// Whether it lists the fields of all documents, and downloads those that the app [keeps](Workspace::set_kept).
    pub has_rows: bool,
    /// The limit on the size of the copies that it does not keep.
    pub cache_bytes: Option<u64>,
}

#[derive(Default)]
pub(super) struct Rows {
    /// The documents whose row may have changed since the app last saw it.
    unchosen: BTreeSet<DocumentName>,
    /// Whether the app is looking at some rows.
    is_choosing: bool,
    kept: BTreeSet<DocumentName>,
    pub(super) is_filled: bool,
    pub(super) eviction_due: Option<Time>,
    /// How often this workspace has evicted each document, or has put that off, since it last kept it.
    pub(super) evictions: BTreeMap<DocumentName, u64>,
}

impl<S: Shell> Workspace<S> {
    /// Makes the workspace hold only some of its documents. Call it before [`Self::load`].
    pub fn set_partial(&self, partial: Partial) {
        self.state_mut().partial = partial;
    }

    /// Returns whether the workspace lists the fields of all documents.
    pub fn has_rows(&self) -> bool {
        self.state().partial.has_rows
    }

    /// Returns the [selection](driftwood_sync::Listing::selection) that the fields follow, once a relay has stated it.
    pub fn selection(&self) -> Option<Arc<str>> {
        let listed = self
            .client
            .node()
            .workspace_selection(&self.prefix)
            .cloned();
        listed.or_else(|| self.state().staged_rest.selection.clone())
    }

    /// Returns whether the workspace needs fields, and no relay has said that it has some.
    pub(super) fn lacks_fields(&self) -> bool {
        self.has_rows()
            && (self.selection()).is_none_or(|it| *it == *driftwood_sync::Rows::NO_SELECTION)
    }

    /// Returns whether each listed document has had its row, or the copy to derive it from, now or in an earlier session.
    pub fn is_filled(&self) -> bool {
        if !self.state().rows.is_filled && self.is_running() {
            let is_complete = self.listing_status().listed && !self.downloads_all();
            let is_chosen = || !(self.has_unchosen_rows() || self.has_untaken_rows());
            if is_complete && is_chosen() && !self.downloads_rows() {
                self.state_mut().rows.is_filled = true;
                self.state_mut().listing.outdate();
                self.plan_caches();
            }
        }
        self.state().rows.is_filled && !self.lacks_fields()
            || !self.client.options.settings.has_relay
    }

    /// Returns whether a document is downloading whose row needs its copy, because its fields are too large for the listing.
    pub(in crate::driver) fn downloads_rows(&self) -> bool {
        let lacks_row = |name| {
            let node = self.client.node();
            let entry = node.workspace_entry(&self.prefix, name);
            (entry
                .filter(|it| !it.is_stored())
                .and_then(WorkspaceEntry::fields))
            .is_some_and(|it| it.starts_with(driftwood_sync::Rows::OMITTED))
        };
        self.state().rows.kept.iter().any(lacks_row) && self.pending_downloads() > 0
    }

    fn has_untaken_rows(&self) -> bool {
        self.has_rows() && self.client.node().has_workspace_changes(&self.prefix)
    }

    pub(super) fn has_unchosen_rows(&self) -> bool {
        self.state().rows.is_choosing || !self.state().rows.unchosen.is_empty()
    }

    pub(super) fn mark_rows<'a>(&self, names: impl Iterator<Item = &'a DocumentName>) {
        if self.has_rows() {
            self.state_mut().rows.unchosen.extend(names.cloned());
        }
    }

    pub(super) fn mark_all_rows(&self) {
        let node = self.client.node();
        self.mark_rows(
            node.workspace_entries(&self.prefix)
                .map(WorkspaceEntry::name),
        );
    }

    /// Takes the rows that have arrived, which count as work from then on.
    pub(super) fn take_rows(&self) {
        if self.has_untaken_rows() {
            self.emit_changes();
        }
    }

    /// Shows the app each row that has changed. Await it after [`Self::start`] for the rows that were stored.
    pub async fn update_rows(&self) -> Result<(), S::Error> {
        self.take_rows();
        while self.state().rows.is_choosing {
            self.progress.next().await;
        }
        // Rows that change meanwhile wait for the next call, so that this one ends.
        let mut count = self.state().rows.unchosen.len();
        while count > 0 && !self.has_ended() {
            let next = std::iter::from_fn(|| self.state_mut().rows.unchosen.pop_first());
            let names: Vec<_> = next.take(ROWS_PER_CHOICE).collect();
            count = count.saturating_sub(ROWS_PER_CHOICE);
            self.state_mut().rows.is_choosing = true;
            let result = self.index.choose(self, &names).await;
            self.state_mut().rows.is_choosing = false;
            self.plan_eviction();
            self.on_progress();
            result?;
        }
        Ok(())
    }

    /// Returns whether the app has chosen to keep a document.
    pub(super) fn is_kept(&self, name: &DocumentName) -> bool {
        self.state().rows.kept.contains(name)
    }

    /// Records for some documents whether the app keeps them.
    pub fn set_kept(&self, mut choices: Vec<(DocumentName, bool)>) {
        let mut state = self.state_mut();
        choices.retain(|(name, is_kept)| match is_kept {
            true => state.rows.kept.insert(name.clone()),
            false => state.rows.kept.remove(name),
        });
        drop(state);
        if !choices.is_empty() {
            let sharing = self.sharing_listing();
            for (name, is_kept) in &mut choices {
                self.state_mut().rows.evictions.remove(name);
                *is_kept = sharing.iter().any(|it| it.is_kept(name));
            }
            (self.client).update(|core| core.keep_documents(&self.prefix, choices));
        }
    }

    pub(super) fn release_kept(&self) {
        let kept = self
            .state()
            .rows
            .kept
            .iter()
            .map(|it| (it.clone(), false))
            .collect();
        self.set_kept(kept);
    }
}
