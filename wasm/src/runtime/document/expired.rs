//! Keeps the snapshots from which [expired](driftwood_sync::expiry) documents can be recovered.

use driftwood_client_core::code;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::layout::EXPIRED;
use driftwood_client_core::storage::record::{Format, Kind};
use driftwood_crdt::{Doc, VersionVector};
use driftwood_sync::expiry::{self, Precaution};

use crate::platform::error::Failure;
use crate::runtime::document::Document;

impl Document {
    /// Queues or removes the snapshot, before the document merges a delta that raises the entries in `to`. It is stored in the same
    /// transaction as that delta, or an earlier one.
    pub(crate) fn prepare_for_expiry(&self, to: &VersionVector) {
        if self.is_open() && expiry::brings_recovery(self.doc.borrow().version(), to) {
            self.on_recovery();
        }
        let Some(precaution) = expiry::precaution(&self.doc.borrow(), to) else {
            return;
        };
        if precaution == Precaution::DropCopy {
            return self.drop_expired();
        }
        let (client, name, store) = (&self.client, &self.name, self.own_store());
        // A recovery writes the content anew, so the earlier steps would undo only parts of it.
        self.undo.borrow_mut().clear();
        client.expired.borrow_mut().remove(name);
        self.commit();
        let mut snapshot = expiry::snapshot(&self.doc.borrow());
        if self.format == Format::Encrypted {
            // Releases without encryption expect a bare snapshot, so they cannot recover and upload this one.
            snapshot = self.format.encode(Kind::Snapshot, &snapshot);
        }
        if let Some(store) = store {
            store.queue(name, |it| it.set_row(EXPIRED, Some((*snapshot).into())));
        } else {
            let copy = StoredCopy {
                owner: self.owner(),
                records: vec![("".into(), snapshot)],
                ..StoredCopy::default()
            };
            client
                .expired
                .borrow_mut()
                .insert(name.clone(), Box::new(copy));
        }
        for workspace in client.workspaces().iter().filter(|it| it.covers(name)) {
            workspace.index.with(|it| it.expired(name.as_str()));
        }
    }

    fn drop_expired(&self) {
        let (client, name) = (&self.client, &self.name);
        client.expired.borrow_mut().remove(name);
        if let Some(store) = self.own_store() {
            store.queue(name, |it| it.set_row(EXPIRED, None));
        }
    }

    /// Returns the snapshot. One that has nothing left to recover is removed instead.
    pub(crate) async fn expired_copy(&self) -> Result<Option<Doc>, Failure> {
        let (client, name) = (&self.client, &self.name);
        let kept = client.expired.borrow().get(name).cloned();
        let mut snapshot = kept.and_then(|mut it| it.records.pop()).map(|(_, it)| it);
        let store = self.own_store();
        if let Some(store) = store.filter(|_| snapshot.is_none()) {
            client.commit_unless_failing();
            snapshot = store.read_row(&store.copy_of(name), EXPIRED).await?;
        }
        let Some(snapshot) = snapshot else {
            return Ok(None);
        };
        let snapshot = match self.format {
            Format::Plain => &snapshot[..],
            Format::Encrypted => self.format.decode(&snapshot).map_or(&[][..], |it| it.1),
        };
        let copy = Doc::load(self.replica(), snapshot).map_err(|_| {
            let message = format!("the copy of \"{name}\" from before its expiry is damaged");
            Failure::new(code::STORE_CORRUPT, message)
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
