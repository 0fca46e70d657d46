//! Runs the download jobs of open workspaces and stores their listings. The protocol node decides what to download.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{DocumentName, FetchedDocument, Keep, Level, LinkId, WorkspaceEntry};

use super::cache::Cache;
use super::scheduler::Scheduler;
use crate::driver::{Client, Host as _};
use crate::error::Result;
use crate::event::{Event, Subscribers, WorkspaceChange};

#[derive(Default)]
pub(crate) struct OpenWorkspace {
    handles: usize,
    keeps_all: bool,
    /// Whether the listing has changed since it was stored.
    dirty: bool,
    pub(crate) subscribers: Subscribers<WorkspaceChange>,
}

#[derive(Default)]
pub(crate) struct Workspaces {
    pub(crate) open: BTreeMap<Arc<str>, OpenWorkspace>,
    /// Documents that arrived whole, and are not stored yet.
    pub(super) fetched: Vec<FetchedDocument>,
    /// One name per running job.
    jobs: Vec<DocumentName>,
}

impl Workspaces {
    /// Registers a handle. The caller must release it, even after an error.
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
        // The next refresh tracks the stored documents, which uploads their unsent changes.
        disk.seen = None;
        client.call(|node, now| {
            node.open_workspace(now, prefix, keep, entries.into_values().collect())
                .collect()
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
            client.call(|node, now| node.close_workspace(now, prefix).collect());
        }
    }

    pub(super) fn contains(&self, name: &DocumentName) -> bool {
        self.open
            .keys()
            .any(|prefix| name.as_str().starts_with(&**prefix))
    }

    /// Starts a job that syncs one document through the ordinary exchange.
    pub(super) fn refresh(
        &mut self,
        client: &mut Client<Cache>,
        scheduler: &mut Scheduler,
        name: DocumentName,
    ) {
        scheduler.exchange(client, &name);
        self.jobs.push(name);
    }

    /// Stores the fetched documents with one fsync. A document that fails here gets an ordinary exchange.
    pub(super) fn store_fetched(
        &mut self,
        client: &mut Client<Cache>,
        scheduler: &mut Scheduler,
        events: &mut Subscribers<Event>,
    ) {
        let mut merged = Vec::new();
        for document in take(&mut self.fetched) {
            if client.node().version(&document.name).is_none()
                && merge(client.host_mut(), &document).is_some()
            {
                merged.push(document);
            } else {
                self.refresh(client, scheduler, document.name);
            }
        }
        let is_stored = !merged.is_empty() && client.host_mut().write_back().is_ok();
        for FetchedDocument { name, version, .. } in merged {
            if is_stored {
                set_stored(client, &name, &version);
                scheduler.track(client, &name, Level::Relay);
                scheduler.touch(&name);
                client.call(|node, now| node.workspace_job_done(now, &name, true).collect());
                events.send(&Event::Stored(name));
            } else {
                self.refresh(client, scheduler, name);
            }
        }
    }

    /// Completes finished jobs, and reports the changes of each listing.
    pub(super) fn publish(&mut self, client: &mut Client<Cache>, scheduler: &mut Scheduler) {
        self.jobs.retain(|name| {
            let status = &scheduler.documents[name].status;
            let is_done = status.is_settled(Level::Local);
            if is_done {
                client
                    .call(|node, now| node.workspace_job_done(now, name, status.synced).collect());
            }
            !is_done
        });
        for (prefix, workspace) in &mut self.open {
            for change in client.node_mut().take_workspace_changes(prefix) {
                workspace.dirty = true;
                if let Some(kind) = change.kind {
                    workspace.subscribers.send(&WorkspaceChange {
                        document: change.entry.name().clone(),
                        kind,
                    });
                }
            }
        }
        let is_served = |prefix: &&Arc<str>| {
            client
                .node()
                .workspace_status(prefix)
                .is_some_and(|it| it.error.is_none())
        };
        let served = self.open.keys().filter(is_served).cloned().collect();
        scheduler.set_subscribed(client, served);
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

/// Tells the node the durable version of a document that it does not have open.
pub(super) fn set_stored(client: &mut Client<Cache>, name: &DocumentName, version: &VersionVector) {
    if client.node().version(name).is_none() {
        client.call(|node, now| node.workspace_stored(now, name, version).collect());
    }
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
