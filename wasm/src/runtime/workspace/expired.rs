//! Keeps the snapshots from which [expired](driftwood_sync::expiry) documents can be recovered.

use driftwood_crdt::{Doc, VersionVector};
use driftwood_sync::expiry::{self, Precaution};
use js_sys::Array;

use super::actions::Task;
use super::Workspace;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::document::Document;
use crate::storage::layout::{self, Key, StoredCopy};

impl Document {
    /// Queues or removes the snapshot, before the document merges a delta that raises the entries in `to`. It is stored in the same
    /// transaction as that delta, or an earlier one.
    pub(crate) fn prepare_for_expiry(&self, to: &VersionVector) {
        if expiry::brings_recovery(self.doc.borrow().version(), to) {
            self.settle_recoveries_soon();
        }
        let Some(precaution) = expiry::precaution(&self.doc.borrow(), to) else {
            return;
        };
        if precaution == Precaution::DropCopy {
            return self.drop_expired();
        }
        let (workspaces, name) = (&self.client.workspaces, &self.name);
        let store = self.client.storage.store();
        let store = store.filter(|_| self.persistent.get());
        workspaces.expired.borrow_mut().remove(name);
        self.commit();
        let snapshot = self.doc.borrow().save();
        if let Some(store) = store {
            store.put(Key::Expired(name.clone()), snapshot);
        } else {
            let copy = StoredCopy {
                owner: self.owner.borrow().clone(),
                records: vec![("".into(), snapshot)],
                ..StoredCopy::default()
            };
            workspaces
                .expired
                .borrow_mut()
                .insert(name.clone(), Box::new(copy));
        }
        for workspace in workspaces.all().iter().filter(|it| it.covers(name)) {
            workspace.sink.expired(name.as_str());
        }
    }

    /// Runs [`Task::Settle`] after the current merge. Without a workspace, it only removes a spent snapshot.
    fn settle_recoveries_soon(&self) {
        let Some(document) = self.client.documents.get(&self.name) else {
            return;
        };
        // The storage layer reports its own failures, and `recover` repeats this work.
        host::spawn(async move {
            match document.client.workspaces.worker_for(&document.name) {
                Some(workspace) => drop(workspace.run(&document.name, Task::Settle).await),
                None => drop(document.read_expired().await),
            }
        });
    }

    pub(super) fn drop_expired(&self) {
        let (client, name) = (&self.client, &self.name);
        client.workspaces.expired.borrow_mut().remove(name);
        if let Some(store) = client.storage.store().filter(|_| self.persistent.get()) {
            store.delete(Key::Expired(name.clone()));
        }
    }

    /// Returns the snapshot. One that has nothing left to recover is removed instead.
    pub(super) async fn read_expired(&self) -> Result<Option<Doc>, Failure> {
        let (client, name) = (&self.client, &self.name);
        let kept = client.workspaces.expired.borrow().get(name).cloned();
        let mut snapshot = kept.and_then(|mut it| it.records.pop()).map(|(_, it)| it);
        let store = client.storage.store().filter(|_| self.persistent.get());
        if let Some(store) = store.filter(|_| snapshot.is_none()) {
            client.storage.commit_before_reading();
            snapshot = store.get(&Key::Expired(name.clone())).await?;
        }
        let Some(snapshot) = snapshot else {
            return Ok(None);
        };
        let copy = Doc::load(self.replica(), &snapshot).map_err(|_| {
            let message = format!("the copy of \"{name}\" from before its expiry is damaged");
            Failure::new("STORE_CORRUPT", message)
        })?;
        // The document may have been emptied during the read.
        let doc = self.doc.borrow();
        if doc.version().includes(copy.version()) && expiry::is_spent(&doc, &copy) {
            self.drop_expired();
            return Ok(None);
        }
        Ok(Some(copy))
    }
}

impl Workspace {
    /// The names of all documents that have a snapshot, also outside the prefix. Names may repeat.
    pub(crate) async fn expired_names(&self) -> Result<Array, Failure> {
        let (user, names) = (self.user.borrow().clone(), Array::new());
        self.client.storage.commit_before_reading();
        if let Some(store) = self.store() {
            for name in layout::expired(&store.database(), user.as_deref()).await? {
                names.push(&name.into());
            }
        }
        for (name, _) in self.client.workspaces.expired.borrow().iter() {
            names.push(&name.as_str().into());
        }
        Ok(names)
    }
}
