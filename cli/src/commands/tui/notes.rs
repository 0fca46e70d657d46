//! The note list: cached titles and the search filter.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use driftwood_client::{Document, DocumentName, Level, Repo};
use driftwood_sync::deletion;

use crate::names::Names;
use crate::note;
use crate::tui::{Listed, OpenNote};

pub(super) struct NoteList {
    repo: Repo,
    pub(super) notebook: Document,
    titles: BTreeMap<DocumentName, String>,
    /// The notes that a workspace has deleted.
    deleted: BTreeSet<DocumentName>,
    /// Documents that changed since the last call of `rows`.
    pub(super) stale: BTreeSet<DocumentName>,
    /// The search results, during a search.
    matches: Option<BTreeSet<DocumentName>>,
}

impl NoteList {
    pub(super) async fn open(repo: &Repo) -> Result<Self> {
        Ok(Self {
            repo: repo.clone(),
            notebook: repo.local_doc(note::notebook()).await?,
            titles: BTreeMap::new(),
            deleted: BTreeSet::new(),
            stale: BTreeSet::new(),
            matches: None,
        })
    }

    pub(super) fn names(&self) -> Names {
        self.notebook
            .read(|it| Names::of(it, |name| self.deleted.contains(name)))
    }

    /// Returns the rows to show, newest first, and starts syncing newly listed notes.
    pub(super) fn rows(&mut self, open: Option<&OpenNote>) -> Result<Vec<Listed>> {
        let mut listed = Vec::from_iter(self.notebook.read(note::listed));
        listed.sort_by_key(|(_, created_ms)| Reverse(*created_ms));
        for name in std::mem::take(&mut self.stale) {
            self.titles.remove(&name);
            self.deleted.remove(&name);
        }
        let names = listed.iter().map(|(name, _)| name);
        let mut unread = names
            .clone()
            .filter(|name| !self.titles.contains_key(*name))
            .collect::<BTreeSet<_>>();
        self.repo
            .track(unread.iter().copied().cloned(), Level::Relay);
        if let Some(open) = open {
            unread.remove(&open.name);
            if deletion::is_deleted(open.doc.version()) {
                self.deleted.insert(open.name.clone());
            } else {
                self.deleted.remove(&open.name);
            }
            self.titles
                .insert(open.name.clone(), note::title(&open.doc));
        }
        if !unread.is_empty() {
            let transaction = self.repo.storage().transaction()?;
            for name in unread {
                if transaction
                    .version(name)
                    .is_ok_and(|it| deletion::is_deleted(&it))
                {
                    self.deleted.insert(name.clone());
                }
                // A damaged note reports its error when it is opened.
                let title = transaction.read(name).map(|doc| note::title(&doc));
                self.titles.insert(name.clone(), title.unwrap_or_default());
            }
        }
        let shown = names
            .filter(|name| !self.deleted.contains(*name))
            .filter(|name| self.matches.as_ref().is_none_or(|it| it.contains(*name)));
        let index = self.names();
        let row = |name: &DocumentName| Listed {
            name: name.clone(),
            title: match self.titles[name].as_str() {
                "" => index.name(name).to_owned(),
                title => title.to_owned(),
            },
        };
        Ok(shown.map(row).collect())
    }

    /// Filters the list, ignoring case. An empty query removes the filter.
    pub(super) fn search(&mut self, query: &str, open: Option<&OpenNote>) -> Result<()> {
        self.matches = None;
        if !query.is_empty() {
            let names = self.notebook.read(note::listed).into_keys();
            let transaction = self.repo.storage().transaction()?;
            let is_match = |name: &DocumentName| match open.filter(|open| open.name == *name) {
                Some(open) => note::has(&open.doc, query),
                None => transaction
                    .read(name)
                    .is_ok_and(|doc| note::has(&doc, query)),
            };
            self.matches = Some(names.filter(is_match).collect());
        }
        Ok(())
    }
}
