//! Stores the listings and the downloaded documents of open workspaces.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{DocumentName, FetchedDocument, Keep, Level, LinkId, WorkspaceEntry};

use super::cache::Cache;
use crate::driver::{Client, Host as _};
use crate::error::Result;
use crate::event::{Event, Subscribers, WorkspaceChange};

#[derive(Default)]
pub(crate) struct OpenWorkspace {
    handles: usize,
    keeps_all: bool,
    pub(super) keeps_attachments: bool,
    /// Whether the listing has changed since it was stored.
    dirty: bool,
    pub(crate) subscribers: Subscribers<WorkspaceChange>,
}

#[derive(Default)]
pub(crate) struct Workspaces {
    pub(crate) open: BTreeMap<Arc<str>, OpenWorkspace>,
}

impl Workspaces {
    /// Opens a workspace for a new handle. The caller must call [`Self::release`] later, even after an error.
    pub(super) fn acquire(
        &mut self,
        client: &mut Client<Cache>,
        prefix: &Arc<str>,
        keep: Keep,
    ) -> Result<()> {
        let workspace = self.open.entry(Arc::clone(prefix)).or_default();
        workspace.handles += 1;
        workspace.keeps_all |= keep == Keep::All;
        let keep = if workspace.keeps_all { Keep::All } else { keep };

        let disk = &mut client.host_mut().disk;
        let mut entries = BTreeMap::new();
        let stored = disk
            .open()?
            .documents()?
            .into_iter()
            .filter(|it| it.name.as_str().starts_with(&**prefix));
        let stored: BTreeMap<_, _> = stored.map(|it| (it.name, it.version)).collect();
        entries.extend(
            stored
                .keys()
                .map(|name| (name.clone(), WorkspaceEntry::new(name.clone()))),
        );
        entries.extend(
            disk.storage
                .read_index(prefix)
                .into_iter()
                .flatten()
                .map(|it| (it.name().clone(), it)),
        );
        for (name, entry) in &mut entries {
            entry.set_stored(stored.get(name).unwrap_or(&VersionVector::new()));
        }
        // Force the next refresh to reread the folder. It then starts syncing the workspace's stored documents, which uploads
        // their unsent changes.
        disk.seen = None;
        client.update(|core| {
            core.open_workspace(prefix, keep, true, entries.into_values().collect());
        });
        Ok(())
    }

    pub(super) fn release(
        &mut self,
        client: &mut Client<Cache>,
        prefix: &str,
        events: &mut Subscribers<Event>,
    ) {
        let Some(workspace) = self.open.get_mut(prefix) else {
            return;
        };
        workspace.handles -= 1;
        if workspace.handles == 0 {
            self.store_listings(client, events);
            self.open.remove(prefix);
            client.update(|core| core.close_workspace(prefix));
        }
    }

    pub(super) fn contains(&self, name: &DocumentName) -> bool {
        self.open
            .keys()
            .any(|prefix| name.as_str().starts_with(&**prefix))
    }

    pub(super) fn keeps_attachments_of(&self, name: &DocumentName) -> bool {
        let mut open = self.open.iter();
        open.any(|(prefix, it)| it.keeps_attachments && name.as_str().starts_with(&**prefix))
    }

    /// Reports the changes of each listing.
    pub(super) fn publish(&mut self, client: &mut Client<Cache>) {
        for (prefix, workspace) in &mut self.open {
            for change in client.update(|core| core.take_workspace_changes(prefix)) {
                workspace.dirty = true;
                if let Some(kind) = change.kind {
                    workspace.subscribers.send(&WorkspaceChange {
                        document: change.entry.name().clone(),
                        kind,
                    });
                }
            }
        }
    }

    pub(super) fn store_listings(
        &mut self,
        client: &Client<Cache>,
        events: &mut Subscribers<Event>,
    ) {
        for (prefix, workspace) in &mut self.open {
            if take(&mut workspace.dirty) {
                let entries: Vec<_> = client.node().workspace_entries(prefix).collect();
                if let Err(error) = client.host().disk.storage.write_index(prefix, &entries) {
                    events.send(&Event::Error {
                        document: None,
                        error,
                    });
                }
            }
        }
    }
}

/// Stores the documents that were downloaded in bulk with one fsync, and returns them. A document that fails here is opened and
/// synced individually instead.
pub(super) fn store_fetched(client: &mut Client<Cache>) -> Vec<FetchedDocument> {
    let mut merged = Vec::new();
    while let Some(document) = client.update(|core| core.take_fetched("")) {
        match merge(client.host_mut(), &document) {
            Some(()) => merged.push(document),
            None => client.update(|core| core.refresh(document.name)),
        }
    }
    if !merged.is_empty() && client.host_mut().write_back().is_err() {
        for document in take(&mut merged) {
            client.update(|core| core.refresh(document.name));
        }
    }
    merged
}

/// Adds a fetched document to the cache, unless a local copy has appeared meanwhile.
fn merge(cache: &mut Cache, document: &FetchedDocument) -> Option<()> {
    let name = &document.name;
    cache
        .entry(name)
        .ok()
        .filter(|entry| entry.version.is_empty())?;
    for delta in &document.deltas {
        let (_, to) = Delta::span(delta).ok()?;
        cache.merge(name, delta, LinkId(0)).ok()?;
        cache.append(name, delta, &to).ok()?;
    }
    let entry = cache
        .entry(name)
        .ok()
        .filter(|entry| entry.version == document.version)?;
    entry.acknowledged.add(Level::Relay, &document.version);
    Some(())
}
