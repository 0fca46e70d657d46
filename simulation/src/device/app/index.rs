//! A workspace's index of the local copies, and the tab that stores its downloads.

use std::collections::BTreeMap;

use driftwood_client_core::driver::io::{Listener as _, Storage as _};
use driftwood_client_core::driver::{Backlog, DownloadResult, State, Workspace};
use driftwood_crdt::ReplicaId;
use driftwood_sync::{DocumentState, Keep};

use super::Shell;
use crate::device::client::{Client, Failure};
use crate::device::disk::{try_lock, Write};
use crate::device::{Effect, Host};
use crate::story::Profile;

/// The delay before work that the disk has failed is repeated.
pub(super) const RETRY_MS: u64 = 5_000;

/// Connects a workspace to the storage, and tells it the versions of all local copies.
pub(super) async fn scan(workspace: &Workspace<Client>) -> Result<(), Failure> {
    let client = &workspace.client;
    let _retried_by_the_driver = workspace.attach().await;
    client.observe_outbox().await;
    if workspace.is_stored() {
        client.wait_for_read().await?;
        let notes = client.host().notebook().notes.clone();
        for name in notes.iter().filter(|_| workspace.is_stored()) {
            let user = client.user();
            let version = client.host().disk.version(user, name);
            workspace.set_stored(name, &version);
        }
    }
    Ok(())
}

fn store_downloads(workspace: &Workspace<Client>) {
    let client = &workspace.client;
    let (user, host) = (client.user(), client.host());
    let is_writable = host.disk.fault(host.now).is_none() && client.write_failure().is_none();
    drop(host);
    while let Some(download) = workspace.take_download() {
        let (name, version) = (&download.name, download.doc.version());
        let result = match client.profile {
            _ if is_writable && workspace.is_stored() => DownloadResult::Stored(version),
            Profile::Browser => DownloadResult::Failed,
            Profile::Native => DownloadResult::Superseded,
        };
        if let DownloadResult::Stored(_) = result {
            let mut host = client.host();
            let salt = Write::Salt(host.rng.next());
            let deltas = download
                .deltas
                .iter()
                .map(|it| Write::Delta(it.clone(), version.clone()));
            for write in deltas.chain([Write::Acks(download.acks.clone()), salt]) {
                host.disk.put(user, name, write);
            }
            drop(host);
            client.commit();
            client.finish_commit();
        }
        workspace.download_ended(name, result);
    }
}

/// Merges the next batch of downloads into their closed copies. Returns whether there was one.
async fn store_updates(workspace: &Workspace<Client>) -> bool {
    let client = &workspace.client;
    // A story has few documents, so the batches are small too.
    let (names, owner) = workspace.start_updates(2);
    if names.is_empty() {
        return false;
    }
    let is_read = client.wait_for_read().await.is_ok();
    let (user, mut writes, mut versions) = (client.user_of(&owner), Vec::new(), BTreeMap::new());
    for name in names.iter().filter(|_| is_read) {
        let copy = client.host().disk.own_copy(user, name).cloned();
        let Some(mut copy) = copy.filter(|it| it.salt.is_some()) else {
            continue;
        };
        let mut doc = copy.load(ReplicaId::new(0));
        if let Some(deltas) = workspace.merge_update((name, &owner), &mut doc, &mut copy.acks) {
            let delta = |it| Write::Delta(it, doc.version().clone());
            let all = deltas
                .into_iter()
                .map(delta)
                .chain([Write::Acks(copy.acks)]);
            writes.extend(all.map(|it| (user, name.clone(), it)));
            versions.insert(name, doc.version().clone());
        }
    }
    let now = client.host().now;
    if !client.host().disk.write_unqueued(now, writes) {
        versions.clear();
    }
    for (&name, version) in &versions {
        let effects = &mut client.host().effects;
        effects.push(Effect::Reached(name.clone(), version.clone()));
        effects.push(Effect::MergedInBatch);
    }
    // Anything can happen before the page hears that the transaction has completed.
    let due = client.host().after_disk_latency();
    client.sleep_until(due, true).await;
    for name in &names {
        let version = versions.get(name);
        if version.is_some() {
            client.note_written(name);
        }
        workspace.download_ended(
            name,
            version.map_or(DownloadResult::Superseded, DownloadResult::Stored),
        );
    }
    true
}

/// Stores a workspace's downloads and its listing, and tells it the versions of the changed copies.
pub(super) async fn update(workspace: &Workspace<Client>) -> Result<(), Failure> {
    let (client, listener) = (&workspace.client, &workspace.listener);
    if listener.needs_scan.take() {
        scan(workspace).await?;
    }
    let read = client.wait_for_read().await;
    // Further events can arrive during a batch, so the work is repeated after one.
    let has_news = store_updates(workspace).await;
    let read = if has_news {
        client.wait_for_read().await
    } else {
        read
    };
    let is_open = (client.workspaces().iter()).any(|it| std::ptr::eq(&raw const **it, workspace));
    if !is_open || listener.is_evicted.get() {
        return Ok(());
    }
    listener.is_awake.set(listener.needs_scan.get() || has_news);
    store_downloads(workspace);
    let (user, written) = (client.user(), listener.written.take());
    let has_written = !written.is_empty();
    let is_due = has_written || !client.unsent(&workspace.prefix).is_empty();
    if client.profile == Profile::Browser && workspace.is_stored() && is_due {
        read?;
        for name in written {
            let version = client.host().disk.version(user, &name);
            workspace.set_stored(&name, &version);
        }
        client.observe_outbox().await;
    }
    workspace.emit_changes();
    let host = client.host();
    let is_writable = host.disk.fault(host.now).is_none() && !host.disk.has_new_removals();
    drop(host);
    if is_writable && workspace.is_stored() && listener.has_new_listing.take() {
        let (user, node) = (client.user(), client.node());
        let entries = node.workspace_entries(&workspace.prefix).cloned().collect();
        client.host().disk.listings.insert(user, entries);
    }
    Ok(())
}

impl Shell {
    pub(super) fn start_indexing(&self) {
        let workspace = self.workspace.clone();
        let workspace = workspace.filter(|it| it.listener.is_awake.get());
        if let Some(workspace) = workspace.filter(|_| !self.is_indexing.replace(true)) {
            let is_indexing = self.is_indexing.clone();
            self.spawn(async move {
                if update(&workspace).await.is_err() {
                    let due = workspace.client.host().now + RETRY_MS;
                    workspace.client.sleep_until(due, false).await;
                    workspace.listener.rescan();
                }
                is_indexing.set(false);
            });
        }
    }

    pub(super) fn backlog(&self, host: &Host, workspace: &Workspace<Client>) -> Backlog {
        let is_follower = host.has_sibling && self.leadership.is_none();
        let node = self.client.node();
        let mut entries = node.workspace_entries(&workspace.prefix);
        Backlog {
            is_indexing: self.is_indexing.get(),
            has_transfers: is_follower
                && entries.any(|it| it.state() == DocumentState::Live && !it.is_stored()),
            is_unreadable: workspace.is_unreadable(),
        }
    }

    fn competes(&self) -> bool {
        self.workspace.is_some() && self.client.connectivity().0 == State::Online
    }

    /// Returns whether this tab would take the free lock of the leader.
    pub(crate) fn can_lead(&self, host: &Host) -> bool {
        host.disk.leader.strong_count() == 0 && self.competes()
    }

    /// Of two tabs, the first one that is online downloads, until it goes offline.
    pub(super) fn elect(&mut self) {
        let (client, was_leading) = (self.client.clone(), self.leadership.is_some());
        if !client.host().has_sibling {
            return;
        }
        if !self.competes() {
            self.leadership = None;
        } else if client.host().disk.leader.strong_count() == 0 {
            self.leadership = try_lock(&mut client.host().disk.leader);
        }
        let leads = self.leadership.is_some();
        if let Some(workspace) = self.workspace.as_ref().filter(|_| leads != was_leading) {
            workspace.set_leading(leads.then_some(Keep::All));
        }
    }
}
