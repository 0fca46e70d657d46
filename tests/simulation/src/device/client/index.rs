//! The app's end of a workspace: the reads and writes that the driver's loop asks for, and the lock of the leading tab.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use driftwood_client_core::driver::io::{self, Candidacy, Storage as _, WorkspaceEvent};
use driftwood_client_core::driver::{DownloadResult, Workspace};
use driftwood_client_core::storage::backend::{FENCED, Result as Stored};
use driftwood_client_core::storage::changes::{Changes, Rewrite};
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::database::Freshness;
use driftwood_client_core::storage::layout::{CopyId, visible_to};
use driftwood_client_core::storage::view::View;
use driftwood_client_core::storage::{downloads, listing, loading};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, DocumentState};

use super::{Client, Errors, Failure, format_of};
use crate::checks::rows::keeps;
use crate::content::{Shown, text};
use crate::device::Effect;
use crate::device::disk::Lock;
use crate::story::Profile;

pub(in crate::device) struct Index {
    errors: Rc<Errors>,
    /// Whether the driver has ended the workspace.
    pub(in crate::device) is_evicted: Cell<bool>,
    candidacy: Cell<Candidacy>,
    lock: RefCell<Option<Rc<()>>>,
    /// The texts of the local copies, and those that the list shows.
    copies: RefCell<BTreeMap<DocumentName, String>>,
    pub(in crate::device) rows: RefCell<BTreeMap<DocumentName, String>>,
}

impl Index {
    pub(in crate::device) fn new(client: &Client) -> Self {
        Self {
            errors: client.errors.clone(),
            is_evicted: Cell::new(false),
            candidacy: Cell::new(Candidacy::Withdraw),
            lock: RefCell::default(),
            copies: RefCell::default(),
            rows: RefCell::default(),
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
            client.connection.block_on(store_new_copies(workspace));
            workspace.emit_changes();
            let is_due = workspace.take_listing_due(false);
            if is_due && !client.connection.block_on(store_listing(workspace)) {
                workspace.listing_failed();
            }
        } else if self.has_lock_news(&client.leader()) {
            let gets_lock = self.lock.take().is_none();
            if gets_lock {
                let lock = Rc::new(());
                *client.host().disk.leader() = Rc::downgrade(&lock);
                self.lock.replace(Some(lock));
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
        if !workspace.is_stored() {
            return Ok(());
        }
        let (all, user) = (client.host().notebook().notes.clone(), client.user());
        let names = names.unwrap_or(&all);
        let query = |view: &View<'_>| {
            let copies = |name| {
                let ids = visible_to(user.owner()).map(|it| CopyId::new(it, name));
                ids.map(|id| StoredCopy::read(view, &id)).collect()
            };
            names.iter().map(copies).collect::<Vec<Vec<_>>>()
        };
        let found = client.reader()?.read(Freshness::Latest, query).await?;
        for (name, copies) in names.iter().zip(found) {
            let mut version = VersionVector::new();
            self.copies.borrow_mut().remove(name);
            for copy in copies {
                let loaded = loading::load(ReplicaId::new(0), &copy.records, &copy.head.version)?;
                version.merge(loaded.doc.version());
                if !loaded.doc.version().is_empty() {
                    self.copies
                        .borrow_mut()
                        .insert(name.clone(), text(&loaded.doc));
                }
            }
            if workspace.is_stored() {
                workspace.set_stored(name, &version);
            }
        }
        Ok(())
    }

    async fn choose(
        &self,
        workspace: &Workspace<Client>,
        names: &[DocumentName],
    ) -> Result<(), Failure> {
        let (node, mut choices) = (workspace.client.node(), Vec::new());
        for name in names {
            let entry = node.workspace_entry(&workspace.prefix, name);
            let row = entry
                .filter(|it| it.state() == DocumentState::Live)
                .and_then(|entry| {
                    let copy = self.copies.borrow().get(name).cloned();
                    copy.or_else(|| {
                        let fields: serde_json::Value =
                            serde_json::from_str(entry.fields()?).ok()?;
                        Some(fields["body"].as_str().unwrap_or_default().to_owned())
                    })
                });
            choices.push((name.clone(), row.as_deref().is_some_and(keeps)));
            match row {
                Some(row) => self.rows.borrow_mut().insert(name.clone(), row),
                None => self.rows.borrow_mut().remove(name),
            };
        }
        drop(node);
        workspace.set_kept(choices);
        Ok(())
    }

    async fn store_downloads(&self, workspace: &Workspace<Client>) -> Result<bool, Failure> {
        let is_open = || {
            let all = workspace.client.workspaces();
            (all.iter()).any(|it| std::ptr::eq(&raw const **it, workspace))
        };
        let has_updates = is_open() && store_updates(workspace).await;
        let takes_copies = is_open() && !self.is_evicted.get();
        Ok(takes_copies && store_new_copies(workspace).await || has_updates)
    }

    async fn store_caches(&self, workspace: &Workspace<Client>, with_listing: bool) -> bool {
        with_listing && store_listing(workspace).await
    }

    fn compete(&self, candidacy: Candidacy) -> bool {
        self.lock.take();
        self.candidacy.set(candidacy);
        true
    }
}

/// Writes past the queue. The result is `None` if the workspace has no storage.
fn write(
    workspace: &Workspace<Client>,
    changes: Changes,
) -> Option<impl Future<Output = Stored<()>> + use<>> {
    let store = workspace.client.store().filter(|_| workspace.is_stored())?;
    Some(store.write_unqueued(changes, store.removals_seen()))
}

/// Returns whether that has succeeded.
async fn store_listing(workspace: &Workspace<Client>) -> bool {
    // The Rust client's workspace has no user, but the folders of all users share one drive here.
    let owner = workspace.client.user_of(&workspace.user()).owner();
    let user = workspace.replace_user(owner.map(Into::into));
    let changes = listing::changes(workspace);
    workspace.replace_user(user);
    for changes in changes {
        let Some(written) = write(workspace, changes) else {
            return false;
        };
        if written.await.is_err() {
            return false;
        }
    }
    true
}

/// Stores the downloaded documents that have no local copy. Returns whether there were any.
async fn store_new_copies(workspace: &Workspace<Client>) -> bool {
    let (client, mut changes) = (&workspace.client, Changes::default());
    let all: Vec<_> = std::iter::from_fn(|| workspace.take_download()).collect();
    if all.is_empty() {
        return false;
    }
    let (user, seed) = (client.user(), client.rng.next());
    for download in &all {
        let id = CopyId::new(user.owner(), &download.name);
        downloads::add(changes.copy(&id), format_of(&id.name), download, seed);
    }
    // No download of a story is large enough for that.
    if client.rng.one_in(3) {
        changes.rewrite = Rewrite::Buckets;
    }
    let is_native = client.profile == Profile::Native;
    let may_write = !is_native || client.write_failure().is_none();
    let result = match may_write.then(|| write(workspace, changes)).flatten() {
        Some(written) => written.await.map_err(|it| it.code == FENCED),
        None => Err(false),
    };
    for download in &all {
        match result {
            Ok(()) => on_stored(workspace, &download.name, download.doc.version()),
            Err(is_fenced) if is_fenced || is_native => {
                workspace.download_ended(&download.name, DownloadResult::Superseded);
            }
            Err(_) => workspace.download_ended(&download.name, DownloadResult::Failed),
        }
    }
    true
}

fn on_stored(workspace: &Workspace<Client>, name: &DocumentName, version: &VersionVector) {
    let (client, user) = (&workspace.client, workspace.client.user());
    let mut host = client.host();
    host.disk.on_written(host.now);
    host.disk.on_stored(user, name, version);
    drop(host);
    client.note_written(name);
    workspace.download_ended(name, DownloadResult::Stored(version));
}

/// Merges the next batch of downloads into their closed copies. Returns whether there was one.
async fn store_updates(workspace: &Workspace<Client>) -> bool {
    let client = &workspace.client;
    // A story has few documents, so the batches are small too.
    let (names, owner) = workspace.start_updates(2);
    if names.is_empty() {
        return false;
    }
    let mut copies = Vec::new();
    if let Some(store) = client.store() {
        copies = (store.read_all(&names, owner.as_deref(), false).await).unwrap_or_default();
    }
    let (mut changes, mut merged) = (Changes::default(), Vec::new());
    for (name, copy) in names.iter().zip(copies) {
        let update =
            downloads::update(workspace, &mut changes, &client.copy_id(&owner, name), copy);
        merged.extend(update.map(|it| (name, Shown::of(&it.0))));
    }
    let is_stored = match (!merged.is_empty()).then(|| write(workspace, changes)) {
        Some(Some(written)) => written.await.is_ok(),
        _ => false,
    };
    for name in &names {
        if let Some((_, shown)) = merged.iter().find(|it| is_stored && it.0 == name) {
            let reached = Effect::Reached(name.clone(), shown.clone());
            (client.host().effects).extend([reached, Effect::MergedInBatch]);
            on_stored(workspace, name, &shown.version);
        } else {
            workspace.download_ended(name, DownloadResult::Superseded);
        }
    }
    true
}
