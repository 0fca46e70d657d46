//! Keeps the snapshots from which [expired](driftwood_sync::expiry) documents can be recovered.

use driftwood_crdt::{Doc, VersionVector};
use driftwood_sync::expiry::{self, Precaution};
use js_sys::Array;

use super::Workspace;
use crate::platform::error::Failure;
use crate::runtime::document::Document;
use crate::storage::layout::{self, Key, StoredCopy};

impl Document {
    /// Queues or removes the snapshot, before the document merges a delta that raises the entries in `to`. It is stored in the same
    /// transaction as that delta, or an earlier one.
    pub(crate) fn prepare_for_expiry(&self, to: &VersionVector) {
        let Some(precaution) = expiry::precaution(&self.doc.borrow(), to) else {
            return;
        };
        let (workspaces, name) = (&self.client.workspaces, &self.name);
        let store = self
            .client
            .storage
            .store()
            .filter(|_| self.persistent.get());
        workspaces.expired.borrow_mut().remove(name);
        if precaution == Precaution::DropCopy {
            if let Some(store) = store {
                store.delete(Key::Expired(name.clone()));
            }
            return;
        }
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

    pub(super) async fn read_expired(&self, document: &Document) -> Result<Option<Doc>, Failure> {
        let (client, name) = (&self.client, &document.name);
        let kept = client.workspaces.expired.borrow().get(name).cloned();
        let mut snapshot = kept.and_then(|mut it| it.records.pop()).map(|(_, it)| it);
        if let Some(store) = self.store().filter(|_| snapshot.is_none()) {
            client.storage.commit_before_reading();
            snapshot = store.get(&Key::Expired(name.clone())).await?;
        }
        let copy = snapshot.map(|it| Doc::load(document.replica(), &it));
        copy.transpose().map_err(|_| {
            let message = format!("the copy of \"{name}\" from before its expiry is damaged");
            Failure::new("STORE_CORRUPT", message)
        })
    }
}
