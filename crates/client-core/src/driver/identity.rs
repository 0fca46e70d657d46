//! Leases replica IDs, and applies the choices of [`crate::identity`] to open documents.

use std::cell::Ref;
use std::rc::Rc;

use driftwood_crdt::{Dot, ReplicaId};
use driftwood_sync::{DocumentName, Level};

use super::io::{Content as _, HostEvent, Shell};
use super::{Document, Driver};
use crate::identity::{Verdict, salted};

/// The right to write under a replica ID, until this is dropped.
#[derive(Debug)]
pub struct Lease<L> {
    /// The ID, as the pool has it.
    pub replica: ReplicaId,
    /// The lock on an ID of the pool. An ID without one serves a single session.
    pub lock: Option<L>,
    /// Whether no copy of the storage can have written under this ID: it is new, or the storage detects copies.
    pub is_unique: bool,
    /// Whether the ID has been removed from the pool.
    pub is_retired: bool,
}

impl<L> Lease<L> {
    /// Returns the lease of a new ID that no later session will use.
    pub fn for_session(replica: ReplicaId) -> Self {
        Self {
            replica,
            lock: None,
            is_unique: true,
            is_retired: false,
        }
    }

    /// Returns whether no later session can use the ID, so that its changes may be sent unstored.
    pub fn is_for_session(&self) -> bool {
        self.lock.is_none() || self.is_retired
    }
}

pub(super) struct Leases<L> {
    current: Option<Lease<L>>,
    /// The lease of a suspended client. It only keeps other clients from the ID until its changes are stored.
    expired: Option<Lease<L>>,
}

impl<L> Leases<L> {
    pub(super) fn new(current: Option<Lease<L>>) -> Self {
        Self {
            current,
            expired: None,
        }
    }
}

impl<S: Shell> Driver<S> {
    /// Returns the lease. A suspended client has none.
    pub fn current_lease(&self) -> Ref<'_, Option<Lease<S::Lock>>> {
        Ref::map(self.leases.borrow(), |it| &it.current)
    }

    /// Returns the leased ID.
    pub fn leased_id(&self) -> Option<ReplicaId> {
        self.current_lease().as_ref().map(|lease| lease.replica)
    }

    /// Returns the leased ID, if it belongs to the pool and this client holds its lock.
    pub fn locked_id(&self) -> Option<ReplicaId> {
        let lease = self.current_lease();
        let lease = lease.as_ref()?;
        lease.lock.as_ref().map(|_| lease.replica)
    }

    /// Returns whether the client keeps other clients from a replica ID.
    pub fn holds_lease(&self) -> bool {
        self.leased_id().is_some() || self.leases.borrow().expired.is_some()
    }

    pub(super) fn set_lease(&self, lease: Option<Lease<S::Lock>>) {
        self.leases.replace(Leases::new(lease));
    }

    pub(super) fn expire_lease(&self) {
        let mut leases = self.leases.borrow_mut();
        leases.expired = leases.current.take().or(leases.expired.take());
    }

    pub(super) fn random_id(&self) -> ReplicaId {
        ReplicaId::new(self.shell().random())
    }

    /// Returns whether every replica ID under which this client holds unstored changes is unavailable to later sessions.
    pub(super) fn may_send_unstored(&self) -> bool {
        self.options.outlives_storage
            && (self.current_lease().as_ref()).is_some_and(Lease::is_for_session)
    }

    /// Removes an ID from the pool, because another writer has used it or storage is failing.
    pub(super) fn retire_id(&self, replica: ReplicaId) {
        let client = self.shell();
        if self.leased_id() == Some(replica) {
            self.bar_leased_id();
        }
        if client.is_connected() {
            self.spawn(async move {
                // If the ID stays in the pool, its next holder detects the same problem.
                if client.retire(replica).await {
                    client.on_retired(replica);
                }
            });
        }
    }

    pub(super) fn on_retired(&self, replica: ReplicaId) {
        if let Some(lease) = &mut self.leases.borrow_mut().current {
            lease.is_retired |= lease.replica == replica;
        }
        self.pump();
    }

    /// Stops writing under an ID that another writer has used.
    pub(super) fn on_fork(&self, name: &DocumentName, replica: ReplicaId) {
        if self.options.shares_replica_id {
            if self.leased_id() == Some(replica) {
                self.replace_lease(Some(name.clone()));
            }
        } else if let Some(document) = self.document(name) {
            document.use_private_id();
            self.retire_id(document.salted(replica));
        }
    }

    /// Retires the leased ID, and moves all documents to another one at once. Otherwise each document that still used an ID
    /// which the relay has bound to another user would cause a disconnect.
    pub fn replace_lease(&self, forked: Option<DocumentName>) {
        let (Some(lease), client) = (self.leases.borrow_mut().current.take(), self.shell()) else {
            return;
        };
        self.spawn(async move {
            client.retire(lease.replica).await;
            client.renew_lease(None).await;
            client.on(HostEvent::LeaseReplaced(forked));
        });
    }

    /// Leases an ID, and makes the open documents write under it. They first merge their stored copies, because the last holder
    /// of the ID may have stored changes.
    pub(super) async fn renew_lease(&self, wanted: Option<ReplicaId>) {
        let (shell, suspensions) = (self.shell(), self.suspensions());
        let documents = self.documents();
        let lease = if shell.is_connected() {
            shell.lease(wanted).await
        } else {
            Lease::for_session(self.random_id())
        };
        let (replica, mut copies) = (lease.replica, Vec::new());
        for document in documents.iter().filter(|it| it.is_persistent()) {
            let owner = document.owner();
            let Ok(mut copy) = shell.read(&document.name, owner).await else {
                continue;
            };
            // The document may have been deleted and recreated with another salt.
            let salt = (copy.metadata.as_ref()).map_or_else(|| shell.random(), |it| it.1);
            match shell.decode(salted(replica, salt), std::mem::take(&mut copy.records)) {
                // A damaged record may hold changes under the leased ID.
                Ok(decoded) if !decoded.is_damaged => {
                    let resets = document.state().refusals.resets;
                    copies.push((document, resets, salt, copy, decoded));
                }
                _ => {}
            }
        }
        if self.is_suspended() || suspensions != self.suspensions() {
            return;
        }
        let mut stale = self.documents();
        stale.retain(|document| !document.ids.borrow().is_private());
        self.set_lease(Some(lease));
        for (document, resets, salt, copy, decoded) in copies {
            // A later read may have applied a replacement of this copy.
            if document.state().refusals.resets == resets && document.merge_copy(copy, decoded) {
                document.ids.borrow_mut().set_salt(salt);
                document.ids.borrow_mut().use_lease(replica);
                document.announce();
                stale.retain(|other| !Rc::ptr_eq(other, document));
            }
        }
        // Another client may have written under the previous ID of a document that could not be reread.
        for document in stale {
            document.use_private_id();
        }
    }

    /// Offers a document the replica ID that a relay has lent, or else returns the ID.
    pub(super) fn on_lent(&self, name: &DocumentName, last: Dot) {
        let document = self.document(name).filter(|it| !it.is_persistent());
        if !document.is_some_and(|it| it.ids.borrow_mut().borrow(last, &it.version())) {
            self.core_mut().return_replica_id(name, last);
        }
    }

    /// Returns the replica IDs of a client without storage to its relay, because the process may be about to end.
    pub(super) fn return_ids(&self) {
        if !self.node().can_return_replica_ids() {
            return;
        }
        let give = |name: &DocumentName, last: Option<Dot>| {
            if let Some(last) = last {
                self.update(|core| core.return_replica_id(name, last));
            }
        };
        for document in self.documents().iter().filter(|it| !it.is_persistent()) {
            let mut ids = document.ids.borrow_mut();
            let loan = ids.take_loan();
            let own = ids.surrender(&document.version(), &|| self.random_id());
            drop(ids);
            document.announce();
            give(&document.name, loan);
            give(&document.name, own);
        }
        let setup = self.setup();
        let pop = || self.core_mut().lifetime.pop_closed_in_memory();
        while let Some(name) = pop() {
            give(&name, self.process.surrender_id(&setup, &name));
        }
    }
}

impl<S: Shell> Document<S> {
    /// Converts a replica ID of the pool to the ID in this document, or back.
    pub(super) fn salted(&self, replica: ReplicaId) -> ReplicaId {
        salted(replica, self.ids.borrow().salt())
    }

    /// Switches to a replica ID that is safe for an edit, if necessary. `content` is the owner of this state.
    #[inline]
    pub fn choose_id(&self, content: &S::Content) {
        let (client, version) = (&self.client, content.version());
        let fresh = || client.random_id();
        let has_changed = (self.ids.borrow_mut()).before_edit(client.leased_id(), &version, &fresh);
        drop(version);
        if has_changed {
            self.announce();
        }
    }

    /// Chooses the replica ID of the next edit and keeps it, because the app is about to read it.
    pub fn pin_id(&self) {
        let (client, content) = (&self.client, self.content());
        let fresh = || client.random_id();
        let has_changed = (self.is_open() || self.is_draft())
            && (self.ids.borrow_mut()).pin(client.leased_id(), &content.version(), &fresh);
        if has_changed {
            self.announce();
        }
    }

    pub(super) fn use_private_id(&self) {
        self.ids
            .borrow_mut()
            .use_private(&|| self.client.random_id());
        self.announce();
    }

    /// After a sync with a relay, returns to the leased ID, or retires it if it was used elsewhere.
    pub(super) fn verify_leased_id(&self) {
        let (content, mut ids) = (self.content(), self.ids.borrow_mut());
        let version = content.version();
        if version.get(ids.current()) == 0 {
            self.state_mut().can_borrow_id = true;
        }
        let verdict = ids.verify(self.client.leased_id(), &version);
        drop((ids, version));
        match verdict {
            Some(Verdict::Confirmed) => self.announce(),
            Some(Verdict::Retire(replica)) => self.client.retire_id(replica),
            None => {}
        }
    }

    /// Gives the document a new random replica ID and salt, so that none of its earlier IDs can write in this copy again.
    pub(super) fn restart_ids(&self) {
        self.ids.borrow_mut().restart(&|| self.client.random_id());
        self.apply_id();
    }

    /// Commits the edits under the previous ID, and makes the document write under the current one, which it returns.
    fn apply_id(&self) -> ReplicaId {
        let content = self.content();
        content.commit();
        let replica = self.ids.borrow().current();
        content.set_replica(replica);
        replica
    }

    /// Switches to the current ID, and declares it to the peers.
    pub(super) fn announce(&self) {
        let replica = self.apply_id();
        (self.client).update(|core| core.set_replica(&self.name, replica));
    }

    /// Remembers the replica IDs of a closing document.
    pub(super) fn remember_ids(&self) {
        let (client, content) = (&self.client, self.content());
        if !self.state().remembers_ids || client.options.shares_replica_id {
            return;
        }
        let (setup, ids, version) = (client.setup(), self.ids.borrow(), content.version());
        let previous = ids.close(&version);
        let owner = self.owner();
        let lacks_changes = self.is_persistent() && self.unsaved(Level::Local) > 0
            || client.locked_id().is_some() && previous.has_missing_changes();
        let copy = (&*setup, owner.as_deref(), &self.name);
        client.process.remember_ids(copy, previous, lacks_changes);
        if !self.is_persistent() && self.state().can_borrow_id && version.get(ids.current()) > 0 {
            client
                .core_mut()
                .lifetime
                .add_closed_in_memory(self.name.clone());
        }
    }
}
