//! An open document of a light client.

use std::cell::{Ref, RefCell};
use std::ops::Deref;
use std::sync::Arc;

use driftwood_client_core::MergeRefusal;
use driftwood_client_core::driver::Document;
use driftwood_client_core::driver::io::{self, Event, MakeChange, Stage, Write};
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};

use super::Client;
use crate::device::Failure;

pub(crate) struct Content {
    pub(super) state: Document<Client>,
    pub(crate) doc: RefCell<Doc>,
}

impl Content {
    /// Lets `change` change the document, and passes the delta that it returns to the driver.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut Doc) -> Delta) {
        self.choose_id(self);
        let delta = change(&mut self.doc.borrow_mut());
        self.submit_local(delta.encode().into());
        self.client.settle();
    }
}

impl Deref for Content {
    type Target = Document<Client>;

    fn deref(&self) -> &Self::Target {
        &self.state
    }
}

impl io::Content<Client> for Content {
    fn version(&self) -> Ref<'_, VersionVector> {
        Ref::map(self.doc.borrow(), Doc::version)
    }

    /// Each edit is committed at once.
    fn commit(&self) {}

    fn set_replica(&self, replica: ReplicaId) {
        let _nothing_uncommitted = self.doc.borrow_mut().set_replica(replica);
    }

    fn merge_remote(&self, delta: &Arc<[u8]>) -> Result<(), MergeRefusal> {
        Ok(self.doc.borrow_mut().merge_without_events(delta)?)
    }

    /// No other client writes to the storage.
    /// The ledger would not learn of a repair.
    fn with_doc<T>(&self, _: impl FnOnce(&mut Doc) -> T) -> Option<T> {
        None
    }

    fn merge_decoded(&self, _: Doc) -> Result<(), Failure> {
        Ok(())
    }

    fn change(&self, make: MakeChange<'_, Failure>) -> Result<bool, Failure> {
        let delta = make(&self.doc.borrow())?;
        assert!(delta.is_none(), "the owner makes all changes with `edit`");
        Ok(false)
    }

    fn export(&self, since: &VersionVector, anchors: &[Dot]) -> (VersionVector, Vec<Arc<[u8]>>) {
        let doc = self.doc.borrow();
        let delta = doc.delta_with_anchors(since, anchors);
        let deltas = Vec::from_iter((!delta.is_empty()).then(|| delta.encode().into()));
        (doc.version().clone(), deltas)
    }

    /// The stored copy gets the content when the document closes.
    fn store(&self, write: Write<'_>) {
        let (client, name) = (&self.client, self.name.clone());
        let mut copies = client.copies.borrow_mut();
        let copy = copies.entry(name.clone()).or_default();
        match write {
            Write::Delta { delta, to, .. } => {
                (client.appended.borrow_mut()).push((name.clone(), delta.clone()));
                client.flushed.borrow_mut().push((name, to.clone()));
            }
            Write::Metadata { .. } => {
                copy.metadata = Some((self.progress().acks.clone(), self.ids.borrow().salt()));
            }
            Write::Outbox(key, entry) => {
                copy.outbox.retain(|it| it.0 != *key);
                (copy.outbox).extend(entry.map(|it| (key.clone(), it.clone())));
            }
            Write::Origin(origin) => copy.origin = Some(origin.clone()),
            Write::Snapshot | Write::Owner => {}
        }
    }

    async fn read_expired(&self) -> Result<Option<Doc>, Failure> {
        Ok(None)
    }

    fn emit(&self, _: Event<Failure>) {}

    fn on(&self, stage: Stage) {
        if stage == Stage::Detached && self.is_stored() {
            let mut copies = self.client.copies.borrow_mut();
            let copy = copies.entry(self.name.clone()).or_default();
            copy.records = Some(self.doc.borrow().clone());
        }
    }
}
