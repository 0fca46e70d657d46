//! The app's end of a workspace: the reads and writes that the driver's loop asks for, and the lock of the leading tab.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use driftwood_client_core::driver::io::{self, Candidacy, Storage as _, WorkspaceEvent};
use driftwood_client_core::driver::{DownloadResult, Workspace};
use driftwood_crdt::ReplicaId;
use driftwood_sync::DocumentName;

use super::{Client, Errors, Failure};
use crate::content::Shown;
use crate::device::Effect;
use crate::device::disk::{Lock, Write, try_lock};
use crate::story::Profile;

pub(in crate::device) struct Index {
    errors: Rc<Errors>,
    /// Whether the driver has ended the workspace.
    pub(in crate::device) is_evicted: Cell<bool>,
    candidacy: Cell<Candidacy>,
    lock: RefCell<Option<Rc<()>>>,
}

impl Index {
    pub(in crate::device) fn new(client: &Client) -> Self {
        Self {
            errors: client.errors.clone(),
            is_evicted: Cell::new(false),
            candidacy: Cell::new(Candidacy::Withdraw),
            lock: RefCell::default(),
        }
    }

    /// Returns whether this tab is about to get the lock, or has lost it to another.
    pub(in crate::device) fn has_lock_news(&self, lock: &Lock) -> bool {
        match (&*self.lock.borrow(), self.candidacy.get()) {
            (Some(held), _) => !lock.ptr_eq(&Rc::downgrade(held)),
            (None, Candidacy::Queue) => lock.strong_count() == 0,
            (None, candidacy) => candidacy == Candidacy::Steal,
        }
    }

    /// Does what the browser's lock manager does, or what the native client does at the end of each turn.
    pub(in crate::device) fn serve(&self, workspace: &Workspace<Client>) {
        let client = &workspace.client;
        if client.profile == Profile::Native {
            store_new_copies(workspace);
            workspace.emit_changes();
            if workspace.take_listing_due(false) && !store_listing(workspace) {
                workspace.listing_failed();
            }
        } else if self.has_lock_news(&client.host().disk.leader) {
            let gets_lock = self.lock.take().is_none();
            if gets_lock {
                let leader = &mut client.host().disk.leader;
                *leader = Lock::new();
                self.lock.replace(try_lock(leader));
            }
            self.candidacy.set(Candidacy::Queue);
            workspace.on_lock(gets_lock);
        }
        // An app's list follows the listing.
        workspace.emit_changes();
    }
}

impl io::Index<Client> for Index {
    fn tell(&self, event: WorkspaceEvent<'_, Failure>) {
        match event {
            WorkspaceEvent::Error(error) => self.errors.tell(&error),
            WorkspaceEvent::Ended(_) => self.is_evicted.set(true),
            _ => {}
        }
    }

    async fn update(
        &self,
        workspace: &Workspace<Client>,
        names: Option<&[DocumentName]>,
    ) -> Result<(), Failure> {
        let client = &workspace.client;
        if workspace.is_stored() {
            client.wait_for_read().await?;
        }
        let all = client.host().notebook().notes.clone();
        for name in names
            .unwrap_or(&all)
            .iter()
            .filter(|_| workspace.is_stored())
        {
            let user = client.user();
            let version = client.host().disk.version(user, name);
            workspace.set_stored(name, &version);
        }
        Ok(())
    }

    async fn store_downloads(&self, workspace: &Workspace<Client>) -> Result<bool, Failure> {
        let _the_write_fails_too = workspace.client.wait_for_read().await;
        let is_open = || {
            workspace
                .client
                .workspaces()
                .iter()
                .any(|it| std::ptr::eq(&raw const **it, workspace))
        };
        let has_updates = is_open() && store_updates(workspace).await;
        Ok(is_open() && !self.is_evicted.get() && store_new_copies(workspace) || has_updates)
    }

    async fn store_caches(&self, workspace: &Workspace<Client>, with_listing: bool) -> bool {
        with_listing && store_listing(workspace)
    }

    fn compete(&self, candidacy: Candidacy) -> bool {
        self.lock.take();
        self.candidacy.set(candidacy);
        true
    }
}

/// Returns whether that has succeeded.
fn store_listing(workspace: &Workspace<Client>) -> bool {
    let (client, user) = (&workspace.client, workspace.client.user());
    let host = client.host();
    let is_writable = host.disk.fault(host.now).is_none() && !host.disk.has_new_removals();
    drop(host);
    let succeeds = is_writable && workspace.is_stored();
    if succeeds {
        let entries = client
            .node()
            .workspace_entries(&workspace.prefix)
            .cloned()
            .collect();
        client.host().disk.listings.insert(user, entries);
    }
    succeeds
}

/// Stores the downloaded documents that have no local copy. Returns whether there were any.
fn store_new_copies(workspace: &Workspace<Client>) -> bool {
    let (client, mut has_stored) = (&workspace.client, false);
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
        has_stored = true;
    }
    has_stored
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
            versions.insert(name, Shown::of(&doc));
        }
    }
    let now = client.host().now;
    if !client.host().disk.write_unqueued(now, writes) {
        versions.clear();
    }
    for (&name, shown) in &versions {
        let effects = &mut client.host().effects;
        effects.push(Effect::Reached(name.clone(), shown.clone()));
        effects.push(Effect::MergedInBatch);
    }
    // Anything can happen before the page hears that the transaction has completed.
    let due = client.host().after_disk_latency();
    client.sleep_until(due, true).await;
    for name in &names {
        let version = versions.get(name).map(|it| &it.version);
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
