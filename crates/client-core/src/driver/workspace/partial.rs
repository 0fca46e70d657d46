//! Lists a row for each document, and lets the app choose from those rows which documents the device keeps.

use std::cell::{Cell, RefCell};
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
    unchosen: RefCell<BTreeSet<DocumentName>>,
    /// Whether the app is looking at some rows.
    is_choosing: Cell<bool>,
    kept: RefCell<BTreeSet<DocumentName>>,
    pub(super) is_filled: Cell<bool>,
    pub(super) eviction_due: Cell<Option<Time>>,
    /// How often this workspace has evicted each document, or has put that off, since it last kept it.
    pub(super) evictions: RefCell<BTreeMap<DocumentName, u64>>,
}

impl<S: Shell> Workspace<S> {
    pub(crate) fn has_rows(&self) -> bool {
        self.partial.get().has_rows
    }

    /// Returns the [selection](driftwood_sync::Listing::selection) that the fields follow, once a relay has stated it.
    pub fn selection(&self) -> Option<Arc<str>> {
        let listed = self
            .client
            .node()
            .workspace_selection(&self.prefix)
            .cloned();
        listed.or_else(|| self.staged_rest.borrow().selection.clone())
    }

    /// Returns whether the workspace needs fields, and no relay has said that it has some.
    pub(super) fn lacks_fields(&self) -> bool {
        self.has_rows()
            && (self.selection()).is_none_or(|it| *it == *driftwood_sync::Rows::NO_SELECTION)
    }

    /// Returns whether each listed document has had its row, or the copy to derive it from, now or in an earlier session.
    pub fn is_filled(&self) -> bool {
        let is_filled = &self.rows.is_filled;
        if !is_filled.get() && self.is_running() {
            let is_complete = self.listing_status().listed && !self.downloads_all();
            let is_chosen = || !(self.has_unchosen_rows() || self.has_untaken_rows());
            if is_complete && is_chosen() && !self.downloads_rows() {
                is_filled.set(true);
                self.listing.outdate();
                self.plan_caches();
            }
        }
        is_filled.get() && !self.lacks_fields() || !self.client.options.settings.has_relay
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
        self.rows.kept.borrow().iter().any(lacks_row) && self.pending_downloads() > 0
    }

    fn has_untaken_rows(&self) -> bool {
        self.has_rows() && self.client.node().has_workspace_changes(&self.prefix)
    }

    pub(super) fn has_unchosen_rows(&self) -> bool {
        self.rows.is_choosing.get() || !self.rows.unchosen.borrow().is_empty()
    }

    pub(super) fn mark_rows<'a>(&self, names: impl Iterator<Item = &'a DocumentName>) {
        if self.has_rows() {
            self.rows.unchosen.borrow_mut().extend(names.cloned());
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
        let rows = &self.rows;
        self.take_rows();
        while rows.is_choosing.get() {
            self.progress.next().await;
        }
        // Rows that change meanwhile wait for the next call, so that this one ends.
        let mut count = rows.unchosen.borrow().len();
        while count > 0 && !self.has_ended() {
            let next = std::iter::from_fn(|| rows.unchosen.borrow_mut().pop_first());
            let names: Vec<_> = next.take(ROWS_PER_CHOICE).collect();
            count = count.saturating_sub(ROWS_PER_CHOICE);
            rows.is_choosing.set(true);
            let result = self.index.choose(self, &names).await;
            rows.is_choosing.set(false);
            self.plan_eviction();
            self.on_progress();
            result?;
        }
        Ok(())
    }

    /// Returns whether the app has chosen to keep a document.
    pub(super) fn is_kept(&self, name: &DocumentName) -> bool {
        self.rows.kept.borrow().contains(name)
    }

    /// Records for some documents whether the app keeps them.
    pub fn set_kept(&self, mut choices: Vec<(DocumentName, bool)>) {
        let mut kept = self.rows.kept.borrow_mut();
        choices.retain(|(name, is_kept)| match is_kept {
            true => kept.insert(name.clone()),
            false => kept.remove(name),
        });
        drop(kept);
        if !choices.is_empty() {
            let sharing = self.sharing_listing();
            for (name, is_kept) in &mut choices {
                self.rows.evictions.borrow_mut().remove(name);
                *is_kept = sharing.iter().any(|it| it.is_kept(name));
            }
            (self.client).update(|core| core.keep_documents(&self.prefix, choices));
        }
    }

    pub(super) fn release_kept(&self) {
        let kept = self
            .rows
            .kept
            .borrow()
            .iter()
            .map(|it| (it.clone(), false))
            .collect();
        self.set_kept(kept);
    }
}
