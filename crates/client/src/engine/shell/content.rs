//! What the driver asks of an open document. Its content is in the cache, and only while it is needed.

use std::cell::{Ref, RefCell};
use std::mem::take;
use std::ops::Deref;
use std::sync::Arc;

use driftwood_client_core::MergeRefusal;
use driftwood_client_core::driver::Document;
use driftwood_client_core::driver::io::{self, Event, MakeChange, Write};
use driftwood_crdt::{Doc, Dot, ReplicaId, VersionVector};
use driftwood_sync::expiry;

use super::Shell;
use crate::engine::cache::Report;
use crate::error::{Error, Result};
use crate::event::{Change, Origin, authors};
use crate::replica::SharedReplica;

pub(in crate::engine) struct Content {
    state: Document<Shell>,
    /// The changes that the engine has seen. The app's threads may have made more.
    version: RefCell<VersionVector>,
}

impl Content {
    pub(super) fn new(state: Document<Shell>, version: VersionVector) -> Self {
        Self {
            state,
            version: RefCell::new(version),
        }
    }

    /// Records changes that the cache has merged from the data folder.
    pub(in crate::engine) fn include(&self, version: &VersionVector) {
        self.version.borrow_mut().merge(version);
    }

    fn loaded(&self) -> Option<SharedReplica> {
        self.client
            .cache
            .borrow()
            .entries
            .get(&self.name)?
            .replica
            .clone()
    }

    fn load(&self) -> Result<SharedReplica> {
        self.client.cache.borrow_mut().replica(&self.name)
    }
}

impl Deref for Content {
    type Target = Document<Shell>;

    fn deref(&self) -> &Self::Target {
        &self.state
    }
}

impl io::Content<Shell> for Content {
    fn version(&self) -> Ref<'_, VersionVector> {
        self.version.borrow()
    }

    fn commit(&self) {
        let Some(replica) = self.loaded().filter(|_| self.is_open()) else {
            return;
        };
        let mut replica = replica.lock();
        let (deltas, changes) = (take(&mut replica.outbox), take(&mut replica.changes));
        drop(replica);
        (self.client.commits.borrow_mut()).push((self.name.clone(), deltas.clone(), changes));
        for delta in deltas {
            self.submit_local(delta);
        }
    }

    fn set_replica(&self, id: ReplicaId) {
        if let Some(replica) = self.loaded() {
            // An app's thread may have edited since the last commit.
            let mut replica = replica.lock();
            let uncommitted = replica.doc.set_replica(id);
            replica.queue(&uncommitted);
        }
        self.commit();
    }

    fn merge_remote(&self, delta: &Arc<[u8]>) -> Result<(), MergeRefusal> {
        self.client.cache.borrow_mut().merge(&self.name, delta)
    }

    fn with_doc<T>(&self, ask: impl FnOnce(&mut Doc) -> T) -> Option<T> {
        self.loaded().map(|it| ask(&mut it.lock().doc))
    }

    fn merge_decoded(&self, version: VersionVector) -> Result<()> {
        self.include(&version);
        Ok(())
    }

    fn restart(&self, _: VersionVector) -> Result<()> {
        let version = self.client.cache.borrow_mut().restart(&self.name);
        self.version.replace(version.ok_or(Error::Closed)?);
        Ok(())
    }

    fn change(&self, make: MakeChange<'_, Error>) -> Result<bool> {
        let shared = self.load()?;
        let id = self.ids.borrow().current();
        self.set_replica(id);
        let mut replica = shared.lock();
        // A repo that is closing still has to move its last edits to a replaced copy.
        if replica.closed && !replica.is_paused {
            return Err(Error::Closed);
        }
        let Some(delta) = make(&replica.doc)? else {
            return Ok(false);
        };
        let changes = replica.doc.merge(&delta)?;
        replica.queue(&delta);
        replica.changes.push(Change {
            document: self.name.clone(),
            origin: Origin::Local,
            authors: authors(delta.from(), delta.to()),
            changes,
        });
        drop(replica);
        self.commit();
        Ok(true)
    }

    fn export(&self, since: &VersionVector, anchors: &[Dot]) -> (VersionVector, Vec<Arc<[u8]>>) {
        let mut cache = self.client.cache.borrow_mut();
        let exported = cache.export(&self.name, since, anchors);
        let exported = (self.client.read_key_history(self.name.as_str())).and(exported);
        let exported = exported.map_err(|error| cache.failed(&self.name, error));
        drop(cache);
        self.client.update_keys();
        exported.unwrap_or_default()
    }

    fn store(&self, write: Write<'_>) {
        let (mut cache, name) = (self.client.cache.borrow_mut(), &self.name);
        match write {
            Write::Delta { delta, to, .. } => {
                self.include(to);
                cache.append(name, delta, to);
            }
            Write::Metadata {
                is_withdrawal: true,
                ..
            } => cache.replace_acks(name, self.progress().acks.clone()),
            Write::Metadata { .. } => cache.add_acks(name, &self.progress().acks),
            // A folder has one owner and no outbox, and the cache rewrites a copy that another process has removed.
            Write::Snapshot | Write::Outbox(..) | Write::Origin(_) | Write::Owner => {}
        }
    }

    async fn read_expired(&self) -> Result<Option<Doc>> {
        let replica = self.load()?;
        let mut cache = self.client.cache.borrow_mut();
        // The replica's lock must not be held while the folder is opened.
        let transaction = cache.disk.open()?;
        let Some(copy) = transaction.read_expired(&self.name)? else {
            return Ok(None);
        };
        if expiry::is_spent(&replica.lock().doc, &copy) {
            return transaction.remove_expired(&self.name).map(|()| None);
        }
        Ok(Some(copy))
    }

    /// The engine builds the app's other events from the core's notices, also for closed documents.
    fn emit(&self, event: Event<Error>) {
        if let Event::EditHidden(edit) = event {
            (self.client).report(Report::EditHidden(self.name.clone(), edit));
        }
    }
}
